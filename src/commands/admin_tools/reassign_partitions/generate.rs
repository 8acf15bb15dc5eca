//! Proposes a plan that places topics on some brokers as the controller would place new ones. The
//! plan ignores where the replicas are, so it moves more than `barnabas balance` does.

use std::collections::BTreeSet;

use super::arguments::{BROKER_LIST, IGNORE_RACKS, TOPICS_FILE};
use super::replicas::{self, MissingTopic};
use crate::json_file::{self, Keys};
use crate::lists::{by_topic, duplicates, join};
use crate::plan_file::{self, Assignment};
use barnabas_admin::{Admin, Node};
use barnabas_base::{NodeId, TopicPartition};
use barnabas_metadata::placement::{UsableBroker, place_replicas};
use barnabas_os::random::random_below;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::output::print_line;

const KEYS: Keys = Keys {
    list: "topics",
    entry: &["topic"],
};

/// The inputs of `--generate`.
pub(super) struct Request {
    topics: Vec<String>,
    brokers: Vec<i32>,
    uses_racks: bool,
}

impl Request {
    pub(super) fn read(options: &Options) -> Result<Self, Exception> {
        let ids = options.value(BROKER_LIST).unwrap_or_default();
        let ids = ids.trim_end_matches(',').split(',');
        let ids = ids.map(|id| id.parse().map_err(|_| Exception::number_format(id)));
        let brokers = ids.collect::<Result<Vec<i32>, _>>()?;
        refuse_duplicates("Broker list", &brokers)?;
        let file = options.value(TOPICS_FILE).unwrap_or_default();
        let document = json_file::read(file, KEYS)?
            .map_err(|why| json_file::syntax_error(&why, "The input string is not a valid JSON"))?;
        let mut topics = Vec::new();
        for entry in plan_file::entries(&document, KEYS)? {
            topics.push(entry.field("topic")?.string()?.to_owned());
        }
        refuse_duplicates("List of topics to reassign", &topics)?;
        Ok(Self {
            topics,
            brokers,
            uses_racks: !options.has(IGNORE_RACKS),
        })
    }

    /// The requested brokers among `nodes`. Ids that the cluster does not list are left out, as in
    /// Kafka's tool. Fails if only some of the brokers have a rack.
    fn usable<'a>(&self, nodes: &'a [Node]) -> Result<Vec<UsableBroker<'a>>, Exception> {
        let chosen = nodes.iter();
        let chosen = chosen.filter(|node| self.brokers.contains(&node.id));
        let usable = chosen.map(|node| UsableBroker {
            id: NodeId(node.id),
            rack: node.rack.as_deref().filter(|_| self.uses_racks),
            fenced: false,
        });
        let usable: Vec<_> = usable.collect();
        let with_rack = usable.iter().filter(|it| it.rack.is_some()).count();
        if with_rack != 0 && with_rack != usable.len() {
            return Err(Exception::operation_failed(
                "Not all brokers have rack information. Add --disable-rack-aware in command line to \
                 make replica assignment without rack information.",
            ));
        }
        Ok(usable)
    }
}

fn refuse_duplicates<T: Ord + std::fmt::Display>(list: &str, items: &[T]) -> Result<(), Exception> {
    let repeated = duplicates(items);
    if repeated.is_empty() {
        return Ok(());
    }
    let repeated = join(repeated, ", ");
    let message = format!("{list} contains duplicate entries: [{repeated}]");
    Err(Exception::operation_failed(message))
}

pub(super) async fn run(admin: &mut Admin, request: &Request) -> Result<(), Exception> {
    let topics: BTreeSet<&str> = request.topics.iter().map(String::as_str).collect();
    let current = replicas::current(admin, &topics, MissingTopic::Fails).await?;
    let nodes = replicas::live_brokers(admin).await?;
    let proposed = propose(&current, &request.usable(&nodes)?)?;
    print_line(format_args!(
        "Current partition replica assignment\n{}\n\n\
         Proposed partition reassignment configuration\n{}",
        plan_file::to_json(&current),
        plan_file::to_json(&proposed)
    ));
    Ok(())
}

/// Places all partitions anew. Each topic gets the replication factor of its first partition.
fn propose(current: &Assignment, brokers: &[UsableBroker<'_>]) -> Result<Assignment, Exception> {
    let mut proposed = Assignment::new();
    for (topic, indexes) in by_topic(current.keys()) {
        let factor = current[&TopicPartition::new(topic, indexes[0])].len();
        let factor = factor.try_into().unwrap_or(i16::MAX);
        let placed = place_replicas(brokers, indexes.len(), factor, &random_below)
            .map_err(|refusal| Exception::operation_failed(refusal.message_or_default()))?;
        for (index, replicas) in indexes.into_iter().zip(placed) {
            let replicas = replicas.into_iter().map(|id| id.0).collect();
            proposed.insert(TopicPartition::new(topic, index), replicas);
        }
    }
    Ok(proposed)
}
