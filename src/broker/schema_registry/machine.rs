//! The state machine of `_schemas`. It only loads and appends records, since it runs on the threads
//! that serve connections. Other threads apply the committed ones, and execute requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use crate::subjects::record::Record;
use crate::subjects::state::{Oddity, State};
use barnabas_base::logging::warn;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_coordinator::entry::{JournalEntry, StoredRecord};
use barnabas_coordinator::hosted::Hosted;
use barnabas_coordinator::load::{LoadError, load_before};
use barnabas_metadata::names::SCHEMAS_TOPIC;
use barnabas_protocol::codec::Malformed;
use barnabas_replica::partition::Partition;
use barnabas_state_machine::handle::WeakHandle;
use barnabas_state_machine::request::Request;
use barnabas_state_machine::{Machine, Now, Outcome, RequestId};

const LOGGER: &str = "barnabas::registry::machine";

pub(crate) const LOAD_BUFFER_BYTES: usize = 1 << 20;

/// The registry state since one load of the topic, shared by the state machine and the threads that
/// execute requests.
#[derive(Default)]
pub(crate) struct Store {
    state: RwLock<State>,
    /// Appended records that the state lacks, each with the offset after it.
    unapplied: Mutex<VecDeque<(i64, Record)>>,
    pub(crate) counts: Mutex<Counts>,
}

/// The size of the registry, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub subjects: usize,
    pub schemas: usize,
    pub skipped_records: usize,
}

/// A store with the end of its committed records.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) store: Arc<Store>,
    pub(crate) end_offset: i64,
}

/// The leader's latest committed snapshot, cached so that reads need not ask the state machine. Its
/// weak reference lets the store be freed when the leadership ends.
pub(crate) struct Committed {
    leadership: (TopicId, LeaderEpoch),
    store: Weak<Store>,
    end_offset: i64,
}

impl Committed {
    pub(crate) fn new(leadership: (TopicId, LeaderEpoch), snapshot: &Snapshot) -> Self {
        Self {
            leadership,
            store: Arc::downgrade(&snapshot.store),
            end_offset: snapshot.end_offset,
        }
    }

    /// The snapshot, unless more has been committed since, here or by another leader.
    pub(crate) fn if_current(&self, topic: TopicId, partition: &Partition) -> Option<Snapshot> {
        let epoch = partition.check_leader(-1).ok()?.leader_epoch;
        let is_current =
            self.leadership == (topic, epoch) && partition.high_watermark() <= self.end_offset;
        Some(Snapshot {
            store: self.store.upgrade().filter(|_| is_current)?,
            end_offset: self.end_offset,
        })
    }
}

impl Snapshot {
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.store, &other.store) && self.end_offset == other.end_offset
    }

    /// The state with at least the records of the snapshot, and no uncommitted one. Blocks.
    pub(crate) fn state(&self) -> RwLockReadGuard<'_, State> {
        let Store {
            state,
            unapplied,
            counts,
        } = &*self.store;
        let is_committed = |it: &(i64, Record)| it.0 <= self.end_offset;

        // Records are taken from the queue only while the state is locked for writing, so they are
        // applied in order. If another thread has just taken the last of them, the read lock below
        // waits until it is applied.
        if unapplied.lock().front().is_some_and(is_committed) {
            let mut state = state.write();
            let next = || unapplied.lock().pop_front_if(|it| is_committed(it));
            for (_, record) in std::iter::from_fn(next) {
                let applied = state.apply(&record);
                debug_assert_eq!(applied, Ok(()));
            }
            counts.lock().update(&state);
        }
        state.read()
    }
}

impl Counts {
    fn update(&mut self, state: &State) {
        self.subjects = state.subjects.len();
        self.schemas = state.ids.len();
    }
}

/// The request to the state machine. `Some` appends records that were computed from the given
/// snapshot, and `None` appends nothing. The response is a snapshot of the end of the log.
#[derive(Clone)]
pub(crate) struct Advance(pub(crate) Option<(Snapshot, Vec<Record>)>);

/// Why the state machine has refused an `Advance`.
pub(crate) enum Outdated {
    /// A client has written to the topic, so it must be loaded again.
    Machine,
    /// The records were computed from a snapshot that is no longer current, and were not appended.
    Snapshot,
}

