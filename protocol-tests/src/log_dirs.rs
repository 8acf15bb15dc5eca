//! Log directories: those of Apache Kafka, brokers with two of them, and the files in them.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::read::GzDecoder;
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};

use crate::wire::{Connection, str_bytes, topic_name};
use crate::{Broker, skip};

/// Returns a stopped broker with a log directory that Apache Kafka wrote: `clean` or `crash`.
pub fn prepare_with_kafka_data(name: &str, settings: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::prepare(settings);
    broker.use_kafka_settings();
    let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/broker/log/testdata");
    extract_to_log_dir(&archives.join(format!("{name}.tar.gz")), &broker);
    broker
}

/// Creates the log directory of a broker with the files of an archive.
pub fn extract_to_log_dir(archive: &Path, broker: &Broker) {
    extract(archive, &broker.log_dir());
}

/// Creates a directory with the files of an archive.
pub fn extract(archive: &Path, dir: &Path) {
    fs::create_dir(dir).expect("the directory is new");
    let file = fs::File::open(archive).expect("the archive exists");
    let unpacked = tar::Archive::new(GzDecoder::new(file)).unpack(dir);
    unpacked.expect("the archive is intact");
}

/// Returns a stopped broker with the log directories `data`, which also has the metadata, and `other`.
pub fn prepare_with_two_log_dirs(settings: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::prepare(settings);
    let dirs = [broker.log_dir(), other_dir(&broker)];
    broker.set_option("log.dirs", &dirs.each_ref().map(|dir| utf8(dir)).join(","));
    broker
}

pub fn start_with_two_log_dirs(settings: &[(&str, &str)]) -> Broker {
    let mut broker = prepare_with_two_log_dirs(settings);
    broker.restart();
    broker
}

pub fn other_dir(broker: &Broker) -> PathBuf {
    broker.directory().join("other")
}

pub fn utf8(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

/// Requests to move partition 0 of a topic to another log directory and returns the error code.
#[track_caller]
pub fn move_replica(client: &mut Connection, topic: &str, log_dir: &str) -> i16 {
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![0]);
    let dir = AlterReplicaLogDir::default()
        .with_path(str_bytes(log_dir))
        .with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    client.call(2, &request).results[0].partitions[0].error_code
}

/// The paths in a directory, sorted; none if it does not exist.
pub fn paths_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// The names in a directory, sorted; none if it does not exist.
pub fn names_in(directory: &Path) -> Vec<String> {
    let paths = paths_in(directory).into_iter();
    let names = paths.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
    names.collect()
}

/// The files in a directory and those below it, sorted.
pub fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = paths_in(directory).into_iter();
    let files = paths.flat_map(|path| {
        if path.is_dir() {
            files_below(&path)
        } else {
            vec![path]
        }
    });
    files.collect()
}

/// The files of a store in a directory without those in its folder `barnabas`. A running broker may
/// be replacing the owner object there, and a killed one may have left an unfinished copy of it.
pub fn segment_objects_below(store: &Path) -> Vec<PathBuf> {
    let mut files = files_below(store);
    files.retain(|it| !it.parent().is_some_and(|it| it.ends_with("barnabas")));
    files
}

