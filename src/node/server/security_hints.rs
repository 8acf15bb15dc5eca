//! Warnings about options that look as if they protected a node, but do not. Kafka is silent about
//! all of them, so none stops the start.

use std::time::Duration;

use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::protocol::StrBytes;

use barnabas_base::logging::warn;
use barnabas_client::ControllerChannel;
use barnabas_config::alter::is_sasl_option;
use barnabas_config::tls::ClientAuth;
use barnabas_config::{BrokerConfig, SecurityProtocol};
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::server::security_hints";

/// How long a broker that has just registered waits for the response of its controller.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn warn_of_ineffective_options(config: &BrokerConfig) {
    for hint in listener_hints(config)
        .into_iter()
        .chain(authorizer_hints(config))
    {
        warn!("{hint}");
    }
}

/// Warns if the active controller has no authorizer, which an ACL query reveals. The controller
/// authorizes forwarded requests, whatever the options of this broker say.
pub(super) async fn warn_of_controller_without_authorizer(controller: ControllerChannel) {
    // The protocol's code for "any" in each field of an ACL filter.
    const ANY: i8 = 1;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(Some(StrBytes::default()))
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = controller.call(&request, CONTROLLER_TIMEOUT).await;
    if response.is_ok_and(|it| it.error_code == ErrorCode::SecurityDisabled.code()) {
        warn!(
            "the active controller has no authorizer, so every client may create and delete topics \
             and change options and users: set authorizer.class.name on the controllers too"
        );
    }
}

fn listener_hints(config: &BrokerConfig) -> Vec<String> {
    let endpoints = &config.endpoints;
    let mut hints = Vec::new();
    let own = endpoints.listeners.iter().chain(&endpoints.controllers);
    let own: Vec<&String> = own.map(|it| &it.listener).collect();
    for name in &own {
        let named = SecurityProtocol::from_name(name);
        let actual = endpoints.protocol(name);
        let lacks = |uses: fn(SecurityProtocol) -> bool| {
            named.is_some_and(uses) && !actual.is_some_and(uses)
        };
        for (what, uses) in [
            ("login", SecurityProtocol::uses_sasl as fn(_) -> _),
            ("encryption", SecurityProtocol::uses_tls),
        ] {
            if lacks(uses) {
                hints.push(format!(
                    "listener {name} has no {what}: listener.security.protocol.map gives it \
                     another protocol than its name"
                ));
            }
        }
    }
    let is_sasl = |name: &String| {
        endpoints
            .protocol(name)
            .is_some_and(SecurityProtocol::uses_sasl)
    };
    let has_sasl = own
        .iter()
        .copied()
        .chain(&endpoints.controller_names)
        .any(is_sasl);
    if config.roles.broker && !has_sasl && config.given.keys().any(|name| is_sasl_option(name)) {
        hints.push(
            "options of SASL are set, but no client has to log in: no listener has the protocol \
             SASL_PLAINTEXT or SASL_SSL"
                .to_owned(),
        );
    }
    for name in config.given.keys() {
        let Some((listener, option)) = name
            .strip_prefix("listener.name.")
            .and_then(|it| it.split_once('.'))
        else {
            continue;
        };
        if option == "authorizer.class.name" {
            hints.push(format!(
                "{name} has no effect: that option applies only without a prefix"
            ));
        } else if option.contains("sasl.") || option.contains("ssl.") {
            if *name != name.to_lowercase() {
                hints.push(format!(
                    "{name} has no effect: write the name in lower case"
                ));
            } else if endpoints.protocol(listener).is_none() {
                hints.push(format!(
                    "{name} has no effect: listener.security.protocol.map has no listener {listener}"
                ));
            }
        }
    }
    hints
}

fn authorizer_hints(config: &BrokerConfig) -> Vec<String> {
    let users = config.super_users();
    if config.authorizer_class_name.is_empty() && !users.is_empty() {
        let hint =
            "super.users is set, but authorizer.class.name is not: every client may do everything";
        return vec![hint.to_owned()];
    }
    let odd = users
        .iter()
        .filter(|it| !it.starts_with("User:") || it.contains(",User:"));
    let hint = |user| {
        format!(
            "no client is the super user {user}: write User:NAME, and separate users by semicolons"
        )
    };
    odd.map(hint).collect()
}

/// Warns of dynamic options that leave a TLS listener without client certificates. They can be
/// deleted only while the node runs, so they must not prevent its start.
pub(super) fn warn_of_stored_client_auth(file: &BrokerConfig, current: &BrokerConfig) {
    for listener in current.tls_listeners_without_client_auth() {
        if ClientAuth::of_listener(file, listener).is_ok_and(|it| it != ClientAuth::None) {
            warn!(
                listener,
                "the listener asks for no certificate: a stored ssl.client.auth overrides the file"
            );
        }
        for option in current.stray_client_auth_options() {
            warn!(
                listener,
                option,
                "the listener asks for no certificate: a stored option names no listener with TLS"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::properties::parse_pairs;

    #[test]
    fn each_mistake_gets_one_hint_and_right_options_get_none() {
        let right = "listeners=SASL_SSL://:1\ninter.broker.listener.name=SASL_SSL\n\
                     listener.name.sasl_ssl.plain.sasl.jaas.config=x\n\
                     authorizer.class.name=A\nsuper.users=User:CN=a,O=b;User:c\n";
        let hints = |change: &str| {
            let (config, _) =
                BrokerConfig::from_properties(&parse_pairs(&format!("{right}{change}"))).unwrap();
            [listener_hints(&config), authorizer_hints(&config)].concat()
        };
        assert_eq!(hints(""), [""; 0]);
        for (change, expected) in [
            (
                "listener.security.protocol.map=SASL_SSL:SASL_PLAINTEXT",
                "has no encryption",
            ),
            (
                "listeners=SSL://:1\ninter.broker.listener.name=SSL",
                "no client has to log in",
            ),
            (
                "listener.name.sasl_ssl.PLAIN.sasl.jaas.config=x",
                "lower case",
            ),
            (
                "listener.name.sasl.ssl.plain.sasl.jaas.config=x",
                "has no listener sasl",
            ),
            (
                "listener.name.sasl_ssl.authorizer.class.name=A",
                "without a prefix",
            ),
            ("authorizer.class.name=", "every client may do everything"),
            ("super.users=User:a,User:b", "semicolons"),
            ("super.users=user:a", "write User:NAME"),
        ] {
            let hints = hints(change);
            assert!(
                hints.len() == 1 && hints[0].contains(expected),
                "{change}: {hints:?}"
            );
        }
    }
}
