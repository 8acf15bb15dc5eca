//! How far a node has come with loading its replicas, so that it continues there after a kill.
//!
//! The logs are not synced for a checkpoint. It records where each log ended instead, and the next
//! attempt compares that with what the recovery of the logs has left.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::download::{Damage, Download, Part, Tolerance};
use super::reading::Selection;
use crate::cut::{self, Cut, PartitionKey};
use crate::fault::{Fault, blocking};
use barnabas_base::TopicId;
use barnabas_os::disk::Disk;
use barnabas_protocol::codec::message;

/// A file in the metadata directory.
const FILE: &str = "restore-checkpoint";
/// The `log_end` of a partition that this node only checks.
pub(super) const NO_REPLICA: i64 = -1;

message! {
    pub(super) struct Checkpoint {
        // Identifies the restore: its cut and its id.
        restore: String,
        // The last object whose batches are in the logs.
        object: Option<String>,
        // In the order of `Selection::logs`.
        logs: Vec<LogProgress>,
        damage: Damage,
    }

    #[derive(Copy)]
    pub(super) struct LogProgress {
        topic: TopicId,
        partition: i32,
        // The offset up to which its copy was read. The log can end before that if compaction has
        // removed the last records.
        read_end: i64,
        log_end: i64,
    }
}

impl LogProgress {
    pub(super) fn key(&self) -> PartitionKey {
        (self.topic, self.partition)
    }
}

impl Checkpoint {
    /// The state before the first object.
    pub(super) fn at_start(restore: String, selection: &Selection<'_>) -> Self {
        let logs = selection.logs.iter().map(|it| LogProgress {
            topic: it.partition.id,
            partition: it.partition.partition,
            read_end: it.copy.start,
            log_end: NO_REPLICA,
        });
        Self {
            restore,
            logs: logs.collect(),
            ..Self::default()
        }
    }

    /// Whether an attempt with this tolerance can go on from `earlier`. It cannot if that one has
    /// left out an object which is now wanted.
    pub(super) fn can_follow(&self, earlier: &Self, tolerance: &Tolerance) -> bool {
        let is_left_out = |key| tolerance.accepts_more || tolerance.known.contains(key);
        earlier.restore == self.restore && earlier.damage.objects.iter().all(is_left_out)
    }

    /// Takes over as much of an earlier attempt as the logs still have. `log_end` returns the
    /// present end of a log.
    pub(super) fn follow(
        &mut self,
        earlier: Self,
        selection: &Selection<'_>,
        log_end: &dyn Fn(PartitionKey) -> i64,
    ) {
        self.object = earlier.object;
        let saved = BTreeMap::from_iter(earlier.logs.iter().map(|it| (it.key(), it)));
        let mut ends = BTreeMap::new();
        for (log, name) in self.logs.iter_mut().zip(&selection.logs) {
            let present_end = log_end(log.key());
            match saved.get(&log.key()) {
                Some(saved) if present_end >= saved.log_end => log.read_end = saved.read_end,
                // A power failure has taken records that were not synced. Any object may have them,
                // so the download begins again, and skips the packs that each log still has.
                _ => {
                    log.read_end = log.read_end.max(present_end).min(name.copy.end);
                    self.object = None;
                }
            }
            ends.insert(name.name(), log.read_end);
        }
        self.damage = earlier.damage;
        // The download finds the other lost ranges again.
        self.damage.ranges.retain_mut(|it| {
            it.end = it.end.min(ends.get(&it.partition).copied().unwrap_or(-1));
            it.start < it.end
        });
    }

    /// The download of all that is still to come.
    pub(super) fn rest<'a>(&self, selection: &'a Selection<'a>) -> Download<'a> {
        let mut download = Download::of(selection);
        download.ends = self.logs.iter().map(|it| it.read_end).collect();
        download.after.clone_from(&self.object);
        download
    }

    /// Fails if the logs have the batches of an object that the founding cut has left out. That object
    /// was lost after this node had read it, and before the first controller has.
    pub(super) fn check_agrees_with(&self, cut: &Cut) -> Result<(), Fault> {
        let keys = BTreeSet::from_iter(self.logs.iter().map(LogProgress::key));
        let mut selection = Selection::new(cut, None);
        selection
            .logs
            .retain(|it| keys.contains(&it.partition.key()));
        if cut.lost_objects.is_empty() || selection.logs.len() != self.logs.len() {
            return Ok(());
        }
        let needed = Download::of(&selection).remaining_keys();
        let remaining = self.rest(&selection).remaining_keys();
        let loaded = cut.lost_objects.iter().find(|it| {
            needed.contains(*it) && !remaining.contains(*it) && !self.damage.objects.contains(it)
        });
        loaded.map_or(Ok(()), |it| Err(Fault::LoadedLostObject(it.clone())))
    }

    /// Records that the batches of a part are in the logs.
    pub(super) fn add(&mut self, selection: &Selection<'_>, part: &Part) {
        self.object = part.object.clone().or_else(|| self.object.take());
        self.damage.add(selection, part);
        for piece in &part.pieces {
            self.logs[piece.log].read_end = piece.offsets.end;
        }
    }
}

