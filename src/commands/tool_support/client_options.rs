//! The options of Kafka's clients: their types, and which of them the tools apply. No option is
//! dropped silently: it takes effect, causes a warning, or makes the tool fail.

use crate::exception::Exception;
use crate::registry_client::RegistryClient;
use crate::session::PASSWORD_FILE;
use barnabas_base::logging::warn;
use barnabas_config::broker::{find_option, is_known_outside_table};

use self::Effect::{Applied, Impossible, Tuning};
use self::Type::{Boolean, Int, Long, OneOf, OneOfAnyCase, Text};

const LOGGER: &str = "barnabas::tools::client_options";

/// One of Kafka's clients. Each ignores the options of the others, so that they can share a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    Admin,
    Producer,
    Consumer,
    ShareConsumer,
}

const ALL: &[ClientKind] = &[
    ClientKind::Admin,
    ClientKind::Producer,
    ClientKind::Consumer,
    ClientKind::ShareConsumer,
];
const ADMIN: &[ClientKind] = &[ClientKind::Admin];
const PRODUCER: &[ClientKind] = &[ClientKind::Producer];
const CONSUMER: &[ClientKind] = &[ClientKind::Consumer];
const SHARE: &[ClientKind] = &[ClientKind::ShareConsumer];
const READERS: &[ClientKind] = &[ClientKind::Consumer, ClientKind::ShareConsumer];

/// The type of an option's value, as in Kafka's `ConfigDef`.
#[derive(Clone, Copy)]
enum Type {
    Text,
    Boolean,
    /// An integer with its minimum value.
    Int(i64),
    Long(i64),
    OneOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
}

