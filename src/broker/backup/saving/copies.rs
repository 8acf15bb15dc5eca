//! A leader continues the copies of its logs up to the ends of a cut.
//!
//! A *cut* is a snapshot of the cluster, and a *round* writes one. The *copy* of a log is its saved
//! batches: first in *own packs*, which hold only that log, and then its *tail*, in the *shared
//! packs* that hold the new batches of all logs of a broker.
//!
//! A round has a time limit, and the next one continues where it has ended, so a large first backup
//! survives restarts.
//!
//! A shared pack can be deleted only when no partition needs it any more. Spare time is therefore
//! used to *renew* copies: old tails are written again, and compacted logs are copied from their
//! start. That frees the old packs, and with them the records that were deleted since.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use super::compaction::{self, Cleaner, Verdict};
use super::messages::{Context, Position, Save, Saved, Task};
use super::pacing::{self, Schedule};
use super::packing::{PackWriter, SLICE_BYTES};
use super::remote_part::RemotePart;
use super::service::Backup;
use crate::archive::Slice;
use crate::cut::{LogCopy, OwnPack, SavedLog, Tail};
use crate::fault::Fault;
use barnabas_base::Uuid;
use barnabas_base::logging::error;
use barnabas_log::fault::WithPath;
use barnabas_log::read::{LookupResult, ReadRange};
use barnabas_os::{clock, random};
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_replica::partition::Partition;

const LOGGER: &str = "barnabas::backup";

const REPORT_INTERVAL: Duration = Duration::from_secs(600);
/// The time for which a leader copies new batches in one round.
const TIME_MAX: Duration = Duration::from_secs(15);
/// The time for renewals in a round. They write every byte a second time, so to keep up they also
/// get as much time as the new batches have taken.
const RENEWAL_TIME: Duration = Duration::from_secs(4);
/// Renewals get that extra time only as long as the age of the backup exceeds `backup.interval.ms`
/// by less than this.
const DELAY_MAX: Duration = Duration::from_secs(25);
/// For how long, in addition to `backup.interval.ms`, an unfinished copy *pins* its log, which
/// suspends compaction and the deletion of segments.
const PIN_TIME: Duration = Duration::from_secs(40);
/// The pin of a compacted log is no longer extended once the log has grown by half plus this many
/// bytes since its copy began. Otherwise a slow store would fill the disk.
const PINNED_GROWTH_BYTES: i64 = 256 << 20;
/// A log without a tail gets packs of its own if it has this many bytes to copy. The second
/// constant is the same limit for a renewal. Every cut lists all own packs, so they must not be
/// small.
const OWN_BYTES_MIN: u64 = 64 << 20;
const RENEWED_BYTES_MIN: u64 = 4 << 20;
/// The size at which an own pack is closed. Retention can free a copy only in whole packs.
const OWN_BYTES_MAX: i64 = 1 << 30;
/// A copy is renewed early if it is larger than twice its log plus this many bytes, because a
/// restore would have to download all of it.
const WASTE_BYTES_MAX: i64 = 64 << 20;

impl Backup {
    /// Executes the step `Save` on a leader. It responds only after all its objects are in the
    /// store, so the cut never names a pack that is still being uploaded.
    pub(super) async fn save(&self, Save { context, mut tasks }: Save) -> Result<Saved, Fault> {
        let schedule = self.schedule(&context, &tasks).await;

        // The channel holds one object, so reading waits for the uploads and memory stays bounded.
        // If an upload fails, the whole step fails: the updated copies are discarded, and the
        // coordinator keeps those of the previous cut.
        let (sender, uploads) = mpsc::channel(1);
        let shared = PackWriter::new(context.cut, sender);
        let copier = Copier {
            backup: self,
            context,
            shared,
            paced_until: schedule.end(),
            deadline: clock::now() + TIME_MAX,
            is_renewing: false,
        };
        let result = tokio::try_join!(
            async { Ok(copier.run(&mut tasks).await) },
            self.upload(context.store_id, uploads, schedule)
        );
        let successes = self.successes.lock().saturating_add(1);
        *self.successes.lock() = if result.is_ok() { successes } else { 0 };
        if result.is_err() {
            // A store that fails must not keep the disks from being cleaned.
            self.tiered
                .links
                .replicas
                .partitions()
                .iter()
                .for_each(|it| it.pin_segments(None));
        }
        Ok(Saved {
            logs: tasks.into_iter().map(|it| it.log).collect(),
            ..result?.0
        })
    }

