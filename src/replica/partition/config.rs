//! The configuration of a partition: the topic's own settings, and the broker's for everything
//! else.

use std::sync::Arc;
use std::time::Duration;

use super::isr::IsrLimits;
use crate::quota::lists::ThrottledReplicas;
use barnabas_base::logging::warn;
use barnabas_config::options::{EffectiveOptions, Options};
use barnabas_config::{BrokerConfig, CompressionType, OptionValues, TimestampType, TopicConfig};
use barnabas_log::config::LogConfig;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;
use barnabas_os::memory;
use barnabas_protocol::records::batch;
use barnabas_protocol::records::compress::{Codec, Compression};

const LOGGER: &str = "barnabas::replica::partition::config";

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

/// A segment is compacted only once it is closed, so one that must be compacted soon is closed soon
/// (LogConfig.maxSegmentMs).
fn segment_ms(topic: &TopicConfig) -> i64 {
    match topic.cleanup().compact {
        true => topic.segment_ms.min(topic.max_compaction_lag_ms),
        false => topic.segment_ms,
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
    pub(super) throttled_leaders: ThrottledReplicas,
    pub(super) throttled_followers: ThrottledReplicas,
}

/// Computes the configuration of a topic's partitions. The topic's own settings come from `image`.
pub(crate) fn partition_config(
    options: &Options,
    image: &MetadataImage,
    topic: &str,
) -> PartitionConfig {
    let current = options.current();
    let topic_overrides = image.configs.options_of(&Resource::topic(topic));
    let topic_overrides =
        topic_overrides.map_or_else(OptionValues::new, |own| OptionValues::clone(own));
    let mut config = read_partition_config(&current, &topic_overrides).unwrap_or_else(|| {
        // A later release may have stored settings that this one does not support.
        warn!(
            topic,
            "cannot parse the configuration of this topic, using the broker's defaults"
        );
        read_partition_config(&current, &OptionValues::new())
            .expect("the broker's own options were read at its start")
    });
    if topic == SHARE_GROUP_STATE_TOPIC {
        // Only its coordinator may delete records of this topic, whatever the options say.
        let log = Arc::make_mut(&mut config.log);
        (log.retention_ms, log.retention_bytes) = (-1, -1);
        (log.compact, log.delete) = (false, true);
    }
    config
}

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
        },
        throttled_leaders: ThrottledReplicas::parse(&topic.leader_replication_throttled_replicas),
        throttled_followers: ThrottledReplicas::parse(
            &topic.follower_replication_throttled_replicas,
        ),
    })
}
