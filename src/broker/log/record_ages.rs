//! How much the jumps of the clock have added to the age of records. A test can ask `barnabas dev`
//! for such a jump, to make stored data older without waiting (see `os::clock_jumps`).
//!
//! A jump only ages the records that were stored before it. Their timestamps do not show which
//! these are, because clients choose them. So each leader notes the leader epoch and the offset at
//! which its records after each jump begin.
//!
//! All nodes of the process share these notes, which therefore outlast the restart of a node and
//! also apply to a new replica. A note includes the epoch because the last appends of a replaced
//! leader are truncated, and must not change the age of the records that get the same offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::leader_epochs::LeaderEpochs;
use super::read::LogReader;
use barnabas_base::{LeaderEpoch, TopicPartition};
use barnabas_os::clock_jumps;

/// The partitions that were appended to after a jump.
static PARTITIONS: Mutex<BTreeMap<TopicPartition, Runs>> = Mutex::new(BTreeMap::new());

/// The added ages of the records that one log had at one moment.
#[derive(Debug, Default)]
pub struct RecordAges(Option<Snapshot>);

/// What is needed to age the records below `end_offset`. It exists only after a jump of the clock.
#[derive(Debug)]
struct Snapshot {
    end_offset: i64,
    epochs: Arc<LeaderEpochs>,
    runs: Runs,
    /// The sum of all jumps.
    total_ms: i64,
}

/// The runs of a partition, in the order of their appends. A record without a run is older than all
/// jumps. The runs of a deleted topic need not be removed when a new topic gets its name, because
/// later runs take precedence.
#[derive(Clone, Debug, Default)]
struct Runs(Vec<Run>);

/// Records that one leader has appended between the same two jumps.
#[derive(Clone, Copy, Debug)]
struct Run {
    epoch: LeaderEpoch,
    first_offset: i64,
    /// The sum of the jumps before these records.
    jumps_ms: i64,
}

impl RecordAges {
    pub fn of(partition: &TopicPartition, log: &LogReader) -> Self {
        // No lock is held, so the order of these reads matters. A record gets its epoch and its run
        // before the log end passes it, and a run is noted after the jumps that it counts. So the
        // epochs and runs cover all records below `end_offset`, and `total_ms` covers all runs.
        Self((clock_jumps::total_ms() != 0).then(|| Snapshot {
            end_offset: log.log_end_offset(),
            epochs: log.epochs(),
            runs: runs_of(partition),
            total_ms: clock_jumps::total_ms(),
        }))
    }

    /// Moves the timestamp of the record at `offset` back by the jumps since its append. A valid
    /// timestamp stays valid.
    pub fn aged(&self, timestamp_ms: i64, offset: i64) -> i64 {
        let Some(known) = self.0.as_ref().filter(|it| offset < it.end_offset) else {
            return timestamp_ms;
        };
        let epoch = known.epochs.epoch_at(offset);
        let added_ms = known.total_ms - known.runs.jumps_before_ms(epoch, offset);

        // Timestamps of 0 and below mean "none" to some callers, so a positive one stays at least
        // 1.
        timestamp_ms
            .saturating_sub(added_ms)
            .max(timestamp_ms.min(1))
    }
}

impl Runs {
    /// The sum of the jumps before the record at `offset` was appended. `epoch` is `None` for a
    /// deleted record, whose leader epoch is no longer known. The run of any epoch then matches.
    fn jumps_before_ms(&self, epoch: Option<LeaderEpoch>, offset: i64) -> i64 {
        let fits = |it: &&Run| it.first_offset <= offset && epoch.is_none_or(|own| own == it.epoch);
        self.0.iter().rfind(fits).map_or(0, |it| it.jumps_ms)
    }

    /// Adds a run, unless an existing one already gives its records the same sum of jumps.
    fn add(&mut self, run: Run) {
        if self.jumps_before_ms(Some(run.epoch), run.first_offset) != run.jumps_ms {
            self.0.push(run);
        }
    }
}

fn runs_of(partition: &TopicPartition) -> Runs {
    let partitions = PARTITIONS.lock();
    partitions.get(partition).cloned().unwrap_or_default()
}

