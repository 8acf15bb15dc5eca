//! Chooses the Kafka listener whose TLS and authentication settings an HTTP port uses. The schema
//! registry and the console have no such settings of their own. A *login* is authentication by SASL
//! or by a client certificate.

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::listeners::SecurityProtocol;

const REGISTRY_OPTION: &str = "schema.registry.listener.name";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginListener {
    pub name: String,
    pub protocol: SecurityProtocol,
    /// Whether clients log in there, by SASL or by a certificate.
    pub needs_login: bool,
}

impl BrokerConfig {
    pub fn registry_listener(&self) -> Result<LoginListener, ConfigError> {
        self.login_listener(
            "registry",
            REGISTRY_OPTION,
            &self.schema_registry_listener_name,
        )
    }

    /// The listener for `schema.registry.anonymous.address`. That address requires a Kafka listener
    /// without authentication, so it cannot stay open by mistake after the last such listener is
    /// removed.
    pub fn anonymous_registry_listener(&self) -> Result<LoginListener, ConfigError> {
        let given = self.schema_registry_anonymous_listener_name.trim();
        let mut open = self.login_listeners();
        open.retain(|it| !it.needs_login);
        if open.is_empty() {
            return Err(ConfigError::invalid_value(
                "schema.registry.anonymous.address",
                &self.schema_registry_anonymous_address,
                "all listeners require authentication, so this would open a secured broker's \
                 registry to everyone; remove this option",
            ));
        }
        open.retain(|it| given.is_empty() || it.name.eq_ignore_ascii_case(given));
        let chosen = open.into_iter().min_by_key(|it| it.protocol.uses_tls());
        chosen.ok_or_else(|| {
            let why = "the broker has no unauthenticated listener with this name";
            ConfigError::invalid_value("schema.registry.anonymous.listener.name", given, why)
        })
    }

    pub fn console_listener(&self) -> Result<LoginListener, ConfigError> {
        self.login_listener(
            "console",
            "console.listener.name",
            &self.console_listener_name,
        )
    }

    /// The listeners to choose from. Controller listeners are used only on a node that is not a
    /// broker.
    fn login_listeners(&self) -> Vec<LoginListener> {
        let listeners = if self.roles.broker {
            &self.endpoints.listeners
        } else {
            &self.endpoints.controllers
        };
        let listeners = listeners.iter().filter_map(|it| {
            let protocol = self.endpoints.protocol(&it.listener)?;
            let mut without_certificates = self.tls_listeners_without_client_auth();
            let has_certificates =
                protocol.uses_tls() && !without_certificates.any(|name| name == it.listener);
            Some(LoginListener {
                name: it.listener.clone(),
                protocol,
                needs_login: protocol.uses_sasl() || has_certificates,
            })
        });
        listeners.collect()
    }

    /// Returns the listener named `given`, the value of `option`, or the most secure one if it is
    /// empty. A listener without authentication is refused if the node has one with authentication.
    /// `port` names the HTTP port in that error.
    fn login_listener(
        &self,
        port: &str,
        option: &str,
        given: &str,
    ) -> Result<LoginListener, ConfigError> {
        let listeners = self.login_listeners();
        let rank = |it: &&LoginListener| {
            (
                it.needs_login,
                it.name != self.endpoints.inter_broker,
                it.protocol.uses_tls(),
            )
        };
        // `max_by_key` returns the last of equal items, so reverse to prefer the first listener.
        let best = listeners.iter().rev().max_by_key(rank);
        let given = given.trim();
        let chosen = match given {
            "" => best,
            name => listeners
                .iter()
                .find(|it| it.name.eq_ignore_ascii_case(name)),
        };
        let refuse = |why: &str| Err(ConfigError::invalid_value(option, given, why));
        match chosen.zip(best) {
            Some((chosen, best)) if best.needs_login && !chosen.needs_login => refuse(&format!(
                "this listener has no login, so the {port} of a secured broker would be open; name {}",
                best.name
            )),
            Some((chosen, _)) => Ok(chosen.clone()),
            None if self.roles.broker => refuse("the broker has no such listener"),
            None => refuse("a controller-only node can use only its controller listeners"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(listeners: &str, further: &[(&str, &str)]) -> BrokerConfig {
        let map = "OPEN:PLAINTEXT,TLS:SSL,USERS:SASL_PLAINTEXT,BOTH:SASL_SSL";
        let listeners = listeners
            .split(' ')
            .zip(9000..)
            .map(|(name, port)| format!("{name}://localhost:{port}"));
        let listeners = Vec::from_iter(listeners).join(",");
        let options = [
            ("listeners", listeners.as_str()),
            ("listener.security.protocol.map", map),
            ("inter.broker.listener.name", "OPEN"),
        ];
        let options = options
            .iter()
            .chain(further)
            .map(|it| (it.0.to_owned(), it.1.to_owned()));
        let (config, _) = BrokerConfig::from_properties(&Vec::from_iter(options)).unwrap();
        config
    }

    fn chosen(listeners: &str, further: &[(&str, &str)]) -> Result<(String, bool), String> {
        let listener = config(listeners, further).registry_listener();
        let listener = listener.map_err(|why| why.message)?;
        Ok((listener.name, listener.needs_login))
    }

    #[test]
    fn the_anonymous_port_uses_only_a_listener_without_logins() {
        let chosen = |name| {
            let options = [("schema.registry.anonymous.listener.name", name)];
            let listener = config("TLS OPEN USERS", &options).anonymous_registry_listener();
            listener.ok().map(|it| it.name)
        };
        assert_eq!(chosen("").as_deref(), Some("OPEN"));
        assert_eq!(chosen("tls").as_deref(), Some("TLS"));
        assert_eq!(chosen("USERS"), None);
    }

    #[test]
    fn a_listener_with_logins_is_preferred_and_cannot_be_avoided() {
        assert_eq!(chosen("OPEN", &[]), Ok(("OPEN".into(), false)));
        assert_eq!(chosen("OPEN TLS", &[]), Ok(("TLS".into(), false)));
        assert_eq!(
            chosen("OPEN TLS", &[("ssl.client.auth", "requested")]),
            Ok(("TLS".into(), true))
        );
        assert_eq!(chosen("OPEN TLS USERS", &[]), Ok(("USERS".into(), true)));
        assert_eq!(chosen("OPEN USERS BOTH", &[]), Ok(("BOTH".into(), true)));
        assert_eq!(
            chosen("OPEN USERS BOTH", &[(REGISTRY_OPTION, "users")]),
            Ok(("USERS".into(), true))
        );
        assert!(
            chosen("OPEN USERS", &[(REGISTRY_OPTION, "OPEN")])
                .unwrap_err()
                .contains("would be open; name USERS")
        );
        assert!(chosen("OPEN", &[(REGISTRY_OPTION, "USERS")]).is_err());
    }
}
