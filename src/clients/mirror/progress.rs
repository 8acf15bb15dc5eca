//! Decides what happens next to one partition. All times are milliseconds of the wall clock.
//!
//! ```text
//!            position              the same last record
//! Locating ------------> Verifying --------------------> Copying
//!    ^                       |                            |   ^
//!    |                       '--------> OutOfRange <------'   | the source begins later
//!    '-- an error, or another leader         '----------------'
//! ```
//!
//! Whenever anything could have changed a log, the partition begins again: it asks the target where
//! its log ends, and compares the last record there with the source.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::side::{Leader, whole};
use barnabas_protocol::mirror::{Fingerprint, PartitionReport, Position};
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::copies::{bytes_below, fingerprint_at};

/// The pause after an error. It doubles with each further one, up to the maximum.
const RETRY_MS: i64 = 250;
const RETRY_MAX_MS: i64 = 4000;
/// The pause after which a stopped partition is compared again. Its source may have been repaired.
const RECHECK_MS: i64 = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The end of the target's log is unknown.
    #[default]
    Locating,
    /// The source has yet to show that it has this last record of the target.
    Verifying(Fingerprint),
    Copying,
    /// The source has refused this offset, and its log start will show why.
    OutOfRange(i64),
}

#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) source: Leader,
    pub(crate) target: Leader,
    /// The responses to the requests of other attempts are ignored.
    pub(crate) attempt: Attempt,
    stage: Stage,
    paused_until_ms: i64,
    next_pause_ms: i64,
    /// The end of the batches that the target has, or that are on their way to it.
    next: i64,
    target_start: i64,
    /// The high watermarks of both sides; -1 if unknown.
    copied_end: i64,
    source_end: i64,
    source_start: i64,
    /// An end that the source had at a time, and that the target has not reached yet.
    goal: Option<Goal>,
    /// The target has everything that the source had at this time.
    complete_at_ms: Option<i64>,
    /// The timestamp of the last copied batch, which stands in until a goal is reached.
    last_timestamp: Option<i64>,
    /// The number of offsets that the source has deleted too early, and the end of the last ones.
    missed: i64,
    missed_until: i64,
    is_stopped: bool,
    /// Whether the copy had a record to compare when it was last located.
    has_last_record: bool,
    problem: String,
}

/// Changes whenever a partition begins again, and never repeats within a process. That also holds
/// if its topic is forgotten and found again while a request is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt(u64);

impl Attempt {
    pub(crate) fn next() -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        Self(COUNT.fetch_add(1, Ordering::Relaxed))
    }
}

#[derive(Clone, Copy, Debug)]
struct Goal {
    end: i64,
    seen_ms: i64,
}

/// What to send to the target's leader.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) after: i64,
    pub(crate) batches: Bytes,
    pub(crate) log_start: i64,
    pub(crate) wants_last_record: bool,
    /// The log must reach this offset afterwards.
    pub(crate) end: i64,
}

/// The source's response for one partition.
pub(crate) struct Fetched {
    /// The offset that was requested.
    pub(crate) offset: i64,
    pub(crate) batches: Bytes,
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
}

/// What the operator must learn from the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum News {
    Stopped(String),
    Missed(Range<i64>),
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            source: Leader::UNKNOWN,
            target: Leader::UNKNOWN,
            attempt: Attempt::next(),
            stage: Stage::Locating,
            paused_until_ms: i64::MIN,
            next_pause_ms: RETRY_MS,
            next: 0,
            target_start: 0,
            copied_end: -1,
            source_end: -1,
            source_start: 0,
            goal: None,
            complete_at_ms: None,
            last_timestamp: None,
            missed: 0,
            missed_until: 0,
            is_stopped: false,
            has_last_record: false,
            problem: String::new(),
        }
    }
}

// What to request.
impl Progress {
    /// Whether the partition takes part in requests now.
    pub(crate) fn is_due(&self, now_ms: i64) -> bool {
        // The upper bound ends a pause if the clock is set back.
        let is_paused = (1..=RECHECK_MS).contains(&self.paused_until_ms.saturating_sub(now_ms));
        !is_paused && self.target.broker.is_some()
    }

    pub(crate) fn fetch_offset(&self) -> Option<i64> {
        match self.stage {
            Stage::Verifying(last) => Some(last.offset),
            Stage::Copying => Some(self.next.max(self.source_start)),
            Stage::Locating | Stage::OutOfRange(_) => None,
        }
    }

    pub(crate) fn needs_position(&self) -> bool {
        self.stage == Stage::Locating
    }

