//! The options of a broker that was set up for ZooKeeper: whether they describe one of several
//! brokers, and what takes their place.

use std::net::IpAddr;

use super::OptionValues;
use super::broker_keys::BrokerConfig;
use super::listeners::{SecurityProtocol, parse_endpoints, print_endpoints};
use super::properties::BITNAMI_PREFIX;

const CONNECT: &str = "zookeeper.connect";
const CONTROLLER_NAMES: &str = "controller.listener.names";

/// The port that is proposed for controllers. Listeners seldom have it, so it suits all nodes.
const CONTROLLER_PORT: u16 = 9190;

/// Names the listener at the port of this node's entry in the voters as that for controllers. With
/// ZooKeeper and without roles, Kafka 3 ignores the voters, so such options may lack the name.
pub(super) fn name_controller_listener(given: &mut OptionValues) {
    let has = |name| given.contains_key(name);
    if has(CONNECT)
        && !has("process.roles")
        && !has(CONTROLLER_NAMES)
        && let Some(name) = listener_of_own_voter(given)
    {
        given.insert(CONTROLLER_NAMES.to_owned(), name);
    }
}

fn listener_of_own_voter(given: &OptionValues) -> Option<String> {
    let own = format!("{}@", given.get("node.id")?.trim());
    let mut voters = given.get("controller.quorum.voters")?.split(',');
    let voter = voters.find(|it| it.trim().starts_with(&own))?;
    let port: u16 = voter.rsplit_once(':')?.1.trim().parse().ok()?;
    let listeners = parse_endpoints(given.get("listeners")?).ok()?;
    let found = listeners.into_iter().find(|it| it.port == port);
    found.map(|it| it.listener)
}

impl BrokerConfig {
    /// Returns a reason to believe that a broker configured for ZooKeeper is one of several. A
    /// missing replication factor is no such reason: the usual files for a single broker in the
    /// images of Bitnami and wurstmeister have none.
    pub fn sign_of_zookeeper_cluster(&self) -> Option<String> {
        self.given.get(CONNECT)?;
        if let Some(option) = self.option_for_several_brokers() {
            return Some(format!("{option} needs several brokers"));
        }
        // Operators number brokers from 0, 1, 101 or 1001, so an id that ends in 2 or 3 suggests
        // that there are others.
        let id = self.node_id;
        matches!(id % 100, 2 | 3).then(|| format!("the id {id} suggests several brokers"))
    }

    /// The lines to write in the place of `zookeeper.connect`, for a cluster and for a single broker.
    /// A container gets them as variables.
    pub fn replacement_of_zookeeper(&self, as_variables: bool) -> String {
        let prefix = if self.bitnami_variables.is_empty() {
            as_variables.then_some("KAFKA_")
        } else {
            Some(BITNAMI_PREFIX)
        };
        let spell = |option: &str| match prefix {
            Some(prefix) => format!("{prefix}{}", option.to_uppercase().replace('.', "_")),
            None => option.to_owned(),
        };
        let lines = self.options_with_quorum().into_iter();
        let lines: Vec<_> = lines
            .map(|it| format!("{}={}", spell(it.0), it.1))
            .collect();
        let connect = match self.bitnami_variables.get(CONNECT) {
            Some(variable) => variable.as_str(),
            None if as_variables => "KAFKA_ZOOKEEPER_CONNECT",
            None => CONNECT,
        };
        let protocol = self.endpoints.protocol(&self.endpoints.inter_broker);
        let is_open =
            protocol == Some(SecurityProtocol::Plaintext) && self.authorizer_class_name.is_empty();
        let caution = if is_open {
            ""
        } else {
            " The listener CONTROLLER below is open: secure it as docs/secure/security.md shows."
        };
        format!(
            "For a single broker, remove {connect}.{caution} For a cluster, write these lines in its place, \
             with an ID@HOST:{CONTROLLER_PORT} for each broker, where HOST is its name in the \
             network; the last two lines are the same on all: {}",
            lines.join(" ")
        )
    }

    /// The options that make this broker also a controller.
    fn options_with_quorum(&self) -> Vec<(&'static str, String)> {
        let endpoints = &self.endpoints;
        let mut listeners = endpoints.listeners.clone();
        listeners.retain(|it| it.listener != "CONTROLLER");
        let protocol =
            |name: &String| Some(format!("{name}:{},", endpoints.protocol(name)?.name()));
        let protocols = listeners.iter().filter_map(|it| protocol(&it.listener));
        let protocols: String = protocols.collect();
        // An IP address is mostly that of the machine, where the port of a container is not published.
        let is_name =
            |host: &str| !["", "localhost"].contains(&host) && host.parse::<IpAddr>().is_err();
        let mut own = endpoints.advertised.iter();
        let own = own.find(|it| it.listener == endpoints.inter_broker && is_name(&it.host));
        let id = self.node_id;
        let host = own.map_or("HOST", |it| &it.host);
        let port = CONTROLLER_PORT;
        let mut options = vec![
            ("process.roles", "broker,controller".to_owned()),
            ("node.id", id.to_string()),
            (
                "listeners",
                format!("{},CONTROLLER://:{port}", print_endpoints(&listeners)),
            ),
            (
                "listener.security.protocol.map",
                format!("{protocols}CONTROLLER:PLAINTEXT"),
            ),
            (CONTROLLER_NAMES, "CONTROLLER".to_owned()),
            (
                "controller.quorum.voters",
                format!("{id}@{host}:{port},ID@HOST:{port}"),
            ),
            ("cluster.id", "5L6g3nShT-eMCtK--X86sw".to_owned()),
        ];
        // The image derives this option from wurstmeister's variables only while `listeners` is not set.
        if self.advertised_listeners.is_some() {
            options.insert(
                3,
                (
                    "advertised.listeners",
                    print_endpoints(&endpoints.advertised),
                ),
            );
        }
        options
    }
}
