//! Starts tiered storage, and then its jobs every `remote.log.manager.task.interval.ms`.
//!
//! Each partition has separate jobs, so a store that hangs delays neither the retention of the
//! whole log nor the jobs of other kinds. All of them run on one thread, and the reads on another.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Notify, mpsc};

use crate::fault::Fault;
use crate::list::follower::{Freshness, PartitionKey};
use crate::owner::Owner;
use crate::storage::{Job, TieredStorage};
use barnabas_base::logging::{error, info};
use barnabas_config::remote_store::URL_OPTION;
use barnabas_os::tasks::{self, Tasks};
use barnabas_os::{allocation, clock};
use barnabas_replica::partition::Partition;

const LOGGER: &str = "barnabas::tiered::rounds";

/// How long a start waits for the store. Local records are served without it.
const START_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Upload,
    LocalRetention,
    Expiry,
    /// The job of a partition of `__remote_log_metadata`.
    Removal,
}

impl TieredStorage {
    /// Asks the store for its owner, and fails only if that is another cluster. With a store that
    /// cannot be used, the broker still serves what it has on its disks.
    pub async fn check_store(&self) -> Result<(), String> {
        let find_owner = async {
            match Owner::read(&self.objects).await? {
                // If `__remote_log_metadata` exists, the store may be claimed only if that topic
                // has no segments. It cannot be read before the broker has started, so a later
                // check decides.
                None if self.list.topic().is_none() => self.claim().await.map(Some),
                owner => Ok(owner),
            }
        };
        let store = &self.location;
        let is_renewal_due = &self.ownership.is_renewal_due;
        is_renewal_due.store(true, Ordering::Relaxed);
        let cause = match clock::timeout(START_TIMEOUT, find_owner).await {
            Ok(Ok(Some(owner))) => {
                let accepted = self.start_with_owner(&owner).await;
                accepted.map_err(|why| format!("{URL_OPTION}={store} cannot be used: {why}"))?;
                if let Some(why) = self.read_only_reason() {
                    info!(%store, "tiered storage only reads, because {why}");
                }
                return Ok(());
            }
            Ok(Ok(None)) => {
                "it has no owner; if this cluster has written to it before, check the URL, or mount the directory".to_owned()
            }
            Ok(Err(fault)) => fault.to_string(),
            Err(_) => format!("it has not responded within {} s", START_TIMEOUT.as_secs()),
        };
        let config = self.links.options.startup_config();
        let endpoint = Some(self.location.endpoint(config)).filter(|it| !it.is_empty());
        error!(%store, endpoint, "remote storage cannot be used yet, so records stay on the disks: {cause}");
        Ok(())
    }

