//! The state of the remote segments that one partition of `__remote_log_metadata` describes. As in
//! Kafka, a record that does not fit the state of its segment is ignored, so all readers agree
//! whatever was written.
//!
//! ```text
//! copying ──> finished ──> deleting ──> forgotten
//!    └────────────────────────^
//! ```

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::record::{
    self, ListRecord, Origin, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataUpdateRecord, SegmentLeaderEpochEntry, TopicIdPartitionEntry,
};
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::names;
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};
use barnabas_protocol::records::record::Records;

/// Brokers write small batches without compression.
const INFLATED_BYTES_MAX: u64 = 16 << 20;

/// One copy of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub id: Uuid,
    pub offsets: Range<i64>,
    pub size: u64,
    pub max_timestamp_ms: i64,
    /// The leader epochs of its records, each with its first offset in the segment.
    pub epochs: Vec<(i32, i64)>,
    pub has_aborted: bool,
    /// The broker that has copied it.
    pub broker: NodeId,
    /// When the copy began. Once a finished segment is being deleted, when the deletion began.
    pub started_ms: i64,
    /// `None` if a plug-in of Apache Kafka has copied it.
    pub origin: Option<Origin>,
}

impl RemoteSegment {
    pub fn from_record(record: &RemoteLogSegmentMetadataRecord) -> Option<Self> {
        let offsets = record.start_offset..record.end_offset.checked_add(1)?;
        let epochs = record.segment_leader_epochs.iter();
        (offsets.start >= 0 && !offsets.is_empty()).then_some(Self {
            id: record.remote_log_segment_id.id,
            offsets,
            size: record.segment_size_in_bytes.try_into().ok()?,
            max_timestamp_ms: record.max_timestamp_ms,
            epochs: epochs.map(|it| (it.leader_epoch, it.offset)).collect(),
            has_aborted: !record.txn_index_empty,
            broker: record.broker_id,
            started_ms: record.event_timestamp_ms,
            origin: record.custom_metadata.as_deref().and_then(Origin::decode),
        })
    }

    pub fn to_record(
        &self,
        partition: &TopicIdPartitionEntry,
        state: i8,
    ) -> RemoteLogSegmentMetadataRecord {
        let epoch = |&(leader_epoch, offset): &(i32, i64)| SegmentLeaderEpochEntry {
            leader_epoch,
            offset,
        };
        RemoteLogSegmentMetadataRecord {
            remote_log_segment_id: RemoteLogSegmentIdEntry {
                topic_id_partition: partition.clone(),
                id: self.id,
            },
            start_offset: self.offsets.start,
            end_offset: self.offsets.end - 1,
            broker_id: self.broker,
            max_timestamp_ms: self.max_timestamp_ms,
            event_timestamp_ms: self.started_ms,
            segment_leader_epochs: self.epochs.iter().map(epoch).collect(),
            segment_size_in_bytes: self.size.try_into().unwrap_or(i32::MAX),
            custom_metadata: self.origin.map(Origin::encode),
            remote_log_segment_state: state,
            txn_index_empty: !self.has_aborted,
        }
    }

    /// The records that list a segment whose objects exist. They must be in one batch, or brokers
    /// could give the copy up in between.
    pub fn adoption(&self, partition: &TopicIdPartitionEntry, origin: Origin) -> [ListRecord; 2] {
        let mut started = self.to_record(partition, record::COPY_STARTED);
        started.custom_metadata = Some(origin.encode());
        let finished = RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: started.remote_log_segment_id.clone(),
            broker_id: self.broker,
            event_timestamp_ms: self.started_ms,
            custom_metadata: None,
            remote_log_segment_state: record::COPY_FINISHED,
        };
        [ListRecord::Segment(started), ListRecord::Update(finished)]
    }

    /// The leader epoch of its last record; -1 for records from before Kafka 0.11.
    pub fn last_epoch(&self) -> i32 {
        self.epochs.last().map_or(-1, |&(epoch, _)| epoch)
    }

    /// The leader epoch of its last record below this offset.
    pub(crate) fn epoch_before(&self, offset: i64) -> Option<i32> {
        let (epoch, _) = self.epochs.iter().rfind(|&&(_, start)| start < offset)?;
        Some(*epoch)
    }

    /// Whether Barnabas has copied it to this store, or to any store if that is `None`.
    pub fn is_in(&self, store: Option<Uuid>) -> bool {
        self.origin
            .is_some_and(|it| store.is_none_or(|id| id == it.store))
    }
}

pub type Segments = BTreeMap<Uuid, Arc<RemoteSegment>>;

/// The remote segments of one partition of a topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionSegments {
    pub partition: TopicIdPartitionEntry,
    pub copying: Segments,
    pub finished: Segments,
    pub deleting: Segments,
    /// The end of the finished segments that were deleted on purpose.
    pub deleted_below: i64,
    /// The newest metadata offset at which the topic is known to have been tiered.
    pub tiered_at: Option<i64>,
    /// Whether the topic is deleted, and the objects have yet to follow.
    pub is_marked: bool,
    /// The offset in `__remote_log_metadata` of the last change of `finished`.
    pub changed_at: i64,
    /// The offset in `__remote_log_metadata` at which a broker last declared a copy finished.
    pub used_at: i64,
}

impl PartitionSegments {
    pub fn all(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.copying
            .values()
            .chain(self.finished.values())
            .chain(self.deleting.values())
    }

