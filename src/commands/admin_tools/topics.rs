//! `barnabas topics`: lists, describes, creates, changes and deletes topics, as `kafka-topics.sh`.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::collections::BTreeSet;
use std::process::ExitCode;

use base64::DecodeError;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use uuid::Uuid;

use super::admin::{self, all_succeeded, exception};
use super::json_output;
use super::lists::join;
use super::names::topic_filter;
use super::partial::{Action, DELETE_TOPICS};
use barnabas_admin::configs::{Entry, Keys, Resource};
use barnabas_admin::reassignments::{Reassignment, Reassignments};
use barnabas_admin::topics::{NewPartitions, NewTopic, OverQuota, PartitionState, Topic};
use barnabas_admin::{Admin, Mode};
use barnabas_base::logging::error;
use barnabas_config::describe::ConfigSource;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::defaults::Invocation;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::{print_error, print_line, print_single_line};
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_tool_support::tool::Tool;

const LOGGER: &str = "barnabas::tools::topics";

pub const TOOL: Tool = Tool::with_options(
    "topics",
    Syntax {
        purpose: "This tool helps to create, delete, describe, or change a topic.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            json_output::OPTION,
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
            )
            .repeatable(),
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
    |options| {
        Box::pin(json_output::with_options(
            options,
            &["list", "describe"],
            run,
        ))
    },
);

const ACTIONS: [&str; 5] = ["create", "list", "alter", "describe", "delete"];
/// The options that restrict `--describe` to partitions with a certain problem.
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

