//! The result of a comparison, as text and as JSON. An object is *unlisted* if
//! `__remote_log_metadata` has no current record of its segment.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

use barnabas_base::TopicId;
use barnabas_base::text::printable;
use barnabas_base::units::{counted, short_bytes};
use barnabas_tiered_storage::comparison::{
    Damage, DamageKind, TopicComparison, Unlisted, Unreachable,
};
use barnabas_tiered_storage::reach::Cause;
use barnabas_tool_support::columns::{Align, aligned};

/// The most objects that belong to no segment which the text report names.
const OTHER_KEYS_MAX: usize = 10;

pub(super) struct Report {
    pub(super) store: String,
    pub(super) topics: Vec<TopicReport>,
    /// The keys of the objects that belong to no segment.
    pub(super) other_objects: Vec<String>,
    /// What could not be read or done.
    pub(super) problems: Vec<String>,
    pub(super) deletion: Option<Deletion>,
}

pub(super) struct TopicReport {
    pub(super) id: TopicId,
    pub(super) presence: Presence,
    pub(super) compared: TopicComparison,
}

/// Whether the cluster has a topic with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Exists,
    /// The cluster has no topic with this id.
    Unknown,
    /// ACLs may hide the topic from the client.
    Uncertain,
}

/// The unlisted objects that may be deleted.
#[derive(Default)]
pub(super) struct Deletion {
    pub(super) keys: Vec<String>,
    pub(super) bytes: u64,
    /// The number of the other unlisted objects.
    pub(super) kept: usize,
    pub(super) is_executed: bool,
}

impl Report {
    pub(super) fn is_good(&self) -> bool {
        self.problems.is_empty() && self.damaged_segments() == 0 && self.unreachable_ranges() == 0
    }

    fn unreachable_ranges(&self) -> usize {
        self.topics
            .iter()
            .map(|it| it.compared.unreachable.len())
            .sum()
    }

    fn damaged_segments(&self) -> usize {
        self.topics.iter().map(TopicReport::damaged_segments).sum()
    }

    pub(super) fn to_json(&self) -> Value {
        let deletion = self.deletion.as_ref().map(|it| {
            json!({"executed": it.is_executed, "keys": it.keys, "bytes": it.bytes, "kept": it.kept})
        });
        json!({
            "store": self.store,
            "topics": Vec::from_iter(self.topics.iter().map(TopicReport::to_json)),
            "other_objects": self.other_objects,
            "problems": self.problems,
            "deletion": deletion,
        })
    }

    fn table(&self) -> Vec<String> {
        use Align::{Left, Right};
        let titles = "TOPIC TOPIC-ID STATE SEGMENTS SIZE CHANGING DAMAGED UNLISTED-OBJECTS";
        let mut rows = vec![Vec::from_iter(titles.split(' ').map(str::to_owned))];
        rows.extend(self.topics.iter().map(TopicReport::row));
        aligned(
            &[Left, Left, Left, Right, Right, Right, Right, Right],
            &rows,
        )
    }
}

/// The findings come first, so that the table and the verdict stay on the screen.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for topic in &self.topics {
            topic.write_findings(f)?;
        }
        for key in self.other_objects.iter().take(OTHER_KEYS_MAX) {
            writeln!(f, "other: {} belongs to no segment", printable(key))?;
        }
        if let more @ 1.. = self.other_objects.len().saturating_sub(OTHER_KEYS_MAX) {
            writeln!(f, "other: and {more} more, which --json lists")?;
        }
        if !self.topics.is_empty() {
            writeln!(f, "{}", self.table().join("\n"))?;
        }
        let store = &self.store;
        if let count @ 1.. = self.unreachable_ranges() {
            let count = counted(count, "range");
            writeln!(
                f,
                "Consumers cannot read {count} of offsets. See `barnabas tiered adopt`."
            )?;
        }
        match self.damaged_segments() {
            0 if !self.is_good() => {}
            0 if self.topics.is_empty() => writeln!(f, "{store} has no segments.")?,
            0 => writeln!(f, "No finished segment is missing in {store}.")?,
            count => writeln!(
                f,
                "Missing or damaged in {store}: {}.",
                counted(count, "segment")
            )?,
        }
        self.deletion.iter().try_for_each(|it| write!(f, "{it}"))
    }
}

