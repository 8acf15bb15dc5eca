//! Lowers committed offsets that lie beyond a lost tail of their partition. New records get the
//! offsets of the lost ones, so the group would skip them.
//!
//! An offset that was stored before an unclean election is lowered whenever it is fetched, to the
//! end of the records that have survived. For a later commit, this file finds that end, and
//! `group/lost_offsets.rs` decides whether the commit is lowered too.
//!
//! An unclean election does not prove that records were lost. So nothing is refused here, and if no
//! leader responds, an offset is returned unchanged, as it would be in Kafka. It is then given a
//! leader epoch with which the consumer can detect a truncation itself.

use std::sync::Arc;

use super::epoch_ends::{EpochEnds, LogEpoch};
use super::group::requests::{
    CommitOffsets, CommittedPartition, FetchedOffset, FetchedTopic, Loss, PeekOffsets,
};
use super::group_coordinator::GroupCoordinator;
use super::leaders::ImageSource;
use barnabas_base::logging::warn;
use barnabas_base::{NodeId, TopicId};
use barnabas_client::NodeConnector;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::record::UncleanElection;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::coordinator::lost_tails";

/// Finds how much of a log has survived an unclean election.
pub struct LostTails {
    image: ImageSource,
    ends: EpochEnds,
    /// Limits the rate of the warnings about lowered offsets.
    log_limit: LogLimit,
}

/// A fetched offset that was stored before an unclean election.
struct DoubtfulOffset<'a> {
    topic: &'a str,
    /// The leader epoch before the election. Its end offset is the end of the surviving records.
    before_election: LogEpoch,
    fetched: &'a mut FetchedOffset,
}

/// A commit that may be a position from before an unclean election.
struct DoubtfulCommit<'a> {
    election: UncleanElection,
    /// The leader epoch before the election. Its end offset is the end of the surviving records.
    before_election: LogEpoch,
    commit: &'a mut CommittedPartition,
}

impl LostTails {
    pub fn new(
        node: NodeId,
        replicas: Arc<ReplicaManager>,
        connector: NodeConnector,
        image: ImageSource,
    ) -> Self {
        Self {
            ends: EpochEnds::new(node, replicas, connector, image.clone()),
            image,
            log_limit: LogLimit::default(),
        }
    }

    /// Corrects the fetched offsets of a group.
    pub async fn lower(&self, group: &str, topics: &mut [FetchedTopic]) {
        let mut offsets = topics.iter().flat_map(|it| &it.partitions);
        if offsets.any(|(_, it)| it.as_ref().is_ok_and(|it| it.next_election.is_some())) {
            Box::pin(self.lower_doubtful(group, topics)).await;
        }
    }

    /// Lowers each offset that was stored before an unclean election, if it lies beyond the
    /// surviving records.
    async fn lower_doubtful(&self, group: &str, topics: &mut [FetchedTopic]) {
        let image = (self.image)();
        let mut doubtful = Vec::new();
        for FetchedTopic { name, partitions } in topics {
            for (index, fetched) in partitions {
                if let Ok(fetched) = fetched
                    && let Some(election) = fetched.next_election
                    && let Some(topic) = image.topics.topic_id(name)
                {
                    doubtful.push(DoubtfulOffset {
                        topic: name,
                        before_election: epoch_before(election, topic, *index),
                        fetched,
                    });
                }
            }
        }
        let epochs = doubtful.iter().map(|it| it.before_election).collect();
        let surviving_ends = self.ends.find(epochs).await;
        for offset in doubtful {
            let Some(&end) = surviving_ends.get(&offset.before_election) else {
                // The surviving end is unknown. A client that gets a leader epoch with its offset
                // asks the leader where that epoch ends before it reads, and so finds a loss
                // itself. If nothing was lost, that end is at or beyond the offset, and nothing
                // changes.
                if offset.fetched.leader_epoch < 0 {
                    offset.fetched.leader_epoch = offset.before_election.epoch.0;
                }
                continue;
            };
            if offset.fetched.offset <= end {
                continue;
            }
            if let Some(line) = self.log_limit.admit() {
                warn!(
                    group,
                    partition = %format_args!("{}-{}", offset.topic, offset.before_election.index),
                    committed = offset.fetched.offset,
                    end,
                    omitted = line.omitted,
                    "a group has committed records that are lost, and continues with the first new one"
                );
            }
            offset.fetched.offset = end;
            offset.fetched.leader_epoch = -1;
        }
    }

