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
