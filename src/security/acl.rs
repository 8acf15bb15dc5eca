//! The vocabulary of access control: operations, and the resources that they apply to.

use crate::protocol::error::ErrorCode;

/// What a client wants to do with a resource (org.apache.kafka.common.acl.AclOperation). The
/// numbers are Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

impl Operation {
    /// The name in Kafka's messages and tools.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::Create => "CREATE",
            Self::Delete => "DELETE",
            Self::Alter => "ALTER",
            Self::Describe => "DESCRIBE",
            Self::ClusterAction => "CLUSTER_ACTION",
            Self::DescribeConfigs => "DESCRIBE_CONFIGS",
            Self::AlterConfigs => "ALTER_CONFIGS",
            Self::IdempotentWrite => "IDEMPOTENT_WRITE",
            Self::CreateTokens => "CREATE_TOKENS",
            Self::DescribeTokens => "DESCRIBE_TOKENS",
            Self::TwoPhaseCommit => "TWO_PHASE_COMMIT",
        }
    }

    /// The bit of the operation in fields for authorized operations.
    pub(crate) fn bit(self) -> i32 {
        1 << self as i32
    }
}

/// What an operation applies to (org.apache.kafka.common.resource.ResourceType, with the name).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource<'a> {
    Topic(&'a str),
    /// Some topic, whichever. A client with permission for at least one name has it, whether or not
    /// that topic exists (Authorizer.authorizeByResourceType).
    AnyTopic,
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
    /// A delegation token, by its id.
    DelegationToken(&'a str),
    /// The owner of delegation tokens, by its principal, such as `User:alice`.
    User(&'a str),
}

impl Resource<'_> {
    /// The operations that exist for this type of resource (AclEntry.supportedOperations).
    pub(crate) fn operations(self) -> &'static [Operation] {
        match self {
            Self::Topic(_) | Self::AnyTopic => &[
                Operation::Read,
                Operation::Write,
                Operation::Create,
                Operation::Describe,
                Operation::Delete,
                Operation::Alter,
                Operation::DescribeConfigs,
                Operation::AlterConfigs,
            ],
            Self::Group(_) => &[
                Operation::Read,
                Operation::Describe,
                Operation::Delete,
                Operation::DescribeConfigs,
                Operation::AlterConfigs,
            ],
            Self::Cluster => &[
                Operation::Create,
                Operation::ClusterAction,
                Operation::DescribeConfigs,
                Operation::AlterConfigs,
                Operation::IdempotentWrite,
                Operation::Alter,
                Operation::Describe,
            ],
            Self::TransactionalId(_) => &[
                Operation::Describe,
                Operation::Write,
                Operation::TwoPhaseCommit,
            ],
            Self::DelegationToken(_) => &[Operation::Describe],
            Self::User(_) => &[Operation::CreateTokens, Operation::DescribeTokens],
        }
    }

    /// The error for clients without permission (AclEntry.authorizationError).
    pub(crate) fn authorization_error(self) -> ErrorCode {
        match self {
            Self::Topic(_) | Self::AnyTopic => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken(_) | Self::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }
}
