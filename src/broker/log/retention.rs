//! Retention: which segments of a log are deleted, because they are below the log start offset,
//! exceed the size limit, or are too old (UnifiedLog.deleteOldSegments). A pure function decides;
//! the end of the file applies its decision.
//!
//! Only whole segments below the high watermark are deleted, oldest first. The active segment is
//! deleted only together with all others; a new active segment is created before.

use std::sync::Arc;

use super::config::LogConfig;
use super::fault::Fault;
use super::log::{DeletedFiles, DirDurability, Log};
use super::read::LogReader;
use super::record_ages::RecordAges;
use super::segment::Segment;
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::log::retention";

/// The maximum number of segments deleted at once. More segments are left to the next round.
const DELETED_SEGMENTS_MAX: usize = 64;

/// The properties of a segment that decide whether it is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentStats {
    pub base_offset: i64,
    /// The base offset of the next segment; for the last segment, the log end offset.
    pub next_offset: i64,
    pub size: u64,
    /// The largest timestamp of the records; without timestamps, the modification time of the file.
    pub largest_timestamp_ms: i64,
}

/// The retention limits of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionLimits {
    pub bytes: Option<u64>,
    pub age_ms: Option<i64>,
}

impl RetentionLimits {
    /// The retention limits of a topic; `None` for both if `cleanup.policy` lacks `delete`.
    pub fn from_config(config: &LogConfig, now_ms: i64) -> Self {
        let expires = config.delete && now_ms >= config.retention_resumes_ms;
        Self {
            bytes: u64::try_from(config.retention_bytes)
                .ok()
                .filter(|_| config.delete),
            age_ms: Some(config.retention_ms).filter(|ms| expires && *ms >= 0),
        }
    }
}

/// The offsets of a log and the current time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogStatus {
    pub log_start: i64,
    pub high_watermark: i64,
    pub now_ms: i64,
}

/// Why a segment is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionReason {
    /// All its records are below the log start offset.
    BelowLogStart,
    /// The log exceeds `retention.bytes`.
    Size,
    /// The newest record exceeds `retention.ms`.
    Age,
}

/// The segments to delete now, and the time of the next check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionPlan {
    /// The base offsets of the segments to delete, oldest first, and the reason for each.
    pub segments_to_delete: Vec<(i64, DeletionReason)>,
    /// When the oldest remaining segment exceeds `retention.ms`; `None` if it cannot be deleted by
    /// age.
    pub next_check_ms: Option<i64>,
    /// Whether the oldest remaining segment has a timestamp in the future, which delays its
    /// deletion.
    pub is_dated_in_future: bool,
}

/// Decides which segments are deleted. `segments` are ordered by offset; the last one is active.
pub fn plan_retention(
    segments: &[SegmentStats],
    limits: RetentionLimits,
    status: LogStatus,
) -> RetentionPlan {
    let mut planner = Planner {
        remaining: segments,
        status,
        to_delete: Vec::new(),
    };
    planner.take_while(DeletionReason::BelowLogStart, |segment, is_active| {
        !is_active && segment.next_offset <= status.log_start
    });
    if let Some(bytes) = limits.bytes {
        let size: u64 = planner.remaining.iter().map(|segment| segment.size).sum();

        // As in Kafka, a segment is deleted only if the log still has at least `retention.bytes`
        // without it.
        let mut excess = size.checked_sub(bytes);
        planner.take_while(DeletionReason::Size, |segment, _| {
            excess = excess.and_then(|excess| excess.checked_sub(segment.size));
            excess.is_some()
        });
    }
    if let Some(age_ms) = limits.age_ms {
        planner.take_while(DeletionReason::Age, |segment, _| {
            status.now_ms.saturating_sub(segment.largest_timestamp_ms) > age_ms
        });
    }
    let oldest = planner
        .remaining
        .first()
        .filter(|_| limits.age_ms.is_some());
    RetentionPlan {
        next_check_ms: planner.next_check_ms(limits),
        is_dated_in_future: oldest
            .is_some_and(|oldest| oldest.largest_timestamp_ms > status.now_ms),
        segments_to_delete: planner.to_delete,
    }
}

