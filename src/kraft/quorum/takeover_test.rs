//! Tests of voters that number their batches differently, as on the directories of Apache Kafka.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::record::Record;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batch;

use super::quorum_test::option_record;
use super::repair::copy::MetadataCopy;
use super::rpc::wire::{AppendBatchesRequest, EntryPosition};
use super::settings::Settings;
use super::storage::control;
use super::storage::members::static_members;
use super::storage::open::{self, PARTITION_DIR};
use super::storage::segment::file_name;
use super::storage::snapshot::{self, SnapshotContent, SnapshotHeader, SnapshotId};
use super::storage::state_files::{
    ElectionState, LogStart, LogStartFile, QuorumState, QuorumStateFormat,
};
use super::storage::stored_voters::StoredVoters;
use super::voters_test::{LocalTransport, append_option, first_append, read_log, second_batch};

/// The batches of a log from offset 0 on, each with its records.
#[derive(Clone, Default)]
struct History(Vec<(Vec<u8>, Vec<Record>)>);

impl History {
    /// Adds a batch that sets an option several times.
    fn push(&mut self, epoch: i32, option: &str, count: usize) {
        let records = vec![option_record(option, 1); count];
        let mut batch = control::metadata_batch(&records, MetadataVersion::NEWEST, 0);
        control::set_offset_and_epoch(&mut batch, self.end_of(self.0.len()).end_offset, epoch);
        self.0.push((batch, records));
    }

    /// The end of the first `count` batches.
    fn end_of(&self, count: usize) -> SnapshotId {
        let Some((last, _)) = self.0[..count].last() else {
            return SnapshotId::default();
        };
        let header = Batch::parse(last).unwrap().header;
        SnapshotId {
            end_offset: header.next_offset(),
            epoch: header.partition_leader_epoch,
        }
    }

    fn bytes(&self, batches: Range<usize>) -> Vec<u8> {
        let batches = self.0[batches].iter();
        batches.flat_map(|(bytes, _)| bytes).copied().collect()
    }

    /// Writes the files of Apache Kafka, with a snapshot of some batches and without the `deleted`
    /// ones.
    fn write(&self, data_dir: &Path, deleted: usize, in_snapshot: usize) {
        let dir = data_dir.join(PARTITION_DIR);
        let voters = [1, 2, 3].map(NodeId);
        Disk.create_dir_all(&dir).unwrap();
        let segment = dir.join(file_name(self.end_of(deleted).end_offset, "log"));
        Disk.write_atomically(&segment, &self.bytes(deleted..self.0.len()))
            .unwrap();
        if in_snapshot > 0 {
            let header = SnapshotHeader {
                last_timestamp: 0,
                voters: SnapshotContent::default().voter_info(&voters),
                metadata_version: MetadataVersion::NEWEST,
            };
            let records = self.0[..in_snapshot]
                .iter()
                .flat_map(|(_, records)| records);
            let records: Vec<Record> = records.cloned().collect();
            snapshot::write(Disk, &dir, self.end_of(in_snapshot), &header, &records, 0).unwrap();
        }
        let state = QuorumState {
            election: ElectionState::in_epoch(9),
            format: QuorumStateFormat::Static(voters.to_vec()),
        };
        state.write(Disk, &dir).unwrap();
    }
}

/// Writes three copies of one log, and returns how many of its batches are committed. Two copies
/// have these. The third may be shorter, and may end with batches of a leader that has committed
/// nothing.
fn write_copies(dir: &Path, random: &mut TestRng) -> usize {
    let mut whole = History::default();
    for (number, epoch) in [[1; 8], [3; 8], [5; 8]].concat().into_iter().enumerate() {
        whole.push(epoch, &format!("option-{number}"), 1 + random.next_below(4));
    }
    let committed = 17 + random.next_below(6);
    let lagging = random.next_below(3);
    for (at, id) in ["1", "2", "3"].into_iter().enumerate() {
        let count = if at == lagging {
            1 + random.next_below(committed)
        } else {
            committed + random.next_below(3)
        };
        let mut copy = History(whole.0[..count].to_vec());
        let epoch = copy.end_of(count).epoch;
        if epoch < 5 {
            (0..random.next_below(30)).for_each(|_| copy.push(epoch + 1, "lost", 1));
        }
        let in_snapshot = random.next_below(count.min(committed) + 1);
        let deleted = [0, random.next_below(in_snapshot + 1), in_snapshot][random.next_below(3)];
        copy.write(&dir.join(id), deleted, in_snapshot);
    }
    committed
}

/// Commits a record, and checks that every running voter then has the committed options and no
/// others.
async fn check_voters(voters: &LocalTransport, committed: usize) -> i32 {
    let (quorum, leader, epoch) = voters.wait_for_leader().await;
    append_option(&quorum, epoch, 0).await;
    let end = *quorum.high_watermark().borrow();
    let running = voters.running.lock().clone();
    for (id, voter) in running {
        let mut images = voter.image();
        let reached = images.wait_for(|it| it.end_offset >= end);
        let reached = clock::timeout(Duration::from_secs(60), reached).await;
        let image = reached.expect("every voter follows").unwrap().image.clone();
        let is_set = |name: &str| {
            image
                .configs
                .option_value(&Resource::all_brokers(), name)
                .is_some()
        };
        assert!(
            (0..committed).all(|number| is_set(&format!("option-{number}"))),
            "voter {id}"
        );
        assert!(!is_set("lost"), "voter {id}");
    }
    leader
}

