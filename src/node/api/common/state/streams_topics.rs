//! The internal topics of streams groups that are being created, and those whose creation has failed.
//!
//! Every member reports missing topics with each heartbeat. Only one request for a topic is under
//! way, and after a failure the members get its reason for a while instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use barnabas_protocol::messages::streams::TopicInfo;

/// The most topics that are being created, and the most failures that are remembered.
const TOPICS_MAX: usize = 1000;
/// The most characters of the reason of a failure, which may quote an option of the client.
const REASON_CHARS_MAX: usize = 1000;

#[derive(Default)]
pub struct StreamsTopics(Mutex<Creations>);

#[derive(Default)]
struct Creations {
    pending: BTreeSet<Arc<str>>,
    /// The reason of each failure, and the time of the next attempt.
    failed: BTreeMap<Arc<str>, (String, Instant)>,
}

/// What a heartbeat has to do about its missing topics.
#[derive(Debug, Default, PartialEq)]
pub struct Claim {
    /// The topics that the caller must create, and then pass to [`StreamsTopics::finish`].
    pub topics: Vec<TopicInfo>,
    /// The topics whose last creation has failed, each as `name (reason)`.
    pub failures: Vec<String>,
}

impl StreamsTopics {
    /// Marks the `missing` topics as being created and returns them, except those that another
    /// heartbeat is creating or whose creation has failed recently.
    pub fn claim(&self, missing: &[TopicInfo], now: Instant) -> Claim {
        let mut creations = self.0.lock();
        let mut claim = Claim::default();
        creations.failed.retain(|_, (_, until)| now < *until);
        for topic in missing {
            if let Some((reason, _)) = creations.failed.get(&topic.name) {
                claim.failures.push(format!("{} ({reason})", topic.name));
            } else if creations.pending.len() < TOPICS_MAX
                && creations.pending.insert(topic.name.clone())
            {
                claim.topics.push(topic.clone());
            }
        }
        claim
    }

    /// Ends the creation of a topic. After a failure it is not claimed before `retry_at`.
    pub fn finish(&self, topic: &Arc<str>, failure: Option<&str>, retry_at: Instant) {
        let mut creations = self.0.lock();
        creations.pending.remove(topic);
        if let Some(reason) = failure.filter(|_| creations.failed.len() < TOPICS_MAX) {
            let reason = reason.chars().take(REASON_CHARS_MAX).collect();
            creations.failed.insert(topic.clone(), (reason, retry_at));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use barnabas_os::clock;

    fn topics(count: usize) -> Vec<TopicInfo> {
        let topics = (0..count).map(|number| TopicInfo {
            name: format!("t{number}").into(),
            ..TopicInfo::default()
        });
        topics.collect()
    }

    #[test]
    fn a_topic_is_claimed_once_and_after_a_failure_only_later() {
        let state = StreamsTopics::default();
        let now = clock::now();
        let missing = topics(1);
        assert_eq!(state.claim(&missing, now).topics, missing);
        assert_eq!(state.claim(&missing, now), Claim::default());
        let later = now + Duration::from_secs(10);
        state.finish(&missing[0].name, Some("no brokers"), later);
        let claim = state.claim(&missing, now);
        assert_eq!(claim.topics, []);
        assert_eq!(claim.failures, ["t0 (no brokers)"]);
        assert_eq!(state.claim(&missing, later).topics, missing);
    }

    #[test]
    fn pending_and_failed_topics_are_limited() {
        let state = StreamsTopics::default();
        let now = clock::now();
        let missing = topics(3 * TOPICS_MAX);
        for _ in 0..2 {
            let claimed = state.claim(&missing, now).topics;
            assert_eq!(claimed.len(), TOPICS_MAX);
            for topic in claimed {
                state.finish(&topic.name, Some("no"), now + Duration::from_secs(1));
            }
        }
        assert_eq!(state.0.lock().failed.len(), TOPICS_MAX);
    }
}
