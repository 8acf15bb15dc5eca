//! The coordinator writes a cut every `backup.interval.ms`, unless nothing has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::messages::{Context, NO_AGE, Position, Save, Saved, Status, Step, Task};
use super::moment::Moment;
use super::service::Backup;
use crate::catalog::{CUTS, Catalog};
use crate::cut::{Cut, CutId, PartitionKey, SavedLog, Writer, is_saved};
use crate::fault::Fault;
use barnabas_base::logging::{debug, error, info};
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::remote_segments::TopicIdPartitionEntry;
use barnabas_os::clock;
use barnabas_tiered_storage::fault::Fault as StoreFault;
use barnabas_tiered_storage::owner::Mark;

const LOGGER: &str = "barnabas::backup";

const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A failover spoils a round or two, which deserves no line in the log.
const QUIET_FAILURES: u32 = 3;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Longer than the work of a round, but shorter than the requests to a hanging store take to fail.
const LONG_ROUND: Duration = Duration::from_secs(40);
/// A copy of the disks that is older than this lacks the mark of the store, and so writes no cut.
const MARK_INTERVAL: Duration = Duration::from_secs(300);
const RENEWAL_AGE_MAX_MS: i64 = 6 * 3_600_000;

/// The id of `__remote_log_metadata`, and the epoch of the cuts of the leader of its first partition.
pub(super) type Term = (TopicId, i32);

/// What the rounds and the sweeps of a coordinator share.
#[derive(Default)]
pub(super) struct Findings {
    /// The last cut that is in the store, or an empty one.
    pub(super) last: Arc<Cut>,
    /// Its packs that are missing.
    pub(super) lost: BTreeSet<Uuid>,
    /// Whether the store lacks that cut, or has cuts of a later writer.
    pub(super) is_outdated: bool,
    /// When the coordinator took up the backup in the store.
    pub(super) since: Option<Instant>,
    pub(super) oldest: Option<CutId>,
    /// No cut has an earlier state of the cluster than that of this time.
    pub(super) oldest_ms: i64,
}

struct Rounds<'a> {
    backup: &'a Backup,
    term: Term,
    findings: &'a Mutex<Findings>,
    has_new_cut: &'a Notify,
    /// `None` until the store was read.
    next_id: Option<CutId>,
    /// A cut whose write has failed. It may arrive all the same, so it is repeated until it has: the
    /// sweep relies on each cut of a writer continuing the one before it.
    unwritten: Option<Cut>,
    /// A time at which the age of the backup was known, and that age.
    age: Option<(Instant, i64)>,
    marked: Option<Instant>,
    is_catching_up: bool,
}

impl Backup {
    pub(super) async fn coordinate(&self) {
        let mut metadata = self.tiered.links.metadata.clone();
        let mut failures = Failures::default();
        loop {
            let image = metadata.borrow_and_update().image.clone();
            if let Some(term) = self.term_in(&image) {
                drop(image);
                let findings = &Mutex::default();
                let has_new_cut = &Notify::new();
                let age = self.age().map(|it| (clock::now(), millis(it)));
                let rounds = Rounds {
                    backup: self,
                    term,
                    findings,
                    has_new_cut,
                    next_id: None,
                    unwritten: None,
                    age,
                    marked: None,
                    is_catching_up: false,
                };
                tokio::select! {
                    biased;
                    has_ended = async { metadata.wait_for(|it| self.term_in(&it.image) != Some(term)).await.is_err() } => if has_ended {
                        return;
                    },
                    () = Box::pin(rounds.run()) => {}
                    () = Box::pin(self.sweep_at_intervals(term, findings, has_new_cut)) => {}
                }
            } else if image.is_alive(self.tiered.links.node)
                && let Err(fault) = self.tiered.create_list().await
            {
                clock::sleep(failures.add(&fault.into()).min(self.interval())).await;
            } else if metadata.changed().await.is_err() {
                return;
            }
        }
    }

    /// Fails unless this broker still coordinates the backup.
    pub(super) async fn prove_term(&self, term: Term) -> Result<(), Fault> {
        let current = self.term_in(&self.tiered.current_metadata().await?.image);
        (current == Some(term))
            .then_some(())
            .ok_or(Fault::Interrupted)
    }

