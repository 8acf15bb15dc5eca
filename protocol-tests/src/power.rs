//! Power losses: each node has an ext4 or XFS image of its own, which loses what was not synced.
//! [`lose_tail`] imitates one without an image.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use tempfile::NamedTempFile;

use crate::cluster::Cluster;
use crate::log_dirs::{command_as_root, run_as_root, succeeds_as_root, utf8};
use crate::process::RunningProgram;
use crate::tools::tools_dir;
use crate::wait::LIMIT;
use crate::wire::Connection;
use crate::{Broker, skip};

/// The data directories of nodes. They must be dropped before their cluster.
pub struct Disks(BTreeMap<i32, Disk>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
}

struct Disk {
    path: PathBuf,
    image: NamedTempFile,
    file_system: FileSystem,
}

/// A running `cut_power.py`, which is ready to shut its file system down at once.
struct PowerSwitch(RunningProgram);

impl Disks {
    /// Precedes the first start. Skips the test if the machine has no loop devices, as most containers.
    pub fn mount(cluster: &Cluster, ids: &[i32]) -> Option<Self> {
        Self::mount_with(FileSystem::Ext4, cluster, ids)
    }

    /// The same with this file system.
    pub fn mount_with(file_system: FileSystem, cluster: &Cluster, ids: &[i32]) -> Option<Self> {
        if !Path::new("/dev/loop-control").exists() || !succeeds_as_root(&["true"]) {
            skip("this machine has no loop devices for this user");
            return None;
        }
        if file_system == FileSystem::Xfs && !has_xfs() {
            skip("the kernel of this machine has no XFS");
            return None;
        }
        let disks = ids
            .iter()
            .map(|id| (*id, Disk::new(cluster.node(*id).log_dir(), file_system)));
        Some(Self(disks.collect()))
    }

    /// Writes everything to the disk of a node, as the kernel does now and then.
    pub fn write_back(&self, id: i32) {
        run_as_root(&["sync", "-f", utf8(&self.0[&id].path)]);
    }

    /// Ends these nodes at one moment, after the system calls that they have begun.
    pub fn cut_power(&self, cluster: &mut Cluster, ids: &[i32]) {
        // No process may see its disk go.
        ids.iter().for_each(|id| cluster.freeze(*id));
        self.cut_power_after(cluster, ids, |_| {});
    }

    /// Ends these nodes as soon as `last_steps` returns, even in the middle of a sync.
    pub fn cut_power_after(
        &self,
        cluster: &mut Cluster,
        ids: &[i32],
        last_steps: impl FnOnce(&Cluster),
    ) {
        let mut switches = Vec::from_iter(ids.iter().map(|id| PowerSwitch::new(&self.0[id])));
        last_steps(cluster);
        // A thread stops only when its system call returns, so waiting for that would let every
        // running sync complete. It then stops before it can act on an error of the call.
        for id in ids {
            cluster.node(*id).process().signal(Signal::SIGSTOP);
        }
        switches.iter_mut().for_each(PowerSwitch::turn_off);
        switches.iter().for_each(PowerSwitch::wait_until_off);
        ids.iter().for_each(|id| cluster.kill(*id));
        ids.iter().for_each(|id| self.0[id].remount());
    }
}

/// Kills a node, and starts it with only the first batches in partition 0 of a topic.
pub fn lose_tail(broker: &mut Broker, topic: &str, kept_batches: usize) -> Connection {
    broker.kill();
    let segment = broker.log_dir().join(format!("{topic}-0/{:020}.log", 0));
    let bytes = fs::read(&segment).unwrap();
    let mut end = 0;
    for _ in 0..kept_batches {
        // A batch begins with its offset in 8 bytes, and the length of its rest in 4.
        let length = u32::from_be_bytes(*bytes[end + 8..].first_chunk().unwrap());
        end += 12 + length as usize;
    }
    assert!(end < bytes.len());
    fs::write(&segment, &bytes[..end]).unwrap();
    broker.restart();
    Connection::open(broker)
}

fn has_xfs() -> bool {
    let known = fs::read_to_string("/proc/filesystems").unwrap_or_default();
    known.contains("\txfs\n") || succeeds_as_root(&["/usr/sbin/modprobe", "xfs"])
}

impl PowerSwitch {
    fn new(disk: &Disk) -> Self {
        let python = tools_dir().join("python/bin/python");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/python/cut_power.py");
        let image = utf8(disk.image.path());
        let mut command = command_as_root(&[utf8(&python), script, utf8(&disk.path), image]);
        let program = RunningProgram::start("cut_power.py", &mut command);
        program.wait_for_line(0, |line| line == "ready", LIMIT);
        Self(program)
    }

    fn turn_off(&mut self) {
        self.0.write_line("now");
    }

    fn wait_until_off(&self) {
        let status = self.0.wait_for_exit(LIMIT);
        assert!(status.success(), "{}", self.0.output());
    }
}

impl Disk {
    fn new(path: PathBuf, file_system: FileSystem) -> Self {
        fs::create_dir_all(&path).unwrap();
        let image = NamedTempFile::new().unwrap();
        let file = utf8(image.path());
        match file_system {
            FileSystem::Ext4 => run_as_root(&["/usr/sbin/mkfs.ext4", "-qFb4096", file, "1G"]),
            FileSystem::Xfs => run_as_root(&["/usr/sbin/mkfs.xfs", "-qfd", "file,size=1g", file]),
        }
        let disk = Self {
            path,
            image,
            file_system,
        };
        disk.attach();
        run_as_root(&["chmod", "777", utf8(&disk.path)]);
        disk
    }

    fn attach(&self) {
        let options = match self.file_system {
            FileSystem::Ext4 => "loop,noinit_itable",
            // The copy that `remount` makes has the UUID of an image that may still be mounted.
            FileSystem::Xfs => "loop,nouuid",
        };
        let image = utf8(self.image.path());
        run_as_root(&["mount", "-o", options, image, utf8(&self.path)]);
    }

    fn remount(&self) {
        run_as_root(&["umount", utf8(&self.path)]);
        // A container of another test may have inherited the mount, and keeps the stopped file system
        // of this file alive. A copy gets a device of its own.
        let copy = self.image.path().with_extension("copy");
        run_as_root(&[
            "cp",
            "-p",
            "--sparse=always",
            utf8(self.image.path()),
            utf8(&copy),
        ]);
        fs::rename(copy, self.image.path()).unwrap();
        self.attach();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        succeeds_as_root(&["umount", "-l", utf8(&self.path)]);
    }
}
