//! Frees the buffers and returns the free pages of a worker that has become idle.
//!
//! The allocator has pages for each thread, and returns free ones to the system only while that
//! thread goes on allocating. After a burst, the first worker runs all tasks, and each of the others
//! would keep what it has needed at its peak.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::WorkerThread;
use crate::{allocator, clock};
use barnabas_base::thread_buffers;

/// Longer than the time after which tasks leave a worker, so that they have taken their memory
/// along or freed it.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Runs on the thread, and has a timer only while the thread has lately polled a task.
pub(super) async fn release_when_idle(thread: Arc<WorkerThread>) {
    loop {
        thread.has_worked.notified().await;
        loop {
            let polls = thread.polls.load(Ordering::Relaxed);
            clock::sleep(IDLE_AFTER).await;
            if thread.polls.load(Ordering::Relaxed) == polls {
                break;
            }
        }
        thread_buffers::free_all();
        allocator::release_free_pages();
    }
}