/// Replaces a directory by a copy of another one.
pub fn copy_dir(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    for file in files_below(from) {
        let copy = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
}

pub fn with_suffix(mut paths: Vec<PathBuf>, suffix: &str) -> Vec<PathBuf> {
    paths.retain(|path| utf8(path).ends_with(suffix));
    paths
}

/// The offset of partition 0 of a topic in a checkpoint file, or -1.
pub fn checkpoint_offset(broker: &Broker, file: &str, topic: &str) -> i64 {
    let text = fs::read_to_string(broker.log_dir().join(file)).unwrap_or_default();
    let label = format!("{topic} 0 ");
    let offset = text.lines().find_map(|line| line.strip_prefix(&label));
    offset.and_then(|offset| offset.parse().ok()).unwrap_or(-1)
}

/// The offset up to which partition 0 of a topic is compacted, or -1.
pub fn compacted_up_to(broker: &Broker, topic: &str) -> i64 {
    checkpoint_offset(broker, "cleaner-offset-checkpoint", topic)
}

/// A small file system in memory, which is unmounted when dropped.
pub struct SmallFileSystem(PathBuf);

impl SmallFileSystem {
    /// Returns nothing and skips the test if the machine allows no mounts.
    pub fn mount(path: &Path, size: &str) -> Option<Self> {
        fs::create_dir_all(path).unwrap();
        let option = format!("size={size}");
        let words = ["mount", "-t", "tmpfs", "-o", &option, "tmpfs", utf8(path)];
        if !succeeds_as_root(&words) {
            skip("mounting a file system needs root or sudo");
            return None;
        }
        Some(Self(path.to_owned()))
    }

    /// Fills the remaining space with one file.
    pub fn fill(&self) {
        let mut file = fs::File::create(self.filler()).expect("a new file");
        while file.write_all(&[0; 4096]).is_ok() {}
    }

    /// Frees the space that [`Self::fill`] took.
    pub fn free(&self) {
        fs::remove_file(self.filler()).expect("the file exists");
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }
}

impl Drop for SmallFileSystem {
    fn drop(&mut self) {
        run_as_root(&["umount", "-l", utf8(&self.0)]);
    }
}

/// An ext4 file system on a loop device that can reject writes, which is unmounted when dropped.
pub struct FailingDisk {
    path: PathBuf,
    /// Holds the sparse image. While it is full, writes to unused blocks fail during a sync.
    backing: SmallFileSystem,
}

impl FailingDisk {
    /// Returns nothing and skips the test if the machine has no loop devices, as in most containers.
    pub fn mount(path: &Path) -> Option<Self> {
        if !Path::new("/dev/loop-control").exists() {
            skip("this machine has no loop devices");
            return None;
        }
        fs::create_dir_all(path).unwrap();
        let backing = SmallFileSystem::mount(&path.with_extension("image"), "64m")?;
        let image = backing.0.join("ext4");
        run_as_root(&["/usr/sbin/mkfs.ext4", "-qb4096", utf8(&image), "48M"]);
        // The journal and the inodes stay writable: only free blocks become holes again.
        run_as_root(&["fallocate", "-l", "48M", utf8(&image)]);
        let path = path.to_owned();
        let disk = Self { path, backing };
        disk.attach();
        run_as_root(&["chmod", "777", utf8(&disk.path)]);
        Some(disk)
    }

    pub fn fail(&self) {
        run_as_root(&["sync", "-f", utf8(&self.path)]);
        run_as_root(&["/usr/sbin/fstrim", utf8(&self.path)]);
        self.backing.fill();
    }

    pub fn repair(&self) {
        self.backing.free();
    }

    /// Empties the page cache of the file system, as a reboot does.
    pub fn remount(&self) {
        run_as_root(&["umount", utf8(&self.path)]);
        self.attach();
    }

    fn attach(&self) {
        let image = self.backing.0.join("ext4");
        let options = "loop,noinit_itable";
        run_as_root(&["mount", "-o", options, utf8(&image), utf8(&self.path)]);
    }
}

impl Drop for FailingDisk {
    fn drop(&mut self) {
        run_as_root(&["umount", "-l", utf8(&self.path)]);
    }
}

#[track_caller]
pub(crate) fn run_as_root(words: &[&str]) {
    assert!(succeeds_as_root(words), "{words:?} failed");
}

/// Runs a command as root, with sudo if necessary.
pub(crate) fn succeeds_as_root(words: &[&str]) -> bool {
    let status = command_as_root(words).status();
    status.is_ok_and(|it| it.success())
}

pub(crate) fn command_as_root(words: &[&str]) -> Command {
    crate::permission::require_foreign(words[0]);
    let is_root = fs::metadata("/proc/self").unwrap().uid() == 0;
    let words = if is_root {
        words.to_vec()
    } else {
        [&["sudo", "-n"], words].concat()
    };
    let mut command = Command::new(words[0]);
    command.args(&words[1..]);
    command
}
