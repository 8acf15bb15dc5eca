//! Removes superseded records from one batch during compaction
//! (org.apache.kafka.common.record.MemoryRecords.filterTo).
//!
//! A batch that keeps all its records is copied unchanged. Otherwise it is rebuilt from the
//! remaining records with their offsets, timestamps and headers. Its last offset stays the same,
//! which preserves the last sequence number of the producer. A batch with tombstones, or with a
//! marker of a transaction without records, gets a delete horizon: the time when these can be
//! removed (KIP-534).

use crate::config::LogConfig;
use barnabas_protocol::records::batch::{Batch, BatchHeader, HEADER_LEN, LOG_OVERHEAD};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::Codec;
use barnabas_protocol::records::record::{
    BadRecord, RECORD_BYTES_MAX, Record, Records, validate_limited_records,
};

/// The maximum size of the decompressed records of a batch, which is also Kafka's limit.
pub(crate) const INFLATED_BYTES_MAX: u64 = i32::MAX as u64;

/// What compaction does with a batch regardless of its single records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchRetention {
    /// Whether all records are removed: their transaction was aborted, or the delete horizon of the
    /// marker has passed.
    pub(crate) discard: bool,
    /// Whether the batch is the marker of a transaction that has no other batches left.
    pub(crate) is_obsolete_marker: bool,
    /// Whether the batch header is kept even if all records are removed.
    pub(crate) retain_empty: bool,
    /// The delete horizon for tombstones and obsolete markers that do not have one yet.
    pub(crate) new_delete_horizon_ms: i64,
}

