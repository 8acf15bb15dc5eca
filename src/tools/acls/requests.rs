//! Adds, removes and lists ACLs.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;

use super::entries::{Entries, Entry, Pattern, lines};
use crate::names::string;
use barnabas_base::order::CollectTree;
use barnabas_client::Callable;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_command::output::print_line;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::{OperationCode, PatternType, Permission, ResourceType};

/// Kafka's tool meets an unreachable cluster only in its first request.
pub(super) fn connected(result: Result<Cluster, Exception>) -> Result<Cluster, Exception> {
    result.map_err(|error| match error.is(ErrorCode::RequestTimedOut) {
        true => error.wrap(EXECUTION_EXCEPTION),
        false => error,
    })
}

pub(super) async fn add(
    cluster: &mut Cluster,
    pattern: &Pattern,
    entries: &Entries,
) -> Result<(), Exception> {
    let listed = lines(entries);
    print_line(format_args!(
        "Adding ACLs for resource `{pattern}`: \n {listed}\n"
    ));
    let creation = |entry: &Entry| {
        AclCreation::default()
            .with_resource_type(pattern.resource_type.0)
            .with_resource_name(string(&pattern.name))
            .with_resource_pattern_type(pattern.pattern_type.0)
            .with_principal(string(&entry.principal))
            .with_host(string(&entry.host))
            .with_operation(entry.operation.0)
            .with_permission_type(entry.permission.0)
    };
    let creations = entries.iter().map(creation).collect();
    let request = CreateAclsRequest::default().with_creations(creations);
    let results = call(cluster, &request).await?.results;
    let mut results = results.iter();
    results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
}

/// Asks on standard input. Without an answer a script would take the ACLs for removed, so that is an
/// error, as it is in Kafka's tool without a terminal.
pub(super) fn confirm_removal(pattern: &Pattern, entries: &Entries) -> Result<bool, Exception> {
    print_line(match entries.is_empty() {
        true => format!(
            "Are you sure you want to delete all ACLs for resource filter `{pattern}`? (y/n)"
        ),
        false => format!(
            "Are you sure you want to remove ACLs: \n {}\n from resource filter `{pattern}`? (y/n)",
            lines(entries)
        ),
    });
    let mut answer = String::new();
    match std::io::stdin().read_line(&mut answer) {
        Ok(1..) => Ok(answer.trim().eq_ignore_ascii_case("y")),
        Ok(0) | Err(_) => Err(Exception::new(
            "java.io.EOFException",
            "Standard input has no answer; --force removes ACLs without asking.",
        )),
    }
}

/// Removes these entries of a resource, or all if there are none.
pub(super) async fn remove(
    cluster: &mut Cluster,
    pattern: &Pattern,
    entries: &Entries,
) -> Result<(), Exception> {
    let filter = |entry: Option<&Entry>| {
        DeleteAclsFilter::default()
            .with_resource_type_filter(pattern.resource_type.0)
            .with_resource_name_filter(Some(string(&pattern.name)))
            .with_pattern_type_filter(pattern.pattern_type.0)
            .with_principal_filter(entry.map(|it| string(&it.principal)))
            .with_host_filter(entry.map(|it| string(&it.host)))
            .with_operation(entry.map_or(OperationCode::ANY, |it| it.operation).0)
            .with_permission_type(entry.map_or(Permission::ANY, |it| it.permission).0)
    };
    let filters = match entries.is_empty() {
        true => vec![filter(None)],
        false => entries.iter().map(Some).map(filter).collect(),
    };
    let request = DeleteAclsRequest::default().with_filters(filters);
    for result in call(cluster, &request).await?.filter_results {
        check(result.error_code, result.error_message.as_ref())?;
        let mut acls = result.matching_acls.iter();
        acls.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))?;
    }
    Ok(())
}

/// Lists the ACLs of some resources and principals; an empty set stands for all.
pub(super) async fn list(
    cluster: &mut Cluster,
    patterns: &BTreeSet<Pattern>,
    principals: &BTreeSet<String>,
) -> Result<(), Exception> {
    let mut found = BTreeMap::new();
    if patterns.is_empty() {
        found = describe(cluster, None).await?;
    }
    for pattern in patterns {
        found.extend(describe(cluster, Some(pattern)).await?);
    }
    if principals.is_empty() {
        print_acls(&found, |_| true);
    }
    for principal in principals {
        print_line(format_args!("ACLs for principal `{principal}`"));
        print_acls(&found, |entry| entry.principal == *principal);
    }
    Ok(())
}

fn print_acls(acls: &BTreeMap<Pattern, Entries>, is_wanted: impl Fn(&Entry) -> bool) {
    for (pattern, entries) in acls {
        let listed = lines(entries.iter().filter(|entry| is_wanted(entry)));
        if !listed.is_empty() {
            print_line(format_args!(
                "Current ACLs for resource `{pattern}`:\n{listed}\n"
            ));
        }
    }
}

async fn describe(
    cluster: &mut Cluster,
    pattern: Option<&Pattern>,
) -> Result<BTreeMap<Pattern, Entries>, Exception> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(pattern.map_or(ResourceType::ANY, |it| it.resource_type).0)
        .with_resource_name_filter(pattern.map(|it| string(&it.name)))
        .with_pattern_type_filter(pattern.map_or(PatternType::ANY, |it| it.pattern_type).0)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(OperationCode::ANY.0)
        .with_permission_type(Permission::ANY.0);
    let response = call(cluster, &request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    let resources = response.resources.iter().map(|resource| {
        let pattern = Pattern {
            resource_type: ResourceType(resource.resource_type),
            name: resource.resource_name.to_string(),
            pattern_type: PatternType(resource.pattern_type),
        };
        let entries = resource.acls.iter().map(|acl| Entry {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: OperationCode(acl.operation),
            permission: Permission(acl.permission_type),
        });
        (pattern, entries.collect_tree())
    });
    Ok(resources.collect_tree())
}

async fn call<R: Callable>(cluster: &mut Cluster, request: &R) -> Result<R::Response, Exception> {
    let response = cluster.call(Target::Any, request).await;
    response.map_err(|error| Exception::from(error).wrap(EXECUTION_EXCEPTION))
}

fn check(code: i16, message: Option<&StrBytes>) -> Result<(), Exception> {
    let checked = Exception::check(code, message.map(StrBytes::as_str));
    checked.map_err(|error| error.wrap(EXECUTION_EXCEPTION))
}
