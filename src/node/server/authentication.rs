//! The SASL settings of a node: of its listeners, and for its connections to other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fault::Fault;
use barnabas_authentication::sasl::java;
use barnabas_authentication::sasl::listener::ListenerSasl;
use barnabas_authentication::sasl::login::Login;
use barnabas_base::logging::warn;
use barnabas_config::sasl::{JavaEnvironment, SaslMechanism, SaslOptions};
use barnabas_config::{BrokerConfig, ConfigError, SecurityProtocol};
use barnabas_os::tasks::Tasks;

const LOGGER: &str = "barnabas::server::authentication";

/// The SASL settings with which this node accepts logins, and those with which it logs in at other
/// nodes. Both are kept by the name of the listener.
#[derive(Clone, Default)]
pub(super) struct NodeSasl {
    /// How this node's listeners authenticate their clients.
    listeners: BTreeMap<String, Arc<ListenerSasl>>,
    /// The credentials that this node presents to the listeners of other nodes.
    logins: BTreeMap<String, Arc<Login>>,
}

impl NodeSasl {
    /// Reads no file unless a listener uses SASL. `is_only_voter` means that the node connects to
    /// no controller unless one is added.
    pub(super) fn load(config: &BrokerConfig, is_only_voter: bool) -> Result<Self, Fault> {
        let endpoints = &config.endpoints;
        let uses_sasl = |name: &&String| {
            endpoints
                .protocol(name)
                .is_some_and(SecurityProtocol::uses_sasl)
        };
        let own = endpoints.listeners.iter().chain(&endpoints.controllers);
        let own: Vec<_> = own.map(|it| &it.listener).filter(uses_sasl).collect();
        let of_controllers = endpoints.controller_names.first().filter(uses_sasl);
        let mut sasl = Self::default();
        let of_brokers = Some(&endpoints.inter_broker).filter(uses_sasl);
        let has_console = config.console.is_some();
        if own.is_empty() && of_controllers.is_none() && !(has_console && of_brokers.is_some()) {
            return Ok(sasl);
        }
        let java = java::read_environment(config.system_properties.clone());
        for name in own {
            let listener = ListenerSasl::load(config, &java, name).map_err(fault(name))?;
            sasl.listeners.insert(name.clone(), Arc::new(listener));
        }
        if let Some(name) = of_brokers {
            let option = "sasl.mechanism.inter.broker.protocol";
            match load_login(config, &java, name, option) {
                Ok(login) => sasl.add_inter_broker_login(config, name, login, is_only_voter),
                Err(error) if config.roles.broker => return Err(fault(name)(error)),
                Err(cause) if has_console => warn_of_console(name, &cause),
                // A controller without a console connects to brokers only to detect their exit
                // sooner, so it can run without this login.
                Err(_) => {}
            }
        }
        if let Some(name) = of_controllers {
            let option = "sasl.mechanism.controller.protocol";
            let login = load_login(config, &java, name, option).and_then(|login| {
                let missing = login.missing_credentials().cloned();
                missing.map_or(Ok(login), Err)
            });
            match login {
                Ok(login) => drop(sasl.logins.insert(name.clone(), Arc::new(login))),
                Err(_) if is_only_voter => {}
                Err(error) => return Err(fault(name)(error)),
            }
        }
        Ok(sasl)
    }

    /// Stores the credentials for connections to brokers. Incomplete ones are dropped on a node
    /// that is only a controller. A broker keeps them, with a warning unless it is the only voter.
    fn add_inter_broker_login(
        &mut self,
        config: &BrokerConfig,
        listener: &str,
        login: Login,
        is_only_voter: bool,
    ) {
        match login.missing_credentials() {
            Some(cause) if !config.roles.broker && config.console.is_some() => {
                return warn_of_console(listener, cause);
            }
            Some(_) if !config.roles.broker => return,
            Some(cause) if !is_only_voter => {
                warn!(listener, %cause, "this broker cannot log in at other brokers to replicate");
            }
            Some(_) | None => {}
        }
        self.logins.insert(listener.to_owned(), Arc::new(login));
    }

    /// Starts the tasks that keep the keys of tokens current.
    pub(super) fn start(&self, tasks: &Tasks) {
        self.listeners.values().for_each(|it| it.start(tasks));
    }

    pub(super) fn listener(&self, name: &str) -> Option<&Arc<ListenerSasl>> {
        self.listeners.get(name)
    }

    /// The credentials for the listener with this name on other nodes.
    pub(super) fn login(&self, listener: &str) -> Option<Arc<Login>> {
        self.logins.get(listener).cloned()
    }
}

/// The login for a listener of other nodes, with the mechanism that `option` names.
pub fn load_login(
    config: &BrokerConfig,
    java: &JavaEnvironment,
    listener: &str,
    option: &str,
) -> Result<Login, ConfigError> {
    let mechanism = SaslMechanism::parse(option, &config.value_text(option).unwrap_or_default())?;
    Login::load(&SaslOptions::of_listener(
        config, java, listener, mechanism,
    )?)
}

fn warn_of_console(listener: &str, cause: &ConfigError) {
    warn!(listener, %cause, "the console of this controller cannot log in at the brokers");
}

fn fault(listener: &str) -> impl FnOnce(ConfigError) -> Fault {
    |source| Fault::Sasl {
        listener: listener.to_owned(),
        source,
    }
}
