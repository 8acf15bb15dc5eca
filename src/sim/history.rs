//! What the cluster has promised to clients. An observation that contradicts an earlier one panics.

use std::collections::{BTreeMap, BTreeSet};

use super::group_history::GroupHistory;
use super::share_history::ShareHistory;
use super::transaction_history::TransactionHistory;
use barnabas_os::clock;

/// The observations of all clients.
#[derive(Default)]
pub(super) struct History {
    partitions: BTreeMap<i32, PartitionHistory>,
    /// The leader in each epoch, by topic and partition.
    leaders: BTreeMap<(String, i32), BTreeMap<i32, i32>>,
    pub(super) transactions: TransactionHistory,
    pub(super) groups: GroupHistory,
    pub(super) shares: ShareHistory,
    /// The responses with records that consumers have had from followers.
    pub(super) follower_reads: usize,
    pub(super) producer_ids: BTreeSet<i64>,
    /// Topics whose creation was acknowledged, and whose deletion was not requested.
    pub(super) created_topics: Vec<String>,
    /// Topics whose deletion was acknowledged.
    pub(super) deleted_topics: Vec<String>,
    /// The successful operations of clients, each with its wall-clock time in milliseconds.
    pub(super) acknowledged: Vec<(i64, Acknowledged)>,
    pub(super) checked_cuts: usize,
    /// A few words on each promotion between two sites.
    pub(super) promotions: Vec<String>,
}

/// An operation that each later cut of the backup must contain.
#[derive(Clone, Copy, Debug)]
pub(super) enum Acknowledged {
    Batch {
        topic: &'static str,
        partition: i32,
        offset: i64,
    },
    Transaction(usize),
    /// An offset of the `consumer`.
    Commit(i64),
}

impl History {
    pub(super) fn saw_acknowledged(&mut self, operation: Acknowledged) {
        self.acknowledged.push((clock::wall_ms(), operation));
    }

    pub(super) fn is_unanswered_commit(&self, index: i32, offset: i64) -> bool {
        self.partitions[&index].unanswered_commits.contains(&offset)
    }

    /// The history of a partition of the workload's topic.
    pub(super) fn partition(&mut self, index: i32) -> &mut PartitionHistory {
        self.partitions.entry(index).or_default()
    }

    pub(super) fn record_count(&self) -> usize {
        self.partitions.values().map(|one| one.records.len()).sum()
    }

    /// The leader in the newest epoch of a partition that any client has seen.
    pub(super) fn last_leader(&self, (topic, index): (&str, i32)) -> Option<i32> {
        let by_epoch = self.leaders.get(&(topic.to_owned(), index))?;
        let (_, leader) = by_epoch.range(0..i32::MAX).next_back()?;
        Some(*leader)
    }

    /// Forgets all records, whose offsets are used again after a site has set them aside.
    pub(super) fn forget_records(&mut self) {
        self.partitions.clear();
    }

    /// Forgets all leaders, whose epochs are used again after a loss of metadata.
    pub(super) fn forget_leaders(&mut self) {
        self.leaders.clear();
    }

    pub(super) fn saw_leader(&mut self, (topic, index): (&str, i32), epoch: i32, leader: i32) {
        let by_epoch = self.leaders.entry((topic.to_owned(), index)).or_default();
        let known = *by_epoch.entry(epoch).or_insert(leader);
        assert!(
            known == leader,
            "two leaders: {known} and {leader} in epoch {epoch} of {topic}-{index}"
        );
    }
}

/// The identity of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordId {
    pub(super) producer: i64,
    pub(super) sequence: i32,
}

impl RecordId {
    pub(super) fn value(self) -> Vec<u8> {
        format!("{}:{}", self.producer, self.sequence).into_bytes()
    }
}

/// The records and the committed offsets of one partition.
#[derive(Default)]
pub(super) struct PartitionHistory {
    records: BTreeMap<i64, RecordId>,
    offsets: BTreeMap<RecordId, i64>,
    /// The position of the consumer (`None`), and the last batch of each producer, without which a
    /// replica could not detect duplicates.
    pub(super) needed_from: BTreeMap<Option<i64>, i64>,
    /// Records before this offset may be deleted.
    pub(super) start_offset: i64,
    pub(super) acknowledged_commit: Option<i64>,
    /// Commits on abandoned connections, which may arrive after later ones.
    pub(super) unanswered_commits: BTreeSet<i64>,
}

impl PartitionHistory {
    /// Adds a record that was acknowledged to a producer or returned to a consumer.
    pub(super) fn saw_record(&mut self, offset: i64, id: RecordId) {
        let known = *self.records.entry(offset).or_insert(id);
        assert!(
            known == id,
            "lost record: offset {offset} had {known:?} and has {id:?}"
        );
        let known = *self.offsets.entry(id).or_insert(offset);
        assert!(
            known == offset,
            "moved or duplicate record: {id:?} at {known} and {offset}"
        );
    }

    /// Returns the offset before which records may be deleted from now on.
    pub(super) fn release_unneeded_records(&mut self) -> i64 {
        let needed_from = self.needed_from.values().copied().min();
        self.start_offset = self.start_offset.max(needed_from.unwrap_or(0));
        self.start_offset
    }

    /// Checks an offset that the current coordinator has returned.
    pub(super) fn check_committed_offset(&self, offset: i64) {
        let acknowledged = self.acknowledged_commit.unwrap_or(-1);
        assert!(
            offset >= acknowledged || self.unanswered_commits.contains(&offset),
            "the committed offset went back from {acknowledged} to {offset}"
        );
    }

    /// Checks the history after the whole log was read again, up to `end_offset`.
    pub(super) fn check_complete(&self, end_offset: i64) {
        let beyond = self.records.range(end_offset..).next();
        assert!(
            beyond.is_none(),
            "lost record: {beyond:?} is after the end of the log"
        );
        let mut next_sequences = BTreeMap::new();
        for (offset, id) in &self.records {
            let expected = next_sequences.insert(id.producer, id.sequence + 1);
            assert!(
                id.sequence == expected.unwrap_or(0),
                "record out of order: {id:?} at {offset}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_records(offsets_and_sequences: &[(i64, i32)]) -> PartitionHistory {
        let mut history = PartitionHistory::default();
        for &(offset, sequence) in offsets_and_sequences {
            let producer = 7;
            history.saw_record(offset, RecordId { producer, sequence });
        }
        history
    }

    #[test]
    #[should_panic(expected = "duplicate record")]
    fn a_duplicate_is_found() {
        with_records(&[(0, 0), (1, 0)]);
    }

    #[test]
    #[should_panic(expected = "lost record")]
    fn a_log_that_ends_early_is_found() {
        with_records(&[(0, 0), (1, 1)]).check_complete(1);
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn swapped_records_are_found() {
        with_records(&[(0, 1), (1, 0)]).check_complete(2);
    }

    #[test]
    #[should_panic(expected = "went back from 5 to 4")]
    fn a_committed_offset_goes_back_only_to_an_unanswered_commit() {
        let mut history = with_records(&[]);
        history.unanswered_commits.insert(3);
        history.acknowledged_commit = Some(5);
        history.check_committed_offset(3);
        history.check_committed_offset(4);
    }

    #[test]
    #[should_panic(expected = "two leaders: 2 and 3")]
    fn two_leaders_in_an_epoch_are_found() {
        let mut history = History::default();
        for (epoch, leader) in [(0, 1), (1, 2), (1, 3)] {
            history.saw_leader(("t", 0), epoch, leader);
        }
    }
}
