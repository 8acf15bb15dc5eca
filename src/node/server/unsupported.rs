//! Warnings at the start about requested features that this release does not support, with the
//! consequences.

use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::version::MetadataVersion;

const LOGGER: &str = "barnabas::server::unsupported";

/// Logs a warning for each requested feature that is not supported.
pub(super) fn warn_of_unsupported_features(config: &BrokerConfig) {
    for unsupported_feature in unsupported_options(config) {
        warn!("{unsupported_feature}");
    }
}

/// Warns of `cordoned.log.dirs` if `metadata.version` is too low for it. The controller then gets
/// no report of cordoned directories.
pub(super) fn warn_of_cordoning_below_its_level(config: &BrokerConfig, image: &MetadataImage) {
    let needed = MetadataVersion::CORDONED_DIRECTORIES;
    if !config.cordoned_log_dirs.is_empty() && image.features.metadata_version() < needed {
        warn!(
            "cordoned.log.dirs only chooses among the directories of this broker, which still gets \
             new replicas; to change that, run `barnabas features upgrade --feature \
             metadata.version={}`",
            needed.0
        );
    }
}

/// The first controller of a cluster stores its `min.insync.replicas` in the metadata, as in Kafka.
/// An operator who raises the option in the file later would rely on a guarantee that does not hold.
pub(super) fn warn_of_overridden_min_isr(config: &BrokerConfig, image: &MetadataImage) {
    let name = "min.insync.replicas";
    let own = config.min_insync_replicas;
    let stored = image.configs.option_value(&Resource::all_brokers(), name);
    if let Some(stored) = stored.and_then(|it| it.parse::<i32>().ok())
        && stored < own
    {
        warn!(
            "{name}={own} is not applied, because the metadata of the cluster has {stored}; to change \
             that, run `barnabas configs --alter --entity-type brokers --entity-default \
             --add-config {name}={own}`"
        );
    }
}

fn unsupported_options(config: &BrokerConfig) -> Vec<String> {
    let mut notices = Vec::new();
    let policies = [
        ("create.topic.policy.class.name", "topics are created"),
        ("alter.config.policy.class.name", "options are changed"),
    ];
    for (option, what) in policies {
        if config.given.contains_key(option) {
            notices.push(format!(
                "{option} is not applied: {what} without the policy"
            ));
        }
    }
    if config.given.contains_key("client.quota.callback.class") {
        notices.push(
            "client.quota.callback.class is not applied: clients have the quotas that are set for \
             their users and client ids"
                .into(),
        );
    }
    notices
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_cluster_needs_no_warning() {
        let (config, _) = BrokerConfig::from_properties(&[]).unwrap();
        assert!(unsupported_options(&config).is_empty());
    }

    #[test]
    fn a_policy_that_is_not_applied_is_named() {
        let option = ("create.topic.policy.class.name", "org.apache.kafka.Policy");
        let given = [(option.0.to_owned(), option.1.to_owned())];
        let (config, _) = BrokerConfig::from_properties(&given).unwrap();
        assert_eq!(
            unsupported_options(&config),
            [
                "create.topic.policy.class.name is not applied: topics are created without the policy"
            ]
        );
    }
}
