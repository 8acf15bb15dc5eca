//! Checks that faults cost no more availability than Kafka's timeouts allow: a broker that runs keeps
//! its registration and its session, and the quorum elects no leader without a cause.

use std::time::Duration;

use super::cluster::Cluster;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::sim;

/// The longest time from sending a heartbeat to getting its response on healthy links.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(100);

/// What the present faults can explain.
pub(super) struct Availability {
    /// The brokers whose heartbeats may not arrive, and since when.
    silenced: (Vec<i32>, Duration),
    elections_left: usize,
    last_election: Duration,
    pub(super) elections: usize,
}

/// The change of the metadata by one batch.
pub(super) struct Commit<'a> {
    pub(super) before: &'a MetadataImage,
    pub(super) after: &'a MetadataImage,
    /// The time at which an earlier offset was committed.
    pub(super) time_of: &'a dyn Fn(i64) -> Duration,
}

impl Default for Availability {
    fn default() -> Self {
        Self {
            silenced: Default::default(),
            elections_left: usize::MAX,
            last_election: Duration::ZERO,
            elections: 0,
        }
    }
}

impl Availability {
    /// From now on, only the sessions of these brokers may expire, and only so many elections follow.
    pub(super) fn tolerate(&mut self, silenced: &[i32], elections: usize) {
        self.silenced = (silenced.to_vec(), sim::elapsed());
        self.elections_left = elections;
    }

    pub(super) fn saw_election(&mut self, leader: i32) {
        assert!(
            self.elections_left > 0,
            "needless election: node {leader} is the new controller"
        );
        self.elections_left -= 1;
        self.elections += 1;
        self.last_election = sim::elapsed();
    }

    /// Checks the brokers that a batch fences or replaces.
    pub(super) fn check_brokers(&self, cluster: &Cluster, commit: &Commit<'_>) {
        for before in commit
            .before
            .brokers
            .sorted()
            .into_iter()
            .filter(|it| !it.fenced)
        {
            let after = commit.after.brokers.registration(before.id).unwrap();
            let id = before.id.0;
            let is_replaced = after.epoch != before.epoch;
            let node = cluster.node(id);
            // Only the process that has registered gets unfenced, and the epoch is the offset of that.
            if !(after.fenced || is_replaced)
                || !node.is_healthy_since((commit.time_of)(before.epoch))
            {
                continue;
            }
            assert!(
                !is_replaced,
                "healthy broker replaced: another process is now broker {id}"
            );
            let (silenced, since) = &self.silenced;
            assert!(
                silenced.contains(&id),
                "healthy broker fenced: no fault has silenced broker {id} for a session timeout"
            );
            if node.host.does_metadata_hang.get() {
                // A broker whose metadata disk hangs asks to be fenced, without waiting for its
                // session to end.
                continue;
            }
            let duration = |ms: i32| Duration::from_millis(ms.try_into().unwrap());
            let interval = duration(node.config.broker_heartbeat_interval_ms);
            // A new controller grants a full session.
            let renewed = since
                .saturating_sub(interval + ROUND_TRIP_MAX)
                .max(self.last_election);
            let silence = sim::elapsed() - renewed;
            assert!(
                silence >= duration(node.config.broker_session_timeout_ms),
                "healthy broker fenced: the session of broker {id} has ended after at most {silence:?}"
            );
        }
    }
}
