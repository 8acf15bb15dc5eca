//! The offsets from the start offset of a share partition to the highest one that it has handed
//! out, as ranges whose records have the same state.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use barnabas_coordinator::dead_letters::Cause;

/// The state of a record (RecordState). The head comment of `mod.rs` lists the transitions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum State {
    Available,
    Acquired,
    Acknowledged,
    Archiving(Cause),
    Archived,
}

/// Whether the last change of a record is stored by the share coordinator, waits for the next
/// write, or is part of the write under way.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Storage {
    Stored,
    Queued,
    Writing,
}

/// The hold of a member on records.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Lock {
    pub(super) member: Arc<str>,
    pub(super) deadline: Instant,
}

/// Consecutive offsets with the same state, delivery count and lock.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) offsets: Range<i64>,
    /// The offsets that entered the window together with these (InFlightBatch).
    pub(super) batch: Range<i64>,
    pub(super) state: State,
    /// The delivery count.
    pub(super) count: i16,
    pub(super) storage: Storage,
    /// The lock of acquired records. It stays until their acknowledgement is stored, because the
    /// member holds them again if that fails.
    pub(super) lock: Option<Lock>,
}

impl Entry {
    /// Creates an entry for records that were never delivered.
    pub(super) fn new(offsets: Range<i64>) -> Self {
        Self {
            batch: offsets.clone(),
            offsets,
            state: State::Available,
            count: 0,
            storage: Storage::Stored,
            lock: None,
        }
    }

    pub(super) fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    pub(super) fn is_stored(&self) -> bool {
        self.storage == Storage::Stored
    }

    pub(super) fn is_acquirable(&self) -> bool {
        self.state == State::Available && self.is_stored()
    }

    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Archived)
    }

    /// The lock, if the records are acquired.
    pub(super) fn active_lock(&self) -> Option<&Lock> {
        self.lock.as_ref().filter(|_| self.state == State::Acquired)
    }

    /// Sets the state, drops the lock and queues the change for the next write. Unlike an
    /// acknowledgement, such a change is retried until it is stored.
    pub(super) fn move_to(&mut self, state: State) {
        self.state = state;
        self.storage = Storage::Queued;
        self.lock = None;
    }

    /// Whether two neighbouring entries can become one. Records that are finished and stored always
    /// can, because only their offsets still matter.
    fn can_join(&self, next: &Self) -> bool {
        let is_done = |entry: &Self| entry.is_finished() && entry.is_stored();
        (is_done(self) && is_done(next))
            || ((self.state, self.count, self.storage) == (next.state, next.count, next.storage)
                && (&self.batch, &self.lock) == (&next.batch, &next.lock))
    }
}

/// Entries in ascending order, without gaps between them.
#[derive(Debug)]
pub(super) struct Window {
    start: i64,
    entries: Vec<Entry>,
}

impl Window {
    pub(super) fn new(start: i64) -> Self {
        let entries = Vec::new();
        Self { start, entries }
    }

    pub(super) fn start(&self) -> i64 {
        self.start
    }

    /// The offset after the last entry.
    pub(super) fn end(&self) -> i64 {
        self.entries.last().map_or(self.start, |it| it.offsets.end)
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The entries that have some of these offsets.
    pub(super) fn overlapping(&self, offsets: &Range<i64>) -> &[Entry] {
        &self.entries[self.indexes_of(offsets)]
    }

    /// Adds never delivered records up to `end`, if the window ends earlier.
    pub(super) fn extend_to(&mut self, end: i64) {
        if self.end() < end {
            self.entries.push(Entry::new(self.end()..end));
        }
    }

    /// Adds an entry that begins at the end of the window.
    pub(super) fn push(&mut self, entry: Entry) {
        debug_assert!(entry.offsets.start == self.end() && !entry.offsets.is_empty());
        self.entries.push(entry);
    }

    /// Passes every entry to `change`.
    pub(super) fn change_all(&mut self, change: impl FnMut(&mut Entry)) {
        self.entries.iter_mut().for_each(change);
        self.join();
    }

    /// Passes the entries of each part to `change`, after dividing those that reach beyond it. The
    /// parts are ascending and disjoint. The time is linear, however many parts a client sends.
    pub(super) fn change_parts<T>(
        &mut self,
        parts: &[(Range<i64>, T)],
        mut change: impl FnMut(&mut Entry, &T),
    ) {
        if parts.is_empty() {
            return;
        }
        self.divide_at(parts.iter().flat_map(|(it, _)| [it.start, it.end]));
        for (offsets, value) in parts {
            let indexes = self.indexes_of(offsets);
            for entry in &mut self.entries[indexes] {
                change(entry, value);
            }
        }
        self.join();
    }

    /// The offset of the first record that is not finished.
    pub(super) fn first_unfinished(&self) -> i64 {
        let unfinished = self.entries.iter().find(|it| !it.is_finished());
        unfinished.map_or_else(|| self.end(), |it| it.offsets.start)
    }

    /// Forgets the leading entries that are finished for good.
    pub(super) fn advance_start(&mut self) {
        let is_done = |entry: &&Entry| entry.is_finished() && entry.is_stored();
        let done = self.entries.iter().take_while(is_done).count();
        if let Some(last) = self.entries.drain(..done).next_back() {
            self.start = last.offsets.end;
        }
    }

    /// The indexes of the entries that overlap `offsets`.
    fn indexes_of(&self, offsets: &Range<i64>) -> Range<usize> {
        if offsets.is_empty() {
            return 0..0;
        }
        let first = self
            .entries
            .partition_point(|it| it.offsets.end <= offsets.start);
        first
            ..self
                .entries
                .partition_point(|it| it.offsets.start < offsets.end)
    }

    /// Splits entries so that none spans one of `offsets`, which must ascend.
    fn divide_at(&mut self, offsets: impl Iterator<Item = i64>) {
        let mut offsets = offsets.peekable();
        let mut divided = Vec::with_capacity(self.entries.len() + 2);
        for mut entry in self.entries.drain(..) {
            while let Some(offset) = offsets.next_if(|it| *it < entry.offsets.end) {
                if offset > entry.offsets.start {
                    let mut head = entry.clone();
                    head.offsets.end = offset;
                    entry.offsets.start = offset;
                    divided.push(head);
                }
            }
            divided.push(entry);
        }
        self.entries = divided;
    }

    /// Merges adjacent entries where `can_join` allows it.
    fn join(&mut self) {
        self.entries.dedup_by(|next, entry| {
            let joins = entry.can_join(next);
            if joins {
                entry.offsets.end = next.offsets.end;
            }
            joins
        });
    }
}
