//! The acknowledged records of the `writer`, and the losses that Kafka's design allows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use barnabas_os::sim;

pub(super) const TOPIC: &str = "writes";
pub(super) const PARTITIONS: i32 = 3;

/// The conditions under which Apache Kafka loses acknowledged data as well. `docs/operate/failures.md` and
/// `docs/operate/recovery.md` name the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum InherentLoss {
    /// All eligible replicas have crashed, and the last leader has lost records in its crash.
    LastLeaderLostRecords,
    /// An operator has allowed the election of a replica that is not in sync.
    UncleanElection,
    /// Every voter that had stored a change of the metadata has an empty disk or an older copy. With
    /// the change, the cluster forgets which replicas were in sync.
    MetadataOnlyOnLostDisks,
}

/// The acknowledged records, and those of them that may be lost.
#[derive(Default)]
pub(super) struct Writes {
    pub(super) acknowledged: Vec<Write>,
    excuses: Vec<Excuse>,
    /// The conditions that have cost something.
    pub(super) losses: BTreeSet<InherentLoss>,
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) value: Vec<u8>,
    /// From the request to its acknowledgement.
    pub(super) during: Range<Duration>,
}

struct Excuse {
    condition: InherentLoss,
    partition: i32,
    /// The time in which the records were written that may be lost.
    during: Range<Duration>,
}

impl Writes {
    pub(super) fn len(&self) -> usize {
        self.acknowledged.len()
    }

    /// Accepts the loss of the records that were written to a partition from `since` until now.
    pub(super) fn excuse(&mut self, condition: InherentLoss, partition: i32, since: Duration) {
        let during = since..sim::elapsed();
        self.excuses.push(Excuse {
            condition,
            partition,
            during,
        });
    }

    pub(super) fn may_lose_records(&self, partition: i32) -> bool {
        self.excuses.iter().any(|it| it.partition == partition)
    }

    pub(super) fn check(
        &mut self,
        partition: i32,
        log: &BTreeMap<i64, Vec<u8>>,
        was_election_unclean: bool,
    ) {
        let writes = self
            .acknowledged
            .iter()
            .filter(|it| it.partition == partition);
        for lost in writes.filter(|it| log.get(&it.offset) != Some(&it.value)) {
            let excuse = self.excuses.iter().find(|it| {
                // A leader from the ISR or the ELR has every record, unless the metadata is outdated.
                (was_election_unclean || it.condition == InherentLoss::MetadataOnlyOnLostDisks)
                    && it.partition == partition
                    && it.during.start <= lost.during.end
                    && lost.during.start <= it.during.end
            });
            let Some(excuse) = excuse else {
                let Write { offset, during, .. } = lost;
                panic!(
                    "lost record: offset {offset} of {TOPIC}-{partition}, written at {during:?}"
                );
            };
            self.losses.insert(excuse.condition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loses a record of second 5, while an unclean election excuses those of these seconds.
    fn lose_record(excused: Range<u64>, was_election_unclean: bool) -> Writes {
        let secs =
            |range: Range<u64>| Duration::from_secs(range.start)..Duration::from_secs(range.end);
        let condition = InherentLoss::UncleanElection;
        let partition = 0;
        let mut writes = Writes::default();
        writes.acknowledged.push(Write {
            partition,
            offset: 0,
            value: vec![1],
            during: secs(5..6),
        });
        writes.excuses.push(Excuse {
            condition,
            partition,
            during: secs(excused),
        });
        writes.check(partition, &[(0, vec![2])].into(), was_election_unclean);
        writes
    }

    #[test]
    fn an_inherent_loss_is_named() {
        let losses = lose_record(4..8, true).losses;
        assert_eq!(losses, [InherentLoss::UncleanElection].into());
    }

    #[test]
    #[should_panic(expected = "lost record")]
    fn an_unclean_election_does_not_excuse_what_its_leader_had() {
        lose_record(7..8, true);
    }

    #[test]
    #[should_panic(expected = "lost record")]
    fn a_clean_election_excuses_nothing() {
        lose_record(4..8, false);
    }
}
