//! The options of other set-ups: of brokers with ZooKeeper, and the variables of Bitnami's image.
//! Each is translated, named with its consequence, or refused.

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;

/// The prefix with which Bitnami's image sets any option.
pub(super) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The option that one of Bitnami's own variables sets, by the variable's name without `KAFKA_`.
pub(super) fn option_of_bitnami_variable(name: &str) -> Option<String> {
    match name {
        "KRAFT_CLUSTER_ID" => Some("cluster.id".to_owned()),
        "TLS_CLIENT_AUTH" => Some("ssl.client.auth".to_owned()),
        _ => {
            let listener = name.strip_prefix("TLS_")?.strip_suffix("_CLIENT_AUTH")?;
            let listener = listener.to_lowercase();
            Some(format!("listener.name.{listener}.ssl.client.auth"))
        }
    }
}

/// The consequence of ignoring an option of another set-up; `None` for all other options.
pub(crate) fn consequence_of_ignoring(option: &str) -> Option<&'static str> {
    let is_among = |names: &[&str]| names.iter().any(|name| option.starts_with(name));
    let found = CONSEQUENCES.iter().find(|(names, _)| is_among(names));
    found.map(|(_, consequence)| *consequence)
}

/// The beginnings of names, with the consequence. Bitnami's variables appear as the options that
/// `KAFKA_*` variables of these names would set.
const CONSEQUENCES: &[(&[&str], &str)] = &[
    (
        &["zookeeper."],
        "ZooKeeper is not used: without controller.quorum.voters this node forms a cluster of its \
         own, whatever other brokers name the same ZooKeeper",
    ),
    (
        &[
            "inter.broker.user",
            "inter.broker.password",
            "controller.user",
            "controller.password",
        ],
        "this release does not support SASL: nodes connect to each other without a password",
    ),
    (
        &["certificate.password", "tls.type", "tls.truststore.file"],
        "the key stores of Bitnami's image are not loaded: set the options ssl.keystore.* and \
         ssl.truststore.*",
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
    pub(crate) fn check_foreign_options(&self) -> Result<(), ConfigError> {
        for (name, _) in self.given.iter().filter(|(_, value)| !value.is_empty()) {
            let why = match name.strip_suffix(".file").unwrap_or(name) {
                "client.users" | "client.passwords" => {
                    "this release does not support SASL, so every client could connect without a \
                     password: remove it to start such a node"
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

    /// The option by which the file of a broker with ZooKeeper shows that there are more brokers.
    pub(crate) fn sign_of_zookeeper_cluster(&self) -> Option<&'static str> {
        self.given.get("zookeeper.connect")?;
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
