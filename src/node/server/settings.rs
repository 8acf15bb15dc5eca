//! Derives the settings of the quorum and of the controller from the options.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::authentication::NodeSasl;
use super::dirs::OpenedDirectories;
use super::option_rules::OptionRules;
use super::parts::NodeParts;
use super::preflight::StartPlan;
use barnabas_authentication::tls::outgoing::OutgoingTls;
use barnabas_authentication::tls::{NodeHosts, TlsListeners};
use barnabas_base::NodeId;
use barnabas_client::{HostAndPort, NodeConnector, TlsSource};
use barnabas_config::options::Options;
use barnabas_config::{BrokerConfig, SecurityProtocol};
use barnabas_os::{memory, random};
use barnabas_quorum::QuorumView;
use barnabas_security::token;

/// The least time for which the machine of another node may be silent. With a short session timeout,
/// a few lost packets would otherwise end a connection.
const SILENCE_MAX_MIN: Duration = Duration::from_secs(10);

/// The settings of the quorum.
pub(super) fn quorum_settings(
    options: &Arc<Options>,
    tls: &TlsListeners,
    sasl: &NodeSasl,
    opened: &OpenedDirectories,
    plan: &StartPlan,
) -> barnabas_quorum::Settings {
    let config = options.startup_config();
    let me = NodeId(config.node_id);
    let address = |host: &str, port| HostAndPort {
        host: host.to_owned(),
        port,
    };
    let mut voters: Vec<NodeId> = config.voters.iter().map(|voter| NodeId(voter.id)).collect();
    if voters.is_empty() && plan.membership.is_only_voter() {
        voters.push(me);
    }
    let time = |ms: i32| duration_from_ms(ms.max(1).into());
    barnabas_quorum::Settings {
        cluster_id: plan.identity.cluster_id.clone(),
        has_invented_cluster_id: plan.bootstrap_records.is_none()
            && config.given_cluster_id().is_none(),
        voters,
        voter_addresses: config
            .voters
            .iter()
            .map(|it| (NodeId(it.id), address(&it.host, it.port)))
            .collect(),
        bootstrap_servers: config
            .bootstrap_controllers()
            .map(|(host, port)| address(host, port))
            .collect(),
        is_controller: config.roles.controller,
        listeners_without_host: config
            .endpoints
            .advertised_controllers
            .iter()
            .filter(|it| it.is_wildcard())
            .map(|it| it.listener.clone())
            .collect(),
        was_formatted: plan.bootstrap_records.is_some(),
        connector: connector(options, tls, sasl, controller_listener(config)),
        segment_bytes: u64::try_from(config.metadata_log_segment_bytes).unwrap_or(1 << 30),
        bytes_between_snapshots: u64::try_from(
            config.metadata_log_max_record_bytes_between_snapshots,
        )
        .unwrap_or(20 << 20),
        snapshot_interval: duration_from_ms(config.metadata_log_max_snapshot_interval_ms),
        retention: barnabas_quorum::Retention {
            bytes: u64::try_from(config.metadata_max_retention_bytes).ok(),
            age_ms: Some(config.metadata_max_retention_ms).filter(|ms| *ms >= 0),
        },
        fetch_bytes_max: config.controller_quorum_fetch_max_bytes,
        snapshot_fetch_bytes_max: config.controller_quorum_fetch_snapshot_max_bytes,
        timeouts: barnabas_quorum::Timeouts {
            fetch: time(config.controller_quorum_fetch_timeout_ms),
            election: time(config.controller_quorum_election_timeout_ms),
            election_backoff_max: time(config.controller_quorum_election_backoff_max_ms),
            request: time(config.controller_quorum_request_timeout_ms),
            retry_backoff: time(config.controller_quorum_retry_backoff_ms),
        },
        ..barnabas_quorum::Settings::single_voter(me, opened.metadata_id, plan.metadata_dir.clone())
    }
}

/// The name of the listener through which nodes reach the controllers.
pub(super) fn controller_listener(config: &BrokerConfig) -> &str {
    config
        .endpoints
        .controller_names
        .first()
        .map_or("CONTROLLER", String::as_str)
}

