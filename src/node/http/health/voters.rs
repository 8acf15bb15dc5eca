//! Asks the active controller which voters are up to date.
//!
//! A voter that has just ended still looks current in one description. So a voter counts only if it
//! acknowledges the log after the check has begun. A majority of such voters also proves that the
//! controller has not been replaced, and so that its high watermark is the newest.
//!
//! A *description* is the state of the quorum as DescribeQuorum returns it.

use std::time::Duration;

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use barnabas_base::{DirectoryId, NodeId};
use barnabas_client::{ClientError, ControllerChannel};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_quorum::{QuorumView, ReplicaProgress};

/// The time limit for one description.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between two descriptions.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The bounds of the wait for acknowledgements, which is twice the interval of the leader's heartbeats.
const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(15);

/// The voters, divided by what they have done during the check.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Voters {
    pub(super) current: Vec<NodeId>,
    /// The voters that are down, stop or lag.
    pub(super) missing: Vec<NodeId>,
    pub(super) high_watermark: i64,
}

/// Why the state of the voters is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unknown {
    #[error("the active controller cannot be asked: {0}")]
    NoResponse(#[from] ClientError),
    #[error("the principal of this node needs the permission Describe on the cluster")]
    Denied,
    #[error("the active controller responds with {}", .0.name())]
    Refused(ErrorCode),
    #[error("the active controller has changed during the check")]
    Election,
}

/// One description of the quorum. Its times are those of the leader's clock.
#[derive(Debug)]
struct Description {
    leader: NodeId,
    high_watermark: i64,
    voters: Vec<ReplicaProgress>,
}

impl Voters {
    pub(super) fn count(&self) -> usize {
        self.current.len() + self.missing.len()
    }

    pub(super) fn majority(&self) -> usize {
        self.count() / 2 + 1
    }

    /// Whether the quorum lacks a majority without `node` even if all other voters run.
    pub(super) fn depends_on(&self, node: NodeId) -> bool {
        let is_voter = self.current.contains(&node) || self.missing.contains(&node);
        is_voter && self.count() == self.majority()
    }

    /// Whether a majority remains without `node`, or else every other voter.
    pub(super) fn are_enough_without(&self, node: NodeId) -> bool {
        let remaining = self.current.iter().filter(|id| **id != node).count();
        remaining + usize::from(self.depends_on(node)) >= self.majority()
    }

    /// Counts as missing each voter whose broker is in controlled shutdown. It still acknowledges
    /// the log, but is about to end with it.
    pub(super) fn exclude_stopping(&mut self, image: &MetadataImage) {
        let is_stopping = |id: &mut NodeId| {
            let broker = image.brokers.registration(*id);
            let roles = broker.zip(image.controllers.registration(*id));
            roles.is_some_and(|(broker, controller)| {
                broker.in_controlled_shutdown && broker.incarnation_id == controller.incarnation_id
            })
        };
        self.missing
            .extend(self.current.extract_if(.., is_stopping));
    }

    /// Divides the voters by whether they have made progress between two descriptions.
    fn compare(first: &Description, last: &Description) -> Self {
        let began_ms = first.voters.iter().map(|it| it.last_fetch_ms).max();
        let is_new = |time_ms: i64| Some(time_ms) > began_ms;
        // Under constant appends, a voter that keeps pace may never have the whole log.
        let is_current = |it: &&ReplicaProgress| {
            it.id == last.leader
                || is_new(it.last_caught_up_ms)
                || (is_new(it.last_fetch_ms) && it.log_end_offset >= first.high_watermark)
        };
        let (current, missing): (Vec<_>, Vec<_>) = last.voters.iter().partition(is_current);
        Self {
            current: current.iter().map(|it| it.id).collect(),
            missing: missing.iter().map(|it| it.id).collect(),
            high_watermark: last.high_watermark,
        }
    }
}

/// Watches the voters until enough of them besides `node` are current, or the others are overdue.
pub(super) async fn watch_voters(
    node: NodeId,
    quorum: &QuorumView,
    controller: &ControllerChannel,
) -> Result<Voters, Unknown> {
    let first = describe(quorum, controller).await?;
    let deadline = clock::now() + (quorum.timeouts().fetch / 2).clamp(WAIT_MIN, WAIT_MAX);
    let mut voters = Voters::compare(&first, &first);
    while !voters.are_enough_without(node) && clock::now() < deadline {
        clock::sleep(POLL_INTERVAL).await;
        let last = describe(quorum, controller).await?;
        if last.leader != first.leader {
            return Err(Unknown::Election);
        }
        voters = Voters::compare(&first, &last);
        voters.exclude_stopping(&quorum.image().borrow().image);
    }
    Ok(voters)
}