/// Applies the retention rules one after the other to the oldest segments that remain.
struct Planner<'a> {
    remaining: &'a [SegmentStats],
    status: LogStatus,
    to_delete: Vec<(i64, DeletionReason)>,
}

impl Planner<'_> {
    /// Moves segments from the front to the deleted ones while `is_expired` accepts them and their
    /// deletion is allowed. The second argument of `is_expired` is true for the active segment.
    fn take_while(
        &mut self,
        reason: DeletionReason,
        mut is_expired: impl FnMut(&SegmentStats, bool) -> bool,
    ) {
        while let Some((oldest, others)) = self.remaining.split_first() {
            let is_active = others.is_empty();
            let is_deletable = self.is_deletable(oldest, is_active);
            if !is_deletable || !is_expired(oldest, is_active) {
                return;
            }
            self.to_delete.push((oldest.base_offset, reason));
            self.remaining = others;
        }
    }

    /// Whether deletion is allowed: followers must have all records, and an empty active segment
    /// stays.
    fn is_deletable(&self, segment: &SegmentStats, is_active: bool) -> bool {
        self.status.high_watermark >= segment.next_offset && !(is_active && segment.size == 0)
    }

    fn next_check_ms(&self, limits: RetentionLimits) -> Option<i64> {
        let oldest = self.remaining.first()?;
        let age_ms = limits.age_ms?;
        self.is_deletable(oldest, self.remaining.len() == 1)
            .then(|| {
                // A segment expires when its age exceeds the limit, which is one millisecond after
                // it reaches the limit.
                oldest
                    .largest_timestamp_ms
                    .saturating_add(age_ms)
                    .saturating_add(1)
            })
    }
}

/// The result of applying retention to a log.
#[derive(Debug)]
pub struct RetentionResult {
    pub deleted_files: DeletedFiles,
    pub plan: RetentionPlan,
    /// Whether more segments must be deleted right away.
    pub has_more: bool,
}

impl LogReader {
    /// Verifies the timestamps of old segments against their batches, because a damaged time index
    /// could cause a deletion too early. Must run before [`Log::delete_old_segments`], without
    /// locking the log.
    pub fn verify_segment_ages(&self, now_ms: i64, ages: &RecordAges) -> Result<(), Fault> {
        let Some(age_ms) = RetentionLimits::from_config(&self.config(), now_ms).age_ms else {
            return Ok(());
        };
        let segments = self.segment_files();
        // The largest timestamp of the active segment is known without its index.
        let closed = segments.len().saturating_sub(1).min(DELETED_SEGMENTS_MAX);
        for (segment, next) in segments.iter().zip(&segments[1..=closed]) {
            let last = next.base_offset - 1;
            let too_old = |ms: i64| now_ms.saturating_sub(ages.aged(ms, last)) > age_ms;
            let indexed = segment.max_timestamp()?;
            if !too_old(indexed.timestamp) {
                break;
            }
            match segment.verify_max_timestamp() {
                // The batches are damaged, too, so the time index has the best information.
                Err(fault) if fault.is_corruption() => continue,
                confirmed => confirmed?,
            }
            let verified = segment.max_timestamp()?;
            if verified != indexed {
                warn!(
                    file = %segment.log.path().display(),
                    "the time index is corrupt; reading the age of its segment from the batches"
                );
            }
            if !too_old(verified.timestamp) {
                break;
            }
        }
        Ok(())
    }
}

