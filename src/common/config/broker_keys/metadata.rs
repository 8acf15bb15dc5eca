//! The options of quotas and metrics, and of the metadata quorum.

macro_rules! metadata_keys {
    ($next:ident! $($others:tt)*) => { $next! { $($others)*
    // Quotas and metrics
    /// The number of time windows over which the rates of clients and of new connections are measured.
    "quota.window.num" quota_window_num: i32 = "11", AtLeast(1), ReadOnly;
    /// The length of each time window for the rates of clients.
    "quota.window.size.seconds" quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly;
    /// The number of time windows over which changes of topics are measured.
    "controller.quota.window.num" controller_quota_window_num: i32 = "11", AtLeast(1), ReadOnly;
    /// The length of each time window for changes of topics.
    "controller.quota.window.size.seconds"
        controller_quota_window_size_seconds: i32 = "1", AtLeast(1), ReadOnly;
    /// The Java class that determines the quotas of clients.
    "client.quota.callback.class": Option<Class> = Null, Any, ReadOnly, Java;
    /// The maximum number of topics with their own series at `/metrics`; the busiest are chosen.
    "metrics.max.topics" metrics_max_topics: i32 = "1000", AtLeast(0), ClusterWide, Own;
    /// The maximum number of partitions with their own series at `/metrics`. The same limit applies
    /// separately to committed offsets.
    "metrics.max.partitions" metrics_max_partitions: i32 = "1000", AtLeast(0), ClusterWide, Own;
    /// The maximum number of groups with their own series at `/metrics`; those with members are
    /// chosen first, then those with the largest lag.
    "metrics.max.groups" metrics_max_groups: i32 = "500", AtLeast(0), ClusterWide, Own;
    /// The maximum number of clients with their own series at `/metrics`. The same limit applies
    /// separately to clients that push their own metrics.
    "metrics.max.clients" metrics_max_clients: i32 = "100", AtLeast(0), ClusterWide, Own;
    /// The Java classes that export metrics.
    "metric.reporters": Vec<String> =
        "org.apache.kafka.common.metrics.JmxReporter", Any, ClusterWide, Java;
    /// The number of samples from which Java metrics are computed.
    "metrics.num.samples": i32 = "2", AtLeast(1), ReadOnly, Java;
    /// The time window of each sample of Java metrics.
    "metrics.sample.window.ms": i64 = "30000", AtLeast(1), ReadOnly, Java;
    /// The level of detail of Java metrics.
    "metrics.recording.level": String = "INFO", Any, ReadOnly, Java;
    /// The Java classes that export the older kind of metrics.
    "kafka.metrics.reporters": Vec<String> = "", Any, ReadOnly, Java;
    /// The interval at which the classes in `kafka.metrics.reporters` read the metrics.
    "kafka.metrics.polling.interval.secs": i32 = "10", AtLeast(1), ReadOnly, Java;

    // Quorum and metadata
    /// The time after which a controller that was not elected stands for election again.
    "controller.quorum.election.timeout.ms"
        controller_quorum_election_timeout_ms: i32 = "1000", AtLeast(0), ReadOnly;
    /// The longest random delay between two elections.
    "controller.quorum.election.backoff.max.ms"
        controller_quorum_election_backoff_max_ms: i32 = "1000", AtLeast(0), ReadOnly;
    /// A controller stands for election when the active one has been silent for this long.
    "controller.quorum.fetch.timeout.ms"
        controller_quorum_fetch_timeout_ms: i32 = "2000", AtLeast(0), ReadOnly;
    /// The bytes of the metadata log that a broker or a controller without a vote fetches at once.
    "controller.quorum.fetch.max.bytes"
        controller_quorum_fetch_max_bytes: i32 = "1048576", AtLeast(1), ReadOnly;
    /// The bytes of a snapshot that a broker or a controller without a vote fetches at once.
    "controller.quorum.fetch.snapshot.max.bytes"
        controller_quorum_fetch_snapshot_max_bytes: i32 = "1048576", AtLeast(1), ReadOnly;
    /// The time for which changes of metadata are collected before they are written.
    "controller.quorum.append.linger.ms": i32 = "25", AtLeast(0), ReadOnly, Inert;
    /// The time that a controller waits for the response of another controller.
    "controller.quorum.request.timeout.ms"
        controller_quorum_request_timeout_ms: i32 = "2000", AtLeast(0), ReadOnly;
    /// The delay after a failed request to another controller.
    "controller.quorum.retry.backoff.ms"
        controller_quorum_retry_backoff_ms: i32 = "20", AtLeast(0), ReadOnly;
    /// The directory of the metadata log. By default the first one of `log.dirs`.
    "metadata.log.dir" metadata_log_dir: Option<String> = Null, Any, ReadOnly;
    /// A snapshot of the metadata is written after this many bytes of changes.
    "metadata.log.max.record.bytes.between.snapshots"
        metadata_log_max_record_bytes_between_snapshots: i64 = "20971520", AtLeast(1), ReadOnly;
    /// A snapshot of changed metadata is written after this long; 0 for no limit.
    "metadata.log.max.snapshot.interval.ms"
        metadata_log_max_snapshot_interval_ms: i64 = "3600000", AtLeast(0), ReadOnly;
    /// The metadata log begins a new segment when the active one has reached this size.
    "metadata.log.segment.bytes"
        metadata_log_segment_bytes: i32 = "1073741824", AtLeast(8_388_608), ReadOnly;
    /// The metadata log begins a new segment when the active one has reached this age.
    "metadata.log.segment.ms": i64 = "604800000", Any, ReadOnly, Inert;
    /// The interval at which an idle controller writes an empty record. Here it writes none.
    "metadata.max.idle.interval.ms": i32 = "500", AtLeast(0), ReadOnly, Inert;
    /// The size of the metadata log and its snapshots above which old ones are deleted.
    "metadata.max.retention.bytes" metadata_max_retention_bytes: i64 = "104857600", Any, ReadOnly;
    /// The age above which old snapshots and segments of the metadata log are deleted.
    "metadata.max.retention.ms" metadata_max_retention_ms: i64 = "604800000", Any, ReadOnly;
    /// Controller events that take longer than this are logged.
    "controller.performance.always.log.threshold.ms": i64 =
        "2000", AtLeast(0), ReadOnly, Internal, Inert;
    /// The interval at which the duration of controller events is logged.
    "controller.performance.sample.period.ms": i64 =
        "60000", AtLeast(100), ReadOnly, Internal, Inert;
    /// The time after which deleted files of the metadata log are removed from the disk.
    "internal.metadata.delete.delay.millis": i64 = "60000", Any, ReadOnly, Internal, Inert;
    /// The segment size of the metadata log in tests.
    "internal.metadata.log.segment.bytes": Option<i32> = Null, Any, ReadOnly, Internal, Inert;
    /// The largest batch of the metadata log.
    "internal.metadata.max.batch.size.in.bytes": i32 = "8388608", Any, ReadOnly, Internal, Inert;
    /// The largest response to a fetch of the metadata log.
    "internal.metadata.max.fetch.size.in.bytes": i32 = "8388608", Any, ReadOnly, Internal, Inert;
    } };
}
