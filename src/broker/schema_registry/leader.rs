//! Executes a request on the leader of `_schemas`, or on any broker while that topic does not
//! exist.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::acls::{API, Acls};
use crate::error::Error;
use crate::machine::{Advance, Committed, Outdated, Snapshot};
use crate::routes::{self, Done, Environment, Request, Response};
use crate::service::{Registry, Setback};
use crate::subjects::excerpt::Excerpt;
use crate::subjects::record::Record;
use barnabas_base::TopicId;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::names::SCHEMAS_TOPIC;
use barnabas_os::tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_quorum::rebuilds_before;
use barnabas_security::audit::{self, Change};
use barnabas_security::session::{Caller, ListenerKind, Session};

/// The bytes that a batch adds to its record, with room for the flag of a later soft deletion.
const RECORD_OVERHEAD: usize = 128;
/// The size of the block of schema ids that is skipped for each rebuild of the metadata quorum.
const IDS_OF_A_REBUILD: i64 = 1_000_000;

/// The response to a request, with the schema version that it returns, if any.
pub(crate) struct Executed {
    pub(crate) response: Response,
    pub(crate) shown: Option<Shown>,
}

/// The subject and version through which a response has returned a single schema, with the snapshot
/// from which it was read.
pub(crate) struct Shown {
    topic: TopicId,
    snapshot: Snapshot,
    version: (String, i32),
}

impl Shown {
    /// Collects the records with which the forwarding broker can later serve this schema without
    /// the leader.
    pub(crate) async fn excerpt(self) -> Option<Excerpt> {
        let Self {
            topic,
            snapshot,
            version: (subject, number),
        } = self;
        let made = tasks::spawn_blocking(move || {
            let state = snapshot.state();
            Excerpt::of_version((topic, snapshot.end_offset), &state, (&subject, number))
        });
        made.await.ok()?
    }
}

/// A temporary failure: the request has changed nothing and will be retried.
fn not_yet(why: &str) -> Setback {
    Setback::NotExecuted(Error::timed_out(why))
}

