//! Warnings at the start about requested features that this release does not support, with the
//! consequences, and the refusal of a start that would lose data of such a feature.

use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_log::dirs::LogDirs;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{DynamicOptions, Resource, ResourceType};
use barnabas_metadata::version::MetadataVersion;

const LOGGER: &str = "barnabas::server::unsupported";

/// The number of names that one warning lists.
const MAX_NAMES: usize = 10;

/// Logs a warning for each requested feature that is not supported.
pub(super) fn warn_of_unsupported_features(config: &BrokerConfig, image: &MetadataImage) {
    let of_options = unsupported_options(config).into_iter();
    let in_metadata = unsupported_metadata(image);
    for unsupported_feature in of_options.chain(in_metadata) {
        warn!("{unsupported_feature}");
    }
}

/// Below its level the controller does not learn of cordoned directories.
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
    let (name, own) = ("min.insync.replicas", config.min_insync_replicas);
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
    if config.remote_log_storage_system_enable {
        notices.push(
            "remote.log.storage.system.enable is not applied: all segments stay on local disks"
                .into(),
        );
    }
    notices
}

fn unsupported_metadata(image: &MetadataImage) -> Vec<String> {
    let mut notices = Vec::new();
    let resources = image.configs.sorted().into_iter();
    let tiered = resources.filter(|(resource, options)| is_tiered(resource, options));
    let tiered: Vec<String> = tiered.map(|(topic, _)| topic.name.clone()).collect();
    if !tiered.is_empty() {
        notices.push(format!(
            "tiered storage is not supported: records that are in remote storage only cannot be \
             read from {}",
            join_names(tiered.into_iter())
        ));
    }
    notices
}

/// Refuses to load logs if that would cost the remote records of one. Blocks on disk I/O.
pub(super) fn check_no_remote_records(dirs: &LogDirs, image: &MetadataImage) -> Result<(), String> {
    let resources = image.configs.sorted().into_iter();
    let tiered = resources.filter(|(resource, options)| is_tiered(resource, options));
    let mut found = Vec::new();
    for topic in tiered.filter_map(|(it, _)| image.topics.topic_by_name(&it.name)) {
        for index in topic.partitions.keys() {
            let partition = TopicPartition::new(topic.name.clone(), *index);
            found.extend(dirs.find_log_with_remote_part(&partition, topic.id));
        }
    }
    if found.is_empty() {
        return Ok(());
    }
    Err(format!(
        "tiered storage is not supported, and the older records of {} are in remote storage. No \
         partition was opened. Start Apache Kafka on these directories, and delete each such topic \
         or set remote.storage.enable=false and remote.log.delete.on.disable=true for it. To go on \
         with the local records alone, which gives the remote ones up, remove the file \
         leader-epoch-checkpoint of each such partition",
        join_names(found.iter().map(|it| it.display().to_string()))
    ))
}

/// Whether a resource is a topic whose old records may be only in remote storage.
pub fn is_tiered(resource: &Resource, options: &DynamicOptions) -> bool {
    let enabled = options.get("remote.storage.enable");
    resource.kind == ResourceType::Topic
        && enabled.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

fn join_names(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(MAX_NAMES);
    let listed: Vec<String> = names.take(MAX_NAMES).collect();
    match more {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_metadata::record::{ConfigRecord, Record};

    fn image(records: impl IntoIterator<Item = Record>) -> MetadataImage {
        let mut image = MetadataImage::default();
        for record in records {
            image.replay(&record).unwrap();
        }
        image
    }

    #[test]
    fn a_plain_cluster_needs_no_warning() {
        let (config, _) = BrokerConfig::from_properties(&[]).unwrap();
        assert!(unsupported_options(&config).is_empty());
        assert!(unsupported_metadata(&MetadataImage::default()).is_empty());
    }

    #[test]
    fn a_long_list_is_cut_short() {
        let names = join_names((0..12).map(|n| format!("topic-{n:02}")));
        assert!(names.ends_with("topic-09 and 2 more"), "{names}");
    }

    #[test]
    fn tiered_topics_have_a_line() {
        let tiered = Record::Config(ConfigRecord {
            resource_type: ResourceType::Topic.code(),
            resource_name: "archive".to_owned(),
            name: "remote.storage.enable".to_owned(),
            value: Some("true".to_owned()),
        });
        let notices = unsupported_metadata(&image([tiered]));
        assert_eq!(notices.len(), 1, "{notices:?}");
        assert!(notices[0].ends_with("from archive"), "{notices:?}");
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
