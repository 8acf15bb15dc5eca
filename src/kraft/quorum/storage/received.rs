//! Checks record batches from another node before they are appended to the metadata log.

use std::ops::RangeInclusive;

use super::control::INFLATE_MAX;
use barnabas_protocol::records::batch::{Batch, Batches};
use barnabas_protocol::records::record::Records;

/// Returns the whole batches at the start of `bytes`, and the rest. The batches must be intact and
/// continue a log that ends at `offset`, with ascending leader epochs out of `epochs`.
pub(crate) fn check_batches(
    bytes: &[u8],
    mut offset: i64,
    mut epochs: RangeInclusive<i32>,
) -> Result<(Vec<Batch<'_>>, &[u8]), &'static str> {
    let mut checked = Vec::new();
    let mut batches = Batches::new(bytes);
    for batch in &mut batches {
        let batch = batch.map_err(|_| "a batch does not have message format 2")?;
        batch.check_crc().map_err(|_| "a batch checksum is wrong")?;
        let header = &batch.header;
        if header.base_offset != offset || offset < 0 {
            return Err("a batch does not begin at the end of the previous one");
        }
        if !epochs.contains(&header.partition_leader_epoch) {
            return Err("the leader epoch of a batch is out of order");
        }
        let count = count_records(&batch).filter(|count| *count > 0);
        if count != Some(header.next_offset() - offset) {
            return Err("the records of a batch do not match its header");
        }
        offset = header.next_offset();
        epochs = header.partition_leader_epoch..=*epochs.end();
        checked.push(batch);
    }
    Ok((checked, batches.remaining()))
}

fn count_records(batch: &Batch<'_>) -> Option<i64> {
    let records = Records::decompress(batch, INFLATE_MAX).ok()?;
    records
        .iter()
        .try_fold(0, |count, record| record.ok().map(|_| count + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::batches;
    use barnabas_protocol::records::build::BatchBuilder;

    #[test]
    fn batches_must_continue_the_log_in_ascending_epochs_up_to_that_of_the_leader() {
        let count = |start, epochs| {
            let bytes = batches(start, epochs);
            check_batches(&bytes, 5, 2..=4).ok().map(|it| it.0.len())
        };
        assert_eq!(count(5, &[2, 2, 4]), Some(3));
        assert_eq!(count(4, &[2]), None);
        assert_eq!(count(6, &[2]), None);
        assert_eq!(count(5, &[1]), None);
        assert_eq!(count(5, &[5]), None);
        assert_eq!(count(5, &[3, 2]), None);
    }

    #[test]
    fn a_batch_must_have_a_record_for_each_of_its_offsets() {
        let mut batch = BatchBuilder::new(0).leader_epoch(1);
        batch.append(0, None, Some(b"value"), &[]);
        batch.set_last_offset_delta(1);
        let bytes = batch.build().unwrap();
        assert_eq!(
            check_batches(&bytes, 0, 1..=1).err(),
            Some("the records of a batch do not match its header")
        );
    }
}
