//! A simulated disk for crash tests. It records all changes that a test makes to the disk, and can
//! recreate the directory as a crash after any of these operations may leave it.
//!
//! Synced changes survive a crash. Of all others, the names in each directory survive up to some
//! operation. A move to another directory is atomic, and a sync of either makes it durable. The
//! writes to each file survive up to some write, the last one perhaps in part; or each sector keeps
//! a different number of writes, because a disk writes in any order. What one file loses is
//! independent of all other files, so a new segment can outlast the end of the one before it.
//!
//! An operation can be made to fail: a short write, a full disk, or a sync that fails once. After a
//! failed sync the kernel considers the data clean: a later sync succeeds without writing it.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each match is about a few kinds of operations"
)]

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

/// The identity of a file under any name: the index of the operation that created it. Inode numbers
/// are reused, and differ between runs.
type Inode = usize;

/// Returns a random number below its argument.
type RandomBelow<'a> = &'a mut dyn FnMut(usize) -> usize;

/// The number of bytes that a disk writes atomically.
const SECTOR: usize = 512;
/// The number of operations before a failed crash that the output shows.
const OPERATIONS_SHOWN: usize = 12;
/// The number of seeds after which a long run prints its progress.
const PROGRESS_INTERVAL: u64 = 500;

/// An operation on the disk.
#[derive(Clone, Debug)]
enum Op {
    Create(PathBuf, Inode),
    MakeDir(PathBuf),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
    SyncDir(PathBuf),
    Write(Inode, u64, Vec<u8>),
    SetLen(Inode, u64),
    Sync(Inode),
    SyncFailed(Inode),
    /// From here on, the state with this number must survive a crash.
    Mark(usize),
}

/// The way in which an operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The disk is full after half of the write.
    Full,
    /// A write or a sync changes nothing and returns an error.
    Broken,
}

/// A lasting lack of a resource. It spares the metadata log, which stands for a disk of its own and
/// for the reserve of descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// No directory can be created, and a file can only fill its last sector.
    Space,
    /// No file or directory can be created, not even an empty one.
    Inodes,
    /// No file or directory can be opened, after this number of further ones.
    Descriptors { opens_left: usize },
}

/// All operations since the recording started.
#[derive(Debug, Default)]
pub struct OperationLog {
    ops: Vec<Op>,
    /// The file that each inode number currently belongs to.
    inodes: HashMap<u64, Inode>,
    failure: Option<(usize, Failure)>,
    pub(super) lack: Option<Lack>,
    /// The number of operations that stand for files from before the recording.
    initial_len: usize,
}

thread_local! {
    static OPERATION_LOG: RefCell<Option<Arc<Mutex<OperationLog>>>> = const { RefCell::new(None) };
}

/// Starts to record what this thread, and every thread that it starts, does to the disk.
pub fn start_recording() {
    OPERATION_LOG.set(Some(Arc::default()));
}

/// Starts to record changes to an existing directory, whose present content counts as durable.
pub fn start_recording_in(root: &Path) -> io::Result<()> {
    let log = OperationLog::of_existing(root)?;
    OPERATION_LOG.set(Some(Arc::new(Mutex::new(log))));
    Ok(())
}

/// Stops the recording and returns it.
pub fn stop_recording() -> OperationLog {
    let log = OPERATION_LOG.take().expect("the recording was started");
    std::mem::take(&mut *log.lock())
}

/// A function that a new thread calls to record into the same log as this thread.
pub(super) fn recording_for_new_thread() -> impl FnOnce() + Send + 'static {
    let log = OPERATION_LOG.with_borrow(Clone::clone);
    move || OPERATION_LOG.set(log)
}

/// Records what `work` does to the disk in `log`.
pub(super) fn record_into<T>(log: &Arc<Mutex<OperationLog>>, work: impl FnOnce() -> T) -> T {
    let outer = OPERATION_LOG.replace(Some(log.clone()));
    let result = work();
    OPERATION_LOG.set(outer);
    result
}

