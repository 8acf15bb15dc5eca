//! The references to services and metadata that each worker thread hands to its requests.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use barnabas_api_common::context::{BrokerServices, NodeServices};
use barnabas_os::per_worker::{PerWorker, WorkerRef};
use barnabas_quorum::PublishedImage;

/// The services of a broker, with references for each worker.
pub(crate) struct BrokerHandles {
    services: PerWorker<WorkerServices>,
    metadata: Arc<MetadataCopies>,
}

pub(crate) struct WorkerServices {
    pub(crate) broker: WorkerRef<Arc<BrokerServices>>,
    pub(crate) node: WorkerRef<Arc<NodeServices>>,
}

impl BrokerHandles {
    pub(crate) fn new(broker: &Arc<BrokerServices>) -> Self {
        let node = &broker.node;
        let metadata = Arc::new(MetadataCopies::new(&node.metadata));
        let release = release_outdated(metadata.clone(), node.metadata.clone());
        node.shutdown
            .spawn_until_stopped("metadata copies", release);
        Self {
            services: PerWorker::new(|| WorkerServices {
                broker: WorkerRef::new(broker.clone()),
                node: WorkerRef::new(node.clone()),
            }),
            metadata,
        }
    }

    pub(crate) fn services(&self) -> &WorkerServices {
        self.services.own()
    }

    /// The newest metadata.
    pub(crate) fn metadata(&self) -> WorkerRef<PublishedImage> {
        self.metadata.newest()
    }
}

/// A copy of the latest metadata for each worker, so that a request does not have to lock the
/// shared channel.
struct MetadataCopies(PerWorker<Mutex<MetadataCopy>>);

struct MetadataCopy {
    source: watch::Receiver<PublishedImage>,
    /// The value that `source` has seen last.
    seen: Option<WorkerRef<PublishedImage>>,
}

impl MetadataCopy {
    /// Removes and returns the copy if newer metadata has been published. Unlike `borrow`, this
    /// check does not write to shared memory.
    fn take_outdated(&mut self) -> Option<WorkerRef<PublishedImage>> {
        self.seen
            .take_if(|_| self.source.has_changed().unwrap_or(true))
    }
}

impl MetadataCopies {
    fn new(source: &watch::Receiver<PublishedImage>) -> Self {
        Self(PerWorker::new(|| {
            let source = source.clone();
            let seen = None;
            Mutex::new(MetadataCopy { source, seen })
        }))
    }

    fn newest(&self) -> WorkerRef<PublishedImage> {
        let mut copy = self.0.own().lock();
        copy.take_outdated();
        let MetadataCopy { source, seen } = &mut *copy;
        let read = || WorkerRef::new(source.borrow_and_update().clone());
        seen.get_or_insert_with(read).clone()
    }
}

/// Drops each worker's copy when the metadata changes. A worker without requests would otherwise
/// keep deleted topics in memory.
async fn release_outdated(
    copies: Arc<MetadataCopies>,
    mut source: watch::Receiver<PublishedImage>,
) {
    while source.changed().await.is_ok() {
        for copy in copies.0.all() {
            // Freeing an image may take a while, so it happens after the lock is released.
            let outdated = copy.lock().take_outdated();
            drop(outdated);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use barnabas_os::testkit::on_worker;

    fn image_at(end_offset: i64) -> PublishedImage {
        let image = Arc::default();
        PublishedImage { image, end_offset }
    }

    #[test]
    fn a_request_gets_the_newest_metadata_without_a_shared_count() {
        let (sender, source) = watch::channel(image_at(1));
        let copies = MetadataCopies::new(&source);
        let held = [(); 5].map(|()| copies.newest());
        assert_eq!(Arc::strong_count(&held[0].image), 2);
        sender.send_replace(image_at(2));
        assert_eq!((held[4].end_offset, copies.newest().end_offset), (1, 2));
    }

    #[test]
    fn an_idle_worker_keeps_no_outdated_metadata() {
        let (sender, source) = watch::channel(image_at(1));
        let copies = Arc::new(MetadataCopies::new(&source));
        let old = on_worker(0, || Arc::downgrade(&copies.newest().image));
        sender.send_replace(image_at(2));
        assert!(old.upgrade().is_some());
        let mut release = release_outdated(copies, source).boxed();
        assert_eq!((&mut release).now_or_never(), None);
        assert!(old.upgrade().is_none());
    }
}
