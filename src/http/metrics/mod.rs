//! Metrics for Prometheus, under the names that dashboards for Kafka use: those that the usual
//! rules of the JMX exporter derive from Kafka's MBeans.
//!
//! Values are read when a client requests them.

use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{Gauge, GaugeVec, IntCounter, IntGauge, Opts, Registry, TextEncoder};

use super::view::NodeView;
use crate::base::NodeId;
use crate::quorum::QuorumView;
use crate::replica::cleaner_stats::CleanerStats;
use crate::replica::replication::stats::ReplicationStats;

/// The metrics of this node.
pub(super) struct Metrics {
    registry: Registry,
    /// The lock is held while the values of one response are updated and written.
    cleaner: Mutex<CleanerMetrics>,
}

/// The metrics of log compaction, as of its last round.
struct CleanerMetrics {
    max_dirty_percent: Gauge,
    since_last_run_ms: Gauge,
    recopy_percent: Gauge,
    buffer_utilization_percent: Gauge,
    clean_time_secs: Gauge,
    compaction_delay_secs: Gauge,
    dead_threads: Gauge,
    uncleanable_partitions: GaugeVec,
    uncleanable_bytes: GaugeVec,
    io_bytes: IntCounter,
}

impl CleanerMetrics {
    fn new(registry: &Registry) -> prometheus::Result<Self> {
        let gauge = |name, help| register(registry, Gauge::new(name, help)?);
        let by_directory = |name, help| {
            let gauges = GaugeVec::new(Opts::new(name, help), &["logDirectory"])?;
            register(registry, gauges)
        };
        Ok(Self {
            max_dirty_percent: gauge(
                "kafka_log_logcleanermanager_max_dirty_percent",
                "Uncompacted part of the least compacted log in the last round, in percent",
            )?,
            since_last_run_ms: gauge(
                "kafka_log_logcleanermanager_time_since_last_run_ms",
                "Milliseconds since the last compaction round; -1 before the first",
            )?,
            recopy_percent: gauge(
                "kafka_log_logcleaner_cleaner_recopy_percent",
                "Bytes written in the last compaction round, in percent of the bytes read",
            )?,
            buffer_utilization_percent: gauge(
                "kafka_log_logcleaner_max_buffer_utilization_percent",
                "Used part of the memory for keys in the last compaction round, in percent",
            )?,
            clean_time_secs: gauge(
                "kafka_log_logcleaner_max_clean_time_secs",
                "Duration of the longest compaction of a log in the last round, in seconds",
            )?,
            compaction_delay_secs: gauge(
                "kafka_log_logcleaner_max_compaction_delay_secs",
                "Longest delay of a log that was due for compaction in the last round, in seconds",
            )?,
            dead_threads: gauge(
                "kafka_log_logcleaner_deadthreadcount",
                "Compactions that crashed because of a bug",
            )?,
            uncleanable_partitions: by_directory(
                "kafka_log_logcleanermanager_uncleanable_partitions_count",
                "Logs that are no longer compacted because they cannot be read",
            )?,
            uncleanable_bytes: by_directory(
                "kafka_log_logcleanermanager_uncleanable_bytes",
                "Bytes of the logs that are no longer compacted because they cannot be read",
            )?,
            io_bytes: register(
                registry,
                IntCounter::new(
                    "kafka_utils_throttler_cleaner_io_total",
                    "Bytes read and written by compaction",
                )?,
            )?,
        })
    }

    #[expect(clippy::cast_precision_loss, reason = "gauges are floating point")]
    fn update(&self, stats: &CleanerStats) {
        self.max_dirty_percent.set(stats.max_dirty_percent);
        let since = stats.since_last_run.map(|it| it.as_millis() as f64);
        self.since_last_run_ms.set(since.unwrap_or(-1.0));
        self.recopy_percent.set(stats.recopy_percent);
        self.buffer_utilization_percent
            .set(stats.buffer_utilization_percent);
        self.clean_time_secs.set(stats.clean_time.as_secs_f64());
        self.compaction_delay_secs
            .set(stats.compaction_delay.as_secs_f64());
        self.dead_threads.set(stats.dead_threads as f64);
        let new_bytes = stats.io_bytes.saturating_sub(self.io_bytes.get());
        self.io_bytes.inc_by(new_bytes);
        // Resetting removes the values of directories that have failed.
        self.uncleanable_partitions.reset();
        self.uncleanable_bytes.reset();
        for of in &stats.uncleanable {
            let directory = of.directory.display().to_string();
            let labels = [directory.as_str()];
            self.uncleanable_partitions
                .with_label_values(&labels)
                .set(of.partitions as f64);
            self.uncleanable_bytes
                .with_label_values(&labels)
                .set(of.bytes as f64);
        }
    }
}

