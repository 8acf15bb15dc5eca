//! Fuzz targets for the batches of producers, and for the files of a log.

use std::fs;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::config::LogConfig;
use crate::log::Log;
use crate::producers::AppendOrigin;
use crate::read::{LookupResult, ReadRange};
use crate::recovery::{self, LogOpenOptions};
use crate::testkit::{
    append, append_marker, client_append, keyed, open_crashed, opening, single, small_segments,
    transaction, try_clean,
};
use crate::validator::{
    ValidatedBatch, ValidationContext, check_single_batch, validate_batch, validate_if_small,
    validate_in_place,
};
use barnabas_base::TopicPartition;
use barnabas_os::fuzz_target;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::{Batch, CRC_START, TimestampType};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::checksum::crc32c;
use barnabas_protocol::records::compress::Codec;
use barnabas_protocol::records::record::validate_records;

/// The time of the appends of the test kit.
const NOW: i64 = 1500;
const SMALL_BYTES: u64 = 500;
const FILES: [&str; 5] = [
    "00000000000000000000.log",
    "00000000000000000000.index",
    "00000000000000000000.timeindex",
    "00000000000000000000.txnindex",
    "leader-epoch-checkpoint",
];

/// Makes the checksums of all batches in the current format fit their content.
fn with_checksums(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let mut rest = &mut bytes[..];
    while let Ok(size) = Batch::parse_without_offset_check(rest).map(|it| it.bytes().len()) {
        let (batch, following) = rest.split_at_mut(size);
        let checksum = crc32c(&batch[CRC_START..]).to_be_bytes();
        batch[CRC_START - checksum.len()..CRC_START].copy_from_slice(&checksum);
        rest = following;
    }
    bytes
}

#[test]
fn produced_batches() {
    let seeds = [Codec::None, Codec::Snappy, Codec::Lz4].map(|codec| {
        let mut builder = BatchBuilder::new(0)
            .compression(codec.into())
            .producer(1, 0, 0);
        builder.append(NOW - 5, Some(b"key"), None, &[(b"header", Some(b"value"))]);
        single(builder, NOW, Some(b"key"), Some(&[7; 100])).to_vec()
    });
    fuzz_target::run("produced_batches", &seeds, validate);
}

/// Whatever the leader changes in a batch, consumers must be able to read the result.
fn validate(input: &[u8]) -> bool {
    let bytes = Bytes::from(with_checksums(input));
    let plain = LogConfig {
        inflated_bytes_max: 1 << 20,
        node_bytes: 4 << 20,
        ..LogConfig::default()
    };
    let rewriting = LogConfig {
        compact: true,
        compression: Some(Codec::Snappy.into()),
        timestamp_type: TimestampType::LogAppendTime,
        ..plain
    };
    let strict = LogConfig {
        max_message_bytes: 400,
        segment_bytes: 300,
        record_bytes_max: 200,
        timestamp_before_max_ms: 100,
        timestamp_after_max_ms: 100,
        compression: Some(Codec::None.into()),
        ..plain
    };
    let is_single = check_single_batch(&bytes).is_ok();
    let mut is_accepted = false;
    for config in [&plain, &rewriting, &strict] {
        let context = ValidationContext {
            config,
            origin: AppendOrigin::Client,
            partition: &TopicPartition::new("t", 0),
            now_ms: NOW,
            log_start_offset: 0,
        };
        let validated = validate_batch(&bytes, &context).ok();
        let stored = validated.map(|it| stored_bytes(&it.borrowed()));
        // The shortcuts for small batches must agree with the general check.
        if let Some(small) = validate_if_small(&bytes, &context, SMALL_BYTES) {
            assert_eq!(small.ok().map(|it| stored_bytes(&it.borrowed())), stored);
        }
        if let Some(in_place) = validate_in_place(&bytes, &context, SMALL_BYTES) {
            assert_eq!(Some(stored_bytes(&in_place)), stored);
        }
        if let Some(stored) = stored {
            let batch = Batch::parse(&stored).unwrap();
            batch.check_crc().unwrap();
            validate_records(&batch, u64::MAX, drop).unwrap();
            is_accepted = true;
        }
    }
    is_single && is_accepted
}

fn stored_bytes(batch: &ValidatedBatch<&[u8]>) -> Vec<u8> {
    [&batch.header.to_bytes()[..], batch.records].concat()
}

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        index_interval_bytes: 50,
        inflated_bytes_max: 1 << 20,
        ..small_segments()
    }
}

#[test]
fn segment_files() {
    let dir = TempDir::in_memory();
    let mut log = open_crashed(dir.path(), config());
    append(&mut log, &keyed(&[("a", Some("1")), ("b", None)]));
    append(
        &mut log,
        &single(transaction(1, 0), NOW, Some(b"a"), Some(b"2")),
    );
    append_marker(&mut log, 1, false);
    let idempotent = BatchBuilder::new(0).producer(2, 0, 0);
    append(
        &mut log,
        &single(idempotent, NOW + 1, Some(b"b"), Some(b"3")),
    );
    log.flush_now().unwrap();
    let files = FILES.map(|it| fs::read(dir.path().join(it)).unwrap_or_default());
    let files = files.each_ref().map(Vec::as_slice);
    let seeds = [
        fuzz_target::join(&files),
        include_bytes!("testdata/magic0-1.log").to_vec(),
    ];
    fuzz_target::run("segment_files", &seeds, |it| {
        use_log(it, false) & use_log(it, true)
    });
}

/// The input has the [`FILES`]. Each step may fail, since the log may be damaged.
fn use_log(input: &[u8], had_clean_shutdown: bool) -> bool {
    let dir = TempDir::in_memory();
    let contents: [_; FILES.len()] = fuzz_target::split(input);
    for (name, content) in FILES.iter().zip(contents) {
        fs::write(dir.path().join(name), with_checksums(content)).unwrap();
    }
    let options = LogOpenOptions {
        had_clean_shutdown,
        ..opening(dir.path(), config())
    };
    let Ok(mut log) = recovery::open(options, &mut |_| ()) else {
        return false;
    };
    read_around(&log);
    // The second batch does not fit the segment, so compaction gets the first one.
    for value in [&[0; 10][..], &[0; 1900]] {
        let batch = single(BatchBuilder::new(0), NOW, Some(b"a"), Some(value));
        let _ = log.append(&batch, client_append(i32::MAX));
    }
    let log = Mutex::new(log);
    let _ = try_clean(&log, None, NOW, 100);
    let mut log = log.into_inner();
    read_around(&log);
    let _ = log.truncate_to(log.log_end_offset() / 2, NOW);
    true
}

fn read_around(log: &Log) {
    let reader = log.reader();
    let end = reader.log_end_offset();
    for offset in [0, 1, 3, end / 2, end - 1] {
        if let Ok(LookupResult::Slice(slice)) = reader.locate(&ReadRange::new(offset..end, 100)) {
            let _ = slice.read();
            let _ = reader.aborted_transactions(offset, &slice);
        }
    }
    for timestamp in [0, NOW, NOW + 1] {
        let _ = reader.offset_by_time(timestamp, end);
    }
}
