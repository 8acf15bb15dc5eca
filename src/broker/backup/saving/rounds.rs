//! The coordinator writes a cut every `backup.interval.ms`, unless nothing has changed.
//!
//! A *cut* is a snapshot of the cluster, and a *round* is one attempt to write one. It names the
//! *packs* that hold the *copy* of each log, that is, its saved batches. A *sweep* deletes expired
//! cuts and packs. The *age* of the backup is the time since the last complete cut.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::dispatch::{Dispatcher, Outcome, new_log};
use super::messages::{Context, NO_AGE, Position, Status, Step};
use super::moment::Moment;
use super::service::Backup;
use super::writing::CutWriter;
use crate::catalog::{CUTS, Catalog};
use crate::cut::{Cut, CutId, SavedLog, Writer, is_saved};
use crate::fault::Fault;
use barnabas_base::logging::{debug, error, info};
use barnabas_base::{TopicId, Uuid};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_tiered_storage::fault::Fault as StoreFault;
use barnabas_tiered_storage::owner::FencingToken;

const LOGGER: &str = "barnabas::backup";

const RETRY_DELAY: Duration = Duration::from_millis(250);
/// This many failures in a row are logged only at debug level, because every failover causes a few.
const QUIET_FAILURES: u32 = 3;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A round that takes this long is logged. Ordinary rounds are shorter, and requests to a hanging
/// store take much longer to fail.
const LONG_ROUND: Duration = Duration::from_secs(40);
/// How often the coordinator renews the marker record by which the store identifies its cluster. A
/// cluster on a copy of the disks lacks later markers, and so may write no cuts.
const MARK_INTERVAL: Duration = Duration::from_secs(300);
/// A tail or a compacted copy is old enough to be written anew after a quarter of
/// `backup.retention.ms`, but at most after this time. Ten intervals are the lower limit in any
/// case.
const RENEWAL_AGE_MAX_MS: i64 = 6 * 3_600_000;

/// One period in which a broker is the coordinator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Term {
    /// The topic id of `__remote_log_metadata`.
    list_id: TopicId,
    /// The epoch in the ids of this coordinator's cuts: its leader epoch plus one.
    pub(super) epoch: i32,
}

/// What the rounds and the sweeps of a coordinator share.
#[derive(Default)]
pub(super) struct Findings {
    /// The last cut that is in the store, or an empty one.
    pub(super) last: Arc<Cut>,
    /// The packs of that cut which a sweep has found missing or with a wrong size.
    pub(super) lost: BTreeSet<Uuid>,
    /// Whether the store lacks that cut or has cuts of a later coordinator, so that it must be read
    /// again.
    pub(super) is_outdated: bool,
    /// When this coordinator last read the store to continue the backup in it.
    pub(super) since: Option<Instant>,
    /// The oldest cut that the last sweep has kept.
    pub(super) oldest: Option<CutId>,
    /// No kept cut contains a state of the cluster from before this time.
    pub(super) oldest_ms: i64,
}

/// The state of the rounds during one term of a coordinator.
struct Rounds<'a> {
    backup: &'a Backup,
    term: Term,
    findings: &'a Mutex<Findings>,
    has_new_cut: &'a Notify,
    /// The id of the next cut; `None` until the store has been read.
    next_id: Option<CutId>,
    /// A cut that is not known to be in the store yet. A write that has failed may still arrive, so
    /// the same cut is retried before a new one is taken. Otherwise the store could have two cuts
    /// that continue the same predecessor, and the sweep would miss the packs of one of them.
    unwritten: Option<Cut>,
    /// The age of the backup in milliseconds, and the time at which it had that value; `None`
    /// without a complete cut.
    age: Option<(Instant, i64)>,
    /// When this coordinator last renewed the marker record of the store.
    marked: Option<Instant>,
    /// Whether a leader has run out of time, so that the next round starts at once.
    is_catching_up: bool,
    dispatcher: Dispatcher,
    writer: CutWriter,
}

