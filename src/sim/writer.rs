//! A light workload: single records with `acks=all`, which are read once, at the end.
//!
//! Unlike the idempotent `producer`, it goes on after a loss. So it also serves for faults after which
//! Kafka's design loses records, and it accepts a loss only under a condition of [`InherentLoss`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use super::client::Client;
use super::cluster::REPLICATION_FACTOR;
use super::consumer::{self, Isolation};
use super::{World, admin, producer};
use crate::os::{clock, sim};
use crate::protocol::records::batch::Batches;
use crate::protocol::records::build::BatchBuilder;
use crate::protocol::records::record::Records;

pub(super) const TOPIC: &str = "writes";
pub(super) const PARTITIONS: i32 = 3;

/// The conditions under which Apache Kafka loses acknowledged data as well. `docs/replication.md` and
/// `docs/quorum.md` name the same.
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
    acknowledged: Vec<Write>,
    excuses: Vec<Excuse>,
    /// The conditions that have cost something.
    pub(super) losses: BTreeSet<InherentLoss>,
}

#[derive(Debug)]
struct Write {
    partition: i32,
    offset: i64,
    value: Vec<u8>,
    /// From the request to its acknowledgement.
    during: Range<Duration>,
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

    fn check(&mut self, partition: i32, log: &BTreeMap<i64, Vec<u8>>, was_election_unclean: bool) {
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

pub(super) async fn create_topic(mut client: Client) {
    let create = async |client: &mut Client| {
        admin::create_topic(client, TOPIC, PARTITIONS, REPLICATION_FACTOR).await;
        client.world.image().topics.topic_id(TOPIC)
    };
    client.retry(create).await;
}

/// Writes to a partition now and then, until the cluster is repaired.
pub(super) async fn run(world: Rc<World>, partition: i32) {
    let mut client = Client::of_topic(&world, TOPIC);
    while !world.is_repaired.get() {
        if try_write(&mut client, partition).await.is_none() {
            client.forget_leader();
        }
        world.pause(3000).await;
    }
}

/// Writes records to all partitions, and waits until they are acknowledged.
pub(super) async fn write_some(world: &Rc<World>) {
    for partition in 0..PARTITIONS {
        let mut client = Client::of_topic(world, TOPIC);
        for _ in 0..=sim::below(3) {
            client
                .retry(async |client| try_write(client, partition).await)
                .await;
        }
    }
}

/// Each attempt has a value of its own, so that a repeated record cannot stand in for a lost one.
async fn try_write(client: &mut Client, partition: i32) -> Option<()> {
    let (value, sent) = (
        sim::below(usize::MAX).to_string().into_bytes(),
        sim::elapsed(),
    );
    let mut batch = BatchBuilder::new(0);
    batch.append(clock::wall_ms(), None, Some(&value), &[]);
    let request = producer::produce_request(TOPIC, partition, batch).with_acks(-1);
    let offset = producer::send(client, partition, &request).await?;
    let during = sent..sim::elapsed();
    let write = Write {
        partition,
        offset,
        value,
        during,
    };
    client.world.writes.borrow_mut().acknowledged.push(write);
    Some(())
}

/// Writes a last record and compares the partition with the acknowledgements; returns its end offset.
pub(super) async fn check_records(world: &Rc<World>, partition: i32) -> i64 {
    let mut client = Client::of_topic(world, TOPIC);
    client
        .retry(async |client| try_write(client, partition).await)
        .await;
    let fetch = async |client: &mut Client, offset| {
        consumer::fetch(client, partition, offset, Isolation::ReadUncommitted).await
    };
    let (mut log, mut end) = (BTreeMap::new(), 0);
    let last = world.writes.borrow().acknowledged.last().unwrap().offset;
    while end <= last {
        let response = client.retry(async |client| fetch(client, end).await).await;
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.unwrap();
            let records = Records::decompress(&batch, u64::MAX).unwrap();
            let value = records.iter().next().unwrap().unwrap().value.unwrap();
            log.insert(batch.header.base_offset, value.to_vec());
            end = batch.header.next_offset();
        }
    }
    let was_unclean = world
        .metadata
        .borrow()
        .unclean_elections
        .contains(&partition);
    world
        .writes
        .borrow_mut()
        .check(partition, &log, was_unclean);
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loses a record of second 5, while an unclean election excuses those of these seconds.
    fn lose_record(excused: Range<u64>, was_election_unclean: bool) -> Writes {
        let secs =
            |range: Range<u64>| Duration::from_secs(range.start)..Duration::from_secs(range.end);
        let (condition, partition) = (InherentLoss::UncleanElection, 0);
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
