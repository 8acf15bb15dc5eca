//! Decides who may do what with a subject of the schema registry.
//!
//! Kafka's tools have no resource type for subjects, so an ACL names a subject as the topic
//! `_schemas:SUBJECT`. No real topic has a colon. An Allow counts only if its own name starts with
//! all of `_schemas:`, so that an ACL for topics, such as one for the prefix `_`, cannot grant
//! access to subjects by accident.

use super::acl::{self, AclIndex, Resource};
use super::authorizer::{Action, Authorizer, Denial};

/// The beginning of the names in the ACLs of subjects.
pub const SUBJECT_PREFIX: &str = "_schemas:";

/// The other topic whose ACLs apply to a subject.
#[derive(Clone, Copy, Debug)]
pub enum Inherited<'a> {
    /// The topic whose keys or values the subject describes.
    OfRecords(&'a str),
    /// The registry's topic. A Deny there protects that topic, and leaves the subject to its own ACLs.
    OfRegistry(&'a str),
}

impl Authorizer {
    /// Decides by the subject's own ACLs and those of the `inherited` topic. The resource of
    /// `action` is the topic named `SUBJECT_PREFIX` followed by the subject.
    pub fn decide_for_subject(
        &self,
        acls: &AclIndex,
        action: Action<'_>,
        inherited: Inherited<'_>,
    ) -> Result<(), Denial> {
        let requester = action.requester;
        let bit = action.operation.bit();
        if self.is_super_user(requester.principal) {
            return Ok(());
        }
        let Resource::Topic(name) = action.resource else {
            return Err(Denial::NotAllowed);
        };
        let own = acls.grants_within(requester, name, SUBJECT_PREFIX);
        if own.denied & bit != 0 {
            return Err(Denial::Denied);
        }
        let (Inherited::OfRecords(topic) | Inherited::OfRegistry(topic)) = inherited;
        let resource = Resource::Topic(topic);
        match self.decide(Some(acls), Action { resource, ..action }) {
            // Access to the inherited topic extends to the subject. If that access comes only from
            // `allow.everyone.if.no.acl.found`, it ends once the subject has an ACL of its own.
            Ok(()) if !own.has_acls || acl::grants(acls, requester, resource).has_acls => Ok(()),
            Err(Denial::Denied) if matches!(inherited, Inherited::OfRecords(_)) => {
                Err(Denial::Denied)
            }
            // The subject's own ACLs allow it. The ordinary decision still applies a Deny for all
            // topics.
            _ if own.allowed & bit != 0 => self.decide(Some(acls), action),
            _ => Err(Denial::NotAllowed),
        }
    }
}
