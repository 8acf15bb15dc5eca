//! Decides whether a request is meant for this controller and belongs to its quorum.
//!
//! The *origin* of a log identifies its history: an id, and the number of times that an operator
//! has *rebuilt* the quorum. A *probe* is a pre-vote that only tests the connection.

use crate::rpc::rejection::RejectedRequest;
use crate::rpc::wire::{RequestHeader, VoterRequest};
use crate::second_cluster;
use crate::shared::Shared;
use barnabas_base::NodeId;
use barnabas_base::Uuid;

pub(super) fn decode_and_check(
    shared: &Shared,
    message: &[u8],
) -> Result<VoterRequest, RejectedRequest> {
    let request = VoterRequest::decode(message)?;

    // The first two checks come before the general ones, because they act on requests that those
    // would reject: a leader with another cluster id, and a sender for which this node is no voter
    // yet.
    if let VoterRequest::Append(append) = &request {
        second_cluster::check_append(shared, append)?;
    }
    join_rebuilt_quorum(shared, &request)?;
    check_parties(shared, &request)?;
    check_content(shared, &request)?;
    Ok(request)
}

/// Makes an observer with a replaced disk a voter if its options list it in a rebuilt quorum. No
/// leader could add it, since that quorum may need it for a majority.
fn join_rebuilt_quorum(shared: &Shared, request: &VoterRequest) -> Result<(), RejectedRequest> {
    let settings = &shared.settings;
    let header = request.header();
    let is_for_this_voter = request.cluster_id() == settings.cluster_id
        && header.receiver == settings.node_id.0
        && settings.voters.contains(&settings.node_id);
    if is_for_this_voter && header.rebuilds > shared.voter_state.lock().origin().rebuilds {
        shared.voter_state.lock().unbind()?;
        shared.publish_voters(&shared.log.lock());
    }
    Ok(())
}

/// Checks that the request belongs to the history of this log.
pub(super) fn check_content(
    shared: &Shared,
    request: &VoterRequest,
) -> Result<(), RejectedRequest> {
    check_origin(shared, request)?;
    if !request.has_possible_numbers() {
        return Err(RejectedRequest::Invalid(
            "its epochs and offsets contradict each other",
        ));
    }
    let log = shared.log.lock();
    let mut positions = request.log_positions().into_iter();
    if let Some(position) = positions.find(|position| !position.is_consistent_with(&log)) {
        return Err(RejectedRequest::Offsets(position.end_offset));
    }
    Ok(())
}

/// Refuses a sender whose log has another history, or predates a rebuild. Also stores the sender's
/// number of rebuilds if it is the highest so far.
fn check_origin(shared: &Shared, request: &VoterRequest) -> Result<(), RejectedRequest> {
    let origin = request.header().log_origin();
    let mut state = shared.voter_state.lock();
    if origin.conflicts_with(state.origin()) {
        return Err(RejectedRequest::Origin);
    }
    // A sender whose log predates a rebuild is refused, except for its pre-votes. A voter with an
    // empty log reports no rebuilds either, and needs the responses before it can take part.
    if state.eligibility().is_given_up(origin) && !matches!(request, VoterRequest::PreVote(_)) {
        return Err(RejectedRequest::Rebuilt);
    }
    Ok(state.origin_seen(origin)?)
}

/// Checks that the request is meant for this voter, and comes from another one of its quorum.
fn check_parties(shared: &Shared, request: &VoterRequest) -> Result<(), RejectedRequest> {
    let theirs = request.cluster_id();
    let ours = &shared.settings.cluster_id;
    if theirs != ours {
        let theirs = theirs.chars().take(64).collect();
        let ours = ours.clone();
        return Err(RejectedRequest::Cluster { theirs, ours });
    }
    let header = request.header();
    let actual = shared.settings.node_id.0;
    let ours = shared.voter_ids();
    let is_voter = shared.is_voter();
    // Earlier releases send no header.
    if *header != RequestHeader::default() {
        if header.receiver != actual {
            let meant = header.receiver;
            return Err(RejectedRequest::Receiver { meant, actual });
        }

        // This node is the only voter of its log, yet a leader counts it among its own voters. That
        // leader runs an earlier release, which sends none of the proof that `second_cluster`
        // needs. So the node keeps running, and only reports that it is not ready.
        if matches!(request, VoterRequest::Append(it) if it.missing_voter.silence_ms < 0)
            && ours == [actual]
            && header.voters.contains(&actual)
            && shared.kraft_version() == 0
            && header.rebuilds >= shared.voter_state.lock().origin().rebuilds
        {
            shared.rival_leader.get_or_init(|| NodeId(request.sender()));
        }
        // Static voters must be configured alike everywhere, or two nodes could disagree on what a
        // majority is. Voters that are recorded in the log may differ for a while, until the leader
        // has replicated the change.
        let log = shared.log.lock();
        let are_in_log = log.voter_history().newest().from_records && log.end_offset() > 0;
        if header.voters != ours && !are_in_log && is_voter {
            let theirs = header.voters.iter().copied().take(64).collect();
            return Err(RejectedRequest::Voters { theirs, ours });
        }
    }
    check_directory(shared, header)?;
    // With dynamic voters, an unknown sender may have been added by a record that this log still
    // lacks. A probe is accepted from anyone, even from this node itself, because a leader also
    // probes its own new address.
    let sender = request.sender();
    let may_be_voter = ours.contains(&sender) || !is_voter || shared.kraft_version() > 0;
    let is_probe =
        matches!(request, VoterRequest::PreVote(it) if it.is_probe && it.later_epoch == 0);
    if (sender >= 0 && sender != actual && may_be_voter) || is_probe {
        Ok(())
    } else {
        Err(RejectedRequest::NotVoter(sender))
    }
}

/// A controller acts as a voter for a sender whose log names its directory, even if its own log
/// does not yet. It never stands in for another directory with its id.
fn check_directory(shared: &Shared, header: &RequestHeader) -> Result<(), RejectedRequest> {
    let meant = header.recorded_directory;
    let is_meant_by_id = meant == Uuid::ZERO || !shared.voter_state.lock().is_bound_to_directory();
    if meant == shared.settings.directory_id.0 || (is_meant_by_id && shared.is_voter()) {
        Ok(())
    } else {
        Err(RejectedRequest::Observer)
    }
}
