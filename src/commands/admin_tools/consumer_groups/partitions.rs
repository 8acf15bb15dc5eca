//! The partitions that the option `--topic` selects: whole topics, or partitions as `topic:0,1`.

use std::collections::{BTreeMap, BTreeSet};

use super::failure::{Failure, nested};
use crate::admin::exception;
use barnabas_admin::{Admin, Partition};
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;

pub(crate) type Offsets = BTreeMap<Partition, i64>;

/// The values of `--topic`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Selection<'a> {
    pub(crate) partitions: Vec<Partition>,
    pub(crate) whole_topics: Vec<&'a str>,
}

impl<'a> Selection<'a> {
    pub(crate) fn parse(values: impl Iterator<Item = &'a str>) -> Result<Self, Failure> {
        let mut selection = Self::default();
        for value in values {
            if value.contains(':') {
                selection.partitions.extend(parse_partitions(value)?)
            } else {
                selection.whole_topics.push(value)
            }
        }
        selection.whole_topics.sort_unstable();
        selection.whole_topics.dedup();
        Ok(selection)
    }
}

fn parse_partitions(value: &str) -> Result<Vec<Partition>, Failure> {
    // Java ignores empty parts at the end.
    let parts: Vec<&str> = value.trim_end_matches(':').split(':').collect();
    let [topic, indexes] = parts[..] else {
        return Err(Failure::Usage(format!(
            "Invalid topic arg '{value}', expected topic name and partitions"
        )));
    };
    let indexes = indexes.trim_end_matches(',').split(',');
    let parse = |index: &str| {
        let parsed = index.parse().map(|index| (topic.to_owned(), index));
        parsed.map_err(|_| {
            Failure::Usage(format!(
                "Invalid partition '{index}' specified in topic arg '{value}''"
            ))
        })
    };
    indexes.map(parse).collect()
}

/// The partitions of each topic, or why they are not known.
pub(crate) async fn partitions_of<'a>(
    admin: &mut Admin,
    topics: &[&'a str],
) -> Result<Vec<(&'a str, Result<Vec<Partition>, Exception>)>, Exception> {
    let described = admin.metadata(Some(topics)).await?.topics;
    let partitions = topics.iter().map(|name| {
        let found = described.iter().find(|topic| topic.name == *name);
        let found = found.ok_or(ErrorCode::UnknownTopicOrPartition);
        let found = found.and_then(|topic| topic.error.map_or(Ok(topic), Err));
        let explain = |code| {
            if code == ErrorCode::UnknownTopicOrPartition {
                exception(code).with_plain_message(format_args!("the topic {name} does not exist"))
            } else {
                exception(code)
            }
        };
        let partitions = found.map_err(explain).map(|topic| {
            let partitions = topic.partitions.iter();
            partitions
                .map(|it| (topic.name.clone(), it.index))
                .collect()
        });
        (*name, partitions)
    });
    Ok(partitions.collect())
}

/// Returns an error unless all of these sorted partitions exist.
pub(crate) async fn check_existence(
    admin: &mut Admin,
    partitions: &[Partition],
) -> Result<(), Exception> {
    let mut topics: Vec<_> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
    topics.dedup();
    let mut existing = BTreeSet::new();
    for (_, found) in partitions_of(admin, &topics).await? {
        existing.extend(found.map_err(|error| nested(&error))?);
    }
    let missing = partitions.iter().filter(|it| !existing.contains(*it));
    let missing: Vec<_> = missing.map(|(topic, at)| format!("{topic}-{at}")).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!("The partitions \"{}\" do not exist", missing.join(","));
    Exception::check(ErrorCode::UnknownTopicOrPartition.code(), Some(&message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_can_have_a_list_of_partitions() {
        let selection = Selection::parse(["b", "a:2,0", "b"].into_iter()).unwrap();
        let partitions = vec![("a".to_owned(), 2), ("a".to_owned(), 0)];
        let expected = Selection {
            partitions,
            whole_topics: vec!["b"],
        };
        assert_eq!(selection, expected);
        for wrong in ["a:", "a:0:1", "a:x", "a:0,,1"] {
            assert!(Selection::parse([wrong].into_iter()).is_err(), "{wrong}");
        }
    }
}
