//! `find-hanging`: the transactions that are open in a partition, but not at a coordinator.

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::{ListTransactionsRequest, ProducerId};

use super::arguments::connect;
use super::coordinators;
use super::partitions::describe_producers;
use super::report::failed;
use crate::leaders::Partition;
use barnabas_base::order::CollectTree;
use barnabas_client::Cluster;
use barnabas_command::exception::Exception;
use barnabas_command::output::print_tab_table;
use barnabas_command::subcommands::Call;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

const DEFAULT_TIMEOUT_MINUTES: i64 = 15;
const MINUTE_MS: i64 = 60_000;
/// The number of partitions whose producers are requested at once.
const PARTITIONS_MAX: usize = 500;

pub(super) async fn find(call: &Call) -> Result<(), String> {
    let (topic, replica) = (call.value("--topic"), call.number("--broker-id"));
    let (mut cluster, partitions) = match (topic, call.number("--partition")) {
        (None, _) if replica.is_none() => {
            return Err(
                "The `find-hanging` command requires either --topic or --broker-id to \
                        limit the scope of the search"
                    .to_owned(),
            );
        }
        (None, Some(_)) => {
            return Err("The --partition argument requires --topic to be provided".to_owned());
        }
        (Some(topic), Some(index)) => {
            let cluster = connect(call, &describing(1, replica)).await?;
            (cluster, vec![(topic.to_owned(), index)])
        }
        (topic, None) => {
            let action = topic.map_or("list topics", |_| "describe 1 topics");
            let mut cluster = connect(call, action).await?;
            let listed = list_partitions(&mut cluster, topic, replica).await;
            (cluster, listed.map_err(failed(action))?)
        }
    };
    let minutes = call.number("--max-transaction-timeout");
    let timeout_ms = minutes.unwrap_or(DEFAULT_TIMEOUT_MINUTES) * MINUTE_MS;
    let mut open = Vec::new();
    for partitions in partitions.chunks(PARTITIONS_MAX) {
        let described = describe_producers(&mut cluster, partitions, replica).await;
        let described = described.map_err(failed(&describing(partitions.len(), replica)))?;
        for (partition, producers) in described {
            let late = producers.into_iter();
            let late =
                late.filter(|it| it.current_txn_start_offset >= 0 && idle_ms(it) > timeout_ms);
            open.extend(late.map(|producer| (partition.clone(), producer)));
        }
    }
    if !open.is_empty() {
        let producers = open.iter().map(|(_, producer)| producer.producer_id);
        let coordinated = coordinated_partitions(&mut cluster, producers.collect_tree()).await?;
        open.retain(|(partition, it)| !coordinated.contains(&(it.producer_id, partition.clone())));
    }
    print(open);
    Ok(())
}

fn describing(partitions: usize, replica: Option<i32>) -> String {
    let broker = replica.map_or_else(|| ".empty".to_owned(), |id| format!("[{id}]"));
    format!("describe producers for {partitions} partitions on broker Optional{broker}")
}

fn idle_ms(producer: &ProducerState) -> i64 {
    clock::wall_ms().saturating_sub(producer.last_timestamp)
}

/// The partitions of a topic or of all topics; with `replica`, only those of this broker.
async fn list_partitions(
    cluster: &mut Cluster,
    topic: Option<&str>,
    replica: Option<i32>,
) -> Result<Vec<Partition>, Exception> {
    let names = topic.as_ref().map(std::slice::from_ref);
    let mut partitions = Vec::new();
    for topic in cluster.metadata(names).await?.topics {
        Exception::check(topic.error_code, None)?;
        let name = topic.name.unwrap_or_default().to_string();
        let hosted = topic.partitions.iter();
        let hosted =
            hosted.filter(|it| replica.is_none_or(|id| it.replica_nodes.contains(&id.into())));
        partitions.extend(hosted.map(|it| (name.clone(), it.partition_index)));
    }
    partitions.sort_unstable();
    Ok(partitions)
}

/// The partitions in which coordinators will end the transactions of these producers.
async fn coordinated_partitions(
    cluster: &mut Cluster,
    producers: BTreeSet<ProducerId>,
) -> Result<BTreeSet<(ProducerId, Partition)>, String> {
    let action = format!("list transactions for {} producers", producers.len());
    let request =
        ListTransactionsRequest::default().with_producer_id_filters(Vec::from_iter(producers));
    let listed = coordinators::list(cluster, &request).await;
    let listed = listed.map_err(failed(&action))?;
    let mut coordinated = BTreeSet::new();
    for (_, transaction) in &listed {
        let topics = match coordinators::describe(cluster, &transaction.transactional_id).await {
            Ok((_, described)) => described.topics,
            Err(error) if error.is(ErrorCode::TransactionalIdNotFound) => continue,
            Err(error) => {
                return Err(failed(&format!("describe {} transactions", listed.len()))(
                    error,
                ));
            }
        };
        for topic in topics {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|index| (topic.topic.to_string(), *index));
            coordinated.extend(partitions.map(|partition| (transaction.producer_id, partition)));
        }
    }
    Ok(coordinated)
}

fn print(hanging: Vec<(Partition, ProducerState)>) {
    let rows = hanging.into_iter().map(|((topic, index), producer)| {
        [
            topic,
            index.to_string(),
            producer.producer_id.0.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.current_txn_start_offset.to_string(),
            producer.last_timestamp.to_string(),
            (idle_ms(&producer) / MINUTE_MS).to_string(),
        ]
    });
    let titles = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    print_tab_table(titles, rows);
}
