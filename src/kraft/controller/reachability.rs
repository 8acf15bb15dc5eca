//! Takes the leadership of partitions from a broker whose heartbeats arrive, but to which the other
//! brokers cannot connect. Apache Kafka keeps such a leader, and its partitions take no writes.
//!
//! A follower whose leader is silent tries new connections to it, and reports the result in its
//! heartbeats. After a failure the leader is a *suspect*, which all brokers are asked to check. It is
//! *unreachable* once all of this holds:
//!
//! - No broker has reached it. Otherwise the fault is on the way from the others.
//! - At least two brokers have failed for a session timeout. With one, either side may be at fault.
//! - They are a majority of the other active brokers, some of which may not support the check.
//! - Another broker is in no such dispute. If none reaches any other, the fault is in the network.
//!
//! An unreachable broker is not fenced, because its clients may still reach it, and it may be the
//! only replica of a partition. It leaves a partition only to an in-sync replica that is in no doubt.
//! That is a clean election, and so is harmless if the evidence is wrong.
//!
//! The reports are kept in memory. Brokers repeat them, so a new controller soon has them too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::record::Record;
use barnabas_protocol::messages::broker_heartbeat::PeerCheck;

use super::requests::{BrokerEpoch, Heartbeat};
use super::state::{BrokerTransition, ControllerState};

const LOGGER: &str = "barnabas::controller::reachability";

const WITNESSES_MIN: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Reachability {
    /// The last report of each broker that has checked any other.
    reports: BTreeMap<NodeId, Report>,
    /// The epoch of each broker that was unreachable at its last heartbeat.
    unreachable: BTreeMap<NodeId, BrokerEpoch>,
}

#[derive(Debug)]
struct Report {
    reporter_epoch: BrokerEpoch,
    checks: Vec<PeerCheck>,
}

impl ControllerState {
    /// Stores the checks in a heartbeat, and returns the records with which its sender gives up
    /// partitions if it is unreachable. Without `may_hand_over`, it only stores the checks.
    pub(super) fn update_reachability(
        &mut self,
        request: &Heartbeat,
        may_hand_over: bool,
    ) -> Vec<Record> {
        let id = request.broker_id;
        if request.peer_checks.is_empty() {
            self.reachability.reports.remove(&id);
        } else {
            let report = Report {
                reporter_epoch: request.broker_epoch,
                checks: request.peer_checks.clone(),
            };
            self.reachability.reports.insert(id, report);
        }
        if !may_hand_over {
            return Vec::new();
        }
        let was_unreachable = self.is_unreachable(id);
        // A single witness keeps the state, or the restart of another one would end it.
        let is_unreachable = self.is_disputed(id)
            && (was_unreachable || self.has_witnesses(id))
            && !self.image.alive_brokers().all(|it| self.is_disputed(it.id));
        if !is_unreachable {
            self.reachability.unreachable.remove(&id);
            if was_unreachable {
                info!(broker = id.0, "a broker is no longer unreachable");
            }
            return Vec::new();
        }
        if !was_unreachable {
            let epoch = request.broker_epoch;
            self.reachability.unreachable.insert(id, epoch);
            warn!(
                broker = id.0,
                "the other brokers cannot connect to a broker, so in-sync replicas take over its \
                 partitions"
            );
        }
        self.hand_over_partitions(id, !was_unreachable)
    }

    /// Removes a broker from the ISR of the partitions that it leads and another replica can lead.
    ///
    /// `also_as_follower` extends that to the partitions that it follows, whose writes would wait for
    /// it if its own connections are broken too. It returns to these with its next fetch.
    fn hand_over_partitions(&self, id: NodeId, also_as_follower: bool) -> Vec<Record> {
        let transition = BrokerTransition::removing(id);
        let brokers = self.image.alive_brokers().map(|it| it.id);
        let is_sound = |it: &NodeId| !self.is_disputed(*it) && !self.sessions.is_in_doubt(*it);
        let sound: BTreeSet<_> = brokers.filter(is_sound).collect();
        let has_successor = |partition: &Partition| {
            partition.isr.iter().any(|it| {
                let directory = partition.directory(*it).into_iter();
                sound.contains(it) && self.may_lead(transition, *it, directory)
            })
        };
        self.leader_and_isr_updates(transition, |partition| {
            let follows = also_as_follower && partition.isr.contains(&id);
            (partition.leader == id || follows) && has_successor(partition)
        })
    }

    /// Whether elections should prefer other replicas to this broker.
    pub(super) fn is_unreachable(&self, id: NodeId) -> bool {
        let epoch = self.reachability.unreachable.get(&id);
        epoch.is_some_and(|epoch| self.is_active_process(id, *epoch))
    }

    /// The brokers that cannot connect to this one, if it is unreachable.
    pub(super) fn witnesses_against(&self, id: NodeId) -> Vec<NodeId> {
        if !self.is_unreachable(id) {
            return Vec::new();
        }
        self.checks_of(id).map(|(witness, _)| witness).collect()
    }

    /// The brokers to which any other cannot connect.
    pub(super) fn suspects(&self) -> Vec<NodeId> {
        let failed = self.current_checks().filter(|(_, it)| !it.is_reached);
        let suspects: BTreeSet<_> = failed.map(|(_, it)| it.broker_id).collect();
        suspects.into_iter().collect()
    }

    /// Whether a broker has been checked, and no check has reached it.
    fn is_disputed(&self, id: NodeId) -> bool {
        self.checks_of(id).next().is_some() && self.checks_of(id).all(|(_, it)| !it.is_reached)
    }

    /// Whether enough brokers have failed to connect to this one for long enough.
    fn has_witnesses(&self, id: NodeId) -> bool {
        let is_lasting = |check: &PeerCheck| {
            let failed_for = Duration::from_millis(check.failed_ms.try_into().unwrap_or(0));
            failed_for >= self.settings.session_timeout
        };
        let witnesses = self.checks_of(id).filter(|(_, it)| is_lasting(it)).count();
        let others = self.image.alive_brokers().filter(|it| it.id != id);
        witnesses >= WITNESSES_MIN && witnesses > others.count() / 2
    }

    /// The checks of one broker, each with the broker that has made it.
    fn checks_of(&self, id: NodeId) -> impl Iterator<Item = (NodeId, &PeerCheck)> {
        let checks = self.current_checks();
        checks.filter(move |(_, it)| it.broker_id == id)
    }

    /// The checks of which both sides are still active, each with the broker that has made it.
    fn current_checks(&self) -> impl Iterator<Item = (NodeId, &PeerCheck)> {
        let reports = self.reachability.reports.iter();
        let reports = reports.filter(|(id, it)| self.is_active_process(**id, it.reporter_epoch));
        let checks = reports.flat_map(|(id, report)| report.checks.iter().map(|it| (*id, it)));
        checks.filter(|(_, it)| self.is_active_process(it.broker_id, it.broker_epoch))
    }

    fn is_active_process(&self, id: NodeId, epoch: BrokerEpoch) -> bool {
        let broker = self.image.brokers.registration(id);
        broker.is_some_and(|it| it.epoch == epoch && it.is_active())
    }
}
