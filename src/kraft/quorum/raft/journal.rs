//! The journal of the controller. Each append is stored completely in one batch of the metadata
//! log, which is one Raft entry.
//!
//! While one entry is in progress, further appends are queued and proposed together as the next
//! batch, so many concurrent appends share one sync.
//!
//! Record offsets are assigned before the batch is written, because a broker's epoch is the offset
//! of its own registration record. So all appends of a leadership go through one lock, and the log
//! store writes a batch only at the leader epoch and offset for which it was built.
//!
//! Kafka's controller also writes a NoOpRecord every metadata.max.idle.interval.ms (500), which
//! shows observers that the committed offset advances. Here every response to an observer contains
//! the committed offset, and an idle node should write nothing. So no such records are written, and
//! the option has no effect.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt};
use openraft::impls::OneshotResponder;
use openraft::raft::ClientWriteResult;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::coop;

use super::entry::{Proposal, Raft, RaftTypes, StaleFlag};
use crate::rpc::peers::Peers;
use crate::shared::Shared;
use crate::storage::control;
use crate::storage::members::Members;
use barnabas_metadata::image::features::KRAFT_VERSION;
use barnabas_metadata::record::{NoOpRecord, Record};
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_state_machine::journal::{CommitFuture, Journal, LeadershipLost, NotAppended};

/// The batch size from which on no further append is added to a batch
/// (KafkaRaftClient.MAX_BATCH_SIZE_BYTES).
const BATCH_BYTES: usize = 8 << 20;
/// The largest append. A batch that does not fit into a request to other voters would block the
/// log.
const APPEND_BYTES_MAX: usize = 48 << 20;

/// The queue of appends that are not yet proposed to openraft. It accepts appends only while this
/// node leads.
#[derive(Debug, Default)]
pub(crate) struct ProposalQueue {
    state: Mutex<Option<AppendQueue>>,
    queued: Notify,
    closed: Notify,
}

/// The queued appends of one leadership.
#[derive(Debug)]
struct AppendQueue {
    epoch: i32,
    /// The offset of the next record to append.
    end_offset: i64,
    /// The offset of the first record that is not yet proposed.
    proposed_until: i64,
    /// The offset after the last record of the voters in this leadership, or 0.
    voters_end_offset: i64,
    queue: Vec<QueuedAppend>,
}

/// Identifies the voters of a leadership between two changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VotersVersion {
    pub(crate) epoch: i32,
    end_offset: i64,
}

/// The tagged field in which a change of the voters names the [`VotersVersion`] that it is based
/// on. The field is never written to the log.
const BASE_VERSION_TAG: u32 = 1001;

impl VotersVersion {
    pub(crate) fn is_committed(self, high_watermark: i64) -> bool {
        high_watermark >= self.end_offset
    }

    /// The record with which the controller replaces these voters. The journal turns it into a
    /// control record, or refuses it if the voters have changed meanwhile.
    pub(crate) fn change_record(self, next: &Members) -> Record {
        let mut tags = control::membership_tags(next);
        tags.0.push((BASE_VERSION_TAG, self.encode()));
        Record::NoOp(NoOpRecord { tags })
    }

    fn encode(self) -> Bytes {
        let bytes = [
            &self.epoch.to_be_bytes()[..],
            &self.end_offset.to_be_bytes(),
        ];
        bytes.concat().into()
    }
}

/// The records of one append. Dropping the sender reports to the caller that the append is lost.
#[derive(Debug)]
struct QueuedAppend {
    /// The encoded keys and values.
    records: Vec<(Option<[u8; 4]>, Vec<u8>)>,
    /// The voters in control records, which need a batch of their own.
    voters: Option<Members>,
    now_ms: i64,
    done: oneshot::Sender<()>,
}

/// Resolves when an append is committed, or with an error when it is lost.
type Committed = oneshot::Receiver<()>;

/// A batch that openraft has not yet committed.
struct ProposedBatch {
    response: oneshot::Receiver<ClientWriteResult<RaftTypes>>,
    stale: StaleFlag,
    callers: Vec<oneshot::Sender<()>>,
}

impl ProposalQueue {
    /// Rejects appends until the next leadership starts. Appends that are not yet proposed are
    /// lost.
    pub(crate) fn close(&self) {
        *self.state.lock() = None;
        self.closed.notify_waiters();
    }

    /// Accepts appends for the leadership of `epoch`, which starts at `offset`.
    pub(crate) fn open(&self, epoch: i32, offset: i64) {
        *self.state.lock() = Some(AppendQueue {
            epoch,
            end_offset: offset,
            proposed_until: offset,
            voters_end_offset: 0,
            queue: Vec::new(),
        });
    }

    /// The version of the voters including queued changes; `None` unless this node leads.
    pub(crate) fn voters_version(&self) -> Option<VotersVersion> {
        self.state.lock().as_ref().map(|state| VotersVersion {
            epoch: state.epoch,
            end_offset: state.voters_end_offset,
        })
    }

