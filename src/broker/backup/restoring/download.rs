//! Downloads the saved batches of some logs, from their beginning or from where an earlier attempt
//! has stopped. Whole objects are read, several at a time, so the requests do not grow with the
//! partitions.
//!
//! The *copy* of a log is its saved batches: first in packs of its own, and then its *tail*, in
//! packs that it shares with other logs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;

use super::patience::Patience;
use super::reading::{Batches, DOWNLOADS, NeededPack, Progress, Selection};
use crate::archive::{Archive, Slice};
use crate::fault::Fault;
use barnabas_base::Uuid;
use barnabas_protocol::codec::message;
use barnabas_protocol::records::copies::bytes_below;

/// At most one in so many objects is downloaded ahead, because a kill wastes those.
const OBJECTS_FOR_A_DOWNLOAD: usize = 30;

/// A download that is about to begin.
pub struct Download<'a> {
    pub(super) selection: &'a Selection<'a>,
    /// For each log, the offset up to which its batches are not needed.
    pub ends: Vec<i64>,
    /// The last object of an earlier attempt. `ends` must include all batches up to it.
    pub(super) after: Option<String>,
    pub tolerance: Tolerance,
    pub patience: Patience<'a>,
}

/// Which missing or damaged objects a download leaves out. Any other makes it fail.
#[derive(Clone, Default)]
pub struct Tolerance {
    /// These are not even requested, so that all replicas lack the same records.
    pub known: BTreeSet<String>,
    pub accepts_more: bool,
}

message! {
    /// Offsets of a partition whose records the backup has lost, from `start` to before `end`.
    pub struct LostRange {
        partition: String,
        start: i64,
        end: i64,
    }

    /// What a download has left out.
    pub struct Damage {
        objects: Vec<String>,
        ranges: Vec<LostRange>,
    }
}

/// What one object adds to the logs.
#[derive(Default)]
pub struct Part {
    /// `None` if the pieces come from no pack: from a remote segment, or as the ranges that are lost
    /// at the ends of logs.
    pub(super) object: Option<String>,
    pub(super) bytes: i64,
    is_lost: bool,
    pub pieces: Vec<Piece>,
}

/// The next offsets of a log.
pub struct Piece {
    /// The index of the log in [`Selection::logs`].
    pub log: usize,
    pub offsets: Range<i64>,
    /// `None` if they are lost.
    pub batches: Option<Bytes>,
}

/// An object of a pack.
struct Object {
    key: String,
    /// The average size of the pack's objects, which is exact enough to show progress.
    bytes: i64,
    /// The index of the log that owns the pack; `None` for a shared pack.
    log: Option<usize>,
}

impl<'a> Download<'a> {
    /// A download of everything, which tolerates no loss.
    pub fn of(selection: &'a Selection<'a>) -> Self {
        Self {
            selection,
            ends: selection.logs.iter().map(|it| it.log_start).collect(),
            after: None,
            tolerance: Tolerance::default(),
            patience: Patience::Brief,
        }
    }

