//! Fills packs with slices, and uploads each object as soon as it is full. A *slice* is a run of
//! batches from one log, and a *pack* is a series of objects with slices.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;

use super::pacing::Schedule;
use super::service::Backup;
use crate::archive::Slice;
use crate::cut::{CutId, Pack};
use crate::fault::Fault;
use crate::key;
use barnabas_base::Uuid;
use barnabas_os::{clock, memory, random};
use barnabas_tiered_storage::store::Pace;

/// An object is full at this size. Each is one request, and is in memory as a whole.
const OBJECT_BYTES: usize = 4 << 20;
/// The most bytes that are read from a log at once, unless a batch is larger.
pub(super) const SLICE_BYTES: usize = 1 << 20;
/// The objects that are being uploaded take at most the memory of the node divided by this.
const MEMORY_DIVISOR: usize = 16;
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The name and the content of an object.
pub(super) type Upload = (String, Vec<u8>);

/// Collects slices into the objects of one pack, and passes each full object to the uploads.
pub(super) struct PackWriter {
    pack: Pack,
    object: Vec<u8>,
    uploads: mpsc::Sender<Upload>,
}

impl PackWriter {
    pub(super) fn new(cut: CutId, uploads: mpsc::Sender<Upload>) -> Self {
        let pack = Pack {
            cut,
            id: random::random_uuid(),
            ..Pack::default()
        };
        Self {
            pack,
            object: Vec::new(),
            uploads,
        }
    }

    /// Another pack of the same cut.
    pub(super) fn sibling(&self) -> Self {
        Self::new(self.pack.cut, self.uploads.clone())
    }

    pub(super) fn bytes(&self) -> i64 {
        self.pack.bytes
    }

    pub(super) async fn add(&mut self, slice: &Slice) {
        if self.object.is_empty() {
            // Growing would copy the object several times. Pages that stay empty take no memory.
            self.object.reserve(OBJECT_BYTES + 2 * SLICE_BYTES);
        }
        slice.append_to(&mut self.object);
        if self.object.len() >= OBJECT_BYTES {
            self.send().await;
        }
    }

    pub(super) async fn finish(mut self) -> Pack {
        if !self.object.is_empty() {
            self.send().await;
        }
        self.pack
    }

    /// Counts the current object in the pack, and queues it for upload.
    async fn send(&mut self) {
        let key = self.pack.key(self.pack.objects);
        let object = std::mem::take(&mut self.object);
        self.pack.objects += 1;
        self.pack.bytes += ((object.len() + key::OVERHEAD) as u64).cast_signed();
        // Sending fails only after an upload has failed. `Backup::save` then returns that error and
        // discards this pack.
        let _ = self.uploads.send((key, object)).await;
    }
}

impl Backup {
    /// Uploads objects until all writers are gone. Without objects, the store gets no request.
    pub(super) async fn upload(
        &self,
        store_id: Uuid,
        mut uploads: mpsc::Receiver<Upload>,
        schedule: Schedule,
    ) -> Result<(), Fault> {
        let Some(first) = uploads.recv().await else {
            return Ok(());
        };
        // Each broker has its own options, which may name another store. The coordinator's cut
        // would then refer to packs that are not in its store.
        if self.tiered.permit_backup(false).await? != store_id {
            return Err(Fault::OtherSettings);
        }
        let options = self.tiered.links.options.current();
        let affordable =
            memory::of_node(options.config.node_memory_bytes) / MEMORY_DIVISOR / OBJECT_BYTES;
        let wanted =
            usize::try_from(options.config.remote_log_manager_copier_thread_pool_size).unwrap_or(1);
        // Many concurrent uploads on a slow link would all time out. After a failure, the
        // concurrency therefore starts at one, and doubles with each successful round.
        let proven = 2_usize.saturating_pow((*self.successes.lock()).into());
        let all =
            stream::iter([first]).chain(stream::poll_fn(|context| uploads.poll_recv(context)));
        let mut keys = Vec::new();
        let mut next_position = 0;
        // An object waits for its turn before it is encrypted. The channel is full meanwhile, so
        // the disk reads for later objects are spread over time as well.
        let when_due = |upload: Upload| {
            let schedule = schedule.clone();
            let position = next_position;
            next_position += upload.1.len() as u64;
            async move {
                schedule.clone().wait_for(position).await;
                let pace = Pace::new(move |sent| schedule.clone().wait_for(position + sent));
                Ok((upload, pace))
            }
        };
        let write = |((key, object), pace): (Upload, Pace)| {
            keys.push(key.clone());
            self.archive.write(key, object, Some(pace))
        };
        let result = all
            .then(when_due)
            .try_for_each_concurrent(wanted.min(affordable).min(proven).max(1), write)
            .await;
        if result.is_err() {
            // No cut will name the objects of this failed round, and they may be what has filled
            // the store. If they cannot be deleted now, a later sweep does it.
            let _ = clock::timeout(CLEANUP_TIMEOUT, self.archive.objects.delete(keys)).await;
        }
        result
    }
}
