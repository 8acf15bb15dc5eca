//! What the leader returns to brokers that fetch the metadata log or a snapshot of it. Brokers get
//! only committed records, so they never have to truncate what they fetched here. A voter that runs
//! Apache Kafka gets all records, and its next fetch acknowledges them.

use std::io;

use bytes::Bytes;
use tokio::sync::watch;

use super::fault::{Fault, IoContext};
use super::kafka_voters::VoterFetch;
use super::rpc::wire::{self, LeaderLog};
use super::settings::FETCH_BYTES_MAX;
use super::storage::snapshot::{self, SnapshotId};
use super::view::QuorumView;
use barnabas_base::{DirectoryId, NodeId};
use barnabas_os::clock;
use barnabas_os::disk::OpenMode;

/// What an observer needs next.
#[derive(Debug, PartialEq, Eq)]
pub enum FetchedLog {
    Records(Bytes),
    Snapshot(SnapshotId),
    /// The observer's log differs from this one, in which the `epoch` ends at `end_offset`.
    Diverging {
        epoch: i32,
        end_offset: i64,
    },
}

impl QuorumView {
    /// Continues the log of an observer that ends at `offset` with a batch of `last_epoch`
    /// (ReplicatedLog.validateOffsetAndEpoch). This waits for the disk.
    pub fn fetch(&self, offset: i64, last_epoch: i32, bytes_max: i32) -> Result<FetchedLog, Fault> {
        if let Some(instead) = self.snapshot_or_divergence(offset, last_epoch)? {
            return Ok(instead);
        }
        let records = self.read_committed(offset, size_limit(bytes_max))?;
        Ok(FetchedLog::Records(records.unwrap_or_default()))
    }

    /// Whether the sender of a fetch is a voter that runs Apache Kafka.
    pub fn is_kafka_voter(&self, id: NodeId, directory: DirectoryId) -> bool {
        self.shared.kafka_voters.contains(id)
            && self.shared.voters.borrow().is_listed(id, directory)
    }

    /// Whether this node has won the election of `epoch`. It is published as leader only after a
    /// commit, which may need the fetches of voters that run Apache Kafka.
    pub fn is_elected_in(&self, epoch: i32) -> bool {
        self.voter
            .as_ref()
            .is_some_and(|it| it.led_epoch() == Some(epoch))
    }

    /// Watches the end of the log of a leader, including the records that are not committed.
    pub fn log_end(&self) -> watch::Receiver<i64> {
        self.shared.kafka_voters.log_end.subscribe()
    }

    /// Like [`Self::fetch`] for a voter that runs Apache Kafka, and counts the records before
    /// `offset` as acknowledged. Returns `None` unless this node leads in `epoch`.
    pub fn fetch_as_voter(
        &self,
        voter: NodeId,
        epoch: i32,
        offset: i64,
        last_epoch: i32,
        bytes_max: i32,
    ) -> Result<Option<FetchedLog>, Fault> {
        // openraft publishes its state separately from the writes to the log, so either can be
        // ahead of the other. The log belongs to this leadership only if its last batch has this
        // epoch too.
        let is_leader =
            || self.is_elected_in(epoch) && self.shared.log.lock().last_epoch() == epoch;
        if !is_leader() {
            return Ok(None);
        }
        let fetched = match self.snapshot_or_divergence(offset, last_epoch)? {
            Some(instead) => instead,
            None => {
                let records = self.read_until(offset, i64::MAX, size_limit(bytes_max))?;
                FetchedLog::Records(records.unwrap_or_default())
            }
        };
        // The log was not locked throughout. If this node has lost its leadership meanwhile, the
        // result may contain the records of a later leader, and must not be sent in this epoch.
        if !is_leader() {
            return Ok(None);
        }
        self.record_contact(voter);
        // The fetch offset acknowledges records only if the voter's log is a prefix of this one.
        if matches!(fetched, FetchedLog::Records(_)) {
            let time = clock::now();
            let fetch = VoterFetch {
                epoch,
                offset,
                time,
            };
            self.shared.kafka_voters.record_fetch(voter, fetch);
        }
        Ok(Some(fetched))
    }

    /// Keeps a voter that runs Apache Kafka from counting as silent while it catches up.
    pub fn record_contact(&self, sender: NodeId) {
        self.shared
            .kafka_voters
            .record_contact(sender, clock::now());
    }

