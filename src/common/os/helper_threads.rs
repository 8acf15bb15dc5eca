//! Lets the futures of one thread use further cores when several of them run at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::tasks::spawn_runtime;
use super::threads::spawn_thread;
use super::{memory, per_worker};

/// Threads with a runtime each. They start when they are first needed, and end with this value,
/// because connections that a future has opened may stay on its runtime.
pub struct HelperThreads {
    name: &'static str,
    threads_max: usize,
    /// The first place stands for the threads of the callers.
    places: Mutex<Vec<Arc<Place>>>,
}

#[derive(Default)]
struct Place {
    /// The thread ends when the sender is dropped.
    runtime: Option<(Handle, oneshot::Sender<()>)>,
    futures: AtomicUsize,
}

/// Counts a future in its place.
struct Assignment(Arc<Place>);

impl HelperThreads {
    /// Uses at most `cores_max` cores, including that of the caller, and no more than the node has
    /// workers.
    pub fn new(name: &'static str, cores_max: usize) -> Self {
        Self::with_threads(name, cores_max.min(per_worker::worker_count()) - 1)
    }

    fn with_threads(name: &'static str, threads_max: usize) -> Self {
        Self {
            name,
            threads_max,
            places: Mutex::new(vec![Arc::default()]),
        }
    }

    /// Runs `work` where the fewest others run. Dropping the result cancels it. Returns `None` if
    /// it has panicked on a helper thread.
    pub async fn run<T: Send + 'static>(&self, work: BoxFuture<'static, T>) -> Option<T> {
        let assignment = self.assign();
        let Some((runtime, _)) = &assignment.0.runtime else {
            return Some(work.await);
        };
        let (mut done, output) = oneshot::channel();
        runtime.spawn(async move {
            tokio::select! {
                biased;
                () = done.closed() => {}
                output = work => drop(done.send(output)),
            }
            memory::trim_thread();
        });
        output.await.ok()
    }

    fn assign(&self) -> Assignment {
        let mut places = self.places.lock();
        let load = |place: &&Arc<Place>| place.futures.load(Ordering::Relaxed);
        if places.len() <= self.threads_max && places.iter().all(|it| load(&it) > 0) {
            // Without another thread, the present ones do the work.
            places.extend(self.start_thread().ok());
        }
        let place = places
            .iter()
            .min_by_key(load)
            .expect("callers have a place");
        place.futures.fetch_add(1, Ordering::Relaxed);
        Assignment(place.clone())
    }

    fn start_thread(&self) -> std::io::Result<Arc<Place>> {
        let (running, ended) = oneshot::channel();
        let runtime = spawn_runtime(|work| spawn_thread(self.name, work), ended.map(drop))?;
        Ok(Arc::new(Place {
            runtime: Some((runtime, running)),
            futures: AtomicUsize::new(0),
        }))
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        self.0.futures.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::thread;

    use futures_util::future::join_all;
    use tokio::sync::Barrier;

    use super::*;

    async fn threads_used_by(count: usize, helpers: &HelperThreads) -> HashSet<thread::ThreadId> {
        let barrier = Arc::new(Barrier::new(count));
        let run = |_| {
            let barrier = barrier.clone();
            helpers.run(Box::pin(async move {
                barrier.wait().await;
                thread::current().id()
            }))
        };
        let ids = join_all((0..count).map(run)).await;
        ids.into_iter().map(Option::unwrap).collect()
    }

    #[tokio::test]
    async fn only_futures_that_overlap_get_further_threads() {
        let helpers = HelperThreads::with_threads("helper", 2);
        let own = HashSet::from([thread::current().id()]);
        assert_eq!(threads_used_by(1, &helpers).await, own);
        assert_eq!(threads_used_by(9, &helpers).await.len(), 3);
        assert_eq!(threads_used_by(1, &helpers).await, own);
    }

    #[tokio::test]
    async fn dropping_the_result_cancels_the_work_of_a_helper() {
        let helpers = HelperThreads::with_threads("helper", 1);
        let _busy = helpers.assign();
        let (alive, ended) = oneshot::channel::<()>();
        let work = Box::pin(std::future::pending::<()>().map(|()| drop(alive)));
        assert!(helpers.run(work).now_or_never().is_none());
        assert!(ended.await.is_err());
    }
}
