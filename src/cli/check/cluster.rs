//! Checks the running brokers or controllers of a cluster, with requests that only describe.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, DescribeAclsRequest, DescribeAclsResponse, DescribeConfigsRequest,
    ListConfigResourcesRequest, MetadataResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::metadata;
use super::options::{self, CORRECT, NodeOptions};
use super::report::{Report, Severity};
use barnabas_client::{ClientError, Cluster, EndpointType, Target, api_versions_request};
use barnabas_config::describe::ConfigSource;
use barnabas_config::{BrokerConfig, OptionValues};
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::tags;
use barnabas_security::acl::{self, OperationCode, PatternType, Permission};
use barnabas_server::rehearsal::check_option_names;
use barnabas_tools::Access;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The response for one topic has about 2 KB.
const RESOURCES_PER_REQUEST: usize = 1000;
/// The first level that only Kafka 4 supports (4.0-IV0).
const KAFKA_4: i16 = 22;

const CHECK_AGAIN: &str = "Check again when all nodes run and can be reached. With TLS, SASL or \
    ACLs, --command-config needs a user with DescribeConfigs on the cluster and on all topics and \
    groups.";

/// Checks the nodes of one kind. `client` is the file with the properties of the client.
pub(super) async fn check(
    kind: EndpointType,
    addresses: &str,
    client: Option<&str>,
    report: &mut Report,
) {
    let mut cluster = match connect(kind, addresses, client).await {
        Ok(cluster) => cluster,
        Err((why, remedy)) => return report.add(Severity::Unchecked, addresses, why, remedy),
    };
    let role = match kind {
        EndpointType::Broker => "broker",
        EndpointType::Controller => "controller",
    };
    let (mut checked, mut lists_resources) = (Vec::new(), true);
    let mut may_lose_acls = false;
    for id in Vec::from_iter(cluster.brokers().keys().copied()) {
        let place = format!("{role} {id}");
        match check_node(&mut cluster, id, &place, report).await {
            Ok(versions) => {
                lists_resources &= can_list_resources(&versions);
                may_lose_acls |= applies_ranges_below_their_level(&versions);
                checked.push(id.to_string());
            }
            Err(why) => report_unread(&place, why, report),
        }
    }
    if checked.is_empty() {
        return report_unread(addresses, "no node was checked", report);
    }
    report.add_subject(format!("the options of the {role}s {}", checked.join(", ")));
    report.add(
        Severity::Note,
        "the running nodes",
        "responses contain no key stores, JAAS entries or classes of config providers",
        "Run `barnabas check --config FILE` on each node before it is replaced.",
    );
    if kind == EndpointType::Broker
        && let Err(why) = check_resources(&mut cluster, lists_resources, report).await
    {
        report_unread("topics and groups", why, report);
    }
    if kind == EndpointType::Broker && may_lose_acls {
        let described = cluster.call(Target::Any, &describe_acls_request()).await;
        if let Err(why) = described.and_then(|response| check_acls(response, report)) {
            let remedy = "Check again with a user who has Describe on the cluster.";
            report.add(Severity::Unchecked, "the ACLs", why, remedy);
        }
    }
}

/// Names what was left out because the command line has only brokers, or only controllers.
pub(super) fn note_other_role(has_brokers: bool, report: &mut Report) {
    let (problem, remedy) = match has_brokers {
        true => (
            "brokers do not describe the options of separate controllers",
            "If the cluster has such nodes, check them with --bootstrap-controller.",
        ),
        false => (
            "controllers do not list topics, groups or the options of separate brokers",
            "Check these with --bootstrap-server.",
        ),
    };
    report.add(Severity::Note, "the running nodes", problem, remedy);
}

