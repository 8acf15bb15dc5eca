//! The fuzz target for the objects of a store, and for the list of its segments.

use std::sync::Arc;

use serde_json::json;

use crate::cover::Cover;
use crate::indexes::{self, StoredChunk, StoredIndexes};
use crate::list::record::{
    COPY_FINISHED, COPY_STARTED, DELETE_FINISHED, DELETE_STARTED, ListRecord,
    RemoteLogSegmentMetadataUpdateRecord, RemotePartitionDeleteMetadataRecord,
    TopicIdPartitionEntry,
};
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
    let id = segment.id.to_string();
    let token = json!({"list_id": id, "offset": 1, "id": id, "written_at_ms": 2});
    let other = json!({
        "mark": token,
        "brokers": {"1": [1, 2, 3]},
        "since_ms": 3,
        "has_returned": false,
        "follows_another": false,
    });
    let owner = json!({"cluster_id": "c", "store_id": id, "mark": token, "other": other});
    let records = life_of(&segment).map(|it| it.encode());
    let seeds = [
        fuzz_target::join(&[&manifest, key.as_bytes()]),
        indexes.to_vec(),
        owner.to_string().into_bytes(),
        fuzz_target::join(&records.each_ref().map(Vec::as_slice)),
    ];
    fuzz_target::run("store_objects", &seeds, read_object);
}

/// The records from the copy of a segment to the deletion of its topic.
fn life_of(segment: &RemoteSegment) -> [ListRecord; 5] {
    let started = segment.to_record(&partition(), COPY_STARTED);
    let update = |state| {
        ListRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: started.remote_log_segment_id.clone(),
            remote_log_segment_state: state,
            ..RemoteLogSegmentMetadataUpdateRecord::default()
        })
    };
    [
        ListRecord::Segment(started.clone()),
        update(COPY_FINISHED),
        update(DELETE_STARTED),
        update(DELETE_FINISHED),
        ListRecord::PartitionDelete(RemotePartitionDeleteMetadataRecord {
            topic_id_partition: partition(),
            ..RemotePartitionDeleteMetadataRecord::default()
        }),
    ]
}

/// Reads the input as each kind of object. A manifest is followed by its key.
fn read_object(input: &[u8]) -> bool {
    let [manifest, key] = fuzz_target::split(input);
    let listed = objects::parse_manifest(&String::from_utf8_lossy(key), manifest).map(Arc::new);
    find_cover(listed.iter());
    listed.is_some() | read_owner(input) | read_indexes(input) | read_list(input)
}

/// A broker that renews the record must not change what it says.
fn read_owner(input: &[u8]) -> bool {
    let Some(owner) = Owner::parse(input) else {
        return false;
    };
    let written = Owner::parse(owner.to_json().as_bytes()).unwrap();
    assert_eq!(written.clusters, owner.clusters);
    assert!(written.tokens().eq(owner.tokens()));
    true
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
        // `tiered adopt` lists a segment again with these records.
        for segment in partition.all() {
            let origin = segment
                .origin
                .unwrap_or_else(|| first_segment().origin.unwrap());
            let mut adopted = ListState::default();
            for record in segment.adoption(&partition.partition, origin) {
                adopted.apply(&ListRecord::decode(&record.encode()).unwrap(), 0);
            }
            assert!(
                adopted
                    .partitions
                    .values()
                    .any(|it| it.finished.contains_key(&segment.id))
            );
        }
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
