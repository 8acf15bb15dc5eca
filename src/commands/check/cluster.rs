//! Checks the running brokers or controllers of a cluster, with requests that only describe.

use std::collections::BTreeSet;
use std::time::Duration;

use super::metadata;
use super::options::{self, CORRECT, LEAVE_ZOOKEEPER, NodeOptions};
use super::report::{Problem, Report, Severity};
use super::tiered::Obstacle;
use barnabas_admin::acls::AclFilter;
use barnabas_admin::configs::{Entry, Keys, Resource, ResourceType, own_values};
use barnabas_admin::features::Versions;
use barnabas_admin::topics::Metadata;
use barnabas_admin::{Admin, Attempts, Outcome, refused, separate};
use barnabas_admin_tools::Access;
use barnabas_client::{ClientError, Cluster, EndpointType, Target};
use barnabas_config::describe::ConfigSource;
use barnabas_config::{BrokerConfig, OptionValues};
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::Acl;
use barnabas_server::rehearsal::check_option_names;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The response for one topic has about 2 KB.
const RESOURCES_PER_REQUEST: usize = 1000;
/// The first level that only Kafka 4 supports (4.0-IV0).
const KAFKA_4: i16 = 22;

/// The key of ListConfigResources.
const LIST_CONFIG_RESOURCES: i16 = 74;

/// Controllers list each other only to a user who may alter the cluster.
const CHECK_CONTROLLERS_AGAIN: &str =
    "Check again with a user who has Alter and DescribeConfigs on the cluster.";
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
    let mut admin = match connect(kind, addresses, client).await {
        Ok(admin) => admin,
        Err(Problem { cause, remedy }) => {
            return report.add(Severity::Unchecked, addresses, cause, remedy);
        }
    };
    match cluster_id(&mut admin).await {
        Ok(Some(id)) => report.add_cluster_id(&id, addresses),
        Ok(None) => {}
        Err(why) => report_unread(addresses, why, report),
    }
    let role = match kind {
        EndpointType::Broker => "broker",
        EndpointType::Controller => "controller",
    };
    let mut checked = Vec::new();
    let mut lists_resources = true;
    let mut may_lose_acls = false;
    // The worst obstacle to tiered topics that any node has.
    let mut obstacle = None;
    // A node that is down is a finding, so its requests are not retried.
    let attempts = admin.set_attempts(Attempts::Single);
    for id in admin.node_ids() {
        let place = format!("{role} {id}");
        match check_node(&mut admin, id, &place, report).await {
            Ok((versions, own_obstacle)) => {
                obstacle = obstacle.max(own_obstacle);
                lists_resources &= can_list_resources(&versions);
                may_lose_acls |= applies_ranges_below_their_level(&versions);
                checked.push(id.to_string());
            }
            Err(why) => report_unread(&place, why, report),
        }
    }
    admin.set_attempts(attempts);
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
        && let Err(why) = check_resources(&mut admin, lists_resources, obstacle, report).await
    {
        report_unread("topics and groups", why, report);
    }
    if kind == EndpointType::Broker && may_lose_acls {
        match separate(admin.describe_acls(AclFilter::ALL).await) {
            Ok(Ok(acls)) => check_acls(&acls, report),
            Ok(Err(refusal)) if refusal.code == ErrorCode::SecurityDisabled => {}
            Ok(Err(refusal)) => report_unread_acls(refusal, report),
            Err(error) => report_unread_acls(error, report),
        }
    }
}

async fn cluster_id(admin: &mut Admin) -> Result<Option<String>, ClientError> {
    match admin.endpoint_type() {
        EndpointType::Broker => Ok(admin.metadata(Some(&[])).await?.cluster_id),
        EndpointType::Controller => Ok(Some(admin.describe_cluster(false).await?.id)),
    }
}

/// Names what was left out because the command line has only brokers, or only controllers.
pub(super) fn note_other_role(has_brokers: bool, report: &mut Report) {
    let (problem, remedy) = if has_brokers {
        (
            "brokers do not describe the options of separate controllers",
            "If the cluster has such nodes, check them with --bootstrap-controller.",
        )
    } else {
        (
            "controllers do not list topics, groups or the options of separate brokers",
            "Check these with --bootstrap-server.",
        )
    };
    report.add(Severity::Note, "the running nodes", problem, remedy);
}

