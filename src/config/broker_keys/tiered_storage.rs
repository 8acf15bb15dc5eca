//! The options of tiered storage.

macro_rules! tiered_storage_keys {
    ($next:ident! $($others:tt)*) => { $next! { $($others)*
    /// The size of a tiered log on the local disk; -2 for its whole size.
    "log.local.retention.bytes"
        log_local_retention_bytes: i64 = "-2", AtLeast(-2), ClusterWide, Tiered;
    /// The age of a tiered log on the local disk; -2 for its whole age.
    "log.local.retention.ms" log_local_retention_ms: i64 = "-2", AtLeast(-2), ClusterWide, Tiered;
    /// The bytes of newer records after which a closed segment is copied to remote storage.
    "log.remote.copy.lag.bytes"
        log_remote_copy_lag_bytes: i64 = "-1", AtLeast(-1), ClusterWide, Tiered;
    /// The age at which a closed segment is copied to remote storage.
    "log.remote.copy.lag.ms" log_remote_copy_lag_ms: i64 = "0", AtLeast(-1), ClusterWide, Tiered;
    /// Whether an empty follower begins at the first offset that is not in remote storage.
    "follower.fetch.last.tiered.offset.enable": bool = "false", Any, ClusterWide, Tiered;
    /// Whether topics can keep old segments in remote storage.
    "remote.log.storage.system.enable"
        remote_log_storage_system_enable: bool = "false", Any, ReadOnly, Tiered;
    /// The class that copies segments to remote storage.
    "remote.log.storage.manager.class.name": Option<String> = Null, NonEmptyText, ReadOnly, Tiered;
    /// The class path of the remote storage manager.
    "remote.log.storage.manager.class.path": Option<String> = Null, Any, ReadOnly, Tiered;
    /// The prefix of the options for the remote storage manager.
    "remote.log.storage.manager.impl.prefix": String =
        "rsm.config.", NonEmptyText, ReadOnly, Tiered;
    /// The class that keeps the metadata of remote segments.
    "remote.log.metadata.manager.class.name": String =
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
        NonEmptyText, ReadOnly, Tiered;
    /// The class path of the remote metadata manager.
    "remote.log.metadata.manager.class.path": Option<String> = Null, Any, ReadOnly, Tiered;
    /// The prefix of the options for the remote metadata manager.
    "remote.log.metadata.manager.impl.prefix": String =
        "rlmm.config.", NonEmptyText, ReadOnly, Tiered;
    /// The listener through which the remote metadata manager connects to brokers.
    "remote.log.metadata.manager.listener.name": Option<String> =
        Null, NonEmptyText, ReadOnly, Tiered;
    /// The largest custom metadata of a remote segment.
    "remote.log.metadata.custom.metadata.max.bytes": i32 = "128", AtLeast(0), ReadOnly, Tiered;
    /// The disk space for indexes of remote segments.
    "remote.log.index.file.cache.total.size.bytes": i64 =
        "1073741824", AtLeast(1), ClusterWide, Tiered;
    /// The time for which an unused index of a remote segment stays on the local disk.
    "remote.log.index.file.cache.ttl.ms": i64 = "900000", AtLeast(-1), ReadOnly, Internal, Tiered;
    /// The interval at which logs are checked for segments to copy.
    "remote.log.manager.task.interval.ms": i64 = "30000", AtLeast(1), ReadOnly, Tiered;
    /// The first delay after a segment could not be copied.
    "remote.log.manager.task.retry.backoff.ms": i64 = "500", AtLeast(1), ReadOnly, Internal, Tiered;
    /// The longest delay after a segment could not be copied.
    "remote.log.manager.task.retry.backoff.max.ms": i64 =
        "30000", AtLeast(1), ReadOnly, Internal, Tiered;
    /// The random part of the delays after a segment could not be copied.
    "remote.log.manager.task.retry.jitter": f64 =
        "0.2", BetweenReal(0.0, 0.5), ReadOnly, Internal, Tiered;
    /// The number of threads that follow the leaders of tiered partitions.
    "remote.log.manager.thread.pool.size": i32 = "2", AtLeast(1), ReadOnly, Tiered;
    /// The newer name of `remote.log.manager.thread.pool.size`.
    "remote.log.manager.follower.thread.pool.size": i32 = "2", AtLeast(1), ClusterWide, Tiered;
    /// The number of threads that copy segments to remote storage.
    "remote.log.manager.copier.thread.pool.size": i32 = "10", AtLeast(1), ClusterWide, Tiered;
    /// The number of threads that delete segments from remote storage.
    "remote.log.manager.expiration.thread.pool.size": i32 = "10", AtLeast(1), ClusterWide, Tiered;
    /// The number of bytes a second that are copied to remote storage.
    "remote.log.manager.copy.max.bytes.per.second": i64 =
        "9223372036854775807", AtLeast(1), ClusterWide, Tiered;
    /// The number of time windows over which copying to remote storage is measured.
    "remote.log.manager.copy.quota.window.num": i32 = "11", AtLeast(1), ReadOnly, Tiered;
    /// The length of each time window for copying to remote storage.
    "remote.log.manager.copy.quota.window.size.seconds": i32 = "1", AtLeast(1), ReadOnly, Tiered;
    /// The number of bytes a second that are read from remote storage.
    "remote.log.manager.fetch.max.bytes.per.second": i64 =
        "9223372036854775807", AtLeast(1), ClusterWide, Tiered;
    /// The number of time windows over which reading from remote storage is measured.
    "remote.log.manager.fetch.quota.window.num": i32 = "11", AtLeast(1), ReadOnly, Tiered;
    /// The length of each time window for reading from remote storage.
    "remote.log.manager.fetch.quota.window.size.seconds": i32 = "1", AtLeast(1), ReadOnly, Tiered;
    /// The number of threads that read from remote storage.
    "remote.log.reader.threads": i32 = "10", AtLeast(1), ClusterWide, Tiered;
    /// The number of reads from remote storage that may wait.
    "remote.log.reader.max.pending.tasks": i32 = "100", AtLeast(1), ReadOnly, Tiered;
    /// The longest time for which a fetch waits for remote storage.
    "remote.fetch.max.wait.ms": i32 = "500", AtLeast(1), ClusterWide, Tiered;
    /// The longest time for which ListOffsets waits for remote storage.
    "remote.list.offsets.request.timeout.ms": i64 = "30000", AtLeast(1), ClusterWide, Tiered;
    } };
}