/// The bytes of a batch after compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RetainedBytes {
    /// The whole batch is removed.
    None,
    /// The batch stays unchanged.
    Whole,
    /// The bytes of the rebuilt batch.
    Rewritten(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FilteredBatch {
    pub(crate) kept: RetainedBytes,
    pub(crate) records: u64,
}

/// The largest compressed record that compaction loads. A leader may itself have compressed a
/// record of any size that `max.message.bytes` allows, and such a record must not stop compaction.
pub(super) fn record_bytes_max(config: &LogConfig) -> u64 {
    config.record_bytes_max.max(config.max_message_bytes as u64)
}

/// Returns an error if a compressed batch has a record above the limit of its topic, since
/// compaction would load that record into memory. A follower, or a leader under a higher limit, can
/// store one.
pub(super) fn check_record_sizes(batch: &Batch<'_>, bytes_max: u64) -> Result<(), BadRecord> {
    if bytes_max >= RECORD_BYTES_MAX || batch.header.codec() == Ok(Codec::None) {
        return Ok(());
    }
    validate_limited_records(batch, INFLATED_BYTES_MAX, bytes_max, drop)
}

/// Removes the records of a batch for which `is_retained` returns false. Control records are always
/// kept.
pub(crate) fn filter_batch(
    batch: &Batch<'_>,
    retention: BatchRetention,
    mut is_retained: impl FnMut(i64, &Record<'_>) -> bool,
) -> Result<FilteredBatch, BadRecord> {
    let header = &batch.header;
    if retention.discard {
        return Ok(empty_batch(header, retention));
    }
    let records = Records::decompress(batch, INFLATED_BYTES_MAX)?;
    let mut kept = records.parse_all()?;
    let count = kept.len();
    kept.retain(|record| {
        let offset = header.base_offset + i64::from(record.offset_delta);
        header.is_control() || is_retained(offset, record)
    });
    if kept.is_empty() {
        return Ok(empty_batch(header, retention));
    }
    let has_tombstones = kept.iter().any(|record| record.value.is_none());
    let needs_horizon =
        header.delete_horizon_ms().is_none() && (has_tombstones || retention.is_obsolete_marker);
    let records = kept.len() as u64;
    if kept.len() == count && !needs_horizon {
        let kept = RetainedBytes::Whole;
        return Ok(FilteredBatch { kept, records });
    }
    let horizon = if needs_horizon {
        Some(retention.new_delete_horizon_ms)
    } else {
        header.delete_horizon_ms()
    };
    let mut builder = BatchBuilder::with_header_fields_of(header, horizon)?;
    for record in kept {
        let timestamp = header.record_timestamp(record.timestamp_delta);
        builder.append_record(record.offset_delta, timestamp, &record);
    }

    // The last sequence number of a batch is computed from its last offset. That offset therefore
    // stays even if its record is removed, or the producer's next batch would look out of order.
    builder.set_last_offset_delta(header.last_offset_delta);
    let kept = RetainedBytes::Rewritten(builder.build()?);
    Ok(FilteredBatch { kept, records })
}

/// Returns a batch without records: nothing, or only the header if it is needed for the producer's
/// last sequence number or the log end offset.
pub(super) fn empty_batch(header: &BatchHeader, retention: BatchRetention) -> FilteredBatch {
    let kept = if retention.retain_empty {
        let mut empty = *header;
        empty.set_codec(Codec::None);
        empty.set_delete_horizon_bit(false);
        empty.base_timestamp = -1;
        empty.records_count = 0;
        empty.batch_length = i32::try_from(HEADER_LEN - LOG_OVERHEAD).unwrap_or(0);
        empty.set_checksum(&[]);
        RetainedBytes::Rewritten(empty.to_bytes().to_vec())
    } else {
        RetainedBytes::None
    };
    FilteredBatch { kept, records: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_protocol::records::compress::Compression;

    const PLAIN: BatchRetention = BatchRetention {
        discard: false,
        is_obsolete_marker: false,
        retain_empty: false,
        new_delete_horizon_ms: 5000,
    };

    fn sample(codec: Codec, values: &[Option<&[u8]>]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(70)
            .leader_epoch(3)
            .producer(9, 2, 11)
            .compression(Compression::from(codec));
        for (n, value) in (0_u8..).zip(values) {
            let headers: &[(&[u8], Option<&[u8]>)] =
                &[(b"h", Some(b"1")), (b"h", None), (b"\xff\xfe", Some(b"\0"))];
            builder.append(1000 + i64::from(n), Some(&[b'k', n]), *value, headers);
        }
        builder.build().unwrap()
    }

    fn kept(bytes: &[u8], retention: BatchRetention, is_retained: &[i64]) -> FilteredBatch {
        let batch = Batch::parse(bytes).unwrap();
        filter_batch(&batch, retention, |offset, _| is_retained.contains(&offset)).unwrap()
    }

    fn rewritten(filtered: FilteredBatch) -> Vec<u8> {
        match filtered.kept {
            RetainedBytes::Rewritten(bytes) => bytes,
            RetainedBytes::None | RetainedBytes::Whole => panic!("not rewritten"),
        }
    }

    #[test]
    fn a_batch_that_keeps_all_records_is_unchanged() {
        for codec in [Codec::None, Codec::Zstd] {
            let bytes = sample(codec, &[Some(b"a"), Some(b"b")]);
            let all = kept(&bytes, PLAIN, &[70, 71]);
            assert_eq!((all.kept, all.records), (RetainedBytes::Whole, 2));
        }
    }

    #[test]
    fn a_batch_with_more_records_than_it_declares_is_not_rewritten() {
        for codec in [Codec::None, Codec::Zstd] {
            let bytes = sample(codec, &[Some(b"a"), Some(b"b"), Some(b"c")]);
            let mut batch = Batch::parse(&bytes).unwrap();
            for count in [0, 2] {
                batch.header.records_count = count;
                let filtered = filter_batch(&batch, PLAIN, |offset, _| offset != 70);
                assert!(matches!(filtered, Err(BadRecord::TrailingData)), "{count}");
            }
        }
    }

    #[test]
    fn remaining_records_keep_offset_timestamp_and_headers() {
        for codec in [
            Codec::None,
            Codec::Gzip,
            Codec::Snappy,
            Codec::Lz4,
            Codec::Zstd,
        ] {
            let bytes = sample(codec, &[Some(b"a"), Some(b"b"), Some(b"c"), Some(b"d")]);
            let some = rewritten(kept(&bytes, PLAIN, &[71, 72]));
            let batch = Batch::parse(&some).unwrap();
            batch.check_crc().unwrap();
            let header = batch.header;
            assert_eq!((header.base_offset, header.last_offset()), (70, 73));
            assert_eq!((header.base_sequence, header.last_sequence()), (11, 14));
            assert_eq!(header.partition_leader_epoch, 3);
            assert_eq!(header.codec().unwrap(), codec);
            assert_eq!((header.base_timestamp, header.max_timestamp), (1001, 1002));
            let records = Records::decompress(&batch, 1 << 20).unwrap();
            let records: Vec<_> = records.iter().map(Result::unwrap).collect();
            let offsets: Vec<_> = records.iter().map(|one| one.offset_delta).collect();
            assert_eq!(offsets, [1, 2]);
            assert_eq!(records[1].headers().nth(2).unwrap().0, b"\xff\xfe");
            assert_eq!(records[1].headers_count(), 3);
        }
    }

    #[test]
    fn a_tombstone_gets_one_delete_horizon() {
        let bytes = sample(Codec::None, &[Some(b"a"), None]);
        let first = rewritten(kept(&bytes, PLAIN, &[70, 71]));
        let header = Batch::parse(&first).unwrap().header;
        assert_eq!(header.delete_horizon_ms(), Some(5000));
        assert_eq!(header.max_timestamp, 1001);
        let later = BatchRetention {
            new_delete_horizon_ms: 9000,
            ..PLAIN
        };
        assert_eq!(kept(&first, later, &[70, 71]).kept, RetainedBytes::Whole);
        let second = rewritten(kept(&first, later, &[70]));
        let batch = Batch::parse(&second).unwrap();
        assert_eq!(batch.header.delete_horizon_ms(), Some(5000));
        let records = Records::decompress(&batch, 0).unwrap();
        let record = records.iter().next().unwrap().unwrap();
        assert_eq!(batch.header.record_timestamp(record.timestamp_delta), 1000);
    }

    #[test]
    fn an_empty_batch_keeps_its_header_if_it_is_needed() {
        let bytes = sample(Codec::Lz4, &[Some(b"a"), Some(b"b")]);
        assert_eq!(kept(&bytes, PLAIN, &[]).kept, RetainedBytes::None);
        let retention = BatchRetention {
            retain_empty: true,
            discard: true,
            ..PLAIN
        };
        let empty = rewritten(kept(&bytes, retention, &[70]));
        assert_eq!(empty.len(), 61);
        let batch = Batch::parse(&empty).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header;
        assert_eq!((header.records_count, header.base_timestamp), (0, -1));
        assert_eq!((header.last_sequence(), header.last_offset()), (12, 71));
        assert_eq!(header.max_timestamp, 1001);
        assert_eq!(header.codec().unwrap(), Codec::None);
        // Compacting the empty batch again does not change it.
        assert_eq!(rewritten(kept(&empty, retention, &[])), empty);
    }

    #[test]
    fn only_a_compressed_record_can_be_too_large_for_compaction() {
        let check = |codec, limit| {
            let bytes = sample(codec, &[Some(b"small"), Some(&[0; 500])]);
            check_record_sizes(&Batch::parse(&bytes).unwrap(), limit)
        };
        let refused = check(Codec::Zstd, 500);
        assert!(matches!(refused, Err(BadRecord::TooLarge { index: 1, .. })));
        assert!(check(Codec::Zstd, 600).is_ok() && check(Codec::None, 500).is_ok());
    }
}
