//! Performs a scrape: it asks the coordinators, and then reads all other parts that the node has.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use super::busiest::Ranking;
use super::caps::Caps;
use super::clients::{self, InstanceRanking};
use super::exposition::Exposition;
use super::groups::GroupMetrics;
use super::recent::Readings;
use super::replicas::{self, ReplicaMetrics};
use super::table::Metric;
use super::tiered::TieredMetrics;
use super::{features, process, quorum, requests, share_partitions, share_state, storage};
use crate::view::NodeView;
use barnabas_client::HostAndPort;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::{clock, tasks};
use barnabas_quorum::QuorumCounts;
use barnabas_security::client_traffic::ClientName;

/// Produces the text of `/metrics`, for one scrape at a time.
pub(crate) struct Scraper(Arc<Mutex<History>>);

/// What is kept from one scrape to the next.
struct History {
    started_ms: i64,
    groups: GroupMetrics,
    replicas: ReplicaMetrics,
    tiered: TieredMetrics,
    clients: Ranking<ClientName>,
    instances: InstanceRanking,
    busy_times: Readings<Duration>,
    quorum: Readings<QuorumCounts>,
}

impl Scraper {
    pub(crate) fn new() -> Self {
        let now = clock::now();
        Self(Arc::new(Mutex::new(History {
            started_ms: clock::wall_ms(),
            groups: GroupMetrics::default(),
            replicas: ReplicaMetrics::default(),
            tiered: TieredMetrics::default(),
            clients: Ranking::default(),
            instances: Ranking::default(),
            busy_times: Readings::new(now),
            quorum: Readings::new(now),
        })))
    }

    /// The current values in the text format of Prometheus.
    pub(crate) async fn scrape(&self, node: &Arc<NodeView>) -> io::Result<String> {
        let mut history = self.0.clone().lock_owned().await;
        let node = node.clone();
        let scrape = async move {
            let mut out = Exposition::new();
            history.ask_coordinators(&mut out, &node).await;
            history.collect(&mut out, &node, clock::now());
            out.into_text()
        };
        tasks::run_on_own_thread("scrape", Box::pin(scrape)).await
    }
}

impl History {
    async fn ask_coordinators(&mut self, out: &mut Exposition, node: &NodeView) {
        let Some(broker) = node.broker.get() else {
            return;
        };
        let caps = Caps::from_options(&broker.node.options.current().config);
        self.groups.collect(out, broker, caps).await;
        for (state, count) in broker.transactions.count_by_state().await {
            out.add(Metric::TransactionalIds, &[&state.into()], count);
        }
        let sessions = broker.fetch_sessions.stats();
        out.set(Metric::FetchSessions, sessions.sessions);
        out.set(Metric::FetchSessionPartitions, sessions.partitions);
        share_state::collect(out, broker);
        share_partitions::collect(out, &broker.shares, caps);
    }

    fn collect(&mut self, out: &mut Exposition, node: &NodeView, now: Instant) {
        process::collect(out, node, self.started_ms);
        super::memory::collect(out, node);
        let (Some(options), Some(quorum)) = (node.options.get(), node.quorum.get()) else {
            return;
        };
        let config = &options.current().config;
        let caps = Caps::from_options(config);
        let position = quorum.position();
        let image = quorum.image().borrow().image.clone();
        let is_active = position.leadership.leader == Some(node.id);
        if is_active {
            replicas::collect_leaderless(out, &image, caps);
        }
        quorum::collect_quorum(out, (quorum, position), &mut self.quorum, now);
        features::collect(out, &image.features, quorum.kraft_version());
        if node.roles.controller {
            quorum::collect_voters(out, quorum, config);
            quorum::collect_controller(out, quorum, is_active);
        }

        let replicas = node.replicas.get();
        storage::collect_disks(out, node);
        if let Some(replicas) = replicas {
            storage::collect_failures(out, replicas.dirs());
            storage::collect_compaction(out, &replicas.cleaner_stats());
            self.replicas
                .collect(out, (node.id, &image), replicas, (now, caps));
            if let Some(tiered) = node.tiered.get() {
                self.tiered.collect(out, tiered, replicas, (now, caps));
            }
        }

        if let Some(broker) = node.broker.get()
            && broker.node.options.startup_config().backup_enable
            && image.restore().is_none_or(|it| !it.is_rehearsal)
        {
            let age = broker.backup.as_ref().and_then(|it| it.age());
            out.add(
                Metric::BackupAge,
                &[],
                age.map_or(f64::INFINITY, |it| it.as_secs_f64()),
            );
        }

        for listener in node.listeners.lock().iter() {
            requests::collect_listener(out, listener);
        }
        if let Some(workers) = node.workers.get() {
            requests::collect_threads(out, workers, &mut self.busy_times, now);
        }
        if let Some(broker) = node.broker.get() {
            super::registry::collect(out, &broker.registry);
            super::mirror::collect(out, &broker.mirror_reports, (node.id, &image), caps);
            let is_unreachable = node.unreachable.lock().is_some();
            out.add(Metric::Unreachable, &[], i64::from(is_unreachable));
            let is_unapplied = !node.unapplied_resources.lock().is_empty();
            out.add(Metric::UnappliedResources, &[], i64::from(is_unapplied));
        }
        let broker = node.broker.get().map(|it| &it.node);
        if broker.is_some() && image.is_alive(node.id) {
            collect_address(out, node, &image);
        }
        if let Some(services) = broker.or_else(|| node.controller.get().map(|it| &it.node))
            && let Some(stats) = &services.request_stats
        {
            requests::collect_certificates(out, &services.tls);
            requests::collect_requests(out, stats);
            requests::collect_clients(out, stats, &mut self.clients, (now, caps.clients));
            if let Some(broker) = node.broker.get() {
                let sources = (&*broker.client_metrics, &stats.clients);
                clients::collect(out, sources, &mut self.instances, (now, caps.clients));
            }
        }
    }
}

fn collect_address(out: &mut Exposition, node: &NodeView, image: &MetadataImage) {
    let registration = image.brokers.registration(node.id);
    if let Some(endpoint) = registration.and_then(|it| it.endpoints.first()) {
        let host = endpoint.host.clone();
        let port = endpoint.port;
        let address = HostAndPort { host, port }.to_string();
        out.add(
            Metric::BrokerInfo,
            &[&node.id.0.into(), &address.as_str().into()],
            1,
        );
    }
}
