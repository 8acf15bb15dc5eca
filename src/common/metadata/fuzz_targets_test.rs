//! The fuzz target for the records of the metadata log, which nodes read from disks and from each other.

use crate::image::MetadataImage;
use crate::record::Record;
use crate::testkit::{CLEAN_LOG, decode_hex};
use barnabas_os::fuzz_target;

/// The records of one input.
const RECORDS: usize = 12;

#[test]
fn metadata_records() {
    let values = Vec::from_iter(CLEAN_LOG.lines().map(decode_hex));
    let values = Vec::from_iter(values.iter().map(Vec::as_slice));
    let seeds = Vec::from_iter(values.chunks(RECORDS).map(fuzz_target::join));
    fuzz_target::run("metadata_records", &seeds, replay);
}

fn replay(input: &[u8]) -> bool {
    let values: [_; RECORDS] = fuzz_target::split(input);
    let records = Vec::from_iter(values.iter().filter_map(|it| Record::decode(it).ok()));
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
