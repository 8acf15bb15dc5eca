//! The options of topics, their logs and replicas.

macro_rules! log_keys {
    ($next:ident! $($others:tt)*) => { $next! { $($others)*
    // Topics and partitions
    /// Whether a topic is created when a client first requests it.
    "auto.create.topics.enable" auto_create_topics_enable: bool = "true", Any, ReadOnly;
    /// Whether topics can be deleted.
    "delete.topic.enable" delete_topic_enable: bool = "true", Any, ReadOnly;
    /// The number of partitions of a new topic if the client does not set it.
    "num.partitions" num_partitions: i32 = "1", AtLeast(1), ReadOnly;
    /// The number of replicas of a new topic if the client does not set it.
    "default.replication.factor" default_replication_factor: i32 = "1", Any, ReadOnly;
    /// The number of replicas that must be in sync for a write with `acks=all`.
    "min.insync.replicas" min_insync_replicas: i32 = "1", AtLeast(1), ClusterWide;
    /// Whether a replica that is not in sync may become leader. Records can be lost. The active
    /// controller decides, so a value for a single broker has no effect.
    "unclean.leader.election.enable"
        unclean_leader_election_enable: bool = "false", Any, ClusterWide;
    /// The interval at which partitions without a leader are checked for an unclean election.
    "unclean.leader.election.interval.ms"
        unclean_leader_election_interval_ms: i64 = "300000", AtLeast(1), ReadOnly, Internal;
    /// How long an election that compares the logs of replicas waits for a broker that is still
    /// starting. With 0, logs are not compared.
    "unclean.recovery.timeout.ms"
        unclean_recovery_timeout_ms: i32 = "20000", AtLeast(0), ReadOnly, Own;
    /// Whether the preferred replica automatically becomes leader again.
    "auto.leader.rebalance.enable"
        auto_leader_rebalance_enable: bool = "true", Any, ReadOnly;
    /// The interval at which partitions are checked for a leader that is not the preferred replica.
    "leader.imbalance.check.interval.seconds"
        leader_imbalance_check_interval_seconds: i64 = "300", AtLeast(1), ReadOnly;
    /// A Java class that accepts or rejects new topics. The node does not start if it is set.
    "create.topic.policy.class.name": Option<Class> = Null, Any, ReadOnly, Java;
    /// A Java class that accepts or rejects changed options. The node does not start if it is set.
    "alter.config.policy.class.name": Option<Class> = Null, Any, ReadOnly, Java;
    /// The compression of stored batches. `producer` keeps them as they are sent.
    "compression.type" compression_type: String = "producer", OneOf(COMPRESSION_TYPES), ClusterWide;
    /// The gzip level with which the broker compresses; -1 for the default of gzip.
    "compression.gzip.level" compression_gzip_level: i32 = "-1", BetweenOr(1, 9, -1), ClusterWide;
    /// The LZ4 level with which the broker compresses.
    "compression.lz4.level" compression_lz4_level: i32 = "9", Between(1, 17), ClusterWide;
    /// The Zstandard level with which the broker compresses.
    "compression.zstd.level" compression_zstd_level: i32 = "3", Between(-131_072, 22), ClusterWide;

    // Logs
    /// The directory of the partitions. `log.dirs` takes precedence.
    "log.dir" log_dir: String = "/tmp/kafka-logs", Any, ReadOnly;
    /// The directories of the partitions, usually one for each disk.
    "log.dirs" log_dirs: Option<String> = Null, Any, ReadOnly;
    /// The directories that get no new replicas: entries of `log.dirs`, or `*` for all.
    "cordoned.log.dirs" cordoned_log_dirs: Vec<String> = "", Names, PerBroker;
    /// Whether a starting node formats empty data directories. If not, it exits, so that a volume
    /// that is not mounted cannot become an empty node; `barnabas format` prepares new directories.
    "auto.format.enable" auto_format_enable: bool = "true", Any, ReadOnly, Own;
    /// A log begins a new segment when the active one has reached this size.
    "log.segment.bytes": i32 = "1073741824", AtLeast(1_048_576), ClusterWide;
    /// A log begins a new segment when the active one has reached this age.
    "log.roll.ms" log_roll_ms: Option<i64> = Null, Any, ClusterWide;
    /// The age in hours at which a log begins a new segment. `log.roll.ms` takes precedence.
    "log.roll.hours" log_roll_hours: i32 = "168", AtLeast(1), ReadOnly;
    /// The largest random time by which segments begin earlier, so that logs do not roll together.
    "log.roll.jitter.ms" log_roll_jitter_ms: Option<i64> = Null, Any, ClusterWide;
    /// The random time in hours by which segments begin earlier. `log.roll.jitter.ms` has
    /// precedence.
    "log.roll.jitter.hours" log_roll_jitter_hours: i32 = "0", AtLeast(0), ReadOnly;
    /// Segments are deleted when all their records are older than this; -1 for no limit.
    "log.retention.ms" log_retention_ms: Option<i64> = Null, Any, ClusterWide;
    /// The retention time of records in minutes. `log.retention.ms` takes precedence.
    "log.retention.minutes" log_retention_minutes: Option<i32> = Null, Any, ReadOnly;
    /// The retention time in hours. `log.retention.ms` and `log.retention.minutes` take precedence.
    "log.retention.hours" log_retention_hours: i32 = "168", Any, ReadOnly;
    /// The oldest segments of a partition are deleted while it is larger; -1 for no limit.
    "log.retention.bytes" log_retention_bytes: i64 = "-1", Any, ClusterWide;
    /// The interval at which logs are checked for segments to delete.
    "log.retention.check.interval.ms"
        log_retention_check_interval_ms: i64 = "300000", AtLeast(1), ReadOnly;
    /// What happens to old records: `delete` by age and size, `compact` by key, or both.
    "log.cleanup.policy": Vec<String> = "delete", OneOf(CLEANUP_POLICIES), ClusterWide;
    /// A log is synced to the disk after this many records.
    "log.flush.interval.messages"
        log_flush_interval_messages: i64 = "9223372036854775807", AtLeast(1), ClusterWide;
    /// A log is synced to the disk when a record has waited for this long.
    "log.flush.interval.ms": Option<i64> = Null, Any, ClusterWide;
    /// The interval at which logs are checked for records to sync.
    "log.flush.scheduler.interval.ms": i64 = "9223372036854775807", Any, ReadOnly;
    /// The interval at which the recovery points of logs are saved.
    "log.flush.offset.checkpoint.interval.ms"
        log_flush_offset_checkpoint_interval_ms: i32 = "60000", AtLeast(0), ReadOnly;
    /// The interval at which the start offsets of logs are saved.
    "log.flush.start.offset.checkpoint.interval.ms"
        log_flush_start_offset_checkpoint_interval_ms: i32 = "60000", AtLeast(0), ReadOnly;
    /// The number of bytes of records between two entries of an offset index.
    "log.index.interval.bytes": i32 = "4096", AtLeast(0), ClusterWide;
    /// The largest size of an index. A segment ends when one of its indexes is full.
    "log.index.size.max.bytes": i32 = "10485760", AtLeast(4), ClusterWide;
    /// The time after which the files of a deleted segment are removed from the disk.
    "log.segment.delete.delay.ms"
        log_segment_delete_delay_ms: i64 = "60000", AtLeast(0), ClusterWide;
    /// Whether a new segment reserves its full size on the disk.
    "log.preallocate": bool = "false", Any, ClusterWide;
    /// Whether records carry the time of the producer or, as `LogAppendTime`, of the append.
    "log.message.timestamp.type": String = "CreateTime", OneOf(TIMESTAMP_TYPES), ClusterWide;
    /// A record is rejected if its timestamp is further in the past than this.
    "log.message.timestamp.before.max.ms": i64 = "9223372036854775807", AtLeast(0), ClusterWide;
    /// A record is rejected if its timestamp is further in the future than this.
    "log.message.timestamp.after.max.ms": i64 = "3600000", AtLeast(0), ClusterWide;
    /// A broker stops if it could not report a failed directory to the controller for this long.
    "log.dir.failure.timeout.ms" log_dir_failure_timeout_ms: i64 = "30000", AtLeast(1), ReadOnly;
    /// The number of logs of each directory that are opened or recovered at once.
    "num.recovery.threads.per.data.dir"
        num_recovery_threads_per_data_dir: i32 = "2", AtLeast(1), ClusterWide;
    /// The time between the start and the first retention check.
    "log.initial.task.delay.ms"
        log_initial_task_delay_ms: i64 = "30000", AtLeast(0), ReadOnly, Internal;

    // Log cleaner
    /// Whether logs with the policy `compact` are compacted.
    "log.cleaner.enable" log_cleaner_enable: bool = "true", Any, ReadOnly;
    /// The number of logs that are compacted at once.
    "log.cleaner.threads" log_cleaner_threads: i32 = "1", AtLeast(0), ClusterWide;
    /// The memory in bytes for the keys of all logs that are being compacted.
    "log.cleaner.dedupe.buffer.size"
        log_cleaner_dedupe_buffer_size: i64 = "134217728", Any, ClusterWide;
    /// The memory in bytes for reading and writing in all cleaners together.
    "log.cleaner.io.buffer.size"
        log_cleaner_io_buffer_size: i32 = "524288", AtLeast(0), ClusterWide;
    /// The share of the memory for keys that may be used. More means more hash collisions.
    "log.cleaner.io.buffer.load.factor"
        log_cleaner_io_buffer_load_factor: f64 = "0.9", Any, ClusterWide;
    /// The number of bytes a second that all cleaners together may read and write.
    "log.cleaner.io.max.bytes.per.second"
        log_cleaner_io_max_bytes_per_second: f64 = "1.7976931348623157E308", Any, ClusterWide;
    /// The time until an idle cleaner looks for work again.
    "log.cleaner.backoff.ms" log_cleaner_backoff_ms: i64 = "15000", AtLeast(0), ClusterWide;
    /// The share of a log that must be uncompacted before it is compacted.
    "log.cleaner.min.cleanable.ratio": f64 = "0.5", BetweenReal(0.0, 1.0), ClusterWide;
    /// The time for which tombstones stay in a compacted log.
    "log.cleaner.delete.retention.ms": i64 = "86400000", AtLeast(0), ClusterWide;
    /// Records younger than this are not compacted.
    "log.cleaner.min.compaction.lag.ms": i64 = "0", AtLeast(0), ClusterWide;
    /// Records older than this are compacted, whatever share of the log is uncompacted.
    "log.cleaner.max.compaction.lag.ms": i64 = "9223372036854775807", AtLeast(1), ClusterWide;

    // Replication
    /// The number of fetchers that copy from one leader, each with one or two connections. A log
    /// directory that is slow gets a further one to itself.
    "num.replica.fetchers" num_replica_fetchers: i32 = "1", Any, ClusterWide;
    /// The number of bytes of one partition that a follower requests.
    "replica.fetch.max.bytes" replica_fetch_max_bytes: i32 = "1048576", AtLeast(0), ReadOnly;
    /// The number of bytes of all partitions that a follower requests.
    "replica.fetch.response.max.bytes"
        replica_fetch_response_max_bytes: i32 = "10485760", AtLeast(0), ReadOnly;
    /// The number of bytes for which the fetch of a follower waits.
    "replica.fetch.min.bytes" replica_fetch_min_bytes: i32 = "1", Any, ReadOnly;
    /// The longest time for which the fetch of a follower waits.
    "replica.fetch.wait.max.ms" replica_fetch_wait_max_ms: i32 = "500", Any, ReadOnly;
    /// The longest time that a follower waits after a failed fetch. The first wait is 1 ms.
    "replica.fetch.backoff.ms" replica_fetch_backoff_ms: i32 = "1000", AtLeast(0), ReadOnly;
    /// A follower that has not caught up for this long is no longer in sync.
    "replica.lag.time.max.ms" replica_lag_time_max_ms: i64 = "30000", Any, ReadOnly;
    /// The interval at which the high watermarks of partitions are saved.
    "replica.high.watermark.checkpoint.interval.ms"
        replica_high_watermark_checkpoint_interval_ms: i64 = "5000", Any, ReadOnly;
    /// The time that the fetch of a follower may take.
    "replica.socket.timeout.ms" replica_socket_timeout_ms: i32 = "30000", Any, ReadOnly;
    /// The size of the receive buffer of a follower's connection.
    "replica.socket.receive.buffer.bytes": i32 = "65536", Any, ReadOnly, Inert;
    /// With `org.apache.kafka.common.replica.RackAwareReplicaSelector`, consumers read from a replica
    /// in their `client.rack`. Otherwise they read from the leader.
    "replica.selector.class" replica_selector_class: Option<String> = Null, Any, ReadOnly;
    /// The number of replicas that are moved between directories at once.
    "num.replica.alter.log.dirs.threads"
        num_replica_alter_log_dirs_threads: Option<i32> = Null, Any, ReadOnly;
    /// The number of time windows over which throttled replication is measured.
    "replication.quota.window.num" replication_quota_window_num: i32 = "11", AtLeast(1), ReadOnly;
    /// The length of each time window for throttled replication.
    "replication.quota.window.size.seconds"
        replication_quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly;
    /// The number of time windows over which moves between directories are measured.
    "alter.log.dirs.replication.quota.window.num": i32 = "11", AtLeast(1), ReadOnly, Inert;
    /// The length of each time window for moves between directories.
    "alter.log.dirs.replication.quota.window.size.seconds": i32 = "1", AtLeast(1), ReadOnly, Inert;
    } };
}
