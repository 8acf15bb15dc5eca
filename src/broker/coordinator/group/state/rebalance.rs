//! The causes of a rebalance, which are kept for the log and are in no record.

use std::sync::Arc;
use std::time::Instant;

use crate::group::requests::Client;
use barnabas_base::examples::Examples;

/// Why a group rebalances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Joined,
    Left,
    RemovedByAdministrator,
    SessionExpired,
    DidNotRejoin,
    DidNotSync,
    DidNotRevoke,
    GroupTooLarge,
    SubscriptionChanged,
    LeaderRejoined,
    StaticMemberReplaced,
    TopicsChanged,
    MemberChanged,
    OptionsChanged,
    AssignmentTooLarge,
    RecordsLost,
}

/// An event that starts or prolongs a rebalance.
#[derive(Clone, Debug)]
pub(crate) struct Cause {
    pub(crate) reason: Reason,
    pub(crate) member: Option<Arc<str>>,
    pub(crate) client: Option<Client>,
    /// The reason that the client has sent (KIP-800).
    pub(crate) client_reason: Option<Arc<str>>,
}

/// A rebalance that has not ended.
#[derive(Debug)]
pub(crate) struct Rebalance {
    pub(crate) since: Instant,
    /// When the rebalance was last logged.
    pub(crate) logged_at: Instant,
    pub(crate) reason: Reason,
    /// Some of the members that have joined during the rebalance. The next two fields are the same
    /// for members that have left or were removed.
    pub(crate) joined: Examples,
    pub(crate) left: Examples,
    pub(crate) removed: Examples,
}

impl Reason {
    /// Whether the member that is the cause has been removed against its will.
    pub(crate) fn is_removal(self) -> bool {
        matches!(
            self,
            Self::RemovedByAdministrator
                | Self::SessionExpired
                | Self::DidNotRejoin
                | Self::DidNotSync
                | Self::DidNotRevoke
                | Self::GroupTooLarge
        )
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Joined => "a member has joined",
            Self::Left => "a member has left",
            Self::RemovedByAdministrator => "an administrator has removed a member",
            Self::SessionExpired => "the session of a member has expired",
            Self::DidNotRejoin => "a member has not rejoined within its rebalance timeout",
            Self::DidNotSync => "a member has not fetched its assignment in time",
            Self::DidNotRevoke => {
                "a member has not revoked partitions within its rebalance timeout"
            }
            Self::GroupTooLarge => "the group has more members than group.max.size",
            Self::SubscriptionChanged => "the subscription of a member has changed",
            Self::LeaderRejoined => "the leader of the group has rejoined",
            Self::StaticMemberReplaced => "a static member has returned with a new member id",
            Self::TopicsChanged => "the subscribed topics or their partitions have changed",
            Self::MemberChanged => "the process, endpoint or settings of a member have changed",
            Self::OptionsChanged => "the options for the assignment have changed",
            Self::AssignmentTooLarge => "the assignment is too large for a record",
            Self::RecordsLost => "the group has read records that are lost",
        }
    }
}

impl Cause {
    pub(crate) fn new(reason: Reason) -> Self {
        Self {
            reason,
            member: None,
            client: None,
            client_reason: None,
        }
    }

    pub(crate) fn with_client_reason(self, reason: Option<&Arc<str>>) -> Self {
        let client_reason = reason.filter(|text| !text.is_empty()).cloned();
        Self {
            client_reason,
            ..self
        }
    }
}

impl Rebalance {
    /// Counts the member of a cause as joined, left or removed, for the log.
    pub(crate) fn add(&mut self, cause: &Cause) {
        let Some(member) = &cause.member else {
            return;
        };
        if cause.reason == Reason::Joined {
            self.joined.add(member);
        } else if cause.reason == Reason::Left {
            self.left.add(member);
        } else if cause.reason.is_removal() {
            let reason = cause.reason.text();
            self.removed.add(format_args!("{member} ({reason})"));
        }
    }
}
