//! What the client of a request may do. Every handler asks here, for the operations and resources
//! that Kafka's handlers ask for (KafkaApis, ControllerApis).
//!
//! | the client has no permission for | response |
//! |---|---|
//! | something that it names | the authorization error of the resource |
//! | something that it does not name, such as one of all topics | the response omits it |
//!
//! Decisions use the ACLs in the metadata image of the request. As in Kafka, a denial is logged if
//! the request fails because of it, and not if it only shortens a list or has an alternative.

use kafka_protocol::messages::GroupId;

use super::context::{NodeContext, NodeServices};
use barnabas_coordinator::group::requests::TopicFilter;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{AclIndex, Operation, Requester, Resource};
use barnabas_security::authorizer::{Action, Denial, EarlyVoters};
use barnabas_security::session::{ListenerKind, Session};

/// The field for authorized operations if the client did not request them.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The error code of denials until the ACLs are loaded (AuthorizerNotReadyException). A Kafka
/// broker retries after this code, whereas an authorization error makes it exit.
const NOT_LOADED: ErrorCode = ErrorCode::UnknownServerError;
const NOT_LOADED_MESSAGE: &str =
    "This controller has not loaded the ACLs yet, and serves only the principals in super.users.";

impl NodeServices {
    /// Whether a client has the permission of a node. The decision is not logged.
    pub fn may_act_as_node(&self, session: &Session) -> bool {
        self.authorizer.as_deref().is_none_or(|authorizer| {
            let action = action(session, Operation::ClusterAction, Resource::Cluster);
            let acls = &self.metadata.borrow().image.acls;
            authorizer.decide(Some(acls), action).is_ok()
        })
    }
}

