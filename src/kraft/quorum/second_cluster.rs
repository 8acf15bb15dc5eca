//! Stops a voter that has lost its disk and formed a second cluster, because its options name no
//! other controller.
//!
//! Such a node remembers nothing, so the proof comes from the leader that still counts on it. A
//! request alone proves nothing: cluster ids are copied from examples, and addresses are reused or
//! mistyped. All of this must hold:
//!
//! 1. The sender leads a quorum that has this node id among its voters. Like every message of
//!    voters, its request has passed the login and the ACLs of the controller listener.
//! 2. This node has always been the only voter of its log.
//! 3. The cluster ids are equal, or this node has generated its cluster id itself.
//! 4. The voter has registered in that cluster with a listener that this node has now.
//! 5. This log began after that cluster did, and after the voter last acknowledged an append. So
//!    the two are not known to have run at the same time. Each side measures on its own clock.
//!
//! The file `second-cluster` then prevents every start until an operator has decided.
//!
//! A node that has lost its disk has no secret with which to authenticate the sender, so on a
//! listener without authentication the request can be forged. Therefore only a cluster in its first
//! day stops. An older one only reports that it is not ready.

use std::path::Path;

use crate::fault::Fault;
use crate::rpc::peers::Peers;
use crate::rpc::rejection::RejectedRequest;
use crate::rpc::wire::{AppendBatchesRequest, MissingVoter};
use crate::settings::Settings;
use crate::shared::Shared;
use crate::storage::reserve::with_reserve;
use crate::storage::scan;
use barnabas_base::NodeId;
use barnabas_base::logging::error;
use barnabas_client::HostAndPort;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_protocol::records::control::VoterEndpoint;

const LOGGER: &str = "barnabas::quorum::second_cluster";

const FILE: &str = "second-cluster";
/// The age of a log after which no request stops its node.
const YOUNG_MS: i64 = 24 * 60 * 60 * 1000;

/// What this node does when it finds that it has formed a second cluster.
#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    Stop,
    Report,
}

/// Collects what this leader has on record about a voter that has not accepted its last request.
pub(crate) fn describe_missing_voter(peers: &Peers, voter: NodeId) -> MissingVoter {
    let shared = &peers.shared;
    let image = shared.images.subscribe().borrow().image.clone();
    let registered = image.controllers.registration(voter);
    let listeners = registered.iter().flat_map(|it| &it.endpoints);
    let listeners = listeners.map(|it| VoterEndpoint {
        name: it.name.clone(),
        host: it.host.clone(),
        port: it.port,
    });
    let oldest = scan::oldest_batch(shared.disk, &shared.dir);
    let last_append_ms = peers.activity(voter).last_append_ms;
    let since_ms = oldest.map(|it| it.max_timestamp).max(last_append_ms);
    let address = shared.voter_address(voter).unwrap_or_default();
    MissingVoter {
        silence_ms: since_ms.map_or(0, |ms| clock::wall_ms().saturating_sub(ms).max(0)),
        listeners: listeners.collect(),
        host: address.host,
        port: address.port,
    }
}

/// Stops this node if the request of a leader proves that it has formed a second cluster.
pub(crate) fn check_append(
    shared: &Shared,
    append: &AppendBatchesRequest,
) -> Result<(), RejectedRequest> {
    // Only a node that has always been alone is checked. A known origin shows that this log has had
    // a second voter, or comes from a rebuild.
    if !shared.is_only_voter() || shared.voter_state.lock().origin().is_known() {
        return Ok(());
    }
    let first = scan::oldest_batch(shared.disk, &shared.dir).filter(|it| it.base_offset == 0);
    let age_ms = first.map(|it| clock::wall_ms().saturating_sub(it.max_timestamp));
    match age_ms.and_then(|age_ms| reaction_to(append, &shared.settings, age_ms)) {
        None => return Ok(()),
        Some(Reaction::Report) => {
            shared
                .rival_leader
                .get_or_init(|| NodeId(append.vote.leader));
            return Err(RejectedRequest::SecondCluster);
        }
        Some(Reaction::Stop) => {}
    }
    let cluster: String = append.cluster_id.escape_debug().take(64).collect();
    let leader = format!("controller {} of the cluster {cluster}", append.vote.leader);
    let path = shared.dir.join(FILE);
    let write = || shared.disk.write_atomically(&path, leader.as_bytes());
    if let Err(cause) = with_reserve(&path, write) {
        error!(path = %path.display(), %cause, "cannot write the file that prevents the next start");
    }
    shared.report_fault(Fault::SecondCluster { leader, path });
    Err(RejectedRequest::SecondCluster)
}

/// Refuses the metadata log in `dir` if it belongs to a second cluster.
pub(crate) fn check_directory(disk: Disk, dir: &Path) -> Result<(), Fault> {
    let path = dir.join(FILE);
    if !disk.exists(&path) {
        return Ok(());
    }
    let leader = String::from_utf8_lossy(&disk.read(&path).unwrap_or_default()).into_owned();
    Err(Fault::SecondCluster { leader, path })
}

/// How this node, whose log is `age_ms` old, reacts to an append; `None` if that proves nothing.
fn reaction_to(
    append: &AppendBatchesRequest,
    settings: &Settings,
    age_ms: i64,
) -> Option<Reaction> {
    let reaction = if age_ms < YOUNG_MS {
        Reaction::Stop
    } else {
        Reaction::Report
    };
    is_missing_voter(settings, age_ms, append).then_some(reaction)
}

