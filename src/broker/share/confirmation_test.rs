//! Fetches from replicated partitions, whose proofs of leadership are old, slow or refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::fetch::ShareFetch;
use super::loaded::{Job, LoadedPartition, Services};
use super::partition::{AcquireMode, Demand};
use super::session::ShareSession;
use super::testkit::new_dead_letter_writer;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch};
use barnabas_coordinator::share_settings::ShareSettings;
use barnabas_coordinator::share_state::StoredState;
use barnabas_coordinator::testkit::{NODE_ID, TestGroupNode, topic_id};
use barnabas_log::testkit::batch;
use barnabas_metadata::record::{PartitionRecord, TopicRecord};
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_replica::TransactionVerification;

/// The time that a write to the share coordinator takes, and its outcome.
type ScriptedWrite = (Duration, Result<(), ErrorCode>);

const QUICK: ScriptedWrite = (Duration::from_millis(50), Ok(()));
const STUCK: ScriptedWrite = (Duration::from_secs(3600), Ok(()));

/// A broker that leads share partitions with two replicas and one record each.
struct Leader {
    node: TestGroupNode,
    partitions: Vec<Arc<LoadedPartition>>,
}

impl Leader {
    /// Loads one share partition for each script. The writes after the end of a script are quick.
    async fn start(scripts: &[&[ScriptedWrite]]) -> Self {
        let mut leader = Self {
            node: TestGroupNode::start(&[("min.insync.replicas", "1")]),
            partitions: Vec::new(),
        };
        for (script, number) in scripts.iter().zip(1..) {
            let partition = leader.load_new_topic(number).await;
            let writes = perform_writes(partition.clone(), script.to_vec());
            leader.node.tasks.spawn_until_stopped("writes", writes);
            leader.partitions.push(partition);
        }
        leader
    }

    async fn load_new_topic(&mut self, number: u8) -> Arc<LoadedPartition> {
        let node = &mut self.node;
        let id = topic_id(number);
        let topic = TopicRecord {
            name: format!("t{number}").as_str().into(),
            topic_id: id,
        };
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id: id,
            replicas: vec![NODE_ID, NodeId(2)],
            isr: vec![NODE_ID],
            leader: NODE_ID,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            directories: vec![DirectoryId::UNASSIGNED; 2],
            ..Default::default()
        };
        let (image, changes) = node.apply_metadata(&[topic.into(), partition.into()]);
        node.replicas.apply_metadata_changes(&image, &changes);
        let replica = node.replicas.partition(id, 0).unwrap();
        let append = replica.append(batch(1, 10), TransactionVerification::NotRequired, true);
        append.await.unwrap();
        assert_eq!(replica.high_watermark(), 1);
        let services = Services {
            persister: node.new_persister(),
            dead_letters: new_dead_letter_writer(node),
            counters: Default::default(),
            log_limit: Default::default(),
        };
        let settings = ShareSettings::of(&image, node.options.startup_config(), "g");
        let loaded = LoadedPartition::new(
            "g".into(),
            replica,
            LeaderEpoch(0),
            Arc::new(settings),
            Arc::new(services),
            Arc::default(),
        );
        loaded.serve(&StoredState {
            state_epoch: 1,
            start_offset: 0,
            batches: Vec::new(),
        });
        Arc::new(loaded)
    }

    /// Fetches one record. Returns the index of its partition, and the whole seconds since
    /// `arrival`.
    async fn fetch(&self, arrival: Instant, max_wait_secs: u64) -> (Option<usize>, u64) {
        let session = ShareSession::new("g".into(), "m".into());
        let fetch = ShareFetch {
            session: &session,
            demand: Demand {
                member: session.member.clone(),
                mode: AcquireMode::BatchOptimized,
                max_records: 1,
                batch_size: 1,
            },
            min_bytes: 1,
            max_bytes: 1 << 20,
            arrival,
            deadline: arrival + Duration::from_secs(max_wait_secs),
            admits: &mut |_: u64| true,
            shutdown: &self.node.tasks,
            has_left: watch::channel(false).1,
        };
        let outcomes = fetch.run(&self.partitions).await;
        let delivering = outcomes.iter().position(|it| matches!(it, Ok(Some(_))));
        (delivering, (clock::now() - arrival).as_secs())
    }
}

/// Takes the place of the driver and of the share coordinator.
async fn perform_writes(partition: Arc<LoadedPartition>, script: Vec<ScriptedWrite>) {
    let mut script = script.into_iter();
    loop {
        match partition.next_job() {
            Job::Write(write) => {
                let (duration, outcome) = script.next().unwrap_or(QUICK);
                clock::sleep(duration).await;
                partition.finish_write(write.start_offset, outcome.map_err(Refusal::from));
            }
            Job::Wait(Some(retry_at)) => clock::sleep_until(retry_at).await,
            Job::Wait(None) => partition.job_ready.notified().await,
            Job::Check | Job::End => return,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_has_waited_for_long_needs_a_new_proof() {
    let fenced = (QUICK.0, Err(ErrorCode::FencedLeaderEpoch));
    for (waited_secs, delivering) in [(1, Some(0)), (3, None)] {
        let leader = Leader::start(&[&[QUICK, fenced]]).await;
        let arrival = clock::now();
        let proof = leader.partitions[0].request_confirmation(arrival).unwrap();
        proof.await.unwrap().unwrap();
        clock::sleep(Duration::from_secs(waited_secs)).await;
        assert_eq!(leader.fetch(arrival, 30).await, (delivering, waited_secs));
    }
}

#[tokio::test(start_paused = true)]
async fn stuck_writes_hold_up_another_partition_for_one_second_in_all() {
    let leader = Leader::start(&[&[STUCK], &[STUCK], &[STUCK], &[QUICK]]).await;
    assert_eq!(leader.fetch(clock::now(), 0).await, (Some(3), 1));
}

#[tokio::test(start_paused = true)]
async fn a_partition_between_two_stuck_ones_delivers_after_one_second() {
    let leader = Leader::start(&[&[STUCK], &[QUICK], &[STUCK]]).await;
    assert_eq!(leader.fetch(clock::now(), 0).await, (Some(1), 1));
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_is_repeated_for_a_waiting_fetch() {
    let failed = (QUICK.0, Err(ErrorCode::CoordinatorNotAvailable));
    let leader = Leader::start(&[&[failed]]).await;
    assert_eq!(leader.fetch(clock::now(), 30).await, (Some(0), 0));
}

#[tokio::test(start_paused = true)]
async fn a_fetch_without_other_records_waits_for_a_slow_write_but_not_for_ever() {
    let slow = (Duration::from_secs(3), Ok(()));
    for (write, outcome) in [(slow, (Some(0), 3)), (STUCK, (None, 11))] {
        let leader = Leader::start(&[&[write]]).await;
        assert_eq!(leader.fetch(clock::now(), 0).await, outcome);
    }
}
