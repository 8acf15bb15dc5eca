//! Access to the operating system: clock, disk, network, randomness, tasks, memory, log levels.
//!
//! All other code uses these modules instead of the system, so that tests can simulate the system.

pub(crate) mod allocator;
pub(crate) mod clock;
pub(crate) mod clock_jumps;
pub(crate) mod container;
pub(crate) mod disk;
pub(crate) mod file_system;
pub(crate) mod job_thread;
pub(crate) mod limits;
pub(crate) mod log_levels;
pub(crate) mod log_limit;
pub(crate) mod net;
pub(crate) mod node_denial;
pub(crate) mod node_threads;
pub(crate) mod page_cache;
pub(crate) mod per_worker;
pub(crate) mod process;
pub(crate) mod random;
pub(crate) mod resolver;
pub(crate) mod signals;
#[cfg(test)]
pub(crate) mod sim;
#[cfg(test)]
pub(crate) mod sim_disk;
pub(crate) mod socket;
pub(crate) mod stderr;
mod stop_signal;
mod stream;
pub(crate) mod tasks;
#[cfg(test)]
pub(crate) mod testkit;
