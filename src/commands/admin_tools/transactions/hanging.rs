//! `find-hanging`: finds transactions that are open in a partition, but that no coordinator will
//! end.

use std::collections::BTreeSet;

use serde_json::json;

use super::arguments::connect;
use super::describe::describe_producers;
use super::report::{failed, number_or_none, producer_json};
use crate::admin::exception;
use crate::json_output::{self, merged};
use barnabas_admin::transactions::{Producer, TransactionFilter};
use barnabas_admin::{Admin, Partition};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::output::print_tab_table;
use barnabas_tool_support::subcommands::Call;

const DEFAULT_TIMEOUT_MINUTES: i64 = 15;
const MINUTE_MS: i64 = 60_000;
/// The number of partitions whose producers are requested at once.
const PARTITIONS_MAX: usize = 500;

pub(super) async fn find(call: &Call) -> Result<(), String> {
    let topic = call.value("--topic");
    let replica = call.number("--broker-id");
    let (mut admin, partitions) = match (topic, call.number("--partition")) {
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
            let admin = connect(call, &describing(1, replica)).await?;
            (admin, vec![(topic.to_owned(), index)])
        }
        (topic, None) => {
            let action = topic.map_or("list topics", |_| "describe 1 topics");
            let mut admin = connect(call, action).await?;
            let listed = list_partitions(&mut admin, topic, replica).await;
            (admin, listed.map_err(failed(action))?)
        }
    };
    let minutes = call.number("--max-transaction-timeout");
    let timeout_ms = minutes.unwrap_or(DEFAULT_TIMEOUT_MINUTES) * MINUTE_MS;
    let mut open = Vec::new();
    for partitions in partitions.chunks(PARTITIONS_MAX) {
        let described = describe_producers(&mut admin, partitions, replica).await;
        let described = described.map_err(failed(&describing(partitions.len(), replica)))?;
        for (partition, producers) in described {
            let late = producers.into_iter();
            let late = late.filter(|it| it.transaction_start.is_some() && idle_ms(it) > timeout_ms);
            open.extend(late.map(|producer| (partition.clone(), producer)));
        }
    }
    if !open.is_empty() {
        let producers = open.iter().map(|(_, producer)| producer.id);
        let coordinated = coordinated_partitions(&mut admin, producers.collect()).await?;
        open.retain(|(partition, it)| !coordinated.contains(&(it.id, partition.clone())));
    }
    print(open);
    Ok(())
}

/// Names the DescribeProducers request in an error, with `replica` printed as a Java `Optional`.
fn describing(partitions: usize, replica: Option<i32>) -> String {
    let broker = replica.map_or_else(|| ".empty".to_owned(), |id| format!("[{id}]"));
    format!("describe producers for {partitions} partitions on broker Optional{broker}")
}

fn idle_ms(producer: &Producer) -> i64 {
    clock::wall_ms().saturating_sub(producer.last_timestamp)
}

/// The partitions of a topic or of all topics; with `replica`, only those of this broker.
async fn list_partitions(
    admin: &mut Admin,
    topic: Option<&str>,
    replica: Option<i32>,
) -> Result<Vec<Partition>, Exception> {
    let names = topic.as_ref().map(std::slice::from_ref);
    let mut partitions = Vec::new();
    for topic in admin.metadata(names).await?.topics {
        if let Some(code) = topic.error {
            return Err(exception(code));
        }
        let hosted = topic.partitions.iter();
        let hosted = hosted.filter(|it| replica.is_none_or(|id| it.replicas.contains(&id)));
        partitions.extend(hosted.map(|it| (topic.name.clone(), it.index)));
    }
    partitions.sort_unstable();
    Ok(partitions)
}

/// The (producer id, partition) pairs that belong to a transaction at a coordinator. The
/// coordinator will end these, so they are not hanging.
async fn coordinated_partitions(
    admin: &mut Admin,
    producers: BTreeSet<i64>,
) -> Result<BTreeSet<(i64, Partition)>, String> {
    let action = format!("list transactions for {} producers", producers.len());
    let filter = TransactionFilter {
        producer_ids: &Vec::from_iter(producers),
        ..TransactionFilter::default()
    };
    let listed = admin.list_transactions(filter).await;
    let listed = listed.map_err(failed(&action))?;
    let mut coordinated = BTreeSet::new();
    for transaction in &listed {
        let described = admin.describe_transaction(&transaction.id).await;
        let partitions = match described.map_err(Exception::from) {
            Ok(described) => described.partitions.into_iter(),
            Err(error) if error.is(ErrorCode::TransactionalIdNotFound) => continue,
            Err(error) => {
                return Err(failed(&format!("describe {} transactions", listed.len()))(
                    error,
                ));
            }
        };
        coordinated.extend(partitions.map(|partition| (transaction.producer_id, partition)));
    }
    Ok(coordinated)
}

fn print(hanging: Vec<(Partition, Producer)>) {
    if json_output::is_wanted() {
        let rows = hanging.iter().map(|((topic, index), producer)| {
            let more = json!({ "topic": topic, "partition": index, "idle_ms": idle_ms(producer) });
            merged(producer_json(producer), more)
        });
        return json_output::print_list("transactions", rows);
    }
    let rows = hanging.into_iter().map(|((topic, index), producer)| {
        [
            topic,
            index.to_string(),
            producer.id.to_string(),
            producer.epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            number_or_none(producer.transaction_start),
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
