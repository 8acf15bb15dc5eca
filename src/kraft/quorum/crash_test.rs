//! Random crash tests of the metadata log on a simulated disk that loses unsynced data. Each test
//! appends, truncates, writes snapshots, purges, installs a leader's snapshot and reopens the log,
//! then crashes before a random disk operation. After the crash the log must open, and everything
//! that was reported to openraft as durable must still exist.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_metadata::record::Record;
use barnabas_metadata::testkit::image_from_records;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, CrashedDisk, Failure, OperationLog};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::{Batch, BatchHeader};

use super::driver;
use super::quorum_test::{decode_records, option_record};
use super::raft::entry::{Entry, EntryContent, EntryId, log_id, term_of};
use super::raft::store::{LogStore, election_from_vote, replace_log_before};
use super::raft::vote::Vote;
use super::raft::voter_requests::save_received_snapshot;
use super::rpc::wire::{EntryPosition, InstallSnapshotRequest};
use super::settings::Settings;
use super::shared::Shared;
use super::storage::control;
use super::storage::members::static_members;
use super::storage::open::{self, OpenedLog};
use super::storage::retention;
use super::storage::snapshot::{self, SnapshotContent, SnapshotHeader, SnapshotId};
use super::storage::state_files::ElectionState;

/// The number of random seeds, restarts per seed, crashes per restart, and steps before a crash.
const SEEDS: u64 = 40;
const RESTARTS: usize = 3;
const CRASHES: usize = 6;
const STEPS: usize = 40;
const NOW: i64 = 1_795_980_000_000;

/// The state that must survive a crash after a step.
#[derive(Clone, Debug, Default)]
struct ExpectedState {
    vote: ElectionState,
    /// All batches by Raft index from 0 on, whether they are in the log or only in a snapshot.
    log: Vec<Bytes>,
    /// The number of durable batches at the start of `log`; `committed` counts the committed ones.
    durable: usize,
    committed: usize,
}

struct CrashTest {
    rng: TestRng,
    settings: Settings,
    parts: QuorumParts,
    now: ExpectedState,
    expected_states: Vec<ExpectedState>,
    /// All batches that were ever written at each Raft index.
    versions: HashMap<usize, Vec<Bytes>>,
    count: usize,
}

/// The parts of the quorum that use an open log directory.
struct QuorumParts {
    shared: Arc<Shared>,
    store: LogStore,
}

impl QuorumParts {
    fn on(settings: &Settings, opened: OpenedLog) -> Self {
        let driver::OpenedQuorum {
            shared, election, ..
        } = driver::build_shared_state(settings, Disk, opened).unwrap();
        Self {
            store: LogStore::new(Arc::clone(&shared), election),
            shared,
        }
    }

    /// Waits until the flusher has completed all queued jobs.
    async fn wait_for_flusher(&self) {
        let (done, waits) = tokio::sync::oneshot::channel();
        self.shared.flusher.run_later(Box::new(move || {
            let _ = done.send(());
        }));
        // After a failed sync the flusher drops its jobs, which also ends this wait.
        let _ = waits.await;
    }
}

impl CrashTest {
    fn new(root: &Path, seed: u64) -> Self {
        let mut rng = TestRng(seed);
        let voters = if rng.chance_one_in(3) { 1..=1 } else { 1..=3 };
        let mut settings = Settings {
            voters: voters.map(NodeId).collect(),
            segment_bytes: 1500,
            ..Settings::single_voter(NodeId(1), DirectoryId(Uuid::ONE), root.to_owned())
        };
        settings.retention.bytes = Some(rng.next_below(20_000) as u64);
        settings.retention.age_ms = None;
        sim_disk::start_recording();
        Disk.create_dir_all(root).unwrap();
        let parts = QuorumParts::on(&settings, open::open(&settings, Disk).unwrap());
        Self {
            rng,
            settings,
            parts,
            now: ExpectedState::default(),
            expected_states: Vec::new(),
            versions: HashMap::new(),
            count: 0,
        }
    }

