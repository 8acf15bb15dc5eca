//! Tests of the validation of produced batches, with the error codes and messages of Kafka.

use std::sync::LazyLock;

use super::*;
use crate::refusal::rejected_batch;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::validate_records;

const NOW: i64 = 1_800_000_000_000;
static PARTITION: LazyLock<TopicPartition> = LazyLock::new(|| TopicPartition::new("t", 0));

fn context(config: &LogConfig) -> ValidationContext<'_> {
    ValidationContext {
        config,
        origin: AppendOrigin::Client,
        partition: &PARTITION,
        now_ms: NOW,
        log_start_offset: 5,
    }
}

fn builder() -> BatchBuilder {
    BatchBuilder::new(0)
}

fn single(timestamp: i64, key: Option<&[u8]>) -> Bytes {
    let mut builder = builder();
    builder.append(timestamp, key, Some(b"v"), &[]);
    Bytes::from(builder.build().unwrap())
}

/// Changes the header of a batch and updates the checksum.
fn with_header(bytes: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let batch = Batch::parse(bytes).unwrap();
    let mut header = batch.header;
    change(&mut header);
    header.set_checksum(batch.records_bytes());
    let mut out = header.to_bytes().to_vec();
    out.extend(batch.records_bytes());
    Bytes::from(out)
}

fn refused(bytes: &Bytes, config: &LogConfig) -> (ErrorCode, Option<i64>) {
    let rejection = validate_batch(bytes, &context(config)).unwrap_err();
    let refusal = rejected_batch(&rejection);
    assert_eq!(refusal.message, None);
    assert!(rejection.record_errors.is_empty());
    (refusal.code, rejection.log_start_offset)
}

fn default() -> LogConfig {
    LogConfig::default()
}

#[test]
fn a_request_contains_exactly_one_batch_of_magic_2() {
    let good = single(NOW, Some(b"k"));
    assert!(check_single_batch(&good).is_ok());
    let refusal = |bytes: &[u8]| {
        let rejection = check_single_batch(&Bytes::copy_from_slice(bytes)).unwrap_err();
        assert_eq!(rejection.log_start_offset, None);
        rejected_batch(&rejection)
    };
    let invalid = Refusal::from(ErrorCode::InvalidRecord);
    for bad in [&b""[..], &[1; 10], &good[..40], &good[..good.len() - 1]] {
        assert_eq!(refusal(bad), invalid);
    }
    assert_eq!(refusal(&[&good[..], &good[..]].concat()), invalid);
    let trailing = [&good[..], &good[..50]].concat();
    assert!(check_single_batch(&Bytes::from(trailing)).is_ok());
    let mut magic = good.to_vec();
    magic[16] = 1;
    assert_eq!(refusal(&magic), invalid);
    magic[16] = 3;
    let corrupt = |message: &'static str| Refusal::new(ErrorCode::CorruptMessage, message);
    assert_eq!(refusal(&magic), corrupt("Invalid magic found in record: 3"));
    let mut small = good.to_vec();
    small[11] = 10;
    let message = "Record size 10 is less than the minimum record overhead (14)";
    assert_eq!(refusal(&small), corrupt(message));
}

#[test]
fn a_bad_header_is_refused_by_the_log() {
    let good = single(NOW, Some(b"k"));
    let invalid = (ErrorCode::InvalidRecord, Some(5));
    let changes: [fn(&mut BatchHeader); 8] = [
        |header| header.base_offset = 5,
        |header| header.records_count = 0,
        |header| {
            header.records_count = -3;
            header.last_offset_delta = -4;
        },
        |header| header.records_count = 2,
        |header| {
            header.records_count = 2;
            header.last_offset_delta = 1;
        },
        |header| header.set_control(true),
        |header| header.producer_id = 4,
        |header| header.last_offset_delta = -1,
    ];
    for change in changes {
        let bad = with_header(&good, change);
        assert!(check_single_batch(&bad).is_ok(), "the log is asked");
        assert_eq!(refused(&bad, &default()), invalid);
    }
}

