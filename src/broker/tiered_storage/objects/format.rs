//! The keys of the three objects of a segment, and the content of its manifest.
//!
//! A key is `TOPIC-TOPIC_ID/PARTITION/START_OFFSET-SEGMENT_ID.SUFFIX`. The id is new for each
//! attempt, so no object is ever overwritten.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::list::record::TopicIdPartitionEntry;
use crate::list::state::RemoteSegment;
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::names;

/// The segment file as it is.
pub const LOG: &str = "log";
pub const INDEXES: &str = "indexes";
/// Describes the segment in JSON. It is written last, so it shows that the other two are complete.
pub const MANIFEST: &str = "manifest";
pub const SUFFIXES: [&str; 3] = [LOG, INDEXES, MANIFEST];

/// The folder of the backup. That of a topic ends with its id.
pub const BACKUP_FOLDER: &str = "backup";

/// The most bytes of the name of a topic in a key. A file name has at most 255 bytes, and the id
/// alone makes it unique.
pub const NAME_BYTES_MAX: usize = 200;
/// The length of an id as text.
const ID_BYTES: usize = 22;

/// The folder with all objects of a partition.
pub fn folder(partition: &TopicIdPartitionEntry) -> String {
    format!(
        "{:.NAME_BYTES_MAX$}-{}/{}",
        partition.name, partition.id, partition.partition
    )
}

pub fn key(partition: &TopicIdPartitionEntry, segment: &RemoteSegment, suffix: &str) -> String {
    key_at(partition, segment.offsets.start, segment.id, suffix)
}

fn key_at(partition: &TopicIdPartitionEntry, start: i64, id: Uuid, suffix: &str) -> String {
    format!("{}/{start:020}-{id}.{suffix}", folder(partition))
}

pub fn keys(partition: &TopicIdPartitionEntry, segment: &RemoteSegment) -> [String; 3] {
    SUFFIXES.map(|suffix| key(partition, segment, suffix))
}

/// What the key of an object says of its segment. A long name of a topic is cut.
pub struct SegmentName {
    pub partition: TopicIdPartitionEntry,
    pub start: i64,
    pub id: Uuid,
}

/// Returns `None` unless [`key`] could have written the key.
pub fn parse_key(key: &str) -> Option<SegmentName> {
    let (topic, rest) = key.split_once('/')?;
    let (index, file) = rest.split_once('/')?;
    // Both a name and an id may contain a hyphen.
    let (name, topic_id) = topic.split_at_checked(topic.len().checked_sub(ID_BYTES)?)?;
    let (start, rest) = file.split_once('-')?;
    let (id, suffix) = rest.split_once('.')?;
    let partition = TopicIdPartitionEntry {
        name: name.strip_suffix('-')?.to_owned(),
        id: TopicId(topic_id.parse().ok()?),
        partition: index.parse().ok().filter(|it| *it >= 0)?,
    };
    let start: i64 = start.parse().ok()?;
    let id: Uuid = id.parse().ok()?;
    let is_ours = SUFFIXES.contains(&suffix)
        && names::validate_topic_name(&partition.name).is_ok()
        && key == key_at(&partition, start, id, suffix);
    is_ours.then_some(SegmentName {
        partition,
        start,
        id,
    })
}

pub(crate) fn manifest(
    cluster_id: &str,
    partition: &TopicIdPartitionEntry,
    segment: &RemoteSegment,
) -> Bytes {
    let epochs = segment.epochs.iter();
    let epochs = epochs.map(|(epoch, offset)| json!({"epoch": epoch, "start_offset": offset}));
    let manifest = json!({
        "version": 1,
        "cluster_id": cluster_id,
        "topic": partition.name,
        "topic_id": partition.id.to_string(),
        "partition": partition.partition,
        "segment_id": segment.id.to_string(),
        "start_offset": segment.offsets.start,
        "last_offset": segment.offsets.end - 1,
        "size_bytes": segment.size,
        "max_timestamp_ms": segment.max_timestamp_ms,
        "leader_epochs": epochs.collect::<Vec<_>>(),
        "has_aborted_transactions": segment.has_aborted,
        "broker_id": segment.broker.0,
        "copied_at_ms": segment.started_ms,
    });
    format!("{manifest:#}\n").into()
}

/// Returns `None` unless this is a manifest of the segment that its key names.
pub(crate) fn parse_manifest(key: &str, bytes: &[u8]) -> Option<RemoteSegment> {
    let name = parse_key(key)?;
    let fields = serde_json::from_slice::<Value>(bytes).ok()?;
    let small = |value: &Value| i32::try_from(value.as_i64()?).ok();
    let epoch = |it: &Value| Some((small(&it["epoch"])?, it["start_offset"].as_i64()?));
    let segment = RemoteSegment {
        id: fields["segment_id"].as_str()?.parse().ok()?,
        offsets: fields["start_offset"].as_i64()?
            ..fields["last_offset"].as_i64()?.checked_add(1)?,
        size: fields["size_bytes"].as_u64()?,
        max_timestamp_ms: fields["max_timestamp_ms"].as_i64()?,
        epochs: fields["leader_epochs"]
            .as_array()?
            .iter()
            .map(epoch)
            .collect::<Option<_>>()?,
        has_aborted: fields["has_aborted_transactions"].as_bool()?,
        broker: NodeId(small(&fields["broker_id"])?),
        started_ms: fields["copied_at_ms"].as_i64()?,
        origin: None,
    };
    let is_valid = fields["version"] == 1
        && (segment.id, segment.offsets.start) == (name.id, name.start)
        && !segment.offsets.is_empty();
    is_valid.then_some(segment)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::segment;

    #[test]
    fn a_manifest_gives_its_segment_back_and_a_changed_one_does_not_panic() {
        let partition = TopicIdPartitionEntry {
            name: "t".to_owned(),
            id: TopicId(Uuid([7; 16])),
            partition: 3,
        };
        let written = RemoteSegment {
            origin: None,
            ..RemoteSegment::clone(&segment(1, 10..20, &[(1, 0), (4, 15)]))
        };
        let name = key(&partition, &written, MANIFEST);
        let bytes = manifest("c", &partition, &written);
        assert_eq!(parse_manifest(&name, &bytes), Some(written.clone()));
        let other = key(&partition, &segment(2, 10..20, &[]), MANIFEST);
        assert_eq!(parse_manifest(&other, &bytes), None);
        for (at, byte) in (0..bytes.len()).flat_map(|at| [(at, b'-'), (at, b'9'), (at, 0xff)]) {
            let mut changed = bytes.to_vec();
            changed[at] = byte;
            let read = parse_manifest(&name, &changed);
            assert!(read.is_none_or(|it| it.id == written.id && it.offsets.start == 10));
        }
    }
}
