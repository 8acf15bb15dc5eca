//! What a *cut*, a consistent snapshot of the cluster, contains. It is one message in Kafka's
//! flexible encoding.
//!
//! The saved batches of one partition are its *copy*. The older part of a copy is in packs that
//! belong to that partition alone (*own packs*). The newer part, its *tail*, is spread over the
//! *shared packs*, of which each broker writes one in each round.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::fault::Fault;
use barnabas_base::{TopicId, Uuid};
use barnabas_metadata::claims;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::{
    CLUSTER_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, TRANSACTION_STATE_TOPIC,
};
use barnabas_metadata::record::ConfigRecord;
use barnabas_metadata::record::{PartitionRecord, Record};
use barnabas_metadata::remote_segments::{
    RemoteLogSegmentMetadataRecord, SegmentLeaderEpochEntry, TopicIdPartitionEntry,
};
use barnabas_protocol::codec::{self, Field, message};

/// A topic id and the index of a partition.
pub(crate) type PartitionKey = (TopicId, i32);

message! {
    /// Orders all cuts in a store: first by `generation`, which rises with each restore, then by
    /// `epoch`, which rises with each new coordinator, and then by `number`. If the cut of a
    /// replaced coordinator arrives late, it therefore sorts before the cuts of the successor.
    #[derive(Copy, Eq, PartialOrd, Ord)]
    pub struct CutId {
        generation: i32,
        epoch: i32,
        number: i64,
    }

    /// A series of objects with record batches, which one broker has written in the round of `cut`.
    #[derive(Copy)]
    pub struct Pack {
        cut: CutId,
        id: Uuid,
        objects: i32,
        bytes: i64,
    }

    /// A pack with the batches of only one partition. The other fields are those that the
    /// [`LogCopy`] had after this pack, so that the copy can be shortened to this point.
    #[derive(Copy)]
    pub struct OwnPack {
        pack: Pack,
        end: i64,
        last_epoch: i32,
        batch_bytes: i64,
    }

    /// The newest batches of a copy. They are in the shared packs of the cut with the number
    /// `first_cut` and of later cuts, in the slices that are labelled with `id`.
    #[derive(Copy)]
    pub struct Tail {
        id: Uuid,
        first_cut: i64,
        since_ms: i64,
        bytes: i64,
    }

    /// The batches of a log from `start` to `end`: first in packs of their own, then in the tail.
    pub struct LogCopy {
        start: i64,
        end: i64,
        last_epoch: i32 = -1,
        // The size of all batches that were ever added to this copy, including expired ones.
        batch_bytes: i64,
        own: Vec<OwnPack>,
        tail: Tail,
        // Recorded when the first batch was copied: the time, the leader epoch, the value of
        // `Partition::compactions`, and the size of the log. Later values show whether the cleaner
        // can have changed the log since then.
        since_ms: i64,
        first_epoch: i32 = -1,
        first_compactions: i64,
        first_size: i64,
        // Whether the copy has reached the end of its log, and when it last did so with new
        // batches.
        was_whole: bool,
        whole_ms: i64,
    }

    /// One partition in a cut. The offsets from `log_start` to the start of the copy are in remote
    /// segments of tiered storage, which the cut names instead of copying them.
    pub struct SavedLog {
        partition: TopicIdPartitionEntry,
        log_start: i64,
        remote: Vec<RemoteLogSegmentMetadataRecord>,
        remote_epochs: Vec<SegmentLeaderEpochEntry>,
        copy: LogCopy,
        // Empty, or a second copy that is being written to replace `copy`. A restore ignores it.
        renewal: Vec<LogCopy>,
        // Whether the copy may end before the offset that belongs to this cut.
        is_behind: bool,
    }

    /// The highest values that a cluster has used, which a restored one must not use again.
    #[derive(Copy)]
    pub struct Counters {
        metadata_offset: i64,
        leader_epoch: i32,
        producer_id: i64,
    }

    /// The process that has written a cut, and its inter-broker address.
    pub struct Writer {
        incarnation_id: Uuid,
        host: String,
        port: u16,
    }

    /// A snapshot of the cluster. It has the metadata itself, and refers to packs for the records.
    pub struct Cut {
        id: CutId,
        time_ms: i64,
        // The time of the last cut whose metadata or records differed from those of its
        // predecessor. A cut that only moves records to other packs does not count.
        changed_ms: i64,
        // Whether all logs belong to one consistent snapshot; see `CutName::is_complete`.
        is_complete: bool,
        cluster_id: String,
        // The topic id of `__remote_log_metadata`. It identifies the cluster better than the
        // cluster id, which two clusters can get from the same configuration.
        list_id: TopicId,
        store_id: Uuid,
        // The offset and the id of a marker record in that topic. A cluster that runs on a copy of
        // the disks has the same topic id, but lacks the markers that were written after the copy
        // was made.
        mark_offset: i64 = -1,
        mark_id: Uuid,
        counters: Counters,
        // The encoded records from which the metadata image is rebuilt.
        metadata: Vec<Bytes>,
        logs: Vec<SavedLog>,
        // The shared packs that the tails of `logs` may need, oldest first.
        shared: Vec<Pack>,
        // Only in the cut that a restore writes: the remote segments in the store that the restored
        // cluster does not use, and deletes later.
        unused_segments: Vec<RemoteLogSegmentMetadataRecord>,
    } tagged {
        0 writer: Writer,
        // Retention pauses for a while after a restore. This is the rest of that pause, which a
        // further restore from this cut adds to its own.
        1 remaining_pause_ms: i64,
        // The pack with the cut of which this one is stored as a difference, if it is.
        2 base: Pack,
        // Only in the cut that a restore writes: the objects that it has left out on request,
        // because they are missing or damaged.
        3 lost_objects: Vec<String>,
    }
}

