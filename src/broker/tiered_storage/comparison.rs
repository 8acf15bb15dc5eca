//! Finds the differences between `__remote_log_metadata` and the store, without I/O.
//!
//! The cluster goes on while the objects are listed, so the topic is read before and after that. A
//! segment is announced in it before its first object is written, and so is a deletion before the
//! first object goes. The objects of a segment must therefore exist only if it is finished at both
//! times. And an object is *unlisted* only if the topic lacked its segment during the whole time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::list::record::{self, ListRecord, TopicIdPartitionEntry};
use crate::list::state::{ListState, PartitionSegments, RemoteSegment};
use crate::objects::{self, LOG, MANIFEST, NAME_BYTES_MAX, SUFFIXES, SegmentName};
use crate::owner::{self, FencingToken, OWNER_KEY, Owner, Usage};
use crate::reach::{Cause, LogBounds};
use crate::stats::Amount;
use barnabas_base::{TopicId, Uuid};

/// A partition, and the id of one of its segments.
type SegmentKey = ((TopicId, i32), Uuid);

/// The size of each object, by its key.
pub type Sizes = BTreeMap<String, u64>;

/// All partitions of `__remote_log_metadata`, as far as they were read.
#[derive(Clone, Default)]
pub struct WholeList {
    states: BTreeMap<i32, ListState>,
    /// The end offset of each segment that was ever announced.
    announced: BTreeMap<SegmentKey, i64>,
    names: BTreeMap<TopicId, String>,
    tokens: BTreeSet<Uuid>,
    /// The records that could not be decoded.
    pub unknown_records: usize,
}

#[derive(Debug, Default)]
pub struct Comparison {
    pub topics: BTreeMap<TopicId, TopicComparison>,
    /// The objects whose keys have another layout, except for the owner record and the backup.
    pub other_objects: Vec<String>,
}

#[derive(Debug, Default)]
pub struct TopicComparison {
    pub name: String,
    /// Whether the name comes from a key, which may have only its beginning.
    pub may_name_be_cut: bool,
    pub finished: Amount,
    /// The segments that are being copied or deleted.
    pub changing: usize,
    /// The finished segments of a plug-in of Apache Kafka, which are not compared.
    pub of_plugin: usize,
    pub damaged: Vec<Damage>,
    pub unlisted: Vec<Unlisted>,
    pub unreachable: Vec<Unreachable>,
}

/// Consecutive offsets that no consumer can read. The end of unlisted segments is unknown.
#[derive(Debug)]
pub struct Unreachable {
    pub partition: i32,
    pub offsets: Range<i64>,
    pub cause: Cause,
}

/// An object of a finished segment that is missing, or differs from what `__remote_log_metadata`
/// says.
#[derive(Debug)]
pub struct Damage {
    pub key: String,
    pub partition: i32,
    pub segment: Uuid,
    pub offsets: Range<i64>,
    pub kind: DamageKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    Missing,
    /// Only the size of the `.log` object is recorded, so the others are wrong only if they are
    /// empty.
    Empty,
    WrongSize {
        listed: u64,
        found: u64,
    },
    /// The segment was copied to a store with another id, so brokers do not read it from this one.
    OtherStore,
}

/// An object that has the key of a segment, which `__remote_log_metadata` does not have.
#[derive(Debug)]
pub struct Unlisted {
    pub key: String,
    pub size: u64,
    pub partition: i32,
    pub start: i64,
    /// The end offset of its segment, if that segment was once listed and is recorded as deleted.
    pub forgotten_end: Option<i64>,
}

impl WholeList {
    /// The offset from which a partition must be read next.
    pub fn next_offset(&self, index: i32) -> i64 {
        self.states.get(&index).map_or(0, |it| it.next_offset)
    }

    /// Applies batches of one partition. Fails with the offset of a damaged batch.
    pub fn apply_batches(&mut self, index: i32, bytes: &[u8]) -> Result<(), i64> {
        // The state is taken out, so that `remember` can borrow the rest.
        let mut state = self.states.remove(&index).unwrap_or_default();
        let applied = state.apply_and_inspect(bytes, &mut |record| self.remember(record));
        self.states.insert(index, state);
        self.unknown_records += applied?;
        Ok(())
    }

    /// Keeps what the state of a partition forgets or ignores.
    fn remember(&mut self, record: &ListRecord) {
        if let Some(token) = owner::parse_token(record) {
            self.tokens.insert(token.id);
        }
        if let ListRecord::Segment(it) = record
            && it.remote_log_segment_state == record::COPY_STARTED
        {
            let id = &it.remote_log_segment_id;
            let partition = &id.topic_id_partition;
            let end = it.end_offset.saturating_add(1);
            self.announced.insert((partition.key(), id.id), end);
            self.names.insert(partition.id, partition.name.clone());
        }
    }