    /// Restarts on the files that a crash left.
    fn restart_after_crash(&mut self, root: &Path, found: StateAfterCrash) {
        self.now = self.expected_states[found.mark].clone();
        self.now.durable = found.durable;
        self.now.committed = self.now.committed.max(found.committed);
        self.now.log = found.log;
        self.expected_states = vec![self.now.clone()];
        sim_disk::start_recording_in(root).unwrap();
        sim_disk::record_mark(0);
        self.settings.dir = root.to_owned();
        let opened = open::open(&self.settings, Disk).unwrap();
        self.use_opened_log(opened);
    }

    fn use_opened_log(&mut self, opened: OpenedLog) {
        self.now.vote = opened.election;
        self.parts = QuorumParts::on(&self.settings, opened);
        // After a restart the whole log counts as durable, because other voters do the same.
        if !self.is_alone() {
            self.now.durable = self.now.log.len();
        }
    }

    fn is_alone(&self) -> bool {
        self.settings.voters.len() == 1
    }

    /// Runs random steps until the last one or until a fault. Returns the recorded disk operations.
    async fn run_steps(&mut self) -> OperationLog {
        self.record_expected_state();
        if self.rng.chance_one_in(4) {
            let is_full = self.rng.chance_one_in(2);
            let failure = if is_full {
                Failure::Full
            } else {
                Failure::Broken
            };
            sim_disk::fail_after(self.rng.next_below(300), failure);
        }
        for _ in 0..STEPS {
            let succeeded = self.random_step().await;
            self.parts.wait_for_flusher().await;
            // A fault of the metadata log stops the node.
            if !succeeded || self.parts.shared.fault.borrow().is_some() {
                break;
            }
            self.record_expected_state();
        }
        self.parts.shared.flusher.stop();
        sim_disk::stop_recording()
    }

    fn record_expected_state(&mut self) {
        sim_disk::record_mark(self.expected_states.len());
        self.expected_states.push(self.now.clone());
    }

    async fn random_step(&mut self) -> bool {
        match self.rng.next_below(16) {
            0..7 => self.append_random_batches().await,
            7 => self.start_next_epoch().await,
            8..11 => self.advance_commit(),
            11 => self.truncate().await,
            12 => self.snapshot(),
            13 => self.purge().await,
            14 => self.install_leader_snapshot().await,
            _ => self.restart_process(),
        }
    }

    async fn append_random_batches(&mut self) -> bool {
        let mut entries = Vec::new();
        for _ in 0..=self.rng.next_below(4) {
            let batch = self.random_batch();
            entries.push(self.append_to_expected_log(batch));
        }
        self.append_entries(entries).await
    }

    async fn append_entries(&mut self, entries: Vec<Entry>) -> bool {
        let done = self.parts.store.blocking_append(entries).await.is_ok();
        if done {
            self.now.durable = self.now.log.len();
        }
        done
    }

    /// Creates a batch with random config records.
    fn random_batch(&mut self) -> Vec<u8> {
        let mut records = Vec::new();
        for _ in 0..=self.rng.next_below(2) {
            self.count += 1;
            let is_long = self.rng.chance_one_in(4);
            let padding = if is_long {
                self.rng.next_below(1200)
            } else {
                0
            };
            let name = format!("k{}", self.rng.next_below(7));
            let value = format!("{}{}", self.count, "x".repeat(padding));
            records.push(option_record(&name, value));
        }
        control::metadata_batch(&records, MetadataVersion::NEWEST, NOW)
    }

    /// Creates the Raft entry for the next batch, in the leader epoch of the current vote.
    fn append_to_expected_log(&mut self, mut batch: Vec<u8>) -> Entry {
        let epoch = self.now.vote.epoch.max(1);
        control::set_offset_and_epoch(&mut batch, end_offset_of(&self.now.log), epoch);
        let bytes = Bytes::from(batch);
        let index = self.now.log.len();
        self.versions.entry(index).or_default().push(bytes.clone());
        self.now.log.push(bytes.clone());
        Entry {
            id: log_id(epoch, index as u64),
            content: EntryContent::Stored(bytes, None),
        }
    }

