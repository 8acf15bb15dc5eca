//! The reference of all options as Markdown, which `barnabas options` prints. The file
//! `docs/reference/configuration.md` contains the same text.

use std::fmt::Write;

use super::broker_keys::BROKER_KEYS;
use super::client_metrics::CLIENT_METRICS_KEYS;
use super::group::GROUP_KEYS;
use super::key::{ConfigKey, DefaultValue, Flag, UpdateMode};
use super::quota::{CLIENT_QUOTA_KEYS, DYNAMIC_ONLY_KEYS, IP_QUOTA_KEYS};
use super::release::ChangedDefault;
use super::topic::TOPIC_KEYS;

const INTRODUCTION: &str = "# Options

The options are those of Apache Kafka 4.1 to 4.4. A node takes them from three places; where an option is
set in several of them, the last one applies:

1. the file that `--config` names, in the format of Kafka's `server.properties`
2. environment variables that begin with `KAFKA_`, as in Kafka's own images: `KAFKA_LOG_DIRS` sets
   `log.dirs`. `_` stands for a dot, `__` for an underscore, `___` for a dash. Bitnami's
   `KAFKA_CFG_LOG_DIRS` does the same, and takes precedence.
3. `--override name=value` on the command line

Without `--config`, a node listens on `localhost:9092` and keeps its data in `./barnabas-data`, unless
a variable or `--override` sets these options. With a file, its data is in `/tmp/kafka-logs` by default.
A [member of a cluster](../deploy/production.md#wrong-options) formats no directory without `log.dirs` and `node.id`.

`kafka-configs` changes options while the node runs. Such a change is stored with the metadata and
takes precedence over all three. The mode of an option says what can be changed:

| mode | changes while the node runs |
|---|---|
| read-only | none |
| per broker | for one broker, with `--entity-type brokers --entity-name ID` |
| cluster-wide | for one broker, or with `--entity-default` for all |
| any time | for one topic, group, client or address |

A change that is accepted takes effect, unless the option's description says that it has none.
`num.recovery.threads.per.data.dir` applies from the next start. [Listeners](../deploy/listeners.md) have rules
of their own. As in Kafka, a name that is no option is stored without effect. `super.users` and
`allow.everyone.if.no.acl.found` are read-only. A node ignores a default for all brokers that contradicts
one of its own options, and its log names that default.

With the prefix `listener.name.NAME.`, in lower case, an option applies to one listener. That holds for
the options of TLS and SASL, `max.connections` and `max.connection.creation.rate`. Other options have no
effect with a prefix. The same applies to a listener that does not exist, or lacks TLS or SASL.

The tables omit `cluster.id`, with which a node [formats empty directories](../deploy/production.md#configuration).

The file may be in UTF-8, UTF-16 or ISO 8859-1, with the line ends of any system. Options without effect
are accepted and shown, so that existing files work; their description gives the reason.

## Releases of Kafka

Every option has its effect at every level of `metadata.version`, and a repeated item of a list counts
once. What clients see follows the level, so that a new binary alone changes nothing for them:

| from level | as in Kafka | change |
|---|---|---|
| 28 | 4.2 | Listeners and log directories are described as lists, and lists without repeated items. |
| 30 | 4.3 | The options of a group have those of the broker as synonyms. Topics that are created automatically get the controller's `num.partitions` and `default.replication.factor`, unless the broker sets them. |
| 31 | 4.4 | Topics are described with the options that 4.1 refuses. Refusals of a group's options name the limits as numbers. |

A stored option of a group that is beyond the limits of the broker counts as the nearest limit. Values
that only Kafka 4.1 accepts, such as lists with empty items, stay valid.

## Placeholders

`${env:NAME}`, `${file:PATH:NAME}` and `${directory:PATH:NAME}` are replaced if `config.providers` names
Kafka's providers for them. Another provider class, or a file that cannot be read, prevents the start.
A placeholder without a value stays, with a warning. No directory is formatted while its path or
`cluster.id` contains `${...}` or `$NAME`, or begins with `~`.

Options that `kafka-configs` sets may have placeholders too, and may declare their providers. There,
providers fill only passwords, keys and unknown options, because clients could read any other value back.
The `allowed.paths` and `allowlist.pattern` of the node's file also limit the providers of clients.

## Unknown options

A warning at the start names unknown options, which are ignored as in Kafka. A name that differs from
one of these options in a letter or two prevents the start, unless that option is set as well:

| refused | misspelled option |
|---|---|
| always | `listeners`, `listener.security.protocol.map`, `controller.listener.names`, `ssl.client.auth`, `authorizer.class.name` |
| in a cluster, and before a directory is formatted | `log.dirs`, `log.dir`, `metadata.log.dir`, `auto.format.enable` |
| if a node would otherwise be alone, unless it has run alone before | `controller.quorum.voters`, `controller.quorum.bootstrap.servers`, `process.roles` |
| in a cluster | replication factors, minimum ISRs, retention times, `log.cleanup.policy` |
| on a node with partitions, if the value would keep records longer | retention times and `log.cleanup.policy`, also without `log.` |

An `ssl.client.auth` other than `none` with a prefix that belongs to no TLS listener of the node prevents the
start if one of its TLS listeners asks for no certificate. Otherwise it causes a warning. The prefix is
`listener.name.NAME.`, with the name in lower case.
";

/// Returns the reference, with a table for each section of broker options and each other kind.
pub fn options_as_markdown() -> String {
    let mut text = INTRODUCTION.to_owned();
    for (title, table) in broker_sections().chain(OTHER_SECTIONS.iter().copied()) {
        let _ = write!(
            text,
            "\n## {title}\n\n| name | type | default | valid | mode | description |\n\
             |---|---|---|---|---|---|\n"
        );
        for key in table {
            let _ = writeln!(text, "{}", table_row(key));
        }
    }
    text
}

/// The sections of the broker options, each with its first option.
const SECTIONS: &[(&str, &str)] = &[
    ("Nodes and listeners", "node.id"),
    ("Connections and requests", "num.network.threads"),
    ("Topics and partitions", "auto.create.topics.enable"),
    ("Logs", "log.dir"),
    ("Log compaction", "log.cleaner.enable"),
    ("Replication", "num.replica.fetchers"),
    (
        "Groups and committed offsets",
        "offsets.topic.num.partitions",
    ),
    ("Consumer groups", "group.consumer.assignors"),
    ("Share groups", "group.share.assignors"),
    ("Streams groups", "group.streams.assignors"),
    (
        "Transactions and idempotent producers",
        "transactional.id.expiration.ms",
    ),
    (
        "Authorization and delegation tokens",
        "authorizer.class.name",
    ),
    ("SASL", "sasl.enabled.mechanisms"),
    ("TLS", "ssl.client.auth"),
    ("Quotas and metrics", "quota.window.num"),
    (
        "Controllers and metadata",
        "controller.quorum.election.timeout.ms",
    ),
    ("Tiered storage", "log.local.retention.bytes"),
];

const OTHER_SECTIONS: &[(&str, &[ConfigKey])] = &[
    (
        "Throttles of brokers, set with `kafka-configs` only",
        DYNAMIC_ONLY_KEYS,
    ),
    ("Topics", TOPIC_KEYS),
    ("Groups", GROUP_KEYS),
    ("Client metrics", CLIENT_METRICS_KEYS),
    ("Quotas of users and client ids", CLIENT_QUOTA_KEYS),
    ("Quotas of IP addresses", IP_QUOTA_KEYS),
];

fn broker_sections() -> impl Iterator<Item = (&'static str, &'static [ConfigKey])> {
    let place = |first: &str| BROKER_KEYS.iter().position(|key| key.name == first);
    SECTIONS
        .iter()
        .enumerate()
        .map(move |(at, (title, first))| {
            let next = SECTIONS.get(at + 1).and_then(|(_, next)| place(next));
            let range = place(first).unwrap_or(0)..next.unwrap_or(BROKER_KEYS.len());
            (*title, BROKER_KEYS.get(range).unwrap_or_default())
        })
}

fn table_row(key: &ConfigKey) -> String {
    let default = match key.default {
        // Kafka requires these two, and their descriptions name the defaults that apply here.
        DefaultValue::Required if ["node.id", "process.roles"].contains(&key.name) => "(see text)",
        DefaultValue::Required => "(required)",
        DefaultValue::Null => "(none)",
        DefaultValue::Text("") => "(empty)",
        DefaultValue::Text(text) => text,
    };
    let mode = match key.mode {
        UpdateMode::ReadOnly => "read-only",
        UpdateMode::PerBroker => "per broker",
        UpdateMode::ClusterWide => "cluster-wide",
        UpdateMode::Dynamic => "any time",
    };
    let note = match key.without_effect() {
        Some(reason) => format!(" *No effect: {reason}.*"),
        None if key.flags.contains(&Flag::Newer) => {
            " *Below `metadata.version` 31 described only if it is set.*".to_owned()
        }
        None if key.flags.contains(&Flag::Own) => " *Not an option of Apache Kafka.*".to_owned(),
        None => String::new(),
    };
    let older = ChangedDefault::of(key.name).and_then(ChangedDefault::note);
    let older = older.map(|it| format!(" {it}")).unwrap_or_default();
    format!(
        "| `{}` | {} | {default} | {} | {mode} | {}{older}{note} |",
        key.name,
        key.kind.name(),
        key.valid.describe(),
        key.doc
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_has_a_row_of_six_cells() {
        let text = options_as_markdown();
        let rows: Vec<&str> = text
            .lines()
            .filter(|line| line.starts_with("| `"))
            .collect();
        assert_eq!(rows.len(), 470);
        for row in rows {
            assert_eq!(row.matches('|').count(), 7, "{row}");
        }
        assert!(text.contains("| `segment.bytes` | INT | 1073741824 | [1048576,...] | any time |"));
    }

    #[test]
    fn the_committed_page_is_what_the_binary_prints() {
        let page = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/configuration.md"
        );
        let page = std::fs::read_to_string(page).unwrap_or_default();
        assert!(
            page == options_as_markdown(),
            "docs/reference/configuration.md is out of date: barnabas options > docs/reference/configuration.md"
        );
    }
}
