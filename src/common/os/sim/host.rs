//! A simulated machine: its wall clock, its disk and its power.
//!
//! Files are real, but never synced. `sim_disk` records the changes and decides which of them
//! survive a loss of power.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::shared_memory::HeapStore;
use crate::sim_disk::{Failure, Lack, OperationLog};

/// The wall clock at the start of a simulation.
pub(super) const START_WALL_MS: i64 = 1_700_000_000_000;

/// A machine that runs one process at a time.
pub struct Host {
    pub id: u8,
    /// How far the wall clock is ahead.
    pub clock_offset_ms: Cell<i64>,
    /// Whether writes to the log directories do not return.
    pub do_logs_hang: Cell<bool>,
    /// Whether the syncs of a controller's metadata log do not return.
    pub does_metadata_hang: Cell<bool>,
    /// Whether the flushes and checkpoints that no request waits for are put off.
    pub does_maintenance_hang: Cell<bool>,
    /// The longest time that blocking work takes.
    pub disk_delay_ms: Cell<usize>,
    /// A lasting failure of the disk.
    pub disk_failure: Cell<Option<Failure>>,
    /// A crash that happens after this number of further disk operations.
    pub planned_crash: Cell<Option<(usize, Crash)>>,
    /// The bytes that processes have read from files.
    pub bytes_read: Cell<u64>,
    dir: PathBuf,
    pub(super) boots: Cell<u32>,
    pub(super) shared_memory: RefCell<HeapStore>,
    pub(super) operations: Arc<Mutex<OperationLog>>,
}

impl Host {
    /// Creates a host whose disk is a new directory in `parent`.
    pub fn new(id: u8, parent: &Path) -> Rc<Self> {
        let dir = parent.join(id.to_string());
        std::fs::create_dir(&dir).unwrap();
        Rc::new(Self {
            id,
            clock_offset_ms: Cell::new(0),
            do_logs_hang: Cell::new(false),
            does_metadata_hang: Cell::new(false),
            does_maintenance_hang: Cell::new(false),
            disk_delay_ms: Cell::new(0),
            disk_failure: Cell::new(None),
            planned_crash: Cell::new(None),
            bytes_read: Cell::new(0),
            dir,
            boots: Cell::new(0),
            shared_memory: RefCell::default(),
            operations: Arc::default(),
        })
    }

    pub fn ip(&self) -> IpAddr {
        Ipv4Addr::new(127, 0, 1, self.id).into()
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Makes a single write or sync fail after a number of disk operations.
    pub fn plan_disk_error(&self, operations: usize, failure: Failure) {
        self.operations
            .lock()
            .plan_failure(Some((operations, failure)));
    }

    /// Ends all failures of the disk. The data of failed syncs becomes durable: a restarted process
    /// can read only what has reached the disk, because a failed sync evicts the rest.
    pub fn repair_disk(&self) {
        self.do_logs_hang.set(false);
        self.disk_failure.set(None);
        let mut operations = self.operations.lock();
        operations.plan_failure(None);
        operations.complete_failed_syncs();
    }

    /// Begins or ends a lack of a resource. A loss of power ends it too.
    pub fn set_lack(&self, lack: Option<Lack>) {
        self.operations.lock().lack = lack;
    }

    /// What the worst loss of power would leave of a file now.
    pub fn durable_content(&self, path: &Path) -> Vec<u8> {
        let operations = self.operations.lock();
        let disk = operations.crash_before(operations.len(), &mut |_| 0);
        disk.content(path).unwrap_or_default().to_vec()
    }

    /// Copies the disk at one instant, as the snapshot of a volume does; returns the copy.
    pub fn copy_disk(&self) -> PathBuf {
        let copy = self.unused_path();
        copy_dir(&self.dir, &copy).unwrap();
        copy
    }

    /// Puts in a copy, or else an empty disk, and returns the former disk. No process may run.
    pub fn replace_disk(&self, copy: Option<&Path>) -> PathBuf {
        let former = self.unused_path();
        std::fs::rename(&self.dir, &former).unwrap();
        match copy {
            Some(copy) => std::fs::rename(copy, &self.dir).unwrap(),
            None => std::fs::create_dir(&self.dir).unwrap(),
        }
        *self.operations.lock() = OperationLog::of_existing(&self.dir).unwrap();
        former
    }

    /// Removes a directory for good, as an operator does. No process may run.
    pub fn remove_dir(&self, dir: &Path) {
        std::fs::remove_dir_all(dir).unwrap();
        *self.operations.lock() = OperationLog::of_existing(&self.dir).unwrap();
    }

    fn unused_path(&self) -> PathBuf {
        let mut paths = (0..u32::MAX).map(|number| self.dir.with_extension(number.to_string()));
        paths.find(|path| !path.exists()).unwrap()
    }

    /// Boots the host if it has lost power. A random part of the unsynced changes is then gone.
    pub(super) fn power_on(&self) {
        if super::net::power_on(self.ip()) {
            self.boots.set(self.boots.get() + 1);
            self.shared_memory.take();
            let mut operations = self.operations.lock();
            let disk = operations.crash_before(operations.len(), &mut super::below);
            disk.restore(&self.dir, &self.dir).unwrap();
            *operations = OperationLog::of_existing(&self.dir).unwrap();
        }
    }

    /// The time that the next piece of blocking work takes.
    pub(super) fn disk_delay(&self) -> Duration {
        super::millis(0..=self.disk_delay_ms.get())
    }
}

fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &copy)?;
        } else {
            std::fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

/// A sudden end of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The kernel closes the sockets and keeps all written data.
    Kill,
    /// The host is silent, and may lose data that was not synced.
    PowerLoss,
}