impl Log {
    /// Removes the segments that exceed a retention limit from the log, renames their files, and
    /// raises the log start offset.
    pub fn delete_old_segments(
        &mut self,
        high_watermark: i64,
        now_ms: i64,
    ) -> Result<RetentionResult, Fault> {
        self.end_tiering()?;
        let status = LogStatus {
            log_start: self.log_start_offset(),
            high_watermark,
            now_ms,
        };
        let (segments, mut plan) = self.plan_deletion(status)?;
        // An idle log is checked again only at the time that its plan names.
        let resumes_ms = Some(self.config().retention_resumes_ms).filter(|it| *it > now_ms);
        plan.next_check_ms = plan.next_check_ms.or(resumes_ms);
        let has_more = plan.segments_to_delete.len() > DELETED_SEGMENTS_MAX;
        plan.segments_to_delete.truncate(DELETED_SEGMENTS_MAX);
        let mut is_rolled_without_space = false;

        // A log always has an active segment, whose name preserves the log end offset. So if all
        // segments have expired, an empty one is started first. An ordinary roll writes indexes and
        // a snapshot, so a full disk gets a roll that only creates empty files.
        if plan.segments_to_delete.len() == segments.len() {
            let rolled = self.roll(self.log_end_offset(), now_ms).or_else(|fault| {
                is_rolled_without_space = fault.is_disk_full();
                if is_rolled_without_space {
                    self.roll_before_deletion(now_ms)
                } else {
                    Err(fault)
                }
            });
            match rolled {
                // The active segment stays for now. The closed ones can be deleted without a new
                // file, and that may free what the roll has lacked, so the next check is due at
                // once.
                Err(fault) if fault.is_transient() && segments.len() > 1 => {
                    plan.segments_to_delete.pop();
                    plan.next_check_ms = Some(now_ms);
                }
                rolled => rolled?,
            }
        }
        let deleted_files = match plan.segments_to_delete.len().checked_sub(1) {
            Some(last) => self.delete_segments_below(segments[last].next_offset)?,
            None => self.mark_deleted(Vec::new())?,
        };
        if is_rolled_without_space && self.reader().size() == 0 {
            // That roll has not completed the files of the old segment. If a power loss brought the
            // segment back, a recovery could end the log there, before newer records. So the next
            // append must first sync the directory, which makes the deletion durable.
            self.dir_durability = DirDurability::Unsynced;
        }
        Ok(RetentionResult {
            deleted_files,
            plan,
            has_more,
        })
    }

    /// Plans which segments to delete. The age of a segment is read only if all older ones go.
    fn plan_deletion(
        &self,
        status: LogStatus,
    ) -> Result<(Vec<SegmentStats>, RetentionPlan), Fault> {
        let config = self.config();
        let limits = match config.tiering {
            // The leader applies the limits to the local and the remote part together.
            Some(_) => RetentionLimits {
                bytes: None,
                age_ms: None,
            },
            None => RetentionLimits::from_config(&config, status.now_ms),
        };
        let infos = self.reader().segment_infos().into_iter();
        let stats = infos.map(|info| SegmentStats {
            base_offset: info.base_offset,
            next_offset: info.next_offset,
            size: info.size,
            largest_timestamp_ms: i64::MAX,
        });
        let mut segments: Vec<SegmentStats> = stats.collect();

        // Reading the age of a segment can cost disk I/O. Each segment therefore starts with a
        // timestamp that never expires, and the real ones are read from the front. `known` is the
        // number of segments that need no more reads. The plan is final once it stops at such a
        // segment. Otherwise `known` at least doubles, so the plan is computed only a few times.
        let mut known = 0;
        let ages = RecordAges::of(&self.partition, &self.reader());
        loop {
            let plan = plan_retention(&segments, limits, status);
            let oldest = plan.segments_to_delete.len();
            if oldest < known || oldest == segments.len() || limits.age_ms.is_none() {
                return Ok((segments, plan));
            }
            let count = (oldest + 1).max(2 * known).min(segments.len());
            let both = segments.iter_mut().zip(&self.segments);
            for (stats, segment) in both.take(count).skip(known.max(oldest)) {
                let largest_ms = self.largest_timestamp_ms(segment, status.now_ms)?;
                stats.largest_timestamp_ms = ages.aged(largest_ms, stats.next_offset - 1);
            }
            known = count;
        }
    }

