//! Appending several batches as the leader. Consecutive batches share one write call, and get the
//! same results and files as if each had its own.

use super::fault::Fault;
use super::log::{AppendContext, AppendError, Log, LogAppendInfo};
use super::producers::AppendDecision;
use super::record_ages;
use super::validator::ValidatedBatch;
use barnabas_protocol::records::batch::BatchHeader;

type BorrowedBatch<'a> = ValidatedBatch<&'a [u8]>;

impl Log {
    /// Appends batches in their order. The results end with a fault that takes the log offline or
    /// hits an idempotent producer, or with the first error if `stops_at_error`. The batches after
    /// it are not appended.
    pub fn append_all(
        &mut self,
        batches: &[BorrowedBatch<'_>],
        context: AppendContext,
        stops_at_error: bool,
    ) -> Vec<Result<LogAppendInfo, AppendError>> {
        let mut results = Vec::with_capacity(batches.len());
        let mut may_share = true;

        // After a failed write, the later batches of an idempotent producer must not be tried. If
        // the log does not know the producer yet, it would accept the next one with any sequence
        // number, and could then never store the batch that has failed.
        let is_final = |(result, batch): (&Result<_, AppendError>, &BorrowedBatch<'_>)| match result
        {
            Err(AppendError::Fault(fault)) if !fault.is_transient() => true,
            Err(AppendError::Fault(_)) if batch.header.has_producer_id() => true,
            other => stops_at_error && other.is_err(),
        };
        while let rest @ [first, ..] = &batches[results.len()..]
            && !results
                .iter()
                .zip(batches)
                .next_back()
                .is_some_and(is_final)
        {
            match may_share.then(|| self.write_together(rest, context, &mut results)) {
                Some(Ok(true)) => {}
                Some(Ok(false)) | None => results.push(self.append_validated(*first, context)),
                // The shared write has failed, and has left the log unchanged. The first batches
                // may still fit on a nearly full disk, so all are now tried one by one, in their
                // order.
                Some(Err(fault)) if fault.is_transient() => may_share = false,
                Some(Err(fault)) => results.push(Err(fault.into())),
            }
        }
        results
    }

    /// Writes the leading batches that are valid here and need no new segment, leader epoch or
    /// change of a transaction. Returns whether there were any.
    fn write_together(
        &mut self,
        batches: &[BorrowedBatch<'_>],
        context: AppendContext,
        results: &mut Vec<Result<LogAppendInfo, AppendError>>,
    ) -> Result<bool, Fault> {
        // A single batch gains nothing here, and the first batch of a leader epoch needs the
        // preparation that `append_validated` does.
        if batches.len() == 1 || self.epochs.latest() != Some(context.leader_epoch) {
            return Ok(false);
        }
        let config = self.config();
        let batches = &batches[..batches.len().min(self.batches_for_one_write())];
        let mut placed: Vec<BorrowedBatch<'_>> = Vec::with_capacity(batches.len());
        let mut size = 0;
        let mut end = self.log_end_offset();
        for batch in batches {
            let batch = context.place(*batch, end);
            let previous = placed.last().map(|it| &it.header);
            if !self.is_plain(&batch.header, previous, context)
                || self.should_roll(&batch.header, size, &config, context.now_ms)?
            {
                break;
            }
            size += batch.header.size() as u64;
            end = batch.header.next_offset();
            placed.push(batch);
        }
        if placed.is_empty() {
            return Ok(false);
        }
        let heads: Vec<_> = placed.iter().map(|it| it.header.to_bytes()).collect();
        let mut pieces = Vec::with_capacity(2 * placed.len());
        for (head, batch) in heads.iter().zip(&placed) {
            pieces.extend([&head[..], batch.records]);
        }
        record_ages::note_append(&self.partition, context.leader_epoch, self.log_end_offset());
        self.is_modified = true;
        self.active_state.had_appends = true;
        self.active_segment().write_at_end(&pieces)?;
        for batch in &placed {
            self.add_written_batch(&batch.header, None, &config)?;
            results.push(Ok(self.append_info(batch, false)));
        }
        Ok(true)
    }

    /// Whether a batch is certain to be accepted after `previous`, which is not written yet.
    fn is_plain(
        &self,
        header: &BatchHeader,
        previous: Option<&BatchHeader>,
        context: AppendContext,
    ) -> bool {
        if header.is_control() || header.is_transactional() {
            return false;
        }

        // The producer state changes only after the write. So the first batch can be checked
        // against it, but each later one only against the batch before it.
        match previous {
            None if header.has_producer_id() => {
                let checked =
                    self.producers
                        .check_batch(header, context.origin, context.verification);
                checked == Ok(AppendDecision::Append)
                    && (self.takeover.is_none() || self.producers.contains(header.producer_id))
            }
            Some(previous) if header.has_producer_id() => {
                self.producers.accepts_after(previous, header)
            }
            None | Some(_) => true,
        }
    }

    /// The most batches that may be written before the log looks at its indexes again.
    pub(super) fn batches_for_one_write(&self) -> usize {
        let segment = self.active_segment();

        // `should_roll` lets an empty segment take a batch of any size and age, and would say so
        // for each batch of a shared write. So the first batch of a segment is written alone. After
        // that, each batch can add an entry to both indexes.
        if !self.is_prepared() || segment.size() == 0 {
            return 0;
        }
        // The last entry of the time index is reserved.
        let time_entries = segment.time_index.free_entries().saturating_sub(1);
        segment.offset_index.free_entries().min(time_entries)
    }
}

#[cfg(test)]
#[path = "pipelined_batches_test.rs"]
mod tests;
