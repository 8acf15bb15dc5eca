//! The committed metadata of a run. The first node that applies a batch commits it for all: a
//! majority of the voters must have stored it, and no node may ever apply anything else at its offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use super::availability::{Availability, Commit};
use super::cluster::Cluster;
use super::stored::has_metadata;
use super::write_history;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::LeaderRecovery;
use barnabas_os::sim;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::control::{ControlRecord, Voter};
use barnabas_protocol::records::record::Records;
use barnabas_quorum::inspection::AppliedMetadata;

#[derive(Default)]
pub(super) struct MetadataHistory {
    /// The batches by their end offsets.
    batches: BTreeMap<i64, CommittedBatch>,
    /// The end of what each host has applied last.
    applied_offsets: BTreeMap<i32, i64>,
    /// The voters in the newest record of them, from kraft.version 1 on.
    recorded_voters: Option<Vec<Voter>>,
    /// The leader of the quorum that has committed last.
    pub(super) controller: i32,
    /// The partitions of the `writer` that have had a leader from outside their ISR and ELR.
    pub(super) unclean_elections: BTreeSet<i32>,
    pub(super) availability: Availability,
}

struct CommittedBatch {
    bytes: Vec<u8>,
    /// The metadata up to the end of this batch.
    image: Rc<MetadataImage>,
    time: Duration,
}

impl MetadataHistory {
    pub(super) fn end_offset(&self) -> i64 {
        self.batches.last_key_value().map_or(0, |(end, _)| *end)
    }

    pub(super) fn image(&self) -> Rc<MetadataImage> {
        let last = self.batches.values().next_back();
        last.map(|batch| batch.image.clone()).unwrap_or_default()
    }

    /// The time at which an offset was committed.
    pub(super) fn time_of(&self, offset: i64) -> Duration {
        self.batches.range(offset + 1..).next().unwrap().1.time
    }

    pub(super) fn applied_offset(&self, node: i32) -> i64 {
        self.applied_offsets.get(&node).copied().unwrap_or(0)
    }

    pub(super) fn voter_ids(&self, cluster: &Cluster) -> Vec<i32> {
        match &self.recorded_voters {
            Some(voters) => voters.iter().map(|voter| voter.id).collect(),
            None => cluster.voters(),
        }
    }

    pub(super) fn recorded_voter(&self, id: i32) -> Option<&Voter> {
        self.recorded_voters.as_ref()?.iter().find(|it| it.id == id)
    }

    /// Takes over the voters of a batch, which already count for its own commit.
    fn saw_voters(&mut self, cluster: &Cluster, batch: &Batch<'_>) {
        for record in control_records(batch) {
            if let ControlRecord::Voters(voters) = record {
                let before = BTreeSet::from_iter(self.voter_ids(cluster));
                let after = voters.iter().map(|voter| voter.id).collect();
                assert!(
                    before.symmetric_difference(&after).count() <= 1,
                    "unsafe change: the voters {before:?} become {after:?} in one step"
                );
                self.recorded_voters = Some(voters);
            }
        }
    }

    /// Checks a batch or a snapshot that a node has just applied.
    pub(super) fn saw_applied(
        &mut self,
        cluster: &Cluster,
        node: i32,
        applied: &AppliedMetadata<'_>,
    ) {
        let end = applied.end_offset;
        self.applied_offsets.insert(node, end);
        let known = self.batches.get(&end);
        let agrees = match applied.batch {
            Some(batch) if batch.header.base_offset == self.end_offset() => {
                self.saw_voters(cluster, batch);
                check_majority(cluster, self.voter_ids(cluster), node, batch);
                return self.commit(cluster, batch, applied.image);
            }
            Some(batch) => known.is_some_and(|known| known.bytes == batch.bytes()),
            None => end == 0 || known.is_some_and(|known| *known.image == *applied.image),
        };
        assert!(
            agrees,
            "lost metadata: what node {node} applies up to offset {end} differs from what was committed"
        );
    }

    /// Forgets the last batches if the present disk of no voter has them; returns whether there are any.
    pub(super) fn forget_what_no_voter_has(&mut self, cluster: &Cluster) -> bool {
        let voters = cluster.voters().into_iter();
        let dirs: Vec<_> = voters.map(|id| cluster.node(id).metadata_dir()).collect();
        let end = self.end_offset();
        while let Some(last) = self.batches.last_entry() {
            let batch = Batch::parse(&last.get().bytes).unwrap();
            if dirs.iter().any(|dir| has_metadata(dir, &batch)) {
                break;
            }
            last.remove();
        }
        self.end_offset() < end
    }

    fn commit(&mut self, cluster: &Cluster, batch: &Batch<'_>, image: &MetadataImage) {
        if let Some(leader) = elected_leader(batch) {
            self.controller = leader;
            self.availability.saw_election(leader);
        }
        let before = self.image();
        self.unclean_elections
            .extend(unclean_elections(&before, image));
        let commit = Commit {
            before: &before,
            after: image,
            time_of: &|offset| self.time_of(offset),
        };
        self.availability.check_brokers(cluster, &commit);
        let committed = CommittedBatch {
            bytes: batch.bytes().to_vec(),
            image: Rc::new(image.clone()),
            time: sim::elapsed(),
        };
        self.batches.insert(batch.header.next_offset(), committed);
    }
}

/// A former disk counts, because a voter may lose its disk while its acknowledgement is on the way.
fn check_majority(cluster: &Cluster, voters: Vec<i32>, node: i32, batch: &Batch<'_>) {
    let has_batch = |dir: &PathBuf| has_metadata(dir, batch);
    let majority = voters.len() / 2 + 1;
    let holders = voters.into_iter().filter(|id| {
        let voter = cluster.node(*id);
        has_batch(&voter.metadata_dir())
            || voter.former_metadata_dirs.borrow().iter().any(has_batch)
    });
    let holders: Vec<_> = holders.take(majority).collect();
    assert!(
        holders.len() == majority,
        "committed by a minority: node {node} applies offset {}, which only {holders:?} have stored",
        batch.header.base_offset
    );
}

fn control_records(batch: &Batch<'_>) -> Vec<ControlRecord> {
    if !batch.header.is_control() {
        return Vec::new();
    }
    let records = Records::decompress(batch, u64::MAX).unwrap();
    let records = records.iter().map(Result::unwrap);
    let read = records.map(|it| ControlRecord::read(it.key.unwrap(), it.value.unwrap()).unwrap());
    read.collect()
}

fn elected_leader(batch: &Batch<'_>) -> Option<i32> {
    let ControlRecord::LeaderChange(change) = control_records(batch).into_iter().next()? else {
        return None;
    };
    Some(change.leader_id)
}

fn unclean_elections(before: &MetadataImage, after: &MetadataImage) -> Vec<i32> {
    let topics = [before, after].map(|image| image.topics.topic_by_name(write_history::TOPIC));
    let [Some(before), Some(after)] = topics else {
        return Vec::new();
    };
    let unclean = after.partitions.iter().filter(|(index, partition)| {
        let was_recovered = before.partitions[index].recovery != LeaderRecovery::Recovering;
        was_recovered && partition.recovery == LeaderRecovery::Recovering
    });
    unclean.map(|(index, _)| *index).collect()
}
