//! Makes the stored leader epochs cover exactly the records of a log that was just opened.
//!
//! DeleteRecords shortens the epochs at once, but the log start offset is checkpointed later. After
//! a crash in between, the deleted records are back without their epochs. A leader would then
//! attribute them to any older epoch, and miss that a follower has other records at their offsets.

use std::ops::Range;

use crate::fault::Fault;
use crate::leader_epochs::LeaderEpochs;
use crate::log::Log;
use crate::segment::scan::{SEARCH_CHUNK_BYTES, ScanError};
use barnabas_base::LeaderEpoch;

/// Corrects the epochs of the log, and writes them unless the `stored` ones suffice.
pub(super) fn correct_epochs(log: &mut Log, stored: &[(i32, i64)]) -> Result<(), Fault> {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    let mut known = log.epochs.clone();
    known.truncate_from_end(end);
    let known = known.entries();
    let known_from = known.first().map_or(end, |(_, offset)| *offset);
    let mut epochs = read_epochs(log, log.reader().local_start().0..known_from)?;
    for (epoch, offset) in known {
        epochs.assign(LeaderEpoch(epoch), offset);
    }
    epochs.truncate_from_start(start);

    // Writing the file costs an `fsync` for each log, so it is avoided where possible. If the file
    // only lacks epochs that start in the unflushed part of the active segment, another recovery
    // would find these again.
    let unflushed = log
        .flush
        .recovery_point()
        .max(log.active_segment().base_offset);
    let is_intact = !log.epoch_file.is_outdated;
    match epochs.entries().strip_prefix(stored).filter(|_| is_intact) {
        Some([]) => {}
        Some([(_, first), ..]) if *first >= unflushed => {
            log.is_modified = true;
            log.set_epochs(epochs);
        }
        Some(_) | None => match log.store_epochs(epochs.clone()) {
            // The file is marked as outdated, so it is written before the next batch or flush.
            Err(fault) if fault.is_disk_full() => {
                let kept = stored.iter().filter(|(_, offset)| *offset < end);
                log.epoch_file.latest = kept.map(|(epoch, _)| LeaderEpoch(*epoch)).max();
                log.set_epochs(epochs);
            }
            written => written?,
        },
    }
    Ok(())
}

/// Reads the epochs of the batches at these offsets. The scan ends at a damaged batch, and at one
/// without an epoch, so that a log from before Kafka 0.11 is not read at every start.
fn read_epochs(log: &Log, offsets: Range<i64>) -> Result<LeaderEpochs, Fault> {
    let mut epochs = LeaderEpochs::default();
    if offsets.is_empty() {
        return Ok(epochs);
    }
    let segments = &log.segments;
    let above = segments.partition_point(|it| it.base_offset <= offsets.start);
    for segment in &segments[above.saturating_sub(1)..] {
        if segment.base_offset >= offsets.end || segment.size() == 0 {
            continue;
        }
        let mut scan = segment.scan_near(offsets.start, SEARCH_CHUNK_BYTES)?;
        loop {
            let header = match scan.next() {
                Ok(Some(batch)) => batch.header,
                Ok(None) => break,
                Err(ScanError::Corrupt { .. }) => None,
                Err(ScanError::Fault(fault)) => return Err(fault),
            };
            let Some(header) =
                header.filter(|it| it.partition_leader_epoch >= 0 && it.base_offset < offsets.end)
            else {
                return Ok(epochs);
            };
            let epoch = LeaderEpoch(header.partition_leader_epoch);
            epochs.assign(epoch, header.base_offset);
        }
    }
    Ok(epochs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::{batch, client_append, reopen, small_segments};
    use barnabas_os::testkit::TempDir;

    /// Found by seed 3927 of the simulated clusters.
    #[test]
    fn deleted_records_that_return_after_a_crash_have_their_epochs() {
        // The offsets are inside a batch, at the start of an epoch, and at the log end.
        for deleted_until in [5, 20, 35, 60] {
            let dir = TempDir::new();
            let mut log = reopen(dir.path(), small_segments(), false, 0);
            for epoch in [1, 1, 4, 4, 4, 7] {
                log.start_leader_epoch(LeaderEpoch(epoch), log.log_end_offset())
                    .unwrap();
                log.append(&batch(10, 60), client_append(epoch)).unwrap();
            }
            log.advance_log_start_offset(deleted_until).unwrap();
            drop(log);

            let log = reopen(dir.path(), small_segments(), true, 60);
            assert_eq!(log.log_start_offset(), 0);
            assert_eq!(log.epochs.entries(), [(1, 0), (4, 20), (7, 50)]);
        }
    }
}