/// Makes the next write or sync after `count` more operations fail.
pub fn fail_after(count: usize, failure: Failure) {
    with_operation_log(|log| log.plan_failure(Some((count, failure))));
}

/// Begins or ends a lack of a resource.
pub fn set_lack(lack: Option<Lack>) {
    with_operation_log(|log| log.lack = lack);
}

/// Records that the state with this number must survive any later crash.
pub fn record_mark(number: usize) {
    with_operation_log(|log| log.ops.push(Op::Mark(number)));
}

fn with_operation_log<T>(work: impl FnOnce(&mut OperationLog) -> T) -> Option<T> {
    OPERATION_LOG.with_borrow(|log| log.as_ref().map(|log| work(&mut log.lock())))
}

impl OperationLog {
    /// A log in which the present content of a directory is durable.
    pub(super) fn of_existing(root: &Path) -> io::Result<Self> {
        let mut log = Self::default();
        log.record_existing(root)?;
        log.initial_len = log.ops.len();
        Ok(log)
    }

    /// Sets or cancels the failure of a write or sync after a number of further operations.
    pub(super) fn plan_failure(&mut self, failure: Option<(usize, Failure)>) {
        self.failure = failure.map(|(count, failure)| (self.ops.len() + count, failure));
    }

    /// Makes the data of all failed syncs durable after all.
    pub(super) fn complete_failed_syncs(&mut self) {
        for op in &mut self.ops {
            if let Op::SyncFailed(inode) = *op {
                *op = Op::Sync(inode);
            }
        }
    }

    /// The identity of a file. Files whose creation was not recorded share one, which has no name.
    fn inode(&self, file: &fs::File) -> Inode {
        let number = file.metadata().map_or(0, |meta| meta.ino());
        self.inodes.get(&number).copied().unwrap_or(Inode::MAX)
    }

    fn add_file(&mut self, path: &Path, inode_number: u64) -> Inode {
        let inode = self.ops.len();
        self.inodes.insert(inode_number, inode);
        self.ops.push(Op::Create(path.to_owned(), inode));
        inode
    }

    /// Records the files and directories that already exist in a directory.
    fn record_existing(&mut self, dir: &Path) -> io::Result<()> {
        self.ops.push(Op::MakeDir(dir.to_owned()));
        for path in sorted_paths(dir)? {
            if path.is_dir() {
                self.record_existing(&path)?;
                continue;
            }
            let inode = self.add_file(&path, fs::metadata(&path)?.ino());
            let content = fs::read(&path)?;
            self.ops.push(Op::Write(inode, 0, content));
            self.ops.push(Op::Sync(inode));
        }
        self.ops.push(Op::SyncDir(dir.to_owned()));
        self.ops
            .extend(dir.parent().map(|parent| Op::SyncDir(parent.to_owned())));
        Ok(())
    }

    /// Names come first, which is the worse order for a caller that needs another one.
    fn sync_tree(&mut self, dir: &Path) -> io::Result<()> {
        self.ops.push(Op::SyncDir(dir.to_owned()));
        for path in sorted_paths(dir)? {
            if path.is_dir() {
                self.sync_tree(&path)?;
            } else if let Some(inode) = self.inodes.get(&fs::metadata(&path)?.ino()) {
                self.ops.push(Op::Sync(*inode));
            }
        }
        Ok(())
    }

    /// Whether a write up to the position `end` needs a sector that the disk does not have.
    fn lacks_sector(&self, file: &fs::File, end: u64) -> bool {
        if self.lack != Some(Lack::Space) {
            return false;
        }
        let inode = self.inode(file);
        let Some([Op::Create(path, _), later @ ..]) = self.ops.get(inode..) else {
            return false;
        };
        // A greater length alone allocates nothing, as in the sparse file of an index.
        let written = later.iter().fold(0_u64, |written, op| match op {
            Op::Write(it, at, bytes) if *it == inode => written.max(at + bytes.len() as u64),
            Op::SetLen(it, len) if *it == inode => written.min(*len),
            _ => written,
        });
        !is_spared(path) && end > written.next_multiple_of(SECTOR as u64)
    }

