//! Builds a batch of *dead letters*: the records that a share group writes to its dead-letter topic
//! for the offsets that it has given up on. Each has Kafka's headers, and also the key and value of
//! the original record if the group wants them and they can be read. No letter is written for the
//! offset of a transaction marker.

use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;

use barnabas_base::TopicPartition;
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::Compression;
use barnabas_protocol::records::record::Records;

/// Offsets that have the same delivery count and cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadRange {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_count: i16,
    pub cause: Cause,
}

/// Why a record is not delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected,
    DeliveryLimit,
}

/// The dead letters that are left to write.
#[derive(Clone, Debug)]
pub(super) struct Letters {
    pub(super) source: TopicPartition,
    pub(super) group: Arc<str>,
    /// The offsets that get a letter, in ascending order.
    pub(super) ranges: Arc<[DeadRange]>,
    /// Whether the letters contain keys and values.
    pub(super) has_copies: bool,
    /// The letters for all lower offsets have been written.
    pub(super) next_offset: i64,
}

/// What the dead-letter topic demands of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchRules {
    pub(super) bytes_max: usize,
    /// The codec with which the topic stores batches.
    pub(super) compression: Option<Compression>,
    pub(super) is_compacted: bool,
}

/// A batch with the next letters. It is empty if all their offsets belong to transaction markers.
#[derive(Debug)]
pub(super) struct LetterBatch {
    pub(super) bytes: Bytes,
    pub(super) count: u64,
    /// The offset after the last original.
    pub(super) next_offset: i64,
}

/// Batches from the source partition, beginning at or before the offset of the next letter.
#[derive(Clone, Copy)]
pub(super) struct Originals<'a> {
    pub(super) batches: &'a [u8],
    pub(super) inflated_bytes_max: u64,
}

/// A batch is at most this large unless it has a single record.
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// An upper bound for the bytes of a record without its key, value, topic and group.
const RECORD_OVERHEAD: usize = 300;

impl Letters {
    /// The offsets that are left, each with its range.
    pub(super) fn offsets(&self) -> impl Iterator<Item = (i64, &DeadRange)> {
        self.ranges.iter().flat_map(|range| {
            let offsets = range.first_offset.max(self.next_offset)..=range.last_offset;
            offsets.map(move |offset| (offset, range))
        })
    }

    /// Builds the next batch, which covers at least one offset and ends at the latest where
    /// `originals` end. It exceeds the size limit only if a single letter does so even without a
    /// key and a value.
    pub(super) fn first_batch(
        &self,
        originals: Originals<'_>,
        rules: BatchRules,
        now_ms: i64,
    ) -> LetterBatch {
        let mut builder = Builder {
            letters: self,
            offsets: self.offsets().peekable(),
            batch: BatchBuilder::new(0),
            rules,
            now_ms,
            count: 0,
            next_offset: self.next_offset,
        };
        builder.copy(originals);
        if originals.batches.is_empty() && !self.has_copies {
            builder.add_bare_letters(i64::MAX);
        } else if builder.next_offset == self.next_offset {
            // The original of this letter cannot be read. Write only this one without a key and
            // value, because the original of the next one may be readable.
            builder.add([None, None]);
        }
        let bytes = builder.batch.build();
        LetterBatch {
            bytes: bytes
                .expect("building a batch in memory never fails")
                .into(),
            count: builder.count,
            next_offset: builder.next_offset,
        }
    }
}

impl BatchRules {
    /// Compresses a batch if it needs that, and returns whether it fits.
    fn make_fit(&self, batch: &mut BatchBuilder) -> bool {
        if batch.size() <= self.bytes_max {
            return true;
        }
        let Some(compression) = self.compression else {
            return false;
        };
        *batch = std::mem::replace(batch, BatchBuilder::new(0)).compression(compression);
        batch
            .clone()
            .build()
            .is_ok_and(|it| it.len() <= self.bytes_max)
    }
}

/// Fills one batch with letters, while it walks through the offsets and the originals in step.
struct Builder<'a, I: Iterator> {
    letters: &'a Letters,
    offsets: Peekable<I>,
    batch: BatchBuilder,
    rules: BatchRules,
    now_ms: i64,
    count: u64,
    next_offset: i64,
}

/// The key and the value of a letter.
type Content<'a> = [Option<&'a [u8]>; 2];