impl Registry {
    /// Executes a request on this broker. `sender` is the broker that has forwarded it, if any.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        caller: &Caller,
        request: &Request,
        sender: Option<&Session>,
    ) -> Result<Executed, Setback> {
        let image = self.image();
        let topic = image.topics.topic_by_name(SCHEMAS_TOPIC);
        // Only a broker that serves the registry creates its topic.
        if topic.is_none() && sender.is_some() {
            return Err(Setback::NotExecuted(Error::no_leader()));
        }

        // Writes run one at a time, but most registrations find an existing schema and write
        // nothing. So the request runs first without waiting for its turn. If it has records to
        // write, it takes the turn, and runs again if another write has come in between.
        let (mut snapshot, mut result) = self.run(topic, caller, request).await?;
        let mut _turn = None;
        if result.as_ref().is_ok_and(|it| !it.records.is_empty()) {
            _turn = Some(self.turn.lock().await);
            if !self.snapshot(topic).await?.is_same(&snapshot) {
                (snapshot, result) = self.run(topic, caller, request).await?;
            }
        }
        let mut done = match (result, topic) {
            (Ok(done), Some(topic)) if !done.records.is_empty() => {
                let is_deletion =
                    request.method == "DELETE" || done.records.iter().any(|it| it.value.is_none());
                let deletion = is_deletion.then(|| done.records.clone());
                let written = self
                    .write(topic, &mut snapshot, done, caller, sender)
                    .await?;
                if let Some(records) = deletion.filter(|_| written.is_ok()) {
                    let excerpt = Excerpt::of_deletion((topic.id, snapshot.end_offset), records);
                    self.announce_deletion(excerpt).await;
                }
                written
            }
            (Ok(done), None) if !done.records.is_empty() => return Err(self.create_topic().await),
            (result, _) => {
                // A new leader may have taken over without this broker's knowledge, and have the
                // schema that is missing here. So a refusal is returned only after the other
                // brokers have confirmed the leader.
                if topic.is_none() || result.is_err() {
                    self.confirm_view(&image).await?;
                }
                result
            }
        };
        let version = done.as_mut().ok().and_then(|it| it.shown.take());
        Ok(Executed {
            response: done.map_or_else(Response::from, Response::from),
            shown: version.zip(topic).map(|(version, topic)| Shown {
                topic: topic.id,
                snapshot,
                version,
            }),
        })
    }

    /// Waits until all appended records are committed, and returns a snapshot with them. A write
    /// must be based on such a snapshot.
    async fn snapshot(&self, topic: Option<&Arc<Topic>>) -> Result<Snapshot, Setback> {
        let Some(topic) = topic else {
            return Ok(Snapshot::default());
        };
        self.is_used.store(true, Ordering::Relaxed);
        let sent = self.shards.send_to_partition(0, Advance(None)).await;
        let response = sent.map_err(|code| {
            if code == ErrorCode::NotCoordinator {
                Setback::NotExecuted(Error::no_leader())
            } else {
                not_yet("the topic _schemas is being loaded, or waits for its replicas")
            }
        });
        self.note_commit(topic, response?)
    }

    /// Returns a snapshot of the committed records. Unlike [`Self::snapshot`], it usually need not
    /// wait for a write that the replicas have yet to confirm.
    async fn committed_snapshot(&self, topic: Option<&Arc<Topic>>) -> Result<Snapshot, Setback> {
        let known = topic.and_then(|topic| {
            let partition = self.links.replicas.partition(topic.id, 0)?;
            let committed = self.committed.lock();
            committed.as_ref()?.if_current(topic.id, &partition)
        });
        match known {
            Some(snapshot) => Ok(snapshot),
            None => self.snapshot(topic).await,
        }
    }

    /// Takes the state machine's response, and caches its snapshot for `committed_snapshot`.
    fn note_commit(
        &self,
        topic: &Topic,
        response: Result<Snapshot, Outdated>,
    ) -> Result<Snapshot, Setback> {
        let snapshot = response.map_err(|outdated| self.renew(topic, &outdated))?;
        let leadership = topic
            .partitions
            .get(&0)
            .map(|it| (topic.id, it.leader_epoch));
        *self.committed.lock() = leadership.map(|it| Committed::new(it, &snapshot));
        Ok(snapshot)
    }

    /// The highest id that may have been given out and then lost. A restore from a backup rebuilds
    /// the quorum, and may undo registrations whose ids tiered records and running producers still
    /// use. So each rebuild skips a block of ids.
    fn lost_ids_max(&self) -> i32 {
        let rebuilds = rebuilds_before(self.links.metadata.borrow().end_offset);
        i32::try_from(rebuilds * IDS_OF_A_REBUILD).unwrap_or(0)
    }

    /// Returns the failure that makes the request run again on a newer snapshot. If a client has
    /// written to the topic, this also unloads the state machine so that the topic is read again.
    fn renew(&self, topic: &Topic, outdated: &Outdated) -> Setback {
        if matches!(outdated, Outdated::Machine) {
            self.shards.remove_topic(topic.id);
        }
        not_yet("another program keeps writing to the topic _schemas")
    }

    /// Runs a request against the committed state on a blocking thread, without writing its
    /// records. Returns the result with the snapshot on which it is based.
    async fn run(
        self: &Arc<Self>,
        topic: Option<&Arc<Topic>>,
        caller: &Caller,
        request: &Request,
    ) -> Result<(Snapshot, Result<Done, Error>), Setback> {
        // Requests with a body can be slow, so they have a separate limit of threads.
        let thread = self.threads[usize::from(!request.body.is_empty())]
            .clone()
            .acquire_owned()
            .await;
        let snapshot = self.committed_snapshot(topic).await?;
        let this = self.clone();
        let caller = caller.clone();
        let request = request.clone();
        let executed = tasks::spawn_blocking(move || {
            let _thread = thread;
            let image = this.image();
            let acls = Acls {
                authorizer: this.links.authorizer.as_deref(),
                image: &image,
                caller: &caller,
                logs_denials: true,
            };
            let state = snapshot.state();
            let environment = Environment {
                state: &state,
                permissions: &acls,
                cluster_id: &this.links.cluster_id,
                lost_ids_max: this.lost_ids_max(),
                default_level: this.links.default_level,
            };
            (snapshot.clone(), routes::execute(environment, &request))
        });
        let crashed = |_| {
            (
                Snapshot::default(),
                Err(Error::store("the request has crashed, which is a bug")),
            )
        };
        Ok(executed.await.unwrap_or_else(crashed))
    }

    /// Creates `_schemas`. Even on success it returns a setback, so that the request is retried on
    /// the leader of the new topic.
    async fn create_topic(&self) -> Setback {
        let why = match (self.links.create_topic)().await {
            Ok(()) => "the topic _schemas is new".to_owned(),
            Err(why) => format!(
                "the topic _schemas cannot be created with offsets.topic.replication.factor: {why}"
            ),
        };
        Setback::NotExecuted(Error::store(why))
    }

    /// Appends the records of a request and waits for their commit. `snapshot` is the one from
    /// which they were computed, and is replaced by one that includes them.
    async fn write(
        &self,
        topic: &Arc<Topic>,
        snapshot: &mut Snapshot,
        mut done: Done,
        caller: &Caller,
        sender: Option<&Session>,
    ) -> Result<Result<Done, Error>, Setback> {
        if let Err(error) = self.check_topic(topic, &done.records) {
            return Ok(Err(error));
        }
        if self.has_other_registry().await? {
            return Ok(Err(Error::store(
                "the group schema-registry has members, so another registry may write to _schemas; stop it first",
            )));
        }
        let write = Advance(Some((snapshot.clone(), std::mem::take(&mut done.records))));
        let committed = self.shards.send_to_partition(0, write).await.map_err(|_| {
            Setback::Uncertain(Error::store(
                "the topic _schemas has too few replicas in sync, a full disk or a new leader",
            ))
        });
        let committed = self.note_commit(topic, committed?)?;
        snapshot.clone_from(&committed);
        log_change(done.change.take(), caller, sender);
        // This applies the new records to the state, so that the metrics show them at once.
        let _ = tasks::spawn_blocking(move || drop(committed.state())).await;
        Ok(Ok(done))
    }

    /// Checks that the topic can store these records safely. It must be compacted and have no
    /// retention, which would delete schemas, and it must have one partition, because other
    /// registries read only one.
    fn check_topic(&self, topic: &Topic, records: &[Record]) -> Result<(), Error> {
        let Some(partition) = self.links.replicas.partition(topic.id, 0) else {
            return Ok(());
        };
        if topic.partitions.len() > 1 {
            return Err(Error::store(
                "the topic _schemas must have one partition: back up its schemas if it has any, and delete it",
            ));
        }
        let config = partition.reader().config();
        if config.delete || !config.compact {
            return Err(Error::store(
                "the topic _schemas would lose schemas: set its cleanup.policy to compact",
            ));
        }
        let limit = config
            .max_message_bytes
            .min(config.segment_bytes.try_into().unwrap_or(usize::MAX));
        let size =
            |it: &Record| it.key.len() + it.value.as_ref().map_or(0, Vec::len) + RECORD_OVERHEAD;
        match records.iter().map(size).find(|it| *it > limit) {
            Some(size) => Err(Error::too_large(format_args!(
                "it has {size} bytes, and max.message.bytes of _schemas allows {limit}"
            ))),
            None => Ok(()),
        }
    }
}

/// Writes a change to the audit log in the name of the caller. If another broker has forwarded the
/// request, that broker is logged too.
fn log_change(change: Option<Change>, caller: &Caller, sender: Option<&Session>) {
    if let Some(sender) = sender {
        let user = format!("{} at {}", caller.principal, caller.host);
        let sent = Change::new("sent a request in the name of a user of its registry", user);
        audit::Requester::new(sender, None, "RegistryMessage").log([sent]);
    }
    let mut session =
        Session::without_connection("", ListenerKind::Broker, caller.principal.clone());
    session.peer.set_ip(caller.host);
    audit::Requester::new(&session, None, API).log(change);
}