    /// Begins to serve reads and to run the jobs. The logs must be loaded.
    pub fn start(self: &Arc<Self>, tasks: &Tasks) {
        let Some(waiting) = self.waiting_reads.lock().take() else {
            return;
        };
        self.tiered_at_start();
        self.links
            .replicas
            .set_remote_tier(Arc::<Self>::downgrade(self));
        let run = |name, work: BoxFuture<'static, ()>| {
            let group = tasks.clone();
            let until_stopped = async move {
                group.until_stopped(work).await;
            };
            tasks.spawn_on_own_thread(name, Box::pin(until_stopped));
        };
        run("tiered-reads", Box::pin(self.clone().serve_reads(waiting)));
        let this = self.clone();
        let rounds = async move {
            let for_reserves = Notify::new();
            let for_renewal = Notify::new();
            let signals = [&for_reserves, &for_renewal];
            tokio::join!(
                this.run_rounds(&signals),
                this.keep_reserves(&for_reserves),
                this.keep_token(&for_renewal),
                this.continue_held_logs(),
            );
        };
        run("tiered-copies", Box::pin(rounds));
    }

    async fn serve_reads(self: Arc<Self>, mut waiting: mpsc::UnboundedReceiver<Job>) {
        self.cache
            .empty_dirs(self.links.replicas.dirs().excerpt_dirs())
            .await;
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = running.next() => {}
                Some(job) = waiting.recv() => running.push(job),
            }
        }
    }

    /// Refills the reserved space of the log directories in each round. This happens before any
    /// topic is tiered, since a full disk is a reason to tier one.
    async fn keep_reserves(&self, round: &Notify) {
        while allocation::is_useful() {
            round.notified().await;
            let replicas = self.links.replicas.clone();
            let _ = tasks::spawn_blocking(move || replicas.dirs().refill_reserves()).await;
        }
    }

    /// Starts the jobs of each round, except those that still run from an earlier one. `signals`
    /// are notified at each round. Without any work, the rounds pause until the metadata changes.
    async fn run_rounds(self: &Arc<Self>, signals: &[&Notify]) {
        let interval = self.round_interval();
        let mut running = FuturesUnordered::new();
        let mut busy = BTreeSet::new();
        let mut next_round = clock::now();
        let mut metadata = self.links.metadata.clone();
        let mut has_work = true;
        loop {
            let due = async {
                // Only a change of the metadata can give this broker a tiered partition.
                if !has_work && metadata.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
                clock::sleep_until(next_round).await;
            };
            tokio::select! {
                biased;
                Some(job) = running.next() => {
                    busy.remove(&job);
                    has_work = true;
                }
                () = due => {
                    let now = clock::now();
                    next_round = now + interval;
                    signals.iter().for_each(|it| it.notify_one());
                    let jobs = self.jobs();
                    has_work = self.forget_unused(&jobs) || !jobs.is_empty();
                    // A store that has failed at the start is asked until it responds.
                    has_work |= self.store_id.lock().is_none() && !self.is_read_only();
                    for (kind, partition) in jobs {
                        if busy.insert((kind, partition.key())) {
                            running.push(self.run_job(kind, partition, now));
                        }
                    }
                }
            }
        }
    }

    /// The jobs for the partitions of this broker, by whether each is tiered and led here.
    fn jobs(&self) -> Vec<(Kind, Arc<Partition>)> {
        let list = self.list.topic().map(|(id, _)| id);
        let mut jobs = Vec::new();
        for partition in self.links.replicas.partitions() {
            let kinds: &[Kind] = match (
                partition.reader().config().tiering,
                partition.check_leader(-1),
            ) {
                (None, Ok(_)) if Some(partition.topic_id) == list => &[Kind::Removal],
                (None, Ok(_)) if partition.reader().has_remote_part() => &[Kind::Expiry],
                (None, _) => &[],
                (Some(_), Ok(_)) => &[Kind::Expiry, Kind::Upload, Kind::LocalRetention],
                (Some(_), Err(_)) => &[Kind::LocalRetention],
            };
            jobs.extend(kinds.iter().map(|kind| (*kind, partition.clone())));
        }
        jobs.sort_by_key(|(kind, partition)| (partition.key(), *kind));
        jobs
    }

    /// Forgets the partitions and topics that have left. Returns whether the cache has entries.
    fn forget_unused(self: &Arc<Self>, jobs: &[(Kind, Arc<Partition>)]) -> bool {
        let tiered: BTreeSet<_> = jobs.iter().map(|(_, it)| it.key()).collect();
        self.views.lock().retain(|key, _| tiered.contains(key));
        let uploads = jobs.iter().filter(|(kind, _)| *kind == Kind::Upload);
        let led: BTreeSet<_> = uploads.map(|(_, it)| it.key()).collect();
        self.refused_uploads.lock().retain(|key| led.contains(key));
        let image = self.metadata().image;
        let mut traffic = self.traffic.lock();
        traffic
            .by_topic
            .retain(|name, _| image.topics.topic_by_name(name).is_some());
        let ttl = u64::try_from(self.options().config.remote_log_index_file_cache_ttl_ms).ok();
        let has_entries = self
            .cache
            .expire(ttl.map(Duration::from_millis), |key| tiered.contains(key));
        if has_entries {
            let this = self.clone();
            let _ = self
                .reads
                .send(Box::pin(async move { this.cache.remove_files().await }));
        }
        has_entries
    }

    fn run_job(
        &self,
        kind: Kind,
        partition: Arc<Partition>,
        round: Instant,
    ) -> BoxFuture<'_, (Kind, PartitionKey)> {
        let freshness = Freshness::After(round);
        Box::pin(async move {
            let (job, consequence): (BoxFuture<'_, Result<(), Fault>>, _) = match kind {
                Kind::Upload => (
                    Box::pin(self.upload_segments(&partition, freshness)),
                    "segments cannot be copied to remote storage",
                ),
                Kind::LocalRetention => (
                    Box::pin(self.apply_local_retention(&partition, freshness)),
                    "copied segments stay on the disk",
                ),
                Kind::Expiry => (
                    Box::pin(self.apply_total_retention(&partition, freshness)),
                    "the retention of a tiered topic is not applied",
                ),
                Kind::Removal => (
                    Box::pin(self.remove_objects(partition.key(), freshness)),
                    "objects cannot be deleted from remote storage",
                ),
            };
            if let Err(fault) = job.await {
                self.report(consequence, &partition.name, &fault);
            }
            (kind, partition.key())
        })
    }
}
