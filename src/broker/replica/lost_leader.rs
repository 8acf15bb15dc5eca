//! Remembers that a leader has just closed the connection of a fetcher, as it does when it is
//! killed.
//!
//! Its clients notice that at the same time and ask for metadata, some milliseconds before the
//! controller has elected new leaders. librdkafka would ask again only a second later, so Metadata
//! waits for the election. This is a hint and no proof: it fences no broker.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;

/// The longest wait for the election. If the controller can prove that the leader's process has
/// ended, the election takes less than this, even if that process was the active controller.
const ELECTION_WAIT_MAX: Duration = Duration::from_millis(250);
/// The minimum time between two waits. Connections that break again and again must not delay
/// clients all the time.
const INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The leader that has most recently closed a connection. Further ones within [`INTERVAL_MIN`] are
/// ignored.
#[derive(Debug, Default)]
pub struct LostLeader(Mutex<Option<ExpectedFencing>>);

/// A broker process that the controller will probably fence, and until when Metadata waits for
/// that.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedFencing {
    broker: NodeId,
    broker_epoch: i64,
    pub deadline: Instant,
}

impl LostLeader {
    /// Records that a leader has closed a connection, unless one was recorded recently.
    pub(super) fn record(&self, broker: NodeId, broker_epoch: i64, now: Instant) {
        let mut last = self.0.lock();
        if last.is_none_or(|it| it.deadline + INTERVAL_MIN <= now) {
            *last = Some(ExpectedFencing {
                broker,
                broker_epoch,
                deadline: now + ELECTION_WAIT_MAX,
            });
        }
    }

    pub fn expected_fencing(&self, now: Instant) -> Option<ExpectedFencing> {
        self.0.lock().filter(|it| now < it.deadline)
    }
}

impl ExpectedFencing {
    /// Whether the process that was lost leads nothing in this image.
    pub fn is_in(&self, image: &MetadataImage) -> bool {
        image
            .brokers
            .registration(self.broker)
            .is_none_or(|it| it.epoch != self.broker_epoch || !it.is_active())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    #[test]
    fn connections_that_keep_breaking_delay_clients_a_twentieth_of_the_time() {
        let lost = LostLeader::default();
        let start = clock::now();
        let delayed = (0..10_000).filter(|millis| {
            let now = start + Duration::from_millis(*millis);
            lost.record(NodeId(2), 7, now);
            lost.expected_fencing(now).is_some()
        });
        assert_eq!(delayed.count(), 500);
    }
}
