//! What an operator can do about an option that is refused or has no effect.

use barnabas_config::broker::find_option;
use barnabas_config::key::{ConfigKey, Flag};

pub(super) const KERBEROS: &str = "Move clients and nodes to SCRAM, OAUTHBEARER, PLAIN or TLS \
    certificates while Apache Kafka still runs, then remove GSSAPI from the options.";

/// The beginnings of names, with the advice. The first match applies.
const BY_NAME: &[(&[&str], &str)] = &[
    (
        &["authorizer.class.name"],
        "Express its rules as ACLs, and switch to \
         org.apache.kafka.metadata.authorizer.StandardAuthorizer while Apache Kafka still runs.",
    ),
    (
        &["principal.builder.class"],
        "Derive the same principals with ssl.principal.mapping.rules or from the names of SASL \
         users, or adapt ACLs and quotas to the default principals. Then remove the option.",
    ),
    (
        &["create.topic.policy.", "alter.config.policy."],
        "Limit with ACLs who may create topics and change options, and remove the option.",
    ),
    (
        &["client.quota.callback.class"],
        "Set quotas for users and client ids with kafka-configs, and remove the option.",
    ),
    (
        &["metric.reporters", "kafka.metrics.", "metrics."],
        "Set http.address, and let Prometheus read the metrics there.",
    ),
    (
        &["config.providers"],
        "Put the values into files or environment variables, and use Kafka's FileConfigProvider, \
         DirectoryConfigProvider or EnvVarConfigProvider.",
    ),
    (
        &[
            "group.consumer.assignors",
            "group.share.assignors",
            "group.streams.assignors",
        ],
        "Move the groups to an assignor that comes with Apache Kafka, and remove the class from \
         the list.",
    ),
    (
        &["sasl.kerberos."],
        "Remove the option once no listener has GSSAPI.",
    ),
    (
        &["sasl.oauthbearer.assertion."],
        "Let nodes request their tokens with a client id and a secret, and remove the option.",
    ),
    (
        &["sasl."],
        "Keep the users in SCRAM or in the JAAS entry of PLAIN, or verify signed tokens with \
         sasl.oauthbearer.jwks.endpoint.url. Then remove the class.",
    ),
    (
        &["ssl.", "security.providers"],
        "Provide keys and certificates as PEM, PKCS12 or JKS files, and remove the option.",
    ),
];

/// The advice for an option of a broker, with or without the prefix of a listener.
pub(super) fn for_option(name: &str) -> &'static str {
    let key = find_option(name);
    let name = key.map_or(name, |key| key.name);
    let is_among = |names: &[&str]| names.iter().any(|it| name.starts_with(it));
    match BY_NAME.iter().find(|(names, _)| is_among(names)) {
        Some((_, advice)) if !key.is_some_and(is_harmless) => advice,
        Some(_) | None => key.map_or(REMOVE, for_key),
    }
}

/// The advice that follows from the flags of an option.
pub(super) fn for_key(key: &ConfigKey) -> &'static str {
    if is_harmless(key) {
        "Nothing. You can keep these options for a rollback to Apache Kafka."
    } else if key.flags.contains(&Flag::TieredPlugin) {
        "Set remote.log.storage.url, or size the local disks for the whole retention of all topics. \
         Then remove the options of the plug-in."
    } else {
        REMOVE
    }
}

/// Whether an option only tunes a mechanism that this release does not need.
pub(super) fn is_harmless(key: &ConfigKey) -> bool {
    key.flags.contains(&Flag::Inert)
}

const REMOVE: &str = "Make sure that the cluster can do without it, and remove the option.";

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::broker_keys::BROKER_KEYS;

    #[test]
    fn every_entry_matches_an_option() {
        for name in BY_NAME.iter().flat_map(|(names, _)| *names) {
            let mut keys = BROKER_KEYS.iter();
            assert!(keys.any(|key| key.name.starts_with(name)), "{name}");
        }
    }
}
