//! Decides which unlisted segments belong to the log of a partition, and where that log starts.
//!
//! A segment is *listed* if `__remote_log_metadata` has a record of it, and *unlisted* if it exists
//! only in the store. To *adopt* it is to add such records.
//!
//! A restored cluster uses the same leader epochs as its original did, so equal epochs do not prove
//! that a segment and a log have equal records. Where the log can be read, the last batch that both
//! should have is compared instead. A segment that ends beyond the log can be adopted only after a
//! rebuild of the quorum: that raises all leader epochs, so that no leader can write new records
//! with the epochs of the segment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::{StreamExt, stream};

use super::AdoptArgs;
use super::cluster::Key;
use super::histories::{self, overlap};
use super::report::Presence;
use super::survey::Survey;
use barnabas_base::LeaderEpoch;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_tiered_storage::comparison::{DamageKind, Unlisted};
use barnabas_tiered_storage::list::record::TopicIdPartitionEntry;
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects::{self, INDEXES, LOG, MANIFEST};
use barnabas_tiered_storage::reach::LogBounds;

/// The number of manifests that are downloaded concurrently.
const MANIFESTS_AT_ONCE: usize = 16;

/// What changes in one partition.
pub(super) struct Adoption {
    pub(super) partition: TopicIdPartitionEntry,
    pub(super) log: LogBounds,
    /// The unlisted segments to adopt, sorted by offset.
    pub(super) segments: Vec<RemoteSegment>,
    /// The segments that are already listed but end beyond the log, as after an interrupted
    /// adoption.
    pub(super) awaited: Vec<RemoteSegment>,
    /// The number of segments, listed or not, at whose offsets the log has other records.
    pub(super) replaced: usize,
    /// Those of the replaced segments that are unlisted, and certainly hold no record of the log.
    pub(super) abandoned: Vec<RemoteSegment>,
    /// The unlisted segments that a copy of this cluster has uploaded to the same store. With
    /// `--keep-newer-records` this is empty, since they are candidates for adoption then.
    pub(super) of_other_cluster: Vec<RemoteSegment>,
    /// The number of segments that would be `of_other_cluster`, but have offsets that the log
    /// cannot serve. They are neither adopted nor deleted.
    pub(super) maybe_own: usize,
    /// The unlisted segments that hold the records of more than one cluster, sorted by offset. They
    /// are neither adopted nor deleted.
    pub(super) forked: Vec<RemoteSegment>,
    /// The offsets at the start of the log whose records are no longer in the store.
    pub(super) deleted: Range<i64>,
    /// Whether the leader epoch is still too low for the log to continue after the segments.
    pub(super) needs_later_epoch: bool,
}

impl Adoption {
    pub(super) fn has_work(&self) -> bool {
        !(self.segments.is_empty() && self.awaited.is_empty() && self.deleted.is_empty())
    }

    /// The number of segments that are not adopted.
    fn left_out(&self) -> usize {
        self.replaced + self.of_other_cluster.len() + self.maybe_own + self.forked.len()
    }

    /// Among the segments that end beyond the log, the last one with the highest leader epoch.
    /// After the adoption, the leader continues at its end.
    pub(super) fn newest(&self) -> Option<&RemoteSegment> {
        let all = self.segments.iter().chain(&self.awaited);
        let newer = all.filter(|it| it.offsets.end > self.log.end);
        newer.max_by_key(|it| (it.last_epoch(), it.offsets.end))
    }
}

/// The unlisted segments of one partition whose objects are complete, and the start offset of the
/// first one whose objects are not.
#[derive(Default)]
struct Found {
    segments: Vec<RemoteSegment>,
    /// The complete segments that a copy of this cluster has uploaded, which are not adopted.
    of_other_cluster: Vec<RemoteSegment>,
    first_incomplete: Option<i64>,
}

/// A leader epoch that a partition reaches only if the quorum was rebuilt after `epoch`.
fn after_rebuild(epoch: i32) -> i32 {
    epoch.saturating_add(LeaderEpoch::REBUILD_GAP / 2 + 1)
}

