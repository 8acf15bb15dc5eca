//! The sub-commands that end a transaction: `abort` in one partition, and
//! `forceTerminateTransaction` at its coordinator.

use super::arguments::{connect, partition};
use super::coordinators::fence;
use super::partitions::{AbortMarker, describe_producers};
use super::report::failed;
use barnabas_client::Cluster;
use barnabas_command::subcommands::Call;

pub(super) async fn abort(call: &Call) -> Result<(), String> {
    let (marker, connected) = match call.number("--start-offset") {
        Some(offset) => {
            let (marker, cluster) = marker_at_offset(call, offset).await?;
            (marker, Some(cluster))
        }
        None => (marker_of_arguments(call)?, None),
    };
    let action = &format!("abort transaction {marker}");
    let mut cluster = match connected {
        Some(cluster) => cluster,
        None => connect(call, action).await?,
    };
    marker.write(&mut cluster).await.map_err(failed(action))
}

/// Asks the leader for the producer whose open transaction begins at an offset.
async fn marker_at_offset(call: &Call, offset: i64) -> Result<(AbortMarker, Cluster), String> {
    let (topic, index) = partition(call);
    let action = &format!("validate producer state for partition {topic}-{index}");
    let mut cluster = connect(call, action).await?;
    let described = describe_producers(&mut cluster, &[partition(call)], None).await;
    let mut producers = described.map_err(failed(action))?.into_values().flatten();
    // A producer without an open transaction has the offset -1.
    let found = producers.find(|it| offset >= 0 && it.current_txn_start_offset == offset);
    let producer = found.ok_or_else(|| {
        format!(
            "Could not find any open transactions starting at offset {offset} on partition \
             {topic}-{index}"
        )
    })?;
    let marker = AbortMarker {
        partition: (topic, index),
        producer_id: producer.producer_id.0,
        producer_epoch: producer.producer_epoch.try_into().unwrap_or(-1),
        coordinator_epoch: producer.coordinator_epoch.max(0),
    };
    Ok((marker, cluster))
}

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
    let cluster = &mut connect(call, action).await?;
    fence(cluster, id).await.map_err(failed(action))
}
