//! The limit of open files of the process.

use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicUsize, Ordering};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::{node_threads, system};
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::os::limits";

/// Raises the limit of open files to the maximum that the process may set.
pub fn raise_open_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| {
        setrlimit(Resource::RLIMIT_NOFILE, system::open_files_max(hard), hard)
    });
    if let Err(why) = raised {
        warn!(%why, "the limit of open files cannot be raised");
    }
}

/// The number of files and sockets that the process may have open.
pub fn open_file_limit() -> usize {
    let limit = getrlimit(Resource::RLIMIT_NOFILE).ok();
    let limit = limit.and_then(|(soft, _)| usize::try_from(soft).ok());
    limit.unwrap_or(usize::MAX)
}

/// The part of [`open_file_limit`] for the node of this thread.
pub fn open_file_limit_of_node() -> usize {
    open_file_limit() / node_threads::current().map_or(1, |node| node.nodes_in_process)
}

/// The number of descriptors that clients cannot take. They serve the metadata log, checkpoints,
/// syncs and the connections between nodes.
pub fn reserved_descriptors(limit: usize) -> usize {
    (limit / 8).min(1024)
}

/// How few descriptors were free when one was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    None,
    /// Only [`reserved_descriptors`] were left.
    Reserve,
    /// Half of these were in use too.
    Severe,
    /// Only a quarter was left, which no connection gets.
    Critical,
}

impl Shortage {
    /// The shortage at the time when `opened` was opened. The kernel always assigns the lowest free
    /// descriptor, so its number shows how many were in use.
    pub fn shown_by(opened: &impl AsFd) -> Self {
        // This saves a system call while there is no shortage.
        static FIRST_RESERVED: AtomicUsize = AtomicUsize::new(0);
        let number = opened.as_fd().as_raw_fd().unsigned_abs() as usize;
        if number < FIRST_RESERVED.load(Ordering::Relaxed) {
            return Self::None;
        }
        let limit = open_file_limit();
        let reserved = reserved_descriptors(limit);
        FIRST_RESERVED.store(limit - reserved, Ordering::Relaxed);
        match limit.saturating_sub(number) {
            left if left > reserved => Self::None,
            left if left > reserved / 2 => Self::Reserve,
            left if left > reserved / 4 => Self::Severe,
            _ => Self::Critical,
        }
    }
}
