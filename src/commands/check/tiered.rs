//! Judges tiered topics. Barnabas reads only the remote segments that it has written itself.

use std::collections::BTreeSet;

use super::report::{Report, Severity};
use barnabas_base::TopicPartition;
use barnabas_config::BrokerConfig;
use barnabas_log::dirs::tiered::LogWithRemotePart;
use barnabas_metadata::image::MetadataImage;
use barnabas_server::tiered_topics;

/// Why the remote records of a topic could not be read, from the lesser obstacle to the greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// The node has no remote store configured.
    NoStore,
    /// The segments are those of a tiered storage plug-in of Apache Kafka.
    Plugin,
}

impl Obstacle {
    pub(super) fn report(self, topic: &str, report: &mut Report) {
        let (problem, first) = match self {
            Self::NoStore => (
                "tiered storage has no store, because remote.log.storage.url does not apply",
                "If Barnabas has tiered the topic, set remote.log.storage.url. Otherwise copy",
            ),
            Self::Plugin => (
                "tiered storage with a plug-in of Apache Kafka is not supported",
                "Copy",
            ),
        };
        report.add(
            Severity::Blocker,
            &format!("topic {topic}"),
            format_args!("{problem}: records that are only in remote storage could not be read"),
            format_args!(
                "{first} the records that are still needed to a topic without tiered storage. Then \
                 delete the tiered topic, or set remote.storage.enable=false and \
                 remote.log.delete.on.disable=true for it, which deletes its remote records."
            ),
        );
    }
}

/// Judges the tiered topics in the stored metadata of a node, by its options and its logs.
pub(super) fn check_stored(image: &MetadataImage, config: &BrokerConfig, report: &mut Report) {
    let topics = tiered_topics(image);
    let mut partitions = Vec::new();
    for topic in &topics {
        let name = |index: &i32| (TopicPartition::new(topic.name.clone(), *index), topic.id);
        partitions.extend(topic.partitions.keys().map(name));
    }
    let dirs = config.data_dirs();
    let logs = dirs
        .iter()
        .flat_map(|dir| LogWithRemotePart::find_all(dir.as_ref(), &partitions));
    let foreign = BTreeSet::from_iter(logs.filter(|it| it.1.is_foreign).map(|it| it.0));
    for topic in topics {
        if foreign.contains(&topic.id) {
            Obstacle::Plugin.report(&topic.name, report);
        } else if config.remote_store().is_none() {
            Obstacle::NoStore.report(&topic.name, report);
        }
    }
}
