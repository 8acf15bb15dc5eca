//! The hash of a topic, which changes when its partitions or their racks do. It equals that of
//! Kafka 4.1 (`Utils.computeTopicHash`).

use std::sync::Arc;

use twox_hash::XxHash3_64;

use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Topic;

/// The first byte of the hashed data, which identifies the version of the hash format.
const TOPIC_HASH_MAGIC_BYTE: u8 = 0;

/// The hash of those topics that exist; zero if there are none. The names must be ascending.
pub(crate) fn topics_hash<'a>(
    names: impl Iterator<Item = &'a Arc<str>>,
    image: &MetadataImage,
) -> i64 {
    let topics = names.filter_map(|name| image.topics.topic_by_name(name));
    let hashes = topics.flat_map(|topic| topic_hash(topic, image).to_le_bytes());
    let all: Vec<u8> = hashes.collect();
    if all.is_empty() {
        0
    } else {
        XxHash3_64::oneshot(&all).cast_signed()
    }
}

pub(crate) fn topic_hash(topic: &Topic, image: &MetadataImage) -> u64 {
    let mut out = vec![TOPIC_HASH_MAGIC_BYTE];
    // Each half of the id is hashed as a little-endian number, so its bytes are reversed.
    let (high, low) = topic.id.0.0.split_at(8);
    out.extend(high.iter().rev());
    out.extend(low.iter().rev());
    append_string(&mut out, &topic.name);
    append_count(&mut out, topic.partitions.len());
    for (index, partition) in topic.partitions.values().enumerate() {
        append_count(&mut out, index);
        let registrations = partition.replicas.iter();
        let registrations = registrations.filter_map(|id| image.brokers.registration(*id));
        let mut racks: Vec<_> = registrations.filter_map(|b| b.rack.as_deref()).collect();
        racks.sort_unstable();
        for rack in racks {
            append_count(&mut out, rack.encode_utf16().count());
            append_string(&mut out, rack);
        }
    }
    XxHash3_64::oneshot(&out)
}

/// Appends a string in the format of Kafka's hash library: its UTF-16 units and then their number.
fn append_string(out: &mut Vec<u8>, text: &str) {
    out.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    append_count(out, text.encode_utf16().count());
}

fn append_count(out: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("names and partition counts fit in 32 bits");
    out.extend(count.to_le_bytes());
}
