//! A disk like a cloud volume: ext4 on a loop device, whose image this process serves through FUSE
//! with a limited bandwidth and slow syncs. The page cache, the journal and the writeback are the
//! kernel's own, so a broker meets all waits that they cause. This needs root.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant, UNIX_EPOCH};

use fuser::{
    BackgroundSession, Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags,
    INodeNo, LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEmpty, ReplyOpen, ReplyWrite,
    Request, WriteFlags,
};
use nix::sys::stat::{major, minor};
use protocol_tests::load::invalid;
use protocol_tests::wait::pause;
use tempfile::TempDir;

const BYTES_PER_SECOND: f64 = 60e6;
const SYNC_TIME: Duration = Duration::from_millis(10);
const SIZE_BYTES: u64 = 2 << 30;
/// The most dirty pages of the disk, as on a node with 1.25 GiB of memory. The limit of the whole
/// machine would hide the disk for longer than a measurement lasts.
const DIRTY_BYTES_MAX: u64 = 256 << 20;
/// A transfer makes up for this much time that copies and late wake-ups have taken before it.
const OVERHEAD_MAX: Duration = Duration::from_millis(20);

/// A mounted disk. Its users must have ended before it is dropped.
pub struct SlowDisk {
    mount_point: PathBuf,
    _server: BackgroundSession,
    _directory: TempDir,
}

impl SlowDisk {
    pub fn mount() -> io::Result<Self> {
        let content = tempfile::NamedTempFile::new_in("/dev/shm")?;
        content.as_file().set_len(SIZE_BYTES)?;
        let mut format = Command::new("/usr/sbin/mkfs.ext4");
        format.args(["-q", "-b", "4096", "-E", "assume_storage_prezeroed=1"]);
        run(format.arg(content.path()))?;

        let directory = TempDir::new()?;
        let image_path = directory.path().join("image");
        let mount_point = directory.path().join("disk");
        File::create(&image_path)?;
        fs::create_dir(&mount_point)?;
        let image = SlowImage {
            content: content.into_file(),
            busy_until: Mutex::new(Instant::now()),
        };
        let server = fuser::spawn_mount(image, &image_path, &Config::default())?;
        let mut mount = Command::new("mount");
        run(mount
            .args(["-o", "loop"])
            .arg(&image_path)
            .arg(&mount_point))?;
        let disk = Self {
            mount_point,
            _server: server,
            _directory: directory,
        };
        limit_dirty_pages(&disk.mount_point, DIRTY_BYTES_MAX)?;
        Ok(disk)
    }

    /// A directory that does not exist yet.
    pub fn log_dir(&self) -> String {
        self.mount_point.join("logs").display().to_string()
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // The kernel keeps the limit for the next user of the loop device.
        let unlimited = set_writeback(&self.mount_point, "max_ratio", 100)
            .and_then(|()| set_writeback(&self.mount_point, "strict_limit", 0));
        let unmounted = run(Command::new("umount").arg(&self.mount_point));
        if let Err(error) = unlimited.and(unmounted) {
            eprintln!("{} is left behind: {error}", self.mount_point.display());
        }
    }
}

fn limit_dirty_pages(mount_point: &Path, bytes: u64) -> io::Result<()> {
    set_writeback(mount_point, "strict_limit", 1)?;
    set_writeback(mount_point, "max_bytes", bytes)
}

fn set_writeback(mount_point: &Path, name: &str, value: u64) -> io::Result<()> {
    let device = fs::metadata(mount_point)?.dev();
    let path = format!("/sys/class/bdi/{}:{}/{name}", major(device), minor(device));
    fs::write(path, value.to_string())
}

fn run(command: &mut Command) -> io::Result<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&output.stderr);
    Err(invalid(format!("{command:?}: {message}")))
}

/// A file system that consists of one file, and serves one request at a time.
struct SlowImage {
    content: File,
    busy_until: Mutex<Instant>,
}

impl SlowImage {
    fn wait_for_transfer(&self, bytes: usize) {
        let mut busy_until = self.busy_until.lock().unwrap();
        let now = Instant::now();
        let transfer = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
        *busy_until = (now - OVERHEAD_MAX).max(*busy_until) + transfer;
        pause(busy_until.saturating_duration_since(now));
    }
}

impl Filesystem for SlowImage {
    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: SIZE_BYTES,
            blocks: SIZE_BYTES / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        reply.attr(&Duration::from_secs(3600), &attributes);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        // A page cache below the loop device would hide the delays.
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut data = vec![0; size as usize];
        self.wait_for_transfer(data.len());
        match self.content.read_at(&mut data, offset) {
            Ok(length) => reply.data(&data[..length]),
            Err(_) => reply.error(Errno::EIO),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        self.wait_for_transfer(data.len());
        match self.content.write_all_at(data, offset) {
            Ok(()) => reply.written(data.len().try_into().expect("FUSE sends at most 4 GiB")),
            Err(_) => reply.error(Errno::EIO),
        }
    }

    fn fsync(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        pause(SYNC_TIME);
        reply.ok();
    }
}
