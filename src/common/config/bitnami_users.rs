//! The users in the variables of Bitnami's image, such as `KAFKA_CLIENT_USERS`. They take the place
//! of JAAS entries, and become the SCRAM users of a new cluster.
//!
//! That image has the default password `bitnami`. Here a user exists only if its password is set.

use super::OptionValues;
use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::raw_options::RawOptions;

/// The options that these variables set. With the suffix `.file`, each names a file with its value.
pub const OPTIONS: [&str; 6] = [
    "client.users",
    "client.passwords",
    "inter.broker.user",
    "inter.broker.password",
    "controller.user",
    "controller.password",
];

/// The name of a user and its password.
pub type User<'a> = (&'a str, &'a str);

pub struct BitnamiUsers<'a> {
    pub clients: Vec<User<'a>>,
    pub inter_broker: Option<User<'a>>,
    pub controller: Option<User<'a>>,
}

impl<'a> BitnamiUsers<'a> {
    pub fn of(config: &'a BrokerConfig) -> Result<Self, ConfigError> {
        let [
            users,
            passwords,
            broker,
            broker_password,
            controller,
            controller_password,
        ] = OPTIONS.map(|name| value(&config.given, name));
        let split = |list: &'a str| list.split([',', ';', ' ']).filter(|it| !it.is_empty());
        let users = split(
            users
                .or_else(|| passwords.map(|_| "user"))
                .unwrap_or_default(),
        );
        let passwords = split(passwords.unwrap_or_default());
        if users.clone().count() != passwords.clone().count() {
            return Err(ConfigError::invalid_config(
                "KAFKA_CLIENT_PASSWORDS must have one password for each name in \
                 KAFKA_CLIENT_USERS; there is no default password",
            ));
        }
        Ok(Self {
            clients: users.zip(passwords).collect(),
            inter_broker: broker_password.map(|it| (broker.unwrap_or("user"), it)),
            controller: controller_password.map(|it| (controller.unwrap_or("controller_user"), it)),
        })
    }

    /// The options of the login module for a listener; `None` if no user belongs to it.
    pub(super) fn module_options(
        &self,
        config: &BrokerConfig,
        listener: &str,
    ) -> Option<RawOptions> {
        let endpoints = &config.endpoints;
        let (own, clients) = if endpoints.controller_names.iter().any(|it| it == listener) {
            (self.controller, &[][..])
        } else if listener == endpoints.inter_broker {
            (self.inter_broker, &self.clients[..])
        } else {
            (None, &self.clients[..])
        };
        let accepted = clients.iter().chain(&own);
        let mut options: OptionValues = accepted
            .map(|(name, password)| (format!("user_{name}"), (*password).to_owned()))
            .collect();
        if let Some((name, password)) = own {
            options.insert("username".to_owned(), name.to_owned());
            options.insert("password".to_owned(), password.to_owned());
        }
        (!options.is_empty()).then_some(RawOptions(options))
    }
}

/// Adds the mechanisms that Bitnami's image enables by default, if its variables define a user.
pub(super) fn add_default_mechanisms(given: &mut OptionValues) {
    if OPTIONS.iter().all(|name| value(given, name).is_none()) {
        return;
    }
    let mechanisms = given.entry("sasl.enabled.mechanisms".to_owned());
    mechanisms.or_insert_with(|| "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned());
    if let Some(mechanism) = given.get("sasl.mechanism.controller.protocol").cloned() {
        let names = value(given, "controller.listener.names").unwrap_or_default();
        for listener in names.to_lowercase().split(',').filter(|it| !it.is_empty()) {
            let option = format!("listener.name.{}.sasl.enabled.mechanisms", listener.trim());
            given.entry(option).or_insert_with(|| mechanism.clone());
        }
    }
}

fn value<'a>(given: &'a OptionValues, name: &str) -> Option<&'a str> {
    given
        .get(name)
        .map(String::as_str)
        .filter(|it| !it.is_empty())
}
