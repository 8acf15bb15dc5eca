//! What the cluster has promised about transactions, and what readers have seen of them.
//!
//! Transactions are numbered. Each writes its number to every partition of its topic, and commits an
//! offset for a group of its own, so that all its effects remain visible until the end of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// How far a producer has come with the commit of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Commit {
    /// No effect of the transaction may be visible.
    NotRequested,
    /// Either all effects become visible, or none.
    Requested,
    Acknowledged,
}

#[derive(Default)]
pub(super) struct TransactionHistory {
    commits: Vec<Commit>,
    /// The offsets at which readers found records, by transaction and partition.
    visible: BTreeMap<(usize, i32), i64>,
    /// The transactions of which a reader skipped a record as aborted.
    skipped: BTreeSet<usize>,
}

impl TransactionHistory {
    /// Returns the number of a new transaction.
    pub(super) fn begin(&mut self) -> usize {
        self.commits.push(Commit::NotRequested);
        self.commits.len() - 1
    }

    pub(super) fn count(&self) -> usize {
        self.commits.len()
    }

    pub(super) fn set_commit(&mut self, number: usize, commit: Commit) {
        self.commits[number] = commit;
    }

    /// Adds a record that a reader with read_committed has returned.
    pub(super) fn saw_committed(&mut self, number: usize, partition: i32, offset: i64) {
        assert!(
            self.commits[number] != Commit::NotRequested,
            "dirty read: transaction {number} in partition {partition}"
        );
        let known = *self.visible.entry((number, partition)).or_insert(offset);
        assert!(
            known == offset,
            "moved or duplicate record: transaction {number} at {known} and {offset}"
        );
    }

    /// Whether a reader with read_committed has returned the record at this offset.
    pub(super) fn is_visible(&self, partition: i32, offset: i64) -> bool {
        let mut places = self.visible.iter();
        places.any(|((_, index), at)| (*index, *at) == (partition, offset))
    }

    pub(super) fn saw_aborted(&mut self, number: usize) {
        self.skipped.insert(number);
    }

    pub(super) fn check_requested(&self, with_offsets: &BTreeSet<usize>) {
        let dirty = with_offsets
            .iter()
            .find(|it| self.commits[**it] == Commit::NotRequested);
        assert_eq!(dirty, None, "dirty read: the offset of a transaction");
    }

    /// Checks the transactions that each partition, and the committed offsets, contain at the end.
    pub(super) fn check_complete(&self, places: &[BTreeSet<usize>]) {
        for (number, commit) in self.commits.iter().enumerate() {
            let found: Vec<_> = places.iter().map(|it| it.contains(&number)).collect();
            assert!(
                found.iter().all(|it| *it == found[0]),
                "torn transaction: {number} has the effects {found:?}"
            );
            let was_visible = self.visible.keys().any(|(seen, _)| *seen == number);
            if found[0] {
                assert!(
                    !self.skipped.contains(&number),
                    "a reader skipped the committed transaction {number}"
                )
            } else {
                assert!(
                    *commit != Commit::Acknowledged && !was_visible,
                    "lost transaction: {number}"
                )
            }
        }
    }
}

impl fmt::Display for TransactionHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let committed = self
            .commits
            .iter()
            .filter(|it| **it == Commit::Acknowledged);
        write!(
            f,
            "{} of {} transactions committed",
            committed.count(),
            self.count()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_transaction(commit: Commit) -> TransactionHistory {
        let mut history = TransactionHistory::default();
        let number = history.begin();
        history.set_commit(number, commit);
        history
    }

    #[test]
    #[should_panic(expected = "dirty read")]
    fn a_record_that_is_read_before_its_commit_is_found() {
        with_transaction(Commit::NotRequested).saw_committed(0, 0, 0);
    }

    #[test]
    #[should_panic(expected = "torn transaction")]
    fn a_transaction_with_only_some_effects_is_found() {
        with_transaction(Commit::Requested).check_complete(&[[0].into(), [].into()]);
    }

    #[test]
    #[should_panic(expected = "lost transaction")]
    fn an_acknowledged_commit_without_effects_is_found() {
        with_transaction(Commit::Acknowledged).check_complete(&[[].into(), [].into()]);
    }

    #[test]
    #[should_panic(expected = "skipped the committed")]
    fn a_commit_that_a_reader_took_for_an_abort_is_found() {
        let mut history = with_transaction(Commit::Requested);
        history.saw_aborted(0);
        history.check_complete(&[[0].into()]);
    }
}