impl NodeContext {
    /// Whether the client may execute an operation. Without an authorizer it may execute all. A
    /// denial is logged.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide_and_log(operation, resource).is_ok()
    }

    /// Like [`Self::may`], without a log line.
    pub fn may_quietly(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.node.authorizer.as_deref().is_none_or(|authorizer| {
            let action = action(&self.session, operation, resource);
            authorizer.decide(self.loaded_acls(), action).is_ok()
        })
    }

    /// Whether another voter is served although this controller has not loaded all ACLs.
    pub(crate) fn admits_voter_early(&self) -> bool {
        self.node.authorizer.as_deref().is_some_and(|authorizer| {
            let action = action(&self.session, Operation::ClusterAction, Resource::Cluster);
            match &authorizer.early_voters {
                _ if self.loaded_acls().is_some() => false,
                EarlyVoters::Nobody => false,
                EarlyVoters::Principals(own) => own.contains(&self.session.principal),
                EarlyVoters::AllowedBy { acls, end_offset } => {
                    // The image begins at the last snapshot, so it can be older than the disk.
                    let is_newer = self.metadata.end_offset > *end_offset;
                    let acls = if is_newer { &self.image().acls } else { acls };
                    authorizer.decide(Some(acls), action).is_ok()
                }
            }
        })
    }

    /// Whether a list that the client requests may contain a resource.
    pub fn visible(&self, resource: Resource<'_>) -> bool {
        self.may_quietly(Operation::Describe, resource)
    }

    /// Selects the topics that the client of a broker may see, also after this request.
    pub fn visible_topics(&self) -> TopicFilter {
        let Some(authorizer) = self.node.authorizer.clone() else {
            return TopicFilter::default();
        };
        let session = self.session.clone();
        let image = self.metadata.image.clone();
        TopicFilter::new(move |topic| {
            let action = action(&session, Operation::Describe, Resource::Topic(topic));
            authorizer.decide(Some(&image.acls), action).is_ok()
        })
    }

    /// Returns the authorization error of a resource if the client may not execute an operation.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        let decision = self.decide_and_log(operation, resource);
        decision.map_err(|denial| match denial {
            Denial::NotLoaded => NOT_LOADED,
            Denial::Denied | Denial::NotAllowed => resource.authorization_error(),
        })
    }

    /// Refuses the whole request if the client may not execute an operation on the cluster
    /// (AuthHelper.authorizeClusterOperation). Kafka's message also lists the request's fields.
    pub fn authorize_on_cluster(&self, operation: Operation) -> Result<(), Refusal> {
        let authorized = self.authorize(operation, Resource::Cluster);
        if authorized.is_ok()
            && operation == Operation::ClusterAction
            && self.session.kind == ListenerKind::Controller
        {
            // Marks the connection as that of a node, so that unsent responses never close it.
            self.session.end.is_protected.get_or_init(|| ());
        }
        authorized.map_err(|code| {
            if code == NOT_LOADED {
                return Refusal::new(code, NOT_LOADED_MESSAGE);
            }
            let message = format!("Request needs {} permission.", operation.code());
            Refusal::new(code, message)
        })
    }

    /// Whether the client may execute an operation on the cluster, and so on all topics. Refuses the
    /// whole request if that cannot be decided yet.
    pub fn may_on_all_topics(&self, operation: Operation) -> Result<bool, Refusal> {
        self.require_acls(operation)?;
        Ok(self.may_quietly(operation, Resource::Cluster))
    }

    /// Refuses the whole request of anyone but a super user until the ACLs are loaded.
    pub fn require_acls(&self, operation: Operation) -> Result<(), Refusal> {
        match self.loaded_acls() {
            Some(_) => Ok(()),
            None => self.authorize_on_cluster(operation),
        }
    }

    /// Separates the groups on which the client may execute an operation from all others.
    pub fn authorize_groups(
        &self,
        operation: Operation,
        groups: &[GroupId],
    ) -> (Vec<GroupId>, Vec<(GroupId, ErrorCode)>) {
        let mut allowed = Vec::with_capacity(groups.len());
        let mut refused = Vec::new();
        for group in groups {
            match self.authorize(operation, Resource::Group(group)) {
                Ok(()) => allowed.push(group.clone()),
                Err(code) => refused.push((group.clone(), code)),
            }
        }
        (allowed, refused)
    }

    /// The operations that the client may execute on a resource, as a bit field.
    pub fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let operations = resource.operations().iter();
        let allowed = operations.filter(|operation| self.may_quietly(**operation, resource));
        allowed.fold(0, |bits, operation| bits | operation.bit())
    }

    /// Like [`Self::authorized_operations`], if the client requested them.
    pub fn operations_if(&self, requested: bool, resource: Resource<'_>) -> i32 {
        if requested {
            self.authorized_operations(resource)
        } else {
            OPERATIONS_OMITTED
        }
    }

    /// The operations that the client may execute on the cluster, if it requested them. They are
    /// themselves visible only to clients that may describe the cluster.
    pub fn cluster_operations_if(&self, requested: bool) -> i32 {
        if requested && !self.may(Operation::Describe, Resource::Cluster) {
            0
        } else {
            self.operations_if(requested, Resource::Cluster)
        }
    }

    fn decide_and_log(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denial> {
        let Some(authorizer) = &self.node.authorizer else {
            return Ok(());
        };
        let action = action(&self.session, operation, resource);
        let decision = authorizer.decide(self.loaded_acls(), action);
        authorizer.log(action, self.api_name, decision);
        decision
    }

    /// The ACLs, unless they may lack some that were committed before this process started. A broker
    /// opens its listeners only after it has read its own registration, so its ACLs are complete.
    fn loaded_acls(&self) -> Option<&AclIndex> {
        let is_loaded = self.session.kind == ListenerKind::Broker
            || self.node.quorum.is_caught_up(&self.metadata);
        is_loaded.then_some(&self.metadata.image.acls)
    }
}

fn action<'a>(session: &'a Session, operation: Operation, resource: Resource<'a>) -> Action<'a> {
    let requester = Requester {
        principal: &session.principal,
        host: session.peer.ip().to_canonical(),
    };
    Action {
        requester,
        operation,
        resource,
    }
}
