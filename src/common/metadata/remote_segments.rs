//! The records of `__remote_log_metadata` (the schemas in Kafka's `storage` module). As in the metadata
//! log, a value begins with the frame version, the type and the version of the record.
//!
//! What Kafka's records lack is in their `custom_metadata`, which belongs to the plug-in.
//!
//! `__remote_log_metadata` is called the *list* here, because it lists the remote segments.

use bytes::Bytes;

use barnabas_base::murmur2::murmur2;
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_protocol::codec::{self, Malformed, message};

const FRAME_VERSION: u8 = 1;

/// The states of a segment (RemoteLogSegmentState).
pub const COPY_STARTED: i8 = 0;
pub const COPY_FINISHED: i8 = 1;
pub const DELETE_STARTED: i8 = 2;
pub const DELETE_FINISHED: i8 = 3;

/// The states of a partition that is deleted (RemotePartitionDeleteState).
pub const PARTITION_MARKED: i8 = 0;
pub const PARTITION_STARTED: i8 = 1;
pub const PARTITION_FINISHED: i8 = 2;

/// The custom metadata of a deletion that applies only to a copy that has not finished.
pub const IF_UNFINISHED: &[u8] = b"barnabas: if unfinished";
/// The custom metadata of a deletion that applies only if no copy of the partition was declared
/// finished after a certain offset. That offset follows these bytes.
pub const IF_UNUSED_SINCE: &[u8] = b"barnabas: if unused since ";
/// The first bytes of custom metadata that contains an `Origin`.
const ORIGIN_PREFIX: &[u8] = b"barnabas";

message! {
    pub struct TopicIdPartitionEntry {
        name: String,
        id: TopicId,
        partition: i32,
    }

    pub struct RemoteLogSegmentIdEntry {
        topic_id_partition: TopicIdPartitionEntry,
        id: Uuid,
    }

    pub struct SegmentLeaderEpochEntry {
        leader_epoch: i32,
        offset: i64,
    }

    /// A copy has begun. `end_offset` is the last offset in the segment.
    pub struct RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry,
        start_offset: i64,
        end_offset: i64,
        broker_id: NodeId = NodeId(0),
        max_timestamp_ms: i64,
        event_timestamp_ms: i64,
        segment_leader_epochs: Vec<SegmentLeaderEpochEntry>,
        segment_size_in_bytes: i32,
        custom_metadata: Option<Bytes>,
        remote_log_segment_state: i8,
    } tagged {
        0 txn_index_empty: bool,
    }

    pub struct RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry,
        broker_id: NodeId = NodeId(0),
        event_timestamp_ms: i64,
        custom_metadata: Option<Bytes>,
        remote_log_segment_state: i8,
    }

    pub struct RemotePartitionDeleteMetadataRecord {
        topic_id_partition: TopicIdPartitionEntry,
        broker_id: NodeId = NodeId(0),
        event_timestamp_ms: i64,
        remote_partition_delete_state: i8,
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum ListRecord {
    Segment(RemoteLogSegmentMetadataRecord),
    Update(RemoteLogSegmentMetadataUpdateRecord),
    PartitionDelete(RemotePartitionDeleteMetadataRecord),
}

impl ListRecord {
    pub fn decode(value: &[u8]) -> Result<Self, Malformed> {
        match value {
            [FRAME_VERSION, 0, 0, body @ ..] => codec::decode(body, 0, true).map(Self::Segment),
            [FRAME_VERSION, 1, 0, body @ ..] => codec::decode(body, 0, true).map(Self::Update),
            [FRAME_VERSION, 2, 0, body @ ..] => {
                codec::decode(body, 0, true).map(Self::PartitionDelete)
            }
            _ => Err(Malformed::Unknown),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        fn framed(kind: u8, body: &impl codec::Field) -> Vec<u8> {
            let mut out = vec![FRAME_VERSION, kind, 0];
            codec::encode(body, 0, true, &mut out);
            out
        }
        match self {
            Self::Segment(body) => framed(0, body),
            Self::Update(body) => framed(1, body),
            Self::PartitionDelete(body) => framed(2, body),
        }
    }
}

impl TopicIdPartitionEntry {
    pub fn key(&self) -> (TopicId, i32) {
        (self.id, self.partition)
    }
}

/// Where Barnabas has copied a segment to, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The id in the owner object of the store.
    pub store: Uuid,
    /// The end offset of a metadata image in which the topic was tiered.
    pub metadata_offset: i64,
}

impl Origin {
    /// Returns `None` for the custom metadata of a plug-in of Apache Kafka.
    pub fn decode(custom_metadata: &[u8]) -> Option<Self> {
        let (store, rest) = custom_metadata
            .strip_prefix(ORIGIN_PREFIX)?
            .split_first_chunk()?;
        Some(Self {
            store: Uuid(*store),
            metadata_offset: i64::from_be_bytes(*rest.first_chunk()?).max(0),
        })
    }

    pub fn encode(self) -> Bytes {
        [
            ORIGIN_PREFIX,
            &self.store.0,
            &self.metadata_offset.to_be_bytes(),
        ]
        .concat()
        .into()
    }
}

/// The partition of the list for a partition of a topic (RemoteLogMetadataTopicPartitioner).
pub fn list_partition_of((topic, index): (TopicId, i32), partitions: usize) -> i32 {
    // Java's `Objects.hash` of the low half of the id, its high half, and the index.
    let (words, _) = topic.0.0.as_chunks::<4>();
    let word = |at: usize| i32::from_be_bytes(words[at]);
    let fields = [word(2) ^ word(3), word(0) ^ word(1), index];
    let hash = fields
        .into_iter()
        .fold(1_i32, |hash, it| hash.wrapping_mul(31).wrapping_add(it));
    let positive = (murmur2(&hash.to_be_bytes()) & 0x7fff_ffff).cast_signed();
    positive % i32::try_from(partitions).unwrap_or(i32::MAX).max(1)
}
