//! What `authorizer.class.name` means for a node, which cannot load Java classes.

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::listeners::SecurityProtocol;

/// The class whose rules are implemented.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The classes that had the same rules, and kept their ACLs in ZooKeeper.
const FORMER_AUTHORIZERS: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

/// Whether a node with this class enforces ACLs.
pub fn is_built_in(class: &str) -> bool {
    class.trim() == STANDARD_AUTHORIZER || FORMER_AUTHORIZERS.contains(&class.trim())
}

impl BrokerConfig {
    /// Refuses a class that is not built in, unless the options ask for an open node anyway: all
    /// clients are the user ANONYMOUS, and that user is allowed.
    pub fn check_authorizer_class(&self) -> Result<(), ConfigError> {
        let class = self.authorizer_class_name.trim();
        if class.is_empty() || is_built_in(class) {
            return Ok(());
        }
        let allows_anonymous = self.allow_everyone_if_no_acl_found()
            || self.super_users().iter().any(|it| *it == "User:ANONYMOUS");
        let mut all = self
            .endpoints
            .listeners
            .iter()
            .chain(&self.endpoints.controllers);
        if allows_anonymous && !all.any(|it| self.identifies_clients(&it.listener)) {
            return Ok(());
        }
        Err(ConfigError::invalid_config(format!(
            "authorizer.class.name={class} is a Java class that this broker cannot run: use \
             {STANDARD_AUTHORIZER}, or leave the option out"
        )))
    }

    /// Refuses a node without an authorizer if another option has an authorizer class as its value.
    /// This happens with a line such as `export authorizer.class.name=...`, which sets the option
    /// `export`.
    pub fn refuse_lost_authorizer(&self) -> Result<(), ConfigError> {
        let names_class = |value: &str| value.rsplit('=').next().is_some_and(is_built_in);
        let lost = self.given.iter().find(|(_, value)| names_class(value));
        // The check of spelling refuses a near miss, and can name the right option.
        match lost.filter(|_| self.find_misspelling(&["authorizer.class.name"]).is_none()) {
            Some((name, _)) => Err(ConfigError::invalid_config(format!(
                "{name:.200} names an authorizer, but without authorizer.class.name every client may \
                 do everything: correct or remove it"
            ))),
            None => Ok(()),
        }
    }

    /// Whether a listener of this node asks for a login or a certificate.
    pub fn identifies_clients(&self, listener: &str) -> bool {
        match self.endpoints.protocol(listener) {
            Some(SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) => true,
            Some(SecurityProtocol::Ssl) => self
                .tls_listeners_without_client_auth()
                .all(|it| it != listener),
            Some(SecurityProtocol::Plaintext) | None => false,
        }
    }
}
