//! `barnabas broker-api-versions`: lists the APIs of each broker, as `kafka-broker-api-versions.sh`.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::{Value, json};

use super::json_output;
use barnabas_admin::features::Versions;
use barnabas_admin::{Admin, Attempts, Node};
use barnabas_client::Target;
use barnabas_config::release::Release;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "broker-api-versions",
    Syntax {
        purpose: "This tool lists the versions of the APIs of each broker.",
        options: &[BOOTSTRAP_SERVER, COMMAND_CONFIG, json_output::OPTION],
    },
    |options| Box::pin(json_output::with_options(options, &[], run)),
);

/// An API with the range of its versions.
struct Api {
    key: i16,
    name: &'static str,
    oldest: i16,
    newest: i16,
}

const fn api(key: i16, name: &'static str, oldest: i16, newest: i16) -> Api {
    Api {
        key,
        name,
        oldest,
        newest,
    }
}

/// The APIs of the clients of Kafka 4.1.
const CLIENT_APIS: &[Api] = &[
    api(0, "Produce", 3, 13),
    api(1, "Fetch", 4, 18),
    api(2, "ListOffsets", 1, 10),
    api(3, "Metadata", 0, 13),
    api(8, "OffsetCommit", 2, 10),
    api(9, "OffsetFetch", 1, 10),
    api(10, "FindCoordinator", 0, 6),
    api(11, "JoinGroup", 0, 9),
    api(12, "Heartbeat", 0, 4),
    api(13, "LeaveGroup", 0, 5),
    api(14, "SyncGroup", 0, 5),
    api(15, "DescribeGroups", 0, 6),
    api(16, "ListGroups", 0, 5),
    api(17, "SaslHandshake", 0, 1),
    api(18, "ApiVersions", 0, 4),
    api(19, "CreateTopics", 2, 7),
    api(20, "DeleteTopics", 1, 6),
    api(21, "DeleteRecords", 0, 2),
    api(22, "InitProducerId", 0, 6),
    api(23, "OffsetForLeaderEpoch", 2, 4),
    api(24, "AddPartitionsToTxn", 0, 5),
    api(25, "AddOffsetsToTxn", 0, 4),
    api(26, "EndTxn", 0, 5),
    api(27, "WriteTxnMarkers", 1, 1),
    api(28, "TxnOffsetCommit", 0, 5),
    api(29, "DescribeAcls", 1, 3),
    api(30, "CreateAcls", 1, 3),
    api(31, "DeleteAcls", 1, 3),
    api(32, "DescribeConfigs", 1, 4),
    api(33, "AlterConfigs", 0, 2),
    api(34, "AlterReplicaLogDirs", 1, 2),
    api(35, "DescribeLogDirs", 1, 4),
    api(36, "SaslAuthenticate", 0, 2),
    api(37, "CreatePartitions", 0, 3),
    api(38, "CreateDelegationToken", 1, 3),
    api(39, "RenewDelegationToken", 1, 2),
    api(40, "ExpireDelegationToken", 1, 2),
    api(41, "DescribeDelegationToken", 1, 3),
    api(42, "DeleteGroups", 0, 2),
    api(43, "ElectLeaders", 0, 2),
    api(44, "IncrementalAlterConfigs", 0, 1),
    api(45, "AlterPartitionReassignments", 0, 1),
    api(46, "ListPartitionReassignments", 0, 0),
    api(47, "OffsetDelete", 0, 0),
    api(48, "DescribeClientQuotas", 0, 1),
    api(49, "AlterClientQuotas", 0, 1),
    api(50, "DescribeUserScramCredentials", 0, 0),
    api(51, "AlterUserScramCredentials", 0, 0),
    api(55, "DescribeQuorum", 0, 2),
    api(57, "UpdateFeatures", 0, 2),
    api(60, "DescribeCluster", 0, 2),
    api(61, "DescribeProducers", 0, 0),
    api(64, "UnregisterBroker", 0, 0),
    api(65, "DescribeTransactions", 0, 0),
    api(66, "ListTransactions", 0, 2),
    api(68, "ConsumerGroupHeartbeat", 0, 1),
    api(69, "ConsumerGroupDescribe", 0, 1),
    api(71, "GetTelemetrySubscriptions", 0, 0),
    api(72, "PushTelemetry", 0, 0),
    api(74, "ListConfigResources", 0, 1),
    api(75, "DescribeTopicPartitions", 0, 0),
    api(76, "ShareGroupHeartbeat", 1, 1),
    api(77, "ShareGroupDescribe", 1, 1),
    api(78, "ShareFetch", 1, 1),
    api(79, "ShareAcknowledge", 1, 1),
    api(80, "AddRaftVoter", 0, 0),
    api(81, "RemoveRaftVoter", 0, 0),
    api(83, "InitializeShareGroupState", 0, 0),
    api(84, "ReadShareGroupState", 0, 0),
    api(85, "WriteShareGroupState", 0, 0),
    api(86, "DeleteShareGroupState", 0, 0),
    api(87, "ReadShareGroupStateSummary", 0, 0),
    api(88, "StreamsGroupHeartbeat", 0, 0),
    api(89, "StreamsGroupDescribe", 0, 0),
    api(90, "DescribeShareGroupOffsets", 0, 0),
    api(91, "AlterShareGroupOffsets", 0, 0),
    api(92, "DeleteShareGroupOffsets", 0, 0),
];

