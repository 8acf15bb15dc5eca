//! What the other modules of `os` call to act on the host of the current process.

use std::io;
use std::net::SocketAddr;

use super::host::START_WALL_MS;
use super::net::{Listener, Stream};
use super::process::{self, Process};
use crate::shared_memory::HeapStore;
use crate::sim_disk::Failure;

/// Adds to the bytes that the current host has read, if there is one.
pub(crate) fn count_read(bytes: impl FnOnce() -> u64) {
    if let Some(process) = Process::current() {
        process.host.bytes_read.update(|sum| sum + bytes());
    }
}

/// The wall clock of the current host; `None` outside of simulated processes.
pub(crate) fn wall_ms() -> Option<i64> {
    let offset_ms = Process::current()?.host.clock_offset_ms.get();
    Some(START_WALL_MS + i64::try_from(super::elapsed().as_millis()).unwrap() + offset_ms)
}

/// Identifies the current host until it loses power; `None` outside of simulated processes.
pub(crate) fn boot_id() -> Option<String> {
    let host = &Process::current()?.host;
    Some(format!("{}-{}", host.id, host.boots.get()))
}

/// The memory that the current host keeps until it loses power; `None` outside of simulated
/// processes.
pub(crate) fn shared_memory() -> Option<HeapStore> {
    Some(Process::current()?.host.shared_memory.borrow().clone())
}

/// Fails if the current process cannot change its disk. A process that crashes here runs on until
/// its task yields, but has no more effect on the disk or the network.
pub(crate) fn before_disk_change() -> io::Result<()> {
    let Some(process) = Process::current() else {
        return Ok(());
    };
    let host = &process.host;
    match host.planned_crash.take() {
        Some((0, crash)) => process.crash(crash),
        Some((left, crash)) => host.planned_crash.set(Some((left - 1, crash))),
        None => {}
    }
    if !process.is_alive() || host.disk_failure.get() == Some(Failure::Broken) {
        return Err(io::Error::from_raw_os_error(libc::EIO));
    }
    Ok(())
}

/// Like [`before_disk_change`], for a change that needs free space.
pub(crate) fn before_disk_write() -> io::Result<()> {
    before_disk_change()?;
    match Process::current().and_then(|process| process.host.disk_failure.get()) {
        Some(_) => Err(io::Error::from_raw_os_error(libc::ENOSPC)),
        None => Ok(()),
    }
}

/// Whether writes to the log directories of the current host do not return.
pub(crate) fn do_logs_hang() -> bool {
    Process::current().is_some_and(|process| process.host.do_logs_hang.get())
}

/// Whether the data of the next read is in the page cache.
pub(crate) fn is_cached() -> bool {
    !super::one_in(16)
}

/// Listens in the current process.
pub(crate) fn listen(address: SocketAddr) -> Listener {
    Listener::bind(address, process::current().is_alive())
}

/// Connects from the current process.
pub(crate) async fn connect(to: SocketAddr) -> io::Result<Stream> {
    if !process::current().is_alive() {
        return Err(io::ErrorKind::NotConnected.into());
    }
    let host = process::current().host.ip();
    Stream::connect(host, to).await
}
