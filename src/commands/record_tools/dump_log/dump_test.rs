//! Damaged, hostile and changing files. The protocol tests compare the output with Kafka's.

use std::fs;
use std::path::Path;

use super::batches::LogFile;
use super::decoders::{Decoder, Plain};
use super::dump_file;
use super::failure::Failure;
use super::findings::{Findings, KEPT_MAX, Kind};
use super::settings::{BATCH_BYTES_MAX, Settings};
use barnabas_log::producers::snapshot::{StoredProducer, encode_snapshot};
use barnabas_os::random::TestRng;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::Codec;

const TEXT: Decoder = Decoder::Plain {
    key: Plain::Text,
    value: Plain::Text,
};

const EVERYTHING: Settings = Settings {
    prints_records: true,
    prints_record_metadata: true,
    decoder: Some(TEXT),
    file_bytes_max: None,
    batch_bytes_max: BATCH_BYTES_MAX,
    prints_index_entries: true,
    checks_sanity_only: false,
};

fn batch(offset: i64, codec: Codec, key: &[u8], value: &[u8]) -> Vec<u8> {
    let builder = BatchBuilder::new(offset).compression(codec.into());
    let mut builder = builder.producer(7, 1, 0);
    builder.append(offset, Some(key), Some(value), &[(b"h", None)]);
    builder.build().unwrap()
}

/// The output, followed by the findings or the failure.
fn dump(path: &Path, settings: &Settings) -> String {
    let mut out = Vec::new();
    let mut findings = Findings::default();
    match dump_file(path, settings, &mut out, &mut findings) {
        Ok(()) => findings.print(&mut out).unwrap(),
        Err(failure) => out.extend(failure.to_string().into_bytes()),
    }
    String::from_utf8(out).unwrap()
}

fn damage(bytes: &[u8], random: &mut TestRng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..random.next_below(4) {
        let at = random.next_below(bytes.len());
        let length = 1 + random.next_below(8);
        let filling = [0, 0x7f, 0x80, 0xff, random.next_u64().to_be_bytes()[0]];
        let filling = filling[random.next_below(filling.len())];
        bytes
            .iter_mut()
            .skip(at)
            .take(length)
            .for_each(|byte| *byte = filling);
    }
    if random.chance_one_in(5) {
        bytes.truncate(random.next_below(bytes.len()));
    }
    bytes
}

#[test]
fn random_damage_ends_in_output_or_a_message() {
    let seed = 31;
    println!("seed {seed}");
    let random = &mut TestRng(seed);
    let codecs = [
        Codec::None,
        Codec::Gzip,
        Codec::Snappy,
        Codec::Lz4,
        Codec::Zstd,
    ];
    let batches = (0..).zip(codecs);
    let batches: Vec<_> = batches
        .map(|(at, codec)| batch(at, codec, b"\0\0\0\x01k", b"v"))
        .collect();
    let logs: [&[u8]; 3] = [
        &batches.concat(),
        include_bytes!("../../../broker/log/testdata/magic0-1.log"),
        &include_bytes!("../../../kraft/quorum/testdata/dynamic/00000000000000000000.log")[..1500],
    ];
    let producer = StoredProducer {
        producer_id: 7,
        epoch: 1,
        last_sequence: 0,
        last_offset: 4,
        offset_delta: 0,
        timestamp: 4,
        coordinator_epoch: -1,
        txn_first_offset: -1,
    };
    let position = u32::try_from(batches[0].len()).unwrap();
    let others = [
        ("0.index", [1, position].map(u32::to_be_bytes).concat()),
        (
            "0.timeindex",
            [0, 1, 1, 0, 3, 3].map(u32::to_be_bytes).concat(),
        ),
        ("0.txnindex", vec![0; 68]),
        ("0.snapshot", encode_snapshot(&[producer])),
    ];
    let directory = TempDir::in_memory();
    let decoders = [
        TEXT,
        Decoder::Metadata,
        Decoder::Offsets,
        Decoder::Transactions,
        Decoder::ShareState,
    ];
    let mut failures = 0;
    let mut records = 0;
    for _ in 0..1500 {
        let log = ("0.log", logs[random.next_below(logs.len())].to_vec());
        let files = others.iter().chain([&log]).map(|(name, bytes)| {
            let path = directory.path().join(name);
            fs::write(&path, damage(bytes, random)).unwrap();
            path
        });
        let files: Vec<_> = files.collect();
        let settings = Settings {
            decoder: Some(decoders[random.next_below(decoders.len())]),
            checks_sanity_only: random.chance_one_in(4),
            ..EVERYTHING
        };
        for file in files {
            let text = dump(&file, &settings);
            failures += usize::from(text.contains("Exception: "));
            records += usize::from(text.contains("| offset: "));
        }
    }
    assert!(failures > 500 && records > 500, "{failures} {records}");
}

#[test]
fn records_above_the_limit_are_refused_and_their_batch_is_still_described() {
    let directory = TempDir::in_memory();
    let path = directory.path().join("0.log");
    let limited = Settings {
        batch_bytes_max: 100_000,
        ..EVERYTHING
    };
    for codec in [Codec::None, Codec::Zstd] {
        fs::write(&path, batch(0, codec, b"k", &vec![b'v'; 200_000])).unwrap();
        let text = dump(&path, &limited);
        assert!(
            text.contains("isvalid: true\n") && !text.contains("payload"),
            "{text}"
        );
        assert!(
            text.ends_with("100000 bytes; --max-message-size raises this limit"),
            "{text}"
        );
        assert!(dump(&path, &EVERYTHING).ends_with("vvv\n"));
    }
}

#[test]
fn a_log_may_grow_and_shrink_while_it_is_read() {
    let directory = TempDir::in_memory();
    let path = directory.path().join("0.log");
    let [first, second] = [0, 1].map(|offset| batch(offset, Codec::None, b"k", b"v"));
    fs::write(&path, &first).unwrap();
    let mut log = LogFile::open(&path, BATCH_BYTES_MAX).unwrap();
    let end = log.batch_at(0).unwrap().unwrap().end();
    fs::write(&path, [first, second].concat()).unwrap();
    assert!(log.batch_at(end).unwrap().is_none());
    assert_eq!(log.newest_batch_at(end).unwrap().unwrap().last_offset, 1);

    let mut log = LogFile::open(&path, BATCH_BYTES_MAX).unwrap();
    fs::write(&path, b"").unwrap();
    let failure: Failure = log.batch_at(0).unwrap_err();
    assert!(failure.to_string().ends_with("shortened while it was read"));
}

#[test]
fn findings_beyond_the_limit_are_counted() {
    let mut findings = Findings::default();
    for _ in 0..KEPT_MAX + 3 {
        findings.add(Kind::Gap, Path::new("/0.log"), (1, 3));
    }
    let mut out = Vec::new();
    findings.print(&mut out).unwrap();
    assert!(out.ends_with(b"  1 is followed by 3\n  3 more are not listed\n"));
}
