//! The options of a topic.

use super::error::ConfigError;
use super::key::config_keys;

/// The valid items of `cleanup.policy`.
pub(crate) const CLEANUP_POLICIES: &[&str] = &["compact", "delete"];
/// The valid values of `compression.type`.
pub(crate) const COMPRESSION_TYPES: &[&str] =
    &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
/// The valid values of `message.timestamp.type`.
pub(crate) const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];

config_keys! {
    /// The configuration of a topic, with values inherited from the broker and defaults.
    TopicConfig, table TOPIC_KEYS;

    /// What happens to old records: `delete` removes them by age and size, `compact` keeps the last
    /// one of each key. An empty list keeps all.
    "cleanup.policy" cleanup_policy: Vec<String> = "delete", OneOf(CLEANUP_POLICIES), Dynamic
        from ["log.cleanup.policy"];
    /// The compression of stored batches. `producer` keeps them as they are sent.
    "compression.type" compression_type: String = "producer", OneOf(COMPRESSION_TYPES), Dynamic
        from ["compression.type"];
    /// The gzip level with which the broker compresses; -1 for the default of gzip.
    "compression.gzip.level" compression_gzip_level: i32 = "-1", BetweenOr(1, 9, -1), Dynamic
        from ["compression.gzip.level"];
    /// The LZ4 level with which the broker compresses.
    "compression.lz4.level" compression_lz4_level: i32 = "9", Between(1, 17), Dynamic
        from ["compression.lz4.level"];
    /// The Zstandard level with which the broker compresses.
    "compression.zstd.level" compression_zstd_level: i32 = "3", Between(-131_072, 22), Dynamic
        from ["compression.zstd.level"];
    /// The time for which tombstones stay in a compacted log.
    "delete.retention.ms" delete_retention_ms: i64 = "86400000", AtLeast(0), Dynamic
        from ["log.cleaner.delete.retention.ms"];
    /// Whether share groups may use the topic for their dead letters.
    "errors.deadletterqueue.group.enable": bool = "false", Any, Dynamic, Newer;
    /// The time after which the files of a deleted segment are removed from the disk.
    "file.delete.delay.ms" file_delete_delay_ms: i64 = "60000", AtLeast(0), Dynamic
        from ["log.segment.delete.delay.ms"];
    /// The log is synced to the disk after this many records. With 1 a write is acknowledged when
    /// it is on the disk.
    "flush.messages" flush_messages: i64 = "9223372036854775807", AtLeast(1), Dynamic
        from ["log.flush.interval.messages"];
    /// The log is synced to the disk when a record has waited for this long.
    "flush.ms" flush_ms: i64 = "9223372036854775807", AtLeast(0), Dynamic
        from ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    /// The replicas that are throttled as followers, each as `partition:broker`, or `*` for all.
    "follower.replication.throttled.replicas"
        follower_replication_throttled_replicas: Vec<String> =
        "", ThrottledReplicas, Dynamic;
    /// The number of bytes of records between two entries of an offset index.
    "index.interval.bytes" index_interval_bytes: i32 = "4096", AtLeast(0), Dynamic
        from ["log.index.interval.bytes"];
    /// The segment size in tests, which may be smaller than `segment.bytes` allows.
    "internal.segment.bytes" internal_segment_bytes: Option<i32> = Null, Any, Dynamic, Internal;
    /// The replicas that are throttled as leaders, each as `partition:broker`, or `*` for all.
    "leader.replication.throttled.replicas"
        leader_replication_throttled_replicas: Vec<String> =
        "", ThrottledReplicas, Dynamic;
    /// The size of a tiered log on the local disk; -2 for its whole size.
    "local.retention.bytes" local_retention_bytes: i64 = "-2", AtLeast(-2), Dynamic
        from ["log.local.retention.bytes"];
    /// The age of a tiered log on the local disk; -2 for its whole age.
    "local.retention.ms" local_retention_ms: i64 = "-2", AtLeast(-2), Dynamic
        from ["log.local.retention.ms"];
    /// Records older than this are compacted, whatever share of the log is uncompacted.
    "max.compaction.lag.ms" max_compaction_lag_ms: i64 = "9223372036854775807", AtLeast(1), Dynamic
        from ["log.cleaner.max.compaction.lag.ms"];
    /// The largest record of a compressed batch in bytes, after decompression.
    "max.decompressed.message.bytes"
        max_decompressed_message_bytes: i32 = "2147483639", Between(1, 2_147_483_639), Dynamic
        from ["max.decompressed.message.bytes"], Newer;
    /// The largest record batch in bytes, after compression.
    "max.message.bytes" max_message_bytes: i32 = "1048588", AtLeast(0), Dynamic
        from ["message.max.bytes"];
    /// A record is rejected if its timestamp is further in the future than this.
    "message.timestamp.after.max.ms"
        message_timestamp_after_max_ms: i64 = "3600000", AtLeast(0), Dynamic
        from ["log.message.timestamp.after.max.ms"];
    /// A record is rejected if its timestamp is further in the past than this.
    "message.timestamp.before.max.ms"
        message_timestamp_before_max_ms: i64 = "9223372036854775807", AtLeast(0), Dynamic
        from ["log.message.timestamp.before.max.ms"];
    /// Whether records carry the time of their producer (`CreateTime`) or of the append
    /// (`LogAppendTime`).
    "message.timestamp.type"
        message_timestamp_type: String = "CreateTime", OneOf(TIMESTAMP_TYPES), Dynamic
        from ["log.message.timestamp.type"];
    /// The share of the log that must be uncompacted before it is compacted.
    "min.cleanable.dirty.ratio"
        min_cleanable_dirty_ratio: f64 = "0.5", BetweenReal(0.0, 1.0), Dynamic
        from ["log.cleaner.min.cleanable.ratio"];
    /// Records younger than this are not compacted.
    "min.compaction.lag.ms" min_compaction_lag_ms: i64 = "0", AtLeast(0), Dynamic
        from ["log.cleaner.min.compaction.lag.ms"];
    /// The number of replicas that must be in sync for a write with `acks=all`.
    "min.insync.replicas" min_insync_replicas: i32 = "1", AtLeast(1), Dynamic
        from ["min.insync.replicas"];
    /// Whether a new segment reserves its full size on the disk.
    "preallocate" preallocate: bool = "false", Any, Dynamic
        from ["log.preallocate"];
    /// The bytes of newer records after which a closed segment is copied to remote storage.
    "remote.copy.lag.bytes" remote_copy_lag_bytes: i64 = "-1", AtLeast(-1), Dynamic
        from ["log.remote.copy.lag.bytes"], Newer;
    /// The age at which a closed segment is copied to remote storage.
    "remote.copy.lag.ms" remote_copy_lag_ms: i64 = "0", AtLeast(-1), Dynamic
        from ["log.remote.copy.lag.ms"], Newer;
    /// Whether a tiered topic stops copying segments to remote storage.
    "remote.log.copy.disable" remote_log_copy_disable: bool = "false", Any, Dynamic;
    /// Whether the remote segments are deleted when `remote.storage.enable` is switched off.
    "remote.log.delete.on.disable"
        remote_log_delete_on_disable: bool = "false", Any, Dynamic;
    /// Whether the topic keeps old segments in remote storage.
    "remote.storage.enable" remote_storage_enable: bool = "false", Any, Dynamic;
    /// The oldest segments of a partition are deleted while it is larger than this; -1 for no
    /// limit.
    "retention.bytes" retention_bytes: i64 = "-1", Any, Dynamic
        from ["log.retention.bytes"];
    /// Segments are deleted when all their records are older than this; -1 for no limit.
    "retention.ms" retention_ms: i64 = "604800000", AtLeast(-1), Dynamic
        from [
            "log.retention.ms",
            "log.retention.minutes" * 60_000,
            "log.retention.hours" * 3_600_000
        ];
    /// The log begins a new segment when the active one has reached this size.
    "segment.bytes" segment_bytes: i32 = "1073741824", AtLeast(1_048_576), Dynamic
        from ["log.segment.bytes"];
    /// The largest size of an index. A segment ends when one of its indexes is full.
    "segment.index.bytes" segment_index_bytes: i32 = "10485760", AtLeast(4), Dynamic
        from ["log.index.size.max.bytes"];
    /// The largest random time by which a new segment begins earlier, so that logs do not roll
    /// together.
    "segment.jitter.ms" segment_jitter_ms: i64 = "0", AtLeast(0), Dynamic
        from ["log.roll.jitter.ms", "log.roll.jitter.hours" * 3_600_000];
    /// The log begins a new segment when the active one has reached this age.
    "segment.ms" segment_ms: i64 = "604800000", AtLeast(1), Dynamic
        from ["log.roll.ms", "log.roll.hours" * 3_600_000];
    /// Whether a replica that is not in sync may become leader if no other is left. Records can be
    /// lost.
    "unclean.leader.election.enable" unclean_leader_election_enable: bool = "false", Any, Dynamic
        from ["unclean.leader.election.enable"];
}

