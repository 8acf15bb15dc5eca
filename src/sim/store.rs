//! The object store that all nodes share. A request that has left its node takes effect whatever
//! happens to the node, and after an error it may have taken effect or do so later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::spawn_local;

use barnabas_base::logging::debug;
use barnabas_os::disk::Disk;
use barnabas_os::sim::process::Process;
use barnabas_os::{clock, sim};
use barnabas_protocol::records::batch::Batches;
use barnabas_tiered_storage::owner::OWNER_KEY;
use barnabas_tiered_storage::store::{PartialObject, Store, StoreError, StoreResult, Tag};

const LOGGER: &str = "barnabas::sim::store";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    #[default]
    Good,
    Slow,
    /// One request in this many has a fault.
    Flaky(usize),
    Down,
    /// No object of a segment can be written.
    Full,
    /// Requests wait until the health changes.
    Hanging,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    ErrorBeforeEffect,
    ErrorAfterEffect,
    EffectAfterError,
    LateRequest,
    LateResponse,
}

#[derive(Clone, Default)]
pub(super) struct SimStore(Arc<Mutex<Content>>);

#[derive(Default)]
pub(super) struct Content {
    pub(super) health: Health,
    pub(super) objects: BTreeMap<String, Bytes>,
    /// All objects that were ever written.
    pub(super) written: BTreeMap<String, Bytes>,
    /// The keys that were asked for. Nodes ask only for copies that the list calls finished.
    used: BTreeSet<String>,
    /// The keys of all deletions, also of those that found no object.
    pub(super) deleted: BTreeSet<String>,
    /// The objects that have arrived after their deletion. No node is bound to know of them.
    overtaken: BTreeSet<String>,
    writes: usize,
}

/// The numbers of writes and of deleted keys so far.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) writes: usize,
    pub(super) deletions: usize,
}

impl Content {
    fn write(&mut self, key: &str, content: Bytes) {
        let earlier = self.written.insert(key.to_owned(), content.clone());
        self.writes += 1;
        // The write of a cut is repeated after an error.
        assert!(
            earlier.is_none() || key == OWNER_KEY || key.starts_with("backup/cuts/"),
            "overwritten object: {key}"
        );
        if self.deleted.contains(key) {
            self.overtaken.insert(key.to_owned());
        }
        self.objects.insert(key.to_owned(), content);
    }

    fn read(&mut self, key: &str) -> Result<&Bytes, StoreError> {
        self.used.insert(key.to_owned());
        self.objects.get(key).ok_or(StoreError::Missing)
    }

    /// The objects of a topic that its deletion must remove.
    pub(super) fn keys_of(&self, topic: &str) -> Vec<String> {
        let keys = self.objects.keys().filter(|it| is_of(it, topic));
        Vec::from_iter(keys.filter(|it| !self.overtaken.contains(*it)).cloned())
    }

    /// All segments of a topic that were ever written, with their keys.
    pub(super) fn segments_of(&self, topic: &str) -> impl Iterator<Item = (&String, &Bytes)> {
        let all = self.written.iter();
        all.filter(move |(key, _)| is_of(key, topic) && key.ends_with(".log"))
    }

    /// The end offsets of the finished copies of a topic that are deleted, or of those that are not.
    pub(super) fn ends_of_copies(&self, topic: &str, are_deleted: bool) -> BTreeSet<i64> {
        let segments = self.segments_of(topic).filter(|(key, _)| {
            self.used.contains(*key) && self.objects.contains_key(*key) != are_deleted
        });
        let last_batches = segments.filter_map(|(_, bytes)| Batches::new(bytes).last());
        BTreeSet::from_iter(last_batches.map(|it| it.unwrap().header.next_offset()))
    }
}

/// Some objects have no tag, like those in a directory. The keys contain random ids.
fn tag_of(key: &str) -> Tag {
    (!key.contains('Q')).then(|| key.to_owned())
}

fn is_of(key: &str, topic: &str) -> bool {
    key.strip_prefix(topic)
        .is_some_and(|it| it.starts_with('-'))
}

