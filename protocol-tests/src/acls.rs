//! Requests about ACLs, and nodes that enforce them.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeAclsResponse,
};

use crate::BrokerKind;
use crate::cluster::{Cluster, Roles};
use crate::wire::{Connection, str_bytes};

pub const AUTHORIZER: (&str, &str) = (
    "authorizer.class.name",
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
);

/// Lets a client that is no super user create the first ACLs.
pub const ALLOW_EVERYONE: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");

/// The principal of the nodes of [`prepare_cluster`].
pub const NODE_PRINCIPAL: &str = "User:CN=server,O=Protocol tests";

/// Returns a cluster whose nodes are super users by their certificate. Its clients are the user
/// ANONYMOUS, and may access the resources without ACLs.
pub fn prepare_cluster(nodes: &[(BrokerKind, Roles)], options: &[(&str, &str)]) -> Cluster {
    let own = [AUTHORIZER, ALLOW_EVERYONE, ("super.users", NODE_PRINCIPAL)];
    let mut cluster = Cluster::prepare(nodes, &[&own, options].concat());
    cluster.use_tls_between_nodes();
    cluster
}

/// Parses `Allow Read Topic orders` as an ACL for the user ANONYMOUS at any host. A name that ends
/// with `...` is a prefix.
pub fn acl(text: &str) -> AclCreation {
    let words: Vec<&str> = text.splitn(4, ' ').collect();
    // The codes of each list begin with 2.
    let code = |word: &str, names: &str| {
        let mut codes = (2..).zip(names.split(' '));
        codes.find(|(_, name)| *name == word).expect("a name").0
    };
    let operations = "All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs";
    let name = words.get(3).unwrap_or(&"kafka-cluster");
    let prefix = name.strip_suffix("...");
    AclCreation::default()
        .with_permission_type(code(words[0], "Deny Allow"))
        .with_operation(code(words[1], operations))
        .with_resource_type(code(words[2], "Topic Group Cluster TransactionalId"))
        .with_resource_name(str_bytes(prefix.unwrap_or(name)))
        .with_resource_pattern_type(if prefix.is_some() { 4 } else { 3 })
        .with_principal(str_bytes("User:ANONYMOUS"))
        .with_host(str_bytes("*"))
}

/// Creates ACLs, and waits until all running brokers have them.
#[track_caller]
pub fn create(client: &mut Connection, acls: impl IntoIterator<Item = AclCreation>) {
    let request = CreateAclsRequest::default().with_creations(acls.into_iter().collect());
    for result in client.call(3, &request).results {
        assert_eq!(result.error_code, 0, "{result:?}");
    }
    if let Some(last) = request.creations.last() {
        wait_for_acl(client, last, true);
    }
}

/// Deletes an ACL, and waits until no running broker has it.
#[track_caller]
pub fn delete(client: &mut Connection, acl: AclCreation) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name.clone()))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_principal_filter(Some(acl.principal.clone()))
        .with_host_filter(Some(acl.host.clone()))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    let request = DeleteAclsRequest::default().with_filters(vec![filter]);
    let results = client.call(3, &request).filter_results;
    assert_eq!(results[0].matching_acls.len(), 1, "{results:?}");
    wait_for_acl(client, &acl, false);
}

#[track_caller]
fn wait_for_acl(client: &Connection, acl: &AclCreation, exists: bool) {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name.clone()))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_principal_filter(Some(acl.principal.clone()))
        .with_host_filter(Some(acl.host.clone()))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    client.wait_for_effect(&format!("the change of {acl:?}"), |client, _| {
        let response = client.try_call(3, &request)?;
        Ok(response.error_code != 0 || response.resources.is_empty() != exists)
    });
}

pub fn describe_all(client: &mut Connection) -> DescribeAclsResponse {
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    client.call(3, &all)
}

/// The number of all ACLs, or the error code.
pub fn count(client: &mut Connection) -> Result<usize, i16> {
    let response = describe_all(client);
    match response.error_code {
        0 => Ok(response.resources.iter().map(|it| it.acls.len()).sum()),
        code => Err(code),
    }
}
