//! Batches that move to another log with their offsets, by a restore or by a mirror.

use super::any_batch::{AnyBatch, AnyBatches};
use super::batch::Batch;
use super::build::BatchBuilder;
use super::checksum::crc32c;
use super::record::{Record, Records};
use crate::mirror::Fingerprint;
use barnabas_base::{LeaderEpoch, TopicId};

/// Higher offsets are refused, so that later appends cannot overflow.
pub const OFFSET_MAX: i64 = 1 << 62;
/// No cluster hands out this many producer ids.
const ISSUED_IDS: i64 = 1 << 40;
/// The records of a batch that is larger after its decompression get no fingerprints.
const DECOMPRESSED_BYTES_MAX: u64 = 24 << 20;

/// Gives batches the leader epoch of their new log and other producer ids. Returns `None` unless
/// all of them are complete and intact, and their offsets rise.
pub fn adopt(batches: &[u8], epoch: LeaderEpoch, map_id: impl Fn(i64) -> i64) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(batches.len());
    let mut end = 0;
    for batch in AnyBatches::new(batches) {
        let batch = batch.ok().filter(|it| it.check_crc().is_ok())?;
        if !(end..OFFSET_MAX).contains(&batch.last_offset()) || batch.header(end).base_offset < end
        {
            return None;
        }
        end = batch.last_offset() + 1;
        match batch {
            AnyBatch::Current(batch) => {
                let mut header = batch.header;
                header.partition_leader_epoch = epoch.0;
                if header.has_producer_id() {
                    header.producer_id = map_id(header.producer_id);
                    header.set_checksum(batch.records_bytes());
                }
                bytes.extend_from_slice(&header.to_bytes());
                bytes.extend_from_slice(batch.records_bytes());
            }
            legacy @ AnyBatch::Legacy(_) => bytes.extend_from_slice(legacy.bytes()),
        }
    }
    (bytes.len() == batches.len()).then_some(bytes)
}

/// The size of the leading batches that end below `offset`.
pub fn bytes_below(batches: &[u8], offset: i64) -> usize {
    let complete = AnyBatches::new(batches).map_while(Result::ok);
    let below = complete.take_while(|it| it.last_offset() < offset);
    below.map(|it| it.bytes().len()).sum()
}

/// A batch without records, which moves the end of a log beyond `offset`.
pub fn empty_batch(offset: i64, epoch: LeaderEpoch) -> Vec<u8> {
    let batch = BatchBuilder::new(offset).leader_epoch(epoch.0);
    batch
        .build()
        .expect("building a batch in memory never fails")
}

/// The fingerprint of the last record in the first of these batches.
pub fn last_fingerprint(batches: &[u8]) -> Option<Fingerprint> {
    fingerprint_of_last(batches, |_| true)
}

/// The fingerprint of the record at this offset, if the first of these batches has one.
pub fn fingerprint_at(batches: &[u8], offset: i64) -> Option<Fingerprint> {
    fingerprint_of_last(batches, |it| it == offset)
}

/// A fingerprint depends on nothing that compaction or a mirror changes. There is none if the batch is
/// unreadable or has an old format.
fn fingerprint_of_last(batches: &[u8], has_offset: impl Fn(i64) -> bool) -> Option<Fingerprint> {
    let batch = Batch::parse(batches).ok()?;
    let header = &batch.header;
    let offset_of = |it: &Record<'_>| header.base_offset.saturating_add(it.offset_delta.into());
    let records = Records::decompress(&batch, DECOMPRESSED_BYTES_MAX).ok()?;
    let intact = records.iter().map_while(Result::ok);
    let record = intact.filter(|it| has_offset(offset_of(it))).last()?;
    let checksum = |field: Option<&[u8]>| crc32c(field.unwrap_or_default());
    Some(Fingerprint {
        offset: offset_of(&record),
        timestamp: header.record_timestamp(record.timestamp_delta),
        checksum: (checksum(record.key).rotate_left(16) ^ checksum(record.value)).cast_signed(),
    })
}

