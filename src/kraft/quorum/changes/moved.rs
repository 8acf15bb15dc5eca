//! Records the new address of a voter, in place of Kafka's UpdateRaftVoter.
//!
//! A voter whose listeners differ from those in the log sends them with its pre-votes and probes.
//! The leader records them once the voter responds at the new address.

use std::future::pending;
use std::time::Duration;

use super::probe::probe;
use super::rules::by_id;
use crate::addresses::address_of;
use crate::raft::voter::RunningVoter;
use crate::storage::members::Member;
use crate::view::QuorumView;
use barnabas_base::logging::{info, warn};
use barnabas_base::{Backoff, NodeId};
use barnabas_metadata::record::Record;
use barnabas_os::clock;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::records::control::VoterEndpoint;

const LOGGER: &str = "barnabas::quorum::changes::moved";

const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// Only the failure of this attempt is logged. The first ones often fail, because a starting voter
/// sends its first pre-vote shortly before it opens its own port.
const LOGGED_ATTEMPT: u32 = 8;

impl QuorumView {
    /// Keeps the addresses in the log current while this node leads. `commit` passes a record
    /// through the active controller.
    pub async fn record_moved_voters<F: Future<Output = Result<(), Refusal>>>(
        &self,
        commit: impl Fn(Record) -> F,
    ) {
        let Some(running) = &self.voter else {
            return;
        };
        let mut leadership = self.leadership();
        let mut voters = self.shared.voters.subscribe();
        let mut addresses = self.shared.addresses.subscribe();
        let mut known = Vec::new();
        let mut backoff = Backoff::doubling(RETRY_DELAY_MIN);
        loop {
            let moved = self.moved_voters();
            if moved != known {
                known = moved;
                backoff = Backoff::doubling(RETRY_DELAY_MIN);
            }
            for (id, endpoints) in &known {
                let recorded = self.record_address(running, *id, endpoints, &commit).await;
                if let (Err(cause), LOGGED_ATTEMPT) = (recorded, backoff.failures()) {
                    warn!(
                        controller = id.0, %cause,
                        "the new address of a voter is not recorded; check its advertised.listeners"
                    );
                }
            }
            let delay = (!known.is_empty()).then(|| backoff.next_delay(RETRY_DELAY_MAX));
            let retry = async {
                match delay {
                    Some(delay) => clock::sleep(delay).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = leadership.changed() => {}
                _ = voters.changed() => {}
                _ = addresses.changed() => {}
                () = retry => {}
            }
        }
    }

    /// The voters whose address is not the recorded one; none unless this node leads.
    fn moved_voters(&self) -> Vec<(NodeId, Vec<VoterEndpoint>)> {
        let shared = &self.shared;
        let this_node = self.shared.settings.node_id;
        if shared.leadership.borrow().leader != Some(this_node) {
            return Vec::new();
        }
        let mut moved = vec![(this_node, shared.unrecorded_endpoints())];
        let announced = shared.addresses.borrow().announced.clone();
        moved.extend(announced);
        let voters = shared.voters.borrow();
        moved.retain(|(id, endpoints)| {
            let recorded = voters.members.get_node(&id.0);
            !endpoints.is_empty() && recorded.is_some_and(|it| it.endpoints != *endpoints)
        });
        moved
    }

    /// Commits a record with the new listeners of the voter `id`. The error is a text for the log.
    async fn record_address<F: Future<Output = Result<(), Refusal>>>(
        &self,
        running: &RunningVoter,
        id: NodeId,
        endpoints: &[VoterEndpoint],
        commit: &impl Fn(Record) -> F,
    ) -> Result<(), String> {
        let describe = |refusal: Refusal| refusal.message_or_default().to_owned();
        let version = running.proposals.voters_version();
        let version = version.ok_or("this node does not lead")?;
        let mut voters = by_id(&self.committed_voters(version).map_err(describe)?);
        let directory = voters.get(&id.0).ok_or("it is no voter")?.directory;
        let member = Member::new(directory, endpoints.to_vec());
        // A wrong address could cost the quorum its majority, so it is recorded only if the voter
        // responds there. A single voter skips that check: no other voter depends on the address,
        // and it may lack the credentials for its own listener.
        if voters.len() > 1 {
            let probed = probe(&running.peers, id, &member).await;
            probed.map_err(|absence| absence.to_string())?;
        }
        voters.insert(id.0, member);
        let record = version.change_record(&voters.into());
        commit(record).await.map_err(describe)?;
        let listener = self.shared.settings.connector.listener_name();
        let address = address_of(endpoints, listener).unwrap_or_default();
        info!(controller = id.0, %address, "recorded the new address of a voter");
        Ok(())
    }
}
