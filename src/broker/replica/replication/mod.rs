//! Replication: followers copy the logs of their leaders, and leaders report who is in sync.
//!
//! - `tasks`: starts the tasks of replication, and assigns partitions to fetchers.
//! - `slow_dirs`: decides which log directories get fetchers of their own.
//! - `config`: the options of the fetchers.
//! - `assignment`: the partitions of a fetcher, and their changes.
//! - `fetcher`: fetches from one leader.
//! - `leader_link`: the connections and sessions of a fetcher.
//! - `fetch_state`: decides when to fetch and where to truncate.
//! - `follower_throttle`: decides which throttled partitions a request has.
//! - `follower_append`: stores what a follower has fetched.
//! - `worker_time`: limits how long those appends keep a worker.
//! - `truncation`: truncates the log of a follower.
//! - `held_leaders`: holds back a leader that may lack records which are in remote storage.
//! - `diverged_leaders`: shortens a leader whose topic becomes the copy of its former copy.
//! - `missed_markers`: finds transactions whose marker was compacted away before a follower had it.
//! - `alter_isr`: sends changes of the ISR to the controller.
//! - `stats`: the values of metrics.

mod alter_isr;
mod assignment;
mod config;
mod diverged_leaders;
mod fetch_state;
mod fetcher;
mod follower_append;
mod follower_throttle;
pub(crate) mod held_leaders;
mod leader_link;
pub(crate) mod missed_markers;
mod slow_dirs;
pub mod stats;
mod tasks;
mod truncation;
mod worker_time;

#[cfg(test)]
mod follower_test;
