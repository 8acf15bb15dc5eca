//! A *sync proof* states that a broker synced every record of certain topics to disk before it
//! acknowledged the record, so that a crash has lost none of them. The broker's log directories
//! store the proof, and its next process sends it to the controller when it registers.

use std::collections::BTreeSet;

use crate::codec::message;
use barnabas_base::Uuid;

message! {
    /// The processes with these incarnation ids have synced all that they acknowledged in `topics`.
    pub struct SyncProof {
        processes: Vec<Uuid>,
        topics: SyncedTopics,
    }

    /// A set of topics, which may include those that do not exist yet. The exceptions are sorted.
    pub struct SyncedTopics {
        by_default: bool,
        exceptions: Vec<String>,
    }
}

impl SyncProof {
    /// The processes and topics that both proofs cover.
    pub fn intersection(mut self, other: Self) -> Self {
        self.processes.retain(|it| other.processes.contains(it));
        self.topics = self.topics.intersection(&other.topics);
        self
    }
}

impl SyncedTopics {
    pub fn contains(&self, topic: &str) -> bool {
        let exception = self.exceptions.binary_search_by(|it| (**it).cmp(topic));
        self.by_default != exception.is_ok()
    }

    pub fn is_empty(&self) -> bool {
        !self.by_default && self.exceptions.is_empty()
    }

    pub fn intersection(&self, other: &Self) -> Self {
        let by_default = self.by_default && other.by_default;
        let named = BTreeSet::from_iter(self.exceptions.iter().chain(&other.exceptions));
        let is_exception = |it: &&String| (self.contains(it) && other.contains(it)) != by_default;
        Self {
            by_default,
            exceptions: named.into_iter().filter(is_exception).cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_intersection_has_the_topics_of_both_sets() {
        let lists: [&[&str]; 4] = [&[], &["a"], &["b"], &["a", "b"]];
        let sets = [false, true].map(|by_default| {
            lists.map(|names| SyncedTopics {
                by_default,
                exceptions: names.iter().map(ToString::to_string).collect(),
            })
        });
        for one in sets.as_flattened() {
            for other in sets.as_flattened() {
                for topic in ["a", "b", "later"] {
                    let expected = one.contains(topic) && other.contains(topic);
                    assert_eq!(one.intersection(other).contains(topic), expected);
                }
            }
        }
    }
}
