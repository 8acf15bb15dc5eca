//! TLS and SASL of a listener that opens while the node runs.

use std::sync::Arc;

use crate::sasl::java;
use crate::sasl::listener::ListenerSasl;
use crate::tls::ListenerTls;
use barnabas_config::listener_changes::ListenerDefinition;
use barnabas_config::{BrokerConfig, ConfigError, listener_changes};

/// The settings that the protocol of a listener needs.
pub struct ListenerSecurity {
    pub tls: Option<Arc<ListenerTls>>,
    pub sasl: Option<Arc<ListenerSasl>>,
}

impl ListenerSecurity {
    /// Loads the stores and files of a listener. `file` is the node's configuration file, and
    /// `current` includes the options that were set at run time. Blocks on disk I/O.
    pub fn load(
        file: &BrokerConfig,
        current: &BrokerConfig,
        listener: &str,
    ) -> Result<Self, ConfigError> {
        let config = listener_changes::source(file, current, listener);
        config.check_authorizer_class()?;
        listener_changes::check_key_source(file, config, listener)?;
        let protocol = config.endpoints.protocol(listener);
        let protocol = protocol.expect("valid options have the protocol of each listener");
        let tls = protocol
            .uses_tls()
            .then(|| ListenerTls::load(current, listener));
        let sasl = protocol.uses_sasl().then(|| {
            let java = java::read_environment(file.system_properties.clone());
            ListenerSasl::load(config, &java, listener)
        });
        let sasl = sasl.transpose()?;
        // Deleting the URL of the signing keys at run time must not make the listener accept
        // unsigned tokens.
        if sasl
            .as_ref()
            .is_some_and(ListenerSasl::implies_unsecured_tokens)
            && ListenerDefinition::of(config, listener) != ListenerDefinition::of(file, listener)
        {
            return Err(ConfigError::invalid_config(format!(
                "{listener} would accept tokens without a signature: set \
                 sasl.oauthbearer.jwks.endpoint.url, or name OAuthBearerUnsecuredValidatorCallbackHandler \
                 in sasl.server.callback.handler.class"
            )));
        }
        Ok(Self {
            tls: tls
                .transpose()
                .map_err(|why| why.to_config_error())?
                .map(Arc::new),
            sasl: sasl.map(Arc::new),
        })
    }
}
