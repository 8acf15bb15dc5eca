//! Access to the operating system: clock, disk, network, randomness, tasks, memory, log levels.
//!
//! All other code uses these modules instead of the system, so that tests can simulate the system.

pub mod allocation;
pub mod allocator;
#[cfg(miri)]
mod allocator_for_miri;
mod block_cache;
pub mod clock;
pub mod clock_jumps;
pub mod container;
pub mod disk;
pub mod disk_watch;
pub mod file_system;
#[cfg(any(test, feature = "sim"))]
pub mod fuzz_target;
pub mod helper_threads;
pub mod job_thread;
pub mod limits;
pub mod log_levels;
pub mod log_limit;
pub mod memory;
pub mod net;
pub mod node_denial;
pub mod node_threads;
pub mod other_processes;
pub mod page_cache;
pub mod per_worker;
pub mod process;
pub mod random;
mod registered_socket;
pub mod reserve;
pub mod resolver;
mod runtime_id;
pub mod shared_memory;
pub mod signals;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
#[cfg(any(test, feature = "sim"))]
pub mod sim_disk;
pub mod socket;
pub mod stderr;
mod stop_signal;
mod stream;
mod system;
pub mod tasks;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
mod threads;
pub mod two_queues;
pub mod wake_ups;
pub mod workers;