    /// Whether another cluster has used the store last, and does not share it with this one. The
    /// topic must be read after the owner record and the objects, or this cluster's own newest
    /// token or upload could be missing from it.
    pub fn is_behind(
        &self,
        owner: &Owner,
        sizes: &Sizes,
        has_topic: &dyn Fn(TopicId) -> bool,
    ) -> bool {
        let other = owner.clusters.other.as_ref();
        match owner.usage {
            _ if other.is_some_and(|it| it.has_itself_returned() && self.has_token(it.token)) => {
                false
            }
            Usage::Unused => false,
            Usage::InUse(token) => !self.has_token(token),
            Usage::Unknown => {
                let states = Vec::from_iter(self.states.values());
                owner::is_ahead_of(sizes.keys(), &states, has_topic)
            }
        }
    }

    /// Whether the topic has the record of this fencing token.
    pub fn has_token(&self, token: FencingToken) -> bool {
        self.tokens.contains(&token.id)
    }

    pub fn partition(&self, key: (TopicId, i32)) -> Option<&PartitionSegments> {
        self.states.values().find_map(|it| it.partitions.get(&key))
    }

    pub fn partitions(&self) -> impl Iterator<Item = &PartitionSegments> {
        self.states.values().flat_map(|it| it.partitions.values())
    }
}

/// Compares the objects with `__remote_log_metadata` as it was before and after they were listed.
/// `store` is the id in the owner record.
pub fn compare(
    before: &WholeList,
    sizes: &Sizes,
    after: &WholeList,
    store: Option<Uuid>,
) -> Comparison {
    let mut listed = BTreeSet::new();
    let mut finished = BTreeSet::new();
    for segments in before.partitions() {
        let key = segments.partition.key();
        listed.extend(segments.all().map(|it| (key, it.id)));
        finished.extend(segments.finished.keys().map(|id| (key, *id)));
    }
    let mut comparison = Comparison::default();
    for segments in after.partitions().filter(|it| it.all().next().is_some()) {
        let partition = &segments.partition;
        let topic = comparison.topic(partition, after);
        // The objects of a deleted topic go without a record for each segment.
        if segments.is_marked {
            topic.changing += segments.all().count();
            continue;
        }
        topic.changing += segments.copying.len() + segments.deleting.len();
        for segment in segments.finished.values() {
            if !segment.is_in(None) {
                topic.of_plugin += 1;
                continue;
            }
            topic.finished += Amount::from_iter([segment.size]);
            if finished.contains(&(partition.key(), segment.id)) {
                let check = |suffix| damage_of(partition, segment, suffix, sizes, store);
                topic.damaged.extend(SUFFIXES.into_iter().filter_map(check));
            }
        }
    }
    for (key, size) in sizes.iter().filter(|(key, _)| *key != OWNER_KEY) {
        let Some(SegmentName {
            partition,
            start,
            id,
        }) = objects::parse_key(key)
        else {
            let is_of_backup = key.split('/').next() == Some(objects::BACKUP_FOLDER);
            comparison
                .other_objects
                .extend((!is_of_backup).then(|| key.clone()));
            continue;
        };
        let segment = (partition.key(), id);
        let forgotten_end = before.announced.get(&segment).copied();
        let is_new = forgotten_end.is_none() && after.announced.contains_key(&segment);
        if !is_new && !listed.contains(&segment) {
            comparison.topic(&partition, after).unlisted.push(Unlisted {
                key: key.clone(),
                size: *size,
                partition: partition.partition,
                start,
                forgotten_end,
            });
        }
    }
    for topic in comparison.topics.values_mut() {
        topic.damaged.sort_by(|a, b| a.key.cmp(&b.key));
    }
    comparison
}

impl Comparison {
    /// Adds the records of a partition that cannot be read.
    pub fn check_log(
        &mut self,
        list: &WholeList,
        partition: &TopicIdPartitionEntry,
        log: &LogBounds,
    ) {
        let listed = list.partition(partition.key()).into_iter();
        let finished = listed.flat_map(|it| it.finished.values()).map(|it| &**it);
        let finished = finished.filter(|it| it.is_in(None));
        let holes = log.holes(finished.clone()).into_iter();
        let mut found = Vec::from_iter(holes.map(|it| (it, Cause::Hole)));
        let mut hidden = Vec::from_iter(finished.filter_map(|it| log.lost(it)));
        hidden.sort_by_key(|it| it.start);
        for offsets in hidden {
            match found.last_mut() {
                Some((last, Cause::Hidden)) if offsets.start <= last.end => {
                    last.end = last.end.max(offsets.end)
                }
                Some(_) | None => found.push((offsets, Cause::Hidden)),
            }
        }
        let unlisted = self
            .topics
            .get(&partition.id)
            .into_iter()
            .flat_map(|it| &it.unlisted);
        let newer = unlisted.filter(|it| {
            it.partition == partition.partition
                && it.forgotten_end.is_none()
                && it.key.ends_with(MANIFEST)
                && it.start >= log.start
        });
        found.extend(
            newer
                .map(|it| it.start)
                .min()
                .map(|it| (it..it, Cause::Unlisted)),
        );
        for (offsets, cause) in found {
            self.topic(partition, list).unreachable.push(Unreachable {
                partition: partition.partition,
                offsets,
                cause,
            });
        }
    }

