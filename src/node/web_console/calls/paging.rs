//! Reads the next matches of a search, in either direction. Each partition gets a share of the records,
//! so that the page can merge them by time.
//!
//! The *cursor* holds the offsets that are left to read in each partition. A backward search reads
//! *windows*: ranges of `span` offsets at the ends of the cursor.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use super::reader::{Cursor, Reader, Sink, Wants};
use super::shown::{Extent, ShownRecord};
use crate::failure::Failure;
use barnabas_os::clock;
use barnabas_record_text::filter::Filter;

/// The time of one call of a search, after which the page shows its progress.
const SLICE: Duration = Duration::from_millis(300);
/// A window that takes longer is given up, and tried again in a smaller size.
const WINDOW_TIME: Duration = Duration::from_secs(3);
/// The most partitions whose windows are read in one step.
const WINDOWS_MAX: usize = 100;
/// A call returns after the record with which its records reach this size.
const RESPONSE_BYTES: usize = 1 << 20;

/// The matches of one call, at most `limit`, and the cursor from which the next call continues.
pub(super) struct Page {
    pub(super) cursor: Cursor,
    pub(super) limit: usize,
    pub(super) records: Vec<ShownRecord>,
    /// The timestamp up to which each partition has been read.
    pub(super) times: BTreeMap<i32, i64>,
}

/// The last matches in a window of one partition.
#[derive(Default)]
struct Last {
    records: VecDeque<ShownRecord>,
    bytes: usize,
    /// Whether earlier matches of the window were dropped to stay within its share.
    has_earlier: bool,
}

impl Page {
    /// Collects matches from the start of the cursor, until the page is full or `SLICE` has passed.
    pub(super) async fn read_forward(
        &mut self,
        reader: &mut Reader<'_>,
        filter: &Filter,
        extent: Extent,
    ) -> Result<(), Failure> {
        let unread = self.cursor.values().filter(|it| !it.is_empty()).count();
        let share = self.limit.div_ceil(unread.max(1));
        let mut counts = BTreeMap::new();
        let mut bytes = 0;
        let keep: Sink<'_> = &mut |found| {
            let shown = ShownRecord::new(found, extent);
            let count = counts.entry(found.partition).or_insert(0);
            bytes += shown.size();
            *count += 1;
            self.records.push(shown);
            if self.records.len() == self.limit || bytes >= RESPONSE_BYTES {
                Wants::Nothing
            } else if *count == share {
                Wants::OtherPartitions
            } else {
                Wants::More
            }
        };
        reader
            .read(&mut self.cursor, filter, clock::now() + SLICE, keep)
            .await?;
        self.times
            .extend(reader.times.iter().map(|(index, it)| (*index, it[1])));
        Ok(())
    }

    /// A log can only be read forward, so this reads windows of `span` offsets, from the ends of the
    /// cursor on. Returns the span that suits the next call.
    pub(super) async fn read_backward(
        &mut self,
        reader: &mut Reader<'_>,
        filter: &Filter,
        mut span: i64,
    ) -> Result<i64, Failure> {
        let deadline = clock::now() + SLICE;
        loop {
            let began = clock::now();
            let before = self.cursor.clone();
            let is_full = self.read_windows(reader, filter, span).await?;
            let whole_time = clock::now() - began;
            // Even the smallest window needs one round of fetches, which can be slow if the leaders
            // or a remote store are far away. So that does not count against the window.
            let time = match reader.rounds {
                0 | 1 => reader.search_time,
                _ => whole_time,
            };
            // The span adapts so that a step takes about one `SLICE`: it shrinks after a slow or
            // overfull window, and grows after a quick one.
            span = match time {
                _ if whole_time >= WINDOW_TIME => (span / 8).max(1),
                time if time > 2 * SLICE || is_full => span / 2 + 1,
                time if time < SLICE / 2 && before != self.cursor => span.saturating_mul(4),
                _ => span,
            };
            if !self.records.is_empty() || before == self.cursor || clock::now() >= deadline {
                return Ok(span);
            }
        }
    }

    /// Reads one window of each partition, keeps its last matches, and moves the end of the cursor
    /// back. Returns whether a window had more matches than its share.
    async fn read_windows(
        &mut self,
        reader: &mut Reader<'_>,
        filter: &Filter,
        span: i64,
    ) -> Result<bool, Failure> {
        let unread = Vec::from_iter(
            self.cursor
                .iter()
                .filter(|it| !it.1.is_empty())
                .map(|it| *it.0),
        );
        let chosen = reader
            .readable(&unread)
            .into_iter()
            .take(self.limit.min(WINDOWS_MAX));
        let windows = Cursor::from_iter(chosen.map(|index| {
            let range = &self.cursor[&index];
            (
                index,
                range.end.saturating_sub(span).max(range.start)..range.end,
            )
        }));
        let [count_max, bytes_max] =
            [self.limit, RESPONSE_BYTES].map(|it| it / windows.len().max(1));
        let mut left = windows.clone();
        let mut kept = BTreeMap::<i32, Last>::new();
        let keep: Sink<'_> = &mut |found| {
            let last = kept.entry(found.partition).or_default();
            let shown = ShownRecord::new(found, Extent::Beginning);
            while (last.records.len() >= count_max || last.bytes >= bytes_max)
                && let Some(first) = last.records.pop_front()
            {
                last.bytes -= first.size();
                last.has_earlier = true;
            }
            last.bytes += shown.size();
            last.records.push_back(shown);
            Wants::More
        };
        reader
            .read(&mut left, filter, clock::now() + WINDOW_TIME, keep)
            .await?;
        let is_full = kept.values().any(|it| it.has_earlier);
        // Only windows that were read to their end count, because the unread rest of a window has
        // its newest records.
        for (index, range) in &mut self.cursor {
            if left.get(index).is_some_and(Range::is_empty) {
                let last = kept.remove(index).unwrap_or_default();
                let first = last.records.front().filter(|_| last.has_earlier);
                range.end = first.map_or(windows[index].start, |it| it.offset);
                let time = first
                    .map(|it| it.timestamp)
                    .or_else(|| Some(reader.times.get(index)?[0]));
                self.times.extend(time.map(|it| (*index, it)));
                self.records.extend(last.records.into_iter().rev());
            }
        }
        Ok(is_full)
    }
}
