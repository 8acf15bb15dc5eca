//! Tests of a quorum with three voters in one process.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::base::{DirectoryId, LeaderEpoch, NodeId, Uuid};
use crate::machine::journal::Journal;
use crate::os::clock;
use crate::os::disk::{Disk, TempDir};
use crate::os::random::TestRng;
use crate::os::tasks::Tasks;

use super::quorum_test::option_record;
use super::transport::{ResponseFuture, VoterTransport};
use super::wire::{AppendBatchesRequest, LogPosition, VoteState, VoterRequest};
use super::{Quorum, Settings, control};

/// Passes requests between the running voters of one process. Its channel stands for the
/// connections of one voter.
#[derive(Clone, Default)]
struct LocalTransport(Arc<Mutex<BTreeMap<i32, Arc<Quorum>>>>, watch::Sender<()>);

impl VoterTransport for LocalTransport {
    fn send_request(&self, voter: NodeId, message: Bytes) -> ResponseFuture {
        let receiver = self.0.lock().get(&voter.0).cloned();
        let connection = self.1.subscribe();
        Box::pin(async move {
            let receiver = receiver.ok_or(io::ErrorKind::ConnectionRefused)?;
            let response = receiver.handle_voter_request(message, connection).await;
            response.map_err(io::Error::other)
        })
    }
}

impl LocalTransport {
    async fn start(&self, dir: &Path, id: i32) {
        let settings = Settings {
            voters: [1, 2, 3].map(NodeId).to_vec(),
            dir: dir.join(id.to_string()),
            ..Settings::single_voter(NodeId(id), DirectoryId(Uuid::ONE), dir.to_owned())
        };
        let transport: Arc<dyn VoterTransport> = Arc::new(Self(self.0.clone(), Default::default()));
        let started = Quorum::start(settings, Disk, &Tasks::new(), Some(transport)).await;
        self.0.lock().insert(id, Arc::new(started.unwrap()));
    }

    async fn stop(&self, id: i32) {
        let mut quorum = self.0.lock().remove(&id).unwrap();
        // Wait until no request uses this voter any more.
        while Arc::get_mut(&mut quorum).is_none() {
            clock::sleep(Duration::from_millis(1)).await;
        }
        Arc::into_inner(quorum).unwrap().stop().await.unwrap();
    }

    /// Waits until one voter is the leader and ready to append.
    async fn wait_for_leader(&self) -> (Arc<Quorum>, i32, LeaderEpoch) {
        for _ in 0..2000 {
            let running: Vec<_> = self.0.lock().clone().into_iter().collect();
            for (id, quorum) in running {
                let now = *quorum.leadership().borrow();
                if now.leader == Some(NodeId(id)) {
                    return (quorum, id, now.epoch);
                }
            }
            clock::sleep(Duration::from_millis(5)).await;
        }
        panic!("nobody leads");
    }
}

async fn append_option(quorum: &Quorum, epoch: LeaderEpoch, value: i32) {
    let (mut journal, _) = quorum.open_journal(epoch).unwrap();
    let record = option_record("a", value);
    journal.append(&[record], false).await.unwrap();
    journal.committed().await.unwrap();
}

fn read_log(dir: &Path, id: i32) -> Vec<u8> {
    let name = "__cluster_metadata-0/00000000000000000000.log";
    fs::read(dir.join(id.to_string()).join(name)).unwrap()
}

#[tokio::test]
async fn a_leader_is_elected_again_after_one_has_resigned() {
    let (dir, voters) = (TempDir::new(), LocalTransport::default());
    for id in 1..=2 {
        voters.start(dir.path(), id).await;
    }
    let (quorum, leader, epoch) = voters.wait_for_leader().await;
    let mut leadership = quorum.leadership();
    drop(quorum);
    let follower = 3 - leader;
    voters.stop(follower).await;
    leadership.wait_for(|now| now.epoch > epoch).await.unwrap();
    voters.start(dir.path(), follower).await;
    let (quorum, _, epoch) = voters.wait_for_leader().await;
    append_option(&quorum, epoch, 0).await;
    drop(quorum);
    for id in 1..=2 {
        voters.stop(id).await;
    }
}

