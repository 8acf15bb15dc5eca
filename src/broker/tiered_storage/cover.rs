//! The *cover* of a log: which remote segment has each of its offsets.
//!
//! Segments overlap, because replicas begin theirs at different offsets. And after an unclean
//! election, some have records that the log has not. Two logs with the same leader epoch at an
//! offset are equal up to that offset, so each segment counts as far as its epochs agree with the
//! log.

use std::ops::Range;
use std::sync::Arc;

use crate::list::state::RemoteSegment;
use barnabas_base::LeaderEpoch;
use barnabas_log::leader_epochs::LeaderEpochs;

/// The offsets that are read from one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) offsets: Range<i64>,
    pub(crate) segment: Arc<RemoteSegment>,
    /// Whether an object of the segment was found missing or damaged, and no other has the offsets.
    pub(crate) is_damaged: bool,
}

/// Pieces in the order of their offsets. They do not overlap, but may leave holes.
#[derive(Debug, Default)]
pub(crate) struct Cover {
    pub(crate) pieces: Vec<Piece>,
    /// The history of the log for which the pieces were chosen.
    pub(crate) epochs: Arc<LeaderEpochs>,
}

impl Cover {
    /// Chooses the pieces from `log_start` on. Each segment comes with whether it is damaged.
    pub(crate) fn new<'a>(
        segments: impl Iterator<Item = (&'a Arc<RemoteSegment>, bool)>,
        epochs: Arc<LeaderEpochs>,
        log_start: i64,
    ) -> Self {
        let usable = segments.filter_map(|(segment, is_damaged)| {
            let offsets = segment.offsets.start.max(log_start)..agreed_end(segment, &epochs)?;
            (!offsets.is_empty()).then(|| Piece {
                offsets,
                segment: segment.clone(),
                is_damaged,
            })
        });
        let (damaged, intact): (Vec<_>, Vec<_>) = usable.partition(|it| it.is_damaged);
        let mut pieces = without_overlaps(intact);
        // Their objects may return, so damaged segments fill what the others leave.
        let mut fillers = Vec::new();
        for piece in without_overlaps(damaged) {
            let holes = holes_in(&pieces, piece.offsets.clone());
            fillers.extend(holes.map(|offsets| Piece {
                offsets,
                ..piece.clone()
            }));
        }
        pieces.append(&mut fillers);
        pieces.sort_by_key(|it| it.offsets.start);
        Self { pieces, epochs }
    }

    /// The pieces that end above `offset`.
    pub(crate) fn from(&self, offset: i64) -> &[Piece] {
        pieces_from(&self.pieces, offset)
    }

    /// The pieces with some of these offsets.
    pub(crate) fn within(&self, offsets: &Range<i64>) -> &[Piece] {
        let pieces = self.from(offsets.start);
        &pieces[..pieces.partition_point(|it| it.offsets.start < offsets.end)]
    }

    pub(crate) fn first_hole(&self, offsets: Range<i64>) -> Option<Range<i64>> {
        holes_in(&self.pieces, offsets).next()
    }

    /// Whether intact copies have all of these offsets.
    pub(crate) fn has_copies_of(&self, offsets: Range<i64>) -> bool {
        !self.within(&offsets).iter().any(|it| it.is_damaged) && self.first_hole(offsets).is_none()
    }

    /// The offset below which the records from `offset` on may leave the disk. It is the end of a
    /// whole segment, because only there can a new replica continue the log.
    pub(crate) fn end_of_copies_from(&self, offset: i64) -> i64 {
        let mut reached = offset;
        let mut end = offset;
        for piece in self.from(offset) {
            if piece.offsets.start > reached || piece.is_damaged {
                break;
            }
            reached = piece.offsets.end;
            if reached == piece.segment.offsets.end {
                end = reached;
            }
        }
        end
    }
}

/// The offset up to which a segment has the records of a log with these epochs.
pub(crate) fn agreed_end(segment: &RemoteSegment, own: &LeaderEpochs) -> Option<i64> {
    let mut end = segment.offsets.end;
    for &(epoch, start) in segment.epochs.iter().rev() {
        let epoch = LeaderEpoch(epoch);
        // A follower that has not reached the end of its last epoch yet will find the same there.
        let shared_end = end.min(own.end_offset_of(epoch, i64::MAX).end_offset);
        if shared_end > start && own.epoch_at(shared_end - 1) == Some(epoch) {
            return Some(shared_end);
        }
        end = end.min(start);
    }
    // Records from before Kafka 0.11 have no epoch.
    let end = own.entries().first().map_or(end, |first| end.min(first.1));
    (end > segment.offsets.start && own.epoch_at(end - 1).is_none()).then_some(end)
}

/// At each offset, chooses the piece that reaches furthest, and of equal ones the newest copy.
fn without_overlaps(mut candidates: Vec<Piece>) -> Vec<Piece> {
    candidates.sort_by_key(|it| it.offsets.start);
    let mut chosen = Vec::new();
    let mut reached = i64::MIN;
    let mut rest = &candidates[..];
    while let Some(next) = rest.first() {
        reached = reached.max(next.offsets.start);
        let (begun, later) = rest.split_at(rest.partition_point(|it| it.offsets.start <= reached));
        rest = later;
        let best = begun
            .iter()
            .max_by_key(|it| (it.offsets.end, it.segment.started_ms));
        if let Some(best) = best.filter(|it| it.offsets.end > reached) {
            chosen.push(Piece {
                offsets: reached..best.offsets.end,
                ..best.clone()
            });
            reached = best.offsets.end;
        }
    }
    chosen
}

fn pieces_from(pieces: &[Piece], offset: i64) -> &[Piece] {
    &pieces[pieces.partition_point(|it| it.offsets.end <= offset)..]
}

fn holes_in(pieces: &[Piece], offsets: Range<i64>) -> impl Iterator<Item = Range<i64>> {
    let mut reached = offsets.start;
    let end = offsets.end;
    let covered = pieces_from(pieces, reached)
        .iter()
        .map(|it| it.offsets.clone());
    let covered = covered.take_while(move |it| it.start < end);
    let between = covered
        .chain(std::iter::once(end..end))
        .map(move |it| std::mem::replace(&mut reached, it.end)..it.start);
    between.filter(|it| !it.is_empty())
}
