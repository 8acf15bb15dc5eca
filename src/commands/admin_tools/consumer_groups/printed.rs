//! Reads offsets from what the tools for groups have printed: a document of `--json`, or a table whose
//! columns are aligned with spaces.

use std::collections::HashMap;

use serde_json::Value;

use super::plan::{PlannedOffset, number};
use crate::csv::Mistake;
use crate::json_places::{self, Step};

/// The keys of the offset in a description of a consumer group and of a share group.
const DESCRIBED_KEYS: [&str; 2] = ["current_offset", "start_offset"];

/// The ends of the sentences that `--describe` prints between its tables.
const REMARKS: [&str; 3] = [
    "has no active members.",
    "is rebalancing.",
    "has no offset information.",
];

/// Whether the text starts like a JSON object, with `{"`. A brace alone is not enough, because a
/// group name in CSV may begin with one. A name that contains a quote is itself quoted.
pub(super) fn is_json(text: &str) -> bool {
    let rest = text.trim_start().strip_prefix('{');
    rest.is_some_and(|rest| rest.trim_start().starts_with('"'))
}

/// Reads one or more documents of `--describe` or of `--reset-offsets`.
pub(super) fn read_json(text: &str) -> Result<Vec<PlannedOffset>, Mistake> {
    let mut documents = serde_json::Deserializer::from_str(text).into_iter::<Value>();
    let mut planned = Vec::new();
    let mut start = 0;
    // The byte offset up to which lines have been counted, and the line number there.
    let mut counted = (0, 1);
    while let Some(document) = documents.next() {
        let document = document.map_err(|why| Mistake {
            line: why.line(),
            cause: format!("the JSON is not valid: {why}"),
        })?;
        // The line of each array element, by its array indexes, for error messages.
        let mut lines = HashMap::new();
        json_places::walk(&text[start..], &mut |path, offset| {
            if !matches!(path.last(), Some(Step::Key(_))) {
                let (from, line) = counted;
                let at = start + offset;
                counted = (at, line + text[from..at].matches('\n').count());
                lines.entry(indexes(path)).or_insert(counted.1);
            }
        });
        let line_of = |indexes: &[usize]| lines.get(indexes).copied().unwrap_or(1);
        read_document(&document, &line_of, &mut planned)?;
        start = documents.byte_offset();
    }
    Ok(planned)
}

/// The array indexes on a path, without its keys.
fn indexes(path: &[Step]) -> Vec<usize> {
    let indexes = path.iter().filter_map(|step| match step {
        Step::Index(index) => Some(*index),
        Step::Key(_) => None,
    });
    indexes.collect()
}

/// Appends the offsets of one document to `planned`. `--describe` lists them under each group, and
/// `--reset-offsets` at the top level. `line_of` finds the line of an element by its indexes.
fn read_document(
    document: &Value,
    line_of: &dyn Fn(&[usize]) -> usize,
    planned: &mut Vec<PlannedOffset>,
) -> Result<(), Mistake> {
    let groups = document["groups"].as_array();
    let lists = match groups {
        Some(groups) => Vec::from_iter((0..).map(|at| vec![at]).zip(groups)),
        None => vec![(Vec::new(), document)],
    };
    for (place, owner) in lists {
        let entries = owner["offsets"].as_array().ok_or_else(|| Mistake {
            line: line_of(&place),
            cause:
                "the list \"offsets\" is missing; save the output of --describe --json, without \
                    --members or --state"
                    .to_owned(),
        })?;
        for (at, entry) in entries.iter().enumerate() {
            let line = line_of(&[&place[..], &[at]].concat());
            let group = groups.map_or(&entry["group"], |_| &owner["name"]);
            let read = read_entry(line, group, entry);
            planned.extend(read.map_err(|cause| Mistake { line, cause })?);
        }
    }
    Ok(())
}

/// Returns `None` for a partition in which the group had no offset.
fn read_entry(line: usize, group: &Value, entry: &Value) -> Result<Option<PlannedOffset>, String> {
    let text = |name: &str, value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Null => Err(format!("the {name} is missing")),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            Ok(value.to_string())
        }
    };
    let described = DESCRIBED_KEYS.iter().find_map(|key| entry.get(key));
    let (offset, is_described) = match (entry.get("new_offset"), described) {
        (Some(offset), _) => (offset, false),
        (None, Some(Value::Null)) => return Ok(None),
        (None, offset) => (offset.unwrap_or(&Value::Null), true),
    };
    Ok(Some(PlannedOffset {
        line,
        group: text("group", group)?,
        partition: (
            text("topic", &entry["topic"])?,
            number("partition", &text("partition", &entry["partition"])?)?,
        ),
        offset: number("offset", &text("offset", offset)?)?,
        is_described,
        unused: Vec::new(),
    }))
}

/// Whether a row is a sentence about a group, which a spreadsheet may have split into words.
pub(super) fn is_remark(cells: &[String]) -> bool {
    let words = Vec::from_iter(cells.iter().flat_map(|it| it.split_whitespace()));
    let text = words.join(" ");
    words.iter().skip(1).take(2).any(|word| *word == "group")
        && REMARKS.iter().any(|end| text.ends_with(end))
}

/// The layout of a table whose columns are aligned with spaces. Read as CSV, each of its lines is a
/// single cell, unless a spreadsheet has turned each space into a separator.
pub(super) struct AlignedTable {
    /// Whether a spreadsheet has split the lines at each space.
    is_split: bool,
    /// The number of characters before the topic, if the columns have kept their widths.
    topic_position: Option<usize>,
    column_count: usize,
    /// Whether the last column is the client id, which may be empty or contain spaces.
    ends_with_client_id: bool,
}

impl AlignedTable {
    /// Reads the layout from the header row of `--describe`. Returns `None` for any other row.
    pub(super) fn of_header(cells: &[String]) -> Option<Self> {
        let is_split =
            matches!(cells, [_, second, third, ..] if second.is_empty() && third.is_empty());
        let line = cells.join(" ");
        let titles = Vec::from_iter(line.split_whitespace());
        let is_header = titles.starts_with(&["GROUP", "TOPIC", "PARTITION"]);
        (is_header && (is_split || cells.len() == 1)).then(|| Self {
            is_split,
            topic_position: line.trim_start().find("  TOPIC").map(|at| at + 2),
            column_count: titles.len(),
            ends_with_client_id: titles.last() == Some(&"CLIENT-ID"),
        })
    }

    /// Splits a row into its values. A group id may contain spaces, so its end is found by the
    /// position of the topic column.
    pub(super) fn values(&self, cells: &[String]) -> Result<Vec<String>, String> {
        let line = cells.join(" ");
        let line = line.trim_start();
        let topic = self
            .topic_position
            .and_then(|at| line.char_indices().nth(at));
        let (group, rest) = match topic {
            Some((at, first)) if first != ' ' && line[..at].ends_with(' ') => line.split_at(at),
            Some(_) | None => line.split_once(' ').unwrap_or((line, "")),
        };
        let values = std::iter::once(group.trim_end()).chain(rest.split_whitespace());
        let mut values = Vec::from_iter(values.map(str::to_owned));
        if self.ends_with_client_id && values.len() + 1 >= self.column_count {
            values.resize(self.column_count, String::new());
        }
        if values.len() != self.column_count || (cells.len() > 1 && !self.is_split) {
            let count = self.column_count;
            return Err(format!(
                "the row does not have the {count} columns of the header"
            ));
        }
        Ok(values)
    }
}
