//! Compares the chosen cut with the newest one, which is the cluster as it last was.
//!
//! A cut is one restore point of the backup. Going back also undoes deletions and revocations, so
//! everything that differs is listed by name.

use std::collections::{BTreeMap, BTreeSet};

use crate::backup::text::capped;
use barnabas_backup::cut::Cut;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::acls::acl_of;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_metadata::own_topics::{is_coordinator_topic, is_internal_for_tools};
use barnabas_metadata::record::{ClientQuotaRecord, Record, UserScramCredentialRecord};

/// A cut with its decoded metadata.
pub(super) struct Snapshot<'a> {
    pub(super) cut: &'a Cut,
    pub(super) image: &'a MetadataImage,
}

/// The differences as paragraphs, each with a heading and a line for each thing.
pub(super) fn describe(chosen: &Snapshot<'_>, newest: &Snapshot<'_>) -> Vec<String> {
    let restored = chosen.image;
    let last = newest.image;
    let sections = [
        ("Topics that are lost", topics_only_in(last, restored)),
        ("Deleted topics that return", topics_only_in(restored, last)),
        ("Partitions that are lost", lost_partitions(restored, last)),
        (
            "Records that are lost",
            lost_records(chosen.cut, newest.cut),
        ),
        ("Options that change", changed_options(restored, last)),
        (
            "Users that are lost",
            only_in(&users(last), &users(restored)),
        ),
        (
            "Deleted users that return",
            only_in(&users(restored), &users(last)),
        ),
        (
            "Users whose former passwords return",
            changed_passwords(restored, last),
        ),
        ("ACLs that are lost", only_in(&acls(last), &acls(restored))),
        (
            "Deleted ACLs that return",
            only_in(&acls(restored), &acls(last)),
        ),
        (
            "Quotas that change",
            changes(&quotas(restored), &quotas(last)),
        ),
    ];
    let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
    sections
        .map(|(heading, lines)| format!("  {heading}:\n    {}", capped(&lines, "\n    ")))
        .collect()
}

/// Topics are compared by id, so one that was deleted and created again is both lost and returns.
fn topics_only_in(image: &MetadataImage, other: &MetadataImage) -> Vec<String> {
    let topics = image.topics.sorted().into_iter();
    topics
        .filter(|it| !is_internal_for_tools(&it.name) && other.topics.topic_by_id(it.id).is_none())
        .map(|it| it.name.to_string())
        .collect()
}

fn lost_partitions(restored: &MetadataImage, last: &MetadataImage) -> Vec<String> {
    let mut lines = Vec::new();
    for topic in restored.topics.sorted() {
        let count = topic.partitions.len();
        let later = last
            .topics
            .topic_by_id(topic.id)
            .map(|it| it.partitions.len());
        if let Some(later) = later.filter(|it| *it > count) {
            lines.push(format!("{}: {count} instead of {later}", topic.name));
        }
    }
    lines
}

fn lost_records(chosen: &Cut, newest: &Cut) -> Vec<String> {
    let ends = chosen
        .logs
        .iter()
        .map(|it| ((it.partition.id, it.partition.partition), it.copy.end));
    let ends = BTreeMap::from_iter(ends);
    let mut lost = BTreeMap::<&str, i64>::new();
    for log in &newest.logs {
        let partition = &log.partition;
        if let Some(end) = ends.get(&(partition.id, partition.partition))
            && log.copy.end > *end
            && !is_coordinator_topic(&partition.name)
        {
            *lost.entry(&partition.name).or_default() += log.copy.end - end;
        }
    }
    // Markers of transactions and compacted records have offsets too.
    let lines = lost
        .iter()
        .map(|(topic, count)| format!("{topic}: up to {count}"));
    lines.collect()
}