    /// Returns the snapshot or the truncation that the fetching log needs before it can get
    /// records; `None` if it is a prefix of this log.
    fn snapshot_or_divergence(
        &self,
        offset: i64,
        last_epoch: i32,
    ) -> Result<Option<FetchedLog>, Fault> {
        let (start, epoch_end) = {
            let log = self.shared.log.lock();
            (log.log_start(), log.end_offset_for_epoch(last_epoch))
        };
        let is_deleted = offset < start.offset || last_epoch < start.epoch;
        if (offset == 0 || is_deleted)
            && let Some(id) = self.newest_snapshot()?
        {
            return Ok(Some(FetchedLog::Snapshot(id)));
        }
        let epoch = epoch_end.map_or(start.epoch, |it| it.epoch);
        let end_offset = epoch_end.map_or(start.offset, |it| it.offset);
        let diverges = epoch != last_epoch || end_offset < offset;
        Ok(diverges.then_some(FetchedLog::Diverging { epoch, end_offset }))
    }

    /// Describes the Raft log at an offset for a controller that fetches. This may wait for the
    /// disk.
    pub fn describe_log_at(&self, offset: i64) -> Bytes {
        let index = self.shared.log.lock().index_of_offset(offset);
        let origin = self.shared.voter_state.lock().origin();
        wire::encode_response(&LeaderLog {
            index: index.cast_signed(),
            rebuilds: origin.rebuilds,
            origin: origin.id,
            kraft_version: self.kraft_version(),
        })
    }

    /// Reads a part of a snapshot, and returns it with the size of the whole; `None` if there is no
    /// such snapshot. This waits for the disk.
    pub fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        bytes_max: u64,
    ) -> Result<Option<(Bytes, u64)>, Fault> {
        let path = self.shared.dir.join(id.file_name());
        let file = match self.shared.disk.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.context("open", &path)?,
        };
        let size = file.len().context("read", &path)?;
        let len = size.saturating_sub(position).min(bytes_max);
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
        file.read_exact_at(&mut bytes, position.min(size))
            .context("read", &path)?;
        Ok(Some((bytes.into(), size)))
    }

    /// Records the fetch of an observer for DescribeQuorum.
    pub fn record_observer(&self, id: NodeId, directory: DirectoryId, offset: i64) {
        let is_caught_up = offset >= *self.shared.high_watermark.borrow();
        let mut observers = self.shared.observers.lock();
        observers.record_fetch(id, directory, offset, is_caught_up);
    }

    /// The first offset of the log. This may wait for the disk.
    pub fn log_start_offset(&self) -> i64 {
        self.shared.log.lock().log_start().offset
    }

    /// The newest snapshot that contains metadata, and not only the first voters.
    pub(super) fn newest_snapshot(&self) -> Result<Option<SnapshotId>, Fault> {
        let newest = snapshot::list(self.shared.disk, &self.shared.dir)?.pop();
        Ok(newest.filter(|id| id.end_offset > 0))
    }

    /// Reads committed record batches for a broker's fetch, starting with the batch that contains
    /// `offset`. The result has whole batches: at least one, and more up to `bytes_max`. Returns
    /// `None` when `offset` is before the log start offset.
    pub(super) fn read_committed(
        &self,
        offset: i64,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, Fault> {
        let committed = *self.shared.high_watermark.borrow();
        self.read_until(offset, committed, bytes_max)
    }

    /// Reads whole batches from `offset` up to `end`; `None` if `offset` is before the log start.
    fn read_until(&self, offset: i64, end: i64, bytes_max: usize) -> Result<Option<Bytes>, Fault> {
        let log = self.shared.log.lock();
        if offset < log.log_start().offset {
            return Ok(None);
        }
        let from = log.index_of_offset(offset);
        let until = log.index_of_offset(end);
        let batches = log.read(from, until, bytes_max)?;
        // Appends wait for this lock, and every broker reads each batch.
        drop(log);
        let slices = Vec::from_iter(batches.iter().map(|(_, bytes)| &bytes[..]));
        Ok(Some(slices.concat().into()))
    }
}

/// The most bytes in the response to a fetch that asks for `bytes_max`.
fn size_limit(bytes_max: i32) -> usize {
    usize::try_from(bytes_max.min(FETCH_BYTES_MAX)).unwrap_or(0)
}