/// Separates the producer ids of mirrored batches from those that the target hands out.
///
/// An id is combined by XOR with a key that is the same in both directions. So on the way back, a
/// producer gets its former id again, and a marker from the other site ends the transaction that
/// it has left open here. A second hop has another key, which keeps all earlier ids apart.
#[derive(Clone, Copy, Debug)]
pub struct ProducerMap {
    key: i64,
    may_yield_own_ids: bool,
}

impl ProducerMap {
    pub fn between(source: TopicId, target: TopicId, is_return: bool) -> Self {
        let both = u128::from_be_bytes(source.0.0) ^ u128::from_be_bytes(target.0.0);
        let random = i64::try_from(both >> 66).expect("62 bits fit");
        Self {
            key: random | (1 << 62),
            may_yield_own_ids: is_return,
        }
    }

    pub fn map(self, producer_id: i64) -> i64 {
        let mapped = producer_id ^ self.key;
        // Whoever may write to a mirrored topic chooses the ids in its batches, and could otherwise
        // forge a marker for a producer of this cluster.
        if mapped < ISSUED_IDS && !self.may_yield_own_ids {
            mapped | (1 << 61)
        } else {
            mapped
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::compress::{Codec, Compression};
    use barnabas_base::Uuid;

    fn topic(byte: u8) -> TopicId {
        TopicId(Uuid([byte; 16]))
    }

    fn batch(offset: i64, value: &[u8], codec: Codec) -> Vec<u8> {
        let mut batch = BatchBuilder::new(offset).compression(Compression::from(codec));
        batch = batch.producer(7, 0, 0);
        batch.append(1000, Some(b"key"), Some(b"first"), &[]);
        batch.append(2000, None, Some(value), &[]);
        batch.build().unwrap()
    }

    #[test]
    fn a_producer_gets_its_id_back_only_on_the_way_back() {
        let there = ProducerMap::between(topic(1), topic(2), false).map(7);
        let further = ProducerMap::between(topic(2), topic(0x44), false).map(there);
        assert!(there >= ISSUED_IDS && further >= ISSUED_IDS && further != there);
        assert_eq!(ProducerMap::between(topic(2), topic(1), true).map(there), 7);
        assert!(ProducerMap::between(topic(2), topic(1), false).map(there) >= ISSUED_IDS);
    }

    #[test]
    fn adopted_batches_keep_their_records_and_a_valid_checksum() {
        let sent = batch(5, b"a", Codec::Lz4);
        let adopted = adopt(&sent, LeaderEpoch(3), |id| id + 1).unwrap();
        let batch = Batch::parse(&adopted).unwrap();
        assert!(batch.check_crc().is_ok());
        assert_eq!(batch.header.partition_leader_epoch, 3);
        assert_eq!(batch.header.producer_id, 8);
        assert_eq!(last_fingerprint(&adopted), last_fingerprint(&sent));
    }

    #[test]
    fn damaged_or_disordered_batches_are_not_adopted() {
        let adopts = |bytes: &[u8]| adopt(bytes, LeaderEpoch(0), |id| id).is_some();
        let at = |offset| batch(offset, b"a", Codec::None);
        let sent = [at(5), at(7)].concat();
        assert!(adopts(&sent));
        assert!(!adopts(&sent[..sent.len() - 1]));
        assert!(!adopts(&[at(5), at(6)].concat()));
        assert!(!adopts(&at(OFFSET_MAX)));
        let mut changed = sent;
        *changed.last_mut().unwrap() ^= 1;
        assert!(!adopts(&changed));
    }

    #[test]
    fn a_fingerprint_shows_the_value_but_not_the_codec() {
        let last = |value, codec| last_fingerprint(&batch(5, value, codec)).unwrap();
        let plain = last(b"a", Codec::None);
        assert_eq!([plain.offset, plain.timestamp], [6, 2000]);
        assert_eq!(last(b"a", Codec::Gzip), plain);
        assert_ne!(last(b"b", Codec::None), plain);
    }
}
