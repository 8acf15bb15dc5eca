//! The fetch session with one broker of the source (KIP-227). In it, a request names only the
//! partitions that have changed, so idle ones cost neither side anything.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use crate::copies::Key;
use crate::progress::Attempt;
use barnabas_base::TopicId;
use barnabas_client::names::topic_name;

const READ_COMMITTED: i8 = 1;

/// What a partition fetches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) name: Arc<str>,
    pub(crate) source_id: TopicId,
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) attempt: Attempt,
}

#[derive(Default)]
pub(crate) struct Session {
    /// 0 while there is no session.
    id: i32,
    /// 0 for a request that names all partitions.
    epoch: i32,
    /// The partitions as of the last request.
    pub(crate) partitions: BTreeMap<Key, Wanted>,
    bytes_max: i32,
    /// Counts the requests that name all partitions.
    full_requests: usize,
}

impl Session {
    /// Whether the request can name its topics by id, so that one which was created again is refused.
    pub(crate) fn has_topic_ids(&self) -> bool {
        self.partitions
            .values()
            .all(|it| it.source_id != TopicId::ZERO)
    }

    pub(crate) fn request(
        &mut self,
        wanted: BTreeMap<Key, Wanted>,
        bytes_max: i32,
    ) -> FetchRequest {
        let had_topic_ids = self.has_topic_ids();
        let former = std::mem::replace(&mut self.partitions, wanted);
        let former_bytes_max = std::mem::replace(&mut self.bytes_max, bytes_max);
        // A broker omits what it has told the session, but a new attempt needs the high watermark.
        let has_new_attempt = former.iter().any(|(key, before)| {
            let wanted = self.partitions.get(key);
            wanted.is_some_and(|it| it.attempt != before.attempt)
        });
        if had_topic_ids != self.has_topic_ids() || former_bytes_max != bytes_max || has_new_attempt
        {
            self.restart();
        }
        let is_full = self.epoch == 0;
        let partitions = self.partitions.iter();
        let mut named =
            Vec::from_iter(partitions.filter(|it| is_full || former.get(it.0) != Some(it.1)));
        if is_full && !named.is_empty() {
            // The first partitions fill the response. Within a session, the broker rotates them.
            let first = self.full_requests % named.len();
            named.rotate_left(first);
            self.full_requests += 1;
        }
        let topics = named.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
            let partitions = of_topic.iter().map(|((_, index), it)| {
                FetchPartition::default()
                    .with_partition(*index)
                    .with_current_leader_epoch(it.leader_epoch)
                    .with_fetch_offset(it.offset)
                    .with_partition_max_bytes(bytes_max)
            });
            FetchTopic::default()
                .with_topic(topic_name(&of_topic[0].1.name))
                .with_topic_id(of_topic[0].1.source_id.into())
                .with_partitions(partitions.collect())
        });
        let gone = former
            .iter()
            .filter(|it| !is_full && !self.partitions.contains_key(it.0));
        let forgotten = gone.map(|((_, index), it)| {
            ForgottenTopic::default()
                .with_topic(topic_name(&it.name))
                .with_topic_id(it.source_id.into())
                .with_partitions(vec![*index])
        });
        FetchRequest::default()
            .with_isolation_level(READ_COMMITTED)
            .with_min_bytes(1)
            .with_max_bytes(bytes_max)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect())
    }

    /// Takes the session id of a successful response. A broker that has no room for a session sends 0.
    pub(crate) fn responded(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == 0 {
            0
        } else {
            self.epoch.checked_add(1).unwrap_or(1)
        };
    }

    /// Makes the next request replace the session.
    pub(crate) fn restart(&mut self) {
        self.epoch = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;
    use std::sync::LazyLock;

    static ATTEMPT: LazyLock<Attempt> = LazyLock::new(Attempt::next);

    fn wanted(offsets: &[(i32, i64)]) -> BTreeMap<Key, Wanted> {
        let id = TopicId(Uuid::ONE);
        let entry = |&(index, offset): &(i32, i64)| {
            let wanted = Wanted {
                name: "t".into(),
                source_id: id,
                offset,
                leader_epoch: 0,
                attempt: *ATTEMPT,
            };
            ((id, index), wanted)
        };
        offsets.iter().map(entry).collect()
    }

    fn named(request: &FetchRequest) -> Vec<i32> {
        let partitions = request.topics.iter().flat_map(|it| &it.partitions);
        partitions.map(|it| it.partition).collect()
    }

    #[test]
    fn a_session_names_only_what_has_changed() {
        let mut session = Session::default();
        session.request(wanted(&[(0, 0), (1, 0), (2, 0)]), 100);
        session.responded(7);
        let request = session.request(wanted(&[(0, 0), (1, 5), (3, 0)]), 100);
        assert_eq!([request.session_id, request.session_epoch], [7, 1]);
        assert_eq!(named(&request), [1, 3]);
        assert_eq!(request.forgotten_topics_data[0].partitions, [2]);
    }

    #[test]
    fn a_partition_that_begins_again_within_a_session_replaces_the_session() {
        let mut session = Session::default();
        let mut partitions = wanted(&[(0, 0)]);
        session.request(partitions.clone(), 100);
        session.responded(7);
        for it in partitions.values_mut() {
            it.attempt = Attempt::next();
        }
        assert_eq!(session.request(partitions, 100).session_epoch, 0);
    }

    #[test]
    fn without_a_session_each_partition_comes_first_in_turn() {
        let mut session = Session::default();
        for order in [[0, 1], [1, 0], [0, 1]] {
            assert_eq!(
                named(&session.request(wanted(&[(0, 0), (1, 0)]), 100)),
                order
            );
            session.responded(0);
        }
    }
}