fn changed_options(restored: &MetadataImage, last: &MetadataImage) -> Vec<String> {
    let both = [restored, last].map(|it| it.configs.sorted());
    let resources = BTreeSet::from_iter(both.iter().flatten().map(|it| it.0));
    let mut lines = Vec::new();
    for resource in resources {
        // The options of a topic that is lost or returns go with it.
        if resource.kind == ResourceType::Topic {
            let ids = [restored, last].map(|it| it.topics.topic_id(&resource.name));
            if resource.name == CLUSTER_METADATA_TOPIC || ids[0] != ids[1] {
                continue;
            }
        }
        let [before, after] = [restored, last].map(|it| options(it, resource));
        let changed = if resource.kind == ResourceType::Broker {
            // The values can be passwords.
            differing_keys(&before, &after)
                .into_iter()
                .map(|it| it.escape_debug().to_string())
                .collect()
        } else {
            changes(&before, &after)
        };
        lines.extend(
            changed
                .iter()
                .map(|it| format!("{}: {it}", title(resource))),
        );
    }
    lines
}

fn options(image: &MetadataImage, resource: &Resource) -> BTreeMap<String, String> {
    let options = image.configs.options_of(resource);
    options.map(|it| BTreeMap::clone(it)).unwrap_or_default()
}

fn title(resource: &Resource) -> String {
    let kind = match resource.kind {
        ResourceType::Broker if resource.name.is_empty() => return "all brokers".to_owned(),
        ResourceType::Broker | ResourceType::BrokerLogger => "broker",
        ResourceType::Topic => "topic",
        ResourceType::Group => "group",
        ResourceType::ClientMetrics => "client metrics",
    };
    format!("{kind} {}", resource.name.escape_debug())
}

/// The credentials of each user, by mechanism.
fn credentials(image: &MetadataImage) -> BTreeMap<String, BTreeMap<i8, UserScramCredentialRecord>> {
    let mut users = BTreeMap::<_, BTreeMap<_, _>>::new();
    for record in image.setting_records() {
        if let Record::UserScramCredential(it) = record {
            users
                .entry(it.name.clone())
                .or_default()
                .insert(it.mechanism, it);
        }
    }
    users
}

fn users(image: &MetadataImage) -> BTreeSet<String> {
    credentials(image).into_keys().collect()
}

fn changed_passwords(restored: &MetadataImage, last: &MetadataImage) -> Vec<String> {
    let later = credentials(last);
    let users = credentials(restored).into_iter();
    users
        .filter(|(name, former)| later.get(name).is_some_and(|it| it != former))
        .map(|(name, _)| name.escape_debug().to_string())
        .collect()
}

fn acls(image: &MetadataImage) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for record in image.setting_records() {
        if let Record::AccessControlEntry(record) = record {
            let acl = acl_of(&record);
            lines.insert(format!(
                "{} {} from {} to {} on {}:{}:{}",
                acl.permission,
                acl.principal,
                acl.host,
                acl.operation,
                acl.resource_type,
                acl.pattern_type,
                acl.resource_name
            ));
        }
    }
    lines
}

/// The value of each quota, by its entity and key.
fn quotas(image: &MetadataImage) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for record in image.setting_records() {
        if let Record::ClientQuota(it) = record {
            values.insert(format!("{}: {}", entity(&it), it.key), it.value.to_string());
        }
    }
    values
}

fn entity(quota: &ClientQuotaRecord) -> String {
    let parts = quota.entity.iter().map(|it| match &it.entity_name {
        Some(name) => format!("{} {name}", it.entity_type),
        None => format!("default {}", it.entity_type),
    });
    Vec::from_iter(parts).join(", ")
}

fn only_in(names: &BTreeSet<String>, others: &BTreeSet<String>) -> Vec<String> {
    names
        .difference(others)
        .map(|it| it.escape_debug().to_string())
        .collect()
}

/// A line for each key whose values differ.
fn changes(restored: &BTreeMap<String, String>, last: &BTreeMap<String, String>) -> Vec<String> {
    let lines = differing_keys(restored, last).into_iter().map(|key| {
        let [former, later] =
            [restored, last].map(|it| it.get(key).map_or("unset", String::as_str));
        format!("{key} is {former} instead of {later}")
            .escape_debug()
            .to_string()
    });
    lines.collect()
}

fn differing_keys<'a>(
    one: &'a BTreeMap<String, String>,
    other: &'a BTreeMap<String, String>,
) -> BTreeSet<&'a String> {
    let keys = one.keys().chain(other.keys());
    keys.filter(|key| one.get(*key) != other.get(*key))
        .collect()
}