    pub(crate) fn needs_source_start(&self) -> bool {
        matches!(self.stage, Stage::OutOfRange(_))
    }

    /// The request that the target needs while no batches are on their way.
    pub(crate) fn delivery_without_batches(&mut self) -> Option<Delivery> {
        if self.needs_position() {
            return Some(Delivery {
                wants_last_record: true,
                ..Delivery::default()
            });
        }
        // The start of a source with records may lie within a batch, so it travels with that batch.
        let is_source_empty = (0..=self.source_start).contains(&self.source_end);
        let end = if is_source_empty {
            self.next.max(self.source_start)
        } else {
            self.next
        };
        let is_needed = self.copied_end < end || self.target_start < self.source_start.min(end);
        (self.stage == Stage::Copying && is_needed).then(|| self.deliver(Bytes::new(), end))
    }

    fn deliver(&mut self, batches: Bytes, end: i64) -> Delivery {
        Delivery {
            after: std::mem::replace(&mut self.next, end),
            batches,
            log_start: self.source_start.min(end),
            wants_last_record: false,
            end,
        }
    }
}

// What has happened.
impl Progress {
    pub(crate) fn set_leaders(&mut self, source: Leader, target: Leader) {
        // Brokers differ in how new their metadata is.
        let newer = |known: Leader, listed: Leader| {
            let is_stale = (0..known.epoch).contains(&listed.epoch) && self.problem.is_empty();
            if is_stale { known } else { listed }
        };
        let leaders = (newer(self.source, source), newer(self.target, target));
        if leaders != (self.source, self.target) {
            (self.source, self.target) = leaders;
            self.begin_again();
            self.paused_until_ms = i64::MIN;
            self.next_pause_ms = RETRY_MS;
        }
    }

    /// Takes the target's response to a delivery.
    pub(crate) fn delivered(&mut self, end: i64, position: &Position) {
        self.target_start = position.log_start;
        self.copied_end = position.high_watermark;
        if self.stage == Stage::Locating {
            self.located(position);
        } else if position.log_end < end {
            // The target has lost batches that were not committed yet.
            self.begin_again();
        } else {
            self.recovered();
            if let Some(goal) = self.goal.take_if(|it| it.end <= position.high_watermark) {
                self.complete_at_ms = Some(goal.seen_ms);
            }
        }
    }

    fn located(&mut self, position: &Position) {
        let last = position.last_record;
        self.next = position.log_end;
        self.source_start = 0;
        self.has_last_record = last.offset >= 0;
        if self.has_last_record {
            self.last_timestamp = Some(last.timestamp).filter(|it| *it >= 0);
            self.stage = Stage::Verifying(last);
        } else {
            self.stage = Stage::Copying;
        }
    }

    /// Takes the source's response, and returns what the target lacks of it.
    pub(crate) fn fetched(
        &mut self,
        fetched: Fetched,
        now_ms: i64,
    ) -> Result<Option<Delivery>, News> {
        // The target accepts gaps, so batches from a later offset would leave a hole unnoticed.
        if self.fetch_offset() != Some(fetched.offset) {
            return Ok(None);
        }
        self.source_end = fetched.high_watermark;
        let batches = whole(&fetched.batches);
        if let Stage::Verifying(last) = self.stage {
            if batches.is_empty() {
                return Ok(None);
            }
            match fingerprint_at(&batches, last.offset) {
                Some(same) if same == last => self.is_stopped = false,
                Some(_) => {
                    let why = format!(
                        "the source has another record at offset {} than the copy, so it was \
                         truncated or created again",
                        last.offset
                    );
                    return Err(self.stop(why, now_ms));
                }
                // Compaction has removed the record, which proves nothing.
                None => {}
            }
            self.stage = Stage::Copying;
        }
        // No record of the copy can differ, and the source has the offset at which it ends.
        if !self.has_last_record {
            self.is_stopped = false;
        }
        if self.is_stopped {
            self.pause(RECHECK_MS, now_ms);
            return Ok(None);
        }
        // A start beyond the requested offset is from a later moment than the batches.
        let offset = self.next.max(self.source_start);
        self.source_start = self.source_start.max(fetched.log_start.min(offset));
        let new = batches.slice(bytes_below(&batches, self.next)..);
        let Some(last) = AnyBatches::new(&new).flatten().last() else {
            self.recovered();
            return Ok(None);
        };
        let header = last.header(self.next);
        self.last_timestamp = Some(header.max_timestamp).filter(|it| *it >= 0);
        Ok(Some(self.deliver(new, header.next_offset())))
    }