/// Whether the backup contains the records of a topic. A restore aborts all open transactions and
/// recreates the metadata of remote segments from the cut, so it needs neither
/// `__transaction_state` nor `__remote_log_metadata`.
pub(crate) fn is_saved(topic: &str) -> bool {
    ![TRANSACTION_STATE_TOPIC, REMOTE_LOG_METADATA_TOPIC].contains(&topic)
}

impl LogCopy {
    pub(crate) fn empty_at(offset: i64) -> Self {
        Self {
            start: offset,
            end: offset,
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.start == self.end
    }

    pub(crate) fn has_tail(&self) -> bool {
        self.tail.id != Uuid::ZERO
    }

    /// Shortens this copy to the part that still matches a log which begins at `start`.
    ///
    /// `has_prefix(end, epoch)` returns whether the log's record before the offset `end` has that
    /// leader epoch. As in Kafka's truncation by epochs, the log and the copy are then equal up to
    /// `end`.
    pub(crate) fn fit_to(mut self, start: i64, has_prefix: &dyn Fn(i64, i32) -> bool) -> Self {
        // The log has lost the end of the copy, for example in an unclean election. A leader epoch
        // is stored only for the end of each own pack, so the copy falls back to the last of those
        // that still matches, and the rest is copied again.
        if !has_prefix(self.end, self.last_epoch) {
            while self
                .own
                .pop_if(|it| !has_prefix(it.end, it.last_epoch))
                .is_some()
            {}
            self = self.without_tail();
        }
        if !(self.start..self.end).contains(&start) {
            return Self::empty_at(start);
        }
        self.own.retain(|it| it.end > start);
        Self { start, ..self }
    }

    /// The part of this copy that is in its own packs.
    pub(crate) fn without_tail(self) -> Self {
        match self.own.last() {
            Some(&OwnPack {
                end,
                last_epoch,
                batch_bytes,
                ..
            }) => Self {
                end,
                last_epoch,
                batch_bytes,
                tail: Tail::default(),
                was_whole: false,
                ..self
            },
            None => Self::empty_at(self.start),
        }
    }
}

impl SavedLog {
    pub fn name(&self) -> String {
        format!("{}-{}", self.partition.name, self.partition.partition)
    }

    /// Fails unless the remote segments have all offsets before the copy.
    pub(crate) fn check_remote_part(&self) -> Result<(), Fault> {
        let mut offset = self.log_start;
        for it in &self.remote {
            if it.start_offset <= offset {
                offset = offset.max(it.end_offset + 1);
            }
        }
        (offset >= self.copy.start)
            .then_some(())
            .ok_or_else(|| Fault::Gap {
                partition: self.name(),
                offset,
            })
    }

