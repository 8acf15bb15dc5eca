//! Reads and corrects a session from outside of its requests, for injected faults.

use std::collections::HashSet;

use kafka_protocol::messages::FetchRequest;

use super::requested::{self, RequestedKey, RequestedPartition, TopicKey};
use super::{FetchSessionCache, INITIAL_EPOCH};
use barnabas_base::TopicId;

impl FetchSessionCache {
    /// All partitions of a session, including the parked ones.
    pub fn partitions(&self, id: i32) -> Vec<RequestedPartition> {
        let Some(session) = self.find(id) else {
            return Vec::new();
        };
        let session = session.lock();
        let all = session.partitions.values().chain(session.parked.values());
        all.map(|it| it.requested.clone()).collect()
    }

    /// The partitions that a request reads without listing them.
    pub fn implied_partitions(&self, request: &FetchRequest) -> Vec<RequestedPartition> {
        let session = self.find(request.session_id);
        let Some(session) = session.filter(|_| request.session_epoch > INITIAL_EPOCH) else {
            return Vec::new();
        };
        let by_id = session.lock().uses_topic_ids;
        let mut named: HashSet<_> = requested::forgotten_partitions(request, by_id).collect();
        for topic in &request.topics {
            let key = if by_id {
                TopicKey::Id(TopicId(topic.topic_id.into()))
            } else {
                TopicKey::Name(topic.topic.as_str().into())
            };
            named.extend(topic.partitions.iter().map(|it| RequestedKey {
                topic: key.clone(),
                index: it.partition,
            }));
        }
        let mut partitions = self.partitions(request.session_id);
        partitions.retain(|it| !named.contains(&it.key));
        partitions
    }

    /// Makes the next response contain these partitions, whose offsets the client did not get.
    pub fn mark_unsent(&self, id: i32, keys: impl IntoIterator<Item = RequestedKey>) {
        let Some(session) = self.find(id) else {
            return;
        };
        let session = &mut *session.lock();
        for key in keys {
            let Some(rank) = session.ranks.get(&key) else {
                continue;
            };
            session.partitions.extend(session.parked.take(*rank));
            if let Some(cached) = session.partitions.get_mut(rank) {
                // With -1, `must_send` finds that the high watermark has changed.
                cached.high_watermark = -1;
            }
        }
    }
}
