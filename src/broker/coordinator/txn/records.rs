//! The records of `__transaction_state`. Each contains the whole state of one transactional id.

use std::sync::Arc;

use super::requests::ProducerEpoch;
use crate::entry::StoredRecord;
use barnabas_base::{ProducerId, TopicPartition};
use barnabas_protocol::codec::{self, Field, Malformed, Reader, Writer, message};
use barnabas_protocol::inspect::{Content, Inspect};

pub(super) const NO_PRODUCER_ID: ProducerId = ProducerId(-1);
pub(super) const NO_EPOCH: i16 = -1;

/// The state of a transactional id.
///
/// ```text
///                  add partitions          commit                  markers written
/// Empty ─────────┬───────────────> Ongoing ──────> PrepareCommit ─────────────────> CompleteCommit
/// CompleteCommit ┤                    │ abort, timeout, another producer
/// CompleteAbort ─┤                    v                            markers written
///                ├──────────────> PrepareAbort ───────────────────────────────────> CompleteAbort
///                │  abort (transaction version 2)
///                ├──────────────> Empty, with the next epoch (InitProducerId)
///                └──────────────> removed (expiration)
/// ```
///
/// Kafka also has `PrepareEpochFence` and `Dead`, but only in memory and during a single step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TxnState {
    #[default]
    Empty,
    Ongoing,
    Prepare {
        commit: bool,
    },
    Complete {
        commit: bool,
    },
}

impl TxnState {
    /// The names of all states of Kafka, in the order of their ids.
    pub const NAMES: [&str; 8] = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
        "Dead",
        "PrepareEpochFence",
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES[usize::from(self.id())]
    }

    /// Kafka's id of the state, which records store and which is its index in `NAMES`.
    fn id(self) -> u8 {
        match self {
            Self::Empty => 0,
            Self::Ongoing => 1,
            Self::Prepare { commit } => 3 - u8::from(commit),
            Self::Complete { commit } => 5 - u8::from(commit),
        }
    }
}

impl Inspect for TxnState {
    fn content(&self, _: i16) -> Content<'_> {
        Content::Integer(self.id().into())
    }
}

impl Field for TxnState {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match i8::read(reader)? {
            0 => Ok(Self::Empty),
            1 => Ok(Self::Ongoing),
            id @ (2 | 3) => Ok(Self::Prepare { commit: id == 2 }),
            id @ (4 | 5) => Ok(Self::Complete { commit: id == 4 }),
            _ => Err(Malformed::Unknown),
        }
    }

    fn write(&self, writer: &mut Writer<'_>) {
        self.id().cast_signed().write(writer);
    }
}

message! {
    /// A transactional id with its producer and its last transaction (TransactionLogValue).
    pub struct Transaction {
        producer_id: ProducerId = NO_PRODUCER_ID,
        producer_epoch: i16,
        timeout_ms: i32,
        state: TxnState,
        topics: Option<Vec<TxnTopic>>,
        updated_ms: i64,
        started_ms: i64 = -1,
    } tagged {
        [1..] 0 previous_producer_id: ProducerId = NO_PRODUCER_ID,
        [1..] 1 next_producer_id: ProducerId = NO_PRODUCER_ID,
        [1..] 2 client_version: i16 = 0,
        // The epoch before the last increase, with which its producer may repeat InitProducerId.
        // Apache Kafka lacks this field and skips it.
        [1..] 1000 last_epoch: i16 = NO_EPOCH,
    }

    /// The partitions of one topic in a transaction.
    pub struct TxnTopic {
        name: Arc<str>,
        partitions: Vec<i32>,
    }
}

// Topics and partitions are kept sorted.
impl Transaction {
    pub(crate) fn producer(&self) -> ProducerEpoch {
        ProducerEpoch {
            id: self.producer_id,
            epoch: self.producer_epoch,
        }
    }

    pub(crate) fn contains(&self, partition: &TopicPartition) -> bool {
        let topics = self.topics.as_deref().unwrap_or_default();
        let at = topics.binary_search_by(|topic| topic.name.cmp(&partition.topic));
        at.is_ok_and(|at| {
            topics[at]
                .partitions
                .binary_search(&partition.partition)
                .is_ok()
        })
    }

    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flatten().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| TopicPartition::new(topic.name.clone(), *index))
        })
    }

    pub(super) fn add_partitions(&mut self, added: &[TopicPartition]) {
        let mut all: Vec<_> = self.partitions().chain(added.iter().cloned()).collect();
        all.sort_unstable();
        all.dedup();
        self.topics = Some(by_topic(&all).collect());
    }
}

/// Groups adjacent partitions of the same topic.
pub(crate) fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = TxnTopic> {
    partitions
        .chunk_by(|a, b| a.topic == b.topic)
        .map(|chunk| TxnTopic {
            name: chunk[0].topic.clone(),
            partitions: chunk.iter().map(|it| it.partition).collect(),
        })
}

#[derive(Clone, Debug, PartialEq)]
pub struct TxnRecord {
    pub(super) transactional_id: Arc<str>,
    /// `None` removes the transactional id.
    pub(super) value: Option<Transaction>,
    /// Whether the value has version 1, which needs transaction.version 1.
    pub(super) is_flexible: bool,
}

impl StoredRecord for TxnRecord {
    fn key(&self) -> Vec<u8> {
        // A key begins with its record type as int16. This topic has only the type 0.
        let mut key = vec![0, 0];
        codec::encode(&self.transactional_id, 0, false, &mut key);
        key
    }

    fn value(&self) -> Option<Vec<u8>> {
        let version = i16::from(self.is_flexible);
        let mut bytes = Vec::with_capacity(128);
        bytes.extend(version.to_be_bytes());
        codec::encode(self.value.as_ref()?, version, self.is_flexible, &mut bytes);
        Some(bytes)
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, Malformed> {
        let ([0, 0], key) = key.split_first_chunk::<2>().ok_or(Malformed::Short)? else {
            return Ok(None);
        };
        let mut record = Self {
            transactional_id: codec::decode(key, 0, false)?,
            value: None,
            is_flexible: false,
        };
        match value {
            None => {}
            // A value begins with its version as int16.
            Some([0, version @ (0 | 1), bytes @ ..]) => {
                record.is_flexible = *version == 1;
                let mut value: Transaction =
                    codec::decode(bytes, (*version).into(), record.is_flexible)?;
                if value.topics.is_some() {
                    // This sorts the partitions, which Kafka writes in any order.
                    value.add_partitions(&[]);
                }
                record.value = Some(value);
            }
            Some(_) => return Err(Malformed::Unknown),
        }
        Ok(Some(record))
    }
}
