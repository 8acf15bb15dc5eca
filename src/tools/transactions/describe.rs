//! The sub-commands `list`, `describe` and `describe-producers`.

use kafka_protocol::messages::ListTransactionsRequest;

use super::arguments::{connect, partition};
use super::coordinators;
use super::partitions::describe_producers;
use super::report::{failed, number_or_none};
use crate::names::string;
use barnabas_command::output::print_tab_table;
use barnabas_command::subcommands::Call;
use barnabas_os::clock;

pub(super) async fn list(call: &Call) -> Result<(), String> {
    let pattern = call.value("--transactional-id-pattern");
    let request = ListTransactionsRequest::default()
        .with_duration_filter(call.number("--duration-filter").unwrap_or(-1_i64).max(-1))
        .with_transactional_id_pattern(pattern.filter(|it| !it.is_empty()).map(string));
    let action = "list transactions";
    let cluster = &mut connect(call, action).await?;
    let listed = coordinators::list(cluster, &request).await;
    let rows = listed.map_err(failed(action))?.into_iter();
    let rows = rows.map(|(coordinator, transaction)| {
        [
            transaction.transactional_id.to_string(),
            coordinator.to_string(),
            transaction.producer_id.0.to_string(),
            transaction.transaction_state.to_string(),
        ]
    });
    print_tab_table(
        [
            "TransactionalId",
            "Coordinator",
            "ProducerId",
            "TransactionState",
        ],
        rows,
    );
    Ok(())
}

pub(super) async fn transaction(call: &Call) -> Result<(), String> {
    let id = call.value("--transactional-id").unwrap_or_default();
    let action = &format!("describe transaction state of transactional-id `{id}`");
    let cluster = &mut connect(call, action).await?;
    let described = coordinators::describe(cluster, id).await;
    let (coordinator, transaction) = described.map_err(failed(action))?;
    let mut partitions = Vec::new();
    for topic in &transaction.topics {
        partitions.extend(
            topic
                .partitions
                .iter()
                .map(|index| (topic.topic.as_str(), *index)),
        );
    }
    partitions.sort_unstable();
    let partitions = partitions
        .iter()
        .map(|(topic, index)| format!("{topic}-{index}"));
    let start_ms = transaction.transaction_start_time_ms;
    let duration = match start_ms {
        ..0 => number_or_none(start_ms),
        _ => (clock::wall_ms() - start_ms).to_string(),
    };
    let columns = [
        ("CoordinatorId", coordinator.to_string()),
        ("TransactionalId", id.to_owned()),
        ("ProducerId", transaction.producer_id.0.to_string()),
        ("ProducerEpoch", transaction.producer_epoch.to_string()),
        (
            "TransactionState",
            transaction.transaction_state.to_string(),
        ),
        (
            "TransactionTimeoutMs",
            transaction.transaction_timeout_ms.to_string(),
        ),
        ("CurrentTransactionStartTimeMs", number_or_none(start_ms)),
        ("TransactionDurationMs", duration),
        ("TopicPartitions", partitions.collect::<Vec<_>>().join(",")),
    ];
    let titles = columns.each_ref().map(|(title, _)| *title);
    print_tab_table(titles, [columns.map(|(_, cell)| cell)]);
    Ok(())
}

pub(super) async fn producers(call: &Call) -> Result<(), String> {
    let (topic, index) = partition(call);
    let replica = call.number::<i32>("--broker-id");
    let broker = replica.map_or_else(|| "leader".to_owned(), |id| format!("broker {id}"));
    let action = &format!("describe producers for partition {topic}-{index} on {broker}");
    let cluster = &mut connect(call, action).await?;
    let described = describe_producers(cluster, &[(topic, index)], replica).await;
    let producers = described.map_err(failed(action))?.into_values().flatten();
    let rows = producers.map(|producer| {
        [
            producer.producer_id.0.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            number_or_none(producer.current_txn_start_offset),
        ]
    });
    let titles = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    print_tab_table(titles, rows);
    Ok(())
}