impl SimStore {
    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock()
    }

    /// A healthy store with the present objects.
    pub(super) fn snapshot(&self) -> Self {
        let copy = Self::default();
        copy.content().objects = self.content().objects.clone();
        copy
    }

    pub(super) fn changes(&self) -> Changes {
        let content = self.content();
        Changes {
            writes: content.writes,
            deletions: content.deleted.len(),
        }
    }

    fn request<T: Send + 'static>(
        &self,
        what: String,
        effect: impl FnOnce(&mut Content) -> Result<T, StoreError> + 'static,
    ) -> StoreResult<'static, T> {
        // This task belongs to no process, so that no crash or freeze stops it.
        let response = spawn_local(self.clone().serve(what, effect));
        Box::pin(async move { response.await.unwrap() })
    }

    async fn serve<T>(
        self,
        what: String,
        effect: impl FnOnce(&mut Content) -> Result<T, StoreError> + 'static,
    ) -> Result<T, StoreError> {
        use Fault::*;
        while self.content().health == Health::Hanging {
            clock::sleep(sim::millis(50..=300)).await;
        }
        let health = self.content().health;
        let fault = match health {
            Health::Down => Some(ErrorBeforeEffect),
            Health::Flaky(rarity) if sim::one_in(rarity) => Some(sim::pick(&[
                ErrorBeforeEffect,
                ErrorAfterEffect,
                EffectAfterError,
                LateRequest,
                LateResponse,
            ])),
            Health::Good | Health::Slow | Health::Flaky(_) | Health::Full | Health::Hanging => None,
        };
        let delay_ms_max = if health == Health::Slow { 200 } else { 4 };
        let long_delay = || clock::sleep(Duration::from_millis(200) + sim::millis(0..=4000));
        let apply = move || {
            let result = effect(&mut self.content());
            debug!(?fault, error = ?result.as_ref().err(), "{what}");
            result
        };
        let failed = Err(StoreError::Failed("a simulated fault".to_owned()));
        clock::sleep(sim::millis(0..=delay_ms_max)).await;
        let result = match fault {
            None => apply(),
            Some(ErrorBeforeEffect) => failed,
            Some(ErrorAfterEffect) => {
                drop(apply());
                failed
            }
            Some(EffectAfterError) => {
                spawn_local(async move {
                    long_delay().await;
                    drop(apply());
                });
                failed
            }
            Some(LateRequest) => {
                long_delay().await;
                apply()
            }
            Some(LateResponse) => {
                let result = apply();
                long_delay().await;
                result
            }
        };
        clock::sleep(sim::millis(0..=delay_ms_max)).await;
        result
    }
}

/// Checks that no power loss can take the records of a segment from the node that copies it.
fn check_synced(key: &str, content: &[u8]) {
    /// The length of a hyphen and a topic id.
    const ID_LEN: usize = 23;
    let [topic, partition, file] = key.split('/').collect::<Vec<_>>()[..] else {
        panic!("{key} is no key of a segment");
    };
    let topic = &topic[..topic.len() - ID_LEN];
    let (start, _) = file.split_once('-').unwrap();
    let host = &Process::current().unwrap().host;
    for dir in Disk.list(host.dir()).unwrap_or_default() {
        let path = format!("{}/{topic}-{partition}/{start}.log", dir.name);
        let path = host.dir().join(path);
        assert!(
            !path.exists() || host.durable_content(&path).starts_with(content),
            "early copy: node {} has not synced {key}",
            host.id
        );
    }
}

impl Store for SimStore {
    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, Tag> {
        // The check replays all operations of the disk, which is too slow for every segment.
        if key.ends_with(".log") && sim::one_in(8) {
            check_synced(key, &content);
        }
        // The original counts for the memory of uploads as long as it exists.
        let key = key.to_owned();
        let content = Bytes::copy_from_slice(&content);
        self.request(format!("put {key}"), move |store| {
            if store.health == Health::Full {
                return Err(StoreError::Failed("the store is full".to_owned()));
            }
            store.write(&key, content);
            Ok(tag_of(&key))
        })
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, ()> {
        let key = key.to_owned();
        self.request(format!("create {key}"), move |store| {
            if store.objects.contains_key(&key) {
                return Err(StoreError::Exists);
            }
            store.write(&key, content);
            Ok(())
        })
    }

    fn replace<'a>(&'a self, key: &'a str, former: Bytes, content: Bytes) -> StoreResult<'a, ()> {
        let key = key.to_owned();
        self.request(format!("replace {key}"), move |store| {
            if store.health == Health::Full {
                return Err(StoreError::Failed("the store is full".to_owned()));
            }
            if *store.read(&key)? != former {
                return Err(StoreError::Changed);
            }
            store.write(&key, content);
            Ok(())
        })
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreResult<'a, Box<dyn PartialObject>> {
        panic!("{key} is written in parts, although simulated segments are tiny");
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreResult<'a, Bytes> {
        let key = key.to_owned();
        self.request(format!("get {key}"), move |store| {
            let object = store.read(&key)?;
            let [start, end] = [range.start, range.end].map(|it| usize::try_from(it).unwrap());
            assert!(start < object.len(), "a read begins after the end of {key}");
            Ok(object.slice(start..end.min(object.len())))
        })
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreResult<'a, (u64, Tag)> {
        let key = key.to_owned();
        self.request(format!("head {key}"), move |store| {
            Ok((store.read(&key)?.len() as u64, tag_of(&key)))
        })
    }

    fn delete(&self, keys: Vec<String>) -> StoreResult<'_, ()> {
        self.request(format!("delete {keys:?}"), move |store| {
            for key in keys {
                store.objects.remove(&key);
                store.deleted.insert(key);
            }
            Ok(())
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreResult<'a, Vec<(String, u64)>> {
        let prefix = format!("{folder}/").trim_start_matches('/').to_owned();
        self.request(format!("list {folder}"), move |store| {
            let found = store.objects.iter().filter(|it| it.0.starts_with(&prefix));
            let found = found.map(|(key, content)| (key.clone(), content.len() as u64));
            Ok(sim::shuffled(found))
        })
    }
}
