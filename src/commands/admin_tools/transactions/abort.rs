//! The sub-commands that end a transaction: `abort` in one partition, and
//! `forceTerminateTransaction` at its coordinator.

use super::arguments::{connect, partition};
use super::describe::describe_producers;
use super::report::failed;
use barnabas_admin::Admin;
use barnabas_admin::transactions::AbortMarker;
use barnabas_tool_support::subcommands::Call;

pub(super) async fn abort(call: &Call) -> Result<(), String> {
    let (marker, connected) = match call.number("--start-offset") {
        Some(offset) => {
            let (marker, admin) = marker_at_offset(call, offset).await?;
            (marker, Some(admin))
        }
        None => (marker_of_arguments(call)?, None),
    };
    let action = &format!("abort transaction {marker}");
    let mut admin = match connected {
        Some(admin) => admin,
        None => connect(call, action).await?,
    };
    admin
        .abort_transaction(&marker)
        .await
        .map_err(failed(action))
}

/// Asks the leader for the producer whose open transaction begins at an offset.
async fn marker_at_offset(call: &Call, offset: i64) -> Result<(AbortMarker, Admin), String> {
    let (topic, index) = partition(call);
    let action = &format!("validate producer state for partition {topic}-{index}");
    let mut admin = connect(call, action).await?;
    let described = describe_producers(&mut admin, &[partition(call)], None).await;
    let mut producers = described.map_err(failed(action))?.into_values().flatten();
    let found = producers.find(|it| it.transaction_start == Some(offset));
    let producer = found.ok_or_else(|| {
        format!(
            "Could not find any open transactions starting at offset {offset} on partition \
             {topic}-{index}"
        )
    })?;
    let marker = AbortMarker {
        partition: (topic, index),
        producer_id: producer.id,
        producer_epoch: producer.epoch.try_into().unwrap_or(-1),
        coordinator_epoch: producer.coordinator_epoch.max(0),
    };
    Ok((marker, admin))
}

/// Builds the abort marker from `--producer-id`, `--producer-epoch` and `--coordinator-epoch`.
fn marker_of_arguments(call: &Call) -> Result<AbortMarker, String> {
    let producer_id = call.number("--producer-id").ok_or(
        "The transaction to abort must be identified either with --start-offset (for brokers on \
         3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older \
         brokers)",
    )?;
    let producer_epoch = call.number("--producer-epoch");
    let producer_epoch = producer_epoch.ok_or("Missing required argument --producer-epoch")?;
    let epoch = call.number::<i32>("--coordinator-epoch");
    let epoch = epoch.ok_or("Missing required argument --coordinator-epoch")?;
    Ok(AbortMarker {
        partition: partition(call),
        producer_id,
        producer_epoch,
        // A producer that has no marker in the partition yet is described with the epoch -1.
        coordinator_epoch: epoch.max(0),
    })
}

pub(super) async fn terminate(call: &Call) -> Result<(), String> {
    let id = call.value("--transactionalId").unwrap_or_default();
    let action = &format!("force terminate transactionalId `{id}`");
    let admin = &mut connect(call, action).await?;
    admin.fence_producer(id).await.map_err(failed(action))
}