    fn copies(&self) -> impl Iterator<Item = &LogCopy> {
        [&self.copy].into_iter().chain(&self.renewal)
    }
}

/// The metadata as a cut stores it: without leaders, in-sync replicas and the registrations of
/// nodes. A restore replaces those anyway, and without them a failover does not change the stored
/// metadata.
pub(crate) struct SavedMetadata {
    records: Vec<Bytes>,
    /// The highest leader epoch or partition epoch of any partition.
    leader_epoch: i32,
    producer_id: i64,
    /// The end of the pause of retention after a restore, or 0.
    retention_resumes_ms: i64,
}

impl SavedMetadata {
    pub(crate) fn of(image: &MetadataImage) -> Self {
        let mut records = Vec::new();
        let mut leader_epoch = 0;
        for mut record in image.records() {
            if let Record::Partition(it) = &mut record {
                leader_epoch = leader_epoch
                    .max(it.leader_epoch.0)
                    .max(it.partition_epoch.0);
                // A running reassignment is saved as if it had finished.
                it.replicas.retain(|id| !it.removing_replicas.contains(id));
                *it = PartitionRecord {
                    topic_id: it.topic_id,
                    partition_id: it.partition_id,
                    replicas: it.replicas.clone(),
                    unclean_elections: it.unclean_elections.clone(),
                    ..PartitionRecord::default()
                };
            }
            let is_left_out = matches!(
                record,
                Record::RegisterBroker(_) | Record::RegisterController(_) | Record::ProducerIds(_)
            ) || matches!(&record, Record::Config(it) if is_about_this_cluster(it));
            if !is_left_out {
                records.push(record.encode(image.features.metadata_version()).into());
            }
        }
        let restore = image.restore();
        Self {
            records,
            leader_epoch,
            producer_id: image.next_producer_id.map_or(0, |it| it.0),
            retention_resumes_ms: restore.map_or(0, |it| it.retention_resumes_ms(i64::MAX)),
        }
    }
}

impl Cut {
    /// Stores the metadata up to an offset of its log in this cut.
    pub(crate) fn set_metadata(&mut self, metadata: &SavedMetadata, end_offset: i64) {
        self.metadata.clone_from(&metadata.records);
        let pause_ms = metadata.retention_resumes_ms.saturating_sub(self.time_ms);
        self.remaining_pause_ms = pause_ms.max(0);
        self.counters = Counters {
            metadata_offset: end_offset,
            // The value of the previous cut covers the topics that were deleted since.
            leader_epoch: metadata.leader_epoch.max(self.counters.leader_epoch),
            producer_id: metadata.producer_id,
        };
    }

    pub fn image(&self) -> Result<MetadataImage, Fault> {
        let records = self.metadata.iter().map(|it| Record::decode(it).ok());
        let image = records
            .collect::<Option<Vec<_>>>()
            .and_then(|it| image_of(&it));
        image.ok_or_else(|| Fault::LaterFormat(self.name().to_string()))
    }

    pub(crate) fn has_base(&self) -> bool {
        self.base.objects > 0
    }

    pub(crate) fn packs(&self) -> impl Iterator<Item = &Pack> {
        let own = self
            .logs
            .iter()
            .flat_map(SavedLog::copies)
            .flat_map(|it| &it.own);
        let base = self.has_base().then_some(&self.base);
        own.map(|it| &it.pack).chain(&self.shared).chain(base)
    }

    /// The shared packs that may have the tails of these copies, oldest first.
    pub(crate) fn shared_packs_of<'a>(&self, copies: impl Iterator<Item = &'a LogCopy>) -> &[Pack] {
        let first = copies
            .filter(|it| it.has_tail())
            .map(|it| it.tail.first_cut)
            .min();
        let unused = self
            .shared
            .partition_point(|it| first.is_none_or(|first| it.cut.number < first));
        &self.shared[unused..]
    }

    pub(crate) fn drop_unused_packs(&mut self) {
        self.shared = self
            .shared_packs_of(self.logs.iter().flat_map(SavedLog::copies))
            .to_vec();
    }

    pub(crate) fn packs_of_lost_objects(&self) -> BTreeSet<Uuid> {
        if self.lost_objects.is_empty() {
            return BTreeSet::new();
        }
        let lost = BTreeSet::from_iter(&self.lost_objects);
        let has_lost = |pack: &&Pack| pack.keys().any(|it| lost.contains(&it));
        self.packs().filter(has_lost).map(|it| it.id).collect()
    }

    /// Shortens all copies to the part before the `lost` packs, so that the leaders save the rest
    /// again.
    pub(crate) fn forget(&mut self, lost: &BTreeSet<Uuid>) {
        let last_lost = self
            .shared
            .iter()
            .rfind(|it| lost.contains(&it.id))
            .map(|it| it.cut.number);
        for log in &mut self.logs {
            for copy in [&mut log.copy].into_iter().chain(&mut log.renewal) {
                let intact = copy
                    .own
                    .iter()
                    .take_while(|it| !lost.contains(&it.pack.id))
                    .count();

                // A cut does not record which tails a shared pack contains. Any tail that had begun
                // when the lost pack was written may have batches in it, and is dropped.
                if intact < copy.own.len()
                    || (copy.has_tail() && Some(copy.tail.first_cut) <= last_lost)
                {
                    copy.own.truncate(intact);
                    *copy = std::mem::take(copy).without_tail();
                }
            }
        }
    }