/// Connects to the listener with this name on other nodes.
pub(super) fn connector(
    options: &Arc<Options>,
    tls: &TlsListeners,
    sasl: &NodeSasl,
    listener: &str,
) -> NodeConnector {
    let protocol = options.startup_config().endpoints.protocol(listener);
    connector_with(
        options,
        tls,
        listener,
        protocol.is_some_and(SecurityProtocol::uses_tls),
    )
    .with_login(sasl.login(listener))
}

/// Creates a connector that does not log in, for a listener whose security protocol need not be in
/// this node's options.
pub(super) fn connector_with(
    options: &Arc<Options>,
    tls: &TlsListeners,
    listener: &str,
    uses_tls: bool,
) -> NodeConnector {
    let tls = uses_tls.then(|| -> TlsSource {
        let tls = OutgoingTls::new(options.clone(), tls, listener);
        Arc::new(move || tls.client_config().map_err(io::Error::other))
    });
    // If a machine gets another address, no packet ends its connections, and their requests would
    // wait 30 s for a response. The kernel ends them sooner, and new ones look up the name again.
    let session_timeout_ms = options.startup_config().broker_session_timeout_ms;
    let silence_max = duration_from_ms(session_timeout_ms.into()).max(SILENCE_MAX_MIN);
    NodeConnector::new(listener, tls).with_silence_max(silence_max)
}

/// The settings of the controller.
pub(super) fn controller_settings(
    node: &NodeParts,
) -> barnabas_controller::state::ControllerSettings {
    let config = node.options.startup_config();
    let balance_interval_ms = config
        .leader_imbalance_check_interval_seconds
        .saturating_mul(1000);
    barnabas_controller::state::ControllerSettings {
        node_id: node.id,
        incarnation_id: node.incarnation_id,
        cluster_id: node.cluster_id.clone(),
        started_as_only_voter: node.quorum.is_only_voter(),
        session_timeout: duration_from_ms(config.broker_session_timeout_ms.into()),
        detects_exits: config.broker_exit_detection_enable,
        num_partitions: config.num_partitions,
        default_replication_factor: config.default_replication_factor.try_into().unwrap_or(1),
        min_insync_replicas: config.min_insync_replicas,
        unclean_leader_election: config.unclean_leader_election_enable,
        balance_interval: config
            .auto_leader_rebalance_enable
            .then(|| duration_from_ms(balance_interval_ms)),
        unclean_election_interval: duration_from_ms(config.unclean_leader_election_interval_ms),
        comparison_timeout: duration_from_ms(config.unclean_recovery_timeout_ms.into()),
        tokens: barnabas_controller::state::TokenSettings {
            secret: token::secret(config).map(|secret| secret.reveal().to_owned()),
            max_lifetime_ms: config.delegation_token_max_lifetime_ms,
            memory_bytes_max: config
                .delegation_token_memory_max_bytes
                .try_into()
                .unwrap_or(usize::MAX),
            expiry_time_ms: config.delegation_token_expiry_time_ms,
            expiry_check_interval: duration_from_ms(
                config.delegation_token_expiry_check_interval_ms,
            ),
        },
        node_bytes: memory::of_node(config.node_memory_bytes),
        config_rules: Box::new(OptionRules {
            options: node.options.clone(),
        }),
        random_uuid: Box::new(random::random_uuid),
        random_below: Box::new(random::random_below),
    }
}

/// A duration from an option in milliseconds; negative values become zero.
pub(super) fn duration_from_ms(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// The hosts of all listeners that brokers and controllers have registered.
pub(super) fn node_hosts(quorum: &QuorumView) -> NodeHosts {
    let metadata = quorum.image();
    Arc::new(move || {
        let image = metadata.borrow().image.clone();
        let brokers = image.brokers.sorted().into_iter();
        let controllers = image.controllers.sorted().into_iter();
        let endpoints = brokers.flat_map(|it| &it.endpoints);
        let endpoints = endpoints.chain(controllers.flat_map(|it| &it.endpoints));
        endpoints.map(|it| it.host.clone()).collect()
    })
}
