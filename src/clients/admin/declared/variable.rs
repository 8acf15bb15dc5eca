//! The topics of `KAFKA_CREATE_TOPICS`, by the rules of the image wurstmeister/kafka: entries are
//! `name:partitions:replicas[:cleanup.policy]`, existing topics stay as they are, and a wrong entry
//! affects neither the others nor the start.

use std::collections::HashMap;
use std::sync::Arc;

use super::mistakes::printable;
use super::resources::{self, Owner, PARTITIONS_MAX, REPLICAS_MAX, Resources, Topic};
use barnabas_config::BrokerConfig;
use barnabas_config::properties::{CREATE_TOPICS, CREATE_TOPICS_SEPARATOR};
use barnabas_metadata::names::colliding_metric_name;

/// Returns the topics of the variable if it is set, and a message for each wrong entry.
pub fn read(node: &BrokerConfig) -> Option<(Resources, Vec<String>)> {
    let list = std::env::var_os(CREATE_TOPICS).filter(|_| !node.ignores_variables)?;
    let separators = std::env::var(CREATE_TOPICS_SEPARATOR).unwrap_or_default();
    Some(parse(&list.to_string_lossy(), &separators, node))
}

/// Parses the short form of an entry, `name[:partitions]`, which `barnabas dev --topic` takes.
pub fn parse_short_entry(entry: &str) -> Result<Arc<Topic>, String> {
    let (name, partitions) = entry
        .split_once(':')
        .map_or((entry, None), |it| (it.0, Some(it.1)));
    resources::check_topic_name(name)?;
    let partitions = partitions.map(|it| resources::parse_count("partitions", it, PARTITIONS_MAX));
    Ok(Arc::new(Topic {
        name: name.to_owned(),
        partitions: partitions.transpose()?,
        ..Topic::default()
    }))
}

/// Each character of `separators` ends an entry, as in the shell's `IFS`.
fn parse(list: &str, separators: &str, node: &BrokerConfig) -> (Resources, Vec<String>) {
    let separators = if separators.is_empty() {
        ","
    } else {
        separators
    };
    let entries = list.split(|it| separators.contains(it)).map(str::trim);
    let mut topics = Vec::new();
    let mut names = HashMap::new();
    let mut mistakes = Vec::new();
    for entry in entries.filter(|entry| !entry.is_empty()) {
        let new = parse_entry(entry, node).and_then(|topic| {
            let key = colliding_metric_name(&topic.name).unwrap_or_else(|| topic.name.clone());
            match names.get(&key) {
                Some(first) if *first == topic.name => Ok(None),
                Some(first) => Err(format!("the name collides with {first}")),
                None => {
                    names.insert(key, topic.name.clone());
                    Ok(Some(Arc::new(topic)))
                }
            }
        });
        match new {
            Ok(topic) => topics.extend(topic),
            Err(why) => mistakes.push(printable(&format!(
                "the entry '{entry:.100}' of {CREATE_TOPICS} is ignored: {why}"
            ))),
        }
    }
    let resources = Resources {
        source: CREATE_TOPICS.to_owned(),
        is_variable: true,
        topics,
        ..Resources::default()
    };
    (resources, mistakes)
}

fn parse_entry(entry: &str, node: &BrokerConfig) -> Result<Topic, String> {
    let parts = Vec::from_iter(entry.split(':').map(str::trim));
    let (name, partitions, replicas, policy) = match parts[..] {
        [name, partitions, replicas] => (name, partitions, replicas, ""),
        [name, partitions, replicas, policy] => (name, partitions, replicas, policy),
        _ => return Err("write name:partitions:replicas[:cleanup.policy]".to_owned()),
    };
    resources::check_topic_name(name)?;
    let partitions = resources::parse_count("partitions", partitions, PARTITIONS_MAX)?;
    let replicas = resources::parse_count("replicas", replicas, REPLICAS_MAX)?;
    resources::check_replicas(replicas, node)?;
    let mut topic = Topic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replicas: Some(replicas),
        ..Topic::default()
    };
    // The script of the image passes the policy to a shell, so further arguments may follow it.
    let mut arguments = policy.split("--config").map(str::trim);
    let policy = arguments.next().filter(|it| !it.is_empty());
    let options = arguments.map(|it| it.trim_start_matches('=').split_once('='));
    for option in policy
        .map(|it| Some(("cleanup.policy", it)))
        .into_iter()
        .chain(options)
    {
        let (name, value) = option.ok_or("write --config=name=value")?;
        let value = resources::normalize_option(Owner::Topic, name, value)?;
        topic.options.insert(name.to_owned(), value);
    }
    Ok(topic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::declared::file::file_test::{describe_topics, lone_node};

    fn topics(list: &str, separators: &str) -> (Vec<String>, Vec<String>) {
        let (resources, mistakes) = parse(list, separators, &lone_node());
        (describe_topics(&resources), mistakes)
    }

    #[test]
    fn entries_end_at_commas_or_at_each_character_of_the_separator() {
        let both = ["a 1 1", "b 3 1 cleanup.policy=compact"];
        assert_eq!(topics("a:1:1,b:3:1:compact", "").0, both);
        assert_eq!(topics(" a:1:1:,\r\n b:3:1:compact, a:2:1,\n", "").0, both);
        // Compose passes this for the separator that the manual of the image recommends.
        assert_eq!(topics("a:1:1\nb:3:1:compact\n", "$'\n'").0, both);
        let (found, mistakes) = topics("a:1:1:compact,delete;", ";");
        assert_eq!(found, ["a 1 1 cleanup.policy=compact,delete"]);
        assert!(mistakes.is_empty());
    }

    #[test]
    fn further_options_may_follow_the_policy() {
        let list =
            "a:1:1:delete --config=retention.ms=5 --config segment.ms=6,b:1:1:delete --config";
        let (found, mistakes) = topics(list, "");
        assert_eq!(
            found,
            ["a 1 1 cleanup.policy=delete retention.ms=5 segment.ms=6"]
        );
        assert!(
            mistakes[0].ends_with("write --config=name=value"),
            "{mistakes:?}"
        );
    }

    #[test]
    fn a_wrong_entry_is_named_and_leaves_the_others() {
        let (found, mistakes) = topics("a,b:0:1,c:1:3,d:1:1:shrink,e f:1:1,g.h:1:1,g_h:1:1", "");
        assert_eq!(found, ["g.h 1 1"]);
        let causes = [
            "'a' of",
            "partitions must be",
            "3 brokers",
            "shrink",
            "name is invalid",
            "collides with g.h",
        ];
        assert_eq!(mistakes.len(), causes.len());
        for (mistake, cause) in mistakes.iter().zip(causes) {
            assert!(mistake.contains(cause), "{mistake}");
        }
    }
}
