//! The fuzz target for the objects of a store, and for the list of its segments.

use std::sync::Arc;

use crate::cover::Cover;
use crate::indexes::{self, StoredChunk, StoredIndexes};
use crate::list::record::{COPY_FINISHED, COPY_STARTED, ListRecord, TopicIdPartitionEntry};
use crate::list::state::{ListState, RemoteSegment};
use crate::objects::{self, LOG};
use crate::owner::Owner;
use crate::testkit::segment;
use barnabas_base::{TopicId, Uuid};
use barnabas_log::leader_epochs::LeaderEpochs;
use barnabas_log::producers::snapshot::encode_snapshot;
use barnabas_os::fuzz_target;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::checksum::crc32c;

fn partition() -> TopicIdPartitionEntry {
    TopicIdPartitionEntry {
        name: "t".into(),
        id: TopicId(Uuid::ONE),
        partition: 0,
    }
}

fn first_segment() -> Arc<RemoteSegment> {
    segment(1, 0..10, &[(2, 0), (3, 5)])
}

#[test]
fn store_objects() {
    let segment = first_segment();
    let key = objects::key(&partition(), &segment, LOG);
    let manifest = objects::manifest("cluster", &partition(), &segment);
    let sealed = indexes::seal(&StoredIndexes {
        segment_id: segment.id,
        end_offset: segment.offsets.end,
        chunks: vec![StoredChunk {
            end_offset: segment.offsets.end,
            end_position: segment.size.cast_signed(),
            ..StoredChunk::default()
        }],
        producer_snapshot: encode_snapshot(&[]).into(),
        ..StoredIndexes::default()
    });
    let (indexes, _checksum) = sealed.split_last_chunk::<4>().unwrap();
    let owner = format!(
        r#"{{"cluster_id":"c","store_id":"{}","mark":null}}"#,
        segment.id
    );
    let records = [COPY_STARTED, COPY_FINISHED];
    let records =
        records.map(|it| ListRecord::Segment(segment.to_record(&partition(), it)).encode());
    let seeds = [
        fuzz_target::join(&[&manifest, key.as_bytes()]),
        indexes.to_vec(),
        owner.into_bytes(),
        fuzz_target::join(&[&records[0], &records[1]]),
    ];
    fuzz_target::run("store_objects", &seeds, read_object);
}

/// Reads the input as each kind of object. A manifest is followed by its key.
fn read_object(input: &[u8]) -> bool {
    let [manifest, key] = fuzz_target::split(input);
    let listed = objects::parse_manifest(&String::from_utf8_lossy(key), manifest).map(Arc::new);
    find_cover(listed.iter());
    let is_owner = Owner::parse(input).is_some();
    listed.is_some() | is_owner | read_indexes(input) | read_list(input)
}

fn read_indexes(input: &[u8]) -> bool {
    let sealed = [input, &crc32c(input).to_be_bytes()].concat();
    let segment = first_segment();
    let decoded = indexes::decode(&sealed, segment.id, &segment.offsets, segment.size);
    let Ok((indexes, mut history)) = decoded else {
        return false;
    };
    for chunk in segment
        .offsets
        .clone()
        .filter_map(|it| indexes.chunk_at(it))
    {
        assert!(indexes.bounds(chunk, segment.offsets.start).bytes.end <= segment.size);
    }
    history.forget_producers();
    LeaderEpochs::load(history.epochs);
    true
}

fn read_list(input: &[u8]) -> bool {
    let mut batch = BatchBuilder::new(0);
    for value in fuzz_target::split::<6>(input) {
        batch.append(0, None, Some(value), &[]);
    }
    let mut state = ListState::default();
    state.apply_batches(&batch.build().unwrap()).unwrap();
    for partition in state.partitions.values() {
        find_cover(partition.all());
    }
    !state.partitions.is_empty()
}

fn find_cover<'a>(segments: impl Iterator<Item = &'a Arc<RemoteSegment>>) {
    let epochs = LeaderEpochs::load([(2, 0), (3, 5), (7, 20)]);
    let cover = Cover::new(segments.map(|it| (it, false)), epochs.into(), 0);
    assert!(
        cover
            .pieces
            .is_sorted_by(|a, b| a.offsets.end <= b.offsets.start)
    );
    cover.first_hole(0..100);
}
