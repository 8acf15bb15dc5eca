//! Reads what a running cluster has of the declared resources. A kind of resource that is not
//! declared needs no request, and so no permission.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
    DescribeUserScramCredentialsRequest,
};
use kafka_protocol::protocol::StrBytes;

use barnabas_base::order::CollectTree;
use barnabas_client::Callable;
use barnabas_client::{Cluster, Target};
use barnabas_command::columns::printable;
use barnabas_config::describe::ConfigSource;
use barnabas_declared::requests::{outcome, quota_entity};
use barnabas_declared::resources::Resources;
use barnabas_declared::state::{ClusterState, ExistingTopic};
use barnabas_metadata::image::configs;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::{Acl, OperationCode, PatternType, Permission, ResourceType};

pub(super) async fn read_state(
    cluster: &mut Cluster,
    resources: &Resources,
) -> Result<ClusterState, String> {
    let mut state = ClusterState::default();
    if !resources.topics.is_empty() {
        read_topics(cluster, resources, &mut state).await?;
    }
    if !state.topics.is_empty() {
        read_options(cluster, &mut state).await?;
    }
    if !resources.users.is_empty() {
        read_credentials(cluster, &mut state).await?;
        read_acls(cluster, resources, &mut state).await?;
    }
    if !resources.quotas.is_empty() {
        read_quotas(cluster, &mut state).await?;
    }
    Ok(state)
}

async fn read_topics(
    cluster: &mut Cluster,
    resources: &Resources,
    state: &mut ClusterState,
) -> Result<(), String> {
    let names = Vec::from_iter(resources.topics.iter().map(|it| it.name.as_str()));
    let response = cluster.metadata(Some(&names)).await;
    for topic in response.map_err(|error| error.to_string())?.topics {
        if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            continue;
        }
        let name = topic.name.unwrap_or_default().to_string();
        check(&format!("the topic {name}"), topic.error_code, None)?;
        let first = topic.partitions.iter().min_by_key(|it| it.partition_index);
        let existing = ExistingTopic {
            partitions: topic.partitions.len(),
            replicas: first.map_or(0, |it| it.replica_nodes.len()),
            options: Default::default(),
        };
        state.topics.insert(name, existing);
    }
    Ok(())
}

async fn read_options(cluster: &mut Cluster, state: &mut ClusterState) -> Result<(), String> {
    let topics = state.topics.keys().map(|name| {
        DescribeConfigsResource::default()
            .with_resource_type(configs::ResourceType::Topic.code())
            .with_resource_name(name.clone().into())
            .with_configuration_keys(None)
    });
    let request = DescribeConfigsRequest::default().with_resources(topics.collect());
    for result in call(cluster, &request).await?.results {
        let name = result.resource_name.as_str();
        let subject = format!("the options of the topic {name}");
        check(&subject, result.error_code, result.error_message)?;
        let own = result.configs.into_iter();
        let own = own.filter(|it| it.config_source == ConfigSource::Topic.id());
        let own = own.map(|it| {
            (
                it.name.to_string(),
                it.value.unwrap_or_default().to_string(),
            )
        });
        if let Some(topic) = state.topics.get_mut(name) {
            topic.options = own.collect_tree();
        }
    }
    Ok(())
}

async fn read_credentials(cluster: &mut Cluster, state: &mut ClusterState) -> Result<(), String> {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let response = call(cluster, &request).await?;
    check("the users", response.error_code, response.error_message)?;
    for result in response.results {
        for info in result.credential_infos {
            state
                .credentials
                .insert((result.user.to_string(), info.mechanism), None);
        }
    }
    Ok(())
}

async fn read_acls(
    cluster: &mut Cluster,
    resources: &Resources,
    state: &mut ClusterState,
) -> Result<(), String> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ResourceType::ANY.0)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(PatternType::ANY.0)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(OperationCode::ANY.0)
        .with_permission_type(Permission::ANY.0);
    let response = call(cluster, &request).await?;
    if response.error_code == ErrorCode::SecurityDisabled.code() {
        let lines = resources.users.iter().flat_map(|user| user.acls.values());
        return lines.min().map_or(Ok(()), |line| {
            let place = resources.place(*line);
            Err(format!(
                "{place}: ACLs need an authorizer, and the cluster has none"
            ))
        });
    }
    check("the ACLs", response.error_code, response.error_message)?;
    for resource in response.resources {
        state.acls.extend(resource.acls.iter().map(|acl| Acl {
            resource_type: ResourceType(resource.resource_type),
            resource_name: resource.resource_name.to_string(),
            pattern_type: PatternType(resource.pattern_type),
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: OperationCode(acl.operation),
            permission: Permission(acl.permission_type),
        }));
    }
    Ok(())
}

async fn read_quotas(cluster: &mut Cluster, state: &mut ClusterState) -> Result<(), String> {
    let response = call(cluster, &DescribeClientQuotasRequest::default()).await?;
    check("the quotas", response.error_code, response.error_message)?;
    for entry in response.entries.unwrap_or_default() {
        let parts = entry
            .entity
            .iter()
            .map(|it| (&it.entity_type, &it.entity_name));
        let values = entry.values.iter().map(|it| (it.key.to_string(), it.value));
        state
            .quotas
            .insert(quota_entity(parts), values.collect_tree());
    }
    Ok(())
}

async fn call<R: Callable>(cluster: &mut Cluster, request: &R) -> Result<R::Response, String> {
    let response = cluster.call(Target::Any, request).await;
    response.map_err(|error| error.to_string())
}

fn check(subject: &str, code: i16, message: Option<StrBytes>) -> Result<(), String> {
    outcome(code, message).map_err(|refusal| {
        let (code, message) = (refusal.code, refusal.message_or_default());
        printable(&format!("{subject} cannot be read: {code}: {message}"))
    })
}