    /// Starts the next leader epoch: saves a vote and sometimes an accepted leader. If this node
    /// leads, it also appends the LeaderChange batch.
    async fn start_next_epoch(&mut self) -> bool {
        let term = term_of(self.now.vote.epoch) + 1;
        let candidate = 1 + i32::from(!self.is_alone() && self.rng.chance_one_in(2));
        if !self.save_vote(Vote::new(term, candidate)).await {
            return false;
        }
        if !self.is_alone() && self.rng.chance_one_in(3) {
            return true;
        }
        if !self.save_vote(Vote::new_committed(term, candidate)).await {
            return false;
        }
        if candidate != 1 {
            return true;
        }
        let members = static_members(&self.settings.voters);
        let entry =
            self.append_to_expected_log(control::leader_change_batch(1, &members, None, NOW));
        self.append_entries(vec![entry]).await
    }

    async fn save_vote(&mut self, vote: Vote) -> bool {
        // A crash during the write may leave the old or the new vote.
        let last = self.expected_states.last();
        if last.is_none_or(|last| last.vote != self.now.vote) {
            self.record_expected_state();
        }
        self.now.vote = election_from_vote(&vote);
        self.parts.store.save_vote(&vote).await.is_ok()
    }

    fn advance_commit(&mut self) -> bool {
        let uncommitted = self.now.durable - self.now.committed;
        self.now.committed += self.rng.next_below(uncommitted + 1);
        true
    }

    /// Truncates uncommitted batches, as if a new leader had other ones.
    async fn truncate(&mut self) -> bool {
        let uncommitted = self.now.log.len() - self.now.committed;
        if self.is_alone() || uncommitted == 0 {
            return true;
        }
        let term = term_of(self.now.vote.epoch) + 1;
        if !self.save_vote(Vote::new_committed(term, 2)).await {
            return false;
        }
        let from = self.now.committed + self.rng.next_below(uncommitted);
        let last_kept = from.checked_sub(1).map(|index| self.entry_id(index));
        self.now.log.truncate(from);
        self.now.durable = self.now.durable.min(from);
        self.parts.store.truncate_after(last_kept).await.is_ok()
    }

    fn entry_id(&self, index: usize) -> EntryId {
        log_id(epoch_in(&self.now.log[index]), index as u64)
    }

    fn snapshot(&self) -> bool {
        let Some(id) = snapshot_id_of(&self.now.log[..self.now.committed]) else {
            return true;
        };
        let image = image_from_records(&records_in(&self.now.log[..self.now.committed]));
        let header = self.snapshot_header();
        self.parts
            .shared
            .write_snapshot(id, &header, &image)
            .is_ok()
    }

    fn snapshot_header(&self) -> SnapshotHeader {
        SnapshotHeader {
            last_timestamp: NOW,
            voters: SnapshotContent::default().voter_info(&self.settings.voters),
            metadata_version: MetadataVersion::NEWEST,
        }
    }

    /// Purges the batches that the second-newest snapshot covers, and deletes files beyond the
    /// retention limits.
    async fn purge(&mut self) -> bool {
        let ids = snapshot::list(Disk, &self.parts.shared.dir).unwrap();
        let covered = retention::log_start_snapshot(&ids);
        let covered = covered.map_or(0, |id| batches_in_snapshot(&self.now.log, id));
        if covered as u64 <= self.parts.shared.log.lock().log_start().index {
            return true;
        }
        let last = self.entry_id(covered - 1);
        self.parts.store.purge(last).await.is_ok() && self.parts.shared.delete_expired().is_ok()
    }

    /// Installs a snapshot from a leader that no longer has the batches that this node needs.
    async fn install_leader_snapshot(&mut self) -> bool {
        if self.is_alone() || self.now.log.len() > self.now.committed {
            return true;
        }
        for _ in 0..=self.rng.next_below(5) {
            let batch = self.random_batch();
            self.append_to_expected_log(batch);
        }
        self.now.committed = self.now.log.len();
        let id = snapshot_id_of(&self.now.log).unwrap();
        let Some(file) = self.snapshot_from_leader(id) else {
            return false;
        };
        let message = InstallSnapshotRequest {
            cluster_id: String::new(),
            vote: (&Vote::new(term_of(id.epoch), 2)).into(),
            last: EntryPosition {
                index: self.now.log.len() as i64 - 1,
                epoch: id.epoch,
                end_offset: id.end_offset,
            },
            file,
            ..Default::default()
        };
        let last = self.entry_id(self.now.log.len() - 1);
        let saved = save_received_snapshot(&self.parts.shared, &message);
        let replaced = saved.and_then(|_| replace_log_before(&self.parts.shared, last));
        if replaced.is_err() || self.parts.store.purge(last).await.is_err() {
            return false;
        }
        self.now.durable = self.now.log.len();
        true
    }