    fn largest_timestamp_ms(&self, segment: &Arc<Segment>, now_ms: i64) -> Result<i64, Fault> {
        let is_active = Arc::ptr_eq(segment, self.active_segment());
        match segment.size() {
            // An empty active segment never expires.
            0 if is_active => Ok(now_ms),
            _ => segment.largest_timestamp_ms(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates segments with 100 bytes and 10 offsets each. `times` contains the largest timestamp
    /// of each segment.
    fn segments(times: &[i64]) -> Vec<SegmentStats> {
        let segment = |(n, newest_ms): (usize, &i64)| SegmentStats {
            base_offset: n as i64 * 10,
            next_offset: n as i64 * 10 + 10,
            size: 100,
            largest_timestamp_ms: *newest_ms,
        };
        times.iter().enumerate().map(segment).collect()
    }

    fn limits(bytes: Option<u64>, age_ms: Option<i64>) -> RetentionLimits {
        RetentionLimits { bytes, age_ms }
    }

    fn status_at(now_ms: i64) -> LogStatus {
        LogStatus {
            log_start: 0,
            high_watermark: i64::MAX,
            now_ms,
        }
    }

    fn deleted_offsets(plan: &RetentionPlan) -> Vec<i64> {
        plan.segments_to_delete
            .iter()
            .map(|(base, _)| *base)
            .collect()
    }

    #[test]
    fn a_segment_is_deleted_when_its_newest_record_exceeds_retention_ms() {
        let all = segments(&[100, 200, 300]);
        let by_age = |now| plan_retention(&all, limits(None, Some(50)), status_at(now));
        assert!(deleted_offsets(&by_age(150)).is_empty());
        assert_eq!(by_age(150).next_check_ms, Some(151));
        assert_eq!(deleted_offsets(&by_age(151)), [0]);
        assert_eq!(by_age(151).next_check_ms, Some(251));
        assert_eq!(deleted_offsets(&by_age(351)), [0, 10, 20]);
        assert_eq!(by_age(351).next_check_ms, None);
    }

    #[test]
    fn an_expired_segment_stays_until_all_segments_before_it_have_expired() {
        let all = segments(&[900, 100, 200]);
        let now = plan_retention(&all, limits(None, Some(50)), status_at(800));
        assert!(deleted_offsets(&now).is_empty());
        assert!(now.is_dated_in_future);
        assert_eq!(now.next_check_ms, Some(951));
    }

    #[test]
    fn retention_by_size_never_shrinks_a_log_below_retention_bytes() {
        let all = segments(&[1, 2, 3, 4]);
        let by_size = |bytes| {
            deleted_offsets(&plan_retention(
                &all,
                limits(Some(bytes), None),
                status_at(10),
            ))
        };
        assert!(by_size(400).is_empty() && by_size(301).is_empty());
        assert_eq!(by_size(300), [0]);
        assert_eq!(by_size(150), [0, 10]);
        assert_eq!(by_size(0), [0, 10, 20, 30]);
    }

    #[test]
    fn segments_above_the_high_watermark_are_not_deleted() {
        let all = segments(&[1, 2, 3]);
        let mut status = status_at(1000);
        status.high_watermark = 19;
        let now = plan_retention(&all, limits(Some(0), Some(1)), status);
        assert_eq!(now.segments_to_delete, [(0, DeletionReason::Size)]);
        assert_eq!(now.next_check_ms, None);
    }

    #[test]
    fn segments_below_the_log_start_are_deleted_except_the_active_one() {
        let all = segments(&[1, 2, 3]);
        let mut status = status_at(1);
        status.log_start = 30;
        let now = plan_retention(&all, limits(None, None), status);
        assert_eq!(
            now.segments_to_delete,
            [
                (0, DeletionReason::BelowLogStart),
                (10, DeletionReason::BelowLogStart)
            ]
        );
        status.log_start = 15;
        assert_eq!(
            deleted_offsets(&plan_retention(&all, limits(None, None), status)),
            [0]
        );
    }

    #[test]
    fn an_empty_active_segment_is_not_deleted() {
        let mut all = segments(&[1, 2]);
        all[1].size = 0;
        let now = plan_retention(&all, limits(Some(0), Some(0)), status_at(100));
        assert_eq!(deleted_offsets(&now), [0]);
        assert_eq!(now.next_check_ms, None);
    }
}
