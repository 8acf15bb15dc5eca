//! Requests and responses between voters, in a format specific to Barnabas.
//!
//! Each log id is sent together with the end offset of its batch. The receiver finds the batch by
//! its epoch and that offset, since its own Raft index may differ (`raft/numbering.rs`).
//!
//! Earlier releases neither send nor read the tagged fields, and know no fragments.

use bytes::Bytes;

use crate::storage::members::are_within_limits;
use crate::storage::origin::LogOrigin;
use barnabas_base::Uuid;
use barnabas_protocol::codec::{self, Field, Malformed, message};
use barnabas_protocol::records::control::VoterEndpoint;

message! {
    /// Identifies the intended receiver of a request, and the quorum of its sender. An address may
    /// lead to any node, and without this check openraft would count the response of one voter for
    /// another.
    pub(crate) struct RequestHeader {
        receiver: i32 = -1,
        // The directory id in the receiver's last response, or zero.
        receiver_directory: Uuid,
        voters: Vec<i32>,
        // This and `origin` are the `LogOrigin` of the sender.
        rebuilds: i32,
        origin: i64,
    } tagged {
        // The directory that the sender's log has for the receiver; zero for static voters.
        0 recorded_directory: Uuid,
    }

    /// A tagged field in the response to a controller's fetch, which describes the leader's Raft
    /// log. `index` is the Raft index of the first batch in the response, or of the batch after the
    /// snapshot that the response names.
    pub(crate) struct LeaderLog {
        index: i64,
        rebuilds: i32,
        origin: i64,
        kraft_version: i16,
    }

    /// A Raft vote: the leader epoch, with an accepted leader or a candidate that got the vote.
    pub(crate) struct VoteState {
        epoch: i32,
        leader: i32 = -1,
        voted: i32 = -1,
    }

    /// A log id and the end offset of its batch; index -1 means that there is no batch.
    pub(crate) struct EntryPosition {
        index: i64 = -1,
        epoch: i32 = -1,
        end_offset: i64 = -1,
    }

    /// What a leader has on record about a voter that does not accept its requests. With it, the
    /// receiver can detect that it has formed a second cluster (`second_cluster.rs`).
    ///
    /// `silence_ms` is the time since the voter last acknowledged an append. It is 0 while the
    /// voter responds, and -1 from earlier releases. `listeners` are those of the voter's
    /// registration, and `host` and `port` are the address to which this request was sent.
    pub(crate) struct MissingVoter {
        silence_ms: i64 = -1,
        listeners: Vec<VoterEndpoint>,
        host: String,
        port: u16,
    }

    /// A request of the leader to append batches; without batches it is a heartbeat.
    /// `acknowledged_offset` is the end of what the receiver has acknowledged to this leader.
    pub(crate) struct AppendBatchesRequest {
        cluster_id: String,
        vote: VoteState,
        before: EntryPosition,
        committed: EntryPosition,
        batches: Bytes,
    } tagged {
        0 header: RequestHeader,
        1 before_checksum: i64 = -1,
        2 acknowledged_offset: i64,
        3 missing_voter: MissingVoter,
    }

    /// The question whether the receiver would vote for the sender (KIP-996).
    pub(crate) struct PreVoteRequest {
        cluster_id: String,
        candidate: i32,
        last_epoch: i32,
        end_offset: i64,
    } tagged {
        0 header: RequestHeader,
        // A follower only checks that it can reach its leader.
        1 is_probe: bool,
        // The directory and the listeners of a sender whose address is not the one in its log.
        2 directory: Uuid,
        3 endpoints: Vec<VoterEndpoint>,
        // The epoch of a sender that is no voter, if it is later than that of its leader.
        4 later_epoch: i32,
    }

    /// The response to a pre-vote, with the leader that the voter is in contact with, if any.
    /// `epoch` is the newest one that the voter has seen, and `last_epoch` that of its last batch.
    pub(crate) struct PreVoteResponse {
        granted: bool,
        leader: i32 = -1,
        end_offset: i64,
        // The voter may have lost votes or records, as with its disk, and has not caught up since.
        is_catching_up: bool,
    } tagged {
        0 directory: Uuid,
        1 epoch: i32 = -1,
        2 last_epoch: i32,
        // It has learned from the others which votes and records it may have lost, so its response
        // counts although it is catching up.
        3 knows_lost_promises: bool,
        // An operator has formatted its directory, and not the node itself at a start.
        4 was_formatted: bool,
        // Always true. A release that cannot follow changes of the voters does not send the field.
        5 follows_voter_changes: bool,
    }

    /// A request of a candidate for a vote.
    pub(crate) struct GrantVoteRequest {
        cluster_id: String,
        vote: VoteState,
        last: EntryPosition,
    } tagged {
        0 header: RequestHeader,
    }

    /// A request of the leader to install its snapshot, because it no longer has the batches that
    /// the follower needs.
    pub(crate) struct InstallSnapshotRequest {
        cluster_id: String,
        vote: VoteState,
        last: EntryPosition,
        file: Bytes,
    } tagged {
        0 header: RequestHeader,
    }

    /// A part of an encoded request of the leader, whose whole has this size and CRC-32C.
    pub(crate) struct FragmentRequest {
        cluster_id: String,
        vote: VoteState,
        header: RequestHeader,
        size: i64,
        checksum: i64,
        position: i64,
        bytes: Bytes,
    }

    /// The number of bytes that have arrived, or the response to the whole request.
    pub(crate) struct FragmentResponse {
        received: i64,
        response: Bytes,
    }

    /// The result of an append request. `outcome` is 0 for success, 2 when the preceding batch is
    /// missing, and 3 when this voter has a newer vote. No release has used 1 or `matched`.
    /// `directory` is the id of the voter's metadata directory, and zero from releases that do not
    /// send it. A voter that `checks_receiver` also accepts fragments.
    pub(crate) struct AppendBatchesResponse {
        outcome: i8,
        matched: EntryPosition,
        vote: VoteState,
    } tagged {
        0 directory: Uuid,
        1 checks_receiver: bool,
        2 cannot_reach_leader: bool,
    }

    /// The response to a candidate's request for a vote.
    pub(crate) struct GrantVoteResponse {
        vote: VoteState,
        granted: bool,
        last: EntryPosition,
    }
}