/// Fails with the problem and its remedy.
async fn connect(
    kind: EndpointType,
    addresses: &str,
    client: Option<&str>,
) -> Result<Cluster, (String, &'static str)> {
    let access = Access {
        bootstrap_servers: addresses,
        command_config: client,
        client_id: "barnabas-check",
        timeout: REQUEST_TIMEOUT,
    };
    let mut options = access.options().map_err(|why| (why, CORRECT))?;
    // A wrong address is the usual cause of a failure, and does not deserve a minute of retries.
    options.api_timeout = options.api_timeout.min(options.request_timeout);
    let connected = Cluster::connect_to(kind, options).await;
    connected.map_err(|error| (error.to_string(), remedy_for_connection(&error)))
}

fn remedy_for_connection(error: &ClientError) -> &'static str {
    match error {
        ClientError::UnsupportedApi { .. }
        | ClientError::Refused {
            code: ErrorCode::MismatchedEndpointType,
            ..
        } => "Name brokers with --bootstrap-server, and controllers with --bootstrap-controller.",
        ClientError::LoginFailed { .. } | ClientError::TlsFailed { .. } => {
            "Correct the login or the certificates in the file of --command-config."
        }
        ClientError::InvalidAddress { .. }
        | ClientError::UnknownHost { .. }
        | ClientError::NotConnected { .. } => "Correct the address, or start the node.",
        ClientError::Disconnected { .. }
        | ClientError::TimedOut { .. }
        | ClientError::Malformed { .. } => {
            "If the listener has TLS or SASL, name the properties of a client with --command-config."
        }
        ClientError::Refused { .. }
        | ClientError::UnknownBroker { .. }
        | ClientError::NoController => CHECK_AGAIN,
    }
}

fn report_unread(place: &str, why: impl ToString, report: &mut Report) {
    report.add(Severity::Unchecked, place, why.to_string(), CHECK_AGAIN);
}

async fn check_node(
    cluster: &mut Cluster,
    id: i32,
    place: &str,
    report: &mut Report,
) -> Result<ApiVersionsResponse, ClientError> {
    let target = Target::Broker(id);
    // Only a node of Barnabas returns this field.
    let request =
        api_versions_request().with_unknown_tagged_field(tags::HAS_QUORUM, Default::default());
    let versions = cluster.call_once(target, &request, i16::MAX).await?;
    check_code(versions.error_code, None)?;
    check_release(&versions, place, report);
    let request = describe_request(&[Resource::new(ResourceType::Broker, id.to_string())]);
    let response = cluster.call_once(target, &request, i16::MAX).await?;
    let result = response.results.into_iter().next().ok_or_else(left_out)?;
    check_code(result.error_code, result.error_message)?;
    check_options(result.configs, place, report);
    Ok(versions)
}

fn check_release(versions: &ApiVersionsResponse, place: &str, report: &mut Report) {
    let levels = versions.finalized_features.iter();
    let levels = Vec::from_iter(levels.map(|it| (it.name.as_str(), it.max_version_level)));
    metadata::check_levels(&levels, place, report);
    if levels.iter().all(|(name, _)| *name != METADATA_VERSION) {
        return report.add(
            Severity::Blocker,
            place,
            "the cluster has no metadata.version, so it does not run in KRaft mode",
            "Migrate it from ZooKeeper to KRaft, and upgrade it to Apache Kafka 4.",
        );
    }
    let mut supported = versions.supported_features.iter();
    let supported = supported.find(|it| it.name.as_str() == METADATA_VERSION);
    let newest = supported.map_or(0, |it| it.max_version);
    if newest < KAFKA_4 {
        let problem = "the node runs a release before Apache Kafka 4.0";
        let remedy = "Upgrade the cluster to Apache Kafka 4.1 or later first.";
        report.add(Severity::Blocker, place, problem, remedy);
    } else if newest < MetadataVersion::DEFAULT.0 {
        let problem = "the node runs Apache Kafka 4.0, from which no move is tested";
        let remedy = "Upgrade the cluster to Apache Kafka 4.1 or later first.";
        report.add(Severity::Warning, place, problem, remedy);
    } else if newest > MetadataVersion::NEWEST.0 {
        let known = MetadataVersion::NEWEST.name().unwrap_or_default();
        report.add(
            Severity::Warning,
            place,
            format_args!("the node supports levels after {known}; what its release adds is lost"),
            "Upgrade no feature, and make sure that no client needs an API of that release.",
        );
    }
}

