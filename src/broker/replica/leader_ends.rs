//! Proves after a crash that the log of a leader has lost nothing.
//!
//! A killed process loses no records, and a machine without power can, but their logs look alike.
//! So each leader keeps its epoch and the end of its committed records in shared memory. That
//! memory survives exactly the crashes that the kernel survives, and does not depend on the file
//! system of the logs, which can lose writes without a reboot. If the recovered log reaches that
//! end, and no other leader has followed, then the log is complete, and its election records no
//! possible loss.
//!
//! The memory also stays after an orderly stop, because the next process may be killed before it
//! leads. Without such memory nothing is proved, which is always safe.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use barnabas_base::logging::debug;
use barnabas_base::{LeaderEpoch, TopicId, Uuid};
use barnabas_metadata::record::NO_LEADER;
use barnabas_os::shared_memory::{Page, SharedMemory};
use barnabas_protocol::messages::broker_heartbeat::LeaderlessPartition;

const LOGGER: &str = "barnabas::replica::leader_ends";

/// A slot fills a cache line, so that the leaders of different partitions do not slow each other
/// down.
const SLOT_WORDS: usize = 8;
/// The indexes of the words in a slot. The word `STATE` is 0 while the slot is unused or being
/// changed, and [`LAYOUT`] otherwise. A release that changes the meaning of the words must change
/// [`LAYOUT`].
const STATE: usize = 0;
const TOPIC_ID: [usize; 2] = [1, 2];
const INDEX: usize = 3;
const EXPECTED_EPOCH: usize = 4;
const COMPLETE_EPOCH: usize = 5;
const END_OFFSET: usize = 6;
const LAYOUT: u64 = 1;
/// Stands for `None` in the word `COMPLETE_EPOCH`. It fits no `i32`, so it decodes to `None`.
const NO_EPOCH: i64 = i64::MIN;

/// The slots of all partitions that this process has led.
#[derive(Debug, Default)]
pub(crate) struct LeaderEnds {
    /// `None` if the node has no shared memory.
    memory: Mutex<Option<SharedMemory>>,
    /// The slots that no partition uses.
    free: Arc<Mutex<Vec<SlotAddress>>>,
    /// The partitions whose logs have been found complete at the start, until they get a leader.
    complete: Mutex<Vec<LeaderlessPartition>>,
}

/// What a process leaves for the next one: the offset that the recovered log of a partition must
/// reach to be complete, and the leader epochs for which that holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeaderEnd {
    /// The last epoch in which this node has led the partition, or else the next one if it has the
    /// only replica. A node can be killed after its election, but before it has learned of that.
    expected_epoch: LeaderEpoch,
    /// The last epoch that had a leader, if the log is known to have all its committed records.
    complete_epoch: Option<LeaderEpoch>,
    offset: i64,
}

#[derive(Clone, Debug)]
struct SlotAddress {
    page: Page,
    first_word: usize,
}

/// The place of one partition's [`LeaderEnd`] in shared memory. Dropping it frees the place but
/// leaves the content, which remains true for the epochs that it names.
#[derive(Debug)]
pub(crate) struct Slot {
    address: SlotAddress,
    free: Arc<Mutex<Vec<SlotAddress>>>,
}

impl ReplicaManager {
    /// Finds the logs that are complete, and keeps the ends of leaders from now on. It must follow
    /// the loading of the logs, and precede the first election. `identity` is the same at each
    /// start.
    pub fn prove_complete_logs(&self, identity: &str) {
        let ends = &self.background.leader_ends;
        let earlier = match SharedMemory::replace(identity) {
            Ok((memory, words)) => {
                *ends.memory.lock() = Some(memory);
                decode(&words)
            }
            Err(error) => {
                debug!(%error, "without shared memory, each crash will count as a possible loss of records");
                return;
            }
        };
        let mut complete = Vec::new();
        for partition in self.partitions() {
            let role = partition.leader_and_isr();
            if role.leader != NO_LEADER {
                continue;
            }
            // The epoch without a leader directly follows that of the last leader.
            let last_epoch = LeaderEpoch(role.leader_epoch.0.saturating_sub(1));
            let is_only_replica = role.replicas == [self.node];
            let log_end = partition.reader().log_end_offset();

            // If another replica has led since, it may have committed records that this log has
            // never had. So the stored end counts only if it belongs to the last epoch with a
            // leader.
            let is_complete = earlier.get(&partition.key()).is_some_and(|end| {
                let was_last_leader = end.complete_epoch == Some(last_epoch)
                    || (is_only_replica && end.expected_epoch == last_epoch);
                was_last_leader && log_end >= end.offset
            });
            if is_complete {
                complete.push(LeaderlessPartition {
                    topic_id: partition.topic_id,
                    index: partition.name.partition,
                    leader_epoch: role.leader_epoch,
                });
            }

            // The old memory has been replaced. This process may be killed before it leads, so what
            // it has found is stored again for the next one. An only replica will be elected in the
            // next epoch, and no other broker can append to the partition in between.
            if is_only_replica {
                partition.store_leader_end(LeaderEnd {
                    expected_epoch: LeaderEpoch(role.leader_epoch.0.saturating_add(1)),
                    complete_epoch: is_complete.then_some(last_epoch),
                    offset: log_end,
                });
            } else if is_complete {
                partition.store_leader_end(LeaderEnd::of_leader(last_epoch, log_end));
            }
        }
        complete.sort_unstable_by_key(|it| (it.topic_id, it.index));
        *ends.complete.lock() = complete;
    }

