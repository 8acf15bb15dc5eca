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

const INTRODUCTION: &str = "# Configuration reference

`barnabas options` prints this page. [Configuring a node](../deploy/configure.md) explains how to set
options. The mode of an option says what `barnabas configs` can change while the node runs:

| mode | changes while the node runs |
|---|---|
| read-only | none |
| per broker | for one broker, with `--entity-type brokers --entity-name ID` |
| cluster-wide | for one broker, or with `--entity-default` for all |
| any time | for one topic, group, client or address |

`num.recovery.threads.per.data.dir` applies from the next start. The tables omit `cluster.id`, with which
a node [formats empty directories](../deploy/configure.md#clusters).
";

const WITHOUT_EFFECT: &str = "Options without effect";

/// Returns the reference, with a table for each section of broker options and each other kind.
/// Options that are only accepted come last.
pub fn options_as_markdown() -> String {
    let mut text = INTRODUCTION.to_owned();
    let mut without_effect = Vec::new();
    for (title, table) in broker_sections().chain(OTHER_SECTIONS.iter().copied()) {
        let has_effect = |key: &&ConfigKey| key.without_effect().is_none();
        let (effective, others): (Vec<_>, Vec<_>) = table.iter().partition(has_effect);
        write_table(&mut text, title, &effective);
        without_effect.extend(others);
    }
    write_table(&mut text, WITHOUT_EFFECT, &without_effect);
    text
}

fn write_table(text: &mut String, title: &str, keys: &[&ConfigKey]) {
    if keys.is_empty() {
        return;
    }
    let _ = write!(
        text,
        "\n## {title}\n\n| name | type | default | valid | mode | description |\n\
         |---|---|---|---|---|---|\n"
    );
    for key in keys {
        let _ = writeln!(text, "{}", table_row(key));
    }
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
    ("Backup", "backup.enable"),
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
        assert_eq!(rows.len(), 512);
        for row in rows {
            assert_eq!(row.matches('|').count(), 7, "{row}");
        }
        assert!(text.contains("| `segment.bytes` | INT | 1073741824 | [1048576,...] | any time |"));
    }

    #[test]
    fn options_without_effect_stand_apart() {
        let text = options_as_markdown();
        let (effective, others) = text.split_once(WITHOUT_EFFECT).unwrap();
        assert!(effective.contains("`log.dirs`") && !effective.contains("*No effect"));
        assert!(others.contains("`num.io.threads`") && !others.contains("\n## "));
    }

    #[test]
    fn the_committed_page_is_what_the_binary_prints() {
        let page = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docs/reference/configuration.md"
        );
        let page = std::fs::read_to_string(page).unwrap_or_default();
        assert!(
            page == options_as_markdown(),
            "docs/reference/configuration.md is out of date: barnabas options > docs/reference/configuration.md"
        );
    }
}
