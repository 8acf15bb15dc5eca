//! Which batches of a mirror a leader takes, and how it bridges the gaps between them.

use super::*;
use crate::testkit::leader;
use barnabas_log::config::LogConfig;
use barnabas_log::producers::TransactionVerification;
use barnabas_log::testkit::{batch, coordinator_append, producer_batch, read_batches};
use barnabas_metadata::image::brokers::Brokers;
use barnabas_os::testkit::TempDir;

const FIRST_EPOCH: LeaderEpoch = LeaderEpoch(1);

/// Begins the next leader epoch with a link, and returns an append for it. A link with a fork is
/// the reversal of an earlier one.
fn link(partition: &Partition, state: LinkState, fork: Option<i64>) -> Append {
    let generation = if fork.is_some() { 2 } else { 1 };
    let link = Link {
        state,
        generation,
        first_epoch: FIRST_EPOCH,
        first_partitions: 1,
        ..Link::default()
    };
    let fork = fork.map(|offset| Fork {
        partition: 0,
        epoch: FIRST_EPOCH,
        offset,
    });
    let forks = BTreeMap::from_iter(fork.map(|it| (0, vec![it])));
    let mut role = LeaderAndIsr::clone(&partition.leader_and_isr());
    role.leader_epoch.0 += 1;
    role.mirror = Some(Arc::new(MirrorConfig { link, forks }));
    let applied = partition.set_leader_and_isr(role, &Brokers::default());
    applied.unwrap();
    Append {
        generation,
        state,
        ..Append::default()
    }
}

/// Batches of three records each.
fn batches_at(base_offsets: &[i64]) -> Bytes {
    let batch = batch(3, 10);
    let at = |offset: &i64| [&offset.to_be_bytes()[..], &batch[8..]].concat();
    Vec::from_iter(base_offsets.iter().flat_map(at)).into()
}

fn base_offsets(partition: &Partition) -> Vec<i64> {
    read_batches(partition.reader()).into_keys().collect()
}

async fn produce(partition: &Arc<Partition>) -> bool {
    let appended = partition.append(batch(3, 10), TransactionVerification::NotRequired, true);
    appended.await.is_ok()
}

#[tokio::test]
async fn a_partition_with_records_of_its_own_takes_no_copies_and_can_be_promoted() {
    let dir = TempDir::in_memory();
    let partition = leader(&dir, LogConfig::default());
    assert!(produce(&partition).await);
    let append = link(&partition, LinkState::Copying, None);
    let copied = partition.append_mirrored(&append, batches_at(&[3])).await;
    assert!(matches!(copied, Err(MirrorFault::OwnRecords)));
    assert!(!produce(&partition).await);
    let role = partition.leader_and_isr();
    assert!(partition.mirror_admits(&role, AppendOrigin::Coordinator));

    let stop = link(&partition, LinkState::Stopped, None);
    partition
        .append_mirrored(&stop, Bytes::new())
        .await
        .unwrap();
    link(&partition, LinkState::Promoted, None);
    assert!(produce(&partition).await);
    assert_eq!(base_offsets(&partition), [0, 3]);
}

#[tokio::test]
async fn a_leader_takes_only_the_batches_that_continue_its_log() {
    let dir = TempDir::in_memory();
    let partition = leader(&dir, LogConfig::default());
    let append = link(&partition, LinkState::Copying, None);
    let copy = async |after, offsets: &[i64]| {
        let append = Append {
            after,
            ..append.clone()
        };
        partition
            .append_mirrored(&append, batches_at(offsets))
            .await
    };
    copy(0, &[0]).await.unwrap();
    // The first batch is sent a second time.
    copy(0, &[0, 3]).await.unwrap();
    // An earlier leader had more.
    copy(7, &[7]).await.unwrap();
    assert!(matches!(copy(0, &[5]).await, Err(MirrorFault::Overlap(6))));
    assert!(matches!(copy(6, &[9, 6]).await, Err(MirrorFault::Corrupt)));
    copy(6, &[10]).await.unwrap();
    let role = partition.leader_and_isr();
    assert!(!partition.mirror_admits(&role, AppendOrigin::Coordinator));

    link(&partition, LinkState::Stopped, None);
    assert!(matches!(copy(13, &[13]).await, Err(MirrorFault::OtherLink)));
    assert_eq!(base_offsets(&partition), [0, 3, 10]);
}

#[tokio::test]
async fn the_epoch_of_a_reversed_link_begins_with_a_batch_at_the_fork() {
    for (first_copy, expected) in [(3, &[0, 3, 20][..]), (10, &[0, 3, 10, 20])] {
        let dir = TempDir::in_memory();
        let partition = leader(&dir, LogConfig::default());
        assert!(produce(&partition).await);
        let append = link(&partition, LinkState::Copying, Some(3));
        for offset in [first_copy, 20] {
            let copied = partition.append_mirrored(&append, batches_at(&[offset]));
            assert_eq!(copied.await.unwrap(), FIRST_EPOCH);
        }
        assert_eq!(base_offsets(&partition), expected);
    }
}

#[tokio::test]
async fn the_log_end_follows_a_source_that_has_deleted_all_its_records() {
    let dir = TempDir::in_memory();
    let partition = leader(&dir, LogConfig::default());
    let append = Append {
        log_start: 50,
        ..link(&partition, LinkState::Copying, None)
    };
    for _ in 0..2 {
        let copied = partition.append_mirrored(&append, Bytes::new());
        copied.await.unwrap();
        assert_eq!(base_offsets(&partition), [49]);
    }
    assert_eq!(partition.high_watermark(), 50);
}

#[test]
fn a_new_leader_dates_an_open_transaction_by_the_segment_before_it() {
    const WINDOW_MS: i64 = 3_600_000;
    for (has_earlier_segment, age_ms, is_recent) in [
        (true, 0, true),
        (true, 2 * WINDOW_MS, false),
        // Only the beginning of the link is known, which was long ago.
        (false, 0, false),
    ] {
        let dir = TempDir::in_memory();
        let partition = leader(&dir, LogConfig::default());
        link(&partition, LinkState::Copying, None);
        let role = partition.leader_and_isr();
        let now_ms = clock::wall_ms() + age_ms;
        let mut times = partition.with_log(|log| {
            log.append(&batch(1, 10), coordinator_append(1)).unwrap();
            if has_earlier_segment {
                log.roll(1, 0).unwrap();
            }
            let open = producer_batch(7).transactional().records(1);
            log.append(&open, coordinator_append(1)).unwrap();
            partition.first_copy_times(log, &role, now_ms)
        });
        let recent_from = times.note_append(2, now_ms, WINDOW_MS);
        assert_eq!(
            recent_from <= 1,
            is_recent,
            "{has_earlier_segment} {age_ms}"
        );
    }
}
