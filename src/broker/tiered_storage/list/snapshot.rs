//! The state of one partition of `__remote_log_metadata` in a local file. The topic keeps the
//! records of all segments that ever existed, and the file has only those that still do. It may be
//! deleted at any time.

use super::record::{self, RemoteLogSegmentMetadataRecord, TopicIdPartitionEntry};
use super::state::{ListState, PartitionSegments};
use crate::indexes::{open_checked, seal};
use barnabas_base::TopicId;
use barnabas_protocol::codec::message;

message! {
    struct StoredPartition {
        partition: TopicIdPartitionEntry,
        deleted_below: i64,
        tiered_at: i64,
        is_marked: bool,
        changed_at: i64,
        used_at: i64,
        segments: Vec<RemoteLogSegmentMetadataRecord>,
    }

    struct Snapshot {
        list_topic: TopicId,
        next_offset: i64,
        last_epoch: i32,
        partitions: Vec<StoredPartition>,
    }
}

pub(super) fn encode(state: &ListState, list_topic: TopicId) -> Vec<u8> {
    seal(&Snapshot {
        list_topic,
        next_offset: state.next_offset,
        last_epoch: state.last_epoch.unwrap_or(-1),
        partitions: state.partitions.values().map(stored_partition).collect(),
    })
}

fn stored_partition(of: &PartitionSegments) -> StoredPartition {
    let mut segments = Vec::new();
    for (state, in_state) in [
        (record::COPY_STARTED, &of.copying),
        (record::COPY_FINISHED, &of.finished),
        (record::DELETE_STARTED, &of.deleting),
    ] {
        let records = in_state
            .values()
            .map(|it| it.to_record(&of.partition, state));
        segments.extend(records);
    }
    StoredPartition {
        partition: of.partition.clone(),
        deleted_below: of.deleted_below,
        tiered_at: of.tiered_at.unwrap_or(-1),
        is_marked: of.is_marked,
        changed_at: of.changed_at,
        used_at: of.used_at,
        segments,
    }
}

/// Returns `None` if the file is damaged, or belongs to another topic.
pub(super) fn decode(bytes: &[u8], list_topic: TopicId) -> Option<ListState> {
    let snapshot = open_checked::<Snapshot>(bytes).filter(|it| it.list_topic == list_topic)?;
    let mut state = ListState {
        next_offset: snapshot.next_offset,
        last_epoch: Some(snapshot.last_epoch).filter(|it| *it >= 0),
        ..ListState::default()
    };
    for stored in snapshot.partitions {
        let partition = PartitionSegments {
            partition: stored.partition,
            deleted_below: stored.deleted_below,
            tiered_at: Some(stored.tiered_at).filter(|it| *it >= 0),
            is_marked: stored.is_marked,
            changed_at: stored.changed_at,
            used_at: stored.used_at,
            ..PartitionSegments::default()
        };
        state
            .partitions
            .insert(partition.partition.key(), partition);
        stored.segments.iter().for_each(|it| state.insert(it));
    }
    Some(state)
}
