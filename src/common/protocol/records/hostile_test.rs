//! Randomly corrupted batches must be refused or parsed, but never cause a panic.

use super::batch::BatchHeader;
use super::batch::{Batch, Batches, LOG_OVERHEAD};
use super::build::BatchBuilder;
use super::compress::{Codec, Compression};
use super::control::ControlRecord;
use super::legacy::LegacyBatch;
use super::legacy::samples::{Head, message, wrapper};
use super::record::{Records, validate_records};
use barnabas_os::random::TestRng;

fn sample(codec: Codec) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0).compression(Compression::from(codec));
    for n in 0..20i64 {
        let value = [b'v'; 100];
        builder.append(n, Some(b"key"), Some(&value), &[(b"h", Some(b"1"))]);
    }
    builder.build().unwrap()
}

#[test]
fn damaged_batches_are_refused_or_read() {
    let seed = 0x5eed_0001;
    println!("seed {seed:#x}");
    let mut rng = TestRng(seed);
    for codec in Codec::ALL {
        let good = sample(codec);
        for _ in 0..4000 {
            let mut bytes = good.clone();
            for _ in 0..=rng.next_below(4) {
                let at = LOG_OVERHEAD + rng.next_below(bytes.len() - LOG_OVERHEAD);
                bytes[at] = rng.next_u64().to_le_bytes()[0];
            }
            if rng.next_below(4) == 0 {
                bytes.truncate(rng.next_below(bytes.len()));
            }
            let Ok(batch) = Batch::parse(&bytes) else {
                continue;
            };
            let _ = batch.check_crc();
            let walked = validate_records(&batch, 1 << 20, |_| ());
            if let Ok(records) = Records::decompress(&batch, 1 << 20) {
                let read: Result<Vec<_>, _> = records.iter().collect();
                if walked.is_ok() {
                    for record in read.unwrap() {
                        let count = usize::try_from(record.headers_count()).unwrap();
                        assert_eq!(record.headers().count(), count);
                    }
                }
            }
        }
    }
}

#[test]
fn damaged_messages_are_refused_or_read() {
    let seed = 0x5eed_0003;
    println!("seed {seed:#x}");
    let mut rng = TestRng(seed);
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4] {
        for magic in [0, 1] {
            let inner = |offset| {
                message(
                    Head {
                        offset,
                        magic,
                        attributes: 0,
                        timestamp: 5,
                    },
                    Some(b"key"),
                    Some(&[b'v'; 90]),
                )
            };
            let good = if codec == Codec::None {
                inner(7)
            } else {
                wrapper((9, magic), codec, &[inner(0), inner(1), inner(9)].concat())
            };
            for _ in 0..2000 {
                let mut bytes = good.clone();
                for _ in 0..=rng.next_below(3) {
                    let at = rng.next_below(bytes.len());
                    bytes[at] = rng.next_u64().to_le_bytes()[0];
                }
                let Ok(batch) = LegacyBatch::parse(&bytes) else {
                    continue;
                };
                let walked = batch.visit_messages(1 << 20, |_, _| ());
                let Ok(messages) = batch.messages(1 << 20) else {
                    assert!(walked.is_err());
                    continue;
                };
                let read: Result<Vec<_>, _> = messages.iter().collect();
                assert_eq!(walked.is_ok(), read.is_ok());
                for message in read.unwrap_or_default() {
                    let value = message.value();
                    assert!(
                        value.is_err()
                            || value.ok().flatten().is_some() == message.has_value().unwrap()
                    );
                    let _ = message.key();
                }
            }
        }
    }
}

#[test]
fn random_bytes_are_refused_or_read() {
    let seed = 0x5eed_0002;
    println!("seed {seed:#x}");
    let mut rng = TestRng(seed);
    for _ in 0..20_000 {
        let len = rng.next_below(120);
        let mut bytes: Vec<u8> = (0..len).map(|_| rng.next_u64().to_le_bytes()[0]).collect();
        if len > 16 {
            bytes[16] = 2;
            bytes[8..11].fill(0);
        }
        let _ = BatchHeader::parse(&bytes);
        Batches::new(&bytes).for_each(drop);
        let key = [0, 0, 0, bytes.first().copied().unwrap_or(0) % 8];
        let _ = ControlRecord::read(&key, &bytes);
    }
}