    /// Estimates the new bytes of these logs, and plans how their uploads are spread over time.
    async fn schedule(&self, context: &Context, tasks: &[Task]) -> Schedule {
        let age = Duration::from_millis(context.age_ms.unsigned_abs());
        let spare_time = pacing::spare_time(self.interval(), age);
        let mut backlog_bytes = 0;
        for Task { position, log } in tasks {
            let start = log.copy.end.max(position.local_start);
            // Errors are ignored here. Copying this log runs into the same ones, and reports them.
            if start < position.end
                && !spare_time.is_zero()
                && let Ok(source) = self.source(*position)
            {
                backlog_bytes += source.bytes_from(start).await.unwrap_or(0);
            }
        }
        Schedule::new(backlog_bytes, spare_time, self.is_stopping.subscribe())
    }

    fn source(&self, position: Position) -> Result<Source, Fault> {
        let replicas = &self.tiered.links.replicas;
        Ok(Source {
            partition: replicas.hosted_partition(position.topic, position.index)?,
            position,
        })
    }

    fn report_damage(&self, log: &SavedLog, fault: &Fault) {
        let mut reported = self.damage_reported.lock();
        if reported.is_none_or(|at| clock::now() >= at + REPORT_INTERVAL) {
            *reported = Some(clock::now());
            error!(partition = %log.name(), "deleted records stay in the backup until an intact replica leads this partition: {fault}");
        }
    }
}

/// The state of one `Save` step, which copies the logs of this leader one after the other.
struct Copier<'a> {
    backup: &'a Backup,
    context: Context,
    /// The shared pack of this broker for this round.
    shared: PackWriter,
    /// When the last upload of new batches is due.
    paced_until: Instant,
    /// When the current phase, new batches or renewals, must stop copying.
    deadline: Instant,
    is_renewing: bool,
}

/// A log at its leader, and its bounds in the cut.
struct Source {
    partition: Arc<Partition>,
    position: Position,
}

/// Intact batches that were read from a log.
struct CheckedSlice {
    slice: Slice,
    /// Whether some offsets of the slice have no record.
    has_gaps: bool,
}

/// The reasons for a renewal that come with time alone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Age {
    is_old: bool,
    has_old_tail: bool,
}

impl Age {
    pub(super) fn of(copy: &LogCopy, context: &Context) -> Self {
        // A tail that was begun after the last change of the cluster is only in packs without
        // deleted records. It is not renewed again, so that an idle cluster stops writing.
        let tails_before_ms = context.renew_before_ms.min(context.changed_ms);
        Self {
            is_old: copy.since_ms < context.renew_before_ms,
            has_old_tail: copy.has_tail() && copy.tail.since_ms < tails_before_ms,
        }
    }
}