fn check_options(entries: Vec<DescribeConfigsResourceResult>, place: &str, report: &mut Report) {
    let mut options = NodeOptions {
        node: place.to_owned(),
        ..NodeOptions::default()
    };
    let dynamic = [
        ConfigSource::DynamicBroker,
        ConfigSource::DynamicDefaultBroker,
    ];
    for entry in entries {
        let name = entry.name.to_string();
        if dynamic.map(ConfigSource::id).contains(&entry.config_source) {
            if options::applies_only_from_file(&name) {
                let problem = format!("{name} was set at run time, and must be in the file too");
                report.add_hidden(place, problem);
            }
        } else if entry.config_source != ConfigSource::StaticBroker.id() {
            continue;
        }
        if let Some(value) = entry.value {
            options.values.insert(name, value.to_string());
        } else if entry.is_sensitive {
            if options::names_class(&name) {
                report.add_hidden(place, format!("the node does not show the class in {name}"));
            }
            options.hidden.insert(name);
        }
    }
    options.check_providers(report);
    if !options.check_each(report) {
        return;
    }
    // The name of an unknown option can refuse a start, whatever its value.
    let unknown = options.unknown();
    let parse = |values: &OptionValues| {
        let unknown = unknown.iter().map(|it| (it.clone(), "hidden".to_owned()));
        let pairs = Vec::from_iter(unknown.chain(values.clone()));
        let parsed = BrokerConfig::from_properties(&pairs);
        parsed.map(|(config, _)| config).map_err(|it| it.message)
    };
    if let Some(config) = options.check_together(parse, report) {
        options.check_quorum(&config, report);
        options.check_listeners(&config, report);
        if let Err(why) = check_option_names(&config) {
            report.add(Severity::Blocker, place, why, CORRECT);
        }
    }
}

/// Whether a broker has version 1 of ListConfigResources, as from Kafka 4.1 on.
fn can_list_resources(versions: &ApiVersionsResponse) -> bool {
    let mut apis = versions.api_keys.iter();
    apis.any(|it| it.api_key == ApiKey::ListConfigResources as i16 && it.max_version >= 1)
}

/// Whether a node runs Apache Kafka 4.4 or later in a cluster below the level for ranges in ACLs.
fn applies_ranges_below_their_level(versions: &ApiVersionsResponse) -> bool {
    let needed = MetadataVersion::CIDR_ACLS.0;
    let mut supported = versions.supported_features.iter();
    let mut finalized = versions.finalized_features.iter();
    !versions
        .unknown_tagged_fields
        .contains_key(&tags::HAS_QUORUM)
        && supported.any(|it| it.name.as_str() == METADATA_VERSION && it.max_version >= needed)
        && finalized.any(|it| it.name.as_str() == METADATA_VERSION && it.max_version_level < needed)
}

fn describe_acls_request() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(acl::ResourceType::ANY.0)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(PatternType::ANY.0)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(OperationCode::ANY.0)
        .with_permission_type(Permission::ANY.0)
}

fn check_acls(response: DescribeAclsResponse, report: &mut Report) -> Result<(), ClientError> {
    if response.error_code == ErrorCode::SecurityDisabled.code() {
        return Ok(());
    }
    check_code(response.error_code, response.error_message)?;
    let acls = response.resources.iter().flat_map(|it| &it.acls);
    let hosts = acls.map(|it| (it.principal.as_str(), it.host.as_str()));
    for (principal, host) in BTreeSet::from_iter(hosts) {
        metadata::check_acl_host(principal, host, Severity::Blocker, report);
    }
    Ok(())
}