    fn topic(&mut self, of: &TopicIdPartitionEntry, list: &WholeList) -> &mut TopicComparison {
        let listed = list.names.get(&of.id);
        self.topics.entry(of.id).or_insert_with(|| TopicComparison {
            name: listed.unwrap_or(&of.name).clone(),
            may_name_be_cut: listed.is_none() && of.name.len() == NAME_BYTES_MAX,
            ..TopicComparison::default()
        })
    }
}

/// Checks the object with this suffix of a finished segment.
fn damage_of(
    partition: &TopicIdPartitionEntry,
    segment: &RemoteSegment,
    suffix: &str,
    sizes: &Sizes,
    store: Option<Uuid>,
) -> Option<Damage> {
    let key = objects::key(partition, segment, suffix);
    let listed = segment.size;
    let kind = match sizes.get(&key).copied() {
        _ if !segment.is_in(store) => DamageKind::OtherStore,
        None => DamageKind::Missing,
        Some(found) if suffix == LOG && found != listed => DamageKind::WrongSize { listed, found },
        Some(0) if suffix != LOG => DamageKind::Empty,
        Some(_) => return None,
    };
    Some(Damage {
        key,
        partition: partition.partition,
        segment: segment.id,
        offsets: segment.offsets.clone(),
        kind,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::list::record::{
        COPY_FINISHED, COPY_STARTED, DELETE_FINISHED, DELETE_STARTED, Origin,
        RemoteLogSegmentMetadataUpdateRecord,
    };
    use barnabas_base::NodeId;
    use barnabas_protocol::records::build::BatchBuilder;

    fn partition() -> TopicIdPartitionEntry {
        TopicIdPartitionEntry {
            name: "t".to_owned(),
            id: TopicId(Uuid([1; 16])),
            partition: 0,
        }
    }

    fn segment() -> RemoteSegment {
        RemoteSegment {
            id: Uuid([2; 16]),
            offsets: 0..10,
            size: 100,
            max_timestamp_ms: 0,
            epochs: vec![(0, 0)],
            has_aborted: false,
            broker: NodeId(1),
            started_ms: 0,
            origin: Some(Origin {
                store: Uuid([3; 16]),
                metadata_offset: 0,
            }),
        }
    }

    /// `__remote_log_metadata` after this many steps in the life of the segment.
    fn list_after(steps: usize) -> WholeList {
        let started = segment().to_record(&partition(), COPY_STARTED);
        let updates = [COPY_FINISHED, DELETE_STARTED, DELETE_FINISHED].map(|state| {
            ListRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
                remote_log_segment_id: started.remote_log_segment_id.clone(),
                remote_log_segment_state: state,
                ..RemoteLogSegmentMetadataUpdateRecord::default()
            })
        });
        let mut list = WholeList::default();
        for record in [ListRecord::Segment(started)]
            .iter()
            .chain(&updates)
            .take(steps)
        {
            let mut batch = BatchBuilder::new(list.next_offset(0));
            batch.append(0, None, Some(&record.encode()), &[]);
            list.apply_batches(0, &batch.build().unwrap()).unwrap();
        }
        list
    }

    #[test]
    fn only_a_state_that_lasts_through_the_listing_is_a_finding() {
        let objects = objects::keys(&partition(), &segment()).map(|key| (key, 100));
        let all = Sizes::from(objects);
        let none = Sizes::new();
        for before in 0..=4 {
            for after in before..=4 {
                let findings = |sizes| {
                    let found = compare(&list_after(before), sizes, &list_after(after), None);
                    let topic = found.topics.into_values().next().unwrap_or_default();
                    (topic.damaged.len(), topic.unlisted.len())
                };
                let missing = if (before, after) == (2, 2) { 3 } else { 0 };
                let unlisted = if after == 0 || before == 4 { 3 } else { 0 };
                assert_eq!(findings(&none), (missing, 0), "{before} {after}");
                assert_eq!(findings(&all), (0, unlisted), "{before} {after}");
            }
        }
    }
}