impl Copier<'_> {
    /// Copies the new batches of all logs, and then renews copies in the remaining time.
    async fn run(mut self, tasks: &mut [Task]) -> Saved {
        let mut saved = Saved::default();
        let begun = clock::now();
        let mut whole = Vec::new();
        // Logs that were up to date before come first. Otherwise the first copy of one large log
        // could use up the time of every round.
        tasks.sort_by_key(|it| !it.log.copy.was_whole);
        for Task { position, log } in tasks {
            match self.continue_log(*position, log).await {
                Ok(source) if !log.is_behind => whole.push((source, log)),
                Ok(_) => saved.is_out_of_time |= clock::now() >= self.deadline,
                Err(fault) => drop(
                    saved
                        .first_failure
                        .get_or_insert_with(|| format!("{}: {fault}", log.name())),
                ),
            }
        }
        if !saved.is_out_of_time {
            // The objects of renewals are uploaded after the new batches, whose uploads are spread
            // over time. The time for renewals therefore begins when the last of those is due.
            let busy = clock::now() - begun;
            let start = clock::now().max(self.paced_until);
            let age = Duration::from_millis(self.context.age_ms.unsigned_abs()) + (start - begun);
            let spare = (self.backup.interval() + DELAY_MAX).saturating_sub(age);
            self.deadline = start + spare.min(RENEWAL_TIME + busy).clamp(RENEWAL_TIME, TIME_MAX);
        }
        self.is_renewing = true;
        // Unfinished renewals come first, and then the oldest tails, which keep the most shared
        // packs alive.
        whole.sort_by_key(|(_, log)| (log.renewal.is_empty(), log.copy.tail.since_ms));
        for (source, log) in whole {
            // A renewal that fails keeps its progress, or each round would upload the same batches
            // again.
            let result = self.renew(&source, log).await;
            if let Err(fault @ Fault::Batch(_)) = &result {
                self.backup.report_damage(log, fault);
            }
            if log.renewal.is_empty() || result.is_err() {
                source.partition.pin_segments(None);
            }
        }
        Saved {
            has_begun_renewals: self.has_time(),
            shared: self.shared.finish().await,
            ..saved
        }
    }

    /// Whether the round may copy more. The last cut before a stop does not wait for renewals.
    fn has_time(&self) -> bool {
        clock::now() < self.deadline && !(self.is_renewing && *self.backup.is_stopping.borrow())
    }

    /// Adds the new batches of a log to its copy. `log.is_behind` stays set unless the copy reaches
    /// the end of the cut.
    async fn continue_log(
        &mut self,
        position: Position,
        log: &mut SavedLog,
    ) -> Result<Source, Fault> {
        log.is_behind = true;
        let source = self.backup.source(position)?;
        if !self.fit_to_log(&source, log).await? {
            self.pin(&source);
            return Ok(source);
        }
        let result = self.extend(&source, &mut log.copy, OWN_BYTES_MIN).await;
        let is_whole = result.inspect_err(|_| source.partition.pin_segments(None))?;
        log.check_remote_part()?;
        log.is_behind = !is_whole;
        Ok(source)
    }

    /// Shortens the copies to what the log still has on its disk, and records the remote segments
    /// that precede them. Returns `false` if those segments no longer match the bounds of this cut.
    async fn fit_to_log(&self, source: &Source, log: &mut SavedLog) -> Result<bool, Fault> {
        let Source {
            partition,
            position,
        } = source;
        let tiered = &self.backup.tiered;
        let epochs = partition.reader().epochs();

        // The leadership is checked after the epochs were read. A replica truncates its log only as
        // a follower, so they are those of the log whose end was reported for this cut.
        partition.check_leader(position.epoch)?;
        let has_prefix = |end: i64, epoch| {
            end <= position.end && epochs.epoch_at(end - 1).map_or(-1, |it| it.0) == epoch
        };
        // Each replica applies retention by itself, so the log of a new leader may begin earlier
        // than that of the last one. The saved start is kept then, or the whole log would be copied
        // again for a few expired records.
        let is_continued = !log.copy.is_empty() && has_prefix(log.copy.end, log.copy.last_epoch);
        let log_start = position
            .log_start
            .max(if is_continued { log.log_start } else { 0 });
        let mut start = position.local_start.max(log_start);

        // For the same reason, a new leader of a tiered topic may have local segments from before
        // the start of the copy. They need no copy if the remote segments contain their records.
        if is_continued
            && start < log.copy.start
            && partition.reader().config().tiering.is_some()
            && tiered
                .segments_with(partition, start..log.copy.start)
                .await?
                .1
        {
            start = log.copy.start;
        }
        let (segments, is_complete) = tiered.segments_with(partition, log_start..start).await?;
        let remote = RemotePart {
            offsets: log_start..start,
            segments,
            is_complete,
            epochs: epochs.entries(),
        };
        if remote.has_expired(partition.reader().log_start_offset())
            || remote.reaches_beyond(position.end)
        {
            return Ok(false);
        }
        remote.record_in(log);
        for copy in [&mut log.copy].into_iter().chain(&mut log.renewal) {
            *copy = std::mem::take(copy).fit_to(start, &has_prefix);
        }
        Ok(true)
    }

    /// Continues or begins the renewal of a copy. The old copy stays in use until the new one has
    /// reached the same end.
    async fn renew(&mut self, source: &Source, log: &mut SavedLog) -> Result<(), Fault> {
        if log.renewal.is_empty() && self.has_time() {
            log.renewal.extend(self.due_renewal(source, &log.copy));
        }
        if let Some(copy) = log.renewal.first_mut()
            && self.extend(source, copy, RENEWED_BYTES_MIN).await?
        {
            log.copy = log.renewal.remove(0);
        }
        Ok(())
    }

    /// If a renewal is due, returns the part of the copy that it keeps: nothing for a compacted
    /// log, and otherwise the own packs.
    fn due_renewal(&self, source: &Source, copy: &LogCopy) -> Option<LogCopy> {
        let size = source.size();
        let age = Age::of(copy, &self.context);
        let is_wasteful = |bytes| bytes > 2 * size + WASTE_BYTES_MAX;
        let was_compacted = source.is_compacted() && copy.batch_bytes > size;
        if was_compacted && (age.is_old || is_wasteful(copy.batch_bytes)) {
            Some(LogCopy::empty_at(copy.start))
        } else {
            (age.has_old_tail || is_wasteful(copy.tail.bytes)).then(|| copy.clone().without_tail())
        }
    }

    /// Suspends compaction and the deletion of segments until the next round can continue the copy.
    /// A pin interrupts a running compaction, so none is set while uploads fail: the retries would
    /// keep the log from ever being compacted.
    fn pin(&self, source: &Source) {
        if *self.backup.successes.lock() == 0 {
            return;
        }
        source
            .partition
            .pin_segments(Some(clock::now() + self.backup.interval() + PIN_TIME));
    }

    /// Adds batches to a copy, and returns whether it has reached the end of the cut. After an
    /// error, the copy still describes exactly the batches that were added.
    async fn extend(
        &mut self,
        source: &Source,
        copy: &mut LogCopy,
        own_bytes_min: u64,
    ) -> Result<bool, Fault> {
        let end = source.position.end;

        // A copy starts over at most once in a round, and not at all if it has only just begun.
        // While a compaction runs, every further attempt would fail in the same way.
        let mut may_begin_again = !copy.is_empty();
        let has_news = copy.end < end;
        while copy.end < end && self.has_time() {
            // Whether the log has grown little enough to stay pinned; see `PINNED_GROWTH_BYTES`.
            let is_affordable =
                copy.is_empty() || source.size() < copy.first_size * 3 / 2 + PINNED_GROWTH_BYTES;

            // The first copy of a compacted log is valid only if the cleaner does not run until it
            // is finished (see `compaction`), and that can take several rounds.
            if !copy.was_whole && source.is_compacted() && is_affordable {
                self.pin(source);
            }
            // A restore reads the own packs of a log before its tail, so no own pack can follow a
            // tail.
            let verdict = if !copy.has_tail() && source.bytes_from(copy.end).await? >= own_bytes_min
            {
                self.add_own_pack(source, copy).await?
            } else {
                self.add_slice(source, copy, None).await?
            };
            if verdict == Verdict::BeginAgain {
                *copy = LogCopy::empty_at(copy.start);
            }
            if verdict == Verdict::Later
                || (verdict == Verdict::BeginAgain && !std::mem::take(&mut may_begin_again))
            {
                self.pin(source);
                break;
            }
        }
        if copy.end == end && !copy.is_empty() && (has_news || !copy.was_whole) {
            copy.was_whole = true;
            copy.whole_ms = self.context.time_ms;
        }
        Ok(copy.end == end)
    }

    /// Adds one own pack to a copy, until it is full, the copy is complete or the time is over.
    async fn add_own_pack(
        &mut self,
        source: &Source,
        copy: &mut LogCopy,
    ) -> Result<Verdict, Fault> {
        let mut own = self.shared.sibling();
        let mut result = Ok(Verdict::Fits);
        while matches!(result, Ok(Verdict::Fits))
            && copy.end < source.position.end
            && own.bytes() < OWN_BYTES_MAX
            && self.has_time()
        {
            result = self.add_slice(source, copy, Some(&mut own)).await;
        }
        // The pack is recorded even after an error, because the copy already includes its batches.
        let pack = Some(own.finish().await).filter(|it| it.objects > 0);
        let end = copy.end;
        let last_epoch = copy.last_epoch;
        let batch_bytes = copy.batch_bytes;
        copy.own.extend(pack.map(|pack| OwnPack {
            pack,
            end,
            last_epoch,
            batch_bytes,
        }));
        result
    }

    /// Adds the next batches to a pack of the copy's own, or else to its tail.
    async fn add_slice(
        &mut self,
        source: &Source,
        copy: &mut LogCopy,
        own: Option<&mut PackWriter>,
    ) -> Result<Verdict, Fault> {
        let Source {
            partition,
            position,
        } = source;
        let time_ms = self.context.time_ms;
        let Some(CheckedSlice {
            mut slice,
            has_gaps,
        }) = source.read(copy.end..position.end).await?
        else {
            return Ok(Verdict::Later);
        };
        let last_epoch = partition
            .reader()
            .epoch_at(slice.offsets.end - 1)
            .map_or(-1, |it| it.0);
        // If this replica became a follower during the read, its log may have been truncated and
        // written again. The check comes after the read, so success proves that it was the leader
        // throughout.
        partition.check_leader(position.epoch)?;
        if copy.is_empty() {
            copy.first_size = source.size();
            copy.since_ms = time_ms;
            copy.first_epoch = position.epoch;
            copy.first_compactions = position.compactions;
        }

        // Batches without gaps are as they were produced, so they always fit. Only where the
        // cleaner has removed records can the copy miss a tombstone or the last value of a key.
        if has_gaps && source.is_compacted() {
            let cleaner = Cleaner {
                compactions: partition.compactions(),
                delete_retention_ms: partition.reader().config().delete_retention_ms,
                backup_age_ms: self.context.age_ms.min((time_ms - copy.whole_ms).abs()),
            };
            let verdict = compaction::judge(copy, position, cleaner);
            if verdict != Verdict::Fits {
                return Ok(verdict);
            }
        }
        let bytes = (slice.batches.len() as u64).cast_signed();
        if own.is_none() {
            if !copy.has_tail() {
                copy.tail = Tail {
                    id: random::random_uuid(),
                    first_cut: self.context.cut.number,
                    since_ms: time_ms,
                    bytes: 0,
                };
            }
            copy.tail.bytes += bytes;
            slice.tail = copy.tail.id;
        }
        own.unwrap_or(&mut self.shared).add(&slice).await;
        copy.end = slice.offsets.end;
        copy.last_epoch = last_epoch;
        copy.batch_bytes += bytes;
        Ok(Verdict::Fits)
    }
}