async fn check_resources(
    cluster: &mut Cluster,
    lists_resources: bool,
    report: &mut Report,
) -> Result<(), ClientError> {
    let metadata = cluster.metadata(None).await?;
    for id in absent_brokers(&metadata) {
        let why = "the broker has replicas, but does not run";
        report_unread(&format!("broker {id}"), why, report);
    }
    // Metadata omits the topics that the user may not describe, so it is the second choice.
    let mut resources = match lists_resources {
        true => list_resources(cluster).await?,
        false => {
            let problem = "a broker before Kafka 4.1 lists no groups with options, and only the \
                           topics that the user may describe";
            let remedy = "Use a user who may describe all topics, or check the file of a node.";
            report.add(Severity::Warning, "topics and groups", problem, remedy);
            let names = metadata.topics.iter().filter_map(|it| it.name.as_ref());
            names.map(|name| Resource::topic(name.as_str())).collect()
        }
    };
    resources.sort_unstable();
    let mut topics = 0;
    for part in resources.chunks(RESOURCES_PER_REQUEST) {
        let response = cluster.call(Target::Any, &describe_request(part)).await?;
        if response.results.len() != part.len() {
            return Err(left_out());
        }
        for result in response.results {
            topics += usize::from(check_resource(result, report) == Some(ResourceType::Topic));
        }
    }
    report.add_subject(format!("the options of topics ({topics}) and of groups"));
    Ok(())
}

fn absent_brokers(metadata: &MetadataResponse) -> BTreeSet<i32> {
    let partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
    let replicas = partitions.flat_map(|it| &it.replica_nodes);
    let mut absent: BTreeSet<i32> = replicas.map(|id| id.0).collect();
    for broker in &metadata.brokers {
        absent.remove(&broker.node_id.0);
    }
    absent
}

async fn list_resources(cluster: &mut Cluster) -> Result<Vec<Resource>, ClientError> {
    let kinds = [
        ResourceType::Topic,
        ResourceType::Group,
        ResourceType::ClientMetrics,
    ];
    let kinds = kinds.map(ResourceType::code).to_vec();
    let request = ListConfigResourcesRequest::default().with_resource_types(kinds);
    let response = cluster.call(Target::Any, &request).await?;
    check_code(response.error_code, None)?;
    let listed = response.config_resources.iter().filter_map(|it| {
        let kind = ResourceType::from_code(it.resource_type)?;
        Some(Resource::new(kind, it.resource_name.as_str()))
    });
    Ok(listed.collect())
}

/// Returns the type of the resource if its options could be read.
fn check_resource(result: DescribeConfigsResult, report: &mut Report) -> Option<ResourceType> {
    let kind = ResourceType::from_code(result.resource_type)?;
    // A topic may be deleted during the check.
    if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return None;
    }
    // The message names the resource, and would make a finding of each.
    if let Err(why) = check_code(result.error_code, None) {
        report_unread(&result.resource_name, why, report);
        return None;
    }
    let own = [
        ConfigSource::Topic,
        ConfigSource::Group,
        ConfigSource::ClientMetrics,
    ];
    let own = own.map(ConfigSource::id);
    let entries = result.configs.iter();
    let entries = entries.filter(|it| own.contains(&it.config_source));
    let values = entries.map(|it| {
        (
            it.name.to_string(),
            it.value.as_deref().unwrap_or("").to_owned(),
        )
    });
    let resource = Resource::new(kind, result.resource_name.as_str());
    metadata::check_resource(&resource, &values.collect(), report);
    Some(kind)
}

fn describe_request(resources: &[Resource]) -> DescribeConfigsRequest {
    let resources = resources.iter().map(|it| {
        DescribeConfigsResource::default()
            .with_resource_type(it.kind.code())
            .with_resource_name(it.name.clone().into())
            .with_configuration_keys(None)
    });
    DescribeConfigsRequest::default().with_resources(resources.collect())
}

fn check_code(code: i16, message: Option<StrBytes>) -> Result<(), ClientError> {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    if code == ErrorCode::None {
        return Ok(());
    }
    let message = message.as_deref().filter(|it| !it.is_empty());
    let message = format!("{code}: {}", message.unwrap_or_else(|| code.message()));
    Err(ClientError::Refused { code, message })
}

