//! The records of a tiered partition, and the log starts that its retention and DeleteRecords allow.

use std::collections::BTreeMap;

use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::record::Records;

/// Each batch has one record, whose value begins with the number of the attempt to write it.
#[derive(Default)]
pub(super) struct TieredHistory {
    /// The attempts to write. No log has more records.
    pub(super) attempts: i64,
    records: BTreeMap<i64, i64>,
    /// Records below this offset may be deleted.
    pub(super) allowed_start: i64,
    /// The highest offset in a DeleteRecords request.
    pub(super) requested_start: i64,
    /// While a broker may apply a limit of the size: the number of records that it keeps at least.
    pub(super) kept_records: Option<i64>,
    /// The first leader epoch that has begun without such a limit.
    pub(super) unlimited_from: Option<i32>,
    /// The first log start that the leader of each epoch has reported.
    first_starts: BTreeMap<i32, i64>,
    /// Whether nodes have crashed. A leader may then have forgotten its log start, and learns it again
    /// from the list.
    pub(super) may_forget_start: bool,
    pub(super) had_unclean_election: bool,
}

impl TieredHistory {
    /// The offset after the last record that was acknowledged or read.
    pub(super) fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |it| it.0 + 1)
    }

    pub(super) fn begin_write(&mut self) -> i64 {
        self.attempts += 1;
        self.apply_limit();
        self.attempts
    }

    pub(super) fn apply_limit(&mut self) {
        if let Some(kept) = self.kept_records {
            self.allowed_start = self.allowed_start.max(self.attempts - kept);
        }
    }

    pub(super) fn saw_record(&mut self, offset: i64, attempt: i64, source: &str) {
        let known = *self.records.entry(offset).or_insert(attempt);
        assert!(
            known == attempt,
            "lost record: offset {offset} had write {known}, and has write {attempt} in {source}"
        );
    }

    /// Adds batches that must begin at `offset`; returns the offset after them.
    pub(super) fn saw_batches(&mut self, mut offset: i64, bytes: &[u8], source: &str) -> i64 {
        for batch in Batches::new(bytes) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            assert_eq!(batch.header.base_offset, offset, "offsets have a gap");
            let records = Records::decompress(&batch, u64::MAX).unwrap();
            let value = records.iter().next().unwrap().unwrap().value.unwrap();
            let attempt = i64::from_be_bytes(*value.first_chunk().unwrap());
            self.saw_record(offset, attempt, source);
            offset += 1;
        }
        offset
    }

    pub(super) fn highest_allowed_start(&self) -> i64 {
        self.allowed_start.max(self.requested_start)
    }

    /// Checks the log start of a leader. Copies up to `deleted_end` were gone before it was asked.
    pub(super) fn saw_start(&mut self, epoch: i32, start: i64, deleted_end: i64) {
        let allowed = self.highest_allowed_start();
        assert!(
            start <= allowed,
            "lost record: the log starts at {start}, but only {allowed} is allowed"
        );
        assert!(
            deleted_end <= allowed,
            "lost copy: one up to {deleted_end} is deleted, but only {allowed} is allowed"
        );
        if self.may_forget_start {
            return;
        }
        assert!(
            deleted_end <= start,
            "lost copy: one up to {deleted_end} is deleted, but the log starts at {start}"
        );
        if self.unlimited_from.is_some_and(|first| epoch >= first) {
            let first = *self.first_starts.entry(epoch).or_insert(start);
            assert!(
                start <= first.max(self.requested_start),
                "lost record: the log start has risen from {first} to {start} without a cause"
            );
        }
    }

    /// Accepts the loss of the records that the leader from an unclean election may lack.
    pub(super) fn forget_from(&mut self, offset: i64) {
        self.records.split_off(&offset);
        self.had_unclean_election = true;
    }
}