pub(crate) struct RegistryMachine {
    store: Arc<Store>,
    /// The end of the log before the load, plus the records appended here.
    end_offset: i64,
    /// The number of records that the load could not apply as usual, by reason. It is `None` once
    /// the load has finished.
    oddities: Option<BTreeMap<Oddity, usize>>,
}

impl RegistryMachine {
    pub(crate) fn new(store: Arc<Store>, end_offset: i64) -> Self {
        Self {
            store,
            end_offset,
            oddities: Some(BTreeMap::new()),
        }
    }
}

/// Builds the registry state from the records of a replica below `end_offset`. Blocks on disk I/O.
pub(crate) fn load_replica(
    partition: &Arc<Partition>,
    end_offset: i64,
) -> Result<State, LoadError> {
    let mut machine = RegistryMachine::new(Arc::default(), end_offset);
    load_before(&mut machine, partition, end_offset, LOAD_BUFFER_BYTES)?;
    let state = std::mem::take(&mut *machine.store.state.write());
    Ok(state)
}

impl Machine for RegistryMachine {
    type Event = Advance;
    type Record = JournalEntry<TopicRecord>;
    type Response = Result<Snapshot, Outdated>;
    type Effect = ();

    fn handle(
        &mut self,
        now: Now,
        request_id: RequestId,
        Advance(write): Advance,
    ) -> Outcome<Self> {
        let mut outcome = Outcome::default();
        let is_current =
            |it: &Snapshot| Arc::ptr_eq(&it.store, &self.store) && it.end_offset == self.end_offset;

        // The records of a write were computed from a snapshot on another thread. They are appended
        // only if the log still ends where that snapshot does. Otherwise two schemas could get one
        // id.
        let response = match write {
            _ if now.end_offset != self.end_offset => Err(Outdated::Machine),
            Some((basis, _)) if !is_current(&basis) => Err(Outdated::Snapshot),
            write => {
                outcome.records.extend(
                    write
                        .into_iter()
                        .flat_map(|it| it.1)
                        .map(|it| JournalEntry::Record(TopicRecord(it))),
                );
                // Each prefix of the records of a request leaves a valid state.
                outcome.is_divisible = true;
                Ok(Snapshot {
                    store: self.store.clone(),
                    end_offset: self.end_offset + outcome.records.len() as i64,
                })
            }
        };
        outcome.responses.push((request_id, response));
        outcome
    }

    fn replay(&mut self, entry: &JournalEntry<TopicRecord>) {
        // Confluent's registry also reads the records of open and aborted transactions.
        let (JournalEntry::Record(record) | JournalEntry::Transactional(_, record)) = entry else {
            return;
        };
        let TopicRecord(record) = record;
        match &mut self.oddities {
            Some(oddities) => {
                if let Err(oddity) = self.store.state.write().apply(record) {
                    *oddities.entry(oddity).or_default() += 1;
                }
            }
            None => {
                self.end_offset += 1;
                self.store
                    .unapplied
                    .lock()
                    .push_back((self.end_offset, record.clone()));
            }
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        None
    }

    fn expire_timer(&mut self, _: Now) -> Outcome<Self> {
        Outcome::default()
    }
}

impl Hosted for RegistryMachine {
    type Stored = TopicRecord;
    type EffectContext = ();

    const TOPIC: &'static str = SCHEMAS_TOPIC;
    const CONTENT: &'static str = "schemas";

    fn finish_loading(&mut self, _: Now) {
        let mut counts = self.store.counts.lock();
        counts.update(&self.store.state.read());
        for (oddity, records) in self.oddities.take().unwrap_or_default() {
            counts.skipped_records += records;
            warn!(records, "records of {SCHEMAS_TOPIC} {}", oddity.describe());
        }
    }

    fn perform((): (), _: &WeakHandle<Self>, (): &()) {}
}

impl Request<RegistryMachine> for Advance {
    type Response = Result<Snapshot, Outdated>;

    fn into_event(self) -> Self {
        self
    }

    fn extract_response(response: Self::Response) -> Option<Self::Response> {
        Some(response)
    }
}

/// A record of `_schemas` as raw bytes, in the form that the coordinator runtime needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicRecord(Record);

impl StoredRecord for TopicRecord {
    fn key(&self) -> Vec<u8> {
        self.0.key.clone()
    }

    fn value(&self) -> Option<Vec<u8>> {
        self.0.value.clone()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, Malformed> {
        let key = key.to_vec();
        let value = value.map(<[u8]>::to_vec);
        Ok(Some(Self(Record { key, value })))
    }
}