    /// Moves a segment to the state in `update`, which is at `offset` in `__remote_log_metadata`.
    fn update(&mut self, update: &RemoteLogSegmentMetadataUpdateRecord, offset: i64) {
        let id = update.remote_log_segment_id.id;
        let condition = update.custom_metadata.as_deref().unwrap_or_default();
        let since = condition
            .strip_prefix(record::IF_UNUSED_SINCE)
            .and_then(|it| it.first_chunk());
        // A deletion may arrive long after it was decided. If a copy was declared finished
        // meanwhile, replicas may have deleted their local segments, so a conditional deletion
        // leaves it alone.
        let spares_finished = condition == record::IF_UNFINISHED
            || since.is_some_and(|it| self.used_at > i64::from_be_bytes(*it));
        match update.remote_log_segment_state {
            record::COPY_FINISHED => {
                self.finished.extend(self.copying.remove_entry(&id));
                self.changed_at = offset;
                self.used_at = offset;
            }
            record::DELETE_STARTED => {
                // No replica relies on an unfinished copy, so the condition does not protect it.
                self.deleting.extend(self.copying.remove_entry(&id));
                if !spares_finished && let Some(mut segment) = self.finished.remove(&id) {
                    Arc::make_mut(&mut segment).started_ms = update.event_timestamp_ms;
                    self.deleted_below = self.deleted_below.max(segment.offsets.end);
                    self.deleting.insert(id, segment);
                    self.changed_at = offset;
                }
            }
            record::DELETE_FINISHED => drop(self.deleting.remove(&id)),
            _ => {}
        }
    }
}

/// The state after the records below `next_offset`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListState {
    pub partitions: BTreeMap<(TopicId, i32), PartitionSegments>,
    pub next_offset: i64,
    /// The leader epoch of the last batch, which shows whether the partition was truncated since.
    pub last_epoch: Option<i32>,
}

impl ListState {
    /// Applies the whole batches in `bytes` from `next_offset` on. Returns the number of records
    /// that cannot be decoded, or fails with the offset of a damaged batch.
    pub fn apply_batches(&mut self, bytes: &[u8]) -> Result<usize, i64> {
        self.apply_and_inspect(bytes, &mut |_| {})
    }

    /// The same, and passes each record to `inspect`.
    pub(crate) fn apply_and_inspect(
        &mut self,
        bytes: &[u8],
        inspect: &mut dyn FnMut(&ListRecord),
    ) -> Result<usize, i64> {
        let mut unknown = 0;
        // The last batch of a response may be cut.
        for batch in AnyBatches::new(bytes).map_while(Result::ok) {
            batch.check_crc().map_err(|_| self.next_offset)?;
            let header = batch.header(self.next_offset);
            if header.next_offset() <= self.next_offset {
                continue;
            }
            if let AnyBatch::Current(batch) = &batch
                && !header.is_control()
            {
                let records = Records::decompress(batch, INFLATED_BYTES_MAX);
                unknown += usize::from(records.is_err());
                for record in records.iter().flat_map(Records::iter).map_while(Result::ok) {
                    match ListRecord::decode(record.value.unwrap_or_default()) {
                        Ok(record) => {
                            inspect(&record);
                            self.apply(&record, header.base_offset);
                        }
                        Err(_) => unknown += 1,
                    }
                }
            }
            self.next_offset = header.next_offset();
            self.last_epoch = Some(header.partition_leader_epoch);
        }
        Ok(unknown)
    }

    pub fn apply(&mut self, record: &ListRecord, offset: i64) {
        match record {
            ListRecord::Segment(it) if it.remote_log_segment_state == record::COPY_STARTED => {
                self.insert(it);
            }
            ListRecord::Segment(_) => {}
            ListRecord::Update(update) => {
                let key = update.remote_log_segment_id.topic_id_partition.key();
                if let Some(partition) = self.partitions.get_mut(&key) {
                    partition.update(update, offset);
                }
            }
            ListRecord::PartitionDelete(deletion) => {
                let key = deletion.topic_id_partition.key();
                match (
                    deletion.remote_partition_delete_state,
                    self.partitions.get_mut(&key),
                ) {
                    (record::PARTITION_MARKED, Some(partition)) => partition.is_marked = true,
                    (record::PARTITION_FINISHED, Some(partition)) if partition.is_marked => {
                        self.partitions.remove(&key);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Adds a segment in the state that its record has.
    pub(super) fn insert(&mut self, record: &RemoteLogSegmentMetadataRecord) {
        let name = &record.remote_log_segment_id.topic_id_partition;
        // The name becomes a part of the keys of objects.
        let is_valid = names::validate_topic_name(&name.name).is_ok() && name.partition >= 0;
        let Some(segment) = RemoteSegment::from_record(record).filter(|_| is_valid) else {
            return;
        };
        let partition = self
            .partitions
            .entry(name.key())
            .or_insert_with(|| PartitionSegments {
                partition: name.clone(),
                ..PartitionSegments::default()
            });
        let all = [&partition.copying, &partition.finished, &partition.deleting];
        if all.iter().any(|it| it.contains_key(&segment.id)) {
            return;
        }
        partition.tiered_at = partition
            .tiered_at
            .max(segment.origin.map(|it| it.metadata_offset));
        let segments = match record.remote_log_segment_state {
            record::COPY_STARTED => &mut partition.copying,
            record::COPY_FINISHED => &mut partition.finished,
            _ => &mut partition.deleting,
        };
        segments.insert(segment.id, Arc::new(segment));
    }
}
