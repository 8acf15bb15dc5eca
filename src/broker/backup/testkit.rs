//! A backup in memory, and the cuts and logs that tests put into it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::archive::{Archive, Slice};
use crate::cut::{Cut, CutId, OwnPack, Pack, SavedLog};
use crate::key::{Key, OVERHEAD};
use barnabas_base::{TopicId, Uuid};
use barnabas_metadata::remote_segments::TopicIdPartitionEntry;
use barnabas_os::random;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_tiered_storage::objects::Objects;
use barnabas_tiered_storage::store::{PartialObject, Store, StoreError, StoreResult, Tag};

pub(crate) struct TestBackup {
    pub(crate) archive: Archive,
    store: Arc<MemoryStore>,
}

impl TestBackup {
    pub(crate) fn new() -> Self {
        let store = Arc::new(MemoryStore::default());
        let archive = Archive {
            objects: Objects(store.clone()),
            key: Arc::new(Key::derive(&[0xf7; 32], "key").unwrap()),
        };
        Self { archive, store }
    }

    pub(crate) fn lose(&self, key: &str) {
        self.store.objects.lock().remove(key).unwrap();
    }

    /// Stores bytes as they are, without encryption.
    pub(crate) fn overwrite(&self, key: &str, content: &'static [u8]) {
        let mut objects = self.store.objects.lock();
        objects.insert(key.to_owned(), content.into());
    }

    /// Makes the store respond to each read of an object with an error.
    pub(crate) fn fail_reads_of(&self, key: &str) {
        self.store.failing.lock().insert(key.to_owned());
    }

    /// Continues the copy of a log with a pack that has this batch, and returns its object's key.
    pub(crate) async fn append(&self, log: &mut SavedLog, batch: BatchBuilder) -> String {
        let end = log.copy.end + i64::from(batch.records_count());
        let slice = Slice {
            tail: Uuid::ZERO,
            offsets: log.copy.end..end,
            batches: batch.build().unwrap().into(),
        };
        let mut content = Vec::new();
        slice.append_to(&mut content);
        let pack = Pack {
            id: random::random_uuid(),
            objects: 1,
            bytes: (content.len() + OVERHEAD).try_into().unwrap(),
            ..Pack::default()
        };
        let written = self.archive.write(pack.key(0), content, None);
        written.await.unwrap();
        log.copy.own.push(OwnPack {
            pack,
            end,
            ..OwnPack::default()
        });
        log.copy.end = end;
        pack.key(0)
    }

    pub(crate) async fn write_cut(&self, number: i64, logs: &[&SavedLog]) -> Cut {
        let cut = cut(number, logs);
        self.archive.write_cut(&cut).await.unwrap();
        cut
    }
}

/// A complete cut of the first coordinator.
pub(crate) fn cut(number: i64, logs: &[&SavedLog]) -> Cut {
    Cut {
        id: CutId {
            generation: 0,
            epoch: 1,
            number,
        },
        is_complete: true,
        logs: logs.iter().copied().cloned().collect(),
        ..Cut::default()
    }
}

pub(crate) const fn topic_id(number: u8) -> TopicId {
    TopicId(Uuid([number; 16]))
}

/// Partition 0 of a topic, without records.
pub(crate) fn empty_log(topic: &str, id: TopicId) -> SavedLog {
    SavedLog {
        partition: TopicIdPartitionEntry {
            name: topic.to_owned(),
            id,
            partition: 0,
        },
        ..SavedLog::default()
    }
}

/// A batch with a record at each of these offsets.
pub(crate) fn batch(offsets: Range<i64>) -> BatchBuilder {
    let mut batch = BatchBuilder::new(offsets.start);
    for _ in offsets {
        batch.append(0, None, Some(b"value"), &[]);
    }
    batch
}

#[derive(Default)]
struct MemoryStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    failing: Mutex<BTreeSet<String>>,
}

impl MemoryStore {
    fn read(&self, key: &str) -> Result<Bytes, StoreError> {
        if self.failing.lock().contains(key) {
            return Err(StoreError::Failed("the server is busy".to_owned()));
        }
        let object = self.objects.lock().get(key).cloned();
        object.ok_or(StoreError::Missing)
    }
}

fn ready<'a, T: Send + 'a>(result: Result<T, StoreError>) -> StoreResult<'a, T> {
    Box::pin(std::future::ready(result))
}

impl Store for MemoryStore {
    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, Tag> {
        self.objects.lock().insert(key.to_owned(), content);
        ready(Ok(None))
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, ()> {
        let mut objects = self.objects.lock();
        if objects.contains_key(key) {
            return ready(Err(StoreError::Exists));
        }
        objects.insert(key.to_owned(), content);
        ready(Ok(()))
    }

    fn replace<'a>(&'a self, _: &'a str, _: Bytes, _: Bytes) -> StoreResult<'a, ()> {
        unreachable!("the backup replaces no object")
    }

    fn begin<'a>(&'a self, _: &'a str) -> StoreResult<'a, Box<dyn PartialObject>> {
        unreachable!("the backup writes no object in parts")
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreResult<'a, Bytes> {
        ready(self.read(key).and_then(|object| {
            let start = usize::try_from(range.start).unwrap();
            let end = usize::try_from(range.end).unwrap().min(object.len());
            if start >= end {
                return Err(StoreError::Failed("the range is invalid".to_owned()));
            }
            Ok(object.slice(start..end))
        }))
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreResult<'a, (u64, Tag)> {
        ready(self.read(key).map(|it| (it.len() as u64, None)))
    }

    fn delete(&self, keys: Vec<String>) -> StoreResult<'_, ()> {
        self.objects.lock().retain(|key, _| !keys.contains(key));
        ready(Ok(()))
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreResult<'a, Vec<(String, u64)>> {
        let objects = self.objects.lock();
        let listed = objects.iter().filter(|(key, _)| key.starts_with(folder));
        let sizes = listed.map(|(key, object)| (key.clone(), object.len() as u64));
        ready(Ok(sizes.collect()))
    }
}