/// Whether a node whose log is `age_ms` old stands in the place of the voter that a leader misses.
fn is_missing_voter(settings: &Settings, age_ms: i64, append: &AppendBatchesRequest) -> bool {
    let header = &append.header;
    let missing = &append.missing_voter;
    let own = settings.node_id.0;
    let leader = append.vote.leader;
    let directories = [header.recorded_directory, header.receiver_directory];
    header.receiver == own
        && leader != own
        && [own, leader].iter().all(|id| header.voters.contains(id))
        && (append.cluster_id == settings.cluster_id || settings.has_invented_cluster_id)
        && !directories.contains(&settings.directory_id.0)
        && has_listener_of(settings, missing)
        && (0..missing.silence_ms).contains(&age_ms)
}

/// Whether the missing voter had registered one of this node's listeners.
///
/// A listener without a configured host is registered with the name of the machine, which changes
/// with each new container. Its host is therefore not compared if the leader has used an address
/// that this node's own options contain.
fn has_listener_of(settings: &Settings, missing: &MissingVoter) -> bool {
    let configured = settings.voter_addresses.get(&settings.node_id);
    let is_used = |it: &HostAndPort| it.host == missing.host && it.port == missing.port;
    let mut configured = configured.into_iter().chain(&settings.bootstrap_servers);
    let is_at_configured_address = configured.any(is_used);
    settings.endpoints.iter().any(|own| {
        let has_any_host =
            is_at_configured_address && settings.listeners_without_host.contains(&own.name);
        missing.listeners.iter().any(|it| {
            (&it.name, it.port) == (&own.name, own.port)
                && (has_any_host || it.host.eq_ignore_ascii_case(&own.host))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::wire::{RequestHeader, VoteState};
    use crate::testkit::{batches, open_shared, write_segment};
    use barnabas_base::{DirectoryId, Uuid};
    use barnabas_os::testkit::TempDir;

    const AGE_MS: i64 = 1000;

    fn at(host: &str) -> Vec<VoterEndpoint> {
        let name = "CONTROLLER".to_owned();
        let host = host.to_owned();
        let port = 9093;
        vec![VoterEndpoint { name, host, port }]
    }

    fn node() -> Settings {
        Settings {
            cluster_id: "ours".to_owned(),
            endpoints: at("host1"),
            ..Settings::single_voter(NodeId(1), DirectoryId(Uuid::ONE), "unused".into())
        }
    }

    fn append() -> AppendBatchesRequest {
        AppendBatchesRequest {
            cluster_id: "ours".to_owned(),
            vote: VoteState {
                leader: 2,
                ..VoteState::in_epoch(3)
            },
            header: RequestHeader {
                receiver: 1,
                voters: vec![1, 2, 3],
                ..RequestHeader::default()
            },
            missing_voter: MissingVoter {
                silence_ms: AGE_MS + 1,
                listeners: at("host1"),
                host: "host1".to_owned(),
                port: 9093,
            },
            ..AppendBatchesRequest::default()
        }
    }

    #[test]
    fn each_part_of_the_proof_is_needed() {
        assert!(is_missing_voter(&node(), AGE_MS, &append()));
        let flaws: [fn(&mut AppendBatchesRequest); 10] = [
            |it| it.cluster_id = "theirs".to_owned(),
            |it| it.header.receiver = 3,
            |it| it.header.voters = vec![2, 3],
            |it| it.vote.leader = 4,
            |it| it.vote.leader = 1,
            |it| it.header.recorded_directory = Uuid::ONE,
            |it| it.missing_voter.listeners.clear(),
            |it| it.missing_voter.listeners = at("elsewhere"),
            |it| it.missing_voter.silence_ms = AGE_MS,
            |it| it.missing_voter = MissingVoter::default(),
        ];
        for (number, flaw) in flaws.into_iter().enumerate() {
            let mut request = append();
            flaw(&mut request);
            assert!(!is_missing_voter(&node(), AGE_MS, &request), "{number}");
        }
    }

    #[test]
    fn no_request_stops_a_cluster_after_its_first_day() {
        let mut request = append();
        request.missing_voter.silence_ms = i64::MAX;
        let reactions = [YOUNG_MS - 1, YOUNG_MS].map(|age| reaction_to(&request, &node(), age));
        assert_eq!(reactions, [Some(Reaction::Stop), Some(Reaction::Report)]);
    }

    #[test]
    fn an_old_second_cluster_reports_the_leader_but_runs_on_and_can_start_again() {
        let dir = TempDir::new();
        // The batch is from 1970.
        write_segment(dir.path(), 0, &batches(0, &[1]));
        let shared = open_shared(&Settings {
            dir: dir.path().to_owned(),
            ..node()
        });
        let mut request = append();
        check_append(&shared, &request).unwrap();
        assert_eq!(shared.rival_leader.get(), None);

        request.missing_voter.silence_ms = i64::MAX;
        let refusal = check_append(&shared, &request);
        assert!(matches!(refusal, Err(RejectedRequest::SecondCluster)));
        assert_eq!(shared.rival_leader.get(), Some(&NodeId(2)));
        assert!(shared.fault.borrow().is_none());
        check_directory(Disk, &shared.dir).unwrap();
    }

    #[test]
    fn a_cluster_id_that_the_node_has_made_up_does_not_count() {
        let mut node = node();
        node.cluster_id = "random".to_owned();
        node.has_invented_cluster_id = true;
        assert!(is_missing_voter(&node, AGE_MS, &append()));
    }

    #[test]
    fn a_listener_without_a_host_is_recognized_by_the_configured_address() {
        let mut node = node();
        node.endpoints = at("new-container");
        node.listeners_without_host = vec!["CONTROLLER".to_owned()];
        assert!(!is_missing_voter(&node, AGE_MS, &append()));
        let host = "host1".to_owned();
        let port = 9093;
        node.bootstrap_servers = vec![HostAndPort { host, port }];
        assert!(is_missing_voter(&node, AGE_MS, &append()));
    }
}
