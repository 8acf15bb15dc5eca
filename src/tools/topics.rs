//! `barnabas topics`: lists, describes, creates, changes and deletes topics, as `kafka-topics.sh`.

use std::collections::HashMap;
use std::process::ExitCode;

use base64::DecodeError;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::{
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::names::{string, topic_filter, topic_name};
use barnabas_base::logging::error;
use barnabas_base::order::OrderBy;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::Exception;
use barnabas_command::options::{OptionSpec, Options, Syntax};
use barnabas_command::output::{print_error, print_line};
use barnabas_command::session::{self, BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_command::tool::Tool;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::tools::topics";

pub(crate) const TOOL: Tool = Tool::with_options(
    "topics",
    Syntax {
        purpose: "This tool helps to create, delete, describe, or change a topic.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            OptionSpec::flag("list", "List the names of the topics."),
            OptionSpec::flag(
                "describe",
                "Show the configuration and the partitions of topics.",
            ),
            OptionSpec::flag("create", "Create a topic."),
            OptionSpec::flag("alter", "Add partitions to topics."),
            OptionSpec::flag("delete", "Delete topics."),
            OptionSpec::with_value(
                "topic",
                "String: topic",
                "The topic; except with --create, a regular expression for several topics.",
            ),
            OptionSpec::with_value(
                "topic-id",
                "String: topic-id",
                "The id of the topic to describe.",
            ),
            OptionSpec::with_value(
                "config",
                "String: name=value",
                "An option of the topic to create. Can be repeated.",
            ),
            OptionSpec::with_value(
                "partitions",
                "Integer: # of partitions",
                "The number of partitions.",
            ),
            OptionSpec::with_value(
                "replication-factor",
                "Integer: replication factor",
                "The number of replicas of each partition of a new topic.",
            ),
            OptionSpec::with_value(
                "replica-assignment",
                "String: 1:2,2:3",
                "The brokers of each partition: colons separate replicas, commas partitions.",
            ),
            OptionSpec::flag("if-exists", "Do nothing if the topic does not exist."),
            OptionSpec::flag("if-not-exists", "Do nothing if the topic to create exists."),
            OptionSpec::flag("exclude-internal", "Ignore internal topics."),
            OptionSpec::flag(
                "under-replicated-partitions",
                "Only describe partitions with replicas that are not in sync.",
            ),
            OptionSpec::flag(
                "unavailable-partitions",
                "Only describe partitions without a leader.",
            ),
            OptionSpec::flag(
                "under-min-isr-partitions",
                "Only describe partitions with fewer replicas in sync than min.insync.replicas.",
            ),
            OptionSpec::flag(
                "at-min-isr-partitions",
                "Only describe partitions with exactly min.insync.replicas replicas in sync.",
            ),
            OptionSpec::flag(
                "topics-with-overrides",
                "Only describe topics with options of their own.",
            ),
            OptionSpec::with_value(
                "partition-size-limit-per-response",
                "Integer: partitions",
                "The maximum number of partitions to request at once.",
            ),
            OptionSpec::with_value(
                "delete-config",
                "String: name",
                "No effect since Kafka 4.0.",
            ),
        ],
    },
    |options| Box::pin(run(options)),
);

const ACTIONS: [&str; 5] = ["create", "list", "alter", "describe", "delete"];
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

/// The type of a topic in a request for options.
const TOPIC_RESOURCE: i8 = 2;

/// The source of an option that is set for the topic itself.
const DEFAULT_SOURCE: i8 = 5;

const PARTITIONS_PER_RESPONSE: i32 = 2000;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = check(&options) {
        return exit_code;
    }
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_line(format_args!(
                "Error while executing topic command : {}",
                error.message()
            ));
            error!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn check(options: &Options) -> Result<(), ExitCode> {
    if ACTIONS.iter().filter(|action| options.has(action)).count() != 1 {
        return Err(options.reject(
            "Command must include exactly one action: --list, --describe, --create, --alter or \
             --delete",
        ));
    }
    if options.has("delete-config") {
        print_error(
            "delete-config option is no longer supported and deprecated since version 4.0. The \
             config will be fully removed in future releases.",
        );
    }
    if !options.has(BOOTSTRAP_SERVER.name) {
        print_error("--bootstrap-server must be specified");
        return Err(ExitCode::FAILURE);
    }
    if !options.has("list") && !options.has("describe") {
        options.require(&["topic"])?;
    }
    if options.has("alter") {
        if options.has("config") {
            return Err(options.reject(
                "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \
                 \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)",
            ));
        }
        options.require(&["partitions"])?;
    }
    for (name, actions) in [
        ("config", &["alter", "create"][..]),
        ("partitions", &["alter", "create"]),
        ("replication-factor", &["create"]),
        ("replica-assignment", &["alter", "create"]),
        ("if-exists", &["alter", "delete", "describe"]),
        ("if-not-exists", &["create"]),
        ("exclude-internal", &["list", "describe"]),
        ("topics-with-overrides", &["describe"]),
    ] {
        let others = ACTIONS.iter().copied().filter(|one| !actions.contains(one));
        let others: Vec<&str> = others.collect();
        options.forbid(name, &others)?;
    }
    for report in REPORTS {
        let others: Vec<&str> = ACTIONS
            .iter()
            .copied()
            .filter(|one| *one != "describe")
            .collect();
        options.forbid(report, &others)?;
        options.forbid(report, &["topics-with-overrides"])?;
    }
    if options.has("create") {
        options.forbid("replica-assignment", &["partitions", "replication-factor"])?;
    }
    Ok(())
}

async fn execute(options: &Options) -> Result<(), Exception> {
    if options.has("create") {
        return create(options).await;
    }
    let mut cluster = session::connect(options).await?;
    if options.has("list") {
        let names = matching_topics(&mut cluster, options).await?;
        print_line(names.join("\n"));
        Ok(())
    } else if options.has("describe") {
        describe(&mut cluster, options).await
    } else if options.has("alter") {
        add_partitions(&mut cluster, options).await
    } else {
        delete(&mut cluster, options).await
    }
}

fn parse_number<N: std::str::FromStr>(
    options: &Options,
    name: &str,
) -> Result<Option<N>, Exception> {
    let parse = |text: &str| {
        text.parse().map_err(|_| {
            let message = format!("Cannot parse argument '{text}' of option {name}");
            Exception::new("joptsimple.OptionArgumentConversionException", message)
        })
    };
    options.value(name).map(parse).transpose()
}

async fn create(options: &Options) -> Result<(), Exception> {
    let name = options.value("topic").unwrap_or_default();
    let partitions: Option<i32> = parse_number(options, "partitions")?;
    let factor: Option<i32> = parse_number(options, "replication-factor")?;
    let configs = options.values("config").map(parse_config);
    let configs = configs.collect::<Result<Vec<_>, _>>()?;
    let assignment = match options.value("replica-assignment") {
        Some(text) if !text.is_empty() => parse_assignment(text)?,
        _ => Vec::new(),
    };
    if name.is_empty() {
        return Err(Exception::from_code(
            ErrorCode::InvalidTopicException.code(),
            Some("The given topic name '' cannot be represented in a request."),
        ));
    }
    if name.contains(['.', '_']) {
        print_line(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore \
             ('_') could collide. To avoid issues it is best to use either, but not both.",
        );
    }
    let Some(replication_factor) = factor.map_or(Some(-1), |factor| {
        i16::try_from(factor).ok().filter(|factor| *factor >= 1)
    }) else {
        return Err(Exception::illegal_argument(
            "The replication factor must be between 1 and 32767 inclusive",
        ));
    };
    if partitions.is_some_and(|count| count < 1) {
        return Err(Exception::illegal_argument(
            "The partitions must be greater than 0",
        ));
    }
    let assignments = assignment.iter().zip(0..).map(|(brokers, index)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(brokers.iter().copied().map(BrokerId).collect())
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions.unwrap_or(-1))
        .with_replication_factor(replication_factor)
        .with_assignments(assignments.collect())
        .with_configs(configs);
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(session::TIMEOUT_MS)
        .with_topics(vec![topic]);
    let mut cluster = session::connect(options).await?;
    let response = cluster.call(Target::Controller, &request).await?;
    for topic in &response.topics {
        match Exception::check(topic.error_code, topic.error_message.as_deref()) {
            Ok(()) => {
                print_line(format_args!("Created topic {name}."));
            }
            Err(error)
                if options.has("if-not-exists") && error.is(ErrorCode::TopicAlreadyExists) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn parse_config(text: &str) -> Result<CreatableTopicConfig, Exception> {
    let mut parts = text.split('=').map(str::trim);
    match (parts.next(), parts.next(), parts.next()) {
        (Some(name), Some(value), None) if !value.is_empty() => Ok(CreatableTopicConfig::default()
            .with_name(string(name))
            .with_value(Some(string(value)))),
        _ => Err(Exception::illegal_argument(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        )),
    }
}

/// Parses `1:2,2:3` to the brokers of each partition.
fn parse_assignment(text: &str) -> Result<Vec<Vec<i32>>, Exception> {
    let mut partitions: Vec<Vec<i32>> = Vec::new();
    for (index, replicas) in text.split(',').enumerate() {
        let parse = |broker: &str| {
            let id = broker.trim().parse();
            id.map_err(|_| {
                let message = format!("For input string: \"{}\"", broker.trim());
                Exception::new("java.lang.NumberFormatException", message)
            })
        };
        let brokers = replicas
            .split(':')
            .map(parse)
            .collect::<Result<Vec<i32>, _>>()?;
        let repeated: Vec<String> = brokers
            .iter()
            .enumerate()
            .filter(|(position, id)| brokers[..*position].contains(id))
            .map(|(_, id)| id.to_string())
            .collect();
        if !repeated.is_empty() {
            return Err(Exception::new(
                "org.apache.kafka.server.common.AdminCommandFailedException",
                format!(
                    "Partition replica lists may not contain duplicate entries: {}",
                    repeated.join(",")
                ),
            ));
        }
        if partitions
            .first()
            .is_some_and(|first| first.len() != brokers.len())
        {
            return Err(Exception::new(
                "org.apache.kafka.server.common.AdminOperationException",
                format!("Partition {index} has different replication factor: {brokers:?}"),
            ));
        }
        partitions.push(brokers);
    }
    Ok(partitions)
}

/// The names of the topics that `--topic` selects, sorted.
async fn matching_topics(
    cluster: &mut Cluster,
    options: &Options,
) -> Result<Vec<String>, Exception> {
    let filter = options.value("topic").map(topic_filter).transpose()?;
    let response = cluster.metadata(None).await?;
    let mut names: Vec<String> = response
        .topics
        .iter()
        .filter(|topic| !(topic.is_internal && options.has("exclude-internal")))
        .filter_map(|topic| Some(topic.name.as_ref()?.to_string()))
        .filter(|name| filter.as_ref().is_none_or(|filter| filter.is_match(name)))
        .collect();
    names.sort();
    Ok(names)
}

fn require_topics(topics: &[String], options: &Options) -> Result<(), Exception> {
    match options.value("topic") {
        Some(name) if !name.is_empty() && topics.is_empty() && !options.has("if-exists") => {
            let message = format!("Topic '{name}' does not exist as expected");
            Err(Exception::illegal_argument(message))
        }
        _ => Ok(()),
    }
}

async fn add_partitions(cluster: &mut Cluster, options: &Options) -> Result<(), Exception> {
    let count: i32 = parse_number(options, "partitions")?.unwrap_or_default();
    let assignment = options
        .value("replica-assignment")
        .map(parse_assignment)
        .transpose()?;
    let names = matching_topics(cluster, options).await?;
    require_topics(&names, options)?;
    if names.is_empty() {
        return Ok(());
    }
    let described = describe_partitions(cluster, &names, PARTITIONS_PER_RESPONSE).await?;
    let topics = described.iter().map(|topic| {
        // The list also has the existing partitions, which keep their replicas.
        let added = assignment.as_ref().map(|partitions| {
            let added = partitions
                .iter()
                .skip(topic.partitions.len())
                .map(|brokers| {
                    let brokers = brokers.iter().copied().map(BrokerId);
                    CreatePartitionsAssignment::default().with_broker_ids(brokers.collect())
                });
            added.collect()
        });
        CreatePartitionsTopic::default()
            .with_name(topic.name.clone().unwrap_or_default())
            .with_count(count)
            .with_assignments(added)
    });
    let request = CreatePartitionsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(session::TIMEOUT_MS);
    let response = cluster.call(Target::Controller, &request).await?;
    let mut results = response.results.iter();
    results.try_for_each(|topic| Exception::check(topic.error_code, topic.error_message.as_deref()))
}

async fn delete(cluster: &mut Cluster, options: &Options) -> Result<(), Exception> {
    let names = matching_topics(cluster, options).await?;
    require_topics(&names, options)?;
    if names.is_empty() {
        return Ok(());
    }
    let names = names.iter().map(|name| topic_name(name));
    let states = names
        .clone()
        .map(|name| DeleteTopicState::default().with_name(Some(name)));
    // Versions before 6 have a list of names, later ones a list of names or ids.
    let request = DeleteTopicsRequest::default()
        .with_topics(states.collect())
        .with_topic_names(names.collect())
        .with_timeout_ms(session::TIMEOUT_MS);
    let response = cluster.call(Target::Controller, &request).await?;
    let mut results = response.responses.iter();
    results.try_for_each(|topic| Exception::check(topic.error_code, topic.error_message.as_deref()))
}

/// Requests the partitions of topics, in several steps if there are many.
async fn describe_partitions(
    cluster: &mut Cluster,
    names: &[String],
    limit: i32,
) -> Result<Vec<DescribeTopicPartitionsResponseTopic>, Exception> {
    let topics = names
        .iter()
        .map(|name| TopicRequest::default().with_name(topic_name(name)));
    let mut request = DescribeTopicPartitionsRequest::default()
        .with_topics(topics.collect())
        .with_response_partition_limit(limit);
    let mut described: Vec<DescribeTopicPartitionsResponseTopic> = Vec::new();
    loop {
        let response = cluster.call(Target::Any, &request).await?;
        for topic in response.topics {
            Exception::check(topic.error_code, None)?;
            match described.last_mut() {
                Some(last) if last.name == topic.name => last.partitions.extend(topic.partitions),
                _ => described.push(topic),
            }
        }
        let Some(next) = response.next_cursor else {
            return Ok(described);
        };
        request.topics.retain(|topic| topic.name >= next.topic_name);
        request.cursor = Some(
            Cursor::default()
                .with_topic_name(next.topic_name)
                .with_partition_index(next.partition_index),
        );
    }
}

/// The options of each topic that are not defaults, as `name=value`, and its `min.insync.replicas`.
struct TopicConfig {
    overrides: Vec<String>,
    min_insync_replicas: usize,
}

async fn topic_configs(
    cluster: &mut Cluster,
    names: &[String],
) -> Result<HashMap<String, TopicConfig>, Exception> {
    let resource = |name: &String| {
        DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(string(name))
            .with_configuration_keys(None)
    };
    let request =
        DescribeConfigsRequest::default().with_resources(names.iter().map(resource).collect());
    let response = cluster.call(Target::Any, &request).await?;
    let mut configs = HashMap::new();
    for result in response.results {
        Exception::check(result.error_code, result.error_message.as_deref())?;
        let value = |one: &StrBytes| one.to_string();
        let overrides = result
            .configs
            .iter()
            .filter(|one| one.config_source != DEFAULT_SOURCE);
        let overrides = overrides.map(|one| {
            let value = one.value.as_ref().map_or_else(|| "null".to_owned(), value);
            format!("{}={value}", one.name.as_str())
        });
        let minimum = result
            .configs
            .iter()
            .find(|one| one.name.as_str() == "min.insync.replicas");
        let minimum = minimum.and_then(|one| one.value.as_ref()?.parse().ok());
        let config = TopicConfig {
            overrides: overrides.collect(),
            min_insync_replicas: minimum.unwrap_or(1),
        };
        configs.insert(result.resource_name.to_string(), config);
    }
    Ok(configs)
}

async fn describe(cluster: &mut Cluster, options: &Options) -> Result<(), Exception> {
    let id = options.value("topic-id").map(parse_topic_id).transpose()?;
    let id = id.flatten();
    let names = match id {
        Some(id) => vec![topic_with_id(cluster, options, id).await?],
        None => {
            let names = matching_topics(cluster, options).await?;
            require_topics(&names, options)?;
            names
        }
    };
    let names: Vec<String> = names.into_iter().filter(|name| !name.is_empty()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let limit = parse_number(options, "partition-size-limit-per-response")?;
    let limit = limit.unwrap_or(PARTITIONS_PER_RESPONSE);
    let mut topics = describe_partitions(cluster, &names, limit).await?;
    let configs = topic_configs(cluster, &names).await?;
    let reassignments = reassignments(cluster).await?;
    let only_some_partitions = REPORTS.iter().any(|report| options.has(report));
    for topic in &mut topics {
        let name = topic
            .name
            .as_ref()
            .map(|name| name.to_string())
            .unwrap_or_default();
        let Some(config) = configs.get(&name) else {
            continue;
        };
        topic
            .partitions
            .order_by_key(|partition| partition.partition_index);
        if id.is_some() {
            // Kafka's tool finds a topic by its id with a request that does not return these replicas.
            for partition in &mut topic.partitions {
                partition.eligible_leader_replicas = None;
                partition.last_known_elr = None;
            }
        }
        let reassignment_of = |partition: &DescribeTopicPartitionsResponsePartition| {
            reassignments.get(&(name.clone(), partition.partition_index))
        };
        let replicas_of = |partition| replication_factor(partition, reassignment_of(partition));
        let has_overrides = !config.overrides.is_empty();
        if !only_some_partitions && (has_overrides || !options.has("topics-with-overrides")) {
            let replicas = topic.partitions.first().map_or(0, replicas_of);
            print_topic(
                &name,
                topic.topic_id,
                topic.partitions.len(),
                replicas,
                config,
            );
        }
        if options.has("topics-with-overrides") {
            continue;
        }
        for partition in &topic.partitions {
            let replicas = replicas_of(partition);
            if !only_some_partitions || is_reported(partition, replicas, config, cluster, options) {
                print_partition(&name, partition, reassignment_of(partition));
            }
        }
    }
    Ok(())
}

/// Parses a topic id as Kafka writes it: 16 bytes in base64 for URLs. The id of zeros selects none.
fn parse_topic_id(text: &str) -> Result<Option<Uuid>, Exception> {
    // Java's decoder ignores the unused bits of the last character.
    let rules = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let decoded = GeneralPurpose::new(&URL_SAFE, rules).decode(text);
    let bytes = decoded.map_err(|why| {
        Exception::illegal_argument(match why {
            DecodeError::InvalidByte(_, byte) => format!("Illegal base64 character {byte:x}"),
            DecodeError::InvalidLength(_)
            | DecodeError::InvalidLastSymbol(..)
            | DecodeError::InvalidPadding => "Last unit does not have enough valid bits".to_owned(),
        })
    })?;
    let id = Uuid::from_slice(&bytes).map_err(|_| {
        Exception::illegal_argument(format!(
            "Input string `{text}` decoded as {} bytes, which is not equal to the expected 16 bytes \
             of a base64-encoded UUID",
            bytes.len()
        ))
    })?;
    Ok((!id.is_nil()).then_some(id))
}

/// The name of the topic with an id; empty if there is none and the options allow that.
async fn topic_with_id(
    cluster: &mut Cluster,
    options: &Options,
    id: Uuid,
) -> Result<String, Exception> {
    let response = cluster.metadata(None).await?;
    let found = response.topics.iter().find(|topic| topic.topic_id == id);
    match found.and_then(|topic| topic.name.as_ref()) {
        Some(name) => Ok(name.to_string()),
        None if options.has("if-exists") => Ok(String::new()),
        None => {
            let id = BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes());
            let message = format!("TopicId '{id}' does not exist as expected");
            Err(Exception::illegal_argument(message))
        }
    }
}

fn is_reported(
    partition: &DescribeTopicPartitionsResponsePartition,
    replicas: usize,
    config: &TopicConfig,
    cluster: &Cluster,
    options: &Options,
) -> bool {
    let in_sync = partition.isr_nodes.len();
    let has_leader = partition.leader_id.0 >= 0;
    let is_led_by_live_broker = cluster.brokers().contains_key(&partition.leader_id.0);
    options.has("under-replicated-partitions") && replicas > in_sync
        || options.has("unavailable-partitions") && !is_led_by_live_broker
        || options.has("under-min-isr-partitions")
            && (!has_leader || in_sync < config.min_insync_replicas)
        || options.has("at-min-isr-partitions") && in_sync == config.min_insync_replicas
}

/// The replicas that a reassignment adds to a partition and removes from it.
struct Reassignment {
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
}

type Reassignments = HashMap<(String, i32), Reassignment>;

async fn reassignments(cluster: &mut Cluster) -> Result<Reassignments, Exception> {
    let request = ListPartitionReassignmentsRequest::default().with_timeout_ms(session::TIMEOUT_MS);
    let response = cluster.call(Target::Controller, &request).await?;
    let topics = response.topics.into_iter();
    let partitions = topics.flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |partition| {
            let reassignment = Reassignment {
                adding: partition.adding_replicas,
                removing: partition.removing_replicas,
            };
            ((name.clone(), partition.partition_index), reassignment)
        })
    });
    Ok(partitions.collect())
}

/// The number of replicas, without those that a reassignment adds.
fn replication_factor(
    partition: &DescribeTopicPartitionsResponsePartition,
    reassignment: Option<&Reassignment>,
) -> usize {
    let replicas = &partition.replica_nodes;
    replicas.len()
        - reassignment.map_or(0, |change| {
            let adding = change.adding.iter();
            adding.filter(|replica| replicas.contains(replica)).count()
        })
}

fn ids(brokers: &[BrokerId]) -> String {
    let ids: Vec<String> = brokers.iter().map(|broker| broker.0.to_string()).collect();
    ids.join(",")
}

fn print_topic(name: &str, id: Uuid, partitions: usize, replicas: usize, config: &TopicConfig) {
    print_line(format_args!(
        "Topic: {name}\tTopicId: {}\tPartitionCount: {partitions}\tReplicationFactor: {replicas}\t\
         Configs: {}",
        BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes()),
        config.overrides.join(",")
    ));
}

fn print_partition(
    name: &str,
    partition: &DescribeTopicPartitionsResponsePartition,
    reassignment: Option<&Reassignment>,
) {
    let leader = match partition.leader_id.0 {
        ..0 => "none".to_owned(),
        id => id.to_string(),
    };
    let change = reassignment.map_or_else(String::new, |change| {
        let (adding, removing) = (ids(&change.adding), ids(&change.removing));
        format!("\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")
    });
    let elr = |replicas: &Option<Vec<BrokerId>>| {
        replicas.as_deref().map_or_else(|| "N/A".to_owned(), ids)
    };
    print_line(format_args!(
        "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{change}\tElr: {}\t\
         LastKnownElr: {}",
        partition.partition_index,
        ids(&partition.replica_nodes),
        ids(&partition.isr_nodes),
        elr(&partition.eligible_leader_replicas),
        elr(&partition.last_known_elr),
    ));
}
