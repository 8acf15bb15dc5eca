//! The configuration of a partition: the topic's own settings, and the broker's for everything
//! else.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::isr::IsrLimits;
use super::mirror::MirrorConfig;
use crate::quota::lists::ThrottledReplicas;
use barnabas_base::logging::warn;
use barnabas_config::options::EffectiveOptions;
use barnabas_config::{BrokerConfig, CompressionType, OptionValues, TimestampType, TopicConfig};
use barnabas_log::config::{LogConfig, Tiering};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::names::{
    GROUP_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC,
};
use barnabas_metadata::own_topics::{Owner, is_internal_for_tools};
use barnabas_os::memory;
use barnabas_protocol::records::batch;
use barnabas_protocol::records::compress::{Codec, Compression};
use barnabas_protocol::sync_proof::SyncedTopics;

const LOGGER: &str = "barnabas::replica::partition::config";

const FLUSH_MESSAGES: &str = "flush.messages";

/// Minimum decompressed size of a batch that is always allowed. Larger ones are allowed if
/// `socket.request.max.bytes` allows larger requests.
const DECOMPRESSED_BYTES_LIMIT_MIN: u64 = 128 << 20;

/// A duration from an option in milliseconds; negative values become zero.
pub(crate) fn duration_from_ms(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Converts topic and broker options to the configuration of a log.
pub(super) fn log_config(topic: &TopicConfig, broker: &BrokerConfig) -> LogConfig {
    let cleanup = topic.cleanup();
    let request_bytes = u64::try_from(broker.socket_request_max_bytes).unwrap_or(0);
    LogConfig {
        segment_bytes: u64::try_from(topic.segment_size()).unwrap_or(u64::MAX),
        segment_ms: segment_ms(topic),
        segment_jitter_ms: topic.segment_jitter_ms,
        segment_index_bytes: usize::try_from(topic.segment_index_bytes).unwrap_or(usize::MAX),
        index_interval_bytes: u64::try_from(topic.index_interval_bytes).unwrap_or(0),
        max_message_bytes: usize::try_from(topic.max_message_bytes).unwrap_or(0),
        inflated_bytes_max: DECOMPRESSED_BYTES_LIMIT_MIN.max(request_bytes),
        node_bytes: memory::of_node(broker.node_memory_bytes) as u64,
        record_bytes_max: topic.max_decompressed_message_bytes.unsigned_abs().into(),
        timestamp_type: match topic.timestamp_type() {
            TimestampType::CreateTime => batch::TimestampType::CreateTime,
            TimestampType::LogAppendTime => batch::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        compression: topic_compression(topic),
        compact: cleanup.compact,
        delete: cleanup.delete,
        retention_ms: topic.retention_ms,
        retention_bytes: topic.retention_bytes,
        tiering: tiering(topic, broker),
        remote_storage_enable: topic.remote_storage_enable,
        deletes_remote_part: topic.remote_log_delete_on_disable,
        uses_reserve: false,
        file_delete_delay_ms: topic.file_delete_delay_ms,
        delete_retention_ms: topic.delete_retention_ms,
        min_cleanable_ratio: topic.min_cleanable_dirty_ratio,
        min_compaction_lag_ms: topic.min_compaction_lag_ms,
        max_compaction_lag_ms: topic.max_compaction_lag_ms,
        flush_messages: topic.flush_messages,
        flush_ms: topic.flush_ms,
        preallocate: topic.preallocate,
        producer_id_expiration_ms: i64::from(broker.producer_id_expiration_ms),
        ..LogConfig::default()
    }
}

/// The tiering options of a topic; `None` unless it is tiered and this node has a remote store.
fn tiering(topic: &TopicConfig, broker: &BrokerConfig) -> Option<Tiering> {
    let or = |own: i64, inherits: i64, other: i64| if own == inherits { other } else { own };

    // In the options of a topic, -2 for a local retention means that of the whole topic, and -1 for
    // a copy lag means the local retention.
    let local_retention_ms = or(topic.local_retention_ms, -2, topic.retention_ms);
    let local_retention_bytes = or(topic.local_retention_bytes, -2, topic.retention_bytes);
    (topic.remote_storage_enable && broker.remote_store().is_some()).then(|| Tiering {
        local_retention_ms,
        local_retention_bytes,
        copy_lag_ms: or(topic.remote_copy_lag_ms, -1, local_retention_ms),
        copy_lag_bytes: or(topic.remote_copy_lag_bytes, -1, local_retention_bytes),
        is_read_only: topic.remote_log_copy_disable,
    })
}

/// A segment is compacted only once it is closed, so one that must be compacted soon is closed soon
/// (LogConfig.maxSegmentMs).
fn segment_ms(topic: &TopicConfig) -> i64 {
    if topic.cleanup().compact {
        topic.segment_ms.min(topic.max_compaction_lag_ms)
    } else {
        topic.segment_ms
    }
}

fn topic_compression(topic: &TopicConfig) -> Option<Compression> {
    let with_level = |codec, level| {
        let level = Some(level);
        Some(Compression { codec, level })
    };
    match topic.compression() {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => Some(Codec::None.into()),
        CompressionType::Gzip => with_level(Codec::Gzip, topic.compression_gzip_level),
        CompressionType::Snappy => Some(Codec::Snappy.into()),
        CompressionType::Lz4 => with_level(Codec::Lz4, topic.compression_lz4_level),
        CompressionType::Zstd => with_level(Codec::Zstd, topic.compression_zstd_level),
    }
}

#[derive(Clone, Debug)]
pub(crate) struct PartitionConfig {
    pub(crate) log: Arc<LogConfig>,
    pub(crate) isr_limits: IsrLimits,
    pub(super) mirror: Option<Arc<MirrorConfig>>,
    pub(super) throttled_leaders: ThrottledReplicas,
    pub(super) throttled_followers: ThrottledReplicas,
}

/// Returns the configuration of a topic's partitions.
pub(crate) type ConfigOf<'a> = &'a dyn Fn(&str) -> PartitionConfig;

/// The topics whose logs sync every record under these options.
pub(crate) fn synced_topics(options: &EffectiveOptions, image: &MetadataImage) -> SyncedTopics {
    let by_default = options.config.log_flush_interval_messages == 1;
    let mut topics = BTreeMap::from_iter(topics_with_own_flush(image));
    if has_synced_user_topic(image) {
        topics.insert(TRANSACTION_STATE_TOPIC, true);
        // This topic always syncs, and the leader of a tiered topic needs it after a crash.
        topics.insert(REMOTE_LOG_METADATA_TOPIC, true);
    }
    let exceptions = topics.into_iter().filter(|(_, syncs)| *syncs != by_default);
    SyncedTopics {
        by_default,
        exceptions: exceptions.map(|(name, _)| name.to_owned()).collect(),
    }
}

/// Whether any topic of a user has its own `flush.messages=1`.
///
/// The records of a transaction can then survive a power loss, so the state of the transaction must
/// survive it too. The followers of the coordinators' topics cannot see which topics a transaction
/// includes, so the state of all transactions is synced.
pub(crate) fn has_synced_user_topic(image: &MetadataImage) -> bool {
    topics_with_own_flush(image).any(|(name, syncs)| syncs && !is_internal_for_tools(name))
}

/// The topics that set `flush.messages`, and whether they sync every record.
fn topics_with_own_flush(image: &MetadataImage) -> impl Iterator<Item = (&str, bool)> {
    let topics = image.configs.of_type(ResourceType::Topic);
    topics.filter_map(|(name, it)| Some((name, is_one(it.get(FLUSH_MESSAGES)?))))
}

fn is_one(value: &str) -> bool {
    value.trim_ascii().parse() == Ok(1)
}

/// Computes the configuration of a topic's partitions. The topic's own settings come from `image`.
pub(crate) fn partition_config(
    current: &EffectiveOptions,
    image: &MetadataImage,
    topic: &str,
) -> PartitionConfig {
    let topic_overrides = image.configs.options_of(&Resource::topic(topic));
    let topic_overrides =
        topic_overrides.map_or_else(OptionValues::new, |own| OptionValues::clone(own));
    let mut config = read_partition_config(current, &topic_overrides).unwrap_or_else(|| {
        let usable = usable_options(&current.config, topic, &topic_overrides);
        read_partition_config(current, &usable)
            .expect("each option is parsed by itself, and the broker's were read at its start")
    });
    config.mirror = MirrorConfig::of(image, topic);
    if let Some(restore) = image.restore() {
        let log = Arc::make_mut(&mut config.log);
        log.retention_resumes_ms = restore.retention_resumes_ms(log.retention_ms);
    }
    if Owner::by_name(topic).is_some() {
        Arc::make_mut(&mut config.log).tiering = None;
    }
    if topic == TRANSACTION_STATE_TOPIC && has_synced_user_topic(image) {
        Arc::make_mut(&mut config.log).flush_messages = 1;
    }
    if topic == GROUP_METADATA_TOPIC {
        Arc::make_mut(&mut config.log).syncs_transactions = has_synced_user_topic(image);
    }
    if topic == REMOTE_LOG_METADATA_TOPIC {
        let log = Arc::make_mut(&mut config.log);

        // This topic lists the remote segments, and local segments are deleted on the strength of
        // its records. So no power loss may shorten it.
        log.flush_messages = 1;

        // If an outage of the remote store has filled the disk, segments can be deleted only after
        // their copies are recorded in this topic. So its appends may use the reserved space.
        log.uses_reserve = true;
    }
    if [SHARE_GROUP_STATE_TOPIC, REMOTE_LOG_METADATA_TOPIC].contains(&topic) {
        // The state in these topics needs its old records, whatever the options say.
        let log = Arc::make_mut(&mut config.log);
        log.retention_ms = -1;
        log.retention_bytes = -1;
        log.compact = false;
        log.delete = true;
    }
    config
}

/// The options of a topic without those that cannot be parsed, which a later release may have
/// stored. All others stay in force, because they decide which records are kept and how safely.
fn usable_options(broker: &BrokerConfig, topic: &str, own: &OptionValues) -> OptionValues {
    let mut usable = own.clone();
    for (name, value) in own {
        let alone = OptionValues::from([(name.clone(), value.clone())]);
        if broker.topic_config(&alone).is_ok() {
            continue;
        }
        warn!(
            topic,
            option = name,
            "cannot parse an option of this topic, ignoring it"
        );
        usable.remove(name);
        for (name, value) in substitutes_for(name) {
            usable.insert((*name).to_owned(), (*value).to_owned());
        }
    }
    usable
}

/// The options that stand in for one that cannot be parsed, where the broker's default could delete
/// records that the topic is meant to keep.
fn substitutes_for(name: &str) -> &'static [(&'static str, &'static str)] {
    match name {
        "cleanup.policy" => &[
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
        ],
        "retention.ms" => &[("retention.ms", "-1")],
        "retention.bytes" => &[("retention.bytes", "-1")],
        "remote.storage.enable" => &[("remote.log.delete.on.disable", "false")],
        _ => &[],
    }
}

/// Combines the options of a topic with those of the broker; `None` if they cannot be parsed.
fn read_partition_config(
    current: &EffectiveOptions,
    topic_overrides: &OptionValues,
) -> Option<PartitionConfig> {
    let topic = current.config.topic_config(topic_overrides).ok()?;
    Some(PartitionConfig {
        log: Arc::new(log_config(&topic, &current.config)),
        isr_limits: IsrLimits {
            min_in_sync: usize::try_from(topic.min_insync_replicas).unwrap_or(1),
            lag_max: duration_from_ms(current.config.replica_lag_time_max_ms),
            keeps_deletions: topic.flush_messages == 1,
        },
        mirror: None,
        throttled_leaders: ThrottledReplicas::parse(&topic.leader_replication_throttled_replicas),
        throttled_followers: ThrottledReplicas::parse(
            &topic.follower_replication_throttled_replicas,
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata_updates_test::topic_option;
    use barnabas_config::options::Options;

    fn broker_options() -> Options {
        let broker = [
            ("remote.log.storage.url", "file:///store"),
            ("log.retention.ms", "1000"),
            ("log.retention.bytes", "2000"),
        ];
        let broker = broker.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Options::new(BrokerConfig::from_properties(&broker).unwrap().0)
    }

    fn image_with(topic: &str, options: &[(&str, &str)]) -> MetadataImage {
        let mut image = MetadataImage::default();
        for (name, value) in options {
            let option = topic_option(topic, name, Some(*value));
            image.replay(&option).unwrap();
        }
        image
    }

    fn config_with(topic: &str, options: &[(&str, &str)]) -> Arc<LogConfig> {
        let image = image_with(topic, options);
        partition_config(&broker_options().current(), &image, topic).log
    }

    /// The configuration of a topic with these options and one that only a later release accepts.
    fn with_invalid_option(others: &[(&str, &str)]) -> Arc<LogConfig> {
        config_with(
            "t",
            &[&[("compression.type", "future")][..], others].concat(),
        )
    }

    #[test]
    fn an_invalid_option_leaves_the_others_in_force() {
        let compacted = with_invalid_option(&[("cleanup.policy", "compact")]);
        assert!(compacted.compact && !compacted.delete);
        let tiered =
            with_invalid_option(&[("retention.ms", "5000"), ("remote.storage.enable", "true")]);
        assert!(tiered.tiering.is_some());
        assert_eq!([tiered.retention_ms, tiered.retention_bytes], [5000, 2000]);
        let options = [("segment.ms", "future"), ("min.insync.replicas", "3")];
        let config = partition_config(&broker_options().current(), &image_with("t", &options), "t");
        assert_eq!(config.isr_limits.min_in_sync, 3);
    }

    #[test]
    fn an_invalid_policy_or_retention_deletes_no_records() {
        for (invalid, retention) in [
            ("cleanup.policy", [-1, -1]),
            ("retention.ms", [-1, 30]),
            ("retention.bytes", [1000, -1]),
        ] {
            let config = config_with("t", &[("retention.bytes", "30"), (invalid, "future")]);
            assert_eq!([config.retention_ms, config.retention_bytes], retention);
            assert!(!config.compact);
        }
    }

    #[test]
    fn a_topic_with_an_invalid_option_still_syncs_every_record() {
        assert!(with_invalid_option(&[(FLUSH_MESSAGES, " 1")]).syncs_every_record());
        assert!(!with_invalid_option(&[(FLUSH_MESSAGES, "2")]).syncs_every_record());
    }

    #[test]
    fn an_invalid_value_of_the_tiering_option_keeps_the_remote_records() {
        let options = [
            ("remote.storage.enable", "future"),
            ("remote.log.delete.on.disable", "true"),
        ];
        let config = config_with("t", &options);
        assert!(config.tiering.is_none() && !config.deletes_remote_part);
    }

    #[test]
    fn no_option_removes_the_state_of_share_groups_or_remote_segments() {
        for (topic, keeps_all) in [
            (SHARE_GROUP_STATE_TOPIC, true),
            (REMOTE_LOG_METADATA_TOPIC, true),
            (GROUP_METADATA_TOPIC, false),
            ("t", false),
        ] {
            let config = config_with(topic, &[("cleanup.policy", "compact")]);
            let retention = if keeps_all { [-1, -1] } else { [1000, 2000] };
            assert_eq!([config.retention_ms, config.retention_bytes], retention);
            assert_eq!([config.delete, config.compact], [keeps_all, !keeps_all]);
            let lists_segments = topic == REMOTE_LOG_METADATA_TOPIC;
            assert_eq!(config.uses_reserve, lists_segments);
            assert_eq!(config.syncs_every_record(), lists_segments);
        }
    }

    #[test]
    fn transactions_are_synced_while_a_topic_of_a_user_syncs_every_record() {
        let options = broker_options().current();
        for (topic, messages, are_synced) in [
            ("t", "1", true),
            ("t", "2", false),
            (SHARE_GROUP_STATE_TOPIC, "1", false),
        ] {
            let image = image_with(topic, &[(FLUSH_MESSAGES, messages)]);
            let config = |topic| partition_config(&options, &image, topic).log;
            let synced = synced_topics(&options, &image);
            assert_eq!(synced.contains(topic), messages == "1");
            assert_eq!(synced.contains(TRANSACTION_STATE_TOPIC), are_synced);
            let states = config(TRANSACTION_STATE_TOPIC);
            assert_eq!(states.syncs_every_record(), are_synced);
            assert_eq!(config(GROUP_METADATA_TOPIC).syncs_transactions, are_synced);
            let other = config("other");
            assert!(!other.syncs_every_record() && !other.syncs_transactions);
        }
    }

    #[test]
    fn local_retention_and_copy_lag_can_inherit_their_limits() {
        let limits = |options: &[(&str, &str)]| {
            let options = [&[("remote.storage.enable", "true")][..], options].concat();
            assert!(
                config_with(GROUP_METADATA_TOPIC, &options)
                    .tiering
                    .is_none()
            );
            let it = config_with("t", &options).tiering.unwrap();
            let local = [it.local_retention_ms, it.local_retention_bytes];
            [local, [it.copy_lag_ms, it.copy_lag_bytes]]
        };
        let inherited_lag = [
            ("remote.copy.lag.ms", "-1"),
            ("remote.copy.lag.bytes", "-1"),
        ];
        let own_lag = [("remote.copy.lag.ms", "1"), ("remote.copy.lag.bytes", "2")];
        let local = [
            ("local.retention.ms", "10"),
            ("local.retention.bytes", "20"),
        ];
        assert_eq!(limits(&inherited_lag), [[1000, 2000]; 2]);
        assert_eq!(limits(&[local, inherited_lag].concat()), [[10, 20]; 2]);
        assert_eq!(limits(&[local, own_lag].concat()), [[10, 20], [1, 2]]);
    }

    #[test]
    fn the_compaction_lag_closes_the_segments_only_of_a_compacted_topic() {
        for (policy, lag_ms, segment_ms) in [
            ("compact", "4000", 4000),
            ("compact", "6000", 5000),
            ("delete", "4000", 5000),
        ] {
            let options = [
                ("cleanup.policy", policy),
                ("max.compaction.lag.ms", lag_ms),
                ("segment.ms", "5000"),
            ];
            assert_eq!(config_with("t", &options).segment_ms, segment_ms);
        }
    }
}