/// Returns an entry for each partition that the adoption changes, or in which it leaves segments
/// out.
pub(super) async fn plan(survey: &mut Survey, args: &AdoptArgs) -> Result<Vec<Adoption>, String> {
    let mut found = BTreeMap::new();
    for topic in survey
        .topics
        .iter()
        .filter(|it| it.presence == Presence::Exists)
    {
        let mut by_partition = BTreeMap::<i32, Vec<&Unlisted>>::new();
        for object in topic
            .compared
            .unlisted
            .iter()
            .filter(|it| it.forgotten_end.is_none())
        {
            by_partition
                .entry(object.partition)
                .or_default()
                .push(object);
        }
        for (key, log) in survey.logs.range((topic.id, 0)..=(topic.id, i32::MAX)) {
            let unlisted = by_partition.remove(&key.1).unwrap_or_default();
            let mut read = read_manifests(survey, &log.entry(*key), &unlisted).await?;
            if !args.keep_newer_records {
                let of_other = read
                    .segments
                    .extract_if(.., |it| survey.is_of_other_cluster(it));
                read.of_other_cluster = of_other.collect();
            }
            found.insert(*key, read);
        }
    }
    let epochs_of = |(key, found): (&Key, &Found)| {
        let epochs = found.segments.iter().flat_map(|it| &it.epochs);
        let asked: BTreeSet<_> = epochs.flat_map(|it| [it.0, after_rebuild(it.0)]).collect();
        (*key, asked)
    };
    let epochs = found.iter().map(epochs_of).collect();
    survey
        .cluster
        .read_epoch_ends(&mut survey.logs, epochs)
        .await?;
    let mut plan = Vec::new();
    for (key, found) in found {
        let adoption = plan_partition(survey, key, found).await?;
        if adoption.has_work() || adoption.left_out() > 0 {
            plan.push(adoption);
        }
    }
    Ok(plan)
}

/// Reads the manifests among the unlisted objects of a partition, and keeps the segments whose log
/// and index objects are complete.
async fn read_manifests(
    survey: &Survey,
    partition: &TopicIdPartitionEntry,
    unlisted: &[&Unlisted],
) -> Result<Found, String> {
    let manifests = unlisted
        .iter()
        .filter(|it| it.key.ends_with(MANIFEST) && it.size > 0);
    let reads = Vec::from_iter(manifests.map(|it| survey.objects.manifest(&it.key)));
    let mut reads = stream::iter(reads).buffered(MANIFESTS_AT_ONCE);
    let mut found = Found::default();
    while let Some(read) = reads.next().await {
        let is_complete = |segment: &RemoteSegment| {
            let size = |suffix| survey.sizes.get(&objects::key(partition, segment, suffix));
            size(LOG) == Some(&segment.size) && size(INDEXES).is_some_and(|it| *it > 0)
        };
        let read = read.map_err(|why| format!("{} cannot be read: {why}", survey.store))?;
        found.segments.extend(read.filter(is_complete));
    }
    let complete = found.segments.iter();
    let complete = BTreeSet::from_iter(complete.map(|it| objects::key(partition, it, LOG)));
    let incomplete = unlisted
        .iter()
        .filter(|it| it.key.ends_with(LOG) && !complete.contains(&it.key));
    found.first_incomplete = incomplete.map(|it| it.start).min();
    Ok(found)
}

