//! Ties mirrored topics to their sources, and promotes them.
//!
//! Every change of a link gives all partitions of its topic a new leader epoch, in the same batch
//! of records. A leader checks its epoch under the lock of the log before each append. So no write
//! of a mirror can follow one of a producer, or the other way round.

use std::collections::BTreeSet;

use barnabas_base::LeaderEpoch;
use barnabas_metadata::announcements::MIRRORS;
use barnabas_metadata::image::topics::{Topic, UNCLEAN_ELECTIONS_MAX};
use barnabas_metadata::mirrors::{fork_record, link_record};
use barnabas_metadata::record::{Record, UncleanElection};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::mirror::{Fork, Link, LinkAction, LinkChange, LinkState};

use super::decision::{ControllerResult, Decision, MAX_RECORDS, too_many_records};
use super::requests::{AlterMirrors, RegisterBroker};
use super::state::ControllerState;

const CLUSTER_ID_BYTES_MAX: usize = 255;

impl ControllerState {
    pub(super) fn alter_mirrors(
        &self,
        request: &AlterMirrors,
        now_ms: i64,
    ) -> ControllerResult<Vec<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut results = Vec::new();
        let mut seen = BTreeSet::new();
        for change in &request.0 {
            let changed = if seen.insert(change.topic) {
                self.change_link(change, now_ms)
            } else {
                Err(invalid("the request names the topic twice"))
            };
            results.push(changed.map(|it| records.extend(it)));
            // The change of one topic cannot be split, and a mirrored topic grows with its source.
            // With a limit on that change, a large topic could never be promoted.
            if records.len() > MAX_RECORDS && request.0.len() > 1 {
                return Err(too_many_records());
            }
        }
        Ok(Decision {
            records,
            reply: results,
        })
    }

    /// Refuses a broker that would let producers write to a mirrored topic. Their records would take
    /// the offsets of those that are still to be copied.
    pub(super) fn check_serves_mirrors(&self, request: &RegisterBroker) -> Result<(), Refusal> {
        if request.features.iter().any(|it| it.name == MIRRORS) {
            return Ok(());
        }
        let links = self.image.mirror_links();
        let mut closed = links.filter(|(_, link)| link.state != LinkState::Promoted);
        let Some(topic) = closed.find_map(|(id, _)| self.image.topics.topic_by_id(id)) else {
            return Ok(());
        };
        let message = format!(
            "the broker would let producers write to the mirrored topic {}: start it with this \
             release of Barnabas, or first promote or delete all mirrored topics",
            topic.name
        );
        Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
    }

    fn change_link(&self, change: &LinkChange, now_ms: i64) -> Result<Vec<Record>, Refusal> {
        let topic = self.image.topics.topic_by_id(change.topic);
        let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
        let epochs = topic.partitions.values().map(|it| it.leader_epoch.0);
        let epoch = LeaderEpoch(epochs.max().unwrap_or(0).saturating_add(1));
        let present = self.image.mirror_link(topic.id);
        let is_same = |it: &Link| it.generation == change.generation && it.source == change.source;
        let state = change.action.result();
        let link = match (change.action, present) {
            // The request is a repetition.
            (_, Some(link)) if is_same(&link) && link.state == state => return Ok(Vec::new()),
            (LinkAction::Stop, Some(link))
                if is_same(&link) && link.state == LinkState::Copying =>
            {
                Link {
                    state,
                    stop_epoch: epoch,
                    ..link
                }
            }
            (LinkAction::Resume | LinkAction::Promote, Some(link))
                if is_same(&link) && link.state == LinkState::Stopped =>
            {
                Link { state, ..link }
            }
            (LinkAction::Begin, None) if change.generation == 1 => {
                self.new_link(topic, change, epoch, now_ms)?
            }
            (LinkAction::Return, present) if may_return(present.as_ref(), change) => {
                let forks = &change.forks;
                if forks.len() != topic.partitions.len() || forks.iter().any(|it| *it < 0) {
                    return Err(invalid("each partition needs the offset of its fork"));
                }
                self.new_link(topic, change, epoch, now_ms)?
            }
            (_, None) => return Err(invalid("the topic is not mirrored")),
            (_, Some(link)) => {
                let state = link.state.name();
                return Err(invalid(&format!("the mirror of the topic is {state} now")));
            }
        };
        let is_return = change.action == LinkAction::Return;
        let former_link = self.image.mirror_link(topic.id).unwrap_or_default();
        let mut earlier_forks = self.image.mirror_forks(topic.id, &former_link);
        let mut records = vec![link_record(topic.id, &link)];
        for (nth, (&index, partition)) in topic.partitions.iter().enumerate() {
            // A PartitionChangeRecord could only add one to the epoch.
            let mut record = partition.to_record(topic.id, index);
            record.leader_epoch = epoch;
            record.partition_epoch.0 += 1;
            if is_return {
                let fork = Fork {
                    partition: index,
                    epoch,
                    offset: change.forks[nth],
                };
                let earlier = earlier_forks.remove(&index).unwrap_or_default();
                records.push(fork_record(topic.id, fork, &earlier));
                // The log loses committed records. Followers, groups, share partitions and the
                // backup deal with that as they do after an unclean election.
                let elections = &mut record.unclean_elections;
                elections.push(UncleanElection {
                    leader_epoch: epoch,
                    timestamp: now_ms,
                });
                elections.drain(..elections.len().saturating_sub(UNCLEAN_ELECTIONS_MAX));
            }
            records.push(record.into());
        }
        Ok(records)
    }

    fn new_link(
        &self,
        topic: &Topic,
        change: &LinkChange,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Link, Refusal> {
        if self.image.is_own_topic(&topic.name) {
            return Err(invalid("the topic belongs to the brokers"));
        }
        if self.image.is_being_restored(&topic.name) {
            return Err(invalid("the topic is being restored from the backup"));
        }
        if change.source.cluster_id.len() > CLUSTER_ID_BYTES_MAX {
            return Err(invalid("the id of the source's cluster is too long"));
        }
        let brokers = self.image.brokers.sorted();
        if let Some(older) = brokers.iter().find(|it| !it.serves_mirrors()) {
            let message = format!(
                "broker {} would let producers write to a mirrored topic: upgrade it to this \
                 release of Barnabas, or unregister it",
                older.id.0
            );
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        Ok(Link {
            source: change.source.clone(),
            state: LinkState::Copying,
            generation: change.generation,
            began_ms: now_ms,
            first_epoch: epoch,
            first_partitions: topic.partitions.len().try_into().unwrap_or(i32::MAX),
            stop_epoch: LeaderEpoch(-1),
        })
    }
}

/// Whether a topic may become the copy of its former copy. After several changes of the direction,
/// both sides have been promoted, and only the one that was promoted earlier may give way.
fn may_return(present: Option<&Link>, change: &LinkChange) -> bool {
    change.generation > 1
        && present.is_none_or(|it| {
            let is_earlier = it.generation.saturating_add(1) < change.generation;
            it.state == LinkState::Promoted && (it.source != change.source || is_earlier)
        })
}

fn invalid(message: &str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message.to_owned())
}
