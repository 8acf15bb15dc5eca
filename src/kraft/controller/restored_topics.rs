//! Gives a topic that was restored from the backup new leader epochs when it opens.
//!
//! Consumers that have kept running remember positions and leader epochs of the deleted topic. A Java
//! client ignores a leader with a lower epoch than it has seen. And a position can be beyond the
//! restored records, so the consumer would skip new ones. With a higher epoch, it asks where its own
//! has ended, and goes back to there (KIP-320).

use barnabas_base::LeaderEpoch;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::record::Record;
use barnabas_metadata::restores::{opens_topic, record_of_opening_epoch};

use super::state::ControllerState;

/// How many more elections than any other partition the deleted topic may have had.
const EPOCH_GAP: i32 = 1000;

impl ControllerState {
    /// Adds the records for the topics that these changes of options open.
    pub(super) fn raise_epochs_of_restored_topics(&self, records: &mut Vec<Record>) {
        let opened = Vec::from_iter(records.iter().filter_map(|it| self.topic_opened_by(it)));
        if opened.is_empty() {
            return;
        }
        let topics = self.image.topics.iter();
        let epochs = topics.flat_map(|it| it.partitions.values().map(|it| it.leader_epoch.0));
        // The deleted topic may have been restored itself.
        let highest = epochs
            .chain(self.image.opening_epoch().map(|it| it.0))
            .max();
        let epoch = LeaderEpoch(highest.unwrap_or(0).saturating_add(EPOCH_GAP));
        for topic in opened {
            for (&index, partition) in &topic.partitions {
                // A PartitionChangeRecord can only add one.
                let mut record = partition.to_record(topic.id, index);
                record.leader_epoch = epoch;
                record.partition_epoch.0 += 1;
                records.push(record.into());
            }
        }
        records.push(record_of_opening_epoch(epoch));
    }

    fn topic_opened_by(&self, record: &Record) -> Option<&Topic> {
        let Record::Config(option) = record else {
            return None;
        };
        let name = &option.resource_name;
        let is_opened = option.resource_type == ResourceType::Topic.code()
            && opens_topic(option)
            && self.image.is_being_restored(name);
        let topic = self.image.topics.topic_by_name(name)?;
        is_opened.then_some(topic)
    }
}
