//! Decides whether a node is alone or a member of a cluster, from its options and from the voters
//! in its metadata log. A node does not start if the two contradict each other: with other voters
//! than its peers it could elect a second leader. Voters are compared by id, so addresses may change.
//! From kraft.version 1 on the log decides alone, and the options only have to lead to a controller.

use thiserror::Error;

use barnabas_base::NodeId;
use barnabas_base::logging::warn;
use barnabas_client::is_loopback;
use barnabas_config::spelling::Misspelling;
use barnabas_config::{BrokerConfig, Endpoint, Membership, Voter};
use barnabas_os::container;
use barnabas_quorum::{NAMES_ONLY_ITSELF, StoredVoters, VoterIds};

const LOGGER: &str = "barnabas::server::membership";

/// The options that decide which voters a node has.
const QUORUM_OPTIONS: &[&str] = &[
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "process.roles",
];

/// Kafka's message for a node without voters.
const NO_VOTERS: &str = "If using process.roles, either controller.quorum.bootstrap.servers must \
    contain the set of bootstrap controllers or controller.quorum.voters must contain a parseable \
    set of controllers.";

/// Why the options of a node do not fit its metadata log.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum Fault {
    #[error(
        "{NO_VOTERS} Neither is set{}. Without them this node would form a cluster of its own. \
         Set controller.quorum.voters to all controllers of the cluster; a single node names only \
         itself.",
        likely_cause(.0)
    )]
    NoVoters(Option<Misspelling>),
    #[error(
        "this controller is not among the voters, and controller.quorum.bootstrap.servers leads to \
         no quorum that it could join: set controller.quorum.voters, or format all controllers with \
         --initial-controllers (a single one with --standalone){}",
        likely_cause(.0)
    )]
    NotFormattedAsVoter(Option<Misspelling>),
    #[error(
        "this node has been the only voter, but controller.quorum.bootstrap.servers names several \
         controllers{}. To grow its quorum, name only this node until kraft.version is 1. To join \
         another cluster, start with an empty directory.",
        likely_cause(.0)
    )]
    SingleVoterAmongOthers(Option<Misspelling>),
    #[error(
        "the metadata log of this node belongs to a cluster with the voters {}, but \
         controller.quorum.voters is not set{}. On its own this node would split the cluster. \
         Restore that option or controller.quorum.bootstrap.servers, and process.roles.",
        list(.0), likely_cause(.1)
    )]
    LostVoters(VoterIds, Option<Misspelling>),
    #[error(
        "this node has been a member of a cluster, but controller.quorum.voters is not set{}. \
         Restore the option. If the cluster was divided, `barnabas quorum` shows and rebuilds it.",
        likely_cause(.0)
    )]
    FormerMember(Option<Misspelling>),
    #[error(
        "the metadata log of this node belongs to a cluster with the voters {}, but \
         controller.quorum.voters names {}. Restore the option: voters change with \
         `metadata-quorum add-controller` and `remove-controller`, from kraft.version 1 on. If the other voters are lost for good, `barnabas quorum` rebuilds the quorum.",
        list(.stored), list(.configured)
    )]
    OtherVoters {
        stored: VoterIds,
        configured: VoterIds,
    },
    #[error(
        "the metadata log of this node belongs to a cluster with the voters {}, and node {node} is \
         not among them, but process.roles makes it a controller{}. Restore process.roles=broker. \
         To become a voter, it needs a controller listener and other controllers in \
         controller.quorum.bootstrap.servers, and no controller.quorum.voters.",
        list(.stored), likely_cause(.cause)
    )]
    BrokerAsVoter {
        node: NodeId,
        stored: VoterIds,
        cause: Option<Misspelling>,
    },
    #[error(
        "node {node} is one of the voters {} of its metadata log, but process.roles lacks the role \
         controller. Restore process.roles, and remove the voter with `metadata-quorum \
         remove-controller` first. If it was removed while it was down, or the quorum was rebuilt \
         without it, move __cluster_metadata-0 out of its data directory.",
        list(.stored)
    )]
    VoterAsBroker { node: NodeId, stored: VoterIds },
    #[error(
        "this controller was an observer of a quorum, but its options no longer lead to one{}. \
         Restore controller.quorum.bootstrap.servers. To use controller.quorum.voters instead, \
         move __cluster_metadata-0 out of its data directory.",
        likely_cause(.0)
    )]
    FormerObserver(Option<Misspelling>),
    #[error(
        "listeners has the address that controller.quorum.voters gives voter {other}, and not that \
         of this node with node.id={node}. Correct listeners or node.id."
    )]
    OtherAddress { node: i32, other: i32 },
    #[error(
        "zookeeper.connect is set and {sign}, but ZooKeeper is not used: each broker would form a \
         cluster of its own. {remedy}"
    )]
    ZooKeeperCluster { sign: String, remedy: String },
    #[error(
        "KAFKA_INITIAL_CONTROLLERS names {0} voters, but is not used: this node would form a \
         cluster of its own. Set controller.quorum.voters, or format all controllers with \
         --initial-controllers."
    )]
    InitialControllers(usize),
}

