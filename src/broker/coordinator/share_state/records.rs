//! The records of `__share_group_state`, in Kafka's format. The state of a share partition is its
//! last snapshot, merged with the updates after it.

use std::sync::Arc;

use super::requests::{NO_COUNT, SharePartitionKey, StateBatch};
use crate::entry::StoredRecord;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_protocol::codec::{self, Field, Malformed, Reader, Writer, message};

message! {
    /// The whole state of a share partition.
    pub struct ShareSnapshotValue {
        snapshot_epoch: i32,
        state_epoch: i32,
        leader_epoch: LeaderEpoch = LeaderEpoch(0),
        start_offset: i64,
        create_timestamp: i64,
        write_timestamp: i64,
        state_batches: Vec<StateBatch>,
    } tagged {
        0 delivery_complete_count: i32 = NO_COUNT,
        // The leader epoch of the partition at `create_timestamp`. It shows whether a reset
        // precedes an unclean election. Apache Kafka and earlier releases skip this field.
        1000 create_leader_epoch: LeaderEpoch = LeaderEpoch(-1),
    }

    /// A change of a share partition. A leader epoch or start offset of -1 leaves the stored one
    /// unchanged.
    pub struct ShareUpdateValue {
        snapshot_epoch: i32,
        leader_epoch: LeaderEpoch = LeaderEpoch(0),
        start_offset: i64,
        state_batches: Vec<StateBatch>,
    } tagged {
        0 delivery_complete_count: i32 = NO_COUNT,
    }
}

/// A record of the share coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum StateRecord {
    /// `None` deletes the share partition.
    Snapshot(SharePartitionKey, Option<ShareSnapshotValue>),
    Update(SharePartitionKey, ShareUpdateValue),
}

impl StoredRecord for StateRecord {
    fn key(&self) -> Vec<u8> {
        let (kind, key) = match self {
            Self::Snapshot(key, _) => (SNAPSHOT, key),
            Self::Update(key, _) => (UPDATE, key),
        };
        // The record type, the length of the group id, the topic id and the partition take 24
        // bytes.
        let mut bytes = Vec::with_capacity(key.group.len() + 24);
        let writer = &mut Writer::new(&mut bytes, 0, false);
        kind.write(writer);
        key.group.write(writer);
        key.topic_id.write(writer);
        key.partition.write(writer);
        bytes
    }

    fn value(&self) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(96);
        // A value begins with its version, 0, as int16.
        bytes.extend([0, 0]);
        match self {
            Self::Snapshot(_, value) => codec::encode(value.as_ref()?, 0, true, &mut bytes),
            Self::Update(_, value) => codec::encode(value, 0, true, &mut bytes),
        }
        Some(bytes)
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, Malformed> {
        let mut reader = Reader::new(key, 0, false);
        let kind = i16::read(&mut reader)?;
        if ![SNAPSHOT, UPDATE].contains(&kind) {
            return Ok(None);
        }
        let key = SharePartitionKey {
            group: Arc::read(&mut reader)?,
            topic_id: TopicId::read(&mut reader)?,
            partition: i32::read(&mut reader)?,
        };
        reader.finish()?;
        Ok(Some(match kind {
            SNAPSHOT => Self::Snapshot(key, value.map(decode_value).transpose()?),
            _ => Self::Update(key, decode_value(value.ok_or(Malformed::Length)?)?),
        }))
    }
}

fn decode_value<V: Field>(value: &[u8]) -> Result<V, Malformed> {
    match value {
        [0, 0, fields @ ..] => codec::decode(fields, 0, true),
        _ => Err(Malformed::Unknown),
    }
}

/// An upper bound for the size of a batch with a snapshot that has this many ranges.
pub(super) fn snapshot_bytes(key: &SharePartitionKey, ranges: usize) -> usize {
    // A range takes 20 bytes: two offsets, a state, a count and an empty list of tagged fields. The
    // 256 bytes cover the header of the batch and all other fields.
    256 + key.group.len() + 20 * ranges
}

/// The types with which keys begin.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