#[tokio::test]
async fn voters_with_different_log_starts_and_ends_keep_the_committed_records() {
    for seed in 1..=16 {
        println!("seed {seed}");
        let dir = TempDir::new();
        let voters = LocalTransport::patient();
        let committed = write_copies(dir.path(), &mut TestRng(seed));
        for id in 1..=3 {
            voters.start(dir.path(), id).await;
        }
        let leader = check_voters(&voters, committed).await;
        voters.stop(leader).await;
        check_voters(&voters, committed).await;
        voters.start(dir.path(), leader).await;
        check_voters(&voters, committed).await;
        for id in 1..=3 {
            voters.stop(id).await;
        }
    }
}

#[tokio::test]
async fn a_vote_depends_on_the_offset_and_not_on_the_index() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    let last = |index, end_offset| EntryPosition {
        index,
        end_offset,
        ..second_batch()
    };
    assert!(!voters.gets_vote(2, last(900, 1)).await);
    assert!(voters.gets_vote(2, last(0, 2)).await);
    voters.stop(1).await;
}

#[tokio::test]
async fn a_commit_of_the_leader_covers_no_batch_that_only_this_voter_has() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.append_to_first_voter(first_append()).await.unwrap();
    // The next leader shares only the first batch, and has committed two others.
    let position = |index, epoch, end_offset| EntryPosition {
        index,
        epoch,
        end_offset,
    };
    let mut request = AppendBatchesRequest {
        before: position(70, 1, 1),
        committed: position(72, 2, 3),
        ..AppendBatchesRequest::default()
    };
    request.vote.epoch = 2;
    request.vote.leader = 3;
    assert_eq!(
        voters
            .append_to_first_voter(request.clone())
            .await
            .unwrap()
            .outcome,
        0
    );
    let mut history = History::default();
    [1, 2, 2]
        .into_iter()
        .for_each(|epoch| history.push(epoch, "kept", 1));
    request.batches = history.bytes(1..3).into();
    assert_eq!(
        voters.append_to_first_voter(request).await.unwrap().outcome,
        0
    );
    let mut high_watermark = voters.running.lock()[&1].high_watermark();
    high_watermark.wait_for(|end| *end == 3).await.unwrap();
    voters.stop(1).await;
    assert!(read_log(dir.path(), 1).ends_with(&history.bytes(1..3)));
}

/// Writes a log of three batches with epoch 5, of which a snapshot has replaced some.
fn write_after_snapshot(data_dir: &Path, in_snapshot: usize) {
    let mut history = History::default();
    (0..3).for_each(|_| history.push(5, "kept", 1));
    history.write(data_dir, in_snapshot, in_snapshot);
}

#[test]
fn an_unfinished_installation_keeps_the_records_after_its_snapshot() {
    let dir = TempDir::new();
    write_after_snapshot(dir.path(), 1);
    let anchor = LogStartFile {
        current: None,
        pending: Some(LogStart::with_offset_as_index(1, 5)),
    };
    anchor.write(Disk, &dir.path().join(PARTITION_DIR)).unwrap();
    let settings = Settings::single_voter(NodeId(1), DirectoryId(Uuid::ONE), dir.path().to_owned());
    assert_eq!(open::open(&settings, Disk).unwrap().log.end_offset(), 3);
}

#[test]
fn a_fetched_snapshot_replaces_a_longer_log_of_an_earlier_epoch() {
    let dir = TempDir::new();
    let mut of_leader = History::default();
    let mut own = History::default();
    (0..3).for_each(|_| of_leader.push(5, "kept", 1));
    (0..6).for_each(|_| own.push(2, "lost", 1));
    // Apache Kafka was killed after it had stored the snapshot, and before it deleted its log.
    of_leader.write(dir.path(), 0, 3);
    own.write(dir.path(), 0, 0);
    let copy = MetadataCopy::read(Disk, dir.path()).unwrap();
    assert_eq!(copy.end, of_leader.end_of(3));
    let settings = Settings::single_voter(NodeId(1), DirectoryId(Uuid::ONE), dir.path().to_owned());
    let log = open::open(&settings, Disk).unwrap().log;
    assert_eq!((log.end_offset(), log.last_epoch()), (3, 5));
}

#[test]
fn voters_in_a_log_that_a_snapshot_has_replaced_do_not_count() {
    let dir = TempDir::new();
    let mut own = History::default();
    let mut of_leader = History::default();
    of_leader.push(5, "kept", 3);
    of_leader.write(dir.path(), 0, 1);
    own.push(2, "lost", 4);
    let mut change = control::leader_change_batch(7, &static_members(&[NodeId(7)]), Some(1), 0);
    control::set_offset_and_epoch(&mut change, 4, 2);
    own.0.push((change, Vec::new()));
    own.write(dir.path(), 0, 0);
    let stored = StoredVoters::read(Disk, dir.path(), None).unwrap();
    assert!(
        matches!(stored, StoredVoters::Configured { .. }),
        "{stored:?}"
    );
}

#[tokio::test]
async fn an_older_log_that_ends_with_the_snapshot_gets_no_vote() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    write_after_snapshot(&dir.path().join("1"), 3);
    voters.start(dir.path(), 1).await;
    let last = |epoch| EntryPosition {
        index: 2,
        epoch,
        end_offset: 3,
    };
    assert!(!voters.gets_vote(10, last(3)).await);
    assert!(voters.gets_vote(10, last(5)).await);
    voters.stop(1).await;
}
