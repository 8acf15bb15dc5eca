//! The permissions of a caller of the registry, according to the ACLs in this broker's metadata.
//!
//! ACLs have no resource type for subjects. A subject is authorized as a topic whose name is
//! `SUBJECT_PREFIX` followed by the subject. It also inherits permissions: from `TOPIC` if it is
//! named `TOPIC-key` or `TOPIC-value`, and otherwise from `_schemas`.

use crate::routes::{Permissions, topic_of};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::SCHEMAS_TOPIC;
use barnabas_security::acl::{Operation, Requester, Resource};
use barnabas_security::authorizer::{Action, Authorizer, Denial};
use barnabas_security::session::Caller;
use barnabas_security::subjects::{Inherited, SUBJECT_PREFIX};

/// The name of the API in the logs of denials and changes.
pub(crate) const API: &str = "SchemaRegistry";

pub struct Acls<'a> {
    pub authorizer: Option<&'a Authorizer>,
    pub image: &'a MetadataImage,
    pub caller: &'a Caller,
    /// Whether denials are logged. They are not when a request is served without the leader,
    /// because the local state may lack the schemas that would allow it.
    pub logs_denials: bool,
}

impl Acls<'_> {
    pub fn allow(&self, operation: Operation, subject: &str) -> bool {
        self.on_subject(operation, subject).is_ok()
    }

    fn action<'a>(&'a self, operation: Operation, topic: &'a str) -> Action<'a> {
        Action {
            requester: Requester {
                principal: &self.caller.principal,
                host: self.caller.host,
            },
            operation,
            resource: Resource::Topic(topic),
        }
    }
}

impl Permissions for Acls<'_> {
    fn on_topic(&self, operation: Operation, topic: &str) -> Result<(), Denial> {
        let action = self.action(operation, topic);
        self.authorizer
            .map_or(Ok(()), |it| it.decide(Some(&self.image.acls), action))
    }

    fn on_subject(&self, operation: Operation, subject: &str) -> Result<(), Denial> {
        let Some(authorizer) = self.authorizer else {
            return Ok(());
        };
        let name = [SUBJECT_PREFIX, subject].concat();
        let inherited =
            topic_of(subject).map_or(Inherited::OfRegistry(SCHEMAS_TOPIC), Inherited::OfRecords);
        authorizer.decide_for_subject(&self.image.acls, self.action(operation, &name), inherited)
    }

    fn has_topic(&self, topic: &str) -> bool {
        self.image.topics.topic_by_name(topic).is_some()
    }

    fn log(&self, operation: Operation, topic: &str, decision: Result<(), Denial>) {
        if let Some(authorizer) = self
            .authorizer
            .filter(|_| self.logs_denials || decision.is_ok())
        {
            authorizer.log(self.action(operation, topic), API, decision);
        }
    }
}
