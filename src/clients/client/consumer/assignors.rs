//! Kafka's assignors of the classic protocol, for a member that leads its group.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::consumer::records::PartitionKey;
use crate::consumer::subscription::Topics;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Range,
    RoundRobin,
    Sticky,
    CooperativeSticky,
}

/// A member of a group as its leader sees it.
pub(crate) struct Member {
    pub(crate) topics: Vec<Arc<str>>,
    /// The partitions that a cooperative member still reads.
    pub(crate) owned: BTreeSet<PartitionKey>,
}

impl Member {
    fn reads(&self, topic: &str) -> bool {
        self.topics.iter().any(|it| **it == *topic)
    }
}

impl Assignor {
    pub const ALL: [Self; 4] = [
        Self::Range,
        Self::RoundRobin,
        Self::Sticky,
        Self::CooperativeSticky,
    ];

    /// The name of the protocol in JoinGroup.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// The name of its class in Java.
    pub fn class(self) -> String {
        format!("org.apache.kafka.clients.consumer.{self:?}Assignor")
    }

    /// Returns the sorted partitions of each member, in the order of `members`.
    pub(crate) fn assign(self, members: &[Member], topics: &Topics) -> Vec<Vec<PartitionKey>> {
        let partitions = topics
            .iter()
            .flat_map(|(name, (_, count))| (0..*count).map(|index| (name.clone(), index)));
        let partitions: Vec<PartitionKey> = partitions.collect();
        let owners = match self {
            Self::Range => by_ranges(members, &partitions),
            Self::RoundRobin => in_turn(members, &partitions),
            Self::Sticky | Self::CooperativeSticky => with_few_moves(members, &partitions),
        };
        let mut assigned = vec![Vec::new(); members.len()];
        for (key, owner) in partitions.into_iter().zip(owners) {
            // A partition moves only in the next rebalance, after its owner has given it up.
            let is_free = |owner: &usize| {
                members[*owner].owned.contains(&key)
                    || !members.iter().any(|it| it.owned.contains(&key))
            };
            if let Some(owner) = owner.filter(|it| self != Self::CooperativeSticky || is_free(it)) {
                assigned[owner].push(key);
            }
        }
        assigned
    }
}

/// The index of the member for each partition.
type Owners = Vec<Option<usize>>;

/// The indexes of the members that subscribe to `topic`.
fn readers<'a>(members: &'a [Member], topic: &'a str) -> impl Iterator<Item = usize> + 'a {
    (0..members.len()).filter(|index| members[*index].reads(topic))
}

/// Each member gets a contiguous range of each topic, and the first ones the remainder.
fn by_ranges(members: &[Member], partitions: &[PartitionKey]) -> Owners {
    let mut owners = Owners::new();
    for of_topic in partitions.chunk_by(|a, b| a.0 == b.0) {
        let readers: Vec<usize> = readers(members, &of_topic[0].0).collect();
        let end = owners.len() + of_topic.len();
        for (place, member) in readers.iter().enumerate() {
            let length = of_topic.len() / readers.len()
                + usize::from(place < of_topic.len() % readers.len());
            owners.resize(owners.len() + length, Some(*member));
        }
        owners.resize(end, None);
    }
    owners
}

/// Round robin: each partition goes to the next member that subscribes to its topic.
fn in_turn(members: &[Member], partitions: &[PartitionKey]) -> Owners {
    let mut next = 0;
    let owner = |(topic, _): &PartitionKey| {
        let mut turn = (next..members.len()).chain(0..next);
        let owner = turn.find(|index| members[*index].reads(topic))?;
        next = owner + 1;
        Some(owner)
    };
    partitions.iter().map(owner).collect()
}

/// Sticky: a partition stays with its owner, unless another subscriber of its topic has at least
/// two partitions fewer.
fn with_few_moves(members: &[Member], partitions: &[PartitionKey]) -> Owners {
    let owner =
        |key: &PartitionKey| readers(members, &key.0).find(|it| members[*it].owned.contains(key));
    let mut owners: Owners = partitions.iter().map(owner).collect();
    let mut loads = vec![0_usize; members.len()];
    owners.iter().flatten().for_each(|it| loads[*it] += 1);
    // Free partitions are placed before any is moved.
    let mut may_move = false;
    loop {
        let mut has_changed = false;
        for (key, owner) in partitions.iter().zip(&mut owners) {
            let Some(idlest) = readers(members, &key.0).min_by_key(|it| loads[*it]) else {
                continue;
            };
            if owner.is_none_or(|it| may_move && loads[it] > loads[idlest] + 1) {
                owner
                    .replace(idlest)
                    .into_iter()
                    .for_each(|it| loads[it] -= 1);
                loads[idlest] += 1;
                has_changed = true;
            }
        }
        if std::mem::replace(&mut may_move, true) && !has_changed {
            return owners;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each member has the letters of its topics and the partitions of `t` that it owns.
    fn assign(assignor: Assignor, members: &[(&str, &[i32])]) -> Vec<String> {
        let members = members.iter().map(|(topics, owned)| Member {
            topics: topics.chars().map(|it| it.to_string().into()).collect(),
            owned: owned.iter().map(|it| ("t".to_owned(), *it)).collect(),
        });
        let topics =
            [("t", 5), ("u", 1)].map(|(name, count)| (name.to_owned(), (uuid::Uuid::nil(), count)));
        let assigned = assignor.assign(&members.collect::<Vec<_>>(), &topics.into());
        let text = |keys: &Vec<PartitionKey>| {
            keys.iter()
                .map(|(topic, index)| format!("{topic}{index}"))
                .collect::<Vec<_>>()
                .concat()
        };
        assigned.iter().map(text).collect()
    }

    #[test]
    fn ranges_are_contiguous_and_turns_alternate() {
        let members: [(&str, &[i32]); 3] = [("t", &[]), ("t", &[]), ("tu", &[])];
        assert_eq!(assign(Assignor::Range, &members), ["t0t1", "t2t3", "t4u0"]);
        assert_eq!(
            assign(Assignor::RoundRobin, &members),
            ["t0t3", "t1t4", "t2u0"]
        );
    }

    #[test]
    fn a_cooperative_partition_moves_only_after_its_owner_has_given_it_up() {
        let sticky = |owned| assign(Assignor::CooperativeSticky, &[("t", owned), ("t", &[])]);
        assert_eq!(sticky(&[0, 1, 2, 3, 4]), ["t2t3t4", ""]);
        assert_eq!(sticky(&[2, 3, 4]), ["t2t3t4", "t0t1"]);
    }
}