/// What the tools do with an option.
#[derive(Clone, Copy)]
enum Effect {
    /// The tools apply it, unless Kafka's tools override it too.
    Applied,
    /// It only tunes Java's client, and causes a warning unless it has this value.
    Tuning(&'static str),
    /// It changes the result and needs Java, so any value ends the tool.
    Impossible,
}

/// Each row has an option's name, the clients that have it, its type and its effect. The first row
/// that matches both the name and the client applies.
#[rustfmt::skip]
const OPTIONS: &[(&str, &[ClientKind], Type, Effect)] = &[
    ("acks", PRODUCER, OneOf(&["all", "-1", "0", "1"]), Applied),
    ("allow.auto.create.topics", READERS, Boolean, Applied),
    ("auto.commit.interval.ms", CONSUMER, Int(0), Applied),
    ("auto.offset.reset", CONSUMER, Text, Applied),
    ("batch.size", PRODUCER, Int(0), Applied),
    ("bootstrap.controllers", ADMIN, Text, Tuning("")),
    ("bootstrap.resolve.timeout.ms", ALL, Long(0), Tuning("0")),
    ("bootstrap.servers", ALL, Text, Applied),
    ("buffer.memory", PRODUCER, Long(0), Applied),
    ("buffer.memory.allocation.strategy", PRODUCER, Text, Tuning("incremental")),
    ("check.crcs", READERS, Boolean, Tuning("true")),
    ("client.dns.lookup", ALL, Text, Tuning("use_all_dns_ips")),
    ("client.id", ALL, Text, Applied),
    ("client.rack", READERS, Text, Applied),
    ("compression.gzip.level", PRODUCER, Int(-1), Applied),
    ("compression.lz4.level", PRODUCER, Int(1), Applied),
    ("compression.type", PRODUCER, OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]), Applied),
    ("compression.zstd.level", PRODUCER, Int(-131_072), Applied),
    ("config.providers", ALL, Text, Applied),
    ("connections.max.idle.ms", ALL, Long(i64::MIN), Tuning("-1")),
    ("default.api.timeout.ms", ALL, Int(0), Applied),
    ("delivery.timeout.ms", PRODUCER, Int(0), Applied),
    ("enable.auto.commit", CONSUMER, Boolean, Applied),
    ("enable.idempotence", PRODUCER, Boolean, Applied),
    ("enable.metrics.push", ALL, Boolean, Tuning("false")),
    ("exclude.internal.topics", CONSUMER, Boolean, Applied),
    ("fetch.max.bytes", READERS, Int(0), Applied),
    ("fetch.max.wait.ms", READERS, Int(0), Applied),
    ("fetch.min.bytes", READERS, Int(0), Applied),
    ("group.id", READERS, Text, Applied),
    ("group.instance.id", CONSUMER, Text, Applied),
    ("group.protocol", CONSUMER, OneOfAnyCase(&["CONSUMER", "CLASSIC"]), Applied),
    ("group.remote.assignor", CONSUMER, Text, Applied),
    ("heartbeat.interval.ms", CONSUMER, Int(0), Applied),
    ("interceptor.classes", &[ClientKind::Producer, ClientKind::Consumer], Text, Impossible),
    ("isolation.level", CONSUMER, OneOf(&["read_committed", "read_uncommitted"]), Applied),
    ("key.deserializer", READERS, Text, Applied),
    ("key.serializer", PRODUCER, Text, Applied),
    ("linger.ms", PRODUCER, Long(0), Applied),
    ("max.block.ms", PRODUCER, Long(0), Applied),
    ("max.in.flight.requests.per.connection", PRODUCER, Int(1), Applied),
    ("max.partition.fetch.bytes", READERS, Int(0), Applied),
    ("max.poll.interval.ms", CONSUMER, Int(1), Applied),
    ("max.poll.interval.ms", SHARE, Int(1), Tuning("")),
    ("max.poll.records", READERS, Int(1), Applied),
    ("max.request.size", PRODUCER, Int(0), Applied),
    ("metadata.cluster.check.enable", ALL, Boolean, Tuning("false")),
    ("metadata.max.age.ms", ALL, Long(0), Applied),
    ("metadata.max.idle.ms", PRODUCER, Long(5000), Tuning("")),
    ("metadata.recovery.rebootstrap.trigger.ms", ALL, Long(0), Tuning("")),
    ("metadata.recovery.strategy", ALL, OneOfAnyCase(&["REBOOTSTRAP", "NONE"]), Tuning("rebootstrap")),
    ("metric.reporters", ALL, Text, Tuning("")),
    ("metrics.num.samples", ALL, Int(1), Tuning("")),
    ("metrics.recording.level", ALL, Text, Tuning("")),
    ("metrics.sample.window.ms", ALL, Long(0), Tuning("")),
    ("partition.assignment.strategy", CONSUMER, Text, Applied),
    ("partitioner.adaptive.partitioning.enable", PRODUCER, Boolean, Tuning("false")),
    ("partitioner.availability.timeout.ms", PRODUCER, Long(0), Tuning("0")),
    ("partitioner.class", PRODUCER, Text, Applied),
    ("partitioner.ignore.keys", PRODUCER, Boolean, Applied),
    ("partitioner.rack.aware", PRODUCER, Boolean, Tuning("false")),
    ("receive.buffer.bytes", ALL, Int(-1), Tuning("-1")),
    ("reconnect.backoff.max.ms", ALL, Long(0), Tuning("1000")),
    ("reconnect.backoff.ms", ALL, Long(0), Tuning("100")),
    ("request.timeout.ms", ALL, Int(0), Applied),
    ("retries", PRODUCER, Int(0), Applied),
    ("retries", ADMIN, Int(0), Tuning("2147483647")),
    ("retry.backoff.max.ms", ALL, Long(0), Tuning("1000")),
    ("retry.backoff.ms", PRODUCER, Long(0), Applied),
    ("retry.backoff.ms", ALL, Long(0), Tuning("100")),
    ("security.protocol", ALL, Text, Applied),
    ("security.providers", ALL, Text, Tuning("")),
    ("send.buffer.bytes", ALL, Int(-1), Tuning("-1")),
    ("session.timeout.ms", CONSUMER, Int(0), Applied),
    ("share.acknowledgement.mode", SHARE, OneOfAnyCase(&["implicit", "explicit"]), Applied),
    ("share.acquire.mode", SHARE, Text, Applied),
    ("socket.connection.setup.timeout.max.ms", ALL, Long(0), Tuning("")),
    ("socket.connection.setup.timeout.ms", ALL, Long(0), Tuning("")),
    ("transaction.timeout.ms", PRODUCER, Int(0), Applied),
    ("transaction.two.phase.commit.enable", PRODUCER, Boolean, Tuning("false")),
    ("transactional.id", PRODUCER, Text, Applied),
    ("value.deserializer", READERS, Text, Applied),
    ("value.serializer", PRODUCER, Text, Applied),
];

/// Prefixes of valid option names that are not in the table of broker options.
const KNOWN_PREFIXES: [&str; 2] = ["config.providers.", "sasl.oauthbearer.header."];