/// The APIs that are new or have more versions in Kafka 4.4.
const NEWER_APIS: &[Api] = &[
    api(2, "ListOffsets", 1, 11),
    api(18, "ApiVersions", 0, 5),
    api(27, "WriteTxnMarkers", 1, 2),
    api(28, "TxnOffsetCommit", 0, 6),
    api(35, "DescribeLogDirs", 1, 5),
    api(42, "DeleteGroups", 0, 3),
    api(78, "ShareFetch", 1, 2),
    api(79, "ShareAcknowledge", 1, 2),
    api(80, "AddRaftVoter", 0, 1),
    api(85, "WriteShareGroupState", 0, 1),
    api(87, "ReadShareGroupStateSummary", 0, 1),
    api(88, "StreamsGroupHeartbeat", 0, 1),
    api(89, "StreamsGroupDescribe", 0, 1),
    api(90, "DescribeShareGroupOffsets", 0, 1),
    api(93, "StreamsGroupTopologyDescriptionUpdate", 0, 0),
    api(94, "UnregisterController", 0, 0),
];

/// The APIs of Kafka 4.4 that only controllers serve. They are listed only if a node has them.
const CONTROLLER_APIS: &[Api] = &[
    api(52, "Vote", 0, 2),
    api(53, "BeginQuorumEpoch", 0, 1),
    api(54, "EndQuorumEpoch", 0, 1),
    api(56, "AlterPartition", 2, 3),
    api(58, "Envelope", 0, 0),
    api(59, "FetchSnapshot", 0, 1),
    api(62, "BrokerRegistration", 0, 4),
    api(63, "BrokerHeartbeat", 0, 2),
    api(67, "AllocateProducerIds", 0, 0),
    api(70, "ControllerRegistration", 0, 0),
    api(73, "AssignReplicasToDirs", 0, 0),
    api(82, "UpdateRaftVoter", 0, 0),
];

/// The time between requests while the cluster has no broker.
const BACKOFF: Duration = Duration::from_millis(50);

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = options.require(&[BOOTSTRAP_SERVER.name]) {
        return exit_code;
    }
    match list_versions(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            outcome::report(error.message());
            ExitCode::FAILURE
        }
    }
}

async fn list_versions(options: &Options) -> Result<(), Exception> {
    let mut properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    // Scripts use this tool to see whether a broker has started, so it does not wait for one.
    properties.set("default.api.timeout.ms", "0");
    if properties.get("request.timeout.ms").is_none() {
        properties.set("request.timeout.ms", "5000");
    }
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let connected = properties.connect(servers, "admin-1").await;
    let mut admin = Admin::new(connected.map_err(|error| no_broker_error(error, servers))?);
    while admin.nodes().is_empty() {
        clock::sleep(BACKOFF).await;
        admin.refresh().await?;
    }
    print_nodes(admin, Release::V4_1).await;
    Ok(())
}

/// Prints the APIs of all nodes as the tools of a release do.
pub(super) async fn print_nodes(mut admin: Admin, release: Release) {
    admin.set_attempts(Attempts::Single);
    let mut described = Vec::new();
    for node in admin.nodes() {
        if json_output::is_wanted() {
            described.push(node_json(&mut admin, &node).await);
        } else {
            print_node(&mut admin, &node, release).await;
        }
    }
    if json_output::is_wanted() {
        json_output::print_list("nodes", described);
    }
}

