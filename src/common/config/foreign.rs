//! The options of other set-ups: of brokers with ZooKeeper, and the variables of Bitnami's image.
//! Each is translated, named with its consequence, or refused.

use super::OptionValues;
use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::listeners::SecurityProtocol;
use super::origin::{Origin, Setting};
use super::properties::BITNAMI_PREFIX;
use super::value::parse_list;

/// The `KAFKA_CFG_*` variable that a setting comes from.
pub fn bitnami_variable(setting: &Setting) -> Option<&String> {
    match &setting.origin {
        Origin::Variable(name) => Some(name).filter(|name| name.starts_with(BITNAMI_PREFIX)),
        Origin::Line(..) | Origin::CommandLine | Origin::Dev => None,
    }
}

/// The options whose effective value comes from a `KAFKA_CFG_*` variable, each with its variable.
pub fn bitnami_variables(settings: &[Setting]) -> OptionValues {
    let mut found = OptionValues::new();
    for setting in settings {
        match bitnami_variable(setting) {
            Some(variable) => found.insert(setting.name.clone(), variable.clone()),
            None => found.remove(&setting.name),
        };
    }
    found
}

/// The consequence of ignoring an option of another set-up; `None` for all other options.
pub fn consequence_of_ignoring(option: &str) -> Option<&'static str> {
    let is_among = |names: &[&str]| names.iter().any(|name| option.starts_with(name));
    let found = CONSEQUENCES.iter().find(|(names, _)| is_among(names));
    found.map(|(_, consequence)| *consequence)
}

/// The beginnings of names, with the consequence. Bitnami's variables appear as the options that
/// `KAFKA_*` variables of these names would set.
const CONSEQUENCES: &[(&[&str], &str)] = &[
    (
        &["zookeeper."],
        "ZooKeeper is not used: a node whose options name no controllers forms a cluster of its \
         own, whatever other brokers name the same ZooKeeper",
    ),
    (
        &["certificate.password", "tls.type", "tls.truststore.file"],
        "the key stores of Bitnami's image are not loaded: set the options ssl.keystore.* and \
         ssl.truststore.*",
    ),
    (
        &["client.listener.name"],
        "the users of KAFKA_CLIENT_USERS apply to every listener with SASL, except for those of \
         controllers",
    ),
    (
        &["skip.kraft.storage.init"],
        "empty directories are formatted unless auto.format.enable is false",
    ),
    (
        &["initial.controllers"],
        "the voters come from controller.quorum.voters or from `barnabas format \
         --initial-controllers`",
    ),
];

impl BrokerConfig {
    /// Refuses the options of other set-ups without which a node would be open to every client, or
    /// would read none of its options.
    pub fn check_foreign_options(&self) -> Result<(), ConfigError> {
        for (name, _) in self.given.iter().filter(|(_, value)| !value.is_empty()) {
            let why = match name.strip_suffix(".file").unwrap_or(name) {
                "client.users" | "client.passwords" if self.has_only_listeners_without_sasl() => {
                    "no listener uses SASL, so every client could connect without a password: set \
                     listener.security.protocol.map, or remove it to start such a node"
                }
                "mounted.conf.dir" => {
                    "the files in that directory are not read: name the file with --config, or mount \
                     it in /mnt/shared/config"
                }
                _ => continue,
            };
            return Err(ConfigError::invalid_config(format!(
                "{name} belongs to Bitnami's image, and {why}"
            )));
        }
        Ok(())
    }

    /// The number of voters in Bitnami's `KAFKA_INITIAL_CONTROLLERS`.
    pub fn initial_controller_count(&self) -> usize {
        let list = self.given.get("initial.controllers");
        let entries = parse_list(list.map_or("", String::as_str));
        entries.iter().filter(|entry| !entry.is_empty()).count()
    }

    /// Whether Bitnami's variables describe a single node. That image needs no option for its quorum,
    /// because its bootstrap server is the node itself by default.
    pub fn is_single_node_of_bitnami(&self) -> bool {
        self.bitnami_variables.contains_key("process.roles")
            && self.roles.broker
            && self.initial_controller_count() == 0
            && self.option_for_several_brokers().is_none()
    }

    /// Whether a TLS listener would require certificates in Bitnami's image only because that is the
    /// default of `KAFKA_TLS_CLIENT_AUTH`.
    pub fn relies_on_client_auth_of_bitnami(&self) -> bool {
        let is_unset = |listener: &str| {
            let option = format!("listener.name.{}.ssl.client.auth", listener.to_lowercase());
            !self.given.contains_key(&option)
        };
        self.bitnami_variables.contains_key("listeners")
            && !self.given.contains_key("ssl.client.auth")
            && self.tls_listeners_without_client_auth().any(is_unset)
    }

    fn has_only_listeners_without_sasl(&self) -> bool {
        let endpoints = &self.endpoints;
        let mut protocols = endpoints
            .listeners
            .iter()
            .filter_map(|it| endpoints.protocol(&it.listener));
        self.roles.broker && !protocols.any(SecurityProtocol::uses_sasl)
    }

    /// An option that is set to more than one replica, which shows that the cluster has several
    /// brokers.
    pub(super) fn option_for_several_brokers(&self) -> Option<&'static str> {
        let counts = [
            "default.replication.factor",
            "min.insync.replicas",
            "offsets.topic.replication.factor",
        ];
        let is_several =
            |name: &&str| self.given.contains_key(*name) && self.integer_value(name) > Some(1);
        counts.into_iter().find(is_several)
    }
}