impl Source {
    fn size(&self) -> i64 {
        self.partition.reader().size().cast_signed()
    }

    /// Whether the cleaner may have removed records, also if `cleanup.policy` has changed since.
    fn is_compacted(&self) -> bool {
        self.partition.reader().config().compact || self.partition.compactions() > 0
    }

    /// The approximate size of the batches from an offset to the end of the cut.
    async fn bytes_from(&self, offset: i64) -> Result<u64, Fault> {
        let log = self.partition.reader();
        let end = self.position.end;
        Ok(
            match self
                .partition
                .locate_records(ReadRange::new(offset..end, 0))
                .await?
            {
                LookupResult::Slice(it) => log
                    .bytes_between(it.segment_base_offset, end)
                    .saturating_sub(it.position),
                LookupResult::TooLarge(_)
                | LookupResult::Empty
                | LookupResult::OutOfRange
                | LookupResult::Remote => 0,
            },
        )
    }

    /// Reads the first batches in a range of offsets. Returns `None` if they are no longer on the
    /// disk.
    async fn read(&self, offsets: Range<i64>) -> Result<Option<CheckedSlice>, Fault> {
        let log = self.partition.reader().clone();
        let dir = self.partition.dir();
        let read = self.partition.run_blocking_read(move || {
            let bytes = match log.locate_on_disk(&ReadRange::new(offsets.clone(), SLICE_BYTES))? {
                LookupResult::Slice(slice) => slice.read().with_path(dir.path())?,
                LookupResult::Empty => Vec::new(),
                LookupResult::OutOfRange | LookupResult::Remote | LookupResult::TooLarge(_) => {
                    return Ok(None);
                }
            };
            Ok(Some(checked_slice(bytes, offsets)))
        });
        read.await?.transpose()
    }
}