/// The sum of the jumps before a leader appended the record at `offset`.
pub(super) fn jumps_before_ms(
    partition: &TopicPartition,
    epoch: Option<LeaderEpoch>,
    offset: i64,
) -> i64 {
    let partitions = PARTITIONS.lock();
    let runs = partitions.get(partition);
    runs.map_or(0, |it| it.jumps_before_ms(epoch, offset))
}

/// Notes that the leader in `epoch` is about to append at `offset`.
#[inline]
pub(super) fn note_append(partition: &TopicPartition, epoch: LeaderEpoch, offset: i64) {
    if clock_jumps::total_ms() != 0 {
        note_append_after_jump(partition, epoch, offset);
    }
}

#[cold]
fn note_append_after_jump(partition: &TopicPartition, epoch: LeaderEpoch, first_offset: i64) {
    let mut partitions = PARTITIONS.lock();
    partitions.entry(partition.clone()).or_default().add(Run {
        epoch,
        first_offset,
        jumps_ms: clock_jumps::total_ms(),
    });
}

/// Removes the notes of all topics that `is_kept` does not accept.
pub fn retain_topics(is_kept: impl Fn(&str) -> bool) {
    PARTITIONS.lock().retain(|name, _| is_kept(&name.topic));
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    /// Records that the leader in `epoch` appends at `first_offset`, before any jump.
    fn append(epoch: i32, first_offset: i64) -> Run {
        Run {
            epoch: LeaderEpoch(epoch),
            first_offset,
            jumps_ms: 0,
        }
    }

    impl Run {
        fn after_jumps_ms(self, jumps_ms: i64) -> Self {
            Self { jumps_ms, ..self }
        }
    }

    fn runs(appends: &[Run]) -> Runs {
        let mut runs = Runs::default();
        appends.iter().for_each(|it| runs.add(*it));
        runs
    }

    /// The ages in a log that ends at 20, after jumps of 1000 ms in all.
    fn ages(epochs: &[(i32, i64)], runs: Runs) -> RecordAges {
        RecordAges(Some(Snapshot {
            end_offset: 20,
            epochs: Arc::new(LeaderEpochs::load(epochs.iter().copied())),
            runs,
            total_ms: 1000,
        }))
    }

    fn added<const N: usize>(ages: &RecordAges, offsets: [i64; N]) -> [i64; N] {
        offsets.map(|offset| NOW - ages.aged(NOW, offset))
    }

    #[test]
    fn a_record_ages_only_by_the_jumps_after_its_append() {
        let runs = runs(&[
            append(0, 5).after_jumps_ms(100),
            append(0, 6).after_jumps_ms(100),
            append(0, 8).after_jumps_ms(300),
            append(1, 9).after_jumps_ms(300),
        ]);
        assert_eq!(runs.0.len(), 3);
        let ages = ages(&[(0, 0), (1, 9)], runs);
        assert_eq!(added(&ages, [4, 5, 7, 8, 19]), [1000, 900, 900, 700, 700]);
        assert_eq!([5000, 7, -1].map(|it| ages.aged(it, 5)), [4100, 1, -1]);
    }

    #[test]
    fn a_record_after_the_snapshot_is_new() {
        assert_eq!(added(&ages(&[(0, 0)], runs(&[])), [19, 20]), [1000, 0]);
    }

    #[test]
    fn the_appends_of_a_replaced_leader_change_no_age() {
        let ages = ages(
            &[(0, 0), (1, 5)],
            runs(&[
                append(1, 9).after_jumps_ms(100),
                append(0, 5).after_jumps_ms(1000),
            ]),
        );
        assert_eq!(added(&ages, [4, 5, 9]), [1000, 1000, 900]);
    }

    #[test]
    fn the_records_of_a_new_topic_with_the_same_name_are_new() {
        let ages = ages(
            &[(0, 0)],
            runs(&[
                append(0, 5).after_jumps_ms(100),
                append(0, 9).after_jumps_ms(700),
                append(0, 0).after_jumps_ms(700),
            ]),
        );
        assert_eq!(added(&ages, [0, 6, 9]), [300; 3]);
    }

    #[test]
    fn a_deleted_record_keeps_its_age() {
        let ages = ages(
            &[(1, 15)],
            runs(&[
                append(0, 5).after_jumps_ms(100),
                append(1, 9).after_jumps_ms(300),
            ]),
        );
        assert_eq!(added(&ages, [4, 5, 9]), [1000, 900, 700]);
    }
}