/// The voters that `quorum-state` has at an ordinary start with these options, if that is known.
pub(super) fn expected_voters(config: &BrokerConfig) -> Option<VoterIds> {
    let configured = configured_voters(config);
    if !configured.is_empty() {
        return Some(configured);
    }
    let is_unreachable = config.endpoints.controller_names.is_empty();
    is_unreachable.then(|| [NodeId(config.node_id)].into())
}

/// How a metadata directory was used before, according to the files beside its log.
#[derive(Clone, Copy, Default)]
pub(super) struct DirectoryMarks {
    /// Whether `format` has prepared the directory.
    pub(super) was_formatted: bool,
    /// Whether its log was last written by one of several controllers.
    pub(super) was_controller: bool,
}

/// Decides whether a node is alone, the only controller, or a member of a cluster. `stored` are the
/// voters in its metadata directory. Fails if the options contradict them.
pub(super) fn decide(
    config: &BrokerConfig,
    stored: &StoredVoters,
    marks: DirectoryMarks,
) -> Result<Membership, Fault> {
    if !config.roles.controller {
        check_broker(config, stored)?;
        return Ok(Membership::Member);
    }
    check_own_address(config)?;
    if is_observer(config, stored, marks) {
        return Ok(Membership::Member);
    }
    let voters = match stored {
        StoredVoters::EmptyLog => first_voters(config, marks.was_formatted)?,
        StoredVoters::Observed => {
            return Err(Fault::FormerObserver(misspelling(config)));
        }
        StoredVoters::Recorded(voters) => {
            check_is_voter(config, voters)?;
            if config.voters.is_empty() && config.controller_quorum_bootstrap_servers.is_empty() {
                check_same_voters(config, voters)?;
            }
            warn_of_outdated_list(config, voters);
            voters.clone()
        }
        StoredVoters::Configured {
            voters,
            of_leader,
            had_others,
        } => {
            check_is_voter(config, voters)?;
            let configured = configured_voters(config);
            // The only voter has every committed record, so it can share the log with new voters.
            let is_growing = voters.len() == 1 && !configured.is_empty();
            if !is_growing && of_leader.as_ref() != Some(&configured) {
                check_same_voters(config, voters)?;
            }
            if configured.is_empty() && *had_others {
                return Err(Fault::FormerMember(misspelling(config)));
            }
            if configured.is_empty() && config.controller_quorum_bootstrap_servers.len() > 1 {
                return Err(Fault::SingleVoterAmongOthers(misspelling(config)));
            }
            effective_voters(config)
        }
        StoredVoters::Registered(controllers) => {
            check_is_voter(config, controllers)?;
            // A voter that has never run has not registered.
            if !controllers.is_subset(&effective_voters(config)) {
                check_same_voters(config, controllers)?;
            }
            effective_voters(config)
        }
    };
    Ok(match (voters.len(), config.roles.broker) {
        (1, true) => Membership::Alone,
        (1, false) => Membership::OnlyController,
        _ => Membership::Member,
    })
}

/// The membership that the options suggest. Only the directories can prove it.
pub(super) fn presume(config: &BrokerConfig) -> Membership {
    let controllers = config
        .voters
        .len()
        .max(config.bootstrap_controllers().count());
    match (
        config.roles.controller && controllers <= 1,
        config.roles.broker,
    ) {
        (true, true) => Membership::Alone,
        (true, false) => Membership::OnlyController,
        (false, _) => Membership::Member,
    }
}

