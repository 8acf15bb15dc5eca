//! The vocabulary of access control: operations, and the resources that they apply to.

use super::binding::CLUSTER_NAME;
use super::codes::{OperationCode, ResourceType};
use barnabas_protocol::error::ErrorCode;

/// What a client wants to do with a resource (org.apache.kafka.common.acl.AclOperation).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Operation {
    Read = OperationCode::READ.0,
    Write = OperationCode::WRITE.0,
    Create = OperationCode::CREATE.0,
    Delete = OperationCode::DELETE.0,
    Alter = OperationCode::ALTER.0,
    Describe = OperationCode::DESCRIBE.0,
    ClusterAction = OperationCode::CLUSTER_ACTION.0,
    DescribeConfigs = OperationCode::DESCRIBE_CONFIGS.0,
    AlterConfigs = OperationCode::ALTER_CONFIGS.0,
    IdempotentWrite = OperationCode::IDEMPOTENT_WRITE.0,
    CreateTokens = OperationCode::CREATE_TOKENS.0,
    DescribeTokens = OperationCode::DESCRIBE_TOKENS.0,
    TwoPhaseCommit = OperationCode::TWO_PHASE_COMMIT.0,
}

impl Operation {
    /// The code in ACLs, which prints as the name in Kafka's messages and tools.
    pub fn code(self) -> OperationCode {
        OperationCode(self as i8)
    }

    /// The bit of the operation in fields for authorized operations.
    pub const fn bit(self) -> i32 {
        1 << self as i32
    }
}

/// What an operation applies to (org.apache.kafka.common.resource.ResourceType, with the name).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    /// At least one topic, whichever it is. A client may write to this resource if it may write to
    /// any topic name, whether or not that topic exists (Authorizer.authorizeByResourceType). No
    /// API needs another operation on it.
    AnyTopic,
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
    /// A delegation token, by its id.
    DelegationToken(&'a str),
    /// The owner of delegation tokens, by its principal, such as `User:alice`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    /// The type and the name by which ACLs refer to the resource.
    pub fn type_and_name(self) -> (ResourceType, &'a str) {
        match self {
            Self::Topic(name) => (ResourceType::TOPIC, name),
            Self::AnyTopic => (ResourceType::ANY, ""),
            Self::Group(id) => (ResourceType::GROUP, id),
            Self::Cluster => (ResourceType::CLUSTER, CLUSTER_NAME),
            Self::TransactionalId(id) => (ResourceType::TRANSACTIONAL_ID, id),
            Self::DelegationToken(id) => (ResourceType::DELEGATION_TOKEN, id),
            Self::User(principal) => (ResourceType::USER, principal),
        }
    }

    /// The operations that exist for this type of resource (AclEntry.supportedOperations).
    pub fn operations(self) -> &'static [Operation] {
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
    pub fn authorization_error(self) -> ErrorCode {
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