/// Decides for one partition which of the `found` segments belong to its log, which the log has
/// replaced with other records, and where the log must start.
async fn plan_partition(survey: &mut Survey, key: Key, found: Found) -> Result<Adoption, String> {
    let partition = survey.logs[&key].entry(key);
    let log = survey.logs[&key].bounds.clone()?;
    let listed = survey
        .list
        .partition(key)
        .into_iter()
        .flat_map(|it| it.finished.values());
    let listed = Vec::from_iter(listed.map(|it| &**it));
    // A segment that was uploaded during the survey is missing from the listing of the store. So
    // only the damage that the comparison has found counts as proof that a segment is gone.
    let damages = survey
        .topics
        .iter()
        .filter(|it| it.id == key.0)
        .flat_map(|it| &it.compared.damaged);
    let gone = damages.filter(|it| it.kind == DamageKind::Missing && it.key.ends_with(LOG));
    let gone = BTreeSet::from_iter(gone.map(|it| it.segment));
    let is_stored = |it: &&RemoteSegment| !gone.contains(&it.id);
    let stored = Vec::from_iter(listed.iter().copied().filter(is_stored).cloned());
    // The segments that had records of the log until their objects were deleted.
    let is_lost = |it: &&RemoteSegment| !is_stored(it) && log.hidden(it).is_none();
    let lost = Vec::from_iter(listed.into_iter().filter(is_lost).cloned());
    // The offsets of the log that no stored segment has, so that its leader cannot serve them.
    let unreadable = log.holes(stored.iter());
    // The listed segments with records that the log lacks.
    let hidden = Vec::from_iter(stored.iter().filter(|it| log.lost(it).is_some()).cloned());
    let end = if found
        .segments
        .iter()
        .chain(&hidden)
        .any(|it| it.offsets.end > log.end)
    {
        end_of_records(survey, key, &log).await?
    } else {
        log.end
    };

    let mut segments = Vec::new();
    let mut replaced = Vec::new();
    // Whether the log's last batch equals that in a segment; `None` if no segment overlaps it.
    let mut last_batch = None;
    for segment in found
        .segments
        .into_iter()
        .filter(|it| it.offsets.end > log.start)
    {
        // A segment belongs to the log if the last batch of their common offsets is equal in both.
        // Where the log cannot serve that batch, the leader epochs and timestamps decide.
        let shared = segment.offsets.start.max(log.start)..segment.offsets.end.min(end);
        let last = shared.end - 1;
        let belongs = if shared.is_empty() {
            true
        } else if unreadable.iter().any(|it| it.contains(&last)) {
            log.agreed_end(&segment) > shared.start && !histories::is_newer_than(&segment, &lost)
        } else {
            let of_store = survey.objects.batch_at(&partition, &segment, last).await;
            let of_store =
                of_store.map_err(|why| format!("{} cannot be read: {why}", survey.store))?;
            of_store
                == survey
                    .cluster
                    .batch_at(&survey.logs[&key], key.1, last)
                    .await?
        };
        if !shared.is_empty() && shared.end == end {
            last_batch = last_batch.max(Some(belongs));
        }
        if belongs {
            segments.push(segment)
        } else {
            replaced.push(segment)
        }
    }
    // The log cannot continue after a segment if it has written other records at those offsets.
    let can_follow = |segment: &RemoteSegment| {
        let end_of_epoch = log.epoch_ends.get(&segment.last_epoch());
        last_batch != Some(false) && end_of_epoch.is_none_or(|it| it.1 >= end)
    };
    let beyond =
        Vec::from_iter(segments.extract_if(.., |it| it.offsets.end > end && !can_follow(it)));
    let replaced_count = replaced.len() + beyond.len();
    // If a listed segment ends where the log ends, the next segment shares no batch with the log.
    // The batch that differed may then belong to a third version of the log, and proves nothing
    // against that next segment. It is therefore abandoned only if its leader epoch ends earlier in
    // the log.
    let is_uncertain = stored
        .iter()
        .any(|it| it.offsets.end >= end && log.hidden(it).is_none());
    let has_ended_epoch = |it: &RemoteSegment| {
        log.epoch_ends
            .get(&it.last_epoch())
            .is_some_and(|it| it.1 < end)
    };
    replaced.extend(
        beyond
            .into_iter()
            .filter(|it| !is_uncertain || has_ended_epoch(it)),
    );
    // Never abandon a segment that may be the only copy of offsets that the log cannot serve.
    let is_needed = |it: &RemoteSegment| unreadable.iter().any(|hole| overlap(hole, &it.offsets));
    replaced.retain(|it| !is_needed(it));
    // Only its time assigns a segment to the other cluster. If this cluster's list is damaged, the
    // segment may be its own, so neither the segment nor its offsets are given up.
    let (maybe_own, of_other_cluster): (Vec<_>, Vec<_>) =
        found.of_other_cluster.into_iter().partition(is_needed);
    segments.sort_by_key(|it| (it.offsets.start, it.offsets.end));
    let forked = histories::extract_forked(&survey.objects, &partition, &mut segments, end).await;
    let forked = forked.map_err(|why| format!("{} cannot be read: {why}", survey.store))?;

    let newer = Vec::from_iter(segments.iter().filter(|it| it.offsets.end > log.end));
    // Whether the leader epoch has been raised by a rebuild since the segment was written.
    let is_outdone =
        |it: &&RemoteSegment| log.epoch_ends.contains_key(&after_rebuild(it.last_epoch()));
    // A log that continues after the newest segment discards its local records, so these do not
    // count.
    let kept_from = if newer.is_empty() {
        log.local_start
    } else {
        log.end
    };
    let starts = stored
        .iter()
        .chain(&segments)
        .chain(&maybe_own)
        .chain(&forked)
        .filter(|it| it.offsets.end > log.start);
    let starts = starts
        .map(|it| it.offsets.start)
        .chain(found.first_incomplete);
    let (awaited, passed): (Vec<_>, Vec<_>) = hidden
        .into_iter()
        .partition(|it| it.offsets.end > log.end && can_follow(it));
    Ok(Adoption {
        deleted: log.start..starts.fold(kept_from, i64::min),
        needs_later_epoch: !newer.iter().all(is_outdone),
        partition,
        log,
        segments,
        awaited,
        replaced: replaced_count + passed.len(),
        abandoned: replaced,
        of_other_cluster,
        maybe_own: maybe_own.len(),
        forked,
    })
}

/// The end offset of a log without the transaction markers at its end. A restored cluster writes
/// such markers when it aborts the transactions that were open at its backup. They must not prevent
/// the adoption of the records that the store has at the same offsets.
async fn end_of_records(survey: &mut Survey, key: Key, log: &LogBounds) -> Result<i64, String> {
    let mut end = log.end;
    while end > log.local_start {
        let batch = survey
            .cluster
            .batch_at(&survey.logs[&key], key.1, end - 1)
            .await?;
        if !AnyBatches::new(&batch)
            .flatten()
            .all(|it| it.header(0).is_control())
        {
            break;
        }
        end -= 1;
    }
    Ok(end)
}