/// The place of the checkpoint.
#[derive(Clone)]
pub(super) struct CheckpointFile(PathBuf);

impl CheckpointFile {
    pub(super) fn in_dir(metadata_dir: &Path) -> Self {
        Self(metadata_dir.join(FILE))
    }

    /// Returns `None` unless there is a readable checkpoint.
    pub(super) async fn read(&self) -> Option<Checkpoint> {
        let Self(path) = self.clone();
        let read = move || cut::decode(&Disk.read(&path).unwrap_or_default());
        blocking(read).await.ok()
    }

    pub(super) async fn write(&self, checkpoint: &Checkpoint) -> Result<(), Fault> {
        let Self(path) = self.clone();
        let bytes = cut::encode(checkpoint);
        blocking(move || {
            Disk.write_atomically(&path, &bytes)
                .map_err(|why| Fault::Disk(path, why))
        })
        .await
    }

    pub(super) async fn remove(&self) -> Result<(), Fault> {
        let Self(path) = self.clone();
        blocking(move || {
            if !Disk.exists(&path) {
                return Ok(());
            }
            Disk.remove_file(&path)
                .and_then(|()| path.parent().map_or(Ok(()), |it| Disk.sync_dir(it)))
                .map_err(|why| Fault::Disk(path, why))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cut::SavedLog;
    use crate::restoring::check_late_start;
    use crate::restoring::download::LostRange;
    use crate::testkit::{self, TestBackup, batch, empty_log, topic_id};
    use barnabas_base::LeaderEpoch;
    use barnabas_config::BrokerConfig;
    use barnabas_metadata::restores::Restore;
    use barnabas_os::testkit::TempDir;

    /// Continues after an attempt that has read a log from 10 up to 50, and lost 20 to 29. The log
    /// ended at 48 then.
    fn resumed(log_end: i64) -> Checkpoint {
        let mut log = SavedLog::default();
        log.copy.start = 10;
        log.copy.end = 90;
        let lost = LostRange {
            partition: log.name(),
            start: 20,
            end: 30,
        };
        let cut = Cut {
            logs: vec![log],
            ..Cut::default()
        };
        let selection = Selection::new(&cut, None);
        let mut checkpoint = Checkpoint::at_start("restore".to_owned(), &selection);
        let mut earlier = checkpoint.clone();
        earlier.object = Some("fifth".to_owned());
        earlier.logs[0].read_end = 50;
        earlier.logs[0].log_end = 48;
        earlier.damage.ranges.push(lost);
        checkpoint.follow(earlier, &selection, &|_| log_end);
        checkpoint
    }

    fn state(checkpoint: &Checkpoint) -> (Option<&str>, i64, usize) {
        let lost = checkpoint.damage.ranges.len();
        (
            checkpoint.object.as_deref(),
            checkpoint.logs[0].read_end,
            lost,
        )
    }

    #[test]
    fn after_a_kill_the_download_goes_on_behind_the_checkpoint() {
        assert_eq!(state(&resumed(48)), (Some("fifth"), 50, 1));
        assert_eq!(state(&resumed(70)), (Some("fifth"), 50, 1));
    }

    #[test]
    fn after_a_power_failure_the_download_goes_on_where_the_log_ends() {
        assert_eq!(state(&resumed(40)), (None, 40, 1));
        assert_eq!(state(&resumed(15)), (None, 15, 0));
        assert_eq!(state(&resumed(0)), (None, 10, 0));
    }

    #[tokio::test]
    async fn a_late_broker_starts_unless_it_has_loaded_what_the_restore_has_left_out() {
        let backup = TestBackup::new();
        let mut log = empty_log("t", topic_id(1));
        let first = backup.append(&mut log, batch(0..10)).await;
        let second = backup.append(&mut log, batch(10..20)).await;
        let mut cut = testkit::cut(1, &[&log]);
        let mut checkpoint = Checkpoint::at_start(String::new(), &Selection::new(&cut, None));
        checkpoint.logs[0].read_end = 10;

        let dir = TempDir::new();
        let file = CheckpointFile::in_dir(dir.path());
        let option = ("log.dirs".to_owned(), dir.path().display().to_string());
        let (config, _) = BrokerConfig::from_properties(&[option]).unwrap();
        let restore = Restore {
            cut: cut.name().to_string(),
            epoch: LeaderEpoch(1),
            metadata_offset: 0,
            is_rehearsal: false,
            outage_ms: 0..1,
        };
        let start = || check_late_start(&backup.archive, &restore, &config);

        cut.lost_objects = vec![first];
        backup.archive.write_cut(&cut).await.unwrap();
        start().await.unwrap();
        file.write(&checkpoint).await.unwrap();
        assert!(matches!(start().await, Err(Fault::LoadedLostObject(_))));
        assert_eq!(file.read().await.as_ref(), Some(&checkpoint));

        cut.lost_objects = vec![second];
        backup.archive.write_cut(&cut).await.unwrap();
        start().await.unwrap();
        assert_eq!(file.read().await, None);

        // The cut has expired.
        file.write(&checkpoint).await.unwrap();
        backup.lose(&restore.cut);
        start().await.unwrap();
        assert_eq!(file.read().await, None);
    }
}
