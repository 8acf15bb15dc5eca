//! Chooses among the addresses of a voter. The options, the log and the voter itself may each name
//! another one, and any of them may be the only one that works, as after a move or behind a proxy.

use std::collections::BTreeMap;

use barnabas_base::NodeId;
use barnabas_client::HostAndPort;
use barnabas_protocol::records::control::VoterEndpoint;

/// What this controller has learned about the addresses of the others.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LearnedAddresses {
    /// The leader from which this controller fetches the log.
    pub(super) fetch_source: Option<(NodeId, HostAndPort)>,
    /// The listeners that voters have reported for themselves, if they differ from those in the
    /// log.
    pub(super) announced: BTreeMap<NodeId, Vec<VoterEndpoint>>,
    /// For each voter to which a request has failed, the address that is tried instead.
    pub(super) chosen: BTreeMap<NodeId, HostAndPort>,
}

impl LearnedAddresses {
    /// The address to use among the `candidates` of a voter.
    pub(super) fn choose(&self, voter: NodeId, candidates: &[HostAndPort]) -> Option<HostAndPort> {
        let source = self.fetch_source.as_ref().filter(|(id, _)| *id == voter);
        let chosen = || self.chosen.get(&voter).filter(|it| candidates.contains(it));
        let known = source.map(|(_, address)| address).or_else(chosen);
        known.or_else(|| candidates.first()).cloned()
    }

    /// Records the listeners that a voter has reported. An empty list means that those in the log
    /// are right. Returns whether this is a change.
    pub(super) fn announce(&mut self, voter: NodeId, endpoints: &[VoterEndpoint]) -> bool {
        let before = if endpoints.is_empty() {
            self.announced.remove(&voter)
        } else {
            self.announced.insert(voter, endpoints.to_vec())
        };
        before.unwrap_or_default() != endpoints
    }

    /// Chooses the candidate after the one that has failed. Returns whether that is a change.
    pub(super) fn record_failure(
        &mut self,
        voter: NodeId,
        failed: &HostAndPort,
        candidates: &[HostAndPort],
    ) -> bool {
        let position = candidates.iter().position(|it| it == failed);
        let Some(position) = position.filter(|_| candidates.len() > 1) else {
            return false;
        };
        let next = &candidates[(position + 1) % candidates.len()];
        self.chosen.insert(voter, next.clone()).as_ref() != Some(next)
    }
}

/// The address of the listener with this name.
pub(super) fn address_of(endpoints: &[VoterEndpoint], listener: &str) -> Option<HostAndPort> {
    let endpoint = endpoints.iter().find(|it| it.name == listener)?;
    Some(HostAndPort {
        host: endpoint.host.clone(),
        port: endpoint.port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTER: NodeId = NodeId(2);

    fn at(port: u16) -> HostAndPort {
        let host = "h".to_owned();
        HostAndPort { host, port }
    }

    #[test]
    fn each_failure_selects_the_next_address() {
        let mut learned = LearnedAddresses::default();
        let all = [1, 2, 3].map(at);
        for port in [1, 2, 3, 1] {
            assert_eq!(learned.choose(VOTER, &all), Some(at(port)));
            assert!(learned.record_failure(VOTER, &at(port), &all));
            assert!(!learned.record_failure(VOTER, &at(port), &all));
        }
        assert_eq!(learned.choose(VOTER, &[at(7)]), Some(at(7)));
    }

    #[test]
    fn nothing_is_remembered_of_a_voter_with_one_address() {
        let mut learned = LearnedAddresses::default();
        assert!(!learned.record_failure(VOTER, &at(1), &[at(1)]));
        assert!(learned.announce(VOTER, &[VoterEndpoint::default()]));
        assert!(learned.announce(VOTER, &[]));
        assert!(!learned.announce(VOTER, &[]));
        assert_eq!(learned, LearnedAddresses::default());
    }
}
