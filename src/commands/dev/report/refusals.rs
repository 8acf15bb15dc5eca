//! The requests in the journal that got an error, with equal ones counted together.

use std::collections::{BTreeMap, BTreeSet};

use super::{limit_lines, quoted};
use crate::cluster::Cluster;
use barnabas_api_faults::journal::{Entry, Outcome};
use barnabas_api_faults::selection::Match;
use barnabas_base::units::counted;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::ErrorCode;

const LINES_MAX: usize = 10;
/// The most topics, groups and transactions that are named for one request.
const NAMES_MAX: usize = 3;

/// The errors that clients get and handle in every healthy test.
const ROUTINE: [ErrorCode; 7] = [
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::MemberIdRequired,
    ErrorCode::NotCoordinator,
    ErrorCode::RebalanceInProgress,
];

/// The errors after which a client repeats its request in an older form.
const FALLBACKS: [(&str, ErrorCode); 2] = [
    ("ApiVersions", ErrorCode::UnsupportedVersion),
    ("ConsumerGroupDescribe", ErrorCode::GroupIdNotFound),
];
const TOPIC_LOOKUPS: [&str; 3] = ["DescribeConfigs", "DescribeTopicPartitions", "Metadata"];

#[derive(Default)]
struct Repetitions {
    count: usize,
    last_sequence: u64,
}

/// Lists the latest refusal first.
pub(crate) fn lines(cluster: &Cluster) -> Vec<String> {
    let journal = &cluster.requests.journal;
    let Ok(all) = journal.query(&Match::default(), 0, usize::MAX) else {
        return Vec::new();
    };
    let image = cluster.image().ok();
    let mut kinds = BTreeMap::<String, Repetitions>::new();
    for entry in &all.entries {
        if let Some(text) = describe(entry, image.as_deref()) {
            let kind = kinds.entry(text).or_default();
            kind.count += 1;
            kind.last_sequence = entry.sequence;
        }
    }
    let mut kinds = Vec::from_iter(kinds);
    kinds.sort_by_key(|(_, it)| it.last_sequence);
    let latest_first = kinds.iter().rev();
    let lines = latest_first.map(|(text, it)| format!("{text} ({})", counted(it.count, "time")));
    limit_lines(lines.collect(), LINES_MAX)
}

/// Returns `None` for a request that was served, or got only routine errors.
fn describe(entry: &Entry, image: Option<&MetadataImage>) -> Option<String> {
    let errors = entry.errors.iter();
    let errors = errors.filter(|it| entry.fault.is_some() || !is_routine(**it, entry, image));
    let mut causes = Vec::from_iter(errors.map(|it| it.name()));
    // Without a fault, it is usually the client that has closed the connection.
    if entry.fault.is_some() && entry.outcome == Outcome::Disconnected {
        causes.push("disconnected");
    }
    if causes.is_empty() {
        return None;
    }
    let request = &entry.request;
    let mut text = format!("{} of client {}", request.api, quoted(&request.client));
    let names = subjects(entry);
    if !names.is_empty() {
        text += &format!(" for {}", limit_lines(names, NAMES_MAX).join(", "));
    }
    text += &format!(": {}", causes.join(", "));
    if let Some(fault) = entry.fault {
        text += &format!(" under fault {fault}");
    }
    Some(text)
}

fn is_routine(error: ErrorCode, entry: &Entry, image: Option<&MetadataImage>) -> bool {
    let request = &entry.request;
    if error == ErrorCode::UnknownTopicOrPartition && TOPIC_LOOKUPS.contains(&request.api) {
        // Clients look for a topic before they create it, or before the cluster does.
        let mut topics = request.parts.iter().filter_map(|it| it.topic.as_ref());
        return image.is_some_and(|image| topics.all(|it| image.topics.topic_id(it).is_some()));
    }
    ROUTINE.contains(&error) || FALLBACKS.contains(&(request.api, error))
}

/// The groups, topics and transactions of a request.
fn subjects(entry: &Entry) -> Vec<String> {
    let mut names = BTreeSet::new();
    for part in &entry.request.parts {
        for (kind, name) in [
            ("group", &part.group),
            ("topic", &part.topic),
            ("transaction", &part.transactional_id),
        ] {
            names.extend(name.as_ref().map(|it| (kind, it)));
        }
    }
    let described = names.into_iter();
    described
        .map(|(kind, name)| format!("{kind} {}", quoted(name)))
        .collect()
}
