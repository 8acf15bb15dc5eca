//! Finds followers that lag, and sends the proposed ISR changes of all partitions to the
//! controller, with one AlterPartition request at a time (AlterPartitionManager).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::fetch_state::{BACKOFF, has_become_lasting};
use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::partition::config::duration_from_ms;
use barnabas_base::logging::{debug, info, warn};
use barnabas_client::ControllerChannel;
use barnabas_os::clock;
use barnabas_protocol::alter_partition::{self, IsrDecision, IsrProposal};

const LOGGER: &str = "barnabas::replica::replication::alter_isr";

/// How long a request may take before it is sent again with the current proposals.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest delay after a request that was not accepted completely.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);
/// The most partitions in a request, whose records the controller writes as one batch.
const PROPOSALS_MAX: usize = 5000;
/// The longest time between two checks for lagging followers. Kafka checks at half of
/// `replica.lag.time.max.ms` without such a bound, so a follower that hangs delays its commits for
/// up to 1.5 times that limit.
const LAG_CHECK_INTERVAL_MAX_MS: i64 = 3000;

impl ReplicaManager {
    /// Checks the followers that may lag at least twice in `replica.lag.time.max.ms`, while there
    /// are any.
    pub(super) async fn check_lag_periodically(&self) {
        let lag_max_ms = self.options.startup_config().replica_lag_time_max_ms;

        let interval = duration_from_ms((lag_max_ms / 2).clamp(1, LAG_CHECK_INTERVAL_MAX_MS));
        loop {
            self.background.lag_checks.wait_until_not_empty().await;
            clock::sleep(interval).await;
            let mut keys = Vec::from_iter(self.background.lag_checks.take_all());
            keys.sort_by(Ord::cmp);
            let now = clock::now();
            let partitions = keys
                .into_iter()
                .filter_map(|key| self.partition(key.0, key.1));
            for partition in partitions.filter(|it| !it.is_offline()) {
                partition.handle_event(|it, end| it.check_lag(end, now));
            }
        }
    }

    /// Sends the queued proposals to the controller and applies its decisions, in an endless loop.
    pub(super) async fn send_isr_proposals(
        &self,
        broker_epoch: i64,
        controller: ControllerChannel,
    ) {
        let mut backoff = BACKOFF;
        loop {
            let proposals = self.next_proposals().await;
            let request = alter_partition::request(self.node, broker_epoch, &proposals);
            let response = Box::pin(controller.call(&request, REQUEST_TIMEOUT)).await;
            let mut decisions = match response.as_ref().map(alter_partition::decisions) {
                Ok(Ok(decisions)) => decisions,
                Ok(Err(code)) => {
                    if has_become_lasting(&backoff) {
                        warn!(%code, "the controller refuses changes of in-sync replicas, retrying");
                    }
                    BTreeMap::new()
                }
                Err(error) => {
                    warn!(%error, "cannot send changes of in-sync replicas to the controller, retrying");
                    BTreeMap::new()
                }
            };
            let mut is_accepted = true;
            for (key, proposal) in proposals {
                let decision = decisions.remove(&key);
                is_accepted &= matches!(decision, Some(IsrDecision::Accepted { .. }));

                // Without a decision, the controller may or may not have applied the proposal. It
                // therefore stays in force and is sent again. That is safe, because it names the
                // partition epoch on which it is based.
                match decision {
                    Some(decision) => self.apply_decision(key, &proposal, decision),
                    None => self.background.isr_proposals.insert(key),
                }
            }
            if is_accepted {
                backoff = BACKOFF;
            } else {
                clock::sleep(backoff.next_delay(RETRY_DELAY_MAX)).await
            }
        }
    }

    /// Waits for proposals and takes them from the queue.
    async fn next_proposals(&self) -> BTreeMap<PartitionKey, IsrProposal> {
        let queue = &self.background.isr_proposals;
        let mut proposals = BTreeMap::new();
        while proposals.is_empty() {
            queue.wait_until_not_empty().await;
            proposals.extend(queue.take_all().into_iter().filter_map(|key| {
                let partition = self.partition(key.0, key.1)?;
                Some((key, partition.leadership().proposal()?.clone()))
            }));
        }
        while proposals.len() > PROPOSALS_MAX
            && let Some((key, _)) = proposals.pop_last()
        {
            queue.insert(key);
        }
        proposals
    }

