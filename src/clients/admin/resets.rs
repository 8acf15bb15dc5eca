//! The plan of an offset reset, for the tools and the console. Planning changes nothing.

use std::collections::BTreeMap;

use crate::{Admin, Partition, Transport, refused};
use barnabas_client::{ClientError, EARLIEST, LATEST};

/// Where offsets are reset to.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    Earliest,
    Latest,
    Offset(i64),
    /// The current offset plus this number.
    Shift(i64),
    /// The first record since this time in milliseconds since 1970, or else the end.
    Timestamp(i64),
}

/// The plan for one partition.
pub struct Reset {
    /// What the goal asks for; `None` if no record is new enough.
    pub wanted: Option<i64>,
    /// The nearest offset within the log.
    pub offset: i64,
}

impl<T: Transport> Admin<T> {
    /// The inner error is a partition that has no offset in `current` to shift.
    pub async fn plan_reset(
        &mut self,
        partitions: &[Partition],
        current: &BTreeMap<Partition, i64>,
        goal: Goal,
    ) -> Result<Result<Vec<(Partition, Reset)>, Partition>, ClientError> {
        let unknown = partitions.iter().find(|it| !current.contains_key(*it));
        if let (Goal::Shift(_), Some(partition)) = (goal, unknown) {
            return Ok(Err(partition.clone()));
        }
        let wanted: BTreeMap<Partition, i64> = match goal {
            Goal::Earliest => return self.plan_at(partitions, EARLIEST).await.map(Ok),
            Goal::Latest => return self.plan_at(partitions, LATEST).await.map(Ok),
            Goal::Timestamp(time) => return self.plan_at(partitions, time).await.map(Ok),
            Goal::Offset(offset) => partitions.iter().map(|it| (it.clone(), offset)).collect(),
            Goal::Shift(count) => {
                let shift = |it: &Partition| (it.clone(), current[it].saturating_add(count));
                partitions.iter().map(shift).collect()
            }
        };
        let starts = self.all_offsets(partitions, EARLIEST).await?;
        let ends = self.all_offsets(partitions, LATEST).await?;
        let resets = wanted.into_iter().map(|(partition, wanted)| {
            let offset = wanted.min(ends[&partition]).max(starts[&partition]);
            let wanted = Some(wanted);
            (partition, Reset { wanted, offset })
        });
        Ok(Ok(resets.collect()))
    }

    /// Plans a reset to the offsets of a ListOffsets `timestamp`. The end offset is requested only
    /// for partitions without a record that is new enough, because a new leader with too few
    /// in-sync replicas cannot report its end, although it can report the other offsets.
    async fn plan_at(
        &mut self,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Result<Vec<(Partition, Reset)>, ClientError> {
        let found = self.all_offsets(partitions, timestamp).await?;
        let missing = found.iter().filter(|it| *it.1 < 0).map(|it| it.0.clone());
        let ends = self.all_offsets(&Vec::from_iter(missing), LATEST).await?;
        let resets = found.into_iter().map(|(partition, offset)| {
            let wanted = Some(offset).filter(|it| *it >= 0);
            let offset = wanted.unwrap_or_else(|| ends[&partition]);
            (partition, Reset { wanted, offset })
        });
        Ok(resets.collect())
    }

    /// Like [`Self::list_offsets`], but fails with the first partition that does.
    pub async fn all_offsets(
        &mut self,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Result<BTreeMap<Partition, i64>, ClientError> {
        if partitions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let results = self.list_offsets(partitions, timestamp).await?.into_iter();
        results
            .map(|it| Ok((it.0, it.1.map_err(refused)?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };
    use kafka_protocol::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };
    use kafka_protocol::messages::{ListOffsetsResponse, MetadataResponse};

    use super::*;
    use crate::testkit::Script;
    use barnabas_client::names::topic_name;

    #[tokio::test]
    async fn a_reset_to_the_start_or_to_a_record_does_not_ask_for_the_end() {
        let topic = MetadataResponseTopic::default()
            .with_name(Some(topic_name("t")))
            .with_partitions(vec![MetadataResponsePartition::default()]);
        let metadata = MetadataResponse::default().with_topics(vec![topic]);
        let topic = ListOffsetsTopicResponse::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![ListOffsetsPartitionResponse::default().with_offset(7)]);
        let offsets = ListOffsetsResponse::default().with_topics(vec![topic]);
        for goal in [Goal::Earliest, Goal::Timestamp(1)] {
            let mut admin = Admin::new(Script::default().respond(&metadata).respond(&offsets));
            let partitions = [("t".to_owned(), 0)];
            let current = BTreeMap::new();
            let plan = admin.plan_reset(&partitions, &current, goal).await;
            assert_eq!(plan.unwrap().unwrap()[0].1.offset, 7);
        }
    }
}
