//! Power losses: each node has an ext4 image of its own, which loses what was not synced.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use crate::cluster::Cluster;
use crate::log_dirs::{run_as_root, succeeds_as_root, utf8};
use crate::skip;
use crate::tools::tools_dir;

/// The data directories of nodes. They must be dropped before their cluster.
pub struct Disks(BTreeMap<i32, Disk>);

struct Disk {
    path: PathBuf,
    image: NamedTempFile,
}

impl Disks {
    /// Precedes the first start. Skips the test if the machine has no loop devices, as most containers.
    pub fn mount(cluster: &Cluster, ids: &[i32]) -> Option<Self> {
        if !Path::new("/dev/loop-control").exists() || !succeeds_as_root(&["true"]) {
            skip("this machine has no loop devices for this user");
            return None;
        }
        let disks = ids
            .iter()
            .map(|id| (*id, Disk::new(cluster.node(*id).log_dir())));
        Some(Self(disks.collect()))
    }

    /// Writes everything to the disk of a node, as the kernel does now and then.
    pub fn write_back(&self, id: i32) {
        run_as_root(&["sync", "-f", utf8(&self.0[&id].path)]);
    }

    /// Ends these nodes at one moment.
    pub fn cut_power(&self, cluster: &mut Cluster, ids: &[i32]) {
        // No process may see its disk go.
        ids.iter().for_each(|id| cluster.freeze(*id));
        ids.iter().for_each(|id| self.0[id].cut_power());
        ids.iter().for_each(|id| cluster.kill(*id));
        ids.iter().for_each(|id| self.0[id].remount());
    }
}

impl Disk {
    fn new(path: PathBuf) -> Self {
        fs::create_dir_all(&path).unwrap();
        let image = NamedTempFile::new().unwrap();
        run_as_root(&["/usr/sbin/mkfs.ext4", "-qFb4096", utf8(image.path()), "1G"]);
        let disk = Self { path, image };
        disk.attach();
        run_as_root(&["chmod", "777", utf8(&disk.path)]);
        disk
    }

    fn attach(&self) {
        let (image, options) = (utf8(self.image.path()), "loop,noinit_itable");
        run_as_root(&["mount", "-o", options, image, utf8(&self.path)]);
    }

    fn cut_power(&self) {
        let python = tools_dir().join("python/bin/python");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/python/cut_power.py");
        run_as_root(&[
            utf8(&python),
            script,
            utf8(&self.path),
            utf8(self.image.path()),
        ]);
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