/// The default of `--partition-size-limit-per-response`.
const PARTITIONS_PER_RESPONSE: i32 = 2000;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = check(&options) {
        return exit_code;
    }
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            outcome::report_or(&error, || {
                print_line(format_args!(
                    "Error while executing topic command : {}",
                    error.message()
                ));
                error!("{error}");
            });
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
    let mut admin = admin::connect_with(options).await?;
    if options.has("list") {
        let names = matching_topics(&mut admin, options).await?;
        if json_output::is_wanted() {
            json_output::print_list("topics", names.iter().map(|it| json!({ "name": it })))
        } else {
            _ = print_line(names.join("\n"));
        }
        Ok(())
    } else if options.has("describe") {
        let described = describe(&mut admin, options).await?;
        if json_output::is_wanted() {
            json_output::print_list("topics", described);
        }
        Ok(())
    } else if options.has("alter") {
        add_partitions(&mut admin, options).await
    } else {
        delete(&mut admin, options).await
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
    let replicas = factor.and_then(|factor| i16::try_from(factor).ok());
    if factor.is_some() && replicas.is_none_or(|count| count < 1) {
        return Err(Exception::illegal_argument(
            "The replication factor must be between 1 and 32767 inclusive",
        ));
    }
    if partitions.is_some_and(|count| count < 1) {
        return Err(Exception::illegal_argument(
            "The partitions must be greater than 0",
        ));
    }
    let topics = [NewTopic {
        name: name.to_owned(),
        partitions,
        replicas,
        assignment,
        options: configs,
    }];
    let mut admin = admin::connect_with(options).await?;
    let created = admin.create_topics(&topics, Mode::Execute, OverQuota::Refuse);
    match all_succeeded(created.await) {
        Ok(()) => _ = print_line(format_args!("Created topic {name}.")),
        Err(error) if options.has("if-not-exists") && error.is(ErrorCode::TopicAlreadyExists) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

fn parse_config(text: &str) -> Result<(String, String), Exception> {
    let mut parts = text.split('=').map(str::trim);
    match (parts.next(), parts.next(), parts.next()) {
        (Some(name), Some(value), None) if !value.is_empty() => Ok((name.into(), value.into())),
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
            id.map_err(|_| Exception::number_format(broker.trim()))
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
async fn matching_topics(admin: &mut Admin, options: &Options) -> Result<Vec<String>, Exception> {
    let filter = options.value("topic").map(topic_filter).transpose()?;
    let response = admin.metadata(None).await?;
    // Under the tool's short name, `--exclude-internal` also hides topics that the metadata does
    // not mark as internal, such as that of the schema registry.
    let is_ours =
        |name: &str| options.invocation() == Invocation::Command && is_internal_for_tools(name);
    let mut names: Vec<String> = response
        .topics
        .iter()
        .filter(|it| !(options.has("exclude-internal") && (it.is_internal || is_ours(&it.name))))
        .map(|topic| topic.name.clone())
        .filter(|name| filter.as_ref().is_none_or(|filter| filter.is_match(name)))
        .collect();
    names.sort();
    Ok(names)
}

/// Fails if `--topic` has matched none of the cluster's topics, unless `--if-exists` is given.
fn require_topics(topics: &[String], options: &Options) -> Result<(), Exception> {
    match options.value("topic") {
        Some(name) if !name.is_empty() && topics.is_empty() && !options.has("if-exists") => {
            let message = format!("Topic '{name}' does not exist as expected");
            Err(Exception::illegal_argument(message))
        }
        _ => Ok(()),
    }
}

async fn add_partitions(admin: &mut Admin, options: &Options) -> Result<(), Exception> {
    let count: i32 = parse_number(options, "partitions")?.unwrap_or_default();
    let assignment = options
        .value("replica-assignment")
        .map(parse_assignment)
        .transpose()?;
    let names = matching_topics(admin, options).await?;
    require_topics(&names, options)?;
    if names.is_empty() {
        return Ok(());
    }
    let described = describe_partitions(admin, &names, PARTITIONS_PER_RESPONSE).await?;
    let topics = described.into_iter().map(|topic| {
        // The list also has the existing partitions, which keep their replicas.
        let added =
            |all: &Vec<Vec<i32>>| all.iter().skip(topic.partitions.len()).cloned().collect();
        NewPartitions {
            assignment: assignment.as_ref().map(added),
            topic: topic.name,
            total: count,
        }
    });
    let topics = Vec::from_iter(topics);
    let created = admin.create_partitions(&topics, Mode::Execute, OverQuota::Refuse);
    let action = Action {
        verb: "added partitions to",
        objects: "topics",
    };
    action.check(topics.iter().map(|it| &it.topic), created.await)
}

async fn delete(admin: &mut Admin, options: &Options) -> Result<(), Exception> {
    let names = matching_topics(admin, options).await?;
    require_topics(&names, options)?;
    if names.is_empty() {
        return Ok(());
    }
    DELETE_TOPICS.check(&names, admin.delete_topics(&names).await)
}

/// Describes topics, with at most `limit` partitions per response. Fails if any topic has an error.
async fn describe_partitions(
    admin: &mut Admin,
    names: &[String],
    limit: i32,
) -> Result<Vec<Topic>, Exception> {
    let topics = admin.describe_topics(names, limit).await?;
    match topics.iter().find_map(|topic| topic.error) {
        Some(code) => Err(exception(code)),
        None => Ok(topics),
    }
}

/// The options of each topic that are not defaults, and its `min.insync.replicas`.
struct TopicConfig {
    overrides: Vec<(String, Option<String>)>,
    min_insync_replicas: usize,
}

impl TopicConfig {
    fn new(entries: &[Entry]) -> Self {
        let set = entries.iter();
        let set = set.filter(|it| it.source != Some(ConfigSource::Default));
        let set = set.map(|it| (it.name.clone(), it.value.clone()));
        let minimum = entries.iter().find(|it| it.name == "min.insync.replicas");
        let minimum = minimum.and_then(|it| it.value.as_ref()?.parse().ok());
        Self {
            overrides: set.collect(),
            min_insync_replicas: minimum.unwrap_or(1),
        }
    }
}

async fn topic_configs(admin: &mut Admin, topics: &[Topic]) -> Result<Vec<TopicConfig>, Exception> {
    let resources = Vec::from_iter(topics.iter().map(|topic| Resource::topic(&topic.name)));
    let described = admin.describe_configs(&resources, Keys::All).await?;
    let configs = described.into_iter().map(|it| it.map_err(exception));
    configs.map(|it| Ok(TopicConfig::new(&it?))).collect()
}

/// Prints the topics, or returns them if JSON is wanted.
async fn describe(admin: &mut Admin, options: &Options) -> Result<Vec<Value>, Exception> {
    let id = options.value("topic-id").map(parse_topic_id).transpose()?;
    let id = id.flatten();
    let names = match id {
        Some(id) => vec![topic_with_id(admin, options, id).await?],
        None => {
            let names = matching_topics(admin, options).await?;
            require_topics(&names, options)?;
            names
        }
    };
    let names: Vec<String> = names.into_iter().filter(|name| !name.is_empty()).collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let limit = parse_number(options, "partition-size-limit-per-response")?;
    let limit = limit.unwrap_or(PARTITIONS_PER_RESPONSE);
    let mut topics = describe_partitions(admin, &names, limit).await?;
    let configs = topic_configs(admin, &topics).await?;
    let reassignments = reassignments(admin).await?;
    let only_some_partitions = REPORTS.iter().any(|report| options.has(report));
    let live = admin.node_ids();
    let mut described = Vec::new();
    for (topic, config) in topics.iter_mut().zip(&configs) {
        let name = topic.name.clone();
        topic.partitions.sort_by_key(|partition| partition.index);
        if id.is_some() && !json_output::is_wanted() {
            // Kafka's tool looks up a topic id with a request that does not return the eligible
            // leader replicas (ELR), so they are hidden here too.
            for partition in &mut topic.partitions {
                partition.elr = None;
                partition.last_known_elr = None;
            }
        }
        let reassignment_of = |partition: &PartitionState| {
            reassignments
                .as_ref()?
                .get(&(name.clone(), partition.index))
        };
        let replicas_of = |partition| replication_factor(partition, reassignment_of(partition));
        let replicas = topic.partitions.first().map_or(0, replicas_of);
        let reported = topic.partitions.iter().filter(|it| {
            !only_some_partitions || is_reported(it, replicas_of(it), config, &live, options)
        });
        let reported = Vec::from_iter(reported);
        let only_overrides = options.has("topics-with-overrides");
        if (only_overrides && config.overrides.is_empty())
            || (only_some_partitions && reported.is_empty())
        {
            continue;
        }
        if json_output::is_wanted() {
            let partitions = reported.iter();
            let partitions = partitions.map(|it| partition_json(&name, it, reassignments.as_ref()));
            described.push(topic_json(
                topic,
                replicas,
                config,
                &Vec::from_iter(partitions),
            ));
            continue;
        }
        if !only_some_partitions {
            print_topic(&name, topic.id, topic.partitions.len(), replicas, config);
        }
        for partition in reported.into_iter().filter(|_| !only_overrides) {
            print_partition(&name, partition, reassignment_of(partition));
        }
    }
    Ok(described)
}

fn topic_json(topic: &Topic, replicas: usize, config: &TopicConfig, partitions: &[Value]) -> Value {
    json!({
        "name": topic.name,
        "id": BASE64_URL_SAFE_NO_PAD.encode(topic.id.as_bytes()),
        "internal": topic.is_internal,
        "partition_count": topic.partitions.len(),
        "replication_factor": replicas,
        "configs": Value::from_iter(config.overrides.iter().cloned()),
        "partitions": partitions,
    })
}

/// Describes a partition. If the reassignments (`all`) are unknown, their fields are `null`.
fn partition_json(topic: &str, partition: &PartitionState, all: Option<&Reassignments>) -> Value {
    let change = all.map(|it| it.get(&(topic.to_owned(), partition.index)));
    json!({
        "partition": partition.index,
        "leader": partition.leader,
        "replicas": partition.replicas,
        "isr": partition.isr,
        "adding_replicas": change.map(|it| it.map_or(&[][..], |it| &it.adding)),
        "removing_replicas": change.map(|it| it.map_or(&[][..], |it| &it.removing)),
        "elr": partition.elr,
        "last_known_elr": partition.last_known_elr,
    })
}

/// Parses a topic id as Kafka writes it: 16 bytes in URL-safe base64. Returns `None` for the
/// all-zero id, which counts as no id.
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
            | DecodeError::InvalidLastSymbol { .. }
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

/// The name of the topic with this id. If there is none, the name is empty with `--if-exists`.
async fn topic_with_id(
    admin: &mut Admin,
    options: &Options,
    id: Uuid,
) -> Result<String, Exception> {
    let response = admin.metadata(None).await?;
    let found = response.topics.iter().find(|topic| topic.id == id);
    match found {
        Some(topic) => Ok(topic.name.clone()),
        None if options.has("if-exists") => Ok(String::new()),
        None => {
            let id = BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes());
            let message = format!("TopicId '{id}' does not exist as expected");
            Err(Exception::illegal_argument(message))
        }
    }
}

/// Whether a partition has a problem that one of the given `REPORTS` options asks for. `replicas`
/// is its replication factor, and `live` has the ids of the live brokers.
fn is_reported(
    partition: &PartitionState,
    replicas: usize,
    config: &TopicConfig,
    live: &BTreeSet<i32>,
    options: &Options,
) -> bool {
    let in_sync = partition.isr.len();
    let has_leader = partition.leader.is_some();
    let is_led_by_live_broker = partition.leader.is_some_and(|id| live.contains(&id));
    options.has("under-replicated-partitions") && replicas > in_sync
        || options.has("unavailable-partitions") && !is_led_by_live_broker
        || options.has("under-min-isr-partitions")
            && (!has_leader || in_sync < config.min_insync_replicas)
        || options.has("at-min-isr-partitions") && in_sync == config.min_insync_replicas
}

/// The reassignments in progress, or `None` if the client cannot list them. As in Kafka, the topics
/// are then described without them.
async fn reassignments(admin: &mut Admin) -> Result<Option<Reassignments>, Exception> {
    let ignored = [
        ErrorCode::ClusterAuthorizationFailed,
        ErrorCode::UnsupportedVersion,
    ];
    match admin.list_reassignments().await.map_err(Exception::from) {
        Err(error) if ignored.iter().any(|code| error.is(*code)) => {
            if json_output::is_wanted() {
                outcome::report(format_args!(
                    "The reassignments are not known: {}",
                    error.message()
                ));
                json_output::note_failure();
            }
            Ok(None)
        }
        listed => listed.map(Some),
    }
}

/// The number of replicas, without those that a reassignment adds.
fn replication_factor(partition: &PartitionState, reassignment: Option<&Reassignment>) -> usize {
    let replicas = &partition.replicas;
    replicas.len()
        - reassignment.map_or(0, |change| {
            let adding = change.adding.iter();
            adding.filter(|replica| replicas.contains(replica)).count()
        })
}

fn ids(brokers: &[i32]) -> String {
    join(brokers, ",")
}

fn print_topic(name: &str, id: Uuid, partitions: usize, replicas: usize, config: &TopicConfig) {
    let configs = config.overrides.iter();
    let configs = configs.map(|(key, it)| format!("{key}={}", it.as_deref().unwrap_or("null")));
    print_single_line(format_args!(
        "Topic: {name}\tTopicId: {}\tPartitionCount: {partitions}\tReplicationFactor: {replicas}\t\
         Configs: {}",
        BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes()),
        join(configs, ",")
    ));
}

fn print_partition(name: &str, partition: &PartitionState, reassignment: Option<&Reassignment>) {
    let leader = match partition.leader {
        None => "none".to_owned(),
        Some(id) => id.to_string(),
    };
    let change = reassignment.map_or_else(String::new, |change| {
        let adding = ids(&change.adding);
        let removing = ids(&change.removing);
        format!("\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")
    });
    let elr =
        |replicas: &Option<Vec<i32>>| replicas.as_deref().map_or_else(|| "N/A".to_owned(), ids);
    print_line(format_args!(
        "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{change}\tElr: {}\t\
         LastKnownElr: {}",
        partition.index,
        ids(&partition.replicas),
        ids(&partition.isr),
        elr(&partition.elr),
        elr(&partition.last_known_elr),
    ));
}
