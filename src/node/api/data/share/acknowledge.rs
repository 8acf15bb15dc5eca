//! ShareAcknowledge: versions 1-2.
//!
//! - The acknowledgements for a partition are applied as a whole or not at all, and the response is
//!   sent once the share coordinator has stored them.
//! - The final epoch closes the session, which releases the other records of the member.
//! - v2 renewal of locks (KIP-1222)

use std::collections::BTreeMap;
use std::sync::Arc;

use super::checks::{PartitionChecks, Referrals, check_member, lock_timeout_ms, to_refusal};
use crate::table::DataApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgeTopic, ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use barnabas_share::loaded::Unconfirmed;
use barnabas_share::partition::Acknowledgements;
use barnabas_share::session::{FINAL_EPOCH, INITIAL_EPOCH, PartitionId, ShareSession};

impl Refuse<DataApis> for ShareAcknowledgeRequest {
    type Response = ShareAcknowledgeResponse;

    fn refuse(&self, _: i16, refusal: &Refusal) -> ShareAcknowledgeResponse {
        ShareAcknowledgeResponse {
            error_code: refusal.code.code(),
            ..Default::default()
        }
    }
}

/// Takes the acknowledgements of a member.
pub(crate) async fn share_acknowledge(
    ctx: RequestContext,
    request: Arc<ShareAcknowledgeRequest>,
) -> Result<Reply<ShareAcknowledgeResponse>, Refusal> {
    let ids = check_member(
        &ctx,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    let shares = &ctx.broker.shares;
    let epoch = request.share_session_epoch;
    if epoch == INITIAL_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }
    let (session, settings) = shares.continue_session(ids, epoch)?;
    let applied = Applied::new(&ctx, &session, &request.topics, request.is_renew_ack);
    if epoch == FINAL_EPOCH {
        shares.close_session(&session);
    }
    Ok(Reply::PendingInOrder(Box::pin(async move {
        let mut response = ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: lock_timeout_ms(&settings),
            ..Default::default()
        };
        let mut referrals = Referrals::default();
        for Confirmation {
            id,
            error_code,
            error_message,
        } in applied.confirmed(&ctx).await
        {
            let partition = ShareAcknowledgePartitionResponse {
                partition_index: id.1,
                error_code,
                error_message,
                current_leader: referrals.leader_for(&ctx, id, error_code),
            };
            match response
                .responses
                .last_mut()
                .filter(|it| it.topic_id == id.0)
            {
                Some(topic) => topic.partitions.push(partition),
                None => response.responses.push(ShareAcknowledgeTopicResponse {
                    topic_id: id.0,
                    partitions: vec![partition],
                }),
            }
        }
        response.node_endpoints = referrals.into_endpoints(&ctx);
        response
    })))
}

/// The acknowledgements of a request, by partition (KafkaApis.handleAcknowledgements).
#[derive(Default)]
pub(super) struct Applied(Vec<(PartitionId, Step)>);

/// What has happened to the acknowledgements for one partition.
enum Step {
    Refused(ErrorCode),
    /// The request lists the partition without acknowledgements.
    Empty,
    /// This broker has not loaded the share partition.
    NotLoaded,
    /// They are applied in memory, and may not be stored by the share coordinator yet.
    Applied(Unconfirmed),
}

impl Applied {
    /// Applies the acknowledgements. The last entry of a partition replaces earlier ones.
    pub(super) fn new(
        ctx: &RequestContext,
        session: &ShareSession,
        topics: &[AcknowledgeTopic],
        may_renew: bool,
    ) -> Self {
        let mut requested = BTreeMap::new();
        for topic in topics {
            for partition in &topic.partitions {
                let id = (topic.topic_id, partition.partition_index);
                requested.insert(id, &partition.acknowledgement_batches);
            }
        }
        let mut checks = PartitionChecks::new(ctx);
        let steps = requested.into_iter().map(|(id, batches)| {
            let parsed = Acknowledgements::parse(batches, may_renew);
            let step = match (checks.check(id), parsed) {
                (Err(code @ ErrorCode::UnknownTopicId), _) | (Err(code), Some(_)) => {
                    Step::Refused(code)
                }
                (_, None) => Step::Refused(ErrorCode::InvalidRequest),
                (Ok(()), Some(parsed)) if parsed.is_empty() => Step::Empty,
                (Ok(()), Some(parsed)) => match ctx.broker.shares.find(session, id) {
                    Some(partition) => {
                        Step::Applied(partition.acknowledge(&session.member, parsed))
                    }
                    None => Step::NotLoaded,
                },
            };
            (id, step)
        });
        let mut steps: Vec<_> = steps.collect();
        if steps
            .iter()
            .all(|(_, step)| matches!(step, Step::Refused(_) | Step::Empty))
        {
            steps.retain(|(_, step)| !matches!(step, Step::Empty));
        }
        Self(steps)
    }

    /// Returns the result of each partition, once all writes have ended.
    pub(super) async fn confirmed(self, ctx: &RequestContext) -> Vec<Confirmation> {
        let mut results = Vec::with_capacity(self.0.len());
        for (id, step) in self.0 {
            let refusal = match step {
                Step::Refused(code) => {
                    results.push(Confirmation {
                        id,
                        error_code: code.code(),
                        error_message: None,
                    });
                    continue;
                }
                Step::Empty => None,
                Step::NotLoaded => Some(ErrorCode::UnknownTopicOrPartition.into()),
                Step::Applied(unconfirmed) => tokio::select! {
                    biased;
                    confirmed = unconfirmed.confirmed() => confirmed.err().map(to_refusal),
                    () = ctx.node.shutdown.stopped() => Some(ErrorCode::NotLeaderOrFollower.into()),
                },
            };
            results.push(Confirmation {
                id,
                error_code: refusal.as_ref().map_or(0, |it| it.code.code()),
                error_message: refusal.map(|it| it.message_or_default().to_owned()),
            });
        }
        results
    }
}

/// The result of the acknowledgements of one partition.
pub(super) struct Confirmation {
    pub(super) id: PartitionId,
    pub(super) error_code: i16,
    pub(super) error_message: Option<String>,
}