    /// Returns the offset of the next record to append, or `None` when `epoch` is not the current
    /// leadership.
    fn end_offset(&self, epoch: i32) -> Option<i64> {
        let state = self.state.lock();
        let state = state.as_ref().filter(|state| state.epoch == epoch);
        state.map(|state| state.end_offset)
    }

    /// Queues an append and returns the offset after its last record.
    fn push(&self, epoch: i32, append: QueuedAppend) -> Result<i64, LeadershipLost> {
        let mut state = self.state.lock();
        let state = state.as_mut().filter(|state| state.epoch == epoch);
        let state = state.ok_or(LeadershipLost)?;
        state.end_offset += i64::try_from(append.records.len()).map_err(|_| LeadershipLost)?;
        if append.voters.is_some() {
            state.voters_end_offset = state.end_offset;
        }
        state.queue.push(append);
        self.queued.notify_one();
        Ok(state.end_offset)
    }

    /// Proposes queued appends to openraft as one batch. The lock is held meanwhile, so once a
    /// leadership has ended, none of its appends can be proposed.
    fn propose(&self, raft: &Raft) -> Option<ProposedBatch> {
        let mut state = self.state.lock();
        let (proposal, callers) = state.as_mut()?.take_batch()?;
        let stale = proposal.stale.clone();
        let (responder, response) = OneshotResponder::new_pair();
        // openraft only puts the proposal into a channel here, which has room for 65,536 messages.
        // So the future is ready at once, unless tokio makes it yield.
        let proposed = coop::unconstrained(raft.client_write_ff(proposal, Some(responder)));
        let Some(Ok(())) = proposed.now_or_never() else {
            *state = None;
            return None;
        };
        Some(ProposedBatch {
            response,
            stale,
            callers,
        })
    }
}

impl AppendQueue {
    /// Removes as many complete appends from the queue as fit into one batch, and builds the batch.
    fn take_batch(&mut self) -> Option<(Proposal, Vec<oneshot::Sender<()>>)> {
        // A Kafka broker terminates if the records of a metadata batch have different timestamps.
        let now_ms = self.queue.first()?.now_ms;
        let mut batch = BatchBuilder::new(0);
        let mut taken = 0;
        while let Some(append) = self.queue.get(taken)
            && (taken == 0 || (batch.size() < BATCH_BYTES && append.voters.is_none()))
        {
            // Control records cannot share a batch with metadata records, so a change of the voters
            // is always alone in its batch.
            if append.voters.is_some() {
                batch = batch.control();
            }
            for (key, value) in &append.records {
                let key = key.as_ref().map(<[u8; 4]>::as_slice);
                batch.append(now_ms, key, Some(value), &[]);
            }
            taken += 1;
            if append.voters.is_some() {
                break;
            }
        }
        let base_offset = self.proposed_until;
        self.proposed_until += i64::from(batch.records_count());
        let proposal = Proposal {
            epoch: self.epoch,
            base_offset,
            batch: batch.build().expect("needs no compression"),
            voters: self.queue[0].voters.take(),
            stale: StaleFlag::default(),
        };
        let callers = self.queue.drain(..taken).map(|append| append.done);
        Some((proposal, callers.collect()))
    }
}

/// Proposes queued appends until the tasks are stopped. Each batch waits for the commit of the
/// previous one, which changes of the voters rely on.
pub(crate) async fn run_proposals(
    raft: Raft,
    queue: Arc<ProposalQueue>,
    shared: Arc<Shared>,
    tasks: Tasks,
) {
    loop {
        tokio::select! {
            biased;
            () = tasks.stopped() => return,
            () = queue.queued.notified() => {}
        }
        while let Some(sent) = queue.propose(&raft) {
            let proposed = clock::now();
            // Also stop waiting when the leadership ends. openraft responds only once a later leader
            // has committed or replaced this entry.
            let response = tokio::select! {
                biased;
                () = queue.closed.notified() => continue,
                response = sent.response => response,
            };
            if matches!(response, Ok(Ok(_))) && !sent.stale.is_set() {
                shared.counts().count_commit(clock::now() - proposed);
                for done in sent.callers {
                    // Sending fails when the caller no longer waits.
                    let _ = done.send(());
                }
            } else {
                // The offsets of all queued appends assumed that this batch is in the log, so they
                // are lost with it.
                queue.close();
            }
        }
    }
}

/// The number of records with which the controller requests a kraft.version upgrade. The quorum
/// replaces them with as many control records, so the controller can compute the offsets of all
/// later records.
const UPGRADE_RECORDS: usize = 2;

/// Returns the kraft.version that a record requests. Such a record is never written itself.
fn requested_kraft_version(record: &Record) -> Option<i16> {
    let Record::FeatureLevel(level) = record else {
        return None;
    };
    (level.name == KRAFT_VERSION).then_some(level.feature_level)
}

/// The journal of the metadata log for one leadership of this node.
pub struct QuorumJournal {
    queue: Arc<ProposalQueue>,
    epoch: i32,
    end_offset: i64,
    /// The metadata.version finalized by the records so far, which determines the versions of the
    /// next records.
    metadata_version: MetadataVersion,
    /// The source of the voter set that an upgrade of kraft.version writes.
    peers: Peers,
    /// The commit of the last append, until [`Journal::committed`] returns it.
    last_append: Option<Committed>,
}

