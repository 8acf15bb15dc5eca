//! The topology of a streams group: as its first member has sent it, and with the numbers of
//! partitions that follow from the topics of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use barnabas_config::order::sort_like_java;
use barnabas_protocol::messages::streams::{Subtopology, TopicInfo, Topology};
use barnabas_protocol::messages::streams_heartbeat::Status;

/// The content of the record of a topology, with indexes.
#[derive(Debug)]
pub(crate) struct StoredTopology {
    pub(crate) epoch: i32,
    /// The subtopologies, in the order in which Apache Kafka iterates over its hash map. The
    /// partition count of a repartition topic can depend on this order, and Barnabas must compute
    /// the same count as Kafka for a topic that Kafka has created.
    pub(crate) subtopologies: Vec<Subtopology>,
    /// The topics that must exist: all inputs and changelogs.
    pub(crate) required_topics: BTreeSet<Arc<str>>,
    /// The id of the subtopology that reads each topic.
    pub(crate) readers: BTreeMap<Arc<str>, Arc<str>>,
}

/// A topology with the numbers of tasks and partitions that follow from the current topics of the
/// cluster.
#[derive(Debug, Default)]
pub(crate) struct ConfiguredTopology {
    /// Empty if source topics are missing or the numbers of partitions contradict each other.
    pub(crate) subtopologies: BTreeMap<Arc<str>, ConfiguredSubtopology>,
    /// The number of partitions of each required topic, under the same condition.
    pub(crate) partition_counts: BTreeMap<Arc<str>, i32>,
    /// The internal topics to create, with their numbers of partitions.
    pub(crate) missing_topics: Arc<[TopicInfo]>,
    /// Why no task can run.
    pub(crate) obstacle: Option<Status>,
}

#[derive(Debug)]
pub(crate) struct ConfiguredSubtopology {
    /// The number of tasks.
    pub(crate) tasks: i32,
    /// Whether the tasks have changelogs, and can therefore have standby tasks.
    pub(crate) is_stateful: bool,
    pub(crate) input_topics: BTreeSet<Arc<str>>,
}

impl StoredTopology {
    pub(crate) fn new(topology: &Topology) -> Self {
        let mut subtopologies = topology.subtopologies.clone();
        sort_like_java(&mut subtopologies, |it| &it.subtopology_id);
        let mut required_topics = BTreeSet::new();
        let mut readers = BTreeMap::new();
        for subtopology in &subtopologies {
            for topic in subtopology.input_topics() {
                readers.insert(topic.clone(), subtopology.subtopology_id.clone());
            }
            let changelogs = subtopology.state_changelog_topics.iter();
            required_topics.extend(changelogs.map(|it| it.name.clone()));
        }
        required_topics.extend(readers.keys().cloned());
        Self {
            epoch: topology.epoch,
            subtopologies,
            required_topics,
            readers,
        }
    }

    /// Whether a member has the same topology. The order of the subtopologies does not count.
    pub(crate) fn equals(&self, other: &Topology) -> bool {
        self.epoch == other.epoch && by_id(&self.subtopologies) == by_id(&other.subtopologies)
    }
}

pub(crate) fn by_id(subtopologies: &[Subtopology]) -> BTreeMap<&str, &Subtopology> {
    let pairs = subtopologies.iter().map(|it| (&*it.subtopology_id, it));
    pairs.collect()
}