fn left_out() -> ClientError {
    ClientError::Refused {
        code: ErrorCode::UnknownServerError,
        message: "the response to DescribeConfigs lacks a resource".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::{
        FinalizedFeatureKey, SupportedFeatureKey,
    };
    use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};

    use super::*;

    fn versions(finalized: Option<i16>, supported: i16) -> ApiVersionsResponse {
        let finalized = finalized.map(|level| {
            let feature = FinalizedFeatureKey::default().with_name(METADATA_VERSION.into());
            feature.with_max_version_level(level)
        });
        let feature = SupportedFeatureKey::default().with_name(METADATA_VERSION.into());
        ApiVersionsResponse::default()
            .with_finalized_features(Vec::from_iter(finalized))
            .with_supported_features(vec![feature.with_max_version(supported)])
    }

    fn release(finalized: Option<i16>, supported: i16) -> (u8, String) {
        let mut report = Report::default();
        check_release(&versions(finalized, supported), "broker 1", &mut report);
        (report.exit_code(), report.to_string())
    }

    #[test]
    fn a_range_in_an_acl_is_a_blocker_where_kafka_applies_it_below_its_level() {
        let kafka = versions(Some(31), 33);
        assert!(applies_ranges_below_their_level(&kafka));
        let barnabas = kafka.with_unknown_tagged_field(tags::HAS_QUORUM, Default::default());
        for other in [barnabas, versions(Some(32), 33), versions(Some(30), 30)] {
            assert!(!applies_ranges_below_their_level(&other), "{other:?}");
        }
        for (host, code) in [("10.0.0.0/8", 1), ("10.0.0.1", 0), ("no/range", 0)] {
            let described = AclDescription::default().with_host(host.into());
            let resource = DescribeAclsResource::default().with_acls(vec![described]);
            let response = DescribeAclsResponse::default().with_resources(vec![resource]);
            let mut report = Report::default();
            assert!(check_acls(response, &mut report).is_ok());
            assert_eq!(report.exit_code(), code, "{report}");
        }
    }

    #[test]
    fn hidden_classes_and_dynamic_logins_need_the_file_of_the_node() {
        let jaas = "listener.name.a.plain.sasl.jaas.config";
        let validator = "listener.name.a.oauthbearer.sasl.oauthbearer.jwt.validator.class";
        for (name, source, has_file, code) in [
            (
                "config.providers.v.class",
                ConfigSource::StaticBroker,
                false,
                2,
            ),
            (
                "config.providers.v.class",
                ConfigSource::StaticBroker,
                true,
                0,
            ),
            (validator, ConfigSource::StaticBroker, false, 2),
            (jaas, ConfigSource::StaticBroker, false, 0),
            (jaas, ConfigSource::DynamicBroker, false, 2),
        ] {
            let entry = DescribeConfigsResourceResult::default()
                .with_name(name.into())
                .with_value(None)
                .with_is_sensitive(true)
                .with_config_source(source.id());
            let mut report = Report::default();
            report.has_file = has_file;
            check_options(vec![entry], "broker 1", &mut report);
            assert_eq!(report.exit_code(), code, "{name}: {report}");
        }
    }

    #[test]
    fn only_kafka_4_at_a_supported_level_can_be_taken_over() {
        let newest = MetadataVersion::NEWEST.0;
        for (finalized, supported, code, expected) in [
            (None, 0, 1, "ZooKeeper"),
            (Some(21), 21, 1, "before Apache Kafka 4.0"),
            (Some(21), 25, 0, "runs Apache Kafka 4.0"),
            (Some(21), 27, 0, "warnings: 0."),
            (Some(newest), newest, 0, "warnings: 0."),
            (Some(newest), newest + 1, 0, "Upgrade no feature"),
            (Some(newest + 1), newest + 1, 1, "newer release of Barnabas"),
        ] {
            let (actual, text) = release(finalized, supported);
            assert!(actual == code && text.contains(expected), "{text}");
        }
    }
}
