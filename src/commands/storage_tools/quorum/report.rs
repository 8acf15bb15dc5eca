//! The text about a copy of the metadata, and about what a choice among copies would lose.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use barnabas_base::NodeId;
use barnabas_log::layout::MetaProperties;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_os::clock;
use barnabas_quorum::{MetadataCopy, Rebuild};

/// A copy of the metadata with the directory that holds it.
pub(super) struct NamedCopy {
    pub(super) dir: PathBuf,
    pub(super) meta: Option<MetaProperties>,
    pub(super) copy: MetadataCopy,
}

impl NamedCopy {
    pub(super) fn cluster_id(&self) -> Option<&str> {
        self.meta.as_ref()?.cluster_id.as_deref()
    }

    /// Whether the copy lacks even the feature levels with which a cluster begins.
    pub(super) fn is_empty(&self) -> bool {
        self.copy.image.features.enabled_levels().next().is_none()
    }
}

/// What one copy holds.
pub(super) fn contents(named: &NamedCopy) -> String {
    let NamedCopy { dir, meta, copy } = named;
    let mut text = format!("{}\n", dir.display());
    let mut row = |name: &str, value: &dyn Display| text += &format!("  {name:<9} {value}\n");
    if let Some(node) = meta.as_ref().and_then(|meta| meta.node_id) {
        row("node", &node);
    }
    row("cluster", &named.cluster_id().unwrap_or("unknown"));
    if named.is_empty() {
        row("log", &"empty");
    } else {
        let end = copy.end;
        let committed = copy.committed_offset;
        let log = format!(
            "ends at offset {} in epoch {}, written {} ago; known to be committed up to {committed}",
            end.end_offset,
            end.epoch,
            age(clock::wall_ms().saturating_sub(copy.last_timestamp))
        );
        row("log", &log);
        row("voters", &list(&copy.voters));
        let brokers = copy.image.brokers.sorted();
        row("brokers", &list(brokers.iter().map(|broker| broker.id)));
        let topics = copy.image.topics.sorted();
        row("topics", &list(topics.iter().map(|topic| &topic.name)));
    }
    if copy.is_catching_up && !named.is_empty() {
        row("warning", &"the node was still copying the log");
    }
    copy.damage.iter().for_each(|damage| row("damage", damage));
    text
}

/// What the other copies hold that the chosen one lacks.
pub(super) fn losses<'a>(
    chosen: &NamedCopy,
    others: impl Iterator<Item = &'a NamedCopy>,
) -> String {
    let mut text = format!("Continuing with {} loses\n", chosen.dir.display());
    let mut others = others.peekable();
    if others.peek().is_none() {
        text += "  whatever other copies have beyond it; name their directories to see that\n";
    }
    for other in others {
        let differences = if chosen.copy.continues(&other.copy) {
            Vec::new()
        } else {
            differences(&other.copy.image, &chosen.copy.image)
        };
        text += &format!("  of {}:", other.dir.display());
        if differences.is_empty() {
            text += " nothing";
        }
        for line in differences {
            text += &format!("\n    {line}");
        }
        text += "\n";
    }
    text
}

/// What a rebuild in `dir` does besides replacing the metadata.
pub(super) fn plan(rebuild: &Rebuild<'_>, dir: &Path) -> String {
    let mut text = format!(
        "The quorum continues in {} with the voters {}.\nCopies that were not named are replaced \
         as well. Partitions of lost topics stay on disk, with the suffix -stray.\n",
        dir.display(),
        list(&rebuild.voters)
    );
    let is_changed = |voters: &[NodeId]| !voters.is_empty() && voters != rebuild.voters;
    let mut copies = rebuild.replaced.iter().chain([&rebuild.chosen]);
    if rebuild.voters.len() > 1 && copies.any(|copy| is_changed(&copy.voters)) {
        text += "The voters change: on each other controller, set the same list and move \
                 __cluster_metadata-0 out of the data directory.\n";
    }
    if rebuild.lowers_kraft_version() {
        text += "kraft.version returns to 0, so all nodes need controller.quorum.voters.\n";
    }
    text
}

/// One line for each kind of metadata in which `chosen` differs from `other`.
fn differences(other: &MetadataImage, chosen: &MetadataImage) -> Vec<String> {
    let changes = Changes::between(other, chosen);
    // Topics that only the chosen copy has, and which return if the other has deleted them.
    let mut returning = Vec::new();
    let mut lost = Vec::new();
    let mut outdated = Vec::new();
    for topic in chosen.topics.sorted() {
        let Some(theirs) = other.topics.topic_by_id(topic.id) else {
            returning.push(topic.name.to_string());
            continue;
        };
        for (index, theirs) in &theirs.partitions {
            let name = || format!("{}-{index}", topic.name);
            match topic.partitions.get(index) {
                None => lost.push(name()),
                // The epochs of a divided quorum do not show which side is newer.
                Some(ours) if ours != theirs => outdated.push(name()),
                Some(_) => {}
            }
        }
    }
    let mut topics: Vec<_> = changes
        .removed_topics
        .values()
        .map(ToString::to_string)
        .collect();
    topics.sort();
    let is_shared =
        |it: &&Resource| it.kind != ResourceType::Topic || !returning.contains(&it.name);
    let options = changes.configs.iter().filter(is_shared).map(resource_name);
    let brokers = other.brokers.sorted().into_iter().map(|broker| broker.id);
    let brokers = brokers.filter(|id| chosen.brokers.registration(*id).is_none());
    let rest = [
        (changes.features, "feature levels"),
        (changes.quotas, "quotas"),
        (changes.acls, "ACLs"),
        (changes.scram, "SCRAM users"),
        (changes.tokens, "delegation tokens"),
    ];
    let rest = rest.into_iter().filter(|(differs, _)| *differs);
    let kinds = [
        ("topics", topics),
        ("partitions", lost),
        (
            "other leaders, ISRs or replicas, and so perhaps acknowledged records, of",
            outdated,
        ),
        ("other options of", options.collect()),
        ("brokers", brokers.map(|id| id.to_string()).collect()),
        ("other", rest.map(|(_, name)| name.to_owned()).collect()),
        ("the deletion, if there was one, of topics", returning),
    ];
    let kinds = kinds.into_iter().filter(|(_, names)| !names.is_empty());
    let line = |(kind, names)| format!("{kind} {}", list(names));
    kinds.map(line).collect()
}

fn resource_name(resource: &Resource) -> String {
    let kind = match resource.kind {
        ResourceType::Broker if resource.name.is_empty() => return "all brokers".to_owned(),
        ResourceType::Broker | ResourceType::BrokerLogger => "broker",
        ResourceType::Topic => "topic",
        ResourceType::ClientMetrics => "client metrics",
        ResourceType::Group => "group",
    };
    format!("{kind} {}", resource.name.escape_debug())
}

pub(super) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}

fn age(ms: i64) -> String {
    match ms.max(0) / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