/// The metrics of replication with their current values.
fn replication_metrics(stats: &ReplicationStats) -> prometheus::Result<Registry> {
    let registry = Registry::new();
    let options = |name, help| Opts::new(format!("kafka_server_replicamanager_{name}"), help);
    let gauge = |name, help| register(&registry, IntGauge::with_opts(options(name, help))?);
    let counter = |name, help| register(&registry, IntCounter::with_opts(options(name, help))?);
    gauge("partitioncount", "Replicas on this node")?.set(stats.partitions);
    gauge("offlinereplicacount", "Replicas without a usable log")?.set(stats.offline_replicas);
    gauge("leadercount", "Partitions that this node leads")?.set(stats.leaders);
    gauge("underreplicatedpartitions", "Led with a partial ISR")?.set(stats.under_replicated);
    gauge("atminisrpartitioncount", "Led with the minimum ISR")?.set(stats.at_min_isr);
    gauge("underminisrpartitioncount", "Led below the minimum ISR")?.set(stats.under_min_isr);
    gauge("reassigningpartitions", "Led during a reassignment")?.set(stats.reassigning);
    counter("isrexpands_total", "Additions to an ISR")?.inc_by(stats.isr_expansions);
    counter("isrshrinks_total", "Removals of lagging followers")?.inc_by(stats.isr_shrinks);
    counter("failedisrupdates_total", "Refused ISR changes")?.inc_by(stats.failed_isr_updates);
    let lag = Opts::new(
        "kafka_server_replicafetchermanager_maxlag",
        "Most committed records that a follower on this node lacks",
    );
    let lag = IntGauge::with_opts(lag.const_label("clientId", "Replica"))?;
    register(&registry, lag)?.set(stats.follower_lag_max);
    Ok(registry)
}

/// The metrics of a controller with their current values. Standby controllers have them too.
fn controller_metrics(node: NodeId, quorum: &QuorumView) -> prometheus::Result<Registry> {
    let registry = Registry::new();
    let gauge = |name, help, count: usize| {
        let gauge = IntGauge::new(format!("kafka_controller_kafkacontroller_{name}"), help)?;
        gauge.set(count.try_into().unwrap_or(i64::MAX));
        registry.register(Box::new(gauge))
    };
    let is_active = quorum.leadership().borrow().leader == Some(node);
    gauge("activecontrollercount", "1 if active", is_active.into())?;
    let image = quorum.image().borrow().image.clone();
    let (brokers, alive) = (image.brokers.sorted().len(), image.alive_brokers().count());
    gauge("activebrokercount", "Unfenced brokers", alive)?;
    gauge("fencedbrokercount", "Fenced brokers", brokers - alive)?;
    gauge("globaltopiccount", "Topics", image.topics.iter().count())?;
    let partitions = || image.topics.iter().flat_map(|it| it.partitions.values());
    gauge("globalpartitioncount", "Partitions", partitions().count())?;
    let offline = partitions().filter(|it| !it.has_leader()).count();
    gauge(
        "offlinepartitionscount",
        "Partitions without a leader",
        offline,
    )?;
    let moved = partitions().filter(|it| !it.has_preferred_leader()).count();
    gauge(
        "preferredreplicaimbalancecount",
        "Partitions not led by their first replica",
        moved,
    )?;
    Ok(registry)
}

/// Registers a metric and returns it.
fn register<M: Collector + Clone + 'static>(
    registry: &Registry,
    metric: M,
) -> prometheus::Result<M> {
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}

impl Metrics {
    pub(super) fn new() -> Self {
        let registry = Registry::new();
        let cleaner = CleanerMetrics::new(&registry).expect("metric names are valid and unique");
        Self {
            registry,
            cleaner: Mutex::new(cleaner),
        }
    }

    /// The current values in the text format of Prometheus.
    pub(super) fn render(&self, node: &NodeView) -> String {
        let gather = |metrics: prometheus::Result<Registry>| {
            metrics.expect("metric names are valid and unique").gather()
        };
        let mut families = Vec::new();
        if let Some(replicas) = node.replicas.get() {
            let cleaner = self.cleaner.lock();
            cleaner.update(&replicas.cleaner_stats());
            families.extend(self.registry.gather());
            families.extend(gather(replication_metrics(&replicas.replication_stats())));
        }
        if let Some(quorum) = node.quorum.get().filter(|_| node.roles.controller) {
            families.extend(gather(controller_metrics(node.id, quorum)));
        }
        TextEncoder::new()
            .encode_to_string(&families)
            .expect("a string takes any text")
    }
}