#[test]
fn fields_that_kafka_does_not_check_are_accepted() {
    let good = single(NOW, Some(b"k"));
    let changes: [fn(&mut BatchHeader); 4] = [
        |header| header.producer_id = -7,
        |header| header.attributes |= 0x40,
        |header| header.max_timestamp = 3,
        |header| {
            header.producer_id = 4;
            header.base_sequence = 0;
        },
    ];
    for change in changes {
        let checked = validate_batch(&with_header(&good, change), &context(&default())).unwrap();
        assert_eq!(checked.header.max_timestamp, NOW);
        let whole = [&checked.header.to_bytes()[..], &checked.records].concat();
        Batch::parse(&whole).unwrap().check_crc().unwrap();
    }
}

#[test]
fn wrong_sizes_and_checksums_are_rejected_without_log_start_offset() {
    let good = single(NOW, Some(b"k"));
    let config = LogConfig {
        max_message_bytes: good.len() - 1,
        ..default()
    };
    assert_eq!(refused(&good, &config), (ErrorCode::MessageTooLarge, None));
    let config = LogConfig {
        segment_bytes: good.len() as u64 - 1,
        ..default()
    };
    assert_eq!(
        refused(&good, &config),
        (ErrorCode::RecordListTooLarge, None)
    );
    let mut damaged = good.to_vec();
    damaged[64] ^= 4;
    let damaged = Bytes::from(damaged);
    assert_eq!(
        refused(&damaged, &default()),
        (ErrorCode::CorruptMessage, None)
    );
}

#[test]
fn a_compacted_topic_rejects_records_without_a_key() {
    let config = LogConfig {
        compact: true,
        ..default()
    };
    let mut builder = builder();
    for key in [Some(&b"k"[..]), None, Some(b""), None] {
        builder.append(NOW, key, None, &[]);
    }
    let bytes = Bytes::from(builder.build().unwrap());
    let rejection = validate_batch(&bytes, &context(&config)).unwrap_err();
    let words = "Compacted topic cannot accept message without key in topic partition t-0";
    let error = |batch_index| RecordError {
        batch_index,
        message: words.into(),
    };
    assert_eq!(rejection.record_errors, [error(1), error(3)]);
    assert_eq!(rejection.log_start_offset, Some(5));
    let summary = format!(
        "One or more records have been rejected due to 2 record errors in total, and only showing \
         the first three errors at most: [RecordError(batchIndex=1, message='{words}'), \
         RecordError(batchIndex=3, message='{words}')]"
    );
    let refusal = Refusal::new(ErrorCode::InvalidRecord, summary);
    assert_eq!(rejected_batch(&rejection), refusal);
}

fn timestamp_error(bytes: &Bytes, config: &LogConfig) -> String {
    let rejection = validate_batch(bytes, &context(config)).unwrap_err();
    let message = "One or more records have been rejected due to invalid timestamp";
    let refusal = Refusal::new(ErrorCode::InvalidTimestamp, message);
    assert_eq!(rejected_batch(&rejection), refusal);
    rejection.record_errors[0].message.clone()
}

#[test]
fn timestamps_outside_the_allowed_range_are_rejected() {
    let hour = 3_600_000;
    assert!(validate_batch(&single(NOW + hour, None), &context(&default())).is_ok());
    assert_eq!(
        timestamp_error(&single(NOW + hour + 1, None), &default()),
        format!(
            "Timestamp {} of message with offset 0 is out of range. The timestamp should be \
             within [{}, {}]",
            NOW + hour + 1,
            NOW.wrapping_sub(i64::MAX),
            NOW + hour
        )
    );
    let config = LogConfig {
        timestamp_before_max_ms: 1000,
        ..default()
    };
    assert!(validate_batch(&single(NOW - 1000, None), &context(&config)).is_ok());
    assert!(validate_batch(&single(-1, None), &context(&config)).is_ok());
    timestamp_error(&single(NOW - 1001, None), &config);
    timestamp_error(&single(-2, None), &config);
    timestamp_error(&single(i64::MIN, None), &config);
    timestamp_error(&single(i64::MAX, None), &default());
}