    /// Creates a snapshot of the whole log in another directory, as another node would.
    fn snapshot_from_leader(&self, id: SnapshotId) -> Option<Bytes> {
        let dir = TempDir::new();
        let records = image_from_records(&records_in(&self.now.log)).records();
        let header = self.snapshot_header();
        let path = snapshot::write(Disk, dir.path(), id, &header, &records, NOW).ok()?;
        Some(Disk.read(&path).unwrap().into())
    }

    /// Stops the process with unsynced appends, and starts a new one on the same files.
    fn restart_process(&mut self) -> bool {
        for _ in 0..self.rng.next_below(3) {
            let batch = self.random_batch();
            let EntryContent::Stored(bytes, _) = self.append_to_expected_log(batch).content else {
                return true;
            };
            if self.parts.shared.log.lock().append(&bytes).is_err() {
                return false;
            }
        }
        self.parts.shared.flusher.stop();
        let Ok(opened) = open::open(&self.settings, Disk) else {
            return false;
        };
        assert_eq!(opened.log.next_index(), self.now.log.len() as u64);
        assert!(opened.election.epoch >= self.now.vote.epoch || self.is_alone());
        self.use_opened_log(opened);
        true
    }
}

fn header(batch: &Bytes) -> BatchHeader {
    Batch::parse(batch).unwrap().header
}

fn epoch_in(batch: &Bytes) -> i32 {
    header(batch).partition_leader_epoch
}

fn end_offset_of(log: &[Bytes]) -> i64 {
    log.last().map_or(0, |last| header(last).next_offset())
}

fn snapshot_id_of(log: &[Bytes]) -> Option<SnapshotId> {
    log.last().map(|last| SnapshotId {
        end_offset: end_offset_of(log),
        epoch: epoch_in(last),
    })
}

/// The number of batches that a snapshot covers.
fn batches_in_snapshot(log: &[Bytes], id: SnapshotId) -> usize {
    log.partition_point(|batch| header(batch).next_offset() <= id.end_offset)
}

fn records_in(log: &[Bytes]) -> Vec<Record> {
    decode_records(&log.concat())
}

/// The values of all options after replaying the records.
fn option_values(records: &[Record]) -> BTreeMap<&str, &str> {
    let mut options = BTreeMap::new();
    for record in records {
        if let Record::Config(config) = record {
            options.insert(config.name.as_str(), config.value.as_deref().unwrap());
        }
    }
    options
}

/// The state that a node finds when it starts after a crash.
struct StateAfterCrash {
    log: Vec<Bytes>,
    durable: usize,
    /// The number of batches in the snapshot, which must have been committed.
    committed: usize,
    /// The position of the last complete step before the crash.
    mark: usize,
}

/// Opens the files after a crash and checks them. Returns `None` when the crash came before the
/// first complete step.
fn open_and_check(test: &CrashTest, crashed: &CrashedDisk, at: &Path) -> Option<StateAfterCrash> {
    let mark = crashed.mark?;
    crashed.restore(&test.settings.dir, at).unwrap();
    let settings = Settings {
        dir: at.to_owned(),
        ..test.settings.clone()
    };
    let opened = open::open(&settings, Disk).unwrap();
    let before = &test.expected_states[mark];
    // The step that the crash interrupted may have been completed.
    let after = test.expected_states.get(mark + 1).unwrap_or(&test.now);
    check_vote(&opened.election, before, after, test.is_alone());
    let durable = before.durable.min(after.durable);
    let (log, committed) = check_log(test, &opened, before, after, durable);
    Some(StateAfterCrash {
        log,
        durable,
        committed,
        mark,
    })
}