    /// Sends the batches of the copies to `out`, for each log by ascending offset. To only check them, drop the
    /// receiver.
    pub fn run<T: From<Part> + Send + 'static>(
        mut self,
        archive: &'a Archive,
        out: mpsc::Sender<T>,
        progress: Progress<'a>,
    ) -> BoxFuture<'a, Result<Damage, Fault>> {
        for (end, log) in self.ends.iter_mut().zip(&self.selection.logs) {
            *end = log.copy.start.max(*end);
        }
        let logs = self.selection.logs.iter();
        let tails = BTreeMap::from_iter(logs.zip(0..).map(|(it, at)| (it.copy.tail.id, at)));
        let objects = self.remaining_objects();
        let total = self.selection.bytes();
        let mut done = total - objects.iter().map(|it| it.bytes).sum::<i64>();
        let at_once = (objects.len() / OBJECTS_FOR_A_DOWNLOAD).clamp(1, DOWNLOADS);
        let tolerance = self.tolerance.clone();
        let patience = self.patience;
        Box::pin(async move {
            let tolerance = &tolerance;
            let download = move |object: Object| async move {
                let content = tolerance.read(archive, &object.key, patience).await;
                (object, content)
            };
            let mut downloads = stream::iter(objects)
                .map(download)
                .buffered(at_once)
                .boxed();
            let mut damage = Damage::default();
            while let Some((object, content)) = downloads.next().await {
                let content = content?;
                let part = Part {
                    is_lost: content.is_none(),
                    pieces: self.pieces_of(content.unwrap_or_default(), object.log, &tails)?,
                    bytes: object.bytes,
                    object: Some(object.key),
                };
                damage.add(self.selection, &part);
                let _ = out.send(part.into()).await;
                done += object.bytes;
                progress(done, total);
            }
            let part = self.last_part()?;
            damage.add(self.selection, &part);
            let _ = out.send(part.into()).await;
            Ok(damage)
        })
    }

    pub(super) fn remaining_keys(&self) -> BTreeSet<String> {
        self.remaining_objects()
            .into_iter()
            .map(|it| it.key)
            .collect()
    }

    /// The objects that may still have needed batches.
    fn remaining_objects(&self) -> Vec<Object> {
        let mut objects = Vec::new();
        for NeededPack { pack, owner } in self.selection.packs() {
            if owner.is_some_and(|it| it.end <= self.ends[it.log]) {
                continue;
            }
            let bytes_before = |part: i32| pack.bytes * i64::from(part) / i64::from(pack.objects);
            objects.extend((0..pack.objects).map(|part| Object {
                key: pack.key(part),
                bytes: bytes_before(part + 1) - bytes_before(part),
                log: owner.map(|it| it.log),
            }));
        }
        let is_last_done = |it: &Object| Some(&it.key) == self.after.as_ref();
        if let Some(last) = objects.iter().position(is_last_done) {
            objects.drain(..=last);
        }
        objects
    }

    /// Takes what the logs need next from the content of an object.
    fn pieces_of(
        &mut self,
        mut content: Bytes,
        owner: Option<usize>,
        tails: &BTreeMap<Uuid, usize>,
    ) -> Result<Vec<Piece>, Fault> {
        let mut pieces = Vec::new();
        while let Some(slice) = Slice::take(&mut content) {
            // A shared pack also has slices of other logs and of tails that were replaced since, and
            // any pack can have slices below the present start of its log. All those are skipped.
            let log = owner.or_else(|| tails.get(&slice.tail).copied());
            let Some(log) = log.filter(|it| slice.offsets.end > self.ends[*it]) else {
                continue;
            };
            pieces.extend(self.skip_to(log, slice.offsets.start)?);
            let start = std::mem::replace(&mut self.ends[log], slice.offsets.end);
            let skipped_bytes = bytes_below(&slice.batches, start);
            pieces.push(Piece {
                log,
                offsets: start..slice.offsets.end,
                batches: Some(slice.batches.slice(skipped_bytes..)),
            });
        }
        Ok(pieces)
    }

    fn last_part(&mut self) -> Result<Part, Fault> {
        let mut pieces = Vec::new();
        for (at, log) in self.selection.logs.iter().enumerate() {
            pieces.extend(self.skip_to(at, log.copy.end)?);
        }
        Ok(Part {
            pieces,
            ..Part::default()
        })
    }

    /// If a log has not reached an offset, gives up the offsets before it or fails.
    fn skip_to(&mut self, log: usize, offset: i64) -> Result<Option<Piece>, Fault> {
        let end = self.ends[log];
        if end >= offset {
            return Ok(None);
        }
        if self.tolerance.known.is_empty() && !self.tolerance.accepts_more {
            return Err(Fault::Gap {
                partition: self.selection.logs[log].name(),
                offset: end,
            });
        }
        self.ends[log] = offset;
        Ok(Some(Piece {
            log,
            offsets: end..offset,
            batches: None,
        }))
    }
}

impl Tolerance {
    /// The content of an object, or `None` if it is left out.
    pub(super) async fn read(
        &self,
        archive: &Archive,
        key: &str,
        patience: Patience<'_>,
    ) -> Result<Option<Bytes>, Fault> {
        if self.known.contains(key) {
            return Ok(None);
        }
        let request = || archive.read(key.to_owned());
        match patience.read(archive, request).await {
            Err(fault) if fault.is_loss() && self.accepts_more => Ok(None),
            content => content.map(Some),
        }
    }
}

impl Part {
    pub(super) fn of(piece: Piece) -> Self {
        Self {
            pieces: vec![piece],
            ..Self::default()
        }
    }
}

impl Damage {
    pub fn extend(&mut self, other: Self) {
        self.objects.extend(other.objects);
        self.ranges.extend(other.ranges);
    }

    /// For each selected log, the start of its last lost range.
    pub(super) fn last_gaps(&self, selection: &Selection<'_>) -> Vec<Option<i64>> {
        // The ranges of a log are in the order of their offsets, so the last one remains.
        let starts = BTreeMap::from_iter(self.ranges.iter().map(|it| (&it.partition, it.start)));
        let logs = selection.logs.iter();
        logs.map(|it| starts.get(&it.name()).copied()).collect()
    }

    pub(super) fn add(&mut self, selection: &Selection<'_>, part: &Part) {
        if let Some(key) = part.object.as_ref().filter(|_| part.is_lost)
            && !self.objects.contains(key)
        {
            self.objects.push(key.clone());
        }
        let lost = part.pieces.iter().filter(|it| it.batches.is_none());
        self.ranges.extend(lost.map(|it| LostRange {
            partition: selection.logs[it.log].name(),
            start: it.offsets.start,
            end: it.offsets.end,
        }));
    }
}

impl From<Part> for Batches {
    fn from(part: Part) -> Self {
        let pieces = part.pieces.into_iter();
        pieces
            .filter_map(|it| Some((it.log, it.batches?)))
            .collect()
    }
}