#[test]
fn producers_cannot_set_the_log_append_time() {
    let flagged = with_header(&single(NOW, Some(b"k")), |header| {
        header.set_timestamp_type(TimestampType::LogAppendTime);
    });
    let checked = validate_batch(&flagged, &context(&default())).unwrap();
    assert_eq!(checked.header.timestamp_type(), TimestampType::CreateTime);
    assert_eq!(checked.log_append_time_ms, -1);
    let config = LogConfig {
        timestamp_type: TimestampType::LogAppendTime,
        ..default()
    };
    assert_eq!(
        timestamp_error(&flagged, &config),
        format!(
            "Invalid timestamp type in message DefaultRecord(offset=0, timestamp={NOW}, key=1 \
             bytes, value=1 bytes). Producer should not set timestamp type to LogAppendTime."
        )
    );
    let checked = validate_batch(&single(3, None), &context(&config)).unwrap();
    assert_eq!(checked.header.record_timestamp(0), NOW);
    assert_eq!(checked.log_append_time_ms, NOW);
}

fn packed(codec: Codec, count: usize) -> Bytes {
    let mut builder = builder().compression(Compression::from(codec));
    for n in 0..count {
        builder.append(NOW - 1000 + n as i64, Some(b"k"), Some(&[7; 300]), &[]);
    }
    Bytes::from(builder.build().unwrap())
}

#[test]
fn unreadable_records_are_rejected() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let good = packed(codec, 4);
        let checked = validate_batch(&good, &context(&default())).unwrap();
        assert_eq!(checked.records.as_ptr(), good[HEADER_LEN..].as_ptr());
        let batch = Batch::parse(&good).unwrap();
        let mut header = batch.header;
        let cut = &batch.records_bytes()[..batch.records_bytes().len() - 6];
        header.batch_length -= 6;
        header.set_checksum(cut);
        let cut = Bytes::from([&header.to_bytes()[..], cut].concat());
        let unknown = (ErrorCode::UnknownServerError, Some(5));
        assert_eq!(refused(&cut, &default()), unknown, "{codec:?}");
        let no_codec = with_header(&good, |header| header.attributes |= 7);
        assert_eq!(refused(&no_codec, &default()), unknown);
    }
    let fewer = with_header(&packed(Codec::Lz4, 4), |header| {
        header.records_count = 3;
        header.last_offset_delta = 2;
    });
    let invalid = (ErrorCode::InvalidRecord, Some(5));
    assert_eq!(refused(&fewer, &default()), invalid);
}

#[test]
fn a_compressed_batch_with_wrong_offsets_is_renumbered() {
    let first = single(NOW, Some(b"k"));
    let batch = Batch::parse(&first).unwrap();
    let records = Records::decompress(&batch, 1000).unwrap();
    let record = records.iter().next().unwrap().unwrap();
    for (codec, deltas) in [(Codec::None, [0, 2]), (Codec::Gzip, [0, 1])] {
        let mut builder = builder().compression(Compression::from(codec));
        builder.append_record(0, NOW, &record);
        builder.append_record(2, NOW, &record);
        builder.set_last_offset_delta(1);
        let bytes = Bytes::from(builder.build().unwrap());
        let checked = validate_batch(&bytes, &context(&default())).unwrap();
        let whole = [&checked.header.to_bytes()[..], &checked.records].concat();
        let mut seen = Vec::new();
        let batch = Batch::parse(&whole).unwrap();
        validate_records(&batch, 1000, |shape| seen.push(shape.offset_delta)).unwrap();
        assert_eq!(seen, deltas);
        assert_eq!(batch.header.codec(), Ok(codec));
        assert_eq!(batch.header.last_offset_delta, 1);
    }
}