    /// The failure for the next write, if one is due.
    fn take_failure(&mut self) -> Option<Failure> {
        let (at, failure) = self.failure?;
        if self.ops.len() < at {
            return None;
        }
        self.failure = None;
        Some(failure)
    }

    /// Whether the next sync fails. A full disk does not make a sync fail.
    fn take_sync_failure(&mut self) -> bool {
        matches!(self.failure, Some((_, Failure::Broken))) && self.take_failure().is_some()
    }
}

/// Lists a directory without any simulated failure.
fn sorted_paths(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn is_spared(path: &Path) -> bool {
    path.iter().any(|name| name == "__cluster_metadata-0")
}

/// Fails if no descriptor is left for this file or directory.
pub(super) fn before_open(path: &Path) -> io::Result<()> {
    with_operation_log(|log| {
        if let Some(Lack::Descriptors { opens_left }) = &mut log.lack
            && !is_spared(path)
        {
            let left = opens_left.checked_sub(1);
            *opens_left = left.ok_or_else(|| io::Error::from_raw_os_error(libc::EMFILE))?;
        }
        Ok(())
    })
    .unwrap_or(Ok(()))
}

/// Fails if no space is left for this directory.
pub(super) fn before_create_dir(path: &Path) -> io::Result<()> {
    refuse_during(Lack::Space, path)?;
    before_create_file(path)
}

/// Fails if no inode is left for this file.
pub(super) fn before_create_file(path: &Path) -> io::Result<()> {
    refuse_during(Lack::Inodes, path)
}

fn refuse_during(lack: Lack, path: &Path) -> io::Result<()> {
    match with_operation_log(|log| log.lack == Some(lack) && !is_spared(path)) {
        Some(true) => Err(io::ErrorKind::StorageFull.into()),
        _ => Ok(()),
    }
}

pub(super) fn record_create(path: &Path, file: &fs::File) {
    with_operation_log(|log| {
        let number = file.metadata().map_or(0, |meta| meta.ino());
        log.add_file(path, number);
    });
}

pub(super) fn record_create_dir(path: &Path) {
    with_operation_log(|log| log.ops.push(Op::MakeDir(path.to_owned())));
}

pub(super) fn record_rename(from: &Path, to: &Path) {
    let from = from.to_owned();
    let to = to.to_owned();
    with_operation_log(|log| log.ops.push(Op::Rename(from, to)));
}

pub(super) fn record_remove(path: &Path) {
    with_operation_log(|log| log.ops.push(Op::Remove(path.to_owned())));
}

/// Returns whether a recording runs, which replaces the real sync.
pub(super) fn record_dir_sync(path: &Path) -> io::Result<bool> {
    before_open(path)?;
    with_operation_log(|log| {
        if log.take_sync_failure() {
            return Err(io::ErrorKind::Other.into());
        }
        log.ops.push(Op::SyncDir(path.to_owned()));
        Ok(true)
    })
    .unwrap_or(Ok(false))
}

pub(super) fn is_recording() -> bool {
    with_operation_log(|_| ()).is_some()
}

/// Records a sync of everything in a directory, which a crash may interrupt anywhere. Returns
/// whether a recording runs, which replaces the real sync.
pub(super) fn record_tree_sync(root: &Path) -> io::Result<bool> {
    with_operation_log(|log| {
        if log.take_sync_failure() {
            Err(io::ErrorKind::Other.into())
        } else {
            log.sync_tree(root).map(|()| true)
        }
    })
    .unwrap_or(Ok(false))
}

/// Records a write before it happens. Returns how many bytes of it to write.
pub(super) fn record_write(file: &fs::File, at: u64, content: &[u8]) -> io::Result<usize> {
    with_operation_log(|log| {
        if !content.is_empty() && log.lacks_sector(file, at + content.len() as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let inode = log.inode(file);
        let done = match log.take_failure() {
            None => content.len(),
            Some(Failure::Full) => content.len() / 2,
            Some(Failure::Broken) => return Err(io::ErrorKind::Other.into()),
        };
        log.ops.push(Op::Write(inode, at, content[..done].to_vec()));
        Ok(done)
    })
    .unwrap_or(Ok(content.len()))
}

pub(super) fn record_set_len(file: &fs::File, len: u64) {
    with_operation_log(|log| {
        let inode = log.inode(file);
        log.ops.push(Op::SetLen(inode, len));
    });
}

/// Returns whether a recording runs, which replaces the real sync.
pub(super) fn record_sync(file: &fs::File) -> io::Result<bool> {
    with_operation_log(|log| {
        let inode = log.inode(file);
        if log.take_sync_failure() {
            log.ops.push(Op::SyncFailed(inode));
            return Err(io::ErrorKind::Other.into());
        }
        log.ops.push(Op::Sync(inode));
        Ok(true)
    })
    .unwrap_or(Ok(false))
}

/// The files and directories that are left after a simulated crash.
pub struct CrashedDisk {
    names: BTreeMap<PathBuf, Option<Inode>>,
    files: HashMap<Inode, Vec<u8>>,
    /// The number of the last mark before the crash.
    pub mark: Option<usize>,
}

impl OperationLog {
    /// The number of recorded operations.
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// The number of operations that stand for files from before the recording.
    pub fn initial_len(&self) -> usize {
        self.initial_len
    }

    /// Prints the last `count` operations before operation `at`.
    pub fn describe_operations(&self, at: usize, count: usize) -> String {
        let from = at.saturating_sub(count);
        let show = |op: &Op| match op {
            Op::Write(inode, at, bytes) => format!("Write({inode:?}, {at}, {} bytes)", bytes.len()),
            _ => format!("{op:?}"),
        };
        let shown: Vec<String> = self.ops[from..at].iter().map(show).collect();
        shown.join("\n")
    }

    /// A random disk state that a crash before operation `at` may leave.
    pub fn crash_before(&self, at: usize, random_below: RandomBelow<'_>) -> CrashedDisk {
        let ops = &self.ops[..at];
        let mark = ops.iter().rev().find_map(|op| match op {
            Op::Mark(number) => Some(*number),
            _ => None,
        });
        CrashedDisk {
            names: surviving_names(ops, random_below),
            files: surviving_contents(ops, random_below),
            mark,
        }
    }
}

/// The path whose name an operation changes. A sync of its directory makes the change durable.
fn changed_path(op: &Op) -> Option<&Path> {
    match op {
        Op::Create(path, _) | Op::MakeDir(path) | Op::Rename(path, _) | Op::Remove(path) => {
            Some(path)
        }
        _ => None,
    }
}

/// The identity of a directory under any name.
type DirId = usize;

/// The ids of directories by their current paths, while operations are replayed.
#[derive(Default)]
struct DirIds {
    count: DirId,
    by_path: BTreeMap<PathBuf, DirId>,
    /// Directories from before the recording.
    roots: BTreeMap<DirId, PathBuf>,
}

impl DirIds {
    fn id_of(&mut self, path: &Path) -> DirId {
        if let Some(dir) = self.by_path.get(path) {
            return *dir;
        }
        let dir = self.create(path);
        self.roots.insert(dir, path.to_owned());
        dir
    }

    fn create(&mut self, path: &Path) -> DirId {
        self.count += 1;
        self.by_path.insert(path.to_owned(), self.count);
        self.count
    }

    fn rename(&mut self, from: &Path, to: &Path) {
        let below = |path: &PathBuf| {
            let below = path.strip_prefix(from).ok()?;
            Some(to.iter().chain(below.iter()).collect::<PathBuf>())
        };
        let moved = self.by_path.iter();
        let moved = moved.filter_map(|(path, dir)| Some((path.clone(), below(path)?, *dir)));
        let moved: Vec<_> = moved.collect();
        for (before, _, _) in &moved {
            self.by_path.remove(before);
        }
        for (_, after, dir) in moved {
            self.by_path.insert(after, dir);
        }
    }
}

/// The file or directory that a name refers to.
#[derive(Clone, Copy)]
enum NameTarget {
    File(Inode),
    Dir(DirId),
}

/// A change of a name in the directory `within`.
struct NameChange<'a> {
    op: &'a Op,
    within: DirId,
    /// The directory that the operation creates, or to which it moves the name.
    other_dir: Option<DirId>,
}

fn surviving_names(ops: &[Op], random_below: RandomBelow<'_>) -> BTreeMap<PathBuf, Option<Inode>> {
    let mut dirs = DirIds::default();
    let mut done: BTreeMap<usize, NameChange<'_>> = BTreeMap::new();
    let mut synced: HashMap<DirId, usize> = HashMap::new();
    let mut pending: BTreeMap<DirId, Vec<usize>> = BTreeMap::new();
    // The unsynced moves into each directory: their source, and the index of their operation.
    let mut arrivals: HashMap<DirId, Vec<(DirId, usize)>> = HashMap::new();
    for (at, op) in ops.iter().enumerate() {
        if let Op::SyncDir(path) = op {
            let dir = dirs.id_of(path);
            synced.insert(dir, at);
            pending.remove(&dir);
            for (source, moved_at) in arrivals.remove(&dir).unwrap_or_default() {
                if let Some(waiting) = pending.get_mut(&source) {
                    waiting.retain(|it| *it > moved_at);
                    let durable_until = synced.entry(source).or_default();
                    *durable_until = (*durable_until).max(moved_at + 1);
                }
            }
            continue;
        }
        let Some(path) = changed_path(op) else {
            continue;
        };
        let within = dirs.id_of(path.parent().expect("a name is in a directory"));
        pending.entry(within).or_default().push(at);
        let mut other_dir = None;
        match op {
            Op::MakeDir(path) => other_dir = Some(dirs.create(path)),
            Op::Rename(from, to) => {
                let target = dirs.id_of(to.parent().expect("a name is in a directory"));
                if target != within {
                    arrivals.entry(target).or_default().push((within, at));
                    other_dir = Some(target);
                }
                dirs.rename(from, to);
            }
            _ => {}
        }
        done.insert(
            at,
            NameChange {
                op,
                within,
                other_dir,
            },
        );
    }
    // In each directory, the changes of names before this operation survive.
    let mut until: HashMap<DirId, usize> = HashMap::new();
    for (dir, waiting) in &pending {
        let count = random_count(waiting.len(), random_below);
        let end = match count {
            0 => synced.get(dir).copied().unwrap_or(0),
            count => waiting[count - 1] + 1,
        };
        until.insert(*dir, end);
    }
    let is_durable = |at: &usize, done: &NameChange<'_>| {
        until.get(&done.within).is_none_or(|until| *at < *until)
    };
    let mut left: BTreeMap<DirId, BTreeMap<PathBuf, NameTarget>> = BTreeMap::new();
    for (_, change) in done.iter().filter(|(at, change)| is_durable(at, change)) {
        let here = left.entry(change.within).or_default();
        let name = |path: &Path| PathBuf::from(path.file_name().expect("a name"));
        match change.op {
            Op::Create(path, inode) => {
                here.insert(name(path), NameTarget::File(*inode));
            }
            Op::MakeDir(path) => {
                here.insert(
                    name(path),
                    NameTarget::Dir(change.other_dir.expect("it was made")),
                );
            }
            Op::Rename(from, to) => {
                if let Some(stands) = here.remove(&name(from)) {
                    let target = change.other_dir.unwrap_or(change.within);
                    left.entry(target).or_default().insert(name(to), stands);
                }
            }
            Op::Remove(path) => {
                here.remove(&name(path));
            }
            _ => {}
        }
    }
    let mut names = BTreeMap::new();
    for (dir, path) in &dirs.roots {
        collect_names(*dir, path, &left, &mut names);
    }
    names
}