async fn connect(
    kind: EndpointType,
    addresses: &str,
    client: Option<&str>,
) -> Result<Admin, Problem> {
    let access = Access {
        bootstrap_servers: Some(addresses),
        command_config: client,
        client_id: "barnabas-check",
        timeout: REQUEST_TIMEOUT,
    };
    let mut options = access.options().map_err(|cause| Problem {
        cause,
        remedy: CORRECT,
    })?;
    // A wrong address is the usual cause of a failure, and does not deserve a minute of retries.
    options.api_timeout = options.api_timeout.min(options.request_timeout);
    let connected = Cluster::connect_to(kind, options).await;
    connected.map(Admin::new).map_err(|error| {
        let denial = ErrorCode::ClusterAuthorizationFailed;
        let remedy = if matches!(error, ClientError::Refused { code, .. } if code == denial) {
            CHECK_CONTROLLERS_AGAIN
        } else {
            remedy_for_connection(&error)
        };
        Problem {
            cause: error.to_string(),
            remedy,
        }
    })
}

fn remedy_for_connection(error: &ClientError) -> &'static str {
    match error {
        ClientError::UnsupportedApi { .. }
        | ClientError::Refused {
            code: ErrorCode::MismatchedEndpointType,
            ..
        } => "Name brokers with --bootstrap-server, and controllers with --bootstrap-controller.",
        ClientError::LoginFailed { .. } | ClientError::TlsFailed { .. } => {
            "Correct the credentials or certificates in the --command-config file."
        }
        ClientError::InvalidAddress { .. }
        | ClientError::UnknownHost { .. }
        | ClientError::NotConnected { .. } => "Correct the address, or start the node.",
        ClientError::Disconnected { .. }
        | ClientError::TimedOut { .. }
        | ClientError::Malformed { .. } => {
            "If the listener uses TLS or SASL, pass a client properties file with \
             --command-config."
        }
        ClientError::Refused { .. }
        | ClientError::UnknownBroker { .. }
        | ClientError::NoController => CHECK_AGAIN,
    }
}

fn report_unread(place: &str, why: impl ToString, report: &mut Report) {
    report.add(Severity::Unchecked, place, why.to_string(), CHECK_AGAIN);
}

fn report_unread_acls(why: impl ToString, report: &mut Report) {
    let remedy = "Check again with a user who has Describe on the cluster.";
    report.add(Severity::Unchecked, "the ACLs", why.to_string(), remedy);
}

/// Puts the name of its code before the message of a refusal.
fn with_code(refusal: &Refusal) -> ClientError {
    refused(Refusal::new(refusal.code, refusal.to_string()))
}

/// Checks the release and the options of one node. Returns its versions, and the reason why tiered
/// topics could not be read after it is replaced, if there is one.
async fn check_node(
    admin: &mut Admin,
    id: i32,
    place: &str,
    report: &mut Report,
) -> Result<(Versions, Option<Obstacle>), ClientError> {
    let versions = separate(admin.identify(Target::Broker(id)).await)?;
    let versions = versions.map_err(|it| with_code(&it))?;
    check_release(&versions, place, report);
    let node = [Resource::new(ResourceType::Broker, id.to_string())];
    let entries = admin.describe_configs(&node, Keys::All).await?.remove(0);
    let config = check_options(entries.map_err(|it| with_code(&it))?, place, report);
    // Barnabas does not start with a log that a plug-in has tiered.
    let obstacle = if versions.is_barnabas {
        config
            .filter(|it| it.remote_store().is_none())
            .map(|_| Obstacle::NoStore)
    } else {
        Some(Obstacle::Plugin)
    };
    Ok((versions, obstacle))
}

/// The newest level of `metadata.version` that a node supports.
fn newest_level(versions: &Versions) -> i16 {
    let supported = versions.supported.get(METADATA_VERSION);
    supported.map_or(0, |levels| *levels.end())
}