    /// Counts and logs the controller's decision about a proposal, and passes it to the partition.
    fn apply_decision(&self, key: PartitionKey, proposal: &IsrProposal, decision: IsrDecision) {
        let Some(partition) = self.partition(key.0, key.1) else {
            return;
        };
        let name = &partition.name;
        let changes = &self.isr_changes;
        let isr: Vec<_> = proposal.members.iter().map(|(id, _)| id.0).collect();
        let counter = match decision {
            IsrDecision::Accepted { .. } if proposal.is_expansion => {
                debug!(partition = %name, ?isr, "added followers to the in-sync replicas");
                &changes.expansions
            }
            IsrDecision::Accepted { .. } => {
                info!(partition = %name, ?isr, "removed lagging followers from the in-sync replicas");
                &changes.shrinks
            }
            IsrDecision::Ineligible | IsrDecision::Outdated => {
                debug!(partition = %name, ?isr, ?decision, "the controller refused in-sync replicas");
                &changes.failures
            }
        };
        counter.fetch_add(1, Ordering::Relaxed);
        partition.handle_event(|it, end| it.isr_decided(proposal, decision, end, clock::now()));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::ready;
    use std::sync::Arc;

    use bytes::{Bytes, BytesMut};
    use futures_util::future::BoxFuture;
    use kafka_protocol::messages::alter_partition_response::{PartitionData, TopicData};
    use kafka_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
    use kafka_protocol::messages::{RequestHeader, ResponseHeader};
    use kafka_protocol::protocol::{Decodable, Encodable};
    use parking_lot::Mutex;
    use tokio::sync::watch;

    use super::*;
    use crate::dirs::moves_test::{ME, TestNode};
    use crate::metadata_updates_test::{apply, creation_on, election, topic_id};
    use crate::partition::Partition;
    use barnabas_base::{LeaderEpoch, NodeId};
    use barnabas_client::{
        ControllerLocation, ControllerRoute, HostAndPort, LocalController, NodeConnector,
    };
    use barnabas_log::testkit::{batch, client_append};
    use barnabas_metadata::record::PartitionChangeRecord;
    use barnabas_os::testkit::TempDir;
    use barnabas_protocol::error::ErrorCode;

    const OTHER: NodeId = NodeId(2);

    enum Failure {
        NoResponse,
        OfRequest(ErrorCode),
        OfPartitions(ErrorCode),
    }

    /// A controller in this process that accepts all proposals once its failures are used up.
    struct Controller {
        failures: Mutex<VecDeque<Failure>>,
        requests: Mutex<Vec<AlterPartitionRequest>>,
    }

    impl LocalController for Controller {
        fn execute(&self, mut request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
            let header = RequestHeader::decode(&mut request, 2).unwrap();
            let version = header.request_api_version;
            let request = AlterPartitionRequest::decode(&mut request, version).unwrap();
            self.requests.lock().push(request.clone());
            let failure = self.failures.lock().pop_front();
            let response = match failure {
                Some(Failure::NoResponse) => return Box::pin(ready(Err("stopped".to_owned()))),
                Some(Failure::OfRequest(code)) => {
                    AlterPartitionResponse::default().with_error_code(code.code())
                }
                Some(Failure::OfPartitions(code)) => response_to(&request, code.code()),
                None => response_to(&request, 0),
            };
            let mut bytes = BytesMut::new();
            ResponseHeader::default().encode(&mut bytes, 1).unwrap();
            response.encode(&mut bytes, version).unwrap();
            Box::pin(ready(Ok(bytes.freeze())))
        }
    }

    /// The response to a request for one partition.
    fn response_to(request: &AlterPartitionRequest, error_code: i16) -> AlterPartitionResponse {
        let topic = &request.topics[0];
        let proposal = &topic.partitions[0];
        let members = proposal.new_isr_with_epochs.iter();
        let partition = PartitionData::default()
            .with_error_code(error_code)
            .with_leader_epoch(proposal.leader_epoch)
            .with_partition_epoch(proposal.partition_epoch + 1)
            .with_isr(members.map(|it| it.broker_id).collect());
        let topic = TopicData::default()
            .with_topic_id(topic.topic_id)
            .with_partitions(vec![partition]);
        AlterPartitionResponse::default().with_topics(vec![topic])
    }

    /// A leader that has proposed to remove the follower for which its three records wait.
    fn shrinking_leader(dir: &TempDir) -> (TestNode, Arc<Partition>) {
        let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
        apply(&node.manager, creation_on(1, &[ME, OTHER]));
        let partition = node.manager.partition(topic_id(1), 0).unwrap();
        let appended = partition.with_log(|log| log.append(&batch(3, 10), client_append(0)));
        appended.unwrap();
        let later = clock::now() + Duration::from_secs(3600);
        partition.handle_event(|it, end| it.check_lag(end, later));
        assert!(partition.leadership().proposal().is_some());
        (node, partition)
    }

    /// Sends proposals for ten seconds of the paused clock, and returns the requests.
    async fn send(
        node: &TestNode,
        failures: impl IntoIterator<Item = Failure>,
    ) -> Vec<AlterPartitionRequest> {
        let controller = Arc::new(Controller {
            failures: Mutex::new(failures.into_iter().collect()),
            requests: Mutex::default(),
        });
        let (_sender, location) = watch::channel(Some(ControllerLocation {
            id: ME,
            epoch: LeaderEpoch(1),
            address: HostAndPort {
                host: "127.0.0.1".into(),
                port: 0,
            },
        }));
        let route = ControllerRoute {
            node_id: ME,
            location,
            connector: NodeConnector::new("PLAINTEXT", None),
            local: Some(controller.clone()),
        };
        let sending = Box::pin(node.manager.send_isr_proposals(1, route.channel()));
        let _ = clock::timeout(Duration::from_secs(10), sending).await;
        controller.requests.lock().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn a_proposal_is_sent_again_until_the_controller_decides() {
        let dir = TempDir::in_memory();
        let (node, partition) = shrinking_leader(&dir);
        let failures = [
            Failure::NoResponse,
            Failure::OfRequest(ErrorCode::StaleBrokerEpoch),
            Failure::OfPartitions(ErrorCode::UnknownServerError),
        ];
        let requests = send(&node, failures).await;
        assert_eq!(requests.len(), 4);
        assert!(requests.iter().all(|it| *it == requests[0]));
        assert_eq!(partition.leader_and_isr().isr, [ME]);
        assert_eq!(partition.high_watermark(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_refusals_slow_the_retries_down_and_commit_nothing() {
        let dir = TempDir::in_memory();
        let (node, partition) = shrinking_leader(&dir);
        let refusals = (0..1000).map(|_| Failure::OfRequest(ErrorCode::ClusterAuthorizationFailed));
        let requests = send(&node, refusals).await.len();
        assert!((20..100).contains(&requests), "{requests}");
        assert_eq!(partition.leader_and_isr().isr, [ME, OTHER]);
        assert_eq!(partition.high_watermark(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outdated_proposal_is_not_repeated_but_waits_for_the_metadata() {
        let dir = TempDir::in_memory();
        let (node, partition) = shrinking_leader(&dir);

        // The controller has applied the first request, whose response is lost.
        let failures = [
            Failure::NoResponse,
            Failure::OfPartitions(ErrorCode::InvalidUpdateVersion),
        ];
        assert_eq!(send(&node, failures).await.len(), 2);
        assert_eq!(partition.high_watermark(), 0);
        let change = PartitionChangeRecord {
            topic_id: topic_id(1),
            partition_id: 0,
            isr: Some(vec![ME]),
            ..PartitionChangeRecord::default()
        };
        apply(&node.manager, [change.into()]);
        assert_eq!(partition.high_watermark(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_former_leader_does_not_send_its_proposal() {
        let dir = TempDir::in_memory();
        let (node, _) = shrinking_leader(&dir);
        apply(&node.manager, [election(1, &[OTHER, ME])]);
        assert!(send(&node, []).await.is_empty());
    }
}