/// Collects the surviving paths in a directory and its subdirectories.
fn collect_names(
    dir: DirId,
    path: &Path,
    left: &BTreeMap<DirId, BTreeMap<PathBuf, NameTarget>>,
    names: &mut BTreeMap<PathBuf, Option<Inode>>,
) {
    for (name, stands) in left.get(&dir).into_iter().flatten() {
        let path = path.join(name);
        match stands {
            NameTarget::File(inode) => {
                names.insert(path, Some(*inode));
            }
            NameTarget::Dir(dir) => {
                names.insert(path.clone(), None);
                collect_names(*dir, &path, left, names);
            }
        }
    }
}

fn surviving_contents(ops: &[Op], random_below: RandomBelow<'_>) -> HashMap<Inode, Vec<u8>> {
    let mut histories: BTreeMap<Inode, FileHistory<'_>> = BTreeMap::new();
    for op in ops {
        match op {
            Op::Write(inode, ..) | Op::SetLen(inode, _) => {
                let durability = Durability::Dirty;
                let change = ContentChange { op, durability };
                histories.entry(*inode).or_default().changes.push(change);
            }
            Op::Sync(inode) => {
                let history = histories.entry(*inode).or_default();
                history.finish_sync(Durability::Durable);
            }
            Op::SyncFailed(inode) => {
                let history = histories.entry(*inode).or_default();
                history.finish_sync(Durability::Unknown);
            }
            _ => {}
        }
    }
    let left = histories.into_iter().map(|(inode, history)| {
        let content = match random_below(4) {
            0 => history.content_written_out_of_order(random_below),
            _ => history.content_written_in_order(random_below),
        };
        (inode, content)
    });
    left.collect()
}

