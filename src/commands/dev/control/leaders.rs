//! `/leaders` moves the leader of a partition, or the coordinator of a group or a transactional id.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Method;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::json::Json;
use super::nodes::broker_id;
use super::route::Route;
use crate::cluster::Cluster;
use crate::node::NotRunning;
use crate::pending::{Pending, retry};
use barnabas_base::logging::info;
use barnabas_base::{NodeId, TopicPartition};
use barnabas_coordinator::group::requests::DescribeGroups;
use barnabas_coordinator::shards;
use barnabas_coordinator::txn::requests::DescribeTransaction;
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use barnabas_protocol::text::STRING_BYTES_MAX;

const LOGGER: &str = "barnabas::dev::control::leaders";

/// The time for a new coordinator to load its partition.
const LOAD_TIME_MAX: Duration = Duration::from_secs(20);

pub(super) fn routes() -> Vec<Route> {
    vec![Route::new(Method::POST, "/leaders", move_leader)]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    topic: Option<String>,
    partition: Option<i32>,
    group: Option<String>,
    transactional_id: Option<String>,
    node: i32,
}

/// What gets a new leader.
#[derive(Clone)]
enum Subject {
    Partition(TopicPartition),
    Group(String),
    TransactionalId(String),
}

/// The partition after the move.
#[derive(Serialize)]
struct Moved {
    topic: String,
    partition: i32,
    leader: i32,
    leader_epoch: i32,
    replicas: Vec<i32>,
}

async fn move_leader(
    State(cluster): State<Arc<Cluster>>,
    Json(body): Json<Move>,
) -> Result<Json<Moved>, ApiError> {
    let node = broker_id(&cluster, body.node)?;
    let subject = body.into_subject()?;
    let moved = cluster.change(move |cluster| async move {
        if !cluster.node(node)?.is_running() {
            return Err(NotRunning(node).into());
        }
        let name = subject.partition(&cluster, node).await?;
        let before = find(&cluster, &name)?;
        check_movable(&before, node)?;
        info!(partition = %name, node = node.0, "a test moves a leader");
        let incomplete = |pending| ApiError::timeout("the move is incomplete", pending);
        let moved = cluster.move_leader(&name, &before, node).await;
        moved.map_err(incomplete)?;
        let loaded = retry(LOAD_TIME_MAX, || subject.check_loaded(&cluster, node));
        loaded.await.map_err(incomplete)?;
        cluster.catch_up().await;
        let after = find(&cluster, &name)?;
        Ok(Json(Moved {
            topic: name.topic.to_string(),
            partition: name.partition,
            leader: after.leader.0,
            leader_epoch: after.leader_epoch.0,
            replicas: after.replicas.iter().map(|id| id.0).collect(),
        }))
    });
    moved.await
}

impl Move {
    fn into_subject(self) -> Result<Subject, ApiError> {
        let key = |key: String| {
            if (1..=STRING_BYTES_MAX).contains(&key.len()) {
                Ok(key)
            } else {
                Err(ApiError::invalid(format_args!(
                    "an id has 1 to {STRING_BYTES_MAX} bytes"
                )))
            }
        };
        match (
            self.topic,
            self.partition,
            self.group,
            self.transactional_id,
        ) {
            (Some(topic), Some(index), None, None) => {
                Ok(Subject::Partition(TopicPartition::new(topic, index)))
            }
            (None, None, Some(group), None) => key(group).map(Subject::Group),
            (None, None, None, Some(id)) => key(id).map(Subject::TransactionalId),
            _ => Err(ApiError::invalid(
                "name either topic and partition, or group, or transactional_id",
            )),
        }
    }
}

impl Subject {
    /// The partition whose leader moves. A missing internal topic is created through `node`.
    async fn partition(&self, cluster: &Cluster, node: NodeId) -> Result<TopicPartition, ApiError> {
        let (topic, key) = match self {
            Self::Partition(name) => return Ok(name.clone()),
            Self::Group(group) => (GROUP_METADATA_TOPIC, group),
            Self::TransactionalId(id) => (TRANSACTION_STATE_TOPIC, id),
        };
        let missing = |why: &str| {
            ApiError::conflict(
                "not_movable",
                format_args!("{topic} cannot be created: {why}"),
            )
        };
        let created = cluster.create_internal_topic(topic, node).await;
        created.map_err(|pending| missing(&pending.reason))?;
        let index = shards::partition_in(&*cluster.image()?, topic, key);
        Ok(TopicPartition::new(
            topic,
            index.ok_or_else(|| missing("it was deleted"))?,
        ))
    }

    /// Succeeds once a coordinator responds to requests.
    async fn check_loaded(&self, cluster: &Cluster, node: NodeId) -> Result<(), Pending> {
        let node = cluster.node(node)?;
        let subject = self.clone();
        let asked = node.on_broker(|broker| async move {
            match subject {
                Self::Partition(_) => {}
                Self::Group(id) => {
                    broker
                        .groups
                        .send(&id, DescribeGroups { groups: Vec::new() })
                        .await?;
                }
                Self::TransactionalId(id) => {
                    broker
                        .transactions
                        .send(&id, DescribeTransaction(id.as_str().into()))
                        .await?;
                }
            }
            Ok(())
        });
        asked.await
    }
}

fn find(cluster: &Cluster, name: &TopicPartition) -> Result<Arc<Partition>, ApiError> {
    let found = cluster
        .image()?
        .partition(&name.topic, name.partition)
        .cloned();
    found.ok_or_else(|| ApiError::not_found(format_args!("there is no partition {name}")))
}

fn check_movable(partition: &Partition, node: NodeId) -> Result<(), ApiError> {
    let refuse = |message| Err(ApiError::conflict("not_movable", message));
    if !partition.has_leader() {
        return refuse("the partition has no leader, so another node may lack committed records");
    }
    if partition.is_reassigning() && partition.replicas.first() != Some(&node) {
        return refuse("the partition is being reassigned");
    }
    Ok(())
}
