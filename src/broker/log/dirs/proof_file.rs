//! The file in which a log directory stores its [`SyncProof`]: the topics whose acknowledged
//! records are all synced, so that a crash cannot have taken any. It exists only while some topic
//! syncs every record.
//!
//! The file names the processes for which it holds. So it proves nothing in a copy from the time of
//! an earlier process, or after a run of Apache Kafka or an earlier release, which ignore it.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::fault::{Fault, WithPath, ignore_missing};
use barnabas_base::Uuid;
use barnabas_os::disk::Disk;
use barnabas_protocol::sync_proof::{SyncProof, SyncedTopics};

const FILE: &str = ".synced_topics";

/// The maximum number of processes that the file names. The list grows with each process that ends
/// before it has opened its logs.
const PROCESSES_MAX: usize = 256;

/// The proof of one log directory. Changes block on disk I/O, and must not overlap.
#[derive(Debug)]
pub struct ProofFile {
    dir: PathBuf,
    /// The incarnation id of this process.
    process: OnceLock<Uuid>,
    /// `None` during a write and after a failed one, when the file may have its old or its new
    /// content.
    stored: Mutex<Option<SyncProof>>,
}

/// The JSON in the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    /// The broker processes for which the proof holds.
    incarnation_ids: Vec<String>,
    /// Whether the proof covers a topic that is not in `exceptions`.
    by_default: bool,
    /// The sorted names of the topics for which the opposite of `by_default` holds.
    exceptions: Vec<String>,
}

impl ProofFile {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            process: OnceLock::new(),
            stored: Mutex::new(Some(SyncProof::default())),
        }
    }

    /// Returns the proof that earlier processes have left, and adds this process to the file. That
    /// must happen before the broker registers, because it may crash right afterwards, and the
    /// proof then has to name it.
    pub fn begin_process(&self, process: Uuid) -> SyncProof {
        let earlier = self.read().unwrap_or_default();
        let mut proof = earlier.clone();
        if !proof.topics.is_empty() {
            if proof.processes.len() >= PROCESSES_MAX {
                // An entry from the middle is dropped, so that both the oldest and the newest
                // processes stay. A missing entry only means that nothing is proved for that
                // process.
                proof.processes.remove(PROCESSES_MAX / 2);
            }
            proof.processes.push(process);
            // After a failure, the file proves nothing for this process until the next `store`.
            let _ = self.write(&proof);
        }
        self.process.get_or_init(|| process);
        *self.stored.lock() = Some(proof);
        earlier
    }

    /// Whether [`Self::store`] would change nothing.
    pub fn is_current(&self, topics: &SyncedTopics) -> bool {
        let is_current = |it: &SyncProof| it.topics == *topics && it.processes.len() <= 1;
        self.stored.lock().as_ref().is_some_and(is_current)
    }

    /// Removes all other topics from the proof.
    pub fn restrict_to(&self, topics: &SyncedTopics) -> Result<(), Fault> {
        let stored = self.stored.lock().clone();
        if let Some(stored) = stored
            && let topics = stored.topics.intersection(topics)
            && (topics == stored.topics || self.replace(SyncProof { topics, ..stored }).is_ok())
        {
            return Ok(());
        }

        // The content of the file is unknown, or it could not be rewritten. An empty proof is
        // always true, and storing it removes the file, which works on a full disk too.
        self.store(SyncedTopics::default())
    }

    /// Stores that from now on every acknowledged record of these topics is synced. The caller has
    /// flushed their logs.
    pub fn store(&self, topics: SyncedTopics) -> Result<(), Fault> {
        let processes = Vec::from_iter(self.process.get().copied());
        self.replace(SyncProof { processes, topics })
    }

    fn replace(&self, proof: SyncProof) -> Result<(), Fault> {
        *self.stored.lock() = None;
        self.write(&proof)?;
        *self.stored.lock() = Some(proof);
        Ok(())
    }

    fn read(&self) -> Option<SyncProof> {
        let content: Content =
            serde_json::from_slice(&Disk.read(&self.dir.join(FILE)).ok()?).ok()?;
        let ids = content.incarnation_ids.iter().map(|it| it.parse().ok());
        Some(SyncProof {
            processes: ids.collect::<Option<_>>()?,
            topics: SyncedTopics {
                by_default: content.by_default,
                exceptions: Some(content.exceptions).filter(|it| it.is_sorted())?,
            },
        })
    }

    /// Replaces the file durably, or removes it if the proof covers no topic.
    fn write(&self, proof: &SyncProof) -> Result<(), Fault> {
        let path = self.dir.join(FILE);
        if proof.topics.is_empty() {
            ignore_missing(Disk.remove_file(&path)).with_path(&path)?;
            return Disk.sync_dir(&self.dir).with_path(&self.dir);
        }
        let text = serde_json::to_vec(&Content {
            incarnation_ids: proof.processes.iter().map(ToString::to_string).collect(),
            by_default: proof.topics.by_default,
            exceptions: proof.topics.exceptions.clone(),
        });
        let text = text.expect("strings and a boolean are JSON");
        Disk.write_atomically(&path, &text).with_path(&path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    fn all_but(names: &[&str]) -> SyncedTopics {
        SyncedTopics {
            by_default: true,
            exceptions: names.iter().map(ToString::to_string).collect(),
        }
    }

    fn start(dir: &TempDir, number: u128) -> (ProofFile, SyncProof) {
        let file = ProofFile::new(dir.path());
        let earlier = file.begin_process(Uuid(number.to_be_bytes()));
        (file, earlier)
    }

    #[test]
    fn a_proof_outlasts_any_number_of_starts_without_a_controller() {
        let dir = TempDir::new();
        start(&dir, 1).0.store(all_but(&[])).unwrap();
        let proof = (2..300)
            .fold(None, |_, it| Some(start(&dir, it).1))
            .unwrap();
        assert_eq!(proof.processes.len(), PROCESSES_MAX);
        for number in [1, 2, 298] {
            assert!(proof.processes.contains(&Uuid(u128::to_be_bytes(number))));
        }
    }

    #[test]
    fn a_restriction_adds_no_topic_and_the_last_one_removes_the_file() {
        let dir = TempDir::new();
        let (file, _) = start(&dir, 1);
        file.store(all_but(&["a"])).unwrap();
        file.restrict_to(&all_but(&["b"])).unwrap();
        let (file, earlier) = start(&dir, 2);
        assert_eq!(earlier.topics, all_but(&["a", "b"]));
        file.restrict_to(&SyncedTopics::default()).unwrap();
        assert!(Disk.list(dir.path()).unwrap().is_empty());
    }

    #[test]
    fn a_damaged_file_proves_nothing() {
        let dir = TempDir::new();
        start(&dir, 1).0.store(all_but(&["a"])).unwrap();
        let path = dir.path().join(FILE);
        let whole = Disk.read(&path).unwrap();
        for length in 0..whole.len() {
            Disk.overwrite_without_sync(&path, &whole[..length])
                .unwrap();
            assert_eq!(start(&dir, 2).1, SyncProof::default());
        }
    }
}
