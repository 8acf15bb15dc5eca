//! What a user may do. The node's authorizer decides, so wildcards, denials and super users all count.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use serde::Deserialize;
use serde_json::json;

use crate::context::Context;
use crate::failure::{Answer, Failure};
use crate::values::with_list;
use barnabas_api_dispatch::console::Permissions;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::{
    CLUSTER_NAME, Operation, PatternType, Resource, ResourceType, WILDCARD,
};
use barnabas_security::principal::Principal;
use barnabas_security::session::Caller;
use barnabas_security::subjects::SUBJECT_PREFIX;

/// Appended to a prefix to form an example name, which matches that prefix but no longer pattern.
const REST: char = '\0';
/// The operations that apply to a subject of the schema registry.
const OF_SUBJECTS: [Operation; 4] = [
    Operation::Describe,
    Operation::Write,
    Operation::Delete,
    Operation::AlterConfigs,
];

/// The names of the operations that are allowed on a resource. The ACLs of a subject are topic ACLs
/// whose names begin with `SUBJECT_PREFIX`.
fn allowed(permissions: &Permissions, kind: ResourceType, name: &str) -> Vec<String> {
    let resource = match kind {
        ResourceType::TOPIC => Resource::Topic(name),
        ResourceType::GROUP => Resource::Group(name),
        ResourceType::CLUSTER => Resource::Cluster,
        ResourceType::TRANSACTIONAL_ID => Resource::TransactionalId(name),
        ResourceType::DELEGATION_TOKEN => Resource::DelegationToken(name),
        ResourceType::USER => Resource::User(name),
        _ => return Vec::new(),
    };
    let operations = match name
        .strip_prefix(SUBJECT_PREFIX)
        .filter(|_| kind == ResourceType::TOPIC)
    {
        Some(subject) => Vec::from_iter(
            OF_SUBJECTS
                .iter()
                .filter(|it| permissions.allow_on_subject(**it, subject)),
        ),
        None => Vec::from_iter(
            resource
                .operations()
                .iter()
                .filter(|it| permissions.allow(**it, resource)),
        ),
    };
    operations.iter().map(|it| format!("{it:?}")).collect()
}

#[derive(Deserialize)]
#[serde(tag = "kind", content = "name", rename_all = "lowercase")]
pub(super) enum Object {
    Cluster,
    /// Without a name, any topic.
    Topic(Option<String>),
    Group(String),
    Subject(Option<String>),
}

/// The operations of the user who has logged in, so that the page can disable the others.
pub(super) async fn own(ctx: &Context, object: Object) -> Answer {
    let on = |kind, name: &str| allowed(&ctx.permissions, kind, name);
    let on_any_topic = |operation| allowed_on_any_topic(ctx, operation);
    let operations = match object {
        Object::Cluster => on(ResourceType::CLUSTER, CLUSTER_NAME),
        Object::Topic(Some(name)) => on(ResourceType::TOPIC, &name),
        Object::Group(id) => on(ResourceType::GROUP, &id),
        Object::Subject(Some(name)) => on(ResourceType::TOPIC, &[SUBJECT_PREFIX, &name].concat()),
        Object::Topic(None) => [Operation::Create, Operation::Write]
            .map(on_any_topic)
            .concat(),
        Object::Subject(None) => on_any_topic(Operation::Write),
    };
    Ok(json!({"allowed": operations}))
}

/// Lists the name of the operation if the user may execute it on some topic, and nothing otherwise.
/// It tries each topic name in the ACLs, and the empty name for the topics that no ACL names.
fn allowed_on_any_topic(ctx: &Context, operation: Operation) -> Vec<String> {
    let image = ctx.image();
    let acls = image.acls.iter().map(|(_, acl)| acl);
    let of_topics = acls.filter(|acl| acl.resource_type == ResourceType::TOPIC);
    let mut names = [""]
        .into_iter()
        .chain(of_topics.map(|acl| acl.resource_name.as_str()));
    let is_allowed = names.any(|name| ctx.permissions.allow(operation, Resource::Topic(name)));
    Vec::from_iter(is_allowed.then(|| format!("{operation:?}")))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    principal: String,
    /// The address from which the user connects. If it is `None`, only the ACLs for all hosts
    /// count.
    host: Option<String>,
}

/// Lists what a user may do on each resource pattern of that user's ACLs. With
/// `allow.everyone.if.no.acl.found`, the ACLs of others restrict the user too, so their patterns
/// are listed as well.
pub(super) async fn of_user(ctx: &Context, user: User) -> Result<String, Failure> {
    // The result reveals the ACLs, so it needs the permission that DescribeAcls needs: to describe
    // the cluster.
    if !ctx.sees(Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed.into());
    }
    let (kind, name) = user
        .principal
        .split_once(':')
        .ok_or_else(|| Failure::invalid("A principal has the form User:NAME."))?;
    // No client has the broadcast address, so only the ACLs for all hosts match it.
    let host = user
        .host
        .map_or(Ok(IpAddr::V4(Ipv4Addr::BROADCAST)), |it| it.parse());
    let caller = Caller {
        principal: Principal::new(kind.to_owned(), name.to_owned()),
        host: host
            .map_err(|_| Failure::invalid("The host must be an IP address."))?
            .to_canonical(),
    };
    let permissions = Permissions::new(ctx.node.clone(), &caller);
    let image = ctx.image();
    // Each pattern has its kind, its name and whether that is a prefix, and maps to whether it is the user's.
    let mut patterns = BTreeMap::from_iter(
        [
            ResourceType::TOPIC,
            ResourceType::GROUP,
            ResourceType::TRANSACTIONAL_ID,
        ]
        .map(|it| ((it, "", true), true)),
    );
    patterns.insert((ResourceType::CLUSTER, CLUSTER_NAME, false), true);
    for (_, acl) in image
        .acls
        .iter()
        .filter(|it| it.1.resource_type != ResourceType::CLUSTER)
    {
        let (name, is_prefix) = match (acl.resource_name.as_str(), acl.pattern_type) {
            (WILDCARD, PatternType::LITERAL) => ("", true),
            (name, pattern) => (name, pattern != PatternType::LITERAL),
        };
        *patterns
            .entry((acl.resource_type, name, is_prefix))
            .or_default() |= [&user.principal, "User:*"].contains(&acl.principal.as_str());
    }
    let is_open = ctx
        .node
        .options
        .startup_config()
        .allow_everyone_if_no_acl_found();
    let is_super = ctx
        .node
        .authorizer
        .as_ref()
        .is_none_or(|it| it.is_super_user(&caller.principal));
    let rows = patterns.into_iter().filter(|it| it.1 || (is_open && !is_super)).map(|((kind, name, is_prefix), _)| {
        let example = String::from_iter(name.chars().chain(is_prefix.then_some(REST)));
        json!({"kind": kind.to_string(), "name": name, "prefix": is_prefix, "allowed": allowed(&permissions, kind, &example)})
    });
    Ok(with_list(
        &json!({"unrestricted": is_super}),
        "rights",
        rows,
    ))
}