/// The changes of the content of one file.
#[derive(Default)]
struct FileHistory<'a> {
    changes: Vec<ContentChange<'a>>,
}

struct ContentChange<'a> {
    op: &'a Op,
    durability: Durability,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    /// The next sync makes the change durable.
    Dirty,
    /// A sync of the change failed, so the change may be on the disk or not.
    Unknown,
    Durable,
}

impl ContentChange<'_> {
    fn changes_length(&self) -> bool {
        matches!(self.op, Op::SetLen(..))
    }

    fn touches_sector(&self, sector: usize) -> bool {
        let Op::Write(_, position, bytes) = self.op else {
            return false;
        };
        let at = usize::try_from(*position).unwrap_or(0);
        at < sector + SECTOR && at + bytes.len() > sector
    }

    fn apply(&self, content: &mut Vec<u8>) {
        match self.op {
            Op::Write(_, position, bytes) => write_at(content, *position, bytes),
            Op::SetLen(_, len) => content.resize(usize::try_from(*len).unwrap_or(0), 0),
            _ => {}
        }
    }
}

impl FileHistory<'_> {
    /// Marks all changes since the last sync with its result.
    fn finish_sync(&mut self, state: Durability) {
        for change in self.changes.iter_mut().rev() {
            match change.durability {
                Durability::Dirty => change.durability = state,
                Durability::Unknown => {}
                Durability::Durable => return,
            }
        }
    }

    /// The number of changes up to the last durable one.
    fn durable_changes(&self) -> usize {
        let is_durable = |change: &ContentChange<'_>| change.durability == Durability::Durable;
        let last = self.changes.iter().rposition(is_durable);
        last.map_or(0, |last| last + 1)
    }

    fn content_after(&self, count: usize) -> Vec<u8> {
        let mut content = Vec::new();
        for change in &self.changes[..count] {
            change.apply(&mut content);
        }
        content
    }

    /// The content after a random number of changes, perhaps with a part of the next one.
    fn content_written_in_order(&self, random_below: RandomBelow<'_>) -> Vec<u8> {
        let durable = self.durable_changes();
        let count = durable + random_count(self.changes.len() - durable, random_below);
        let mut content = self.content_after(count);
        if let Some(Op::Write(_, position, bytes)) = self.changes.get(count).map(|next| next.op)
            && random_below(3) == 0
        {
            let written = &bytes[..random_below(bytes.len() + 1)];
            write_at(&mut content, *position, written);
        }
        content
    }

    /// The content if the disk writes sectors in any order: each sector is as it was after a random
    /// change. Changes of the length stay in order.
    fn content_written_out_of_order(&self, random_below: RandomBelow<'_>) -> Vec<u8> {
        let durable = self.durable_changes();
        let count = durable + random_count(self.changes.len() - durable, random_below);
        let (before, after) = self.changes.split_at(count);
        let cut_before = before.iter().rposition(ContentChange::changes_length);
        let cut_after = after.iter().position(ContentChange::changes_length);
        let until = cut_after.map_or(self.changes.len(), |after| count + after);
        let mut content = self.content_after(count);
        for sector in (0..content.len()).step_by(SECTOR) {
            let is_kept = |change: &ContentChange<'_>| {
                change.durability == Durability::Durable && change.touches_sector(sector)
            };
            let kept = self.changes[..until].iter().rposition(is_kept);
            let kept = kept.max(cut_before).map_or(0, |kept| kept + 1);
            let version = self.content_after(kept + random_count(until - kept, random_below));
            let end = content.len().min(sector + SECTOR);
            for (at, byte) in content[sector..end].iter_mut().enumerate() {
                *byte = version.get(sector + at).copied().unwrap_or(0);
            }
        }
        content
    }
}

