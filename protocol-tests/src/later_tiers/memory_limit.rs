//! Limits the memory of processes as a container does. This needs root.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use crate::wait::pause;

/// A control group that limits the memory of its processes, including their page cache.
pub struct MemoryLimit {
    directory: PathBuf,
}

impl MemoryLimit {
    /// Uses cgroup v2 if that has the memory controller, otherwise v1.
    pub fn new(name: &str, bytes: u64) -> io::Result<Self> {
        let root = Path::new("/sys/fs/cgroup");
        let has_v2 = fs::read_to_string(root.join("cgroup.controllers")).is_ok_and(|all| {
            all.split_whitespace()
                .any(|controller| controller == "memory")
        });
        let (parent, limit) = if has_v2 {
            (root.to_owned(), "memory.max")
        } else {
            (root.join("memory"), "memory.limit_in_bytes")
        };
        let directory = parent.join(format!("barnabas-{}-{name}", std::process::id()));
        fs::create_dir(&directory)?;
        let group = Self { directory };
        fs::write(group.directory.join(limit), bytes.to_string())?;
        Ok(group)
    }

    pub fn add_process(&self, pid: i32) -> io::Result<()> {
        fs::write(self.processes_file(), pid.to_string())
    }

    /// A process joins the group by writing its id to this file.
    pub fn processes_file(&self) -> PathBuf {
        self.directory.join("cgroup.procs")
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        // All processes must have ended, which the kernel may notice a little later.
        for _ in 0..50 {
            if fs::remove_dir(&self.directory).is_ok() {
                return;
            }
            pause(Duration::from_millis(100));
        }
        eprintln!("{} is left behind", self.directory.display());
    }
}
