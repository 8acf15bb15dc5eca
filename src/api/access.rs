//! What the client of a request may do. Every handler asks here, for the operations and resources
//! that Kafka's handlers ask for (KafkaApis, ControllerApis).
//!
//! | the client has no permission for | response |
//! |---|---|
//! | something that it names | the authorization error of the resource |
//! | something that it does not name, such as one of all topics | the response omits it |

use kafka_protocol::messages::GroupId;

use super::context::NodeContext;
use crate::coordinator::group::requests::TopicFilter;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::security::acl::{Operation, Resource};
use crate::security::authorizer::Authorizer;
use crate::security::session::Session;

/// The field for authorized operations if the client did not request them.
const OPERATIONS_OMITTED: i32 = i32::MIN;

impl NodeContext {
    /// Whether the client may execute an operation. Without an authorizer it may execute all.
    pub(super) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let authorizer = self.node.authorizer.as_deref();
        authorizer.is_none_or(|it| is_allowed(it, &self.session, operation, resource))
    }

    /// Whether the client may know that a resource exists.
    pub(super) fn visible(&self, resource: Resource<'_>) -> bool {
        self.may(Operation::Describe, resource)
    }

    /// Selects the topics that the client may see, also after this request.
    pub(super) fn visible_topics(&self) -> TopicFilter {
        let Some(authorizer) = self.node.authorizer.clone() else {
            return TopicFilter::default();
        };
        let session = self.session.clone();
        TopicFilter::new(move |topic| {
            let topic = Resource::Topic(topic);
            is_allowed(&*authorizer, &session, Operation::Describe, topic)
        })
    }

    /// Returns the authorization error of a resource if the client may not execute an operation.
    pub(super) fn authorize(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        match self.may(operation, resource) {
            true => Ok(()),
            false => Err(resource.authorization_error()),
        }
    }

    /// Refuses the whole request if the client may not execute an operation on the cluster
    /// (AuthHelper.authorizeClusterOperation). Kafka's message also lists the request's fields.
    pub(super) fn authorize_on_cluster(&self, operation: Operation) -> Result<(), Refusal> {
        self.authorize(operation, Resource::Cluster)
            .map_err(|code| {
                let message = format!("Request needs {} permission.", operation.name());
                Refusal::new(code, message)
            })
    }

    /// Separates the groups on which the client may execute an operation from all others.
    pub(super) fn authorize_groups(
        &self,
        operation: Operation,
        groups: &[GroupId],
    ) -> (Vec<GroupId>, Vec<(GroupId, ErrorCode)>) {
        let (mut allowed, mut refused) = (Vec::with_capacity(groups.len()), Vec::new());
        for group in groups {
            match self.authorize(operation, Resource::Group(group)) {
                Ok(()) => allowed.push(group.clone()),
                Err(code) => refused.push((group.clone(), code)),
            }
        }
        (allowed, refused)
    }

    /// The operations that the client may execute on a resource, as a bit field.
    pub(super) fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let operations = resource.operations().iter();
        let allowed = operations.filter(|operation| self.may(**operation, resource));
        allowed.fold(0, |bits, operation| bits | operation.bit())
    }

    /// Like [`Self::authorized_operations`], if the client requested them.
    pub(super) fn operations_if(&self, requested: bool, resource: Resource<'_>) -> i32 {
        match requested {
            true => self.authorized_operations(resource),
            false => OPERATIONS_OMITTED,
        }
    }

    /// The operations that the client may execute on the cluster, if it requested them. They are
    /// themselves visible only to clients that may describe the cluster.
    pub(super) fn cluster_operations_if(&self, requested: bool) -> i32 {
        match requested && !self.visible(Resource::Cluster) {
            true => 0,
            false => self.operations_if(requested, Resource::Cluster),
        }
    }
}

fn is_allowed(
    authorizer: &dyn Authorizer,
    session: &Session,
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    let host = session.peer.ip().to_canonical();
    authorizer.allows(&session.principal, host, operation, resource)
}