// These methods return `None` once the batch is full or has all letters, so that `?` ends the work.
impl<'a, I: Iterator<Item = (i64, &'a DeadRange)>> Builder<'a, I> {
    /// Adds the letters for the offsets that `originals` cover. A letter gets no key and value if
    /// the group wants none, or if its original is missing or corrupt.
    fn copy(&mut self, originals: Originals<'_>) -> Option<()> {
        let limit = originals.inflated_bytes_max;
        for batch in AnyBatches::new(originals.batches).map_while(Result::ok) {
            if self.offsets.peek()?.0 > batch.last_offset() {
                continue;
            }
            match &batch {
                _ if batch.check_crc().is_err() => {}
                AnyBatch::Current(it) if it.header.is_control() => {
                    self.skip(it.header.base_offset)?
                }
                _ if !self.letters.has_copies => {}
                AnyBatch::Current(it) => {
                    let records = Records::decompress(it, limit).ok();
                    for record in records
                        .iter()
                        .flat_map(|it| it.iter().map_while(Result::ok))
                    {
                        let offset = it
                            .header
                            .base_offset
                            .saturating_add(record.offset_delta.into());
                        self.add_original(offset, [record.key, record.value])?;
                    }
                }
                AnyBatch::Legacy(it) => {
                    let messages = it.messages(limit).ok();
                    for message in messages
                        .iter()
                        .flat_map(|it| it.iter().map_while(Result::ok))
                    {
                        if let (Ok(key), Ok(value)) = (message.key(), message.value()) {
                            self.add_original(message.offset, [key, value])?;
                        }
                    }
                }
            }
            self.add_bare_letters(batch.last_offset())?;
        }
        Some(())
    }

    /// Adds the letters before a transaction marker, and passes over the marker's own offset.
    fn skip(&mut self, marker_offset: i64) -> Option<()> {
        self.add_bare_letters(marker_offset.saturating_sub(1))?;
        if self.offsets.next_if(|it| it.0 == marker_offset).is_some() {
            self.next_offset = marker_offset.saturating_add(1);
        }
        Some(())
    }

    /// Adds the letters up to an original record. The record itself gets one only if its offset is
    /// among the dead ones.
    fn add_original(&mut self, offset: i64, content: Content<'_>) -> Option<()> {
        // Compaction may have removed the records before this one.
        self.add_bare_letters(offset.saturating_sub(1))?;
        if self.offsets.peek()?.0 == offset {
            self.add(content)
        } else {
            Some(())
        }
    }

    /// Adds letters without a key and a value for the remaining offsets up to `last_offset`.
    fn add_bare_letters(&mut self, last_offset: i64) -> Option<()> {
        while self.offsets.peek()?.0 <= last_offset {
            self.add([None, None])?;
        }
        Some(())
    }

    /// Adds the letter for the next offset, unless the batch is full.
    fn add(&mut self, content: Content<'_>) -> Option<()> {
        let Letters { source, group, .. } = self.letters;
        let content_bytes: usize = content.iter().flatten().map(|it| it.len()).sum();
        // The topic and the group count twice, because they may be in the key as well as in the
        // headers.
        let bytes = content_bytes + 2 * (source.topic.len() + group.len()) + RECORD_OVERHEAD;
        if self.count > 0 && self.batch.size() + bytes > self.rules.bytes_max.min(BATCH_BYTES) {
            return None;
        }
        let (offset, range) = self.offsets.next()?;
        let message = match range.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let [partition, offset_text, count] =
            [source.partition.into(), offset, range.delivery_count.into()].map(|it| it.to_string());
        let headers = [
            ("__dlq.errors.topic", &*source.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset_text),
            ("__dlq.errors.group", group),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ]
        .map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        // A compacted topic refuses a record without a key, and treats one without a value as a
        // tombstone. There such letters get a unique key and an empty value instead.
        let own_key = self
            .rules
            .is_compacted
            .then(|| format!("{group}:{source}:{offset}"));
        let append = |batch: &mut BatchBuilder, [key, value]: Content<'_>| {
            let stand_in = own_key.as_ref().map(String::as_bytes);
            let value = value.or_else(|| stand_in.map(|_| &[][..]));
            batch.append(self.now_ms, key.or(stand_in), value, &headers);
        };
        if self.count > 0 {
            append(&mut self.batch, content);
        } else {
            // A later letter that does not fit starts the next batch, so only the first one can be
            // too large. It is then tried without its value, and finally without its key too.
            for content in [content, [content[0], None], [None, None]] {
                self.batch = BatchBuilder::new(0);
                append(&mut self.batch, content);
                if self.rules.make_fit(&mut self.batch) {
                    break;
                }
            }
        }
        self.count += 1;
        self.next_offset = offset.saturating_add(1);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_protocol::records::batch::Batch;
    use barnabas_protocol::records::compress::Codec;
    use barnabas_protocol::records::legacy::samples::{Head, message, wrapper};

    fn letters(ranges: &[(i64, i64)]) -> Letters {
        let range = |&(first_offset, last_offset): &(i64, i64)| DeadRange {
            first_offset,
            last_offset,
            delivery_count: 3,
            cause: Cause::DeliveryLimit,
        };
        Letters {
            source: TopicPartition::new("jobs", 7),
            group: "g".into(),
            ranges: ranges.iter().map(range).collect(),
            has_copies: true,
            next_offset: 0,
        }
    }

    fn originals(batches: &[u8]) -> Originals<'_> {
        Originals {
            batches,
            inflated_bytes_max: 1 << 20,
        }
    }

    fn rules(bytes_max: usize) -> BatchRules {
        BatchRules {
            bytes_max,
            compression: None,
            is_compacted: false,
        }
    }

    /// A compressed batch whose records have values of these lengths, at these offsets.
    fn stored(records: &[(i32, usize)]) -> Vec<u8> {
        let mut batch = BatchBuilder::new(0).compression(Codec::Lz4.into());
        for (offset, length) in records {
            batch.append_at_offset_delta(*offset, 1, Some(b"k"), Some(&vec![7; *length]));
        }
        batch.build().unwrap()
    }

    /// The batches for all letters, as the offsets in their headers and the lengths of their
    /// values.
    fn all_batches(
        mut letters: Letters,
        log: &[u8],
        bytes_max: usize,
    ) -> Vec<Vec<(i64, Option<usize>)>> {
        let originals = originals(log);
        let mut batches = Vec::new();
        while letters.offsets().next().is_some() {
            let built = letters.first_batch(originals, rules(bytes_max), 5);
            assert!(built.bytes.len() <= bytes_max);
            letters.next_offset = built.next_offset;
            let records = Records::decompress(&Batch::parse(&built.bytes).unwrap(), 0).unwrap();
            let records = records.iter().map(Result::unwrap).map(|record| {
                let offset = record.headers().nth(2).unwrap().1.unwrap();
                let offset = str::from_utf8(offset).unwrap().parse().unwrap();
                (offset, record.value.map(<[u8]>::len))
            });
            batches.push(records.collect());
        }
        batches
    }

    #[test]
    fn a_letter_has_the_headers_of_kafka() {
        let built = letters(&[(12, 12)]).first_batch(originals(&[]), rules(1000), 5);
        let records = Records::decompress(&Batch::parse(&built.bytes).unwrap(), 0).unwrap();
        let record = records.iter().next().unwrap().unwrap();
        let text = |bytes| str::from_utf8(bytes).unwrap();
        let headers = record.headers();
        let headers =
            headers.map(|(name, value)| format!("{}={}", text(name), text(value.unwrap())));
        assert_eq!(
            headers
                .collect::<Vec<_>>()
                .join(" ")
                .replace("__dlq.errors.", ""),
            "topic=jobs partition=7 offset=12 group=g delivery.count=3 \
             message=Offset delivery count exceeded the threshold."
        );
        assert_eq!((record.key, record.value), (None, None));
    }

    #[test]
    fn only_the_dead_offsets_are_copied_and_missing_originals_leave_bare_letters() {
        let log = stored(&[(0, 1), (1, 2), (3, 4), (4, 5), (5, 6)]);
        let batches = all_batches(letters(&[(1, 3), (5, 6)]), &log, 10_000);
        let copied = vec![(1, Some(2)), (2, None), (3, Some(4)), (5, Some(6))];
        assert_eq!(batches, [copied, vec![(6, None)]]);
    }

    #[test]
    fn large_originals_get_batches_of_their_own_and_too_large_ones_are_left_out() {
        let log = stored(&[(0, 600), (1, 600), (2, 990), (3, 5000), (4, 1)]);
        let batches = all_batches(letters(&[(0, 4)]), &log, 1000);
        let expected = [
            vec![(0, Some(600))],
            vec![(1, Some(600))],
            vec![(2, None)],
            vec![(3, None), (4, Some(1))],
        ];
        assert_eq!(batches, expected);
    }

    #[test]
    fn a_damaged_batch_leaves_bare_letters() {
        let mut log = stored(&[(0, 9), (1, 9)]);
        *log.last_mut().unwrap() ^= 1;
        let batches = all_batches(letters(&[(0, 1)]), &log, 10_000);
        assert_eq!(batches, [[(0, None), (1, None)]]);
    }

    #[test]
    fn originals_in_the_formats_before_kafka_0_11_are_copied() {
        let stored = |magic, offset, length| {
            let head = Head {
                offset,
                magic,
                attributes: 0,
                timestamp: 1,
            };
            message(head, Some(b"k"), Some(&vec![7; length]))
        };
        // In format 1, the offsets within a wrapper are relative.
        let wrapped = [stored(1, 0, 2), stored(1, 1, 3), stored(1, 2, 4)].concat();
        let log = [stored(0, 9, 1), wrapper((12, 1), Codec::Gzip, &wrapped)].concat();
        let batches = all_batches(letters(&[(9, 9), (11, 12)]), &log, 10_000);
        assert_eq!(batches, [[(9, Some(1)), (11, Some(3)), (12, Some(4))]]);
    }

    #[test]
    fn letters_without_copies_share_a_batch_with_or_without_their_originals() {
        for log in [stored(&[(0, 9), (1, 9), (2, 9), (3, 9)]), Vec::new()] {
            let mut letters = letters(&[(0, 1), (3, 3)]);
            letters.has_copies = false;
            let batches = all_batches(letters, &log, 10_000);
            assert_eq!(batches, [[(0, None), (1, None), (3, None)]]);
        }
    }
}
