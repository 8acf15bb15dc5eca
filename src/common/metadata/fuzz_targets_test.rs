//! The fuzz target for the records of the metadata log, which nodes read from disks and from each other.

use crate::image::MetadataImage;
use crate::record::{Record, RecordType};
use crate::testkit::{CLEAN_LOG, decode_hex};
use crate::version::MetadataVersion;
use barnabas_os::fuzz_target;

/// The records of one input.
const RECORDS: usize = 12;

#[test]
fn metadata_records() {
    let mut values = Vec::from_iter(CLEAN_LOG.lines().map(decode_hex));
    values.extend(include_str!("testdata/records.txt").lines().map(sample));
    let values = Vec::from_iter(values.iter().map(Vec::as_slice));
    let seeds = Vec::from_iter(values.chunks(RECORDS).map(fuzz_target::join));
    fuzz_target::run("metadata_records", &seeds, replay);
}

/// A line has a name, the type and the version of a record, and its body.
fn sample(line: &str) -> Vec<u8> {
    let words = Vec::from_iter(line.split(' '));
    let head = [1, words[1].parse().unwrap(), words[2].parse().unwrap()];
    [&head[..], &decode_hex(words[3])].concat()
}

/// A record must stay readable at every metadata.version at which a controller may write it.
fn read(value: &[u8]) -> Option<Record> {
    let (record, version) = Record::decode_with_version(value).ok()?;
    assert!(RecordType::of(value).unwrap().is_known());
    record.body().content(version);
    for level in [
        MetadataVersion::OLDEST,
        MetadataVersion::DIRECTORIES,
        MetadataVersion::NEWEST,
    ] {
        let written = record.clone().without_newer_fields(level).encode(level);
        assert_eq!(Record::decode(&written).unwrap().kind(), record.kind());
    }
    Some(record)
}

fn replay(input: &[u8]) -> bool {
    let values: [_; RECORDS] = fuzz_target::split(input);
    let records = Vec::from_iter(values.into_iter().filter_map(read));
    let mut image = MetadataImage::default();
    for record in &records {
        // An image must not be used after an error.
        let mut next = image.clone();
        if next.replay(record).is_ok() {
            image = next;
        }
    }
    let version = image.features.metadata_version();
    for record in image.records() {
        Record::decode(&record.encode(version)).unwrap();
    }
    !records.is_empty()
}
