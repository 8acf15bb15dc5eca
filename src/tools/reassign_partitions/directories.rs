//! Moves of replicas between the log directories of their broker (DescribeLogDirs,
//! AlterReplicaLogDirs).

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use crate::admin::{self, request_error};
use crate::lists::{by_topic, join, plural};
use crate::names::{string, topic_name};
use crate::plan_file::{Directories, Replica};
use barnabas_base::TopicPartition;
use barnabas_base::order::CollectTree;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::Exception;
use barnabas_command::output::print_line;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

/// The time between requests while a broker has not created a replica yet.
const BACKOFF: Duration = Duration::from_millis(100);

/// Where a replica is, and where it is being copied to.
#[derive(Debug, Default)]
pub(super) struct Place {
    pub(super) current: Option<String>,
    pub(super) future: Option<String>,
}

impl Place {
    /// How far a replica has come on its way to the directory `target`.
    pub(super) fn describe(&self, replica: &Replica, target: &str) -> String {
        let Replica { broker, partition } = replica;
        match (self.current.as_deref(), self.future.as_deref()) {
            (None, _) => format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. There \
                 is likely an offline log directory on the broker."
            ),
            (Some(current), None) if current == target => {
                format!("Reassignment of replica {replica} completed successfully.")
            }
            (Some(current), None) => format!(
                "Partition {partition} on broker {broker} is not being moved from log dir {current} \
                 to {target}."
            ),
            (Some(_), Some(future)) if future == target => {
                format!("Reassignment of replica {replica} is still in progress.")
            }
            (Some(_), Some(future)) => format!(
                "Partition {partition} on broker {broker} is being moved to log dir {future} \
                 instead of {target}."
            ),
        }
    }
}

/// The partitions of each broker by their directory.
fn by_broker(moves: &Directories) -> BTreeMap<i32, BTreeMap<&str, Vec<&TopicPartition>>> {
    let mut brokers: BTreeMap<_, BTreeMap<&str, Vec<_>>> = BTreeMap::new();
    for (replica, directory) in moves {
        let directories = brokers.entry(replica.broker).or_default();
        let partitions = directories.entry(directory).or_default();
        partitions.push(&replica.partition);
    }
    brokers
}

/// Asks the brokers where these replicas are.
pub(super) async fn find(
    cluster: &mut Cluster,
    moves: &Directories,
) -> Result<BTreeMap<Replica, Place>, Exception> {
    let places = moves.keys().map(|it| (it.clone(), Place::default()));
    let mut places: BTreeMap<Replica, Place> = places.collect_tree();
    for (broker, directories) in by_broker(moves) {
        let topics = by_topic(directories.into_values().flatten()).into_iter();
        let topics = topics.map(|(topic, indexes)| {
            DescribableLogDirTopic::default()
                .with_topic(topic_name(topic))
                .with_partitions(indexes)
        });
        let request = DescribeLogDirsRequest::default().with_topics(Some(topics.collect()));
        let response = cluster.call(Target::Broker(broker), &request).await;
        let response = response.map_err(request_error)?;
        admin::check(response.error_code, None)?;
        for directory in &response.results {
            let topics = directory.topics.iter();
            let logs = topics.flat_map(|it| it.partitions.iter().map(move |log| (it, log)));
            for (topic, log) in logs {
                let partition = TopicPartition::new(topic.name.as_str(), log.partition_index);
                let Some(place) = places.get_mut(&Replica { broker, partition }) else {
                    continue;
                };
                let path = Some(directory.log_dir.to_string());
                match log.is_future_key {
                    true => place.future = path,
                    false => place.current = path,
                }
            }
        }
    }
    Ok(places)
}

/// Starts moves. A broker that is about to get a replica accepts its move once it has created it.
pub(super) async fn start_moves(
    cluster: &mut Cluster,
    mut pending: Directories,
    timeout: Duration,
) -> Result<(), Exception> {
    let start = clock::now();
    loop {
        let mut started = Vec::new();
        for (broker, directories) in by_broker(&pending) {
            started.extend(request_moves(cluster, broker, directories).await?);
        }
        started.sort();
        for replica in started {
            if let Some(directory) = pending.remove(&replica) {
                let Replica { broker, partition } = replica;
                print_line(format_args!(
                    "Successfully started moving log directory to {directory} for replica \
                     {partition} with broker {broker} "
                ));
            }
        }
        if pending.is_empty() {
            return Ok(());
        }
        if clock::now() - start >= timeout {
            return Err(Exception::terse(format!(
                "Timed out before log directory move{} could be started for: {}",
                plural(pending.len()),
                join(pending.keys(), ",")
            )));
        }
        clock::sleep(BACKOFF).await;
    }
}

/// Returns the replicas whose move has started.
async fn request_moves(
    cluster: &mut Cluster,
    broker: i32,
    directories: BTreeMap<&str, Vec<&TopicPartition>>,
) -> Result<Vec<Replica>, Exception> {
    let directories = directories.into_iter().map(|(path, partitions)| {
        let topics = by_topic(partitions).into_iter().map(|(topic, indexes)| {
            AlterReplicaLogDirTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(indexes)
        });
        AlterReplicaLogDir::default()
            .with_path(string(path))
            .with_topics(topics.collect())
    });
    let request = AlterReplicaLogDirsRequest::default().with_dirs(directories.collect());
    let response = cluster.call(Target::Broker(broker), &request).await;
    let mut started = Vec::new();
    for topic in response.map_err(request_error)?.results {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.topic_name.as_str(), result.partition_index);
            let replica = Replica { broker, partition };
            match Exception::check(result.error_code, None) {
                Ok(()) => started.push(replica),
                Err(error) if error.is(ErrorCode::ReplicaNotAvailable) => {}
                // Kafka's tool has the cause in its stack trace.
                Err(error) => {
                    return Err(Exception::operation_failed(format!(
                        "Failed to alter dir for {replica}\nCaused by: {error}"
                    )));
                }
            }
        }
    }
    Ok(started)
}
