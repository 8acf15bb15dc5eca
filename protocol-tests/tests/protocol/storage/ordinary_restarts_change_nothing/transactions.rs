//! Transactions that are open at an event, and transactional ids that start again after it.

use std::time::{Duration, Instant};

use protocol_tests::cluster::Cluster;
use protocol_tests::transactions::TransactionVersion::{self, V1, V2};
use protocol_tests::transactions::{
    TransactionalProducer, init_request, read_committed, stable_offset, wait_for_state,
};
use protocol_tests::wire::FOR_EVER_MS;

use super::deployment::{Deployment, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, connect_to_leader};
use super::patience::{Obstacle, check_code, without_delay};
use super::{Outcome, Work};

/// A stall can make one start of a producer this slow, but hardly those of several in a row.
const SLOW_START: Duration = Duration::from_millis(2_500);
const KNOWN_IDS: usize = 4;

/// What a producer does with its transaction after the event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Commit,
    Abort,
    WriteAndCommit,
}

/// A transaction with a record in each of its topics, and with an offset of a group.
struct OpenTransaction {
    producer: TransactionalProducer,
    version: TransactionVersion,
    topics: Vec<String>,
    group: String,
}

pub(super) fn begin(deployment: &mut Deployment) -> Vec<Work> {
    let mut cells = Vec::new();
    for version in [V1, V2] {
        for ending in [Ending::Commit, Ending::Abort, Ending::WriteAndCommit] {
            let open = OpenTransaction::begin(deployment, version, ending);
            let name = format!("an open transaction of {version:?} ends with {ending:?}");
            cells.push(Work::new(name, move |it| open.finish(it, ending)));
        }
    }
    let producers = use_transactional_ids(deployment);
    let name = "known transactional ids start again".to_owned();
    cells.push(Work::new(name, move |it| start_again(it, &producers)));
    cells
}

impl OpenTransaction {
    fn begin(deployment: &mut Deployment, version: TransactionVersion, ending: Ending) -> Self {
        let name = format!("{version:?}-{ending:?}");
        let topics = deployment.create_topics(&name);
        let id = deployment.unique_name(&name);
        let mut client = deployment.cluster.connect(1);
        let mut producer = TransactionalProducer::init(&mut client, &id, version);
        for topic in &topics {
            producer.send(&mut client, topic, 0, "before");
        }
        let group = format!("group-of-{id}");
        producer.send_offset(&mut client, &group, &topics[0], 1);
        Self {
            producer,
            version,
            topics,
            group,
        }
    }

    fn finish(mut self, cluster: &Cluster, ending: Ending) -> Outcome {
        if ending == Ending::WriteAndCommit {
            for topic in &self.topics {
                let mut leader = connect_to_leader(cluster, topic);
                self.producer
                    .send_without_adding(&mut leader, topic, 0, "after");
            }
        }
        let request = self.producer.end_request(ending != Ending::Abort);
        let api_version = match self.version {
            V1 => 3,
            V2 => 5,
        };
        without_delay("EndTxn", || {
            let mut coordinator = connect_to_leader(cluster, TRANSACTIONS_TOPIC);
            check_code(coordinator.call(api_version, &request).error_code)
        })?;
        let mut values = Vec::new();
        for topic in &self.topics {
            values.push(without_delay("Fetch", || read_all(cluster, topic))?);
        }
        let offset = without_delay("OffsetFetch", || {
            let mut coordinator = connect_to_leader(cluster, OFFSETS_TOPIC);
            stable_offset(&mut coordinator, &self.group, &self.topics[0]).ok_or(MISSING_MARKER)
        })?;
        Ok(format!(
            "read_committed gets {values:?}, the group has the offset {offset}"
        ))
    }
}

const MISSING_MARKER: Obstacle = Obstacle::Pending("a missing marker");

fn read_all(cluster: &Cluster, topic: &str) -> Result<Vec<String>, Obstacle> {
    let records = read_committed(&mut connect_to_leader(cluster, topic), topic, 0);
    if records.is_blocked {
        Err(MISSING_MARKER)
    } else {
        Ok(records.values)
    }
}

/// Returns producers of both versions that have each completed a transaction.
fn use_transactional_ids(deployment: &mut Deployment) -> Vec<TransactionalProducer> {
    let topics = deployment.create_topics("completed");
    let mut client = deployment.cluster.connect(1);
    let mut producers = Vec::new();
    for (number, version) in (0..KNOWN_IDS).zip([V1, V2].into_iter().cycle()) {
        let id = deployment.unique_name(&format!("known-{number}"));
        let mut producer = TransactionalProducer::init(&mut client, &id, version);
        for topic in &topics {
            producer.send(&mut client, topic, 0, "completed");
        }
        producer.commit(&mut client);
        wait_for_state(&mut client, &id, "CompleteCommit");
        producers.push(producer);
    }
    producers
}

fn start_again(cluster: &Cluster, producers: &[TransactionalProducer]) -> Outcome {
    let mut results = Vec::new();
    let mut are_all_slow = true;
    for former in producers {
        let request = init_request(&former.transactional_id, FOR_EVER_MS);
        let mut coordinator = connect_to_leader(cluster, TRANSACTIONS_TOPIC);
        let began = Instant::now();
        let response = without_delay("InitProducerId", || {
            let response = coordinator.call(4, &request);
            check_code(response.error_code).map(|()| response)
        })?;
        are_all_slow &= began.elapsed() > SLOW_START;
        results.push(if response.producer_id == former.id {
            format!(
                "same id, epoch {:+}",
                response.producer_epoch - former.epoch
            )
        } else {
            "another id".to_owned()
        });
    }
    let results = results.join("; ");
    if are_all_slow {
        Err(format!("each InitProducerId takes seconds: {results}"))
    } else {
        Ok(results)
    }
}