fn write_at(content: &mut Vec<u8>, position: u64, bytes: &[u8]) {
    let at = usize::try_from(position).unwrap_or(0);
    if content.len() < at + bytes.len() {
        content.resize(at + bytes.len(), 0);
    }
    content[at..at + bytes.len()].copy_from_slice(bytes);
}

/// A random number up to `count`; often 0 or `count`.
fn random_count(count: usize, random_below: RandomBelow<'_>) -> usize {
    match random_below(4) {
        0 => 0,
        1 => count,
        _ => random_below(count + 1),
    }
}

impl CrashedDisk {
    /// The surviving content of a file.
    pub(super) fn content(&self, path: &Path) -> Option<&[u8]> {
        Some(self.files.get(self.names.get(path)?.as_ref()?)?)
    }

    /// Writes the surviving content of the directory `from` to the directory `to`.
    pub fn restore(&self, from: &Path, to: &Path) -> io::Result<()> {
        if to.exists() {
            fs::remove_dir_all(to)?;
        }
        fs::create_dir_all(to)?;
        for (path, inode) in &self.names {
            let Ok(below) = path.strip_prefix(from) else {
                continue;
            };
            let path = to.join(below);
            match inode {
                None => fs::create_dir_all(&path)?,
                Some(inode) if path.parent().is_some_and(Path::exists) => {
                    let content = self.files.get(inode).map(Vec::as_slice);
                    fs::write(&path, content.unwrap_or_default())?;
                }
                // The directory of this file did not survive.
                Some(_) => {}
            }
        }
        Ok(())
    }
}

/// Runs a crash test with many seeds, or with those that the environment names:
/// `BARNABAS_CRASH_SEED=7` runs one seed, `BARNABAS_CRASH_SEEDS=10000` runs that many from
/// `BARNABAS_CRASH_FIRST` on. The second argument of `run` is the number of operations to print
/// after a failure.
pub fn run_seeds(default_count: u64, run: impl Fn(u64, usize)) {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    if let Some(seed) = number("BARNABAS_CRASH_SEED") {
        return run(seed, usize::MAX);
    }
    let count = number("BARNABAS_CRASH_SEEDS").unwrap_or(default_count);
    let first = number("BARNABAS_CRASH_FIRST").unwrap_or(0);
    let mut failed = Vec::new();
    for seed in first..first + count {
        let test = std::panic::AssertUnwindSafe(|| run(seed, OPERATIONS_SHOWN));
        if std::panic::catch_unwind(test).is_err() {
            failed.push(seed);
        }
        let done = seed + 1 - first;
        if done.is_multiple_of(PROGRESS_INTERVAL) {
            println!("{done} seeds");
        }
    }
    println!("{count} seeds from {first} on");
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}