#[test]
fn large_decompressed_batches_are_rejected_if_they_are_loaded_into_memory() {
    let mut builder = builder().compression(Compression::from(Codec::Zstd));
    builder.append(NOW, Some(b"k"), Some(&vec![0; 2_000_000]), &[]);
    let bytes = Bytes::from(builder.build().unwrap());
    let plain = LogConfig {
        inflated_bytes_max: 1_000_000,
        ..default()
    };
    assert!(validate_batch(&bytes, &context(&plain)).is_ok());
    let compacted = LogConfig {
        compact: true,
        ..plain
    };
    let packed_anew = LogConfig {
        compression: Some(Compression::from(Codec::Gzip)),
        ..plain
    };
    for config in [compacted, packed_anew] {
        assert_eq!(
            refused(&bytes, &config),
            (ErrorCode::MessageTooLarge, Some(5))
        );
    }
}

#[test]
fn a_small_node_loads_what_the_topic_allows_and_all_records_of_a_coordinator() {
    let mut builder = builder().compression(Compression::from(Codec::Zstd));
    builder.append(NOW, Some(b"k"), Some(&vec![0; 2_000_000]), &[]);
    let bytes = Bytes::from(builder.build().unwrap());
    for (node_mb, max_message_mb, origin, is_valid) in [
        (20, 1, AppendOrigin::Client, false),
        (20, 3, AppendOrigin::Client, true),
        (10, 3, AppendOrigin::Client, false),
        (10, 1, AppendOrigin::Coordinator, true),
    ] {
        let config = LogConfig {
            compact: true,
            node_bytes: node_mb * 1_000_000,
            max_message_bytes: max_message_mb * 1_000_000,
            ..default()
        };
        let context = ValidationContext {
            origin,
            ..context(&config)
        };
        assert_eq!(
            validate_batch(&bytes, &context).is_ok(),
            is_valid,
            "{node_mb} {max_message_mb}"
        );
    }
}

#[test]
fn batches_are_recompressed_with_the_codec_of_the_topic() {
    let config = |codec| LogConfig {
        compression: Some(Compression::from(codec)),
        ..default()
    };
    let all = [
        Codec::None,
        Codec::Gzip,
        Codec::Snappy,
        Codec::Lz4,
        Codec::Zstd,
    ];
    for from in all {
        for to in all {
            let sent = with_header(&packed(from, 9), |header| {
                header.producer_id = 8;
                header.producer_epoch = 2;
                header.base_sequence = 40;
                header.set_transactional(true);
            });
            let checked = validate_batch(&sent, &context(&config(to))).unwrap();
            let whole = [&checked.header.to_bytes()[..], &checked.records].concat();
            let batch = Batch::parse(&whole).unwrap();
            batch.check_crc().unwrap();
            validate_records(&batch, 1 << 20, |_| ()).unwrap();
            let header = batch.header;
            assert_eq!(header.codec(), Ok(to));
            assert_eq!((header.records_count, header.last_sequence()), (9, 48));
            assert_eq!(header.max_timestamp, NOW - 992);
            assert!(header.is_transactional());
        }
    }
    let tight = LogConfig {
        max_message_bytes: 400,
        ..config(Codec::None)
    };
    let too_large = (ErrorCode::MessageTooLarge, None);
    assert_eq!(refused(&packed(Codec::Zstd, 9), &tight), too_large);
}

#[test]
fn a_coordinators_marker_passes_on_a_compacted_topic() {
    let record = ControlRecord::EndTransaction {
        committed: true,
        coordinator_epoch: 1,
    };
    let mut builder = builder().producer(1, 0, -1).transactional().control();
    builder.append(1, Some(&record.key()), Some(&record.value()), &[]);
    let bytes = Bytes::from(builder.build().unwrap());
    let config = LogConfig {
        compact: true,
        compression: Some(Compression::from(Codec::Gzip)),
        ..default()
    };
    let rules = ValidationContext {
        origin: AppendOrigin::Coordinator,
        ..context(&config)
    };
    let checked = validate_batch(&bytes, &rules).unwrap();
    assert_eq!(checked.header.codec(), Ok(Codec::None));
    assert!(checked.header.is_control());
}