/// Verifies the checksums and offsets of batches that were read from the disk. A damaged batch
/// would otherwise be noticed only by a restore, when the intact replicas are gone.
fn checked_slice(mut bytes: Vec<u8>, offsets: Range<i64>) -> Result<CheckedSlice, Fault> {
    let mut len = 0;
    let mut end = offsets.start;
    let mut has_gaps = false;
    for batch in AnyBatches::new(&bytes) {
        let batch = batch
            .ok()
            .filter(|it| it.check_crc().is_ok())
            .ok_or(Fault::Batch(end))?;
        let header = batch.header(end);
        if (len > 0 && header.base_offset < end)
            || !(end..offsets.end).contains(&header.last_offset())
        {
            return Err(Fault::Batch(end));
        }
        has_gaps |= header.base_offset > end || header.records_count <= header.last_offset_delta;
        len += batch.bytes().len();
        end = header.next_offset();
    }
    // The log has no batch in this range, because compaction has removed them all. An empty slice
    // records that nothing is missing there.
    if bytes.is_empty() {
        end = offsets.end;
        has_gaps = true;
    } else if len == 0 {
        return Err(Fault::Batch(end));
    }
    bytes.truncate(len);
    let slice = Slice {
        tail: Uuid::ZERO,
        offsets: offsets.start..end,
        batches: bytes.into(),
    };
    Ok(CheckedSlice { slice, has_gaps })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::{batch, topic_id};
    use barnabas_base::{DirectoryId, LeaderEpoch, NodeId};
    use barnabas_config::BrokerConfig;
    use barnabas_config::options::Options;
    use barnabas_log::dirs::LogDirs;
    use barnabas_log::dirs::log_dir::NodeIdentity;
    use barnabas_log::file_cache::FileLimits;
    use barnabas_metadata::image::MetadataImage;
    use barnabas_metadata::record::{PartitionRecord, TopicRecord};
    use barnabas_os::disk::Disk;
    use barnabas_os::testkit::TempDir;
    use barnabas_protocol::records::build::BatchBuilder;
    use barnabas_replica::manager::ReplicaManager;

    fn batches(ranges: &[Range<i64>]) -> Vec<u8> {
        let built = ranges.iter().map(|it| batch(it.clone()).build().unwrap());
        built.flatten().collect()
    }

    /// Checks bytes that were read for the offsets from 10 to 20. Returns the end of the slice and
    /// whether it has gaps, or else the offset of the damage.
    fn check(bytes: &[u8]) -> Result<(i64, bool), i64> {
        match checked_slice(bytes.to_vec(), 10..20) {
            Ok(CheckedSlice { slice, has_gaps }) => {
                assert_eq!(slice.offsets.start, 10);
                Ok((slice.offsets.end, has_gaps))
            }
            Err(Fault::Batch(offset)) => Err(offset),
            Err(fault) => panic!("{fault}"),
        }
    }

    #[test]
    fn a_slice_has_gaps_wherever_compaction_has_removed_records() {
        assert_eq!(check(&batches(&[10..12, 12..20])), Ok((20, false)));
        // The start of a log can be inside of a batch.
        assert_eq!(check(&batches(&[8..11, 11..15])), Ok((15, false)));
        assert_eq!(check(&batches(&[11..12, 12..15])), Ok((15, true)));
        assert_eq!(check(&batches(&[10..12, 13..15])), Ok((15, true)));
        assert_eq!(check(&[]), Ok((20, true)));

        let mut thinned = BatchBuilder::new(10);
        thinned.append(0, None, Some(b"value"), &[]);
        thinned.set_last_offset_delta(1);
        assert_eq!(check(&thinned.build().unwrap()), Ok((12, true)));
    }

    #[test]
    fn a_batch_with_a_wrong_checksum_or_base_offset_is_not_saved() {
        let mut changed = batches(&[10..12, 12..15]);
        *changed.last_mut().unwrap() ^= 1;
        assert_eq!(check(&changed), Err(12));
        assert_eq!(check(&batches(&[10..12, 11..15])), Err(12));
        assert_eq!(check(&batches(&[10..12, 12..21])), Err(12));
        assert_eq!(check(&batches(&[5..10, 10..12])), Err(10));
    }

    #[test]
    fn a_slice_ends_with_its_last_whole_batch_and_needs_one() {
        let bytes = batches(&[10..12, 12..15]);
        let first = batch(10..12).build().unwrap();
        let cut_short = bytes[..bytes.len() - 1].to_vec();
        let slice = checked_slice(cut_short, 10..20).unwrap().slice;
        assert_eq!(slice.offsets, 10..12);
        assert_eq!(slice.batches, first);
        assert_eq!(check(&first[..first.len() - 1]), Err(10));
    }

    /// The only partition of a new broker.
    fn new_partition(dir: &TempDir) -> Arc<Partition> {
        let node = NodeId(1);
        let identity = NodeIdentity {
            cluster_id: Uuid::ONE.to_string(),
            node_id: node.0,
        };
        let paths = [dir.path().to_owned()];
        let (dirs, _) = LogDirs::open(Disk, &paths, &identity, FileLimits::with_slots(16));
        let properties = [("log.dirs".to_owned(), dir.path().display().to_string())];
        let (config, _) = BrokerConfig::from_properties(&properties).unwrap();
        let replicas = ReplicaManager::new(node, Arc::new(Options::new(config)), dirs);
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: topic_id(1),
        };
        let partition = PartitionRecord {
            topic_id: topic_id(1),
            partition_id: 0,
            replicas: vec![node],
            isr: vec![node],
            leader: node,
            leader_epoch: LeaderEpoch(0),
            directories: vec![DirectoryId::UNASSIGNED],
            ..PartitionRecord::default()
        };
        let mut image = MetadataImage::default();
        image.replay(&topic.into()).unwrap();
        image.replay(&partition.into()).unwrap();
        replicas.load_logs(&Arc::new(image), &|_| false);
        replicas.hosted_partition(topic_id(1), 0).unwrap()
    }

    #[tokio::test]
    async fn the_bytes_to_copy_are_those_of_the_batches_from_an_offset_to_the_end_of_the_cut() {
        let dir = TempDir::in_memory();
        let partition = new_partition(&dir);
        partition.with_log(|log| {
            for base in [0, 20, 40] {
                let segment = batches(&[base..base + 10, base + 10..base + 20]);
                log.append_as_follower(&segment.into(), 0).unwrap();
                log.roll(base + 20, 0).unwrap();
            }
        });
        let batch_bytes = batch(0..10).build().unwrap().len() as u64;
        let position = Position {
            end: 40,
            ..Position::default()
        };
        let source = Source {
            partition,
            position,
        };
        for (offset, batch_count) in [(0, 4), (10, 3), (15, 3), (20, 2), (39, 1), (40, 0)] {
            let bytes = source.bytes_from(offset).await.unwrap();
            assert_eq!(bytes, batch_count * batch_bytes, "{offset}");
        }
    }
}
