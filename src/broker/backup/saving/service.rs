//! The backup on one broker, and its answers to the coordinator.
//!
//! The *coordinator* is the broker that writes *cuts*, the snapshots of the cluster. It writes one
//! in each *round*, for which it sends a series of *steps* to all brokers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::messages::{NO_AGE, Position, Round, Status, Step};
use super::moment;
use crate::archive::Archive;
use crate::cut::{decode, encode};
use crate::fault::Fault;
use barnabas_base::logging::warn;
use barnabas_base::{NodeId, Uuid};
use barnabas_client::ConnectionPool;
use barnabas_config::BrokerConfig;
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_coordinator::txn_coordinator::TxnCoordinator;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::codec::Field;
use barnabas_protocol::private_apis::BackupMessageRequest;
use barnabas_tiered_storage::TieredStorage;

const LOGGER: &str = "barnabas::backup";

/// How long a stopping node waits for its last cut. Docker kills a container ten seconds after
/// asking it to stop, and the logs must be closed in that time too.
const LAST_CUT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of the step `Save`. It is longer than a leader can take with all timeouts of the
/// store.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of the other steps, which do not access the store.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// A broker resumes commits after this time by itself, so a coordinator that has crashed or hangs
/// cannot block transactions.
const PAUSE_MAX: Duration = Duration::from_secs(1);
const WAITING_JOBS_MAX: usize = 16;

type Job = BoxFuture<'static, ()>;

/// The backup on one broker.
pub struct Backup {
    pub(super) tiered: Arc<TieredStorage>,
    pub(super) archive: Archive,
    transactions: Arc<TxnCoordinator>,
    brokers: LeaderConnections,
    jobs: mpsc::Sender<Job>,
    /// The latest pause of commits.
    pause: Mutex<Option<Pause>>,
    /// Held during the step `Save`, so that overlapping requests do not double the memory for
    /// packs.
    saving: tokio::sync::Mutex<()>,
    /// When the coordinator last reported the age of the backup, and that age.
    age: Mutex<Option<(Instant, Duration)>>,
    /// The number of consecutive rounds whose uploads have succeeded. It starts at the maximum, so
    /// that the first round uploads with full concurrency.
    pub(super) successes: Mutex<u8>,
    /// When a damaged batch was last logged.
    pub(super) damage_reported: Mutex<Option<Instant>>,
    pub(super) is_stopping: watch::Sender<bool>,
    /// Wakes the coordinator for an immediate round.
    pub(super) is_urgent: Notify,
    /// Is signalled when that round has succeeded.
    pub(super) urgent_round: Mutex<Option<oneshot::Sender<()>>>,
}

/// A pause of commits for one round.
struct Pause {
    round: Uuid,
    /// Ends the pause. Sending fails if it has already ended by its time limit.
    resume: oneshot::Sender<()>,
}

impl Backup {
    /// Starts the thread of the backup. The logs of the broker must be loaded.
    pub fn start(
        tiered: Arc<TieredStorage>,
        archive: Archive,
        transactions: Arc<TxnCoordinator>,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let links = &tiered.links;
        let (jobs, waiting) = mpsc::channel(WAITING_JOBS_MAX);
        let pool = ConnectionPool::new(
            links.brokers.clone(),
            format!("broker-{}-backup", links.node),
        );
        let metadata = links.metadata.clone();
        let image = Arc::new(move || metadata.borrow().image.clone());
        let backup = Arc::new(Self {
            brokers: LeaderConnections::new(pool, image, REQUEST_TIMEOUT),
            tiered,
            archive,
            transactions,
            jobs,
            pause: Mutex::default(),
            saving: tokio::sync::Mutex::default(),
            age: Mutex::default(),
            successes: Mutex::new(u8::MAX),
            damage_reported: Mutex::default(),
            is_stopping: watch::Sender::new(false),
            is_urgent: Notify::new(),
            urgent_round: Mutex::default(),
        });
        let this = backup.clone();
        let group = tasks.clone();
        let run = async move {
            let work = async { tokio::join!(Box::pin(this.coordinate()), run_jobs(waiting)) };
            group.until_stopped(work).await;
        };
        tasks.spawn_on_own_thread("backup", Box::pin(run));
        backup
    }

    /// The time since the last complete cut, which is how much a restore would lose. `None` until
    /// the coordinator has reported such a cut to this broker.
    pub fn age(&self) -> Option<Duration> {
        self.age.lock().map(|(at, age)| age + (clock::now() - at))
    }

    /// Takes a last cut before the only broker of a cluster stops, so that the backup has all
    /// acknowledged records.
    pub async fn save_last_cut(&self) {
        if self.term_in(&self.tiered.metadata().image).is_none() {
            return;
        }
        self.is_stopping.send_replace(true);
        let (sender, saved) = oneshot::channel();
        *self.urgent_round.lock() = Some(sender);
        self.is_urgent.notify_one();
        if !matches!(clock::timeout(LAST_CUT_TIMEOUT, saved).await, Ok(Ok(()))) {
            warn!(
                "the last cut has failed or taken over {} s, so the backup may lack the newest changes; to save them, \
                 start the cluster and wait until the backup is up to date",
                LAST_CUT_TIMEOUT.as_secs()
            );
        }
    }

