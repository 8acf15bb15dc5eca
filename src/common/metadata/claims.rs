//! Which passwords, ACLs and quotas the declared resources have created, and may therefore revoke.
//!
//! Each has a *claim*: a topic option of `__cluster_metadata`, whose name identifies it. No client
//! can read or change these, since no topic has that name, and releases without claims ignore them.

use std::collections::BTreeSet;

use crate::image::MetadataImage;
use crate::image::configs::Resource;
use crate::image::quotas::QuotaEntity;
use crate::names::CLUSTER_METADATA_TOPIC;
use barnabas_security::acl::Acl;

const PREFIX: &str = "barnabas.declared ";
const PASSWORD_PREFIX: &str = "barnabas.declared password ";

/// Exists once the cluster keeps claims. Until then, all that is declared gets one, even if it
/// exists: an earlier release, or a start without revocation, has created it without a claim.
pub const ADOPTION_MARK: &str = "barnabas.declared adopted";

/// The resource whose options are the claims.
pub fn resource() -> Resource {
    Resource::topic(CLUSTER_METADATA_TOPIC)
}

/// Whether an option of [`resource`] is a claim, or the [`ADOPTION_MARK`].
pub fn is_claim(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// All claims of a cluster, with the [`ADOPTION_MARK`].
pub fn of_image(image: &MetadataImage) -> BTreeSet<String> {
    let options = image.configs.options_of(&resource());
    let names = options.into_iter().flat_map(|it| it.keys());
    names.filter(|it| is_claim(it)).cloned().collect()
}

pub fn of_password(user: &str, mechanism: i8) -> String {
    format!("{PASSWORD_PREFIX}{mechanism} {user}")
}

/// The user, if this is the claim of a password.
pub fn user_of(claim: &str) -> Option<&str> {
    let (_mechanism, user) = claim.strip_prefix(PASSWORD_PREFIX)?.split_once(' ')?;
    Some(user)
}

pub fn of_acl(acl: &Acl) -> String {
    format!(
        "{PREFIX}acl {} {} {} {} {} {} {}",
        acl.permission.0,
        acl.operation.0,
        acl.resource_type.0,
        acl.pattern_type.0,
        with_length(&acl.principal),
        with_length(&acl.host),
        acl.resource_name,
    )
}

/// The claim of one limit of an entity.
pub fn of_quota(entity: &QuotaEntity, limit: &str) -> String {
    let parts = entity.iter().map(|(kind, name)| match name {
        Some(name) => format!(" {kind} {}", with_length(name)),
        None => format!(" {kind} default"),
    });
    format!("{PREFIX}quota {limit}{}", String::from_iter(parts))
}

/// Names may contain spaces, so their length keeps different resources from having the same claim.
fn with_length(name: &str) -> String {
    format!("{}:{name}", name.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clusters have stored these names.
    #[test]
    fn the_names_of_claims_never_change() {
        let acl = Acl::parse("ALLOW User:ann * READ TOPIC LITERAL orders");
        let expected = "barnabas.declared acl 3 3 2 3 8:User:ann 1:* orders";
        assert_eq!(of_acl(&acl), expected);

        let user = ("user".to_owned(), Some("a b".to_owned()));
        let entity = [user, ("client-id".to_owned(), None)].into();
        let expected = "barnabas.declared quota producer_byte_rate client-id default user 3:a b";
        assert_eq!(of_quota(&entity, "producer_byte_rate"), expected);

        assert_eq!(of_password("a b", 2), "barnabas.declared password 2 a b");
        assert_eq!(user_of(&of_password("a b", 2)), Some("a b"));
    }
}
