//! The ACLs of a user. An item of the list is one ACL for each of its operations.

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{self, Fields};
use crate::declared::mistakes::Mistakes;
use crate::declared::yaml::{Entry, Node};
use barnabas_metadata::names;
use barnabas_security::acl::{
    Acl, CLUSTER_NAME, Network, OperationCode, PatternType, Permission, Resource, WILDCARD,
    java_address,
};
use barnabas_security::quota::limits::parse_address;
use barnabas_security::subjects::SUBJECT_PREFIX;

/// The most ACLs of all users. A short file with aliases could otherwise fill the memory.
pub(super) const ACLS_MAX: usize = 100_000;

/// The fields that name a resource, each with a resource of its type.
const RESOURCES: [(&str, Resource<'_>); 6] = [
    ("topic", Resource::Topic("")),
    ("group", Resource::Group("")),
    ("transactional_id", Resource::TransactionalId("")),
    ("cluster", Resource::Cluster),
    ("delegation_token", Resource::DelegationToken("")),
    ("user", Resource::User("")),
];

/// Returns each ACL with its line.
pub(super) fn read(acls: &Entry, principal: &str, mistakes: &mut Mistakes) -> BTreeMap<Acl, usize> {
    let mut all = BTreeMap::new();
    for item in fields::items(acls, mistakes) {
        for acl in read_item(item, principal, mistakes).unwrap_or_default() {
            all.entry(acl).or_insert(item.line);
        }
        if all.len() > ACLS_MAX {
            break;
        }
    }
    all
}

fn read_item(item: &Node, principal: &str, mistakes: &mut Mistakes) -> Option<Vec<Acl>> {
    let entries = fields::entries(item, item.line, "an ACL", mistakes);
    let resource_fields = RESOURCES.map(|(field, _)| field);
    let known = [
        &resource_fields[..],
        &["operations", "prefixed", "host", "deny"],
    ]
    .concat();
    let fields = Fields::new(entries, "an ACL", &known, mistakes);
    let is_prefixed = fields.flag("prefixed", mistakes);
    let denies = fields.flag("deny", mistakes);
    let host = match fields.text("host", mistakes) {
        Some((line, host)) => mistakes.check(line, parse_host(host)),
        None => Some(WILDCARD.to_owned()),
    };
    let mut named = RESOURCES
        .into_iter()
        .filter(|(field, _)| fields.get(field).is_some());
    let (Some((field, resource)), None) = (named.next(), named.next()) else {
        let message = format!("an ACL needs exactly one of {}", resource_fields.join(", "));
        mistakes.add(item.line, message);
        return None;
    };
    let name = fields.text(field, mistakes);
    let name = name
        .and_then(|(line, name)| mistakes.check(line, resource_name(resource, name, is_prefixed)));
    let Some(operations) = fields.get("operations") else {
        mistakes.add(item.line, "an ACL needs operations");
        return None;
    };
    let operations = read_operations(operations, field, resource, mistakes)?;
    let name = name?;
    let host = host?;
    let acls = operations.into_iter().map(|operation| Acl {
        resource_type: resource.type_and_name().0,
        resource_name: name.to_owned(),
        pattern_type: if is_prefixed {
            PatternType::PREFIXED
        } else {
            PatternType::LITERAL
        },
        principal: principal.to_owned(),
        host: host.clone(),
        operation,
        permission: if denies {
            Permission::DENY
        } else {
            Permission::ALLOW
        },
    });
    Some(acls.collect())
}

/// Normalizes the host of an ACL to Java's spelling. Kafka compares it with the text of an address,
/// so other spellings would never match.
fn parse_host(host: &str) -> Result<String, String> {
    match parse_address(host) {
        Some(address) => Ok(java_address(address)),
        None if host == WILDCARD => Ok(host.to_owned()),
        None if matches!(Network::of_host(host), Some(Ok(_))) => Ok(host.to_owned()),
        None => Err(format!(
            "host must be one IP address, a range in CIDR notation or '*', not '{host}'"
        )),
    }
}

/// Checks the resource name of an ACL, and refuses one that can match no resource. A Deny with such
/// a name would protect nothing.
fn resource_name<'a>(
    resource: Resource<'_>,
    name: &'a str,
    is_prefixed: bool,
) -> Result<&'a str, String> {
    if resource == Resource::Cluster {
        let is_valid = (name.eq_ignore_ascii_case("true") || name == CLUSTER_NAME) && !is_prefixed;
        let message = "an ACL for the cluster has 'cluster: true', and is not prefixed";
        return is_valid
            .then_some(CLUSTER_NAME)
            .ok_or_else(|| message.to_owned());
    }
    if name == WILDCARD && !is_prefixed {
        return Ok(name);
    }
    if name.ends_with(WILDCARD) {
        let message = "'*' stands alone for all names; a prefix has 'prefixed: true' and no '*'";
        return Err(message.to_owned());
    }
    if matches!(resource, Resource::User(_)) && !name.contains(':') {
        return Err("user is the owner of tokens with its type, such as 'User:bob'".to_owned());
    }
    if matches!(resource, Resource::Topic(_)) && !name.starts_with(SUBJECT_PREFIX) {
        let checked = names::validate_topic_name(name);
        checked.map_err(|refusal| refusal.message_or_default().to_owned())?;
    }
    fields::check_name("resource", name)
}

/// Accepts the names of Kafka's tools (`DescribeConfigs`) and of its API (`DESCRIBE_CONFIGS`).
fn read_operations(
    listed: &Entry,
    field: &str,
    resource: Resource<'_>,
    mistakes: &mut Mistakes,
) -> Option<BTreeSet<OperationCode>> {
    let valid = resource
        .operations()
        .iter()
        .map(|it| (format!("{it:?}"), it.code()));
    let valid = Vec::from_iter(valid.chain([("All".to_owned(), OperationCode::ALL)]));
    let find = |name: &str| {
        let plain = name.replace('_', "");
        let found = valid.iter().find(|(it, _)| it.eq_ignore_ascii_case(&plain));
        found.map(|(_, code)| *code).ok_or_else(|| {
            let names = Vec::from_iter(valid.iter().map(|(it, _)| it.as_str())).join(", ");
            format!("'{name:.80}' is not among the operations of a {field}: [{names}]")
        })
    };
    let names = fields::texts(listed, mistakes)?;
    if names.is_empty() {
        mistakes.add(listed.line, "an ACL needs operations");
    }
    let found = names.into_iter().map(find);
    Some(
        found
            .filter_map(|it| mistakes.check(listed.line, it))
            .collect(),
    )
}