/// Describes the quorum locally if this node leads it, and asks the active controller otherwise.
async fn describe(
    quorum: &QuorumView,
    controller: &ControllerChannel,
) -> Result<Description, Unknown> {
    if let Ok(Some(own)) = clock::timeout(REQUEST_TIMEOUT, quorum.describe_in_pool()).await {
        return Ok(Description {
            leader: own.leadership.leader.ok_or(Unknown::Election)?,
            high_watermark: own.high_watermark,
            voters: own.voters,
        });
    }
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(CLUSTER_METADATA_TOPIC)))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = controller.call(&request, REQUEST_TIMEOUT).await?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Err(Unknown::Denied);
    }
    ErrorCode::check(response.error_code).map_err(Unknown::Refused)?;
    let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
    let partition = partitions.next();
    let partition = partition.ok_or(Unknown::Refused(ErrorCode::UnknownTopicOrPartition))?;
    ErrorCode::check(partition.error_code).map_err(Unknown::Refused)?;
    // A new leader of Apache Kafka reports -1 until its first commit.
    if partition.high_watermark < 0 {
        return Err(Unknown::Election);
    }
    let voters = partition.current_voters.iter().map(|it| ReplicaProgress {
        id: NodeId(it.replica_id.0),
        directory: DirectoryId(it.replica_directory_id.into()),
        log_end_offset: it.log_end_offset,
        last_fetch_ms: it.last_fetch_timestamp,
        last_caught_up_ms: it.last_caught_up_timestamp,
    });
    Ok(Description {
        leader: NodeId(partition.leader_id.0),
        high_watermark: partition.high_watermark,
        voters: voters.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;
    use barnabas_metadata::record::{Record, RegisterBrokerRecord, RegisterControllerRecord};

    #[derive(Clone, Copy)]
    struct Seen {
        end_offset: i64,
        fetched_ms: i64,
        caught_up_ms: i64,
    }

    /// Describes a quorum with these voters, of which the first is the leader.
    fn description(voters: &[Seen]) -> Description {
        let voters = (1..).zip(voters).map(|(id, it)| ReplicaProgress {
            id: NodeId(id),
            directory: DirectoryId::UNASSIGNED,
            log_end_offset: it.end_offset,
            last_fetch_ms: it.fetched_ms,
            last_caught_up_ms: it.caught_up_ms,
        });
        Description {
            leader: NodeId(1),
            high_watermark: 50,
            voters: voters.collect(),
        }
    }

    #[test]
    fn a_voter_counts_only_if_it_acknowledges_the_committed_log_during_the_check() {
        let first = description(
            &[Seen {
                end_offset: 50,
                fetched_ms: 100,
                caught_up_ms: 100,
            }; 5],
        );
        let leader = Seen {
            end_offset: 60,
            fetched_ms: 200,
            caught_up_ms: 200,
        };
        let idle = Seen {
            end_offset: -1,
            fetched_ms: 150,
            caught_up_ms: 150,
        };
        let busy = Seen {
            end_offset: 55,
            fetched_ms: 150,
            caught_up_ms: 90,
        };
        let killed = Seen {
            end_offset: 50,
            fetched_ms: 100,
            caught_up_ms: 100,
        };
        let lagging = Seen {
            end_offset: 49,
            fetched_ms: 150,
            caught_up_ms: -1,
        };
        let voters = Voters::compare(&first, &description(&[leader, idle, busy, killed, lagging]));
        assert_eq!(voters.current, [1, 2, 3].map(NodeId));
        assert_eq!(voters.missing, [4, 5].map(NodeId));
    }

    #[test]
    fn a_voter_does_not_count_while_the_broker_of_its_process_shuts_down() {
        let mut image = MetadataImage::default();
        for (id, broker_process, in_controlled_shutdown) in
            [(1, 1, false), (2, 2, true), (3, 9, true)]
        {
            let broker = RegisterBrokerRecord {
                broker_id: NodeId(id.into()),
                incarnation_id: Uuid([broker_process; 16]),
                in_controlled_shutdown,
                ..Default::default()
            };
            let controller = RegisterControllerRecord {
                controller_id: NodeId(id.into()),
                incarnation_id: Uuid([id; 16]),
                ..Default::default()
            };
            image.replay(&Record::from(broker)).unwrap();
            image.replay(&Record::from(controller)).unwrap();
        }
        let [first, last] = [100, 200].map(|ms| {
            description(
                &[Seen {
                    end_offset: 50,
                    fetched_ms: ms,
                    caught_up_ms: ms,
                }; 3],
            )
        });
        let mut voters = Voters::compare(&first, &last);
        voters.exclude_stopping(&image);
        assert_eq!(voters.missing, [NodeId(2)]);
    }

    #[test]
    fn a_majority_must_remain_unless_there_are_too_few_voters() {
        // The current and the missing voters; whether node 1 may stop, and whether that is a loss.
        let cases: [(&[i32], &[i32], bool, bool); 9] = [
            (&[1, 2, 3], &[], true, false),
            (&[1, 2], &[3], false, false),
            (&[2, 3], &[1], true, false),
            (&[1, 2, 3, 4], &[5], true, false),
            (&[2], &[], true, false),
            (&[2], &[3, 4], false, false),
            (&[1], &[], true, true),
            (&[1, 2], &[], true, true),
            (&[1], &[2], false, true),
        ];
        for (current, missing, are_enough, is_loss) in cases {
            let voters = Voters {
                current: current.iter().copied().map(NodeId).collect(),
                missing: missing.iter().copied().map(NodeId).collect(),
                high_watermark: 0,
            };
            let node = NodeId(1);
            let found = (voters.are_enough_without(node), voters.depends_on(node));
            assert_eq!(found, (are_enough, is_loss), "{voters:?}");
        }
    }
}