/// Checks the values of a client's options, and warns of those that have no effect.
pub(crate) fn check(client: ClientKind, given: &[(&str, &str)]) -> Result<(), Exception> {
    let mut without_effect = Vec::new();
    let mut unknown = Vec::new();
    for &(name, value) in given {
        let mut rows = OPTIONS.iter().filter(|row| row.0 == name);
        let Some((_, _, kind, effect)) = rows.clone().find(|row| row.1.contains(&client)) else {
            if rows.next().is_none() && !is_of_connection_or_node(name) {
                unknown.push(name.escape_debug().to_string());
            }
            continue;
        };
        kind.check(value)
            .map_err(|why| invalid_value(name, value, &why))?;
        match effect {
            Tuning(own) if !own.eq_ignore_ascii_case(value) => without_effect.push(name),
            Impossible if !value.is_empty() => return Err(unsupported(name, value)),
            Applied | Tuning(_) | Impossible => {}
        }
    }
    let is_for_security = |name: &str| name.starts_with("sasl.") || name.starts_with("ssl.");
    if !given.iter().any(|it| it.0 == "security.protocol")
        && let Some((name, _)) = given.iter().find(|it| is_for_security(it.0))
    {
        let name = name.escape_debug();
        warn!("{name} has no effect without security.protocol: the connection is PLAINTEXT");
    }
    if !unknown.is_empty() {
        let names = unknown.join(", ");
        warn!("These options of the client are unknown, and are ignored: {names}");
    }
    if !without_effect.is_empty() {
        let names = without_effect.join(", ");
        warn!("These options of the client have no effect in this tool: {names}");
    }
    Ok(())
}

/// Whether a name that is not in `OPTIONS` is valid anyway. Clients share `ssl.*` and `sasl.*` with
/// brokers, and one tool reads a broker's configuration file.
fn is_of_connection_or_node(name: &str) -> bool {
    name == "sasl.mechanism"
        || name == PASSWORD_FILE
        || find_option(name).is_some()
        || is_known_outside_table(name)
        || RegistryClient::has_property(name)
        || KNOWN_PREFIXES.iter().any(|it| name.starts_with(it))
}

/// The exception for an option of a client with an invalid value.
pub fn invalid_value(name: &str, value: &str, reason: &str) -> Exception {
    Exception::config(format!(
        "Invalid value {value} for configuration {name}: {reason}"
    ))
}

/// The exception for a value that only Java's client can apply.
pub fn unsupported(name: &str, value: &str) -> Exception {
    let why = "This tool does not support it; Apache Kafka's own tool works with this broker";
    invalid_value(name, value, why)
}

impl Type {
    /// Validates a value. The error is the reason, worded as in Kafka.
    fn check(self, value: &str) -> Result<(), String> {
        let at_least = |number: Option<i64>, least, class| match number {
            None => Err(format!("Not a number of type {class}")),
            Some(number) if number < least => Err(format!("Value must be at least {least}")),
            Some(_) => Ok(()),
        };
        let is_among = |names: &[&str]| names.iter().any(|it| it.eq_ignore_ascii_case(value));
        match self {
            Text => Ok(()),
            Boolean if is_among(&["true", "false"]) => Ok(()),
            Boolean => Err("Expected value to be either true or false".to_owned()),
            Int(least) => at_least(value.parse::<i32>().ok().map(i64::from), least, "INT"),
            Long(least) => at_least(value.parse().ok(), least, "LONG"),
            OneOf(names) if names.contains(&value) => Ok(()),
            OneOf(names) => Err(format!("String must be one of: {}", names.join(", "))),
            OneOfAnyCase(names) if is_among(names) => Ok(()),
            OneOfAnyCase(names) => Err(format!(
                "String must be one of (case insensitive): {}",
                names.join(", ")
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_checked_only_by_the_client_that_has_the_option() {
        let reason = |client, name, value| {
            let error = check(client, &[(name, value)]).err()?;
            Some(error.message().split_once(": ")?.1.to_owned())
        };
        for (name, value, why) in [
            (
                "enable.idempotence",
                "flase",
                "Expected value to be either true or false",
            ),
            ("batch.size", "3000000000", "Not a number of type INT"),
            ("linger.ms", "-1", "Value must be at least 0"),
            ("acks", "ALL", "String must be one of: all, -1, 0, 1"),
        ] {
            assert_eq!(
                reason(ClientKind::Producer, name, value).as_deref(),
                Some(why)
            );
            assert_eq!(reason(ClientKind::Consumer, name, value), None);
        }
        assert_eq!(
            reason(ClientKind::Consumer, "enable.auto.commit", "True"),
            None
        );
        assert!(reason(ClientKind::Consumer, "interceptor.classes", "a.B").is_some());
    }
}