fn check_vote(
    found: &ElectionState,
    before: &ExpectedState,
    after: &ExpectedState,
    is_alone: bool,
) {
    if is_alone {
        // No other voter depends on a single voter's vote; its epoch is in the log with the first
        // batch.
        let durable_epoch = before.log[..before.durable].last().map_or(0, epoch_in);
        assert!(found.epoch >= durable_epoch, "{found:?} after {before:?}");
        return;
    }
    let saved = before.vote;
    assert!(found.epoch >= saved.epoch, "{found:?} after {saved:?}");
    if found.epoch == saved.epoch && saved.epoch > 0 {
        let candidate = |vote: &ElectionState| vote.leader.or(vote.voted_for);
        let is_found =
            |vote: &ElectionState| vote.epoch == found.epoch && candidate(vote) == candidate(found);
        assert!(
            [saved, after.vote].iter().any(is_found),
            "{found:?} after {saved:?}"
        );
    }
}

/// Checks that all durable batches exist, that no unknown batch appears, and that log and snapshot
/// fit together. Returns the whole log and the number of batches in the snapshot.
fn check_log(
    test: &CrashTest,
    opened: &OpenedLog,
    before: &ExpectedState,
    after: &ExpectedState,
    durable: usize,
) -> (Vec<Bytes>, usize) {
    let first = usize::try_from(opened.log.log_start().index).unwrap();
    let found = opened.log.read(0, u64::MAX, usize::MAX).unwrap();
    let end = first + found.len();
    assert!(
        end >= durable,
        "{durable} durable batches, found {first}..{end}"
    );
    let committed = &after.log[..after.committed];
    assert!(first <= committed.len(), "uncommitted batches were purged");
    let mut log = committed[..first].to_vec();
    for (index, (_, bytes)) in (first..).zip(found) {
        if index < durable {
            assert_eq!(bytes, before.log[index], "batch {index}");
        }
        assert!(test.versions[&index].contains(&bytes), "batch {index}");
        log.push(bytes);
    }
    let mut records = Vec::new();
    let mut covered = 0;
    if let Some((id, content)) = &opened.snapshot {
        covered = batches_in_snapshot(committed, *id);
        assert_eq!(snapshot_id_of(&committed[..covered]), Some(*id));
        let expected = records_in(&committed[..covered]);
        assert_eq!(option_values(&content.records), option_values(&expected));
        records.clone_from(&content.records);
    }
    assert!(
        first <= covered,
        "log starts at {first}, snapshot ends at {covered}"
    );
    records.extend(records_in(&log[covered..]));
    assert_eq!(option_values(&records), option_values(&records_in(&log)));
    (log, covered)
}

async fn run_seed(seed: u64, shown: usize) {
    let dir = TempDir::new();
    let root = |life: usize| dir.path().join(format!("life-{life}"));
    let mut test = CrashTest::new(&root(0), seed);
    let mut rng = TestRng(seed ^ 0xc0ff_ee00);
    for life in 0..RESTARTS {
        let journal = test.run_steps().await;
        let mut last_state = None;
        for crash in 0..CRASHES {
            let recorded = journal.len() - journal.initial_len();
            let at = match crash {
                0 => journal.len(),
                _ => journal.initial_len() + rng.next_below(recorded + 1),
            };
            let crashed = journal.crash_before(at, &mut |bound| rng.next_below(bound));
            let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                open_and_check(&test, &crashed, &dir.path().join("after"))
            }));
            match checked {
                Ok(found) => last_state = found.map(|found| (crashed, found)).or(last_state),
                Err(panic) => {
                    println!("seed {seed}, life {life}, crash {crash} before operation {at}");
                    println!("{}", journal.describe_operations(at, shown));
                    std::panic::resume_unwind(panic);
                }
            }
        }
        let Some((crashed, found)) = last_state else {
            return;
        };
        let next_root = root(life + 1);
        crashed.restore(&test.settings.dir, &next_root).unwrap();
        test.restart_after_crash(&next_root, found);
    }
    test.parts.shared.flusher.stop();
    sim_disk::stop_recording();
}

#[test]
fn durable_batches_and_votes_survive_a_crash_at_any_moment() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    sim_disk::run_seeds(SEEDS, |seed, shown| runtime.block_on(run_seed(seed, shown)));
}