    /// Whether both have the same metadata and the same records, in whichever packs.
    pub(crate) fn has_state_of(&self, other: &Self) -> bool {
        let bounds = |it: &SavedLog| (it.log_start, it.copy.start, it.copy.end, it.copy.last_epoch);
        self.metadata == other.metadata
            && self
                .logs
                .iter()
                .map(bounds)
                .eq(other.logs.iter().map(bounds))
    }
}

pub(crate) fn image_of(records: &[Record]) -> Option<MetadataImage> {
    let mut image = MetadataImage::default();
    records.iter().try_for_each(|it| image.replay(it).ok())?;
    Some(image)
}

pub(crate) fn encode(message: &impl Field) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(message, 0, true, &mut bytes);
    bytes
}

pub(crate) fn decode<T: Field>(bytes: &[u8]) -> Result<T, Fault> {
    codec::decode(bytes, 0, true).or(Err(Fault::Malformed))
}

/// Whether an option describes how this cluster was founded. The claims of declared resources are
/// stored in the same place, but belong to the users and ACLs that a restore brings back.
fn is_about_this_cluster(option: &ConfigRecord) -> bool {
    option.resource_name == CLUSTER_METADATA_TOPIC && !claims::is_claim(&option.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(number: u8) -> Pack {
        let cut = CutId {
            number: number.into(),
            ..CutId::default()
        };
        Pack {
            cut,
            id: Uuid([number; 16]),
            ..Pack::default()
        }
    }

    /// Own packs up to the offsets 10 and 20, and a tail up to 30, all of epoch 1.
    fn copy(first_cut: i64) -> LogCopy {
        let own = [10, 20].map(|end| OwnPack {
            pack: pack(end),
            end: end.into(),
            last_epoch: 1,
            batch_bytes: 0,
        });
        let tail = Tail {
            id: Uuid([1; 16]),
            first_cut,
            ..Tail::default()
        };
        LogCopy {
            end: 30,
            last_epoch: 1,
            own: own.into(),
            tail,
            was_whole: true,
            ..LogCopy::default()
        }
    }

    #[test]
    fn a_copy_keeps_only_what_its_log_still_has() {
        let fitted = |start, agreed_end| {
            let copy = copy(1).fit_to(start, &|end, _| end <= agreed_end);
            (copy.start..copy.end, copy.own.len(), copy.has_tail())
        };
        assert_eq!(fitted(0, 30), (0..30, 2, true));
        assert_eq!(fitted(10, 30), (10..30, 1, true));
        assert_eq!(fitted(0, 15), (0..10, 1, false));
        assert_eq!(fitted(12, 15), (12..12, 0, false));
        assert_eq!(fitted(35, 40), (35..35, 0, false));
    }

    #[test]
    fn a_lost_pack_costs_the_tails_that_had_begun() {
        let logs = [1, 3].map(|it| SavedLog {
            copy: copy(it),
            ..SavedLog::default()
        });
        let mut cut = Cut {
            logs: logs.into(),
            shared: [1, 2, 3].map(pack).into(),
            ..Cut::default()
        };
        cut.forget(&[pack(2).id].into());
        cut.drop_unused_packs();
        assert_eq!([cut.logs[0].copy.end, cut.logs[1].copy.end], [20, 30]);
        assert_eq!(cut.shared, [pack(3)]);
        assert_eq!(decode::<Cut>(&encode(&cut)).unwrap(), cut);
    }

    #[test]
    fn remote_segments_must_cover_all_offsets_before_the_copy() {
        let first_missing = |segments: &[(i64, i64)]| {
            let remote =
                segments.iter().map(
                    |&(start_offset, end_offset)| RemoteLogSegmentMetadataRecord {
                        start_offset,
                        end_offset,
                        ..Default::default()
                    },
                );
            let log = SavedLog {
                log_start: 10,
                remote: remote.collect(),
                copy: LogCopy::empty_at(30),
                ..SavedLog::default()
            };
            match log.check_remote_part() {
                Ok(()) => None,
                Err(Fault::Gap { offset, .. }) => Some(offset),
                Err(fault) => panic!("{fault}"),
            }
        };
        assert_eq!(first_missing(&[(10, 19), (20, 29)]), None);
        // The segments of different leaders overlap.
        assert_eq!(first_missing(&[(0, 24), (15, 19), (25, 40)]), None);
        assert_eq!(first_missing(&[(11, 29)]), Some(10));
        assert_eq!(first_missing(&[(10, 19), (21, 29)]), Some(20));
        assert_eq!(first_missing(&[(10, 28)]), Some(29));
    }
}