impl fmt::Display for Deletion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_executed {
            "deleted"
        } else {
            "would delete"
        };
        for key in &self.keys {
            writeln!(f, "{verb}: {key}")?;
        }
        if self.kept > 0 {
            let kept = counted(self.kept, "unlisted object");
            writeln!(
                f,
                "Kept, because a topic may still need the records: {kept}."
            )?;
        }
        let count = counted(self.keys.len(), "object");
        let size = size(self.bytes);
        match (self.keys.is_empty(), self.is_executed) {
            (true, _) => writeln!(f, "There is nothing to delete."),
            (false, true) => writeln!(f, "Deleted {count} with {size}."),
            (false, false) => writeln!(
                f,
                "Nothing was changed. Repeat the command with --execute to delete {count} with {size}."
            ),
        }
    }
}

impl TopicReport {
    fn damaged_segments(&self) -> usize {
        BTreeSet::from_iter(self.compared.damaged.iter().map(|it| it.segment)).len()
    }

    fn state(&self) -> &'static str {
        match self.presence {
            Presence::Exists => "exists",
            Presence::Unknown => "unknown",
            Presence::Uncertain => "uncertain",
        }
    }

    fn row(&self) -> Vec<String> {
        let topic = &self.compared;
        vec![
            topic.name.clone(),
            self.id.to_string(),
            self.state().to_owned(),
            topic.finished.segments.to_string(),
            size(topic.finished.bytes),
            topic.changing.to_string(),
            self.damaged_segments().to_string(),
            topic.unlisted.len().to_string(),
        ]
    }

    fn write_findings(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = &self.compared;
        let name = &self.compared.name;
        let id = self.id;
        for it in &topic.damaged {
            let first = it.offsets.start;
            let last = it.offsets.end - 1;
            let why = explain(it.kind);
            writeln!(f, "damaged: {} (offsets {first} to {last}) {why}", it.key)?;
        }
        for it in &topic.unreachable {
            let partition = it.partition;
            let why = explain_unreachable(it);
            writeln!(f, "unreadable: {name}-{partition} {why}")?;
        }
        for it in &topic.unlisted {
            writeln!(f, "unlisted: {} ({})", it.key, size(it.size))?;
        }
        let count = topic.finished.segments + topic.changing as u64;
        if self.presence == Presence::Unknown && count > 0 {
            writeln!(
                f,
                "unknown topic: the cluster has no topic {name} with the id {id}; listed segments: {count}"
            )?;
        }
        if topic.of_plugin > 0 {
            let count = counted(topic.of_plugin, "segment");
            writeln!(
                f,
                "not compared: {count} of {name} from a plug-in of Apache Kafka"
            )?;
        }
        Ok(())
    }

    fn to_json(&self) -> Value {
        let damage = |it: &Damage| {
            json!({
                "key": it.key,
                "partition": it.partition,
                "start_offset": it.offsets.start,
                "last_offset": it.offsets.end - 1,
                "problem": explain(it.kind),
            })
        };
        let unlisted =
            |it: &Unlisted| json!({"key": it.key, "partition": it.partition, "bytes": it.size});
        let unreachable = |it: &Unreachable| {
            json!({
                "partition": it.partition,
                "start_offset": it.offsets.start,
                "problem": explain_unreachable(it),
            })
        };
        let topic = &self.compared;
        json!({
            "name": topic.name,
            "id": self.id.to_string(),
            "state": self.state(),
            "segments": topic.finished.segments,
            "bytes": topic.finished.bytes,
            "changing_segments": topic.changing,
            "plugin_segments": topic.of_plugin,
            "damaged": Vec::from_iter(topic.damaged.iter().map(damage)),
            "unreadable": Vec::from_iter(topic.unreachable.iter().map(unreachable)),
            "unlisted": Vec::from_iter(topic.unlisted.iter().map(unlisted)),
        })
    }
}

fn explain(kind: DamageKind) -> String {
    match kind {
        DamageKind::Missing => "is missing".to_owned(),
        DamageKind::Empty => "is empty".to_owned(),
        DamageKind::WrongSize { listed, found } => format!("has {found} bytes instead of {listed}"),
        DamageKind::OtherStore => "was copied to another store".to_owned(),
    }
}

fn explain_unreachable(found: &Unreachable) -> String {
    let first = found.offsets.start;
    let last = found.offsets.end - 1;
    match found.cause {
        Cause::Hole => format!("has the offsets {first} to {last} in no listed segment"),
        Cause::Hidden => {
            format!("lacks the records that listed segments have at the offsets {first} to {last}")
        }
        Cause::Unlisted => format!("has unlisted segments from offset {first} on"),
    }
}

fn size(bytes: u64) -> String {
    short_bytes(bytes as f64)
}