    /// The partitions that still have no leader, and whose log here has all their committed
    /// records.
    pub fn complete_logs(&self) -> Vec<LeaderlessPartition> {
        let mut complete = self.background.leader_ends.complete.lock();
        complete.retain(|log| {
            let partition = self.partition(log.topic_id, log.index);
            partition.is_some_and(|it| {
                !it.is_offline() && it.leader_and_isr().leader_epoch == log.leader_epoch
            })
        });
        complete.shrink_to_fit();
        complete.clone()
    }
}

impl LeaderEnd {
    pub(crate) fn of_leader(epoch: LeaderEpoch, offset: i64) -> Self {
        Self {
            expected_epoch: epoch,
            complete_epoch: Some(epoch),
            offset,
        }
    }
}

impl LeaderEnds {
    /// Returns `None` if there is no shared memory, or no room in it.
    pub(crate) fn new_slot(&self) -> Option<Slot> {
        let mut free = self.free.lock();
        if free.is_empty() {
            let page = self.memory.lock().as_mut()?.add_page().ok()?;
            for first_word in (0..page.len()).step_by(SLOT_WORDS) {
                let page = page.clone();
                free.push(SlotAddress { page, first_word });
            }
        }
        Some(Slot {
            address: free.pop()?,
            free: self.free.clone(),
        })
    }
}

impl Slot {
    /// Stores an end. The slot is marked as unused first and as valid last, so a kill between any
    /// two steps leaves either no end or a whole one.
    pub(crate) fn store(&self, (topic, index): PartitionKey, end: LeaderEnd) {
        let words = self.words();
        let store = |word: usize, value: u64| words[word].store(value, Ordering::Release);
        store(STATE, 0);
        let (id_halves, _) = topic.0.0.as_chunks();
        for (word, half) in TOPIC_ID.into_iter().zip(id_halves) {
            store(word, u64::from_ne_bytes(*half));
        }
        store(INDEX, i64::from(index).cast_unsigned());
        store(
            EXPECTED_EPOCH,
            i64::from(end.expected_epoch.0).cast_unsigned(),
        );
        let complete_epoch = end.complete_epoch.map_or(NO_EPOCH, |it| it.0.into());
        store(COMPLETE_EPOCH, complete_epoch.cast_unsigned());
        store(END_OFFSET, end.offset.cast_unsigned());
        store(STATE, LAYOUT);
    }

    /// Raises the stored end. This must happen before any client can see the records below
    /// `offset`, or a log without these records could pass for complete.
    pub(crate) fn raise(&self, offset: i64) {
        self.words()[END_OFFSET].fetch_max(offset.cast_unsigned(), Ordering::Release);
    }

    fn words(&self) -> &[AtomicU64] {
        &self.address.page[self.address.first_word..][..SLOT_WORDS]
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.free.lock().push(self.address.clone());
    }
}

/// Reads the ends from the shared memory of the previous process. A replica that has left this node
/// and returned can have two slots, of which the later one counts.
fn decode(words: &[u64]) -> HashMap<PartitionKey, LeaderEnd> {
    let mut ends = HashMap::new();
    let (slots, _) = words.as_chunks();
    for (key, end) in slots.iter().filter_map(decode_slot) {
        let latest = ends.entry(key).or_insert(end);
        *latest = end.max(*latest);
    }
    ends
}

fn decode_slot(words: &[u64; SLOT_WORDS]) -> Option<(PartitionKey, LeaderEnd)> {
    if words[STATE] != LAYOUT {
        return None;
    }
    let id_halves = TOPIC_ID.map(|word| words[word].to_ne_bytes());
    let topic = TopicId(Uuid(id_halves.as_flattened().try_into().ok()?));
    let index = words[INDEX].try_into().ok()?;
    let end = LeaderEnd {
        expected_epoch: LeaderEpoch(words[EXPECTED_EPOCH].try_into().ok()?),
        complete_epoch: words[COMPLETE_EPOCH].try_into().ok().map(LeaderEpoch),
        offset: words[END_OFFSET].try_into().ok()?,
    };
    Some(((topic, index), end))
}