    fn writer_in(&self, image: &MetadataImage) -> Option<Writer> {
        let broker = image.brokers.registration(self.tiered.links.node)?;
        let endpoint = broker.endpoint(self.tiered.links.brokers.listener_name())?;
        Some(Writer {
            incarnation_id: broker.incarnation_id,
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
    }

    pub(super) fn term_in(&self, image: &MetadataImage) -> Option<Term> {
        let topic = image.topics.topic_by_name(REMOTE_LOG_METADATA_TOPIC)?;
        let first = topic
            .partitions
            .get(&0)
            .filter(|it| it.leader == self.tiered.links.node)?;
        Some((topic.id, first.leader_epoch.0.saturating_add(1)))
    }
}

impl Rounds<'_> {
    async fn run(mut self) {
        let mut failures = Failures::default();
        let mut is_first = true;
        loop {
            let begun = clock::now();
            let interval = self.backup.interval();
            let urgent = self.backup.urgent_round.lock().take();
            let result = tokio::select! {
                biased;
                result = self.round() => result,
                never = failures.report_long_round() => never,
            };
            if let Some(saved) = urgent.filter(|_| result.is_ok()) {
                let _ = saved.send(());
            }
            let delay = match result {
                Ok(()) => {
                    if std::mem::take(&mut failures).is_reported | std::mem::take(&mut is_first) {
                        info!("the backup is up to date");
                    }
                    interval
                }
                // A commit that is stuck must not make all others wait again and again.
                Err(fault @ Fault::Commits) => {
                    clock::now() - begun + failures.add(&fault).clamp(interval / 2, interval)
                }
                Err(fault) => {
                    if matches!(
                        fault,
                        Fault::Store(
                            StoreFault::ReadOnly(_) | StoreFault::Sharing(_) | StoreFault::Owner(_)
                        )
                    ) {
                        self.forget_store();
                    }
                    failures.add(&fault).min(interval)
                }
            };
            self.publish_status().await;
            if !std::mem::take(&mut self.is_catching_up) {
                tokio::select! {
                    biased;
                    () = self.backup.is_urgent.notified() => {}
                    () = clock::sleep_until(begun + delay) => {}
                }
            }
        }
    }

    fn age_ms(&self) -> i64 {
        self.age.map_or(NO_AGE, |(at, age_ms)| {
            age_ms.saturating_add(millis(clock::now() - at))
        })
    }

    async fn publish_status(&self) {
        // The brokers that give segments up have other clocks.
        let margin_ms = self
            .backup
            .config()
            .backup_retention_ms
            .min(millis(MARK_INTERVAL));
        let oldest_ms = {
            let mut findings = self.findings.lock();
            // A time from before the clock was set back would release all segments at once.
            if findings.oldest_ms > clock::wall_ms() {
                findings.oldest_ms = 0;
            }
            findings.oldest_ms
        };
        let status = Status {
            age_ms: self.age_ms(),
            released_before_ms: oldest_ms - margin_ms,
        };
        let brokers = Vec::from_iter(
            self.backup
                .tiered
                .metadata()
                .image
                .alive_brokers()
                .map(|it| it.id),
        );
        join_all(
            brokers
                .into_iter()
                .map(|id| self.backup.ask::<Vec<Position>>(id, Step::Status, status)),
        )
        .await;
    }

    /// Continues the backup in the store, if it is that of this cluster.
    async fn read_store(&mut self) -> Result<CutId, Fault> {
        let Backup {
            archive, tiered, ..
        } = self.backup;
        let (list_id, epoch) = self.term;
        let catalog = archive.list(CUTS).await?;
        let mut last = archive.read_newest(&catalog).await?.unwrap_or_else(|| Cut {
            list_id,
            ..Cut::default()
        });
        let mut newest = catalog.cuts.last().map(|it| it.id).unwrap_or_default();
        if last.list_id != list_id && !self.has_own_generation(&catalog).await? {
            self.age = None;
            return Err(Fault::OtherCluster);
        }
        let store_id = tiered.permit_backup(false).await?;
        let mark = Mark {
            list: list_id,
            offset: last.mark_offset,
            id: last.mark_id,
            written_ms: 0,
        };
        let is_own = last.list_id == list_id
            && newest.generation == last.id.generation
            && newest.epoch <= epoch
            && (mark.offset < 0 || tiered.has_mark(mark).await?);
        if !is_own {
            // The store was taken back from a copy, whose records may differ even in the same leader epoch.
            self.backup.prove_term(self.term).await?;
            newest = CutId {
                generation: newest.generation + 1,
                epoch,
                ..newest
            };
            last = Cut {
                id: newest,
                list_id,
                counters: last.counters,
                ..Cut::default()
            };
            self.age = None;
        }
        last.store_id = store_id;
        if is_own
            && self.age.is_none()
            && let Some(complete) = catalog.choices(None, false).first()
        {
            self.age = Some((clock::now(), (clock::wall_ms() - complete.time_ms).max(0)));
        }
        *self.findings.lock() = Findings {
            last: Arc::new(last),
            since: Some(clock::now()),
            ..Findings::default()
        };
        // A full store takes no cut before a sweep.
        self.has_new_cut.notify_one();
        Ok(*self.next_id.insert(CutId {
            epoch,
            number: newest.number + 1,
            ..newest
        }))
    }

    /// Whether this cluster has written the backup before another was restored from it.
    async fn has_own_generation(&self, catalog: &Catalog) -> Result<bool, Fault> {
        for cuts in catalog
            .cuts
            .chunk_by(|a, b| a.id.generation == b.id.generation)
        {
            if self
                .backup
                .archive
                .read_cut(cuts[cuts.len() - 1])
                .await?
                .list_id
                == self.term.0
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Another cluster may have written cuts, so the store must be read again.
    fn forget_store(&mut self) {
        self.next_id = None;
        self.unwritten = None;
        self.age = None;
        self.marked = None;
    }

    /// Fails unless the store has a complete cut of the present state afterwards.
    async fn round(&mut self) -> Result<(), Fault> {
        if self.findings.lock().is_outdated {
            self.forget_store();
        }
        self.write_cut().await?;
        let id = match self.next_id {
            Some(id) => id,
            None => self.read_store().await?,
        };
        let (last, lost) = {
            let findings = self.findings.lock();
            (findings.last.clone(), findings.lost.clone())
        };
        let begun = clock::now();
        let mut cut = Cut {
            id,
            time_ms: clock::wall_ms(),
            unused_segments: Vec::new(),
            ..Cut::clone(&last)
        };
        cut.forget(&lost);
        if cut.logs != last.logs {
            self.age = None;
        }
        let flaw = self.fill(&mut cut).await;
        cut.is_complete = flaw.is_none();
        cut.cluster_id = self.backup.tiered.links.cluster_id.clone();
        if !cut.has_state_of(&last) {
            cut.changed_ms = cut.time_ms;
        }
        // A new coordinator writes a cut in any case, which ends the deletions of its predecessor.
        let is_outdated = !last.is_complete || last.id.epoch != id.epoch;
        if !cut.has_state_of(&last) || (cut.is_complete && is_outdated) || cut.logs != last.logs {
            self.unwritten = Some(cut);
            self.write_cut().await?;
        } else if let mut findings = self.findings.lock()
            && cut.is_complete
            && findings.oldest == Some(last.id)
        {
            findings.oldest_ms = cut.time_ms;
        }
        flaw.map_or(Ok(()), Err)?;
        self.age = Some((begun, 0));
        Ok(())
    }

    /// Brings a cut up to the present. Returns why it is not complete.
    async fn fill(&mut self, cut: &mut Cut) -> Option<Fault> {
        let backup = self.backup;
        let tiered = &self.backup.tiered;
        let mut moment = Moment::find(backup, &tiered.metadata().image).await;
        let mut logs = BTreeMap::from_iter(cut.logs.drain(..).map(|it| (it.partition.key(), it)));
        let saves = self.tasks(cut, &moment, &logs).into_iter();
        let saves = saves
            .map(|(id, save)| async move { (id, backup.ask::<Saved>(id, Step::Save, save).await) });
        let (results, proven) = tokio::join!(join_all(saves), tiered.current_metadata());
        for (key, log) in &mut logs {
            log.is_behind = moment.reports.contains_key(key);
        }
        let mut cause = None;
        for (broker, result) in results {
            let saved = result
                .map_err(|fault| moment.add_flaw(fault))
                .unwrap_or_default();
            if let Some(why) = saved.first_failure {
                cause = Some(Fault::Broker(broker, why));
            }
            self.is_catching_up |= saved.is_out_of_time;
            cut.shared
                .extend(Some(saved.shared).filter(|it| it.objects > 0));
            logs.extend(saved.logs.into_iter().map(|it| (it.partition.key(), it)));
        }
        let metadata = proven
            .map_err(|fault| moment.add_flaw(fault.into()))
            .unwrap_or_else(|()| tiered.metadata());
        moment.check(&metadata.image);
        for topic in metadata
            .image
            .topics
            .sorted()
            .into_iter()
            .filter(|it| is_saved(&it.name))
        {
            for (index, partition) in &topic.partitions {
                let key = (topic.id, *index);
                let has_records = moment.reports.get(&key).is_some_and(|it| it.1.end != 0);
                let mut log = logs.remove(&key).unwrap_or_else(|| SavedLog {
                    is_behind: has_records,
                    ..new_log(topic, *index)
                });
                log.is_behind |= !moment.covers(key, partition);
                cut.logs.push(log);
            }
        }
        cut.set_metadata(&metadata.image, metadata.end_offset);
        cut.writer = backup.writer_in(&metadata.image).unwrap_or_default();
        cut.drop_unused_packs();
        moment.flaw.or_else(|| {
            cut.logs
                .iter()
                .find(|it| it.is_behind)
                .map(|it| cause.unwrap_or_else(|| Fault::Behind(it.name())))
        })
    }

    /// The work of each leader.
    fn tasks(
        &self,
        cut: &Cut,
        moment: &Moment,
        logs: &BTreeMap<PartitionKey, SavedLog>,
    ) -> BTreeMap<NodeId, Save> {
        let renewal_age_ms = (self.backup.config().backup_retention_ms / 4).min(RENEWAL_AGE_MAX_MS);
        let context = Context {
            cut: cut.id,
            store_id: cut.store_id,
            time_ms: cut.time_ms,
            changed_ms: cut.changed_ms,
            age_ms: self.age_ms(),
            renew_before_ms: cut.time_ms - renewal_age_ms.max(10 * millis(self.backup.interval())),
        };
        let image = self.backup.tiered.metadata().image;
        let mut saves = BTreeMap::new();
        for (key, &(broker, position)) in moment.reports.iter().filter(|it| it.1.1.end >= 0) {
            if let Some(topic) = image
                .topics
                .topic_by_id(key.0)
                .filter(|it| is_saved(&it.name))
            {
                let log = logs
                    .get(key)
                    .cloned()
                    .unwrap_or_else(|| new_log(topic, key.1));
                let save = saves.entry(broker).or_insert_with(|| Save {
                    context,
                    tasks: Vec::new(),
                });
                save.tasks.push(Task { position, log });
            }
        }
        saves
    }

    async fn write_cut(&mut self) -> Result<(), Fault> {
        let Some(cut) = &mut self.unwritten else {
            return Ok(());
        };
        let renews_mark = self
            .marked
            .is_none_or(|at| clock::now() >= at + MARK_INTERVAL);
        if self.backup.tiered.permit_backup(renews_mark).await? != cut.store_id {
            return Err(Fault::OtherSettings);
        }
        self.marked = renews_mark.then(clock::now).or(self.marked);
        if let Some(mark) = self.backup.tiered.last_mark().await {
            cut.mark_offset = mark.offset;
            cut.mark_id = mark.id;
        }
        // Somebody may have emptied the store, which must not wait for the next sweep to show.
        let last = self.findings.lock().last.name();
        if last.time_ms > 0
            && self
                .backup
                .archive
                .objects
                .head(&last.to_string())
                .await
                .is_err_and(|it| it.is_loss())
        {
            self.forget_store();
            return Err(Fault::Missing(last.to_string()));
        }
        self.backup.archive.write_cut(cut).await?;
        debug!(cut = %cut.name(), "wrote a cut");
        self.next_id = Some(CutId {
            number: cut.id.number + 1,
            ..cut.id
        });
        self.findings.lock().last = Arc::new(self.unwritten.take().unwrap_or_default());
        self.has_new_cut.notify_one();
        Ok(())
    }
}

fn new_log(topic: &Topic, partition: i32) -> SavedLog {
    let partition = TopicIdPartitionEntry {
        name: topic.name.to_string(),
        id: topic.id,
        partition,
    };
    SavedLog {
        partition,
        ..SavedLog::default()
    }
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

/// The failures since the last success.
#[derive(Default)]
struct Failures {
    count: u32,
    since: Option<Instant>,
    logged: Option<Instant>,
    /// Whether the log has an error, which may be one without a fault.
    is_reported: bool,
}

impl Failures {
    /// Logs a round that takes too long, unless the log has a cause already. It never ends.
    async fn report_long_round<T>(&mut self) -> T {
        let begun = clock::now();
        clock::sleep(LONG_ROUND).await;
        // A fault that ends this round has lasted long enough to be logged.
        self.since.get_or_insert(begun);
        if !std::mem::replace(&mut self.is_reported, true) {
            error!(
                "the backup is not up to date: a cut is still waiting for the store, or for the disk of a broker"
            );
        }
        std::future::pending().await
    }

    /// Returns the delay of the next attempt.
    fn add(&mut self, fault: &Fault) -> Duration {
        self.count += 1;
        let since = *self.since.get_or_insert_with(clock::now);
        if (self.count > QUIET_FAILURES || clock::now() >= since + LOG_INTERVAL / 2)
            && self
                .logged
                .is_none_or(|at| clock::now() >= at + LOG_INTERVAL)
        {
            self.logged = Some(clock::now());
            self.is_reported = true;
            error!("the backup is not up to date: {fault}");
        } else {
            debug!("the backup is not up to date: {fault}");
        }
        RETRY_DELAY * (1 << (self.count - 1).min(5))
    }
}
