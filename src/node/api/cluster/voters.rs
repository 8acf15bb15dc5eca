//! AddRaftVoter: versions 0-1. RemoveRaftVoter: version 0 (KIP-853).
//!
//! AddRaftVoter v1 allows a response before the commit, because a controller of Kafka that adds itself
//! fetches nothing while it waits (KIP-1186). A controller of Barnabas does not stop replicating, so
//! the response always follows the commit.

use std::sync::Arc;

use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::ClusterApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::controller::{ControllerContext, RequestOrigin};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::error_message;
use barnabas_base::NodeId;
use barnabas_controller::requests::WriteRecords;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::records::control::VoterEndpoint;
use barnabas_quorum::{ChangeOutcome, VoterChange, VoterKey};
use barnabas_security::acl::Operation;
use barnabas_security::audit::Change;

/// The most characters of a wrong cluster id that a response repeats.
const QUOTED_CHARS_MAX: usize = 255;

/// The error message that Kafka sends with a successful response.
const SUCCESS: &str = ErrorCode::None.name();

impl Refuse<ClusterApis> for AddRaftVoterRequest {
    type Response = AddRaftVoterResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> AddRaftVoterResponse {
        AddRaftVoterResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(refusal))
    }
}

/// Forwards the request in the oldest version that can express it, since the controller may be older
/// than this broker.
pub(crate) async fn forward_add_voter(
    ctx: RequestContext,
    request: Arc<AddRaftVoterRequest>,
) -> Result<Reply<AddRaftVoterResponse>, Refusal> {
    let version = i16::from(!request.ack_when_committed);
    Ok(ctx.forward(&*request, version).await?.into())
}

pub(crate) async fn add_voter(
    ctx: ControllerContext,
    request: Arc<AddRaftVoterRequest>,
) -> Result<Reply<AddRaftVoterResponse>, Refusal> {
    check_request(&ctx, request.cluster_id.as_deref())?;
    let endpoints = request.listeners.iter().map(|listener| VoterEndpoint {
        name: listener.name.to_uppercase(),
        host: listener.host.to_string(),
        port: listener.port,
    });
    let voter = VoterKey {
        id: NodeId(request.voter_id),
        directory: request.voter_directory_id.into(),
    };
    change_voters(&ctx, &VoterChange::Add(voter, endpoints.collect())).await?;
    let response = AddRaftVoterResponse::default().with_error_message(Some(SUCCESS.into()));
    Ok(response.into())
}

pub(crate) async fn remove_voter(
    ctx: ControllerContext,
    request: Arc<RemoveRaftVoterRequest>,
) -> Result<Reply<RemoveRaftVoterResponse>, Refusal> {
    check_request(&ctx, request.cluster_id.as_deref())?;
    let voter = VoterKey {
        id: NodeId(request.voter_id),
        directory: request.voter_directory_id.into(),
    };
    let response = match change_voters(&ctx, &VoterChange::Remove(voter)).await? {
        ChangeOutcome::Committed => {
            let message = StrBytes::from_static_str(SUCCESS);
            RemoveRaftVoterResponse::default().with_error_message(Some(message))
        }
        // This leader was the voter to remove and has resigned, so its successor must get the
        // request. It is forwarded from here, because the Java client would never retry if it
        // described the quorum during the election.
        ChangeOutcome::HandedOver if matches!(ctx.origin, RequestOrigin::Connection) => {
            let channel = ctx.controller.route.channel();
            ctx.forward_on(&channel, &*request, ctx.version).await?
        }
        ChangeOutcome::HandedOver => return Err(ctx.not_controller()),
    };
    Ok(response.into())
}

fn check_request(ctx: &ControllerContext, cluster_id: Option<&str>) -> Result<(), Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    let own = &ctx.node.cluster_id;
    let Some(given) = cluster_id.filter(|id| id != own) else {
        return Ok(());
    };
    let given: String = given.chars().take(QUOTED_CHARS_MAX).collect();
    let message = format!("The given id \"{given}\" doesn't match the cluster id \"{own}\"");
    Err(Refusal::new(ErrorCode::InconsistentClusterId, message))
}

/// Changes the set of voters, and writes the change to the audit log once it is committed.
async fn change_voters(
    ctx: &ControllerContext,
    change: &VoterChange,
) -> Result<ChangeOutcome, Refusal> {
    let commit = |record| async move {
        let records = vec![record];
        ctx.send_to_controller(WriteRecords { records }).await?;
        ctx.requester().log([describe(change)]);
        Ok(())
    };
    let changed = ctx.node.quorum.change_voters(change, commit).await;
    changed.map_err(|refusal| match (refusal.code, &ctx.origin) {
        // The broker then sends the request to the next leader.
        (ErrorCode::NotLeaderOrFollower, RequestOrigin::Forwarded { .. }) => ctx.not_controller(),
        (ErrorCode::NotLeaderOrFollower, _) => Refusal::new(refusal.code, ""),
        _ => refusal,
    })
}

fn describe(change: &VoterChange) -> Change {
    let VoterKey { id, directory } = change.voter();
    let directory = format!("directory {directory}");
    match change {
        VoterChange::Add(_, endpoints) => {
            let listeners = endpoints.iter();
            let listeners = listeners.map(|it| format!(", {}://{}:{}", it.name, it.host, it.port));
            Change::new("added a voter", id)
                .with_new(Some(directory + &String::from_iter(listeners)))
        }
        VoterChange::Remove(_) => Change::new("removed a voter", id).with_old(Some(directory)),
    }
}
