//! An excerpt is a few records of `_schemas` that the leader sends to another broker. It lets that
//! broker serve one schema without the leader, or stop serving one that was deleted. A broker keeps
//! excerpts up to a memory limit.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::subjects::record::{Key, Record};
use crate::subjects::state::{State, Version};
use barnabas_base::{TopicId, Uuid};
use barnabas_schemas::json::Json;

/// The largest size of an excerpt, which is enough for the largest schema with several references.
const BYTES_MAX: usize = 4 << 20;
/// The most bytes for the records of other subjects with the same id. They are included because
/// other users may have access to the schema through those subjects.
const OTHER_USES_BYTES_MAX: usize = 64 << 10;
/// The memory of a kept excerpt besides its records.
const OVERHEAD_BYTES: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Excerpt {
    topic: TopicId,
    /// The records were in force when the topic was committed up to this offset.
    end_offset: i64,
    /// `None` for a deletion.
    id: Option<i32>,
    records: Vec<Record>,
}

impl Excerpt {
    pub(crate) fn of_deletion((topic, end_offset): (TopicId, i64), records: Vec<Record>) -> Self {
        Self {
            topic,
            end_offset,
            id: None,
            records,
        }
    }

    /// A version with all that it refers to. `None` if that is too much, or if another registry has
    /// given one of the ids to two schemas.
    pub(crate) fn of_version(
        (topic, end_offset): (TopicId, i64),
        state: &State,
        (subject, number): (&str, i32),
    ) -> Option<Self> {
        let is_schema_of_id = |it: &Version| {
            state
                .ids
                .get(&it.id)
                .is_some_and(|known| Arc::ptr_eq(&known.content, &it.content))
        };
        let id = state.version(subject, number)?.id;
        let config = state.config(Some(subject)).map(|it| Json::from(it.clone()));
        let config = config.map(|it| Key::Config(Some(subject.to_owned())).with_value(&it));
        let mut records = Vec::from_iter(config);
        let mut bytes = 0;
        let mut open = vec![(subject, number)];
        let mut visited = HashSet::from([(subject, number)]);
        while let Some((subject, number)) = open.pop() {
            let version = state
                .version(subject, number)
                .filter(|it| is_schema_of_id(it))?;
            let record = version.to_record(subject);
            bytes += size_of_record(&record);
            if bytes > BYTES_MAX {
                return None;
            }
            records.push(record);
            let references = version.content.references.iter();
            let references = references.map(|it| (it.subject.as_str(), it.version));
            open.extend(references.filter(|it| visited.insert(*it)));
        }
        let others = state.uses(id, true);
        let others =
            others.filter(|it| !visited.contains(&(it.0, it.1.number)) && is_schema_of_id(it.1));
        let mut bytes = 0;
        records.extend(others.map(|it| it.1.to_record(it.0)).take_while(|it| {
            bytes += size_of_record(it);
            bytes <= OTHER_USES_BYTES_MAX
        }));
        Some(Self {
            topic,
            end_offset,
            id: Some(id),
            records,
        })
    }

    /// Encodes the topic id, the offset, the schema id, and each key and value with its length. -1
    /// stands for no id and for a null value.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = self.topic.0.0.to_vec();
        out.put_i64(self.end_offset);
        out.put_i32(self.id.unwrap_or(-1));
        for record in &self.records {
            for part in [Some(&record.key), record.value.as_ref()] {
                out.put_i32(part.and_then(|it| it.len().try_into().ok()).unwrap_or(-1));
                out.put_slice(part.map_or(&[], Vec::as_slice));
            }
        }
        out
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let mut topic = [0; 16];
        bytes.try_copy_to_slice(&mut topic).ok()?;
        let end_offset = bytes.try_get_i64().ok()?;
        let id = bytes.try_get_i32().ok()?;
        let part = |bytes: &mut Bytes| match usize::try_from(bytes.try_get_i32().ok()?) {
            Ok(size) => (size <= bytes.len()).then(|| Some(bytes.split_to(size).to_vec())),
            Err(_) => Some(None),
        };
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let key = part(&mut bytes)??;
            let value = part(&mut bytes)?;
            records.push(Record { key, value });
        }
        Some(Self {
            topic: TopicId(Uuid(topic)),
            end_offset,
            id: (id >= 0).then_some(id),
            records,
        })
    }

    fn size(&self) -> usize {
        OVERHEAD_BYTES + self.records.iter().map(size_of_record).sum::<usize>()
    }
}

fn size_of_record(record: &Record) -> usize {
    size_of::<Record>() + record.key.len() + record.value.as_ref().map_or(0, Vec::len)
}

/// The offset of an excerpt, and the number of its arrival.
type Position = (i64, u64);

/// The excerpts of one topic. The oldest are evicted first, so a deletion outlasts the schemas that
/// it removes.
#[derive(Default)]
pub(crate) struct KeptExcerpts {
    topic: Option<TopicId>,
    excerpts: BTreeMap<Position, Arc<Excerpt>>,
    by_id: HashMap<i32, Position>,
    bytes: usize,
    arrivals: u64,
    /// Changes whenever an excerpt is added.
    pub(crate) revision: u64,
}

