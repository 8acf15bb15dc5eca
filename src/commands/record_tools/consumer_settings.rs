//! Translates the options of Java's consumer into those of our consumer, and our errors into Java's
//! exceptions. The defaults are those of Java.

use std::time::Duration;

use regex_lite::Regex;

use crate::printer::ReadError;
use barnabas_client::consumer::{
    Assignor, ConsumerError, ConsumerOptions, GroupOptions, GroupProtocol, IsolationLevel,
    OffsetReset, Subscription,
};
use barnabas_client::{Cluster, EndpointType};
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::client_options::{ClientKind, invalid_value, unsupported};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::time::parse_duration_ms;

const ASSIGNORS: &str = "partition.assignment.strategy";

/// Creates the cluster handle without connecting. It validates the types of all properties, which
/// the other functions here do not.
pub(super) async fn cluster_of(
    properties: &ClientProperties,
    client: ClientKind,
    servers: &str,
    client_id: &str,
) -> Result<Cluster, Exception> {
    let options = properties.cluster_options_of(client, servers, client_id)?;
    Ok(Cluster::unconnected(EndpointType::Broker, options).await?)
}

pub(super) fn consumer_options(
    properties: &ClientProperties,
) -> Result<ConsumerOptions, Exception> {
    let defaults = ConsumerOptions::default();
    Ok(ConsumerOptions {
        isolation_level: match properties.get("isolation.level") {
            Some("read_committed") => IsolationLevel::ReadCommitted,
            Some(_) | None => IsolationLevel::ReadUncommitted,
        },
        offset_reset: offset_reset(properties.get("auto.offset.reset").unwrap_or("latest"))?,
        fetch_min_bytes: properties.integer("fetch.min.bytes", defaults.fetch_min_bytes),
        fetch_max_wait_ms: properties.integer("fetch.max.wait.ms", defaults.fetch_max_wait_ms),
        fetch_max_bytes: properties.integer("fetch.max.bytes", defaults.fetch_max_bytes),
        max_partition_fetch_bytes: properties.integer(
            "max.partition.fetch.bytes",
            defaults.max_partition_fetch_bytes,
        ),
        rack: properties.get("client.rack").unwrap_or_default().to_owned(),
        metadata_max_age: properties.duration("metadata.max.age.ms", 300_000),
        creates_topics: properties
            .boolean("allow.auto.create.topics")
            .unwrap_or(true),
        stops_at_end: false,
    })
}

fn offset_reset(value: &str) -> Result<OffsetReset, Exception> {
    let duration = value
        .strip_prefix("by_duration:")
        .and_then(|it| parse_duration_ms(it).ok());
    match (value.to_lowercase().as_str(), duration) {
        ("earliest", _) => Ok(OffsetReset::Earliest),
        ("latest", _) => Ok(OffsetReset::Latest),
        ("none", _) => Ok(OffsetReset::Fail),
        (_, Some(ms @ 0..)) => Ok(OffsetReset::ByDuration(ms)),
        _ => {
            let why = "The value must be either 'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'.";
            Err(invalid_value("auto.offset.reset", value, why))
        }
    }
}

/// Reads the options of the group membership, and rejects those that belong to the other protocol.
pub(super) fn group_options(
    properties: &ClientProperties,
    group_id: String,
) -> Result<GroupOptions, Exception> {
    let name = properties
        .get("group.protocol")
        .unwrap_or("classic")
        .to_uppercase();
    let (protocol, others) = match name.as_str() {
        "CONSUMER" => (
            GroupProtocol::Consumer {
                remote_assignor: properties.get("group.remote.assignor").map(str::to_owned),
            },
            &[ASSIGNORS, "heartbeat.interval.ms", "session.timeout.ms"][..],
        ),
        _ => (
            classic_protocol(properties)?,
            &["group.remote.assignor"][..],
        ),
    };
    let given = others
        .iter()
        .copied()
        .filter(|it| properties.get(it).is_some_and(|it| !it.is_empty()));
    let given = Vec::from_iter(given).join(", ");
    if !given.is_empty() {
        return Err(Exception::config(format!(
            "{given} cannot be set when group.protocol={name}"
        )));
    }
    Ok(GroupOptions {
        group_id,
        instance_id: properties.get("group.instance.id").map(str::to_owned),
        rebalance_timeout_ms: properties.integer("max.poll.interval.ms", 300_000),
        protocol,
    })
}

fn classic_protocol(properties: &ClientProperties) -> Result<GroupProtocol, Exception> {
    let assignor = |class: &str| {
        let known = Assignor::ALL
            .into_iter()
            .find(|it| it.class() == class.trim());
        known.ok_or_else(|| unsupported(ASSIGNORS, class))
    };
    let session_timeout_ms = properties.integer("session.timeout.ms", 45_000);
    let heartbeat_interval = properties.duration("heartbeat.interval.ms", 3_000);
    if heartbeat_interval.as_millis() >= session_timeout_ms.unsigned_abs().into() {
        return Err(Exception::illegal_argument(
            "Heartbeat must be set lower than the session timeout",
        ));
    }
    Ok(GroupProtocol::Classic {
        assignors: match properties.get(ASSIGNORS) {
            Some(classes) => classes.split(',').map(assignor).collect::<Result<_, _>>()?,
            None => vec![Assignor::Range, Assignor::CooperativeSticky],
        },
        session_timeout_ms,
        // The minimum leaves time for a fetch between two heartbeats.
        heartbeat_interval: heartbeat_interval.max(Duration::from_millis(10)),
    })
}

/// The interval of automatic commits, or `None` if offsets are not committed.
pub(super) fn commit_interval(
    properties: &ClientProperties,
    commits_by_default: bool,
) -> Option<Duration> {
    let commits = properties
        .boolean("enable.auto.commit")
        .unwrap_or(commits_by_default);
    commits.then(|| properties.duration("auto.commit.interval.ms", 5_000))
}

/// The topics of `--topic` or `--include`.
pub(super) fn subscription(
    options: &Options,
    properties: &ClientProperties,
) -> Result<Subscription, Exception> {
    let Some(pattern) = options.value("include") else {
        return Ok(Subscription::Topic(
            options.value("topic").unwrap_or_default().to_owned(),
        ));
    };
    let invalid =
        |why| Exception::illegal_argument(format!("{pattern} is an invalid regex: {why}"));
    Ok(Subscription::Pattern {
        names: Regex::new(&format!("^(?:{pattern})$")).map_err(invalid)?,
        with_internal: properties.boolean("exclude.internal.topics") == Some(false),
    })
}

/// Converts a consumer error into the exception of Java's consumer, where there is one.
pub(super) fn exception_of(error: ConsumerError, group_id: &str) -> ReadError {
    let exception = match error {
        ConsumerError::Unauthorized(topic) => Exception::unauthorized_topic(&topic),
        ConsumerError::Group(ErrorCode::GroupAuthorizationFailed) => {
            Exception::unauthorized_group(group_id)
        }
        ConsumerError::Group(code) => Exception::from_code(code.code(), None),
        ConsumerError::Client(error) => error.into(),
        ConsumerError::InvalidTopic(_) => Exception::from_code(
            ErrorCode::InvalidTopicException.code(),
            Some(&error.to_string()),
        ),
        ConsumerError::Refused { .. }
        | ConsumerError::MissingTopic(_)
        | ConsumerError::Invalid { .. } => return error.into(),
    };
    exception.to_string().into()
}