impl QuorumJournal {
    pub(crate) fn new(
        queue: Arc<ProposalQueue>,
        epoch: i32,
        metadata_version: MetadataVersion,
        peers: Peers,
    ) -> Option<Self> {
        let end_offset = queue.end_offset(epoch)?;
        Some(Self {
            queue,
            epoch,
            end_offset,
            metadata_version,
            peers,
            last_append: None,
        })
    }

    /// Queues the records of the controller. Those that request a change of the voters or an
    /// upgrade of kraft.version are replaced by control records.
    fn push(&mut self, records: &[Record]) -> Result<(), NotAppended> {
        if let [Record::NoOp(record)] = records
            && let Some(voters) = control::membership_in_tags(&record.tags)
        {
            return self.push_voters(record, voters);
        }
        let mut rest = records;
        let is_upgrade = |record: &_| requested_kraft_version(record).is_some();
        while let Some(at) = rest.iter().position(is_upgrade) {
            let (before, upgrade) = rest.split_at(at);
            let (upgrade, after) = upgrade.split_at(upgrade.len().min(UPGRADE_RECORDS));
            if !before.is_empty() {
                self.push_metadata(before)?;
            }
            if let Some(version) = upgrade.first().and_then(requested_kraft_version) {
                self.push_upgrade(version)?;
            }
            rest = after;
        }
        if rest.is_empty() {
            Ok(())
        } else {
            self.push_metadata(rest)
        }
    }

    fn push_metadata(&mut self, records: &[Record]) -> Result<(), NotAppended> {
        let records = records.iter().map(|record| {
            self.metadata_version = record.metadata_version().unwrap_or(self.metadata_version);
            (None, record.encode(self.metadata_version))
        });
        let records = records.collect();
        self.push_encoded(records, None)
    }

    /// Queues encoded keys and values as one append. `voters` is set if they change the voters.
    fn push_encoded(
        &mut self,
        records: Vec<(Option<[u8; 4]>, Vec<u8>)>,
        voters: Option<Members>,
    ) -> Result<(), NotAppended> {
        if records.iter().map(|(_, value)| value.len()).sum::<usize>() > APPEND_BYTES_MAX {
            return Err(NotAppended::Refused(ErrorCode::PolicyViolation));
        }
        let (done, committed) = oneshot::channel();
        let append = QueuedAppend {
            records,
            voters,
            now_ms: clock::wall_ms(),
            done,
        };
        self.end_offset = self
            .queue
            .push(self.epoch, append)
            .map_err(|LeadershipLost| NotAppended::LeadershipLost)?;
        self.last_append = Some(committed);
        Ok(())
    }

    /// Queues the control records that upgrade kraft.version, as in Kafka
    /// (LeaderState.maybeAppendUpgradedKRaftVersion).
    fn push_upgrade(&mut self, version: i16) -> Result<(), NotAppended> {
        let version = ControlRecord::KraftVersion(version);
        let voters = self.peers.identified_voters();
        let voters = voters.expect("the controller refuses an upgrade without identified voters");
        let (key, value) = control::voters_record(&voters);
        let records = vec![(Some(version.key()), version.value()), (Some(key), value)];
        self.push_encoded(records, Some(voters))
    }

    /// Queues the control record for a record of [`VotersVersion::change_record`].
    fn push_voters(&mut self, record: &NoOpRecord, voters: Members) -> Result<(), NotAppended> {
        let current = self.queue.voters_version();
        let current = current.ok_or(NotAppended::LeadershipLost)?;
        // The new voters were computed from a certain version. If another change was queued since,
        // this record would undo it, or change two voters at once.
        if !record
            .tags
            .0
            .contains(&(BASE_VERSION_TAG, current.encode()))
        {
            return Err(NotAppended::Refused(ErrorCode::RequestTimedOut));
        }
        let (key, value) = control::voters_record(&voters);
        self.push_encoded(vec![(Some(key), value)], Some(voters))
    }
}

impl Journal for QuorumJournal {
    type Record = Record;

    fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Queues the records. All of them get into one batch.
    fn try_append(
        &mut self,
        records: &[Record],
        _is_divisible: bool,
    ) -> Option<Result<usize, NotAppended>> {
        Some(self.push(records).map(|()| records.len()))
    }

    async fn append(
        &mut self,
        records: &[Record],
        is_divisible: bool,
    ) -> Result<usize, NotAppended> {
        let appended = self.try_append(records, is_divisible);
        appended.expect("queuing never waits")
    }

    /// Appends are committed in order, so it is enough to wait for the last one. Without an append
    /// there is nothing to wait for, because a journal is opened only after all records of earlier
    /// leaders are committed.
    fn committed(&mut self) -> CommitFuture {
        match self.last_append.take() {
            Some(committed) => Box::pin(committed.map_err(|_| LeadershipLost)),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }
}