impl KeptExcerpts {
    /// Adds an excerpt in place of an older one with the same id, and evicts the oldest ones until
    /// all fit into `bytes_max`. An excerpt of another topic id discards all earlier ones.
    pub(crate) fn keep(&mut self, excerpt: Excerpt, bytes_max: usize) {
        if self.topic != Some(excerpt.topic) {
            *self = Self {
                topic: Some(excerpt.topic),
                revision: self.revision,
                ..Self::default()
            };
        }
        let former = excerpt.id.and_then(|id| self.by_id.get(&id).copied());
        // Responses can overtake each other, so an excerpt must not replace a newer one.
        if former.is_some_and(|it| it.0 > excerpt.end_offset) {
            return;
        }
        let former = former.and_then(|it| self.remove(it));
        if excerpt.id.is_some() && excerpt.size() > bytes_max {
            return;
        }
        self.revision += u64::from(former.is_none_or(|it| *it != excerpt));
        self.arrivals += 1;
        let position = (excerpt.end_offset, self.arrivals);
        self.by_id.extend(excerpt.id.map(|id| (id, position)));
        self.bytes += excerpt.size();
        self.excerpts.insert(position, Arc::new(excerpt));
        while self.bytes > bytes_max
            && let Some(oldest) = self.excerpts.keys().next().copied()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, position: Position) -> Option<Arc<Excerpt>> {
        let excerpt = self.excerpts.remove(&position)?;
        self.bytes -= excerpt.size();
        if let Some(id) = excerpt.id {
            self.by_id.remove(&id);
        }
        Some(excerpt)
    }

    /// The excerpts of a topic, ordered by their offsets.
    pub(crate) fn of_topic(&self, topic: TopicId) -> Vec<Arc<Excerpt>> {
        let all = self.excerpts.values().filter(|it| it.topic == topic);
        all.cloned().collect()
    }
}

/// Applies the excerpts that are newer than `state`, which has the records below `end_offset`.
pub(crate) fn apply_newer(state: &mut State, end_offset: i64, excerpts: &[Arc<Excerpt>]) {
    let newer = excerpts.iter().filter(|it| it.end_offset > end_offset);
    for record in newer.flat_map(|it| &it.records) {
        // The error is ignored, because the leader has already reported the records that it skips.
        let _ = state.apply(record);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: TopicId = TopicId(Uuid([1; 16]));

    /// The only version of the subject `s` and the id.
    fn schema(id: i32, end_offset: i64) -> Excerpt {
        let subject = format!("s{id}");
        let value = Json::object([("id", id.into()), ("schema", "\"int\"".into())]);
        let mut state = State::default();
        state
            .apply(&Key::Schema(subject.clone(), 1).with_value(&value))
            .unwrap();
        Excerpt::of_version((TOPIC, end_offset), &state, (&subject, 1)).unwrap()
    }

    fn deletion(id: i32, end_offset: i64) -> Excerpt {
        let records = State::default().tombstones(&Key::Schema(format!("s{id}"), 1));
        Excerpt::of_deletion((TOPIC, end_offset), records.collect())
    }

    fn ids(kept: &KeptExcerpts, topic: TopicId) -> Vec<i32> {
        let mut state = State::default();
        apply_newer(&mut state, 0, &kept.of_topic(topic));
        let mut ids = Vec::from_iter(state.ids.into_keys());
        ids.sort_unstable();
        ids
    }

    #[test]
    fn an_excerpt_makes_a_round_trip_and_a_cut_one_is_refused() {
        for excerpt in [schema(1, 5), deletion(1, 6)] {
            let bytes = Bytes::from(excerpt.encode());
            assert_eq!(Excerpt::decode(bytes.slice(..bytes.len() - 1)), None);
            assert_eq!(Excerpt::decode(bytes), Some(excerpt));
        }
    }

    #[test]
    fn the_schema_that_was_not_read_for_longest_makes_room() {
        let mut kept = KeptExcerpts::default();
        let room = 2 * schema(1, 9).size();
        for id in [1, 2, 1, 3] {
            kept.keep(schema(id, 9), room);
        }
        assert_eq!(ids(&kept, TOPIC), [1, 3]);
        assert_eq!((kept.bytes, kept.by_id.len()), (room, 2));
    }

    #[test]
    fn a_late_response_does_not_undo_a_deletion_and_another_topic_has_other_ids() {
        let mut kept = KeptExcerpts::default();
        for excerpt in [schema(2, 5), deletion(1, 6), schema(1, 5)] {
            kept.keep(excerpt, usize::MAX);
        }
        assert_eq!(ids(&kept, TOPIC), [2]);
        assert_eq!(ids(&kept, TopicId(Uuid([2; 16]))), [0; 0]);
    }
}
