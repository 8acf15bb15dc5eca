//! The records of `__remote_log_metadata` in any order, and bytes that are no such records.

use super::record::{
    COPY_FINISHED, COPY_STARTED, DELETE_FINISHED, DELETE_STARTED, IF_UNFINISHED, IF_UNUSED_SINCE,
    ListRecord, PARTITION_FINISHED, PARTITION_MARKED, RemoteLogSegmentIdEntry,
    RemoteLogSegmentMetadataUpdateRecord, RemotePartitionDeleteMetadataRecord,
    TopicIdPartitionEntry,
};
use super::snapshot;
use super::state::ListState;
use crate::testkit::segment;
use barnabas_base::{TopicId, Uuid};
use barnabas_os::random::TestRng;
use barnabas_protocol::records::build::BatchBuilder;

fn name() -> TopicIdPartitionEntry {
    TopicIdPartitionEntry {
        name: "orders".into(),
        id: TopicId(Uuid([7; 16])),
        partition: 3,
    }
}

fn started(number: u8) -> ListRecord {
    let start = 10 * i64::from(number);
    ListRecord::Segment(
        segment(number, start..start + 10, &[(2, 0)]).to_record(&name(), COPY_STARTED),
    )
}

fn update(number: u8, state: i8, is_conditional: bool) -> ListRecord {
    ListRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry {
            topic_id_partition: name(),
            id: Uuid([number; 16]),
        },
        custom_metadata: is_conditional.then(|| IF_UNFINISHED.into()),
        remote_log_segment_state: state,
        ..Default::default()
    })
}

fn deletion(remote_partition_delete_state: i8) -> ListRecord {
    ListRecord::PartitionDelete(RemotePartitionDeleteMetadataRecord {
        topic_id_partition: name(),
        remote_partition_delete_state,
        ..Default::default()
    })
}

fn batch(base_offset: i64, values: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut batch = BatchBuilder::new(base_offset).leader_epoch(4);
    values
        .into_iter()
        .for_each(|it| batch.append(0, None, Some(&it), &[]));
    batch.build().unwrap()
}

fn state_after(records: &[ListRecord]) -> ListState {
    let mut state = ListState::default();
    assert_eq!(
        state.apply_batches(&batch(0, records.iter().map(ListRecord::encode))),
        Ok(0)
    );
    state
}

/// The segments that are being copied, finished and being deleted, and `deleted_below`.
fn counts(records: &[ListRecord]) -> ([usize; 3], i64) {
    let it = &state_after(records).partitions[&name().key()];
    (
        [it.copying.len(), it.finished.len(), it.deleting.len()],
        it.deleted_below,
    )
}

#[test]
fn of_a_copy_that_finishes_and_is_given_up_the_first_record_wins() {
    let finish = update(1, COPY_FINISHED, false);
    let give_up = update(1, DELETE_STARTED, true);
    assert_eq!(
        counts(&[started(1), finish.clone(), give_up.clone()]),
        ([0, 1, 0], 0)
    );
    assert_eq!(counts(&[started(1), give_up, finish]), ([0, 0, 1], 0));
}

#[test]
fn a_switch_off_that_arrives_after_a_replica_has_relied_on_a_copy_has_no_effect() {
    let finish = update(1, COPY_FINISHED, false);
    let mut switch_off = update(1, DELETE_STARTED, false);
    if let ListRecord::Update(it) = &mut switch_off {
        it.custom_metadata = Some([IF_UNUSED_SINCE, &0_i64.to_be_bytes()].concat().into());
    }
    for (later, finished) in [([&finish, &switch_off], 1), ([&switch_off, &finish], 0)] {
        let mut state = state_after(&[started(1), finish.clone()]);
        (2..)
            .zip(later)
            .for_each(|(offset, it)| state.apply(it, offset));
        assert_eq!(state.partitions[&name().key()].finished.len(), finished);
    }
}

#[test]
fn a_segment_is_forgotten_only_after_its_deletion_has_begun() {
    let mut records = vec![started(1), update(1, COPY_FINISHED, false), started(1)];
    records.push(update(1, DELETE_FINISHED, false));
    assert_eq!(counts(&records), ([0, 1, 0], 0));
    records.extend([DELETE_STARTED, DELETE_FINISHED, COPY_FINISHED].map(|it| update(1, it, false)));
    assert_eq!(counts(&records), ([0, 0, 0], 20));
    records.push(deletion(PARTITION_FINISHED));
    assert_eq!(state_after(&records).partitions.len(), 1);
    records.extend([PARTITION_MARKED, PARTITION_FINISHED].map(deletion));
    assert!(state_after(&records).partitions.is_empty());
}

#[test]
fn a_name_that_would_lead_out_of_its_folder_is_ignored() {
    let outside = TopicIdPartitionEntry {
        name: "../barnabas".into(),
        ..name()
    };
    let record = segment(1, 0..1, &[]).to_record(&outside, COPY_STARTED);
    assert!(
        state_after(&[ListRecord::Segment(record)])
            .partitions
            .is_empty()
    );
}

#[test]
fn any_records_give_a_state_that_a_snapshot_restores() {
    let topic = TopicId(Uuid::ONE);
    for seed in 0..300 {
        let mut rng = TestRng(seed);
        let mut state = ListState::default();
        for offset in 0..40 {
            let number = u8::try_from(rng.next_below(5)).unwrap();
            let mut value = match rng.next_below(12) {
                0..4 => started(number),
                4 => deletion(number.cast_signed()),
                _ => update(
                    number,
                    rng.next_below(5).try_into().unwrap(),
                    rng.chance_one_in(2),
                ),
            }
            .encode();
            if rng.chance_one_in(3) {
                let at = rng.next_below(value.len());
                value[at] = rng.next_u64().to_be_bytes()[0];
            }
            state.apply_batches(&batch(offset, [value])).unwrap();
        }
        assert_eq!((state.next_offset, state.last_epoch), (40, Some(4)));
        let mut stored = snapshot::encode(&state, topic);
        assert_eq!(snapshot::decode(&stored, topic), Some(state), "seed {seed}");
        assert_eq!(snapshot::decode(&stored, name().id), None);
        let at = rng.next_below(stored.len());
        stored[at] ^= 1;
        assert_eq!(snapshot::decode(&stored, topic), None);
    }
}