/// Whether a controller starts as an observer: it is not a voter, and has what it needs to follow a
/// quorum and to be added to it.
fn is_observer(config: &BrokerConfig, stored: &StoredVoters, marks: DirectoryMarks) -> bool {
    let node = NodeId(config.node_id);
    let mut servers = config.bootstrap_controllers();
    let is_found_by_servers = config.voters.is_empty()
        && servers.any(|server| !is_own_controller(config, server))
        && misspelling(config).is_none();
    !config.endpoints.controllers.is_empty()
        && match stored {
            StoredVoters::EmptyLog => is_found_by_servers && config.initial_controller_count() < 2,
            StoredVoters::Observed => is_found_by_servers,
            // A controller keeps its log, which has the addresses of the voters. A broker begins
            // again with an empty one, and must not then take itself for the only voter.
            StoredVoters::Recorded(voters) => {
                (marks.was_controller || is_found_by_servers) && !voters.contains(&node)
            }
            StoredVoters::Configured { voters, .. } | StoredVoters::Registered(voters) => {
                is_found_by_servers && !voters.contains(&node)
            }
        }
}

/// Warns if the options name other controllers than the voters `recorded` in the metadata log.
fn warn_of_outdated_list(config: &BrokerConfig, recorded: &VoterIds) {
    let configured = configured_voters(config);
    let mut servers = config.bootstrap_controllers();
    let names_others = configured.len() > 1 || servers.any(|it| !is_own_controller(config, it));
    if recorded.len() > 1 && !names_others {
        warn!("{NAMES_ONLY_ITSELF}");
    } else if !configured.is_empty() && configured != *recorded {
        warn!(
            "controller.quorum.voters names {}, but the voters are those of the metadata log, {}; \
             replace the option by controller.quorum.bootstrap.servers",
            list(&configured),
            list(recorded)
        );
    }
}

/// Checks the options of a node that is only a broker against the stored voters. A broker uses
/// `controller.quorum.voters` only to find the controllers, and must follow a quorum that has grown
/// or was rebuilt. So one voter in common is enough. With kraft.version 1, where all voters can
/// have changed, none is needed.
fn check_broker(config: &BrokerConfig, stored: &StoredVoters) -> Result<(), Fault> {
    let is_static = matches!(stored, StoredVoters::Configured { .. });
    let (StoredVoters::Recorded(stored) | StoredVoters::Configured { voters: stored, .. }) = stored
    else {
        return Ok(());
    };
    let node = NodeId(config.node_id);
    let configured = configured_voters(config);
    let stored = stored.clone();
    if stored.contains(&node) {
        return Err(Fault::VoterAsBroker { node, stored });
    }
    if is_static && !configured.is_empty() && configured.is_disjoint(&stored) {
        return Err(Fault::OtherVoters { stored, configured });
    }
    Ok(())
}

/// The voters of a controller whose log is empty. Without a list it is the only voter, unless one of
/// its options suggests that there are other nodes.
fn first_voters(config: &BrokerConfig, was_formatted: bool) -> Result<VoterIds, Fault> {
    if !config.voters.is_empty() {
        return Ok(configured_voters(config));
    }
    if let count @ 2.. = config.initial_controller_count() {
        return Err(Fault::InitialControllers(count));
    }
    // A misspelled option may have been meant to name the other voters.
    let misspelled = misspelling(config);
    let servers: Vec<(&str, u16)> = config.bootstrap_controllers().collect();
    if servers.is_empty() {
        let expects_voters =
            !config.endpoints.controller_names.is_empty() && !config.is_single_node_of_bitnami();
        if expects_voters || misspelled.is_some() {
            return Err(Fault::NoVoters(misspelled));
        }
    } else {
        // Kafka's default file names the node itself. `format` has chosen the voters, if any.
        let names_only_itself = matches!(servers[..], [only] if is_own_controller(config, only));
        if !names_only_itself || was_formatted || misspelled.is_some() {
            return Err(Fault::NotFormattedAsVoter(misspelled));
        }
    }
    match config.sign_of_zookeeper_cluster() {
        Some(sign) => Err(Fault::ZooKeeperCluster {
            sign,
            remedy: config.replacement_of_zookeeper(container::is_container()),
        }),
        None => Ok(effective_voters(config)),
    }
}

/// Whether the options show that an address leads to a controller listener of this node.
fn is_own_controller(config: &BrokerConfig, (host, port): (&str, u16)) -> bool {
    let endpoints = &config.endpoints;
    let has_host = |it: &Endpoint| it.host.eq_ignore_ascii_case(host);
    let is_own_host = is_loopback(host) || endpoints.advertised.iter().any(has_host);
    let mut own = endpoints
        .controllers
        .iter()
        .chain(&endpoints.advertised_controllers);
    own.any(|it| {
        let is_alias =
            is_loopback(host) && is_loopback(&it.host) && [host, &it.host].contains(&"localhost");
        it.port == port && (has_host(it) || is_alias || (it.is_wildcard() && is_own_host))
    })
}