/// The treatment of old records: compaction, deletion, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub compact: bool,
    pub delete: bool,
}

impl CleanupPolicy {
    /// Creates the policy from the items of `cleanup.policy`.
    pub(crate) fn from_names(names: &[String]) -> Self {
        let has = |name: &str| names.iter().any(|given| given == name);
        Self {
            compact: has("compact"),
            delete: has("delete"),
        }
    }
}

/// The compression of stored batches: that of the producer, or always the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompressionType {
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl CompressionType {
    /// Parses a value of `compression.type`.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "producer" => Some(Self::Producer),
            "uncompressed" => Some(Self::Uncompressed),
            "gzip" => Some(Self::Gzip),
            "snappy" => Some(Self::Snappy),
            "lz4" => Some(Self::Lz4),
            "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }
}

/// The source of a record's timestamp: the producer or the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

impl TopicConfig {
    /// The treatment of old records.
    pub fn cleanup(&self) -> CleanupPolicy {
        CleanupPolicy::from_names(&self.cleanup_policy)
    }

    /// The compression of stored batches.
    pub fn compression(&self) -> CompressionType {
        CompressionType::from_name(&self.compression_type).expect("parsing allows only known names")
    }

    /// The source of a record's timestamp: the producer or the broker.
    pub fn timestamp_type(&self) -> TimestampType {
        if self.message_timestamp_type == "LogAppendTime" {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// The size at which the log begins a new segment; tests may set a small one.
    pub fn segment_size(&self) -> i32 {
        self.internal_segment_bytes.unwrap_or(self.segment_bytes)
    }

    /// Checks conditions among several options. `is_tiering_enabled` is the setting of the broker;
    /// `was_tiered` is whether the topic has used remote storage before.
    pub(crate) fn check_consistency(
        &self,
        is_tiering_enabled: bool,
        was_tiered: bool,
    ) -> Result<(), ConfigError> {
        if self.min_compaction_lag_ms > self.max_compaction_lag_ms {
            return Err(ConfigError::invalid_config(format!(
                "conflict topic config setting min.compaction.lag.ms ({}) > \
                 max.compaction.lag.ms ({})",
                self.min_compaction_lag_ms, self.max_compaction_lag_ms
            )));
        }
        if self.remote_storage_enable {
            self.check_tiered(is_tiering_enabled)
        } else if was_tiered && !self.remote_log_delete_on_disable {
            Err(ConfigError::invalid_config(KEEPS_REMOTE_DATA))
        } else {
            Ok(())
        }
    }

    fn check_tiered(&self, tiering: bool) -> Result<(), ConfigError> {
        if !tiering {
            return Err(ConfigError::invalid_config(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be \
                 configured with remote log storage.",
            ));
        }
        if self.cleanup().compact {
            return Err(ConfigError::invalid_config(
                "Remote log storage only supports topics with cleanup.policy=delete or \
                 cleanup.policy being an empty list.",
            ));
        }
        check_local_retention(
            NamedNumber::new("local.retention.bytes", self.local_retention_bytes),
            NamedNumber::new("retention.bytes", self.retention_bytes),
        )?;
        check_local_retention(
            NamedNumber::new("local.retention.ms", self.local_retention_ms),
            NamedNumber::new("retention.ms", self.retention_ms),
        )?;
        check_copy_lag(
            NamedNumber::new("remote.copy.lag.bytes", self.remote_copy_lag_bytes),
            NamedNumber::new("local.retention.bytes", self.local_retention_bytes),
            self.retention_bytes,
        )?;
        check_copy_lag(
            NamedNumber::new("remote.copy.lag.ms", self.remote_copy_lag_ms),
            NamedNumber::new("local.retention.ms", self.local_retention_ms),
            self.retention_ms,
        )?;
        self.check_disabled_copying()
    }

    fn check_disabled_copying(&self) -> Result<(), ConfigError> {
        let differs = |local: i64, total: i64| local != -2 && local != total;
        if !self.remote_log_copy_disable {
            return Ok(());
        }
        let name = if differs(self.local_retention_bytes, self.retention_bytes) {
            "bytes"
        } else if differs(self.local_retention_ms, self.retention_ms) {
            "ms"
        } else {
            return Ok(());
        };
        Err(ConfigError::invalid_config(format!(
            "When `remote.log.copy.disable` is set to true, the `local.retention.{name}` and \
             `retention.{name}` must be set to the identical value because there will be no more \
             logs copied to the remote storage."
        )))
    }
}

/// The value of a numeric option, with its name for error messages.
#[derive(Clone, Copy)]
pub(super) struct NamedNumber {
    name: &'static str,
    value: i64,
}

impl NamedNumber {
    pub(super) fn new(name: &'static str, value: i64) -> Self {
        Self { name, value }
    }
}

/// Checks that the local retention of a tiered log does not exceed its total retention (KIP-405).
pub(super) fn check_local_retention(
    local: NamedNumber,
    total: NamedNumber,
) -> Result<(), ConfigError> {
    let why = match (local.value, total.value) {
        (-2, _) | (_, -1) => return Ok(()),
        (-1, _) => {
            format!(
                "Value must not be -1 as {} value is set as {}.",
                total.name, total.value
            )
        }
        (part, whole) if part > whole => {
            format!(
                "Value must not be more than {} property value: {whole}",
                total.name
            )
        }
        _ => return Ok(()),
    };
    Err(ConfigError::invalid_value(local.name, local.value, why))
}

/// Checks that a segment is due for remote storage before its local retention ends (KIP-1241).
pub(super) fn check_copy_lag(
    lag: NamedNumber,
    local: NamedNumber,
    total_retention: i64,
) -> Result<(), ConfigError> {
    let limit = match local.value {
        -2 => total_retention,
        own => own,
    };
    if limit < 0 || lag.value <= limit {
        return Ok(());
    }
    let why = format!(
        "Value must not exceed {} (effective value: {limit})",
        local.name
    );
    Err(ConfigError::invalid_value(lag.name, lag.value, why))
}

const KEEPS_REMOTE_DATA: &str = "It is invalid to disable remote storage without deleting remote \
    data. If you want to keep the remote data and turn to read only, please set \
    `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote \
    storage and delete all remote data, please set \
    `remote.storage.enable=false,remote.log.delete.on.disable=true`.";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;

    fn tiered(more: &[(&str, &str)]) -> TopicConfig {
        let (broker, _) = BrokerConfig::from_properties(&[]).unwrap();
        let enable = [("remote.storage.enable", "true")];
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        broker
            .topic_config(&enable.iter().chain(more).map(pair).collect())
            .unwrap()
    }

    fn refusal(more: &[(&str, &str)]) -> String {
        tiered(more)
            .check_consistency(true, false)
            .unwrap_err()
            .message
    }

    #[test]
    fn local_retention_must_not_exceed_total_retention() {
        assert_eq!(tiered(&[]).check_consistency(true, false), Ok(()));
        assert!(
            tiered(&[])
                .check_consistency(false, false)
                .unwrap_err()
                .message
                .starts_with("Tiered Storage")
        );
        assert_eq!(
            refusal(&[("retention.ms", "5"), ("local.retention.ms", "6")]),
            "Invalid value 6 for configuration local.retention.ms: Value must not be more than \
             retention.ms property value: 5"
        );
        assert_eq!(
            refusal(&[("retention.bytes", "5"), ("local.retention.bytes", "-1")]),
            "Invalid value -1 for configuration local.retention.bytes: Value must not be -1 as \
             retention.bytes value is set as 5."
        );
        assert!(refusal(&[("cleanup.policy", "compact")]).starts_with("Remote log storage only"));
        let stopped = [
            ("remote.log.copy.disable", "true"),
            ("local.retention.ms", "5"),
        ];
        assert!(refusal(&stopped).starts_with("When `remote.log.copy.disable` is set to true"));
    }

    #[test]
    fn the_copy_lag_of_a_tiered_topic_must_not_exceed_its_local_retention() {
        let lag = ("remote.copy.lag.ms", "6");
        assert_eq!(
            refusal(&[lag, ("retention.ms", "5")]),
            "Invalid value 6 for configuration remote.copy.lag.ms: Value must not exceed \
             local.retention.ms (effective value: 5)"
        );
        let bytes = [
            ("remote.copy.lag.bytes", "6"),
            ("local.retention.bytes", "0"),
        ];
        assert!(refusal(&bytes).ends_with("local.retention.bytes (effective value: 0)"));
        let is_valid = |more: &[(&str, &str)]| tiered(more).check_consistency(true, false).is_ok();
        assert!(is_valid(&[lag, ("retention.ms", "6")]));
        assert!(is_valid(&[lag, ("retention.ms", "-1")]));
        assert!(is_valid(&[
            lag,
            ("retention.ms", "5"),
            ("remote.storage.enable", "false")
        ]));
    }

    #[test]
    fn tiering_can_only_end_with_the_deletion_of_remote_data() {
        let kept = tiered(&[("remote.storage.enable", "false")]);
        assert_eq!(
            kept.check_consistency(true, true).unwrap_err().message,
            KEEPS_REMOTE_DATA
        );
        let gone = [
            ("remote.storage.enable", "false"),
            ("remote.log.delete.on.disable", "true"),
        ];
        assert_eq!(tiered(&gone).check_consistency(true, true), Ok(()));
    }

    #[test]
    fn an_internal_option_allows_smaller_segments() {
        let small = tiered(&[("internal.segment.bytes", "1000")]);
        assert_eq!(
            (small.segment_bytes, small.segment_size()),
            (1_073_741_824, 1000)
        );
    }
}