/// A request to another voter; the first byte of its encoding is the type.
pub(crate) enum VoterRequest {
    Append(AppendBatchesRequest),
    Vote(GrantVoteRequest),
    Install(InstallSnapshotRequest),
    PreVote(PreVoteRequest),
    Fragment(FragmentRequest),
}

impl VoterRequest {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Append(message) => encode_with_type(0, message),
            Self::Vote(message) => encode_with_type(1, message),
            Self::Install(message) => encode_with_type(2, message),
            Self::PreVote(message) => encode_with_type(3, message),
            Self::Fragment(message) => encode_with_type(4, message),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let (kind, body) = bytes.split_first().ok_or(Malformed::Short)?;
        match kind {
            0 => codec::decode(body, 0, true).map(Self::Append),
            1 => codec::decode(body, 0, true).map(Self::Vote),
            2 => codec::decode(body, 0, true).map(Self::Install),
            3 => codec::decode(body, 0, true).map(Self::PreVote),
            4 => codec::decode(body, 0, true).map(Self::Fragment),
            _ => Err(Malformed::Unknown),
        }
    }

    /// The cluster id of the sender.
    pub(crate) fn cluster_id(&self) -> &str {
        match self {
            Self::Append(message) => &message.cluster_id,
            Self::Vote(message) => &message.cluster_id,
            Self::Install(message) => &message.cluster_id,
            Self::PreVote(message) => &message.cluster_id,
            Self::Fragment(message) => &message.cluster_id,
        }
    }

    pub(crate) fn header(&self) -> &RequestHeader {
        match self {
            Self::Append(message) => &message.header,
            Self::Vote(message) => &message.header,
            Self::Install(message) => &message.header,
            Self::PreVote(message) => &message.header,
            Self::Fragment(message) => &message.header,
        }
    }

    /// The node id of the sender.
    pub(crate) fn sender(&self) -> i32 {
        match self {
            Self::Append(message) => message.vote.leader,
            Self::Vote(message) => message.vote.voted,
            Self::Install(message) => message.vote.leader,
            Self::PreVote(message) => message.candidate,
            Self::Fragment(message) => message.vote.leader,
        }
    }

    /// Whether the epochs and log positions are consistent with each other, and small enough that
    /// counting on from them cannot overflow.
    pub(crate) fn has_possible_numbers(&self) -> bool {
        let epoch = match self {
            Self::Append(message) => message.vote.epoch,
            Self::Fragment(message) => message.vote.epoch,
            Self::Vote(message) if message.vote.leader < 0 => message.vote.epoch,
            Self::Install(message) if message.last.index >= 0 && message.last.end_offset > 0 => {
                message.vote.epoch
            }
            Self::Vote(_) | Self::Install(_) => return false,
            Self::PreVote(message) => {
                return message.later_epoch < i32::MAX / 2 && are_within_limits(&message.endpoints);
            }
        };
        let is_possible = |at: &&EntryPosition| {
            at.index < 0
                || ((0..=epoch).contains(&at.epoch) && at.index.max(at.end_offset) < i64::MAX / 2)
        };
        (1..i32::MAX / 2).contains(&epoch) && self.log_positions().iter().all(is_possible)
    }

    /// The log positions on which sender and receiver must agree.
    pub(crate) fn log_positions(&self) -> Vec<&EntryPosition> {
        match self {
            Self::Append(message) => vec![&message.before, &message.committed],
            Self::Vote(message) => vec![&message.last],
            Self::Install(message) => vec![&message.last],
            Self::PreVote(_) | Self::Fragment(_) => Vec::new(),
        }
    }
}

fn encode_with_type(request_type: u8, message: &impl Field) -> Bytes {
    let mut out = vec![request_type];
    codec::encode(message, 0, true, &mut out);
    out.into()
}

/// Encodes a response.
pub(crate) fn encode_response(response: &impl Field) -> Bytes {
    let mut out = Vec::new();
    codec::encode(response, 0, true, &mut out);
    out.into()
}

impl VoteState {
    /// An epoch without a leader and without a vote.
    pub(crate) fn in_epoch(epoch: i32) -> Self {
        Self {
            epoch,
            ..Self::default()
        }
    }
}

impl AppendBatchesResponse {
    // The values of `outcome`.
    pub(crate) const SUCCESS: i8 = 0;
    pub(crate) const CONFLICT: i8 = 2;
    const LATER_VOTE: i8 = 3;

    /// The response of a voter whose vote ends the leadership of the sender.
    pub(crate) fn with_later_vote(vote: VoteState) -> Self {
        Self {
            outcome: Self::LATER_VOTE,
            vote,
            ..Self::default()
        }
    }
}

impl RequestHeader {
    /// The origin of the sender's log.
    pub(crate) fn log_origin(&self) -> LogOrigin {
        LogOrigin {
            rebuilds: self.rebuilds,
            id: self.origin,
        }
    }

    /// Whether the sender expects the receiver to have another directory than this one, because it
    /// has recently responded with that.
    pub(crate) fn excludes(&self, directory: Uuid) -> bool {
        ![Uuid::ZERO, directory].contains(&self.receiver_directory)
    }
}