    /// Notes that the source has responded to a request of this time, with or without news.
    pub(crate) fn source_confirmed(&mut self, sent_ms: i64) {
        if self.stage != Stage::Copying || self.source_end < 0 || self.is_stopped {
            return;
        }
        if self.copied_end >= self.source_end {
            self.complete_at_ms = Some(sent_ms);
            self.goal = None;
        } else {
            self.goal.get_or_insert(Goal {
                end: self.source_end,
                seen_ms: sent_ms,
            });
        }
    }

    pub(crate) fn out_of_range(&mut self) {
        if let Some(offset) = self.fetch_offset() {
            self.stage = Stage::OutOfRange(offset);
        }
    }

    /// Takes the log start of a source that has refused an offset.
    pub(crate) fn found_source_start(&mut self, start: i64, now_ms: i64) -> Option<News> {
        let Stage::OutOfRange(refused) = self.stage else {
            return None;
        };
        if start <= refused {
            let why = format!(
                "the source ends before offset {}, where the copy ends, so it was truncated or \
                 created again",
                self.next
            );
            return Some(self.stop(why, now_ms));
        }
        self.stage = Stage::Copying;
        self.source_start = start;
        // The last known end is older than this start, and would make the source look empty.
        self.source_end = -1;
        // What the source had deleted before its copy began is no gap.
        let has_begun = self.next > 0 || self.complete_at_ms.is_some();
        let gap = self.next.max(self.missed_until)..start;
        if gap.is_empty() || !has_begun || self.is_stopped {
            return None;
        }
        self.missed = self.missed.saturating_add(gap.end - gap.start);
        self.missed_until = gap.end;
        Some(News::Missed(gap))
    }

    /// Notes an error that may pass.
    pub(crate) fn failed(&mut self, why: &str, now_ms: i64) {
        if !self.is_stopped {
            why.clone_into(&mut self.problem);
        }
        self.pause(self.next_pause_ms, now_ms);
        self.next_pause_ms = (self.next_pause_ms * 2).min(RETRY_MAX_MS);
    }

    fn recovered(&mut self) {
        if !self.is_stopped {
            self.problem.clear();
            self.next_pause_ms = RETRY_MS;
        }
    }

    /// Stops the partition until the source shows the last record of the copy again, if it has one.
    pub(crate) fn stop(&mut self, why: String, now_ms: i64) -> News {
        self.is_stopped = true;
        self.problem.clone_from(&why);
        self.pause(RECHECK_MS, now_ms);
        News::Stopped(why)
    }

    fn pause(&mut self, ms: i64, now_ms: i64) {
        self.begin_again();
        self.paused_until_ms = now_ms + ms;
    }

    pub(crate) fn begin_again(&mut self) {
        self.stage = Stage::Locating;
        self.attempt = Attempt::next();
    }
}

// What others may rely on.
impl Progress {
    /// The offset up to which groups may be moved; `None` while the copy is not known to be true.
    pub(crate) fn usable_end(&self) -> Option<i64> {
        (self.stage == Stage::Copying && !self.is_stopped).then_some(self.copied_end)
    }

    /// Whether the copy has everything that the source had at this time.
    pub(crate) fn is_complete_at(&self, time_ms: i64) -> bool {
        self.complete_at_ms.is_some_and(|it| it > time_ms)
    }

    /// How long ago the source had no more than the target has now.
    pub(crate) fn delay_ms(&self, now_ms: i64) -> Option<i64> {
        let time_ms = self.complete_at_ms.or(self.last_timestamp)?;
        Some(now_ms.saturating_sub(time_ms).max(0))
    }

    /// `None` if there is nothing to say about the partition.
    pub(crate) fn report(&self, partition: i32) -> Option<PartitionReport> {
        let problem = match self.stage {
            _ if self.is_stopped => &self.problem,
            _ if self.source.broker.is_none() => "it has no leader at the source",
            _ if self.target.broker.is_none() => "it has no leader at the target",
            Stage::Verifying(_) if (0..self.next).contains(&self.source_end) => {
                "the source ends before the copy"
            }
            Stage::Locating | Stage::Verifying(_) | Stage::Copying | Stage::OutOfRange(_) => {
                &self.problem
            }
        };
        let is_behind = self.copied_end < self.source_end;
        (is_behind || self.missed > 0 || !problem.is_empty()).then(|| PartitionReport {
            partition,
            copied_end: self.copied_end,
            source_end: self.source_end,
            missed: self.missed,
            is_stopped: self.is_stopped,
            problem: problem.to_owned(),
        })
    }
}
