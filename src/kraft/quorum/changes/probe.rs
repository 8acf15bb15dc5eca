//! Asks a controller, on a new connection, whether it can take part in the quorum at an address.

use super::rules::Absence;
use crate::addresses::address_of;
use crate::rpc::connections::content_of;
use crate::rpc::peers::{Peers, RequestError, decode_response};
use crate::rpc::wire::{PreVoteRequest, PreVoteResponse, RequestHeader, VoterRequest};
use crate::storage::members::Member;
use barnabas_base::NodeId;
use barnabas_os::clock;
use barnabas_protocol::private_apis::VoterMessageRequest;

/// Returns the end offset of the controller's log, if it responds now. Its recent responses to
/// other requests would prove nothing, since its process may have ended a moment ago.
pub(super) async fn probe(peers: &Peers, id: NodeId, member: &Member) -> Result<i64, Absence> {
    let shared = &peers.shared;
    let settings = &peers.shared.settings;
    let is_recorded = shared.voters.borrow().members.get_node(&id.0) == Some(member);
    let address = if is_recorded {
        shared.voter_address(id)
    } else {
        address_of(&member.endpoints, settings.connector.listener_name())
    };
    let address = address.ok_or_else(|| Absence::Unreachable("it has no address".to_owned()))?;
    let request = VoterRequest::PreVote(PreVoteRequest {
        header: RequestHeader {
            recorded_directory: member.directory,
            ..peers.header(id, member.directory)
        },
        ..peers.pre_vote(id, true)
    });
    let call = async {
        let connected = settings.connect(&address).await;
        let mut connection = connected.map_err(RequestError::failed)?;
        let request = VoterMessageRequest(request.encode());
        let response = connection.call_in_version(&request, 0).await;
        decode_response::<PreVoteResponse>(&content_of(response.map_err(RequestError::failed)?)?)
    };
    let response = tokio::select! {
        biased;
        response = call => response,
        () = clock::sleep(settings.timeouts.request) => Err(RequestError::failed("no response")),
    };
    match response {
        Err(error) => Err(Absence::Unreachable(format!("at {address}, {error}"))),
        Ok(response) if !response.follows_voter_changes => Err(Absence::EarlierRelease),
        Ok(response) if response.is_catching_up => Err(Absence::Lagging),
        Ok(response) => Ok(response.end_offset),
    }
}
