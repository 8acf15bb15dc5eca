//! Reports to the controller which log directory contains each replica, and which directories have
//! failed (AssignmentsManager, BrokerLifecycleManager.propagateDirectoryFailure, KIP-858).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::AssignReplicasToDirsRequest;
use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use tokio::sync::watch;

use super::parts::NodeParts;
use barnabas_base::logging::{debug, warn};
use barnabas_base::{DirectoryId, TopicId};
use barnabas_client::ControllerChannel;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_os::{clock, tasks};
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::dirs::assignments::{DirAssignment, DirAssignmentReport};
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::assignments";

/// The number of replicas in one request (AssignReplicasToDirsRequest.MAX_ASSIGNMENTS_PER_REQUEST).
const MAX_REPLICAS_PER_REQUEST: usize = 2250;
/// The delay before a rejected request is sent again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The time after which a request without a response is sent again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Reports each change until the node stops. The ids of failed directories go to `failed`, from
/// where the heartbeats take them.
pub(super) fn report_directories(
    node: &NodeParts,
    channel: ControllerChannel,
    broker_epoch: i64,
    replicas: &Arc<ReplicaManager>,
    failed: watch::Sender<Vec<DirectoryId>>,
) {
    let replicas = replicas.clone();
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(node.id.0.into())
        .with_broker_epoch(broker_epoch);
    node.tasks
        .spawn_until_stopped("replica-places", async move {
            let denial = NodeDenialLog::default();
            loop {
                replicas.wait_for_dir_changes().await;
                let manager = replicas.clone();
                let report = tasks::spawn_blocking(move || {
                    manager.take_dir_assignment_report(MAX_REPLICAS_PER_REQUEST)
                });
                let DirAssignmentReport {
                    replicas: moved,
                    failed_dirs: now,
                } = report.await.expect("taking a report does not panic");
                if !moved.is_empty()
                    && !assign_replicas(&channel, request.clone(), &moved, &denial).await
                {
                    replicas.requeue_dir_assignments(&moved);
                    clock::sleep(RETRY_DELAY).await;
                    continue;
                }
                // Failed directories are published after the assignments, so that the controller elects
                // no new leader for a replica that has left such a directory.
                failed.send_if_modified(|before| {
                    let is_news = *before != now;
                    *before = now;
                    is_news
                });
            }
        });
}

/// Sends AssignReplicasToDirs for the `moved` replicas. Returns false if it must be sent again.
async fn assign_replicas(
    channel: &ControllerChannel,
    mut request: AssignReplicasToDirsRequest,
    moved: &[DirAssignment],
    denial: &NodeDenialLog,
) -> bool {
    let mut directories: BTreeMap<DirectoryId, BTreeMap<TopicId, Vec<PartitionData>>> =
        BTreeMap::new();
    for replica in moved {
        let topics = directories.entry(replica.dir).or_default();
        topics
            .entry(replica.topic_id)
            .or_default()
            .push(PartitionData::default().with_partition_index(replica.index));
    }
    for (id, topics) in directories {
        let topics = topics.into_iter().map(|(id, partitions)| {
            TopicData::default()
                .with_topic_id(id.0.into())
                .with_partitions(partitions)
        });
        request.directories.push(
            DirectoryData::default()
                .with_id(id.0.into())
                .with_topics(topics.collect()),
        );
    }
    debug!(
        replicas = moved.len(),
        "reporting the directories of replicas to the controller"
    );
    let response = channel.call(&request, REQUEST_TIMEOUT).await;
    let reason = match response.map(|it| ErrorCode::check(it.error_code)) {
        // Rejected partitions were deleted or belong to another broker by now.
        Ok(Ok(())) => return true,
        Ok(Err(ErrorCode::ClusterAuthorizationFailed)) => {
            denial.log(
                "the controller",
                "the directories of replicas cannot be reported",
            );
            return false;
        }
        Ok(Err(code)) => code.name().to_owned(),
        Err(error) => error.to_string(),
    };
    warn!(
        reason,
        "the directories of replicas cannot be reported to the controller"
    );
    false
}
