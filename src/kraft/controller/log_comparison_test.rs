//! Who leads after all replicas of a partition have crashed, and how long the controller waits.

use std::time::Duration;

use super::requests::{ElectLeaders, Election, Heartbeat, RegisterBroker};
use super::state::MAX_ELECTIONS;
use super::testkit::{
    BrokerProcess, TestCluster, cluster_at_metadata_version, cluster_with_settings, config,
    new_cluster, new_topic, secs, topic_on_brokers, uuid,
};
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::broker_heartbeat::{
    EpochStart, LeaderlessPartition, LogDescription,
};

/// The epochs of a log with their first offsets, and its end.
type Log = (&'static [(i32, i64)], i64);

const SHORT: Log = (&[(0, 0)], 10);
const LONG: Log = (&[(0, 0)], 30);
const NEWER: Log = (&[(0, 0), (1, 10)], 20);

/// The brokers 1 to 3 have just crashed, and 1 was the leader.
fn after_crash(mut cluster: TestCluster) -> TestCluster {
    for id in 1..=3 {
        cluster.start_broker(id, -1);
    }
    let mut topic = topic_on_brokers("t", [1, 2, 3]);
    topic.configs.push(config("min.insync.replicas", "2"));
    cluster.create_topic(topic).unwrap();
    cluster.story.reloads();
    cluster
}

impl TestCluster {
    fn registers(&mut self, id: i32) -> BrokerProcess {
        self.registers_with(id, |_| {})
    }

    fn registers_synced(&mut self, id: i32, change: fn(&mut RegisterBroker)) -> BrokerProcess {
        let brokers = &self.story.machine.image().brokers;
        let earlier = brokers.registration(NodeId(id)).unwrap().incarnation_id;
        self.registers_with(id, |request| {
            request.sync_proof.processes.push(earlier);
            request.sync_proof.topics.by_default = true;
            change(request);
        })
    }

    fn registers_with(
        &mut self,
        id: i32,
        change: impl FnOnce(&mut RegisterBroker),
    ) -> BrokerProcess {
        let mut request = self.registration(id, -1);
        request.known_broker_epoch = Some(i64::MAX);
        change(&mut request);
        let id = NodeId(id);
        let epoch = self.send(request).unwrap();
        BrokerProcess { id, epoch }
    }

    /// Lets seconds pass in which these brokers run. One without a log is still opening it.
    fn runs(&mut self, seconds: u64, brokers: &[(BrokerProcess, Option<Log>)]) {
        self.runs_with(seconds, brokers, |_| {});
    }

    fn runs_with(
        &mut self,
        seconds: u64,
        brokers: &[(BrokerProcess, Option<Log>)],
        change: impl Fn(&mut Heartbeat),
    ) {
        for _ in 0..seconds {
            for (broker, log) in brokers {
                let mut heartbeat = self.heartbeat(*broker);
                heartbeat.has_crashed = true;
                heartbeat.want_fence = log.is_none();
                heartbeat.logs = Some(Vec::new());
                change(&mut heartbeat);
                let wanted = self.send(heartbeat.clone()).unwrap().wanted_logs;
                let logs = wanted
                    .into_iter()
                    .zip(*log)
                    .map(|(partition, (epochs, end_offset))| LogDescription {
                        partition,
                        is_unconfirmed: true,
                        start_offset: 0,
                        end_offset,
                        last_epochs: epochs
                            .iter()
                            .map(|&(epoch, offset)| EpochStart { epoch, offset })
                            .collect(),
                    });
                heartbeat.logs = Some(logs.collect());
                self.send(heartbeat).unwrap();
            }
            self.story.sleeps(secs(1));
        }
    }

    fn elects_uncleanly(&mut self, waited: Duration) -> Result<(), ErrorCode> {
        let request = ElectLeaders {
            election: Election::Unclean,
            partitions: None,
            waited,
        };
        self.send(request)
            .unwrap()
            .remove(0)
            .1
            .remove(0)
            .1
            .map_err(|it| it.code)
    }

    fn outcome(&self) -> Outcome {
        let partition = self.partition("t", 0);
        Outcome {
            leader: partition.leader.0,
            unclean_elections: partition.unclean_elections.len(),
        }
    }
}

/// The leader of the partition, and how many unclean elections its metadata lists.
#[derive(Debug, PartialEq)]
struct Outcome {
    leader: i32,
    unclean_elections: usize,
}

const STILL_LEADERLESS: Outcome = Outcome {
    leader: -1,
    unclean_elections: 0,
};

fn clean_election_of(leader: i32) -> Outcome {
    Outcome {
        leader,
        unclean_elections: 0,
    }
}

fn unclean_election_of(leader: i32) -> Outcome {
    Outcome {
        leader,
        unclean_elections: 1,
    }
}

#[test]
fn the_best_log_that_continues_that_of_the_last_leader_wins() {
    for (logs, leader) in [
        ([SHORT, SHORT, SHORT], 1),
        ([SHORT, LONG, SHORT], 2),
        ([SHORT, LONG, NEWER], 3),
        ([(&[], 0), SHORT, (&[], 0)], 2),
        // Broker 1 has led again after epoch 1, and committed its older records.
        ([LONG, LONG, (&[(0, 0), (1, 10)], 40)], 1),
    ] {
        for cluster in [new_cluster(), cluster_at_metadata_version(21)] {
            let mut cluster = after_crash(cluster);
            let brokers = Vec::from_iter(
                (1..)
                    .zip(logs)
                    .map(|(id, log)| (cluster.registers(id), Some(log))),
            );
            cluster.runs(1, &brokers);
            assert_eq!(cluster.outcome(), unclean_election_of(leader), "{logs:?}");
            cluster.check_reload();
        }
    }
}

#[test]
fn no_loss_is_recorded_if_the_new_leader_has_proved_its_log_complete() {
    // The proof of another broker, or of an earlier epoch, says nothing about the elected log.
    for (prover, epochs_ago, recorded) in [(1, 0, 0), (2, 0, 1), (1, 1, 1)] {
        for cluster in [new_cluster(), cluster_at_metadata_version(21)] {
            let mut cluster = after_crash(cluster);
            let brokers = [1, 2, 3].map(|id| (cluster.registers(id), Some(LONG)));
            let proof = LeaderlessPartition {
                topic_id: cluster.story.machine.image().topics.topic_id("t").unwrap(),
                index: 0,
                leader_epoch: LeaderEpoch(cluster.partition("t", 0).leader_epoch.0 - epochs_ago),
            };
            cluster.runs_with(1, &brokers, |heartbeat| {
                if heartbeat.broker_id == NodeId(prover) {
                    heartbeat.complete_logs.push(proof.clone());
                }
            });
            assert_eq!(
                cluster.outcome(),
                Outcome {
                    leader: 1,
                    unclean_elections: recorded
                },
                "{prover}, {epochs_ago}"
            );
            cluster.check_reload();
        }
    }
}

#[test]
fn a_broker_that_opens_its_logs_is_awaited_until_the_timeout() {
    for (third, leader) in [(Some(LONG), 3), (None, 1)] {
        let mut cluster = after_crash(new_cluster());
        let [one, two, three] = [1, 2, 3].map(|id| cluster.registers(id));
        cluster.runs(19, &[(one, Some(SHORT)), (two, Some(SHORT)), (three, None)]);
        assert_eq!(cluster.outcome(), STILL_LEADERLESS);
        cluster.runs(2, &[(one, Some(SHORT)), (two, Some(SHORT)), (three, third)]);
        assert_eq!(cluster.outcome(), unclean_election_of(leader));
    }
}

#[test]
fn a_broker_that_has_waited_for_the_end_of_its_old_session_is_awaited() {
    for (tries_again, leaders) in [(true, 3..=3), (false, 1..=2)] {
        let mut cluster = new_cluster();
        let before = [1, 2, 3].map(|id| (cluster.start_broker(id, -1), Some(SHORT)));
        cluster
            .create_topic(topic_on_brokers("t", [1, 2, 3]))
            .unwrap();
        cluster.runs(8, &before[..2]);
        let mut early = cluster.registration(3, -1);
        early.held_lock = None;
        assert_eq!(
            cluster.send(early).unwrap_err().code,
            ErrorCode::DuplicateBrokerRegistration
        );
        cluster.runs(2, &before[..2]);
        let mut running = Vec::from([1, 2].map(|id| (cluster.registers(id), Some(SHORT))));
        cluster.runs(1, &running);
        assert_eq!(cluster.outcome(), STILL_LEADERLESS);
        running.extend(tries_again.then(|| (cluster.registers(3), Some(LONG))));
        cluster.runs(1, &running);
        assert!(leaders.contains(&cluster.outcome().leader), "{tries_again}");
    }
}

#[test]
fn beside_a_broker_of_kafka_the_last_leader_is_elected() {
    let mut cluster = after_crash(new_cluster());
    let [one, two] = [1, 2].map(|id| cluster.registers(id));
    cluster.runs(1, &[(one, Some(SHORT)), (two, Some(LONG))]);
    cluster.start_broker(3, -1);
    assert_eq!(cluster.outcome(), unclean_election_of(1));
}

#[test]
fn an_election_does_not_wait_for_a_starting_broker_of_kafka() {
    let mut cluster = after_crash(new_cluster());
    let [one, two, three] = [1, 2, 3].map(|id| cluster.registers(id));
    let running = [(one, Some(SHORT)), (two, Some(LONG))];
    cluster.runs(1, &running);
    let mut of_kafka = cluster.heartbeat(three);
    of_kafka.want_fence = true;
    cluster.send(of_kafka).unwrap();
    cluster.runs(1, &running);
    assert_eq!(cluster.outcome(), unclean_election_of(1));
}

#[test]
fn without_the_eligible_replica_only_an_operator_elects() {
    let mut cluster = after_crash(new_cluster());
    let [two, three] = [2, 3].map(|id| cluster.registers(id));
    cluster.runs(30, &[(two, Some(LONG)), (three, None)]);
    assert_eq!(
        cluster.elects_uncleanly(secs(19)),
        Err(ErrorCode::RequestTimedOut)
    );
    cluster.runs(30, &[(two, Some(LONG)), (three, Some(NEWER))]);
    assert_eq!(cluster.outcome(), STILL_LEADERLESS);
    assert_eq!(cluster.elects_uncleanly(secs(0)), Ok(()));
    assert_eq!(cluster.outcome(), unclean_election_of(3));
}

#[test]
fn any_two_synced_replicas_elect_the_longer_log_cleanly() {
    for ids in [[1, 2], [2, 1], [1, 3], [3, 1], [2, 3], [3, 2]] {
        let mut cluster = after_crash(new_cluster());
        let [first, second] = ids.map(|id| cluster.registers_synced(id, |_| {}));
        cluster.runs(11, &[(first, Some(LONG)), (second, Some(SHORT))]);
        assert_eq!(cluster.outcome(), clean_election_of(ids[0]));
        cluster.check_reload();
    }
}

#[test]
fn a_synced_replica_that_returns_alone_waits_for_a_second_one_or_an_operator() {
    for has_operator in [false, true] {
        let mut cluster = after_crash(new_cluster());
        cluster.story.sleeps(secs(30));
        let eligible = cluster.partition("t", 0).elr.clone();
        let first = eligible[0].0;
        let second = eligible[1].0;
        let snapshot = (cluster.registers_synced(first, |_| {}), Some(SHORT));
        let without_log = (cluster.registers(6 - first - second), Some((&[][..], -1)));
        cluster.runs(60, &[snapshot, without_log]);
        assert_eq!(cluster.outcome(), STILL_LEADERLESS);
        if has_operator {
            assert_eq!(cluster.elects_uncleanly(secs(0)), Ok(()));
            assert_eq!(cluster.outcome(), unclean_election_of(first));
        } else {
            let intact = (cluster.registers_synced(second, |_| {}), Some(LONG));
            cluster.runs(1, &[snapshot, intact]);
            assert_eq!(cluster.outcome(), clean_election_of(second));
        }
    }
}

#[test]
fn beside_an_empty_disk_and_an_absent_replica_the_election_is_unclean() {
    let mut cluster = after_crash(new_cluster());
    cluster.story.sleeps(secs(30));
    let eligible = cluster.partition("t", 0).elr.clone();
    let snapshot = (cluster.registers_synced(eligible[0].0, |_| {}), Some(SHORT));
    let without_log = (cluster.registers(eligible[1].0), Some((&[][..], -1)));
    cluster.runs(5, &[snapshot, without_log]);
    assert_eq!(cluster.outcome(), unclean_election_of(eligible[0].0));
}

#[test]
fn a_new_disk_counts_as_empty_before_its_broker_has_described_it() {
    let mut cluster = after_crash(new_cluster());
    cluster.story.sleeps(secs(30));
    let eligible = cluster.partition("t", 0).elr.clone();
    let snapshot = (cluster.registers_synced(eligible[0].0, |_| {}), Some(SHORT));
    cluster.registers_with(eligible[1].0, |it| {
        it.directories = vec![DirectoryId(uuid(7000))]
    });
    cluster.runs(30, &[snapshot]);
    assert_eq!(cluster.outcome(), unclean_election_of(eligible[0].0));
}

#[test]
fn a_proof_holds_only_for_its_process_its_topics_and_its_disk() {
    let changes: [fn(&mut RegisterBroker); 3] = [
        |it| it.sync_proof.processes = vec![uuid(7)],
        |it| it.sync_proof.topics.exceptions.push("t".to_owned()),
        |it| it.directories = vec![DirectoryId(uuid(7000))],
    ];
    for change in changes {
        let mut cluster = after_crash(new_cluster());
        cluster.registers(1);
        cluster.registers_synced(2, change);
        assert_eq!(cluster.partition("t", 0).elr, []);
    }
}

#[test]
fn no_replica_stays_eligible_beside_a_leader_that_commits_alone() {
    let mut cluster = new_cluster();
    for id in 1..=2 {
        cluster.start_broker(id, -1);
    }
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    cluster.story.reloads();
    let [two, one] = [2, 1].map(|id| cluster.registers_synced(id, |_| {}));
    cluster.runs(1, &[(one, Some(SHORT)), (two, Some(LONG))]);
    assert_eq!(cluster.outcome(), clean_election_of(2));
    assert_eq!(cluster.partition("t", 0).elr, []);
}

#[test]
fn partitions_beyond_the_limit_of_one_round_get_leaders_without_another_heartbeat() {
    let mut cluster = cluster_with_settings(|it| it.comparison_timeout = secs(2));
    for id in 1..=2 {
        cluster.start_broker(id, -1);
    }
    let count = i32::try_from(MAX_ELECTIONS).unwrap() + 1;
    cluster.create_topic(new_topic("t", count, 2)).unwrap();
    cluster.story.reloads();
    let led = |cluster: &TestCluster| {
        let has_leader = |index: &i32| cluster.partition("t", *index).has_leader();
        (0..count).filter(has_leader).count()
    };

    // No broker describes its logs, so all elections are due at the same moment.
    let brokers = [1, 2].map(|id| (cluster.registers(id), None));
    cluster.runs_with(1, &brokers, |heartbeat| heartbeat.want_fence = false);
    assert_eq!(led(&cluster), 0);
    cluster.story.sleeps(secs(2));
    assert_eq!(led(&cluster), MAX_ELECTIONS + 1);
}