impl Backup {
    /// Runs the rounds and the sweeps whenever this broker is the coordinator.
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
                    dispatcher: Dispatcher::default(),
                    writer: CutWriter::default(),
                };

                let term_ended = async {
                    let changed = metadata.wait_for(|it| self.term_in(&it.image) != Some(term));
                    changed.await.map(drop)
                };

                // A change of the leader drops the round and the sweep wherever they are. That is
                // as safe as a crash: a cut is written only after its packs, and is deleted before
                // them.
                tokio::select! {
                    biased;
                    ended = term_ended => if ended.is_err() {
                        // The quorum has stopped, and with it the node.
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

    /// Fails unless this broker still coordinates the backup, according to metadata that the
    /// controller has confirmed after this call began.
    pub(super) async fn prove_term(&self, term: Term) -> Result<(), Fault> {
        let current = self.term_in(&self.tiered.current_metadata().await?.image);
        (current == Some(term))
            .then_some(())
            .ok_or(Fault::Interrupted)
    }

    /// The incarnation id and the inter-broker address of this broker, which each cut records.
    fn writer_in(&self, image: &MetadataImage) -> Option<Writer> {
        let broker = image.brokers.registration(self.tiered.links.node)?;
        let endpoint = broker.endpoint(self.tiered.links.brokers.listener_name())?;
        Some(Writer {
            incarnation_id: broker.incarnation_id,
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
    }

    /// The term of this broker, if it leads partition 0 of `__remote_log_metadata`.
    pub(super) fn term_in(&self, image: &MetadataImage) -> Option<Term> {
        let topic = image.topics.topic_by_name(REMOTE_LOG_METADATA_TOPIC)?;
        let first = topic
            .partitions
            .get(&0)
            .filter(|it| it.leader == self.tiered.links.node)?;
        Some(Term {
            list_id: topic.id,
            epoch: first.leader_epoch.0.saturating_add(1),
        })
    }
}

impl Rounds<'_> {
    /// Runs one round in each interval for ever, and retries sooner after a failure.
    async fn run(mut self) {
        let mut failures = Failures::default();
        let mut is_first = true;
        loop {
            let begun = clock::now();
            let interval = self.backup.interval();

            // The request is taken before the round begins. A round that was already running when
            // it arrived may lack the last records, and must not count as its answer.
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
                // One stuck transaction makes every pause last its full second. A quick retry would
                // delay all other commits again and again, so the next round waits for at least
                // half an interval.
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

    /// Sends all brokers the age of the backup, and which remote segments no kept cut needs.
    async fn publish_status(&self) {
        // The time at which the deletion of a remote segment began comes from the clock of another
        // broker. This margin allows for the difference.
        let margin_ms = self
            .backup
            .config()
            .backup_retention_ms
            .min(millis(MARK_INTERVAL));
        let oldest_ms = {
            let mut findings = self.findings.lock();
            // If the clock was set back, this time lies in the future, and would allow the deletion
            // of segments that new cuts still name. Nothing is released until the next sweep has
            // computed it again.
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
        let Term { list_id, epoch } = self.term;
        let catalog = archive.list(CUTS).await?;
        let mut last = archive.read_newest(&catalog).await?.unwrap_or_else(|| Cut {
            list_id,
            ..Cut::default()
        });
        let mut newest = catalog.cuts.last().map(|it| it.id).unwrap_or_default();

        // The newest cut is that of another cluster. Unless this cluster has written an earlier
        // generation, it is probably a new one that was started on emptied disks, and must not bury
        // the backup under its own cuts.
        if last.list_id != list_id && !self.has_own_generation(&catalog).await? {
            self.age = None;
            return Err(Fault::OtherCluster);
        }
        let store_id = tiered.permit_backup(false).await?;
        let mark = FencingToken {
            topic_id: list_id,
            offset: last.mark_offset,
            id: last.mark_id,
            written_ms: 0,
        };

        // The saved copies may be continued only if they come from this cluster's own logs. That
        // requires all of this: the last readable cut has this cluster's topic id and is of the
        // newest generation, no cut has a leader epoch that this cluster has not reached, and this
        // cluster has the marker record that the cut names.
        let is_own = last.list_id == list_id
            && newest.generation == last.id.generation
            && newest.epoch <= epoch
            && (mark.offset < 0 || tiered.has_token(mark).await?);
        if !is_own {
            // Another cluster has written these cuts, for example one on a copy of the disks. Its
            // records may differ even at the same offset and leader epoch, so all logs are copied
            // again in a new generation. A coordinator that has merely been replaced also finds a
            // later epoch here, which is why it must first prove that it still is the coordinator.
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
        // A damaged object that a restore has left out can have its size, so no sweep finds it.
        let lost = last.packs_of_lost_objects();
        last.forget(&lost);
        last.drop_unused_packs();
        *self.findings.lock() = Findings {
            last: Arc::new(last),
            since: Some(clock::now()),
            ..Findings::default()
        };
        // Start a sweep now, because a full store accepts no cut until one has freed space.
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
                == self.term.list_id
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Discards what this coordinator has learned about the store, so that the next round reads it
    /// again. Another cluster may have written cuts, or objects may be gone.
    fn forget_store(&mut self) {
        self.next_id = None;
        self.unwritten = None;
        self.age = None;
        self.marked = None;
        self.writer = CutWriter::default();
        self.dispatcher = Dispatcher::default();
    }

    /// Takes one cut. Success means that the store has a complete cut of the present state, which
    /// may be an earlier one if nothing has changed.
    async fn round(&mut self) -> Result<(), Fault> {
        if self.findings.lock().is_outdated {
            self.forget_store();
        }
        // Finish the write that an earlier round has left open, if there is one.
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
            lost_objects: Vec::new(),
            ..Cut::clone(&last)
        };
        cut.forget(&lost);
        // Packs are lost, so the last complete cut can no longer be restored, and has no age to
        // report.
        if !lost.is_empty() && cut.logs != last.logs {
            self.age = None;
            self.dispatcher = Dispatcher::default();
        }
        let flaw = self.fill(&mut cut).await;
        cut.is_complete = flaw.is_none();
        cut.cluster_id = self.backup.tiered.links.cluster_id.clone();
        let has_changed = !cut.has_state_of(&last);
        if has_changed {
            cut.changed_ms = cut.time_ms;
        }
        // An idle cluster writes nothing. But a complete cut is written even without a change if
        // the last one was incomplete, or is that of an earlier coordinator. If that coordinator
        // still runs, its next sweep sees the later epoch and deletes nothing more.
        let is_outdated = !last.is_complete || last.id.epoch != id.epoch;
        let allows_difference = self.backup.allows_difference();
        let has_unusable_base =
            last.has_base() && (!allows_difference || lost.contains(&last.base.id));
        let has_other_packs = cut.logs != last.logs || has_unusable_base;
        if has_changed || has_other_packs || (cut.is_complete && is_outdated) {
            self.writer
                .choose_base(&mut cut, allows_difference, &lost)
                .await?;
            self.unwritten = Some(cut);
            self.write_cut().await?;
        } else if let mut findings = self.findings.lock()
            && cut.is_complete
            && findings.oldest == Some(last.id)
        {
            // The only kept cut still equals the present state. It names no remote segment whose
            // deletion has begun, so those are released although no new cut is written.
            findings.oldest_ms = cut.time_ms;
        }
        flaw.map_or(Ok(()), Err)?;
        self.age = Some((begun, 0));
        Ok(())
    }

    /// Turns the previous cut into one of the present state: reads the bounds of all logs, lets the
    /// leaders save their batches, and stores the metadata. Returns why the result is incomplete,
    /// if it is.
    async fn fill(&mut self, cut: &mut Cut) -> Option<Fault> {
        let backup = self.backup;
        let tiered = &self.backup.tiered;
        let mut moment = Moment::find(backup).await;
        let mut logs = BTreeMap::from_iter(cut.logs.drain(..).map(|it| (it.partition.key(), it)));
        let context = self.context(cut);
        let save = self.dispatcher.save(backup, context, &moment, &mut logs);

        // The metadata is confirmed by the controller after all ends were read, and shows whether
        // each broker really was the leader when it reported. The confirmation takes about a second,
        // so it runs beside the uploads.
        let (outcome, proven) = tokio::join!(save, tiered.metadata_of_this_moment());
        let Outcome {
            shared,
            is_out_of_time,
            cause,
        } = outcome;
        self.is_catching_up |= is_out_of_time;
        cut.shared.extend(shared);
        let metadata = proven
            .map_err(|fault| moment.add_flaw(fault.into()))
            .unwrap_or_else(|()| tiered.metadata());
        moment.check(&metadata.image);

        // The cut has exactly the partitions of its metadata. The copies of deleted topics are left
        // out, and a partition that is newer than the reports gets an empty log.
        for topic in metadata
            .image
            .topics
            .sorted()
            .into_iter()
            .filter(|it| is_saved(&it.name))
        {
            for (index, partition) in &topic.partitions {
                let key = (topic.id, *index);
                let has_records = moment
                    .reports
                    .get(&key)
                    .is_some_and(|it| it.position.end != 0);
                let mut log = logs.remove(&key).unwrap_or_else(|| SavedLog {
                    is_behind: has_records,
                    ..new_log(topic, *index)
                });
                log.is_behind |= !moment.covers(key, partition);
                cut.logs.push(log);
            }
        }
        let saved = self.writer.metadata_of(&metadata.image);
        cut.set_metadata(saved, metadata.end_offset);
        cut.writer = backup.writer_in(&metadata.image).unwrap_or_default();
        cut.drop_unused_packs();
        moment.flaw.or_else(|| {
            cut.logs
                .iter()
                .find(|it| it.is_behind)
                .map(|it| cause.unwrap_or_else(|| Fault::Behind(it.name())))
        })
    }

    /// What the leaders need to know about a cut to continue their copies.
    fn context(&self, cut: &Cut) -> Context {
        let renewal_age_ms = (self.backup.config().backup_retention_ms / 4).min(RENEWAL_AGE_MAX_MS);
        Context {
            cut: cut.id,
            store_id: cut.store_id,
            time_ms: cut.time_ms,
            changed_ms: cut.changed_ms,
            age_ms: self.age_ms(),
            renew_before_ms: cut.time_ms - renewal_age_ms.max(10 * millis(self.backup.interval())),
        }
    }

    /// Writes the cut in `unwritten`, if there is one. After an error it stays there for a retry.
    async fn write_cut(&mut self) -> Result<(), Fault> {
        let Some(cut) = &mut self.unwritten else {
            return Ok(());
        };
        let renews_mark = self
            .marked
            .is_none_or(|at| clock::now() >= at + MARK_INTERVAL);
        // The ownership of the store is checked before every cut, since a restore may have given
        // the store to another cluster at any time.
        if self.backup.tiered.permit_backup(renews_mark).await? != cut.store_id {
            return Err(Fault::OtherSettings);
        }
        self.marked = renews_mark.then(clock::now).or(self.marked);
        if let Some(mark) = self.backup.tiered.last_token().await {
            cut.mark_offset = mark.offset;
            cut.mark_id = mark.id;
        }
        // If somebody has emptied the store, this cut would name packs that are gone, and only the
        // next sweep would notice. One request for the previous cut detects that case now.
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
        self.writer.write(&self.backup.archive, cut).await?;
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

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

/// The failures since the last success.
#[derive(Default)]
struct Failures {
    count: u32,
    since: Option<Instant>,
    logged: Option<Instant>,
    /// Whether an error was logged, either for a fault or for a round that takes too long.
    is_reported: bool,
}

impl Failures {
    /// Logs an error when a round takes too long, unless one was logged already. The future never
    /// completes.
    async fn report_long_round<T>(&mut self) -> T {
        let begun = clock::now();
        clock::sleep(LONG_ROUND).await;
        // If this round fails in the end, `add` logs the cause at once.
        self.since.get_or_insert(begun);
        if !std::mem::replace(&mut self.is_reported, true) {
            error!(
                "the backup is not up to date: a cut is still waiting for the store, or for the disk of a broker"
            );
        }
        std::future::pending().await
    }

    /// Counts and logs a failure, and returns the delay before the next attempt.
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