/// A node with the APIs that it has.
async fn node_json(admin: &mut Admin, node: &Node) -> Value {
    let apis = match admin.versions(Target::Broker(node.id)).await {
        Ok(versions) => Value::from_iter(versions.apis.iter().map(|(key, range)| {
            let mut known = [CLIENT_APIS, NEWER_APIS, CONTROLLER_APIS]
                .into_iter()
                .flatten();
            json!({
                "key": key,
                "name": known.find(|api| api.key == *key).map(|api| api.name),
                "min_version": range.start(),
                "max_version": range.end(),
            })
        })),
        Err(error) => {
            outcome::report(format_args!(
                "The APIs of node {} are not known: {error}",
                node.id
            ));
            json_output::note_failure();
            Value::Null
        }
    };
    json_output::merged(json_output::node(node), json!({ "apis": apis }))
}

/// Converts a connection error into the error that Kafka's tool prints if no server responds.
fn no_broker_error(error: Exception, servers: &str) -> Exception {
    let has_port = |server: &&str| {
        let port = server.rsplit_once(':').map(|(_, port)| port);
        port.is_some_and(|port| port.parse::<u16>().is_ok())
    };
    if let Some(server) = servers.split(',').find(|server| !has_port(server)) {
        let message = format!("Invalid url in bootstrap.servers: {server}");
        return Exception::new("org.apache.kafka.common.config.ConfigException", message);
    }
    if !error.is(ErrorCode::RequestTimedOut) {
        return error;
    }
    // Java's client gives the bootstrap servers the node ids -1, -2 and so on.
    let servers = servers.split(',').zip(1..);
    let nodes: Vec<String> = servers
        .map(|(server, number)| format!("{server} (id: -{number} rack: null isFenced: false)"))
        .collect();
    let nodes = nodes.join(", ");
    let message = format!("Request METADATA failed on brokers [{nodes}]");
    Exception::new("java.lang.RuntimeException", message).with_plain_message(error)
}

async fn print_node(admin: &mut Admin, node: &Node, release: Release) {
    let Node { id, host, port, .. } = node;
    let rack = node.rack.as_deref().unwrap_or("null");
    let apis = match admin.versions(Target::Broker(*id)).await {
        Ok(versions) => describe_apis(&versions, release),
        Err(error) if outcome::is_plain() => {
            return outcome::report(format_args!("The APIs of node {id} are not known: {error}"));
        }
        Err(error) => format!("ERROR: {}", Exception::from(error)),
    };
    print_line(format!(
        "{host}:{port} (id: {id} rack: {rack} isFenced: false) -> {apis}"
    ));
}

/// Describes the APIs of a broker and the newest version of each that Kafka's clients would use.
fn describe_apis(versions: &Versions, release: Release) -> String {
    let (newer, of_controllers): (&[Api], &[Api]) = if release < Release::V4_4 {
        (&[], &[])
    } else {
        (NEWER_APIS, CONTROLLER_APIS)
    };
    let of_clients = newer.iter().chain(CLIENT_APIS);
    let unsupported = of_clients
        .clone()
        .map(|Api { key, name, .. }| (*key, format!("{name}({key}): UNSUPPORTED")));
    let mut apis: BTreeMap<i16, String> = unsupported.collect();
    for (&key, range) in &versions.apis {
        let min = *range.start();
        let max = *range.end();
        let known = of_clients
            .clone()
            .chain(of_controllers)
            .find(|api| api.key == key);
        let mut text = match known {
            Some(Api { name, .. }) => format!("{name}({key}): {min}"),
            None => format!("UNKNOWN({key}): {min}"),
        };
        if min != max {
            let _ = write!(text, " to {max}");
        }
        if let Some(Api { oldest, newest, .. }) = known {
            let _ = match (min, max) {
                (min, _) if min > *newest => write!(text, " [unusable: node too new]"),
                (_, max) if max < *oldest => write!(text, " [unusable: node too old]"),
                (_, max) => write!(text, " [usable: {}]", max.min(*newest)),
            };
        }
        apis.insert(key, text);
    }
    let apis: Vec<String> = apis.into_values().collect();
    format!("(\n\t{}\n)", apis.join(",\n\t"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_common_version_is_usable() {
        let versions = Versions {
            apis: [(0, 3..=99), (1, 0..=3), (2, 20..=21), (999, 1..=1)].into(),
            ..Versions::default()
        };
        let text = describe_apis(&versions, Release::V4_1);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[..5],
            [
                "(",
                "\tProduce(0): 3 to 99 [usable: 13],",
                "\tFetch(1): 0 to 3 [unusable: node too old],",
                "\tListOffsets(2): 20 to 21 [unusable: node too new],",
                "\tMetadata(3): UNSUPPORTED,",
            ]
        );
        assert_eq!(lines[lines.len() - 2..], ["\tUNKNOWN(999): 1", ")"]);
    }
}
