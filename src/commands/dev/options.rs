//! The options of each node: defaults that suit tests, then those of the user, then those that make
//! the nodes a cluster.
//!
//! A single node is broker and controller. Several brokers get a controller of their own, which no
//! test stops: any number of them can then fail, and a failover waits for no election.

use std::collections::BTreeMap;
use std::path::Path;

use super::data_dir::DataLocation;
use super::ports::Ports;
use barnabas_admin::declared::file;
use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_config::authorizer::{self, STANDARD_AUTHORIZER};
use barnabas_config::listeners::HttpAddress;
use barnabas_config::origin::{Origin, Setting};

/// The listener for clients. The nodes use others among each other.
pub(super) const CLIENT_LISTENER: &str = "CLIENT";

/// The intervals that delay a rebalance, with their defaults here in milliseconds.
const SHORT_INTERVALS: [(&str, u32); 2] = [("heartbeat", 200), ("assignment", 0)];

/// The options that the user cannot set, each group with the advice for its error message.
const FIXED_OPTIONS: [(&[&str], &str); 7] = [
    (&["node.id", "broker.id"], "use --nodes and --first-node-id"),
    (
        &[
            "process.roles",
            "controller.quorum.voters",
            "controller.quorum.bootstrap.servers",
        ],
        "use --nodes",
    ),
    (
        &["log.dirs", "log.dir", "metadata.log.dir"],
        "use --data-dir",
    ),
    (
        &[
            "listeners",
            "controller.listener.names",
            "inter.broker.listener.name",
            "security.inter.broker.protocol",
        ],
        "use --host and --port; the listener for clients has the name CLIENT",
    ),
    (&["advertised.listeners"], "use --advertised-host"),
    (
        &[
            "schema.registry.address",
            "schema.registry.anonymous.address",
        ],
        "use --registry",
    ),
    (
        &["console.address"],
        "the console is at the address of --http",
    ),
];

/// Derives the options of the nodes from their ports and directories.
pub(crate) struct NodeOptions<'a> {
    pub(crate) ports: &'a Ports,
    pub(crate) location: &'a DataLocation,
}

impl NodeOptions<'_> {
    /// Turns the settings of the user into those of the first broker.
    pub(crate) fn complete(&self, settings: &mut Vec<Setting>) -> Result<(), String> {
        settings.retain(|it| !is_empty_variable(it));
        refuse_fixed_options(settings)?;
        let setting = |(name, value): (&str, String)| Setting {
            name: name.to_owned(),
            value,
            java_value: None,
            origin: Origin::Dev,
        };
        if declares_acls(last_value(settings, "declared.resources.file")) {
            settings.insert(
                0,
                setting(("authorizer.class.name", STANDARD_AUTHORIZER.to_owned())),
            );
        }
        let given = |name: &str| last_value(settings, name);
        let protocols = format!(
            "{CLIENT_LISTENER}:PLAINTEXT,{},INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            given("listener.security.protocol.map")
        );
        let mut fixed = self.of_node(self.ports.first_broker());
        fixed.push((
            "listener.security.protocol.map",
            protocols.replace(",,", ","),
        ));
        if authorizer::is_built_in(given("authorizer.class.name")) {
            // The nodes connect to each other without authentication, so the anonymous user must be
            // a super user. This is done only for a built-in authorizer: with an anonymous super
            // user, the start would ignore any other class instead of refusing it.
            let users = format!("{};User:ANONYMOUS", given("super.users"));
            fixed.push(("super.users", users.trim_start_matches(';').to_owned()));
        }
        let defaults = defaults(self.ports.brokers.len()).map(setting);
        for kind in ["consumer", "share", "streams"] {
            for (interval, ms) in SHORT_INTERVALS {
                let names =
                    ["min.", ""].map(|it| format!("group.{kind}.{it}{interval}.interval.ms"));
                // A minimum of the user may exceed the interval, which would prevent the start.
                if last_value(settings, &names[0]).is_empty() {
                    settings.splice(..0, names.map(|it| setting((&it, ms.to_string()))));
                }
            }
        }
        settings.splice(..0, defaults);
        settings.extend(fixed.into_iter().map(setting));
        Ok(())
    }

    /// The configuration of each node, from that of the first broker.
    pub(crate) fn configs(
        &self,
        first: &BrokerConfig,
    ) -> Result<BTreeMap<NodeId, BrokerConfig>, String> {
        let first_id = self.ports.first_broker();
        let mut configs = BTreeMap::from([(first_id, first.clone())]);
        let brokers = self.ports.brokers.keys().copied();
        for id in brokers.chain([self.ports.controller_id()]) {
            if id != first_id {
                configs.insert(id, self.config_like(first, id)?);
            }
        }
        for config in configs.values_mut() {
            config.dev_brokers = Some(self.ports.brokers.len());
        }
        Ok(configs)
    }

    /// The configuration of node `id`: that of the first broker, with its own id, roles, directory
    /// and addresses.
    fn config_like(&self, first: &BrokerConfig, id: NodeId) -> Result<BrokerConfig, String> {
        let mut given = first.given.0.clone();
        for name in ["broker.id", "advertised.listeners", "http.address"] {
            given.remove(name);
        }
        let own = self.of_node(id).into_iter();
        given.extend(own.map(|(name, value)| (name.to_owned(), value)));
        if let Some(http) = &first.http
            && self.ports.brokers.contains_key(&id)
        {
            given.insert("http.address".to_owned(), self.metrics_address(http, id)?);
        }
        let parsed = BrokerConfig::from_properties(&Vec::from_iter(given));
        let (config, _) = parsed.map_err(|error| format!("node {id}: {error}"))?;
        Ok(BrokerConfig {
            bitnami_variables: first.bitnami_variables.clone(),
            system_properties: first.system_properties.clone(),
            ignores_variables: first.ignores_variables,
            ..config
        })
    }

    /// Each broker serves its metrics on the port after that of the previous one.
    fn metrics_address(&self, first: &HttpAddress, id: NodeId) -> Result<String, String> {
        let mut address = first.clone();
        if first.port != 0 {
            let port = u16::try_from(i32::from(first.port) + id.0 - self.ports.first_broker().0);
            address.port =
                port.map_err(|_| format!("http.address leaves no port for node {id}"))?;
        }
        Ok(address.to_string())
    }

    /// The options that differ between the nodes or tie them together, which the user cannot set.
    fn of_node(&self, id: NodeId) -> Vec<(&'static str, String)> {
        let controller = self.ports.controller_id();
        let voter = self.ports.controller.address;
        let mut options = vec![
            ("node.id", id.to_string()),
            ("log.dirs", self.location.of_node(id).display().to_string()),
            ("controller.quorum.voters", format!("{controller}@{voter}")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("inter.broker.listener.name", "INTERNAL".to_owned()),
        ];
        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        if let Some(ports) = self.ports.brokers.get(&id) {
            let client = ports.client.address;
            let internal = ports.internal.address;
            let advertised = HttpAddress {
                host: self.ports.specific_host().unwrap_or("localhost").to_owned(),
                port: client.port(),
            };
            let with_internal = |it| format!("{CLIENT_LISTENER}://{it},INTERNAL://{internal}");
            roles.push("broker");
            options.extend(
                ports
                    .registry
                    .iter()
                    .map(|it| ("schema.registry.address", it.address.to_string())),
            );
            listeners.push(with_internal(client.to_string()));
            options.push((
                "advertised.listeners",
                with_internal(advertised.to_string()),
            ));
        }
        if id == controller {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{voter}"));
        }
        options.push(("process.roles", roles.join(",")));
        options.push(("listeners", listeners.join(",")));
        options
    }
}