    /// Whether a commit must go through [`Self::find_losses`] first, because one of its partitions
    /// has had an unclean election after the leader epoch that the commit names.
    pub fn is_doubtful(image: &MetadataImage, commit: &CommitOffsets) -> bool {
        commit.topics.iter().any(|topic| {
            topic.partitions.iter().any(|commit| {
                let partition = image.partition_by_id(topic.id, commit.partition);
                let last_election = partition.and_then(|it| it.unclean_elections.last());
                last_election.is_some_and(|it| commit.leader_epoch < it.leader_epoch.0)
            })
        })
    }

    /// Sets `loss` on each partition of a commit whose group may not have noticed an unclean
    /// election. The state machine cannot ask other brokers, so this is done before it gets the
    /// request.
    pub async fn find_losses(
        &self,
        groups: &GroupCoordinator,
        image: &MetadataImage,
        request: &mut CommitOffsets,
    ) -> Result<(), ErrorCode> {
        let peek = PeekOffsets(request.to_fetch());
        let stored = groups.send(&request.group, peek).await??;
        let mut doubtful = Vec::new();
        for (topic, stored) in request.topics.iter_mut().zip(stored) {
            for (commit, (_, stored)) in topic.partitions.iter_mut().zip(stored.partitions) {
                if let Some(partition) = image.partition_by_id(topic.id, commit.partition)
                    && let Some(election) = unnoticed_election(partition, commit, &stored?)
                {
                    doubtful.push(DoubtfulCommit {
                        election,
                        before_election: epoch_before(election, topic.id, commit.partition),
                        commit,
                    });
                }
            }
        }
        let epochs = doubtful.iter().map(|it| it.before_election).collect();
        let surviving_ends = self.ends.find(epochs).await;
        let beyond_loss = doubtful.iter().filter(|it| {
            let end = surviving_ends.get(&it.before_election);
            end.is_some_and(|end| it.commit.offset > *end)
        });
        let epochs = beyond_loss.map(|it| it.before_election).collect();
        let log_ends = self.ends.find_log_ends(epochs).await;
        for doubt in doubtful {
            if let Some(&surviving_end) = surviving_ends.get(&doubt.before_election) {
                doubt.commit.loss = Some(Box::new(Loss {
                    election: doubt.election,
                    surviving_end,
                    log_end: log_ends.get(&doubt.before_election).copied(),
                }));
            }
        }
        Ok(())
    }
}

/// The first unclean election that the group may not have noticed: neither this commit nor the
/// stored offset is known to be from after it.
fn unnoticed_election(
    partition: &Partition,
    commit: &CommittedPartition,
    stored: &FetchedOffset,
) -> Option<UncleanElection> {
    let first = if stored.offset < 0 {
        // The group has no stored offset, so nothing shows that it existed before the election. Its
        // first commit is checked only until the next change of the leader. Otherwise a new group
        // could be set back to the offset of a crash long ago.
        let last = *partition.unclean_elections.last()?;
        (last.leader_epoch == partition.leader_epoch).then_some(last)?
    } else {
        stored.next_election?
    };
    let mut elections = partition.unclean_elections.iter().copied();
    elections
        .find(|it| it.leader_epoch >= first.leader_epoch && it.leader_epoch.0 > commit.leader_epoch)
}

fn epoch_before(election: UncleanElection, topic: TopicId, index: i32) -> LogEpoch {
    LogEpoch {
        topic,
        index,
        epoch: election.previous_epoch(),
    }
}