#[tokio::test]
async fn three_voters_have_equal_logs_after_a_leader_failure() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    for id in 1..=3 {
        voters.start(dir.path(), id).await;
    }
    let (quorum, first, epoch) = voters.wait_for_leader().await;
    for value in 0..20 {
        append_option(&quorum, epoch, value).await;
    }
    assert_eq!(quorum.describe().unwrap().voters.len(), 3);
    drop(quorum);
    voters.stop(first).await;
    let (quorum, _, next) = voters.wait_for_leader().await;
    assert!(next > epoch);
    append_option(&quorum, next, 20).await;
    voters.start(dir.path(), first).await;
    append_option(&quorum, next, 21).await;
    let end = *quorum.high_watermark().borrow();
    let all = voters.0.lock().clone();
    for other in all.into_values() {
        let mut committed = other.high_watermark();
        let reached = committed.wait_for(|offset| *offset >= end);
        let reached = tokio::time::timeout(Duration::from_secs(20), reached).await;
        reached.expect("every voter gets everything").unwrap();
    }
    drop(quorum);
    for id in 1..=3 {
        voters.stop(id).await;
    }
    assert_eq!(read_log(dir.path(), 1), read_log(dir.path(), 2));
    assert_eq!(read_log(dir.path(), 2), read_log(dir.path(), 3));
}

/// The request with which leader 2 of epoch 1 sends its first two batches.
fn first_append() -> AppendBatchesRequest {
    let batches = [0, 1].map(|offset| {
        let mut batch = control::no_op_batch(Default::default(), 0);
        control::set_offset_and_epoch(&mut batch, offset, 1);
        batch
    });
    AppendBatchesRequest {
        vote: VoteState {
            epoch: 1,
            leader: 2,
            voted: -1,
        },
        batches: batches.concat().into(),
        ..Default::default()
    }
}

impl LocalTransport {
    async fn append_to_first_voter(&self, request: AppendBatchesRequest) -> io::Result<Bytes> {
        self.send_request(NodeId(1), VoterRequest::Append(request).encode())
            .await
    }
}

#[tokio::test]
async fn a_voter_refuses_batches_with_any_changed_or_missing_byte() {
    let (dir, voters) = (TempDir::new(), LocalTransport::default());
    voters.start(dir.path(), 1).await;
    let intact = first_append().batches;
    for at in 0..intact.len() {
        let mut changed = intact.to_vec();
        changed[at] ^= 0x40;
        let cut = (at % (intact.len() / 2) != 0).then(|| intact.slice(..at));
        for batches in cut.into_iter().chain([changed.into()]) {
            let request = AppendBatchesRequest {
                batches,
                ..first_append()
            };
            assert!(
                voters.append_to_first_voter(request).await.is_err(),
                "byte {at}"
            );
        }
    }
    assert!(read_log(dir.path(), 1).is_empty());
    voters.append_to_first_voter(first_append()).await.unwrap();
    voters.stop(1).await;
    assert_eq!(read_log(dir.path(), 1), intact);
}

#[tokio::test]
async fn a_voter_keeps_committed_batches_whatever_a_request_contains() {
    let (dir, voters) = (TempDir::new(), LocalTransport::default());
    voters.start(dir.path(), 1).await;
    let committed = LogPosition {
        index: 1,
        epoch: 1,
        end_offset: 2,
    };
    let request = AppendBatchesRequest {
        committed,
        ..first_append()
    };
    voters.append_to_first_voter(request.clone()).await.unwrap();
    let mut high_watermark = voters.0.lock()[&1].high_watermark();
    high_watermark.wait_for(|end| *end == 2).await.unwrap();
    let intact = VoterRequest::Append(request).encode();
    let mut random = TestRng(19);
    for _ in 0..3000 {
        let mut message = intact.to_vec();
        for _ in 0..=random.next_below(3) {
            // The fields before the batches and the first batch header have no checksum.
            message[random.next_below(80)] = [0, 1, 2, 3, 0x7f, 0xff][random.next_below(6)];
        }
        let _ = voters.send_request(NodeId(1), message.into()).await;
    }
    voters.stop(1).await;
    assert_eq!(read_log(dir.path(), 1), first_append().batches);
}