/// Refuses a controller that listens in the place of another voter. Its own entry may differ from
/// its listeners, as behind a proxy.
fn check_own_address(config: &BrokerConfig) -> Result<(), Fault> {
    let listeners = &config.endpoints.controllers;
    let is_here = |voter: &&Voter| {
        let mut own = listeners.iter().filter(|it| !it.is_wildcard());
        own.any(|it| it.host == voter.host && it.port == voter.port)
    };
    let here = config.voters.iter().filter(is_here);
    let here: Vec<i32> = here.map(|voter| voter.id).collect();
    let node = config.node_id;
    match here.first() {
        Some(&other) if !here.contains(&node) => Err(Fault::OtherAddress { node, other }),
        Some(_) | None => Ok(()),
    }
}

fn check_is_voter(config: &BrokerConfig, stored: &VoterIds) -> Result<(), Fault> {
    let node = NodeId(config.node_id);
    if stored.contains(&node) {
        return Ok(());
    }
    Err(Fault::BrokerAsVoter {
        node,
        stored: stored.clone(),
        cause: misspelling(config),
    })
}

/// Fails unless the options give exactly the `stored` voters.
fn check_same_voters(config: &BrokerConfig, stored: &VoterIds) -> Result<(), Fault> {
    let stored = stored.clone();
    let configured = effective_voters(config);
    match (stored == configured, config.voters.is_empty()) {
        (true, _) => Ok(()),
        (false, true) => Err(Fault::LostVoters(stored, misspelling(config))),
        (false, false) => Err(Fault::OtherVoters { stored, configured }),
    }
}

fn configured_voters(config: &BrokerConfig) -> VoterIds {
    config.voters.iter().map(|voter| NodeId(voter.id)).collect()
}

/// The voters of a controller's options: those of its list, or else only itself.
fn effective_voters(config: &BrokerConfig) -> VoterIds {
    let mut voters = configured_voters(config);
    voters.insert(NodeId(config.node_id));
    voters
}

/// An unknown option that was probably meant to be one of `QUORUM_OPTIONS`.
fn misspelling(config: &BrokerConfig) -> Option<Misspelling> {
    config.find_misspelling(QUORUM_OPTIONS)
}

/// The part of a message that names a misspelled option, if there is one.
pub(super) fn likely_cause(misspelling: &Option<Misspelling>) -> String {
    let cause = misspelling.as_ref().map(|it| format!(" ({it})"));
    cause.unwrap_or_default()
}