    /// Executes a request of the coordinator on the thread of the backup. The work is cancelled if
    /// the caller drops the future.
    pub fn answer(self: Arc<Self>, request: Bytes) -> BoxFuture<'static, Result<Vec<u8>, Fault>> {
        let jobs = self.jobs.clone();
        let (mut sender, receiver) = oneshot::channel();
        let job = Box::pin(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                answer = self.handle(&request) => drop(sender.send(answer)),
            }
        });
        Box::pin(async move {
            let _ = jobs.send(job).await;
            receiver.await.or(Err(Fault::Interrupted))?
        })
    }

    pub(super) fn config(&self) -> &BrokerConfig {
        self.tiered.links.options.startup_config()
    }

    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.config().backup_interval_ms.unsigned_abs().into())
    }

    /// Executes a step on a broker, which may be this one, and returns its response.
    pub(super) async fn ask<T: Field>(
        &self,
        broker: NodeId,
        step: Step,
        body: impl Field,
    ) -> Result<T, Fault> {
        let request = [vec![step as u8], encode(&body)].concat();
        let exchange = async {
            if broker == self.tiered.links.node {
                return Ok(self.handle(&request).await?.into());
            }
            let why = match self
                .brokers
                .try_call(broker, &BackupMessageRequest(request.into()))
                .await
            {
                Some(Ok(response)) if response.error_code == 0 => return Ok(response.content),
                Some(Ok(response)) => {
                    self.brokers.record_refusal(broker);
                    String::from_utf8_lossy(&response.content).into_owned()
                }
                Some(Err(why)) => why.to_string(),
                None => "it is fenced".to_owned(),
            };
            Err(Fault::Broker(broker, why))
        };
        let limit = if step == Step::Save {
            REQUEST_TIMEOUT
        } else {
            STEP_TIMEOUT
        };
        let late = |_| Fault::Broker(broker, "it does not respond in time".to_owned());
        let response: Bytes = clock::timeout(limit, Box::pin(exchange))
            .await
            .map_err(late)??;
        decode(&response)
    }

    /// Executes one encoded step on this broker, and returns the encoded response.
    async fn handle(&self, request: &[u8]) -> Result<Vec<u8>, Fault> {
        let (step, body) = request.split_first().ok_or(Fault::Malformed)?;
        let step = *Step::ALL.get(usize::from(*step)).ok_or(Fault::Malformed)?;

        let mut positions: Vec<Position> = Vec::new();
        match step {
            Step::Starts | Step::EndsOfProgress | Step::EndsOfRecords | Step::EndsOfSchemas => {
                self.decode_round(body)?;
                positions = moment::positions(&self.tiered, step);
            }
            Step::PauseCommits => self.pause_commits(self.decode_round(body)?.id).await?,
            Step::ResumeCommits => self.resume_commits(self.decode_round(body)?.id)?,
            Step::Save => {
                let _turn = self.saving.lock().await;
                return Ok(encode(&Box::pin(self.save(decode(body)?)).await?));
            }
            Step::Status => self.record_status(decode(body)?),
        }
        Ok(encode(&positions))
    }

    /// Decodes the body of a step, and checks that it is meant for this broker and its key.
    fn decode_round(&self, body: &[u8]) -> Result<Round, Fault> {
        let round = decode::<Round>(body)?;
        let node = self.tiered.links.node;
        if ![-1, node.0].contains(&round.receiver) {
            return Err(Fault::OtherBroker(node));
        }
        if round.key_fingerprint != self.archive.key.fingerprint {
            return Err(Fault::OtherSettings);
        }
        Ok(round)
    }

    /// Holds back new commits, and returns when the earlier ones have all their markers.
    async fn pause_commits(&self, round: Uuid) -> Result<(), Fault> {
        let (paused, is_paused) = oneshot::channel();
        let (resume, mut resumed) = oneshot::channel();
        *self.pause.lock() = Some(Pause { round, resume });
        let transactions = self.transactions.clone();

        // The pause must outlast this request, so a job of its own holds the lock. Its time limit
        // includes the wait for earlier commits, because new ones queue up during that wait too.
        let job = async move {
            let mut end = std::pin::pin!(clock::sleep(PAUSE_MAX));
            let _guard = tokio::select! {
                biased;
                () = &mut end => return,
                guard = transactions.pause_commits() => guard,
            };
            let _ = paused.send(());
            tokio::select! {
                biased;
                _ = &mut resumed => {}
                () = end => {}
            }
            // The receiver is dropped before the lock is released. So if `resume_commits` can still
            // send its signal, no commit has run since the pause began.
            drop(resumed);
        };
        let _ = self.jobs.send(Box::pin(job)).await;
        is_paused.await.or(Err(Fault::Commits))
    }

    /// Fails unless commits have waited ever since the pause of this round.
    fn resume_commits(&self, round: Uuid) -> Result<(), Fault> {
        let pause = self.pause.lock().take_if(|it| it.round == round);
        pause
            .and_then(|it| it.resume.send(()).ok())
            .ok_or(Fault::Commits)
    }

    fn record_status(&self, status: Status) {
        self.tiered
            .release_segments_before(status.released_before_ms);
        let age = Duration::from_millis(status.age_ms.unsigned_abs());
        *self.age.lock() = (status.age_ms != NO_AGE).then(|| (clock::now(), age));
    }
}

async fn run_jobs(mut waiting: mpsc::Receiver<Job>) {
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = running.next() => {}
            Some(job) = waiting.recv() => running.push(job),
        }
    }
}
