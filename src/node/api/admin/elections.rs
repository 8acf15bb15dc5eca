//! ElectLeaders: versions 0-2.
//!
//! - v0 preferred leaders only (KIP-183) · v1 also unclean elections, and an error for the whole
//!   request (KIP-460)

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::table::AdminApis;
use barnabas_api_common::controller::{ControllerContext, check_timeout};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{
    error_message, invalid_request, specific_error_message, topic_name,
};
use barnabas_controller::requests::{ElectLeaders, Election, PartitionResultsByName};
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::Operation;

/// The pause before an unclean election that waits for replicas is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl Refuse<AdminApis> for ElectLeadersRequest {
    type Response = ElectLeadersResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> ElectLeadersResponse {
        let topics = self.topic_partitions.iter().flatten().map(|topic| {
            let refused = topic.partitions.iter().map(|index| {
                partition_result(*index, &Err(refusal.clone()))
                    .with_error_message(specific_error_message(refusal))
            });
            ReplicaElectionResult::default()
                .with_topic(topic.topic.clone())
                .with_partition_result(refused.collect())
        });
        let mut response = ElectLeadersResponse::default();
        response.replica_election_results = topics.collect();
        if version >= 1 {
            response.error_code = refusal.code.code();
        }
        response
    }
}

pub(crate) async fn elect(
    ctx: ControllerContext,
    request: Arc<ElectLeadersRequest>,
) -> Result<Reply<ElectLeadersResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
        return Ok(ElectLeadersResponse::default().into());
    }
    check_timeout(request.timeout_ms)?;
    let election = match (ctx.version, request.election_type) {
        (0, _) | (_, 0) => Election::Preferred,
        (_, 1) => Election::Unclean,
        (_, other) => return Err(invalid_request(format!("Unknown election type {other}"))),
    };
    let to_pair = |it: &TopicPartitions| (it.topic.to_string(), it.partitions.clone());
    let partitions = request.topic_partitions.as_ref();
    let controller_request = ElectLeaders {
        election,
        partitions: partitions.map(|topics| topics.iter().map(to_pair).collect()),
        waited: Duration::ZERO,
    };
    let mut results = ctx.send_to_controller(controller_request).await?;
    let timeout = Duration::from_millis(request.timeout_ms.unsigned_abs().into());
    complete_comparisons(&ctx, &mut results, timeout).await?;
    let topics = results.into_iter().map(|(name, partitions)| {
        let partitions = partitions.iter();
        let partitions = partitions.map(|(index, result)| partition_result(*index, result));
        ReplicaElectionResult::default()
            .with_topic(topic_name(&name))
            .with_partition_result(partitions.collect())
    });
    Ok(ElectLeadersResponse::default()
        .with_replica_election_results(topics.collect())
        .into())
}

/// Completes the unclean elections in `results`. The controller answers REQUEST_TIMED_OUT while it
/// still waits for replicas to describe their logs, so these are repeated until `timeout`.
async fn complete_comparisons(
    ctx: &ControllerContext,
    results: &mut PartitionResultsByName<Result<(), Refusal>>,
    timeout: Duration,
) -> Result<(), Refusal> {
    let waits =
        |it: &Result<(), Refusal>| matches!(it, Err(it) if it.code == ErrorCode::RequestTimedOut);
    let began = clock::now();
    while clock::now() < began + timeout && !ctx.node.shutdown.is_stopping() {
        let topics = results.iter().map(|(name, partitions)| {
            let waiting = partitions.iter().filter(|it| waits(&it.1));
            (name.clone(), waiting.map(|it| it.0).collect::<Vec<_>>())
        });
        let topics: Vec<_> = topics.filter(|it| !it.1.is_empty()).collect();
        if topics.is_empty() {
            break;
        }
        clock::sleep(RETRY_DELAY).await;
        let repeated = ctx.send_to_controller(ElectLeaders {
            election: Election::Unclean,
            partitions: Some(topics),
            waited: clock::now() - began,
        });
        let newer = repeated.await?.into_iter().flat_map(|it| it.1);
        let older = results.iter_mut().flat_map(|it| &mut it.1);
        for (older, newer) in older.filter(|it| waits(&it.1)).zip(newer) {
            *older = newer;
        }
    }
    Ok(())
}

fn partition_result(index: i32, result: &Result<(), Refusal>) -> PartitionResult {
    let response = PartitionResult::default().with_partition_id(index);
    match result {
        Ok(()) => response.with_error_message(None),
        Err(refusal) => response
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(refusal)),
    }
}