fn list(voters: &VoterIds) -> String {
    let ids: Vec<String> = voters.iter().map(ToString::to_string).collect();
    format!("[{}]", ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Membership::{Alone, Member};
    use StoredVoters::{EmptyLog, Observed, Recorded, Registered};
    use barnabas_config::properties::parse_pairs;

    const LISTENS: &str = "controller.listener.names=C listeners=PLAINTEXT://a:1,C://a:2";
    const BROKER: &str = "process.roles=broker controller.listener.names=C node.id=4";
    const THREE: &str = "controller.quorum.voters=1@a:2,2@b:2,3@c:2";
    const ONE: &str = "controller.quorum.voters=1@a:2";
    const SERVERS: &str = "controller.quorum.bootstrap.servers=a:2,b:2";
    const OWN_SERVER: &str = "controller.quorum.bootstrap.servers=a:2";

    fn ids(ids: &[i32]) -> VoterIds {
        ids.iter().copied().map(NodeId).collect()
    }

    fn ran_with(voters: &[i32]) -> StoredVoters {
        StoredVoters::Configured {
            voters: ids(voters),
            of_leader: None,
            had_others: false,
        }
    }

    fn start(options: &[&str], stored: &StoredVoters) -> Result<Membership, Fault> {
        let pairs = parse_pairs(&options.join(" ").replace(' ', "\n"));
        let (config, _) = BrokerConfig::from_properties(&pairs).unwrap();
        decide(&config, stored, DirectoryMarks::default())
    }

    #[track_caller]
    fn assert_refused(options: &[&str], stored: &StoredVoters, words: &str) {
        let message = start(options, stored).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
    }

    #[test]
    fn single_nodes_are_alone() {
        for options in [&[][..], &[LISTENS, ONE], &[LISTENS, OWN_SERVER]] {
            for stored in [EmptyLog, ran_with(&[1]), Recorded(ids(&[1]))] {
                assert_eq!(start(options, &stored), Ok(Alone), "{options:?}");
            }
        }
        assert_eq!(start(&[LISTENS], &ran_with(&[1])), Ok(Alone));
        assert_eq!(start(&["zookeeper.connect=z"], &EmptyLog), Ok(Alone));
    }

    #[test]
    fn signs_of_other_nodes_prevent_an_implied_voter_at_the_first_start() {
        assert_refused(&[LISTENS], &EmptyLog, NO_VOTERS);
        let misspelled = "controller.quorum.voter=1@a:2,2@b:2";
        assert_refused(&[misspelled], &EmptyLog, "voter resembles");
        let zookeeper = "zookeeper.connect=z default.replication.factor=3";
        assert_refused(&[zookeeper], &EmptyLog, "ZooKeeper is not used");
    }

    #[test]
    fn a_voter_keeps_its_voters() {
        let all = ids(&[1, 2, 3]);
        for stored in [ran_with(&[1, 2, 3]), Recorded(all.clone()), Registered(all)] {
            assert_eq!(start(&[LISTENS, THREE], &stored), Ok(Member));
            assert_refused(
                &[],
                &stored,
                "[1, 2, 3], but controller.quorum.voters is not",
            );
            assert_refused(&[LISTENS], &stored, "is not set");
        }
        let stored = ran_with(&[1, 2, 3]);
        assert_refused(&[LISTENS, ONE], &stored, "names [1]");
        assert_refused(&[LISTENS, OWN_SERVER], &stored, "is not set");
        let others = "node.id=1 controller.quorum.voters=2@b:2,3@c:2";
        assert_refused(&[BROKER, others], &stored, "lacks the role controller");
        let recorded = Recorded(ids(&[1, 2, 3]));
        assert_eq!(start(&[LISTENS, OWN_SERVER], &recorded), Ok(Member));
    }

    #[test]
    fn only_a_single_configured_voter_may_grow() {
        assert_eq!(start(&[LISTENS, THREE], &ran_with(&[1])), Ok(Member));
        assert_refused(&[LISTENS, THREE], &ran_with(&[1, 2]), "names [1, 2, 3]");
        assert_refused(&[LISTENS, SERVERS], &ran_with(&[1]), "until kraft.version");
    }

    #[test]
    fn recorded_voters_take_precedence_over_an_outdated_list() {
        assert_eq!(start(&[LISTENS, ONE], &Recorded(ids(&[1, 2]))), Ok(Member));
        assert_eq!(
            start(&[LISTENS, THREE], &Recorded(ids(&[1, 2]))),
            Ok(Member)
        );
        assert_eq!(start(&[BROKER, ONE], &Recorded(ids(&[2, 3]))), Ok(Member));
    }

    #[test]
    fn a_controller_that_is_no_voter_observes_the_quorum_of_its_servers() {
        for stored in [EmptyLog, Observed, ran_with(&[2]), Recorded(ids(&[2]))] {
            assert_eq!(start(&[LISTENS, SERVERS], &stored), Ok(Member));
        }
        assert_refused(&[LISTENS, OWN_SERVER], &Observed, "was an observer");
        for options in [&[][..], &[LISTENS, ONE], &[LISTENS, OWN_SERVER]] {
            assert_refused(
                options,
                &Recorded(ids(&[2])),
                "Restore process.roles=broker",
            );
        }
    }

    #[test]
    fn a_voter_that_joined_with_a_wrong_list_may_take_that_of_its_leader() {
        let stored = StoredVoters::Configured {
            voters: ids(&[1, 2, 3, 4]),
            of_leader: Some(ids(&[1, 2, 3])),
            had_others: false,
        };
        assert_eq!(start(&[LISTENS, THREE], &stored), Ok(Member));
    }

    #[test]
    fn a_former_member_must_name_itself_as_the_only_voter() {
        let stored = StoredVoters::Configured {
            voters: ids(&[1]),
            of_leader: None,
            had_others: true,
        };
        assert_refused(&[LISTENS], &stored, "has been a member");
        assert_eq!(start(&[LISTENS, ONE], &stored), Ok(Alone));
    }

    #[test]
    fn a_broker_follows_its_quorum_and_becomes_no_voter_by_mistake() {
        assert_eq!(start(&[BROKER, THREE], &ran_with(&[1])), Ok(Member));
        assert_refused(&[BROKER, ONE], &ran_with(&[2, 3]), "names [1]");
        for stored in [ran_with(&[1]), Registered(ids(&[1])), Registered(ids(&[]))] {
            assert_refused(&["node.id=4"], &stored, "Restore process.roles=broker");
        }
    }
}
