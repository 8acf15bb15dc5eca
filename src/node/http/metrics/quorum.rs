//! The metrics of the quorum, which every node has, and those of controllers.

use std::time::Instant;

use super::exposition::{Exposition, Sample};
use super::recent::Readings;
use super::table::Metric;
use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_os::clock;
use barnabas_quorum::{LeaderContact, QuorumCounts, QuorumPosition, QuorumView};

pub(super) fn collect_quorum(
    out: &mut Exposition,
    (quorum, position): (&QuorumView, QuorumPosition),
    readings: &mut Readings<QuorumCounts>,
    now: Instant,
) {
    let leadership = position.leadership;
    let id = |node: Option<NodeId>| node.map_or(-1, |id| id.0);
    // A voter keeps its last leader until another one is elected, which needs a majority.
    let (state, leader) = match (quorum.leader_contact(), position.state) {
        (LeaderContact::Current, state) => (state, leadership.leader),
        (_, "follower") => ("unattached", None),
        (_, state) => (state, None),
    };
    out.add(Metric::QuorumState, &[&state.into()], 1);
    out.set(Metric::QuorumLeader, id(leader));
    out.set(Metric::QuorumVote, id(position.vote));
    out.set(Metric::QuorumEpoch, leadership.epoch.0);
    out.set(
        Metric::QuorumHighWatermark,
        *quorum.high_watermark().borrow(),
    );
    out.set(Metric::QuorumLogEnd, position.log_end_offset);

    let counts = quorum.counts();
    out.set(Metric::QuorumRequests, counts.requests);
    out.set(Metric::QuorumResponses, counts.responses);
    out.set(Metric::QuorumBytesOut, counts.request_bytes);
    out.set(Metric::QuorumBytesIn, counts.response_bytes);
    let (earlier, period) = readings.add(now, counts);
    let rate = |records: u64| records.value() / period.value();
    out.set(
        Metric::QuorumAppendRate,
        rate(counts.appended_records - earlier.appended_records),
    );
    out.set(
        Metric::QuorumFetchRate,
        rate(counts.fetched_records - earlier.fetched_records),
    );
    let commits = (counts.commits - earlier.commits).max(1);
    let commit_ms = (counts.commit_time - earlier.commit_time).value() * 1000.0;
    out.set(Metric::QuorumCommitTime, commit_ms / commits.value());
}

/// Reports the lag of each voter and whether it fetches. Only the active controller has these.
pub(super) fn collect_voters(out: &mut Exposition, quorum: &QuorumView, config: &BrokerConfig) {
    let voters = quorum.describe().map(|it| it.voters).unwrap_or_default();
    let end = voters.iter().map(|it| it.log_end_offset).max().unwrap_or(0);
    let recently = clock::wall_ms() - i64::from(config.controller_quorum_fetch_timeout_ms);
    for voter in voters {
        let samples = [
            (
                Metric::VoterLag,
                (end - voter.log_end_offset.max(0)).value(),
            ),
            (
                Metric::IsVoterResponding,
                (voter.last_fetch_ms >= recently).value(),
            ),
        ];
        out.add_all(&[&voter.id.0.into()], &samples);
    }
}

/// Standby controllers report the same as the active one, as in Kafka.
pub(super) fn collect_controller(out: &mut Exposition, quorum: &QuorumView, is_active: bool) {
    out.set(Metric::IsActiveController, is_active);
    let image = quorum.image().borrow().image.clone();
    let brokers = image.brokers.sorted().len();
    let alive = image.alive_brokers().count();
    out.set(Metric::ActiveBrokers, alive);
    out.set(Metric::FencedBrokers, brokers - alive);
    out.set(Metric::AllTopics, image.topics.iter().count());
    let partitions = || image.topics.iter().flat_map(|it| it.partitions.values());
    out.set(Metric::AllPartitions, partitions().count());
    out.set(
        Metric::OfflinePartitions,
        partitions().filter(|it| !it.has_leader()).count(),
    );
    let moved = partitions().filter(|it| !it.has_preferred_leader());
    out.set(Metric::WithoutPreferredLeader, moved.count());
    let counts = quorum.counts();
    out.set(Metric::UncleanElections, counts.unclean_elections);
    out.set(Metric::LeaderChanges, counts.leader_changes);
    out.set(Metric::IsrChanges, counts.isr_changes);
}