fn defaults(brokers: usize) -> [(&'static str, String); 14] {
    let replicas = brokers.min(3);
    [
        ("default.replication.factor", replicas),
        ("offsets.topic.replication.factor", replicas),
        ("transaction.state.log.replication.factor", replicas),
        // Transactions outlast the loss of a node.
        ("transaction.state.log.min.isr", (replicas - 1).max(1)),
        ("share.coordinator.state.topic.replication.factor", replicas),
        (
            "share.coordinator.state.topic.min.isr",
            (replicas - 1).max(1),
        ),
        (
            "rlmm.config.remote.log.metadata.topic.replication.factor",
            replicas,
        ),
        (
            "rlmm.config.remote.log.metadata.topic.min.isr",
            (replicas - 1).max(1),
        ),
        // Few partitions, because each reset creates these topics again.
        ("rlmm.config.remote.log.metadata.topic.num.partitions", 5),
        ("offsets.topic.num.partitions", 5),
        ("transaction.state.log.num.partitions", 5),
        ("share.coordinator.state.topic.num.partitions", 5),
        ("group.initial.rebalance.delay.ms", 0),
        ("group.streams.initial.rebalance.delay.ms", 0),
    ]
    .map(|(name, value)| (name, value.to_string()))
}

/// Whether a setting comes from an empty environment variable. As in the container image, that sets
/// nothing, except that an empty algorithm turns off the verification of host names.
fn is_empty_variable(setting: &Setting) -> bool {
    matches!(setting.origin, Origin::Variable(_))
        && setting.value.is_empty()
        && !setting.name.ends_with("endpoint.identification.algorithm")
}

fn last_value<'a>(settings: &'a [Setting], name: &str) -> &'a str {
    let last = settings.iter().rev().find(|it| it.name == name);
    last.map_or("", |it| it.value.trim())
}

/// Whether the file of declared resources has any ACL. An invalid file counts as having none; the
/// brokers report its mistakes when they start.
fn declares_acls(path: &str) -> bool {
    !path.is_empty()
        && file::read(Path::new(path), None)
            .is_ok_and(|it| it.users.iter().any(|user| !user.acls.is_empty()))
}

fn refuse_fixed_options(settings: &[Setting]) -> Result<(), String> {
    for Setting { name, origin, .. } in settings {
        let mut groups = FIXED_OPTIONS.iter();
        if let Some((_, instead)) = groups.find(|(names, _)| names.contains(&name.as_str())) {
            return Err(format!(
                "{origin} sets {name}, which `barnabas dev` chooses itself: {instead}"
            ));
        }
    }
    Ok(())
}

/// Refuses metrics on the port of the control API. Both usually have the port 9404.
pub(crate) fn check_metrics_ports(
    configs: &BTreeMap<NodeId, BrokerConfig>,
    control: &HttpAddress,
) -> Result<(), String> {
    let port = control.port;
    let has_port = |config: &BrokerConfig| config.http.as_ref().is_some_and(|it| it.port == port);
    match configs.iter().find(|(_, it)| port != 0 && has_port(it)) {
        Some((id, _)) => Err(format!(
            "node {id} would serve metrics on the port {port} of the control API: change --http or \
             --metrics (http.address)"
        )),
        None => Ok(()),
    }
}
