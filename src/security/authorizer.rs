//! The place where it is decided which client may do what.

use std::net::IpAddr;

use super::acl::{Operation, Resource};
use super::principal::Principal;

/// Decides which operations clients may execute (org.apache.kafka.server.authorizer.Authorizer).
///
/// Handlers ask once for each resource of a request, so a decision must neither wait nor allocate.
pub(crate) trait Authorizer: Send + Sync {
    /// Whether a principal that connects from `host` may execute an operation on a resource.
    fn allows(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool;
}