fn check_release(versions: &Versions, place: &str, report: &mut Report) {
    let levels = versions.finalized.iter();
    let levels = Vec::from_iter(levels.map(|(name, level)| (name.as_str(), *level)));
    metadata::check_levels(&levels, place, report);
    if levels.iter().all(|(name, _)| *name != METADATA_VERSION) {
        return report.add(
            Severity::Blocker,
            place,
            "the cluster has no metadata.version, so it does not run in KRaft mode",
            LEAVE_ZOOKEEPER,
        );
    }
    let newest = newest_level(versions);
    if newest < KAFKA_4 {
        let problem = "the node runs a release before Apache Kafka 4.0";
        let remedy = "Upgrade the cluster to Apache Kafka 4.1 or later first.";
        report.add(Severity::Blocker, place, problem, remedy);
    } else if newest < MetadataVersion::DEFAULT.0 {
        let problem = "the node runs Apache Kafka 4.0, from which migration is untested";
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

/// Checks the options that a node describes. Returns its configuration if they are valid.
fn check_options(entries: Vec<Entry>, place: &str, report: &mut Report) -> Option<BrokerConfig> {
    let mut options = NodeOptions {
        node: place.to_owned(),
        ..NodeOptions::default()
    };
    let dynamic = [
        ConfigSource::DynamicBroker,
        ConfigSource::DynamicDefaultBroker,
    ];
    for entry in entries {
        let name = entry.name;
        if dynamic.map(Some).contains(&entry.source) {
            if options::applies_only_from_file(&name) {
                let problem = format!("{name} was set at run time, and must be in the file too");
                report.add_hidden(place, problem);
            }
        } else if entry.source != Some(ConfigSource::StaticBroker) {
            continue;
        }
        if let Some(value) = entry.value {
            options.values.insert(name, value);
        } else if entry.is_sensitive {
            if options::names_class(&name) {
                report.add_hidden(place, format!("the node does not show the class in {name}"));
            }
            options.hidden.insert(name);
        }
    }
    options.check_providers(report);
    if !options.check_each(report) {
        return None;
    }
    // Unknown options are parsed with a dummy value, since the name alone can prevent a start.
    let unknown = options.unknown();
    let parse = |values: &OptionValues| {
        let unknown = unknown.iter().map(|it| (it.clone(), "hidden".to_owned()));
        let pairs = Vec::from_iter(unknown.chain(values.clone()));
        BrokerConfig::from_properties(&pairs).map(|(config, _)| config)
    };
    let config = options.check_together(parse, report)?;
    options.check_quorum(&config, report);
    options.check_store(&config, report);
    options.check_listeners(&config, report);
    if let Err(why) = check_option_names(&config) {
        report.add(Severity::Blocker, place, why, CORRECT);
    }
    Some(config)
}

/// Whether a broker has version 1 of ListConfigResources, as from Kafka 4.1 on.
fn can_list_resources(versions: &Versions) -> bool {
    let supported = versions.apis.get(&LIST_CONFIG_RESOURCES);
    supported.is_some_and(|it| *it.end() >= 1)
}

/// Whether a node would enforce ACLs with CIDR ranges that Barnabas would ignore: it runs Apache
/// Kafka 4.4 or later, while `metadata.version` is below the level for such ranges.
fn applies_ranges_below_their_level(versions: &Versions) -> bool {
    let needed = MetadataVersion::CIDR_ACLS.0;
    let finalized = versions.finalized.get(METADATA_VERSION);
    !versions.is_barnabas
        && newest_level(versions) >= needed
        && finalized.is_some_and(|level| *level < needed)
}

fn check_acls(acls: &[Acl], report: &mut Report) {
    let hosts = acls.iter().map(|it| (&it.principal, &it.host));
    for (principal, host) in BTreeSet::from_iter(hosts) {
        metadata::check_acl_host(principal, host, Severity::Blocker, report);
    }
}

/// Checks the options of all topics, groups and client metrics. `lists_resources` is whether all
/// brokers can list these, and `obstacle` is reported for each tiered topic.
async fn check_resources(
    admin: &mut Admin,
    lists_resources: bool,
    obstacle: Option<Obstacle>,
    report: &mut Report,
) -> Result<(), ClientError> {
    let metadata = admin.metadata(None).await?;
    for id in absent_brokers(&metadata) {
        let why = "the broker has replicas, but does not run";
        report_unread(&format!("broker {id}"), why, report);
    }
    // Metadata omits the topics that the user may not describe, so it is the second choice.
    let mut resources = if lists_resources {
        list_resources(admin).await?
    } else {
        let problem = "a broker before Kafka 4.1 lists no groups with options, and only the \
                           topics that the user may describe";
        let remedy = "Use a user who may describe all topics, or check the file of a node.";
        report.add(Severity::Warning, "topics and groups", problem, remedy);
        let topics = metadata.topics.iter();
        topics.map(|it| Resource::topic(&it.name)).collect()
    };
    resources.sort_unstable();
    let mut topics = 0;
    for part in resources.chunks(RESOURCES_PER_REQUEST) {
        let described = admin.describe_configs(part, Keys::All).await?;
        for (resource, entries) in part.iter().zip(described) {
            let is_read = check_resource(resource, entries, obstacle, report);
            topics += usize::from(is_read && resource.kind == ResourceType::Topic);
        }
    }
    report.add_subject(format!("the options of topics ({topics}) and of groups"));
    Ok(())
}

/// The brokers that have replicas, but are not among the live brokers.
fn absent_brokers(metadata: &Metadata) -> BTreeSet<i32> {
    let partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
    let replicas = partitions.flat_map(|it| &it.replicas);
    let mut absent: BTreeSet<i32> = replicas.copied().collect();
    for broker in &metadata.brokers {
        absent.remove(&broker.id);
    }
    absent
}

async fn list_resources(admin: &mut Admin) -> Result<Vec<Resource>, ClientError> {
    let kinds = [
        ResourceType::Topic,
        ResourceType::Group,
        ResourceType::ClientMetrics,
    ];
    separate(admin.list_config_resources(&kinds).await)?.map_err(|it| with_code(&it))
}

/// Returns whether the options of the resource could be read.
fn check_resource(
    resource: &Resource,
    entries: Outcome<Vec<Entry>>,
    obstacle: Option<Obstacle>,
    report: &mut Report,
) -> bool {
    match entries.map_err(|refusal| refusal.code) {
        Ok(entries) => {
            let own = own_values(resource, entries);
            metadata::check_resource(resource, &own, report);
            if let Some(obstacle) = obstacle.filter(|_| resource.is_tiered(&own)) {
                obstacle.report(&resource.name, report);
            }
            return true;
        }
        // A topic may be deleted during the check.
        Err(ErrorCode::UnknownTopicOrPartition) => {}
        // Use only the code. The broker's message names the resource, so each resource would become
        // a finding of its own.
        Err(code) => report_unread(&resource.name, Refusal::from(code), report),
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(finalized: Option<i16>, supported: i16) -> Versions {
        let name = || METADATA_VERSION.to_owned();
        Versions {
            finalized: finalized.map(|level| (name(), level)).into_iter().collect(),
            supported: [(name(), 0..=supported)].into(),
            ..Versions::default()
        }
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
        let barnabas = Versions {
            is_barnabas: true,
            ..kafka
        };
        for other in [barnabas, versions(Some(32), 33), versions(Some(30), 30)] {
            assert!(!applies_ranges_below_their_level(&other), "{other:?}");
        }
        for (host, code) in [("10.0.0.0/8", 1), ("10.0.0.1", 0), ("no/range", 0)] {
            let acl = Acl::parse(&format!("DENY User:ann {host} READ TOPIC LITERAL orders"));
            let mut report = Report::default();
            check_acls(&[acl], &mut report);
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
            let entry = Entry {
                name: name.to_owned(),
                source: Some(source),
                is_sensitive: true,
                ..Entry::default()
            };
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
