//! Entries of the Raft log, and the types with which openraft is configured.
//!
//! An entry is a log id and a record batch in Kafka's format. The index of an entry is the ordinal
//! number of its batch; the Raft term is the leader epoch. On the leader a new entry has no bytes
//! yet, or a batch without offset and epoch; the log store completes the batch when it appends the
//! entry. Replication and replay always see complete batches.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::impls::{BoxedErrorSource, InlineBatch, OneshotResponder};
use openraft::{ChangeMembers, EntryPayload, LogId, OptionalSend, RaftTypeConfig};

use super::runtime::RaftRuntime;
use super::state_machine::StateMachine;
use super::vote::{Ballot, LeaderTerm, Vote};
use crate::storage::members::{Member, Members};

/// The type parameters for openraft.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct RaftTypes;

impl RaftTypeConfig for RaftTypes {
    type D = Proposal;
    type R = ();
    type NodeId = i32;
    type Node = Member;
    type Term = u64;
    type LeaderId = Ballot;
    type Vote = Vote;
    type Membership = Members;
    type MembershipEdit = ChangeMembers<i32, Member>;
    type Payload = Payload;
    type Entry = Entry;
    type Responder<T: OptionalSend + 'static> = OneshotResponder<Self, T>;
    type Batch<T: OptionalSend + 'static> = InlineBatch<T>;
    type AsyncRuntime = RaftRuntime;
    type ErrorSource = BoxedErrorSource;
}

pub(crate) type Raft = openraft::Raft<RaftTypes, StateMachine>;
pub(crate) type EntryId = LogId<LeaderTerm>;
type Payload = EntryPayload<Proposal, Members>;

/// A batch that the leader of `epoch` proposes to append at `base_offset`.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) epoch: i32,
    pub(crate) base_offset: i64,
    pub(crate) batch: Vec<u8>,
    /// The voters that the batch records, if it changes them.
    pub(crate) voters: Option<Members>,
    pub(crate) stale: StaleFlag,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a batch for offset {}", self.base_offset)
    }
}

/// A flag that the log store sets when it replaces a proposed batch with a no-op, because the batch
/// came from an earlier leadership of this node and its offsets no longer fit the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct StaleFlag(Arc<AtomicBool>);

impl StaleFlag {
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// One Raft entry: a log id and a record batch, or what is needed to create the batch.
pub(crate) struct Entry {
    pub(crate) id: EntryId,
    pub(crate) content: EntryContent,
}

/// The content of a Raft entry.
#[derive(Debug)]
pub(crate) enum EntryContent {
    /// A new leader starts its epoch; the log store creates the LeaderChange batch.
    Blank,
    /// The voters change; the log store creates the batch that lists them.
    Membership(Members),
    /// A batch that the controller proposed, still without offset and epoch.
    Proposed(Proposal),
    /// A complete batch, and the voter set that its records contain, if any.
    Stored(Bytes, Option<Members>),
}

impl Entry {
    /// The complete batch of an entry that is or was in a log.
    pub(crate) fn stored_batch(&self) -> Option<&[u8]> {
        let EntryContent::Stored(bytes, _) = &self.content else {
            return None;
        };
        Some(bytes)
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = LeaderTerm;
    type Payload = Payload;

    fn new(id: EntryId, payload: Payload) -> Self {
        let content = match payload {
            Payload::Blank => EntryContent::Blank,
            Payload::Normal(proposal) => EntryContent::Proposed(proposal),
            Payload::Membership(members) => EntryContent::Membership(members),
        };
        Self { id, content }
    }

    fn log_id_parts(&self) -> (&LeaderTerm, u64) {
        (&self.id.leader_id, self.id.index)
    }

    fn get_membership(&self) -> Option<Members> {
        match &self.content {
            EntryContent::Membership(members) | EntryContent::Stored(_, Some(members)) => {
                Some(members.clone())
            }
            // A proposal from an earlier leadership is stored as a no-op, so openraft must not
            // adopt its voters.
            EntryContent::Proposed(proposal)
                if term_of(proposal.epoch) == self.id.leader_id.term =>
            {
                proposal.voters.clone()
            }
            EntryContent::Blank | EntryContent::Proposed(_) | EntryContent::Stored(_, None) => None,
        }
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.content {
            EntryContent::Blank => "leader",
            EntryContent::Membership(_) => "voters",
            EntryContent::Proposed(_) => "proposal",
            EntryContent::Stored(_, _) => "batch",
        };
        write!(f, "{} {what}", self.id)
    }
}

/// The Raft log id of the batch with this leader epoch and index.
pub(crate) fn log_id(epoch: i32, index: u64) -> EntryId {
    EntryId::new(LeaderTerm::new(term_of(epoch)), index)
}

/// Converts a leader epoch to a Raft term; negative epochs (no epoch) become term 0.
pub(crate) fn term_of(epoch: i32) -> u64 {
    u64::from(epoch.max(0).cast_unsigned())
}

/// Converts a Raft term to a leader epoch.
pub(crate) fn epoch_of(term: u64) -> i32 {
    i32::try_from(term).expect("a term starts as an epoch and grows by one per election")
}
