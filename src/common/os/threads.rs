//! Creates threads and runtimes that belong to the node of the current thread.

use std::{io, thread};

use tokio::runtime::{Builder, Runtime};

use super::node_threads;
#[cfg(any(test, feature = "sim"))]
use super::sim;

/// Starts a named thread for work that often waits for the disk.
pub fn spawn_thread(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<thread::JoinHandle<()>> {
    #[cfg(any(test, feature = "sim"))]
    let work = {
        assert!(!sim::is_active(), "a simulation has only one thread");
        let inherit = super::sim_disk::recording_for_new_thread();
        move || {
            inherit();
            work();
        }
    };
    let thread = thread::Builder::new().name(name.to_owned());
    match node_threads::current() {
        Some(node) => thread.spawn(node.own_thread(work)),
        None => thread.spawn(work),
    }
}

/// Creates a runtime for a single thread. Its blocking jobs belong to the node of the current
/// thread.
pub(super) fn new_runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_current_thread();
    if let Some(node) = node_threads::current() {
        builder.on_thread_start(move || node.adopt_current_thread());
    }
    builder.enable_all().build()
}
