//! Chooses the brokers for the replicas of new partitions, spread over racks and brokers
//! (org.apache.kafka.metadata.placement.StripedReplicaPlacer).
//!
//! Each partition starts one rack and one broker after the previous partition. The first replica is
//! on an unfenced broker, so that the partition has a leader. Other replicas are placed on fenced
//! brokers only if a rack has no more unfenced ones. The order of racks and brokers is shuffled
//! after as many partitions as there are unfenced brokers.
//!
//! In this file, an *epoch* is the number of the partition that is being placed, counted from 0
//! within one call. It is unrelated to leader epochs.

use barnabas_base::NodeId;
use barnabas_protocol::error::{ErrorCode, Refusal};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsableBroker<'a> {
    pub id: NodeId,
    pub rack: Option<&'a str>,
    pub fenced: bool,
}

/// Returns a random number that is less than its argument.
pub type RandomBelow<'a> = &'a dyn Fn(u64) -> u64;

/// Returns an error if the brokers cannot hold this many replicas of a partition. With
/// `names_cordoning`, the message has the text of Kafka 4.3.
pub fn check_broker_count(
    brokers: &[UsableBroker<'_>],
    replicas: usize,
    names_cordoning: bool,
) -> Result<(), Refusal> {
    let (all, some) = if names_cordoning {
        (
            ", or have all their log directories cordoned",
            " or some brokers have all their log directories cordoned",
        )
    } else {
        ("", "")
    };
    let message = if brokers.iter().all(|broker| broker.fenced) {
        format!("All brokers are currently fenced{all}.")
    } else if replicas > brokers.len() {
        format!(
            "The target replication factor of {replicas} cannot be reached because only {} \
             broker(s) are registered{some}.",
            brokers.len()
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message))
}

/// Returns the brokers of the replicas for each of `partition_count` new partitions. The first
/// broker of each list becomes the leader.
pub fn place_replicas(
    brokers: &[UsableBroker<'_>],
    partition_count: usize,
    replication_factor: i16,
    below: RandomBelow<'_>,
) -> Result<Vec<Vec<NodeId>>, Refusal> {
    let mut racks = RackList::new(brokers, below);
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    let Ok(replicas @ 1..) = usize::try_from(replication_factor) else {
        return refuse(format!(
            "Invalid replication factor {replication_factor}: the replication factor must be \
             positive."
        ));
    };
    check_broker_count(brokers, replicas, false)?;
    let partitions = (0..partition_count).map(|_| racks.place_partition(replicas));
    Ok(partitions.collect())
}

/// The fenced or the unfenced brokers of one rack. Each partition starts one broker after the
/// previous partition.
#[derive(Default)]
struct BrokerList {
    brokers: Vec<NodeId>,
    /// The number of brokers already returned for the current partition.
    index: usize,
    /// The position in `brokers` at which the current partition starts.
    offset: usize,
    epoch: usize,
}

impl BrokerList {
    /// The next broker for the partition `epoch`, or `None` once all have been returned for it.
    fn next(&mut self, epoch: usize) -> Option<NodeId> {
        if self.brokers.is_empty() {
            return None;
        }
        if self.epoch != epoch {
            self.epoch = epoch;
            self.index = 0;
            self.offset = (self.offset + 1) % self.brokers.len();
        }
        if self.index >= self.brokers.len() {
            return None;
        }
        let broker = self.brokers[(self.index + self.offset) % self.brokers.len()];
        self.index += 1;
        Some(broker)
    }
}

#[derive(Default)]
struct Rack<'a> {
    name: Option<&'a str>,
    unfenced: BrokerList,
    fenced: BrokerList,
}

impl Rack<'_> {
    fn next(&mut self, epoch: usize) -> Option<NodeId> {
        let unfenced = self.unfenced.next(epoch);
        unfenced.or_else(|| self.fenced.next(epoch))
    }
}

struct RackList<'a> {
    racks: Vec<Rack<'a>>,
    /// The number of unfenced brokers in all racks.
    unfenced: usize,
    epoch: usize,
    /// The rack at which the next partition starts.
    offset: usize,
    below: RandomBelow<'a>,
}

impl<'a> RackList<'a> {
    fn new(brokers: &[UsableBroker<'a>], below: RandomBelow<'a>) -> Self {
        let mut brokers = brokers.to_vec();
        brokers.sort_by_key(|broker| (broker.rack, broker.id));
        let mut racks: Vec<Rack<'a>> = Vec::new();
        for broker in &brokers {
            if racks.last().is_none_or(|rack| rack.name != broker.rack) {
                racks.push(Rack {
                    name: broker.rack,
                    ..Rack::default()
                });
            }
            let rack = racks.last_mut().expect("one was just pushed");
            let list = if broker.fenced {
                &mut rack.fenced
            } else {
                &mut rack.unfenced
            };
            list.brokers.push(broker.id);
        }
        for rack in &mut racks {
            for list in [&mut rack.fenced, &mut rack.unfenced] {
                list.offset = random_index(list.brokers.len(), below);
            }
        }
        let offset = random_index(racks.len(), below);
        Self {
            racks,
            unfenced: brokers.iter().filter(|broker| !broker.fenced).count(),
            epoch: 0,
            offset,
            below,
        }
    }

    fn place_partition(&mut self, replicas: usize) -> Vec<NodeId> {
        // Unlike in Kafka, no epoch is used twice. A list that was last used in an earlier round with
        // the same epoch would seem exhausted, and its brokers would be passed over.
        if self.epoch > 0 && self.epoch.is_multiple_of(self.unfenced) && self.unfenced > 1 {
            self.shuffle();
        }
        if self.offset == self.racks.len() {
            self.offset = 0;
        }
        let (leader, mut leaders_rack) = self.next_leader();
        let mut placed = vec![leader];
        let mut at = self.offset;
        while placed.len() < replicas {
            // The leader is already placed on this rack.
            if leaders_rack == Some(at) {
                leaders_rack = None;
            } else if let Some(broker) = self.racks[at].next(self.epoch) {
                placed.push(broker);
            }
            at = (at + 1) % self.racks.len();
        }
        self.epoch += 1;
        self.offset += 1;
        placed
    }

    /// Takes the next unfenced broker, and returns it with the index of its rack.
    fn next_leader(&mut self) -> (NodeId, Option<usize>) {
        let mut at = self.offset;
        loop {
            if let Some(broker) = self.racks[at].unfenced.next(self.epoch) {
                return (broker, Some(at));
            }
            at = (at + 1) % self.racks.len();
        }
    }

    fn shuffle(&mut self) {
        shuffle(&mut self.racks, self.below);
        for rack in &mut self.racks {
            shuffle(&mut rack.fenced.brokers, self.below);
            shuffle(&mut rack.unfenced.brokers, self.below);
        }
    }
}

fn random_index(len: usize, below: RandomBelow<'_>) -> usize {
    if len == 0 {
        return 0;
    }
    let bound = u64::try_from(len).expect("brokers are few");
    usize::try_from(below(bound)).expect("below the number of brokers")
}

fn shuffle<T>(items: &mut [T], below: RandomBelow<'_>) {
    for last in (1..items.len()).rev() {
        items.swap(last, random_index(last + 1, below));
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use barnabas_os::random::TestRng;

    fn broker(id: i32, rack: Option<&str>, fenced: bool) -> UsableBroker<'_> {
        UsableBroker {
            id: NodeId(id),
            rack,
            fenced,
        }
    }

    #[test]
    fn each_partition_starts_one_broker_after_the_previous_one() {
        let brokers: Vec<_> = (0..4).map(|id| broker(id, None, false)).collect();
        let placed = place_replicas(&brokers, 4, 3, &|_| 0).unwrap();
        let expected = [[0, 1, 2], [1, 2, 3], [2, 3, 0], [3, 0, 1]];
        assert_eq!(placed, expected.map(|ids| ids.map(NodeId)));
    }

    #[test]
    fn replicas_are_spread_over_racks_and_leaders_over_unfenced_brokers() {
        let racks = ["a", "b", "c"];
        let brokers: Vec<_> = (0..9)
            .map(|id| broker(id, Some(racks[usize::try_from(id).unwrap() % 3]), id == 4))
            .collect();
        let rng = RefCell::new(TestRng(1));
        let below = |bound| rng.borrow_mut().next_u64() % bound;
        let mut leads: BTreeMap<NodeId, usize> = BTreeMap::new();
        for replicas in place_replicas(&brokers, 64, 3, &below).unwrap() {
            let used: BTreeSet<_> = replicas.iter().map(|id| id.0 % 3).collect();
            assert_eq!(used.len(), 3, "{replicas:?}");
            *leads.entry(replicas[0]).or_default() += 1;
        }
        assert_eq!(leads.len(), 8);
        assert!(!leads.contains_key(&NodeId(4)));
    }

    /// Calls `check` with the brokers and the new partitions of many clusters. These have uneven
    /// racks, fenced brokers and brokers without a rack.
    fn for_random_clusters(check: impl Fn(&[UsableBroker<'_>], &[Vec<NodeId>]) -> bool) {
        const RACKS: [Option<&str>; 5] = [Some("a"), Some("b"), None, Some("c"), Some("d")];
        for seed in 0..3000 {
            let rng = RefCell::new(TestRng(seed));
            let below = |bound| rng.borrow_mut().next_u64() % bound;
            let index = |len| random_index(len, &below);
            let racks = 1 + index(5);
            let count = 1 + index(12);
            let fenced_of_4 = index(3);
            let new_broker = |id| {
                let is_fenced = id > 0 && index(4) < fenced_of_4;
                broker(id, RACKS[index(racks).min(index(racks))], is_fenced)
            };
            let brokers: Vec<_> = (0..).take(count).map(new_broker).collect();
            let factor = i16::try_from(1 + index(count.min(6))).unwrap();
            let placed = place_replicas(&brokers, 1 + index(60), factor, &below).unwrap();
            assert!(
                check(&brokers, &placed),
                "seed {seed}: {brokers:?} {placed:?}"
            );
        }
    }

    #[test]
    fn no_rack_has_two_replicas_more_than_a_rack_with_an_unused_broker() {
        for_random_clusters(|brokers, placed| {
            placed.iter().all(|replicas| {
                let (used, unused): (Vec<_>, Vec<_>) =
                    brokers.iter().partition(|it| replicas.contains(&it.id));
                let in_rack_of =
                    |one: &&UsableBroker<'_>| used.iter().filter(|it| it.rack == one.rack).count();
                let most = used.iter().map(in_rack_of).max().unwrap();
                used.len() == replicas.len() && unused.iter().all(|it| in_rack_of(it) + 1 >= most)
            })
        });
    }

    #[test]
    fn a_fenced_broker_never_leads_and_is_the_last_choice_in_its_rack() {
        for_random_clusters(|brokers, placed| {
            placed.iter().all(|replicas| {
                let is_used = |it: &UsableBroker<'_>| replicas.contains(&it.id);
                brokers
                    .iter()
                    .filter(|it| it.fenced && is_used(it))
                    .all(|fenced| {
                        let mut others = brokers
                            .iter()
                            .filter(|it| it.rack == fenced.rack && !it.fenced);
                        fenced.id != replicas[0] && others.all(is_used)
                    })
            })
        });
    }

    #[test]
    fn a_single_unfenced_broker_leads_all_partitions() {
        let brokers = [broker(1, None, false), broker(2, None, true)];
        for replicas in place_replicas(&brokers, 10, 2, &|_| 0).unwrap() {
            assert_eq!(replicas, [NodeId(1), NodeId(2)]);
        }
    }

    #[test]
    fn impossible_placements_get_the_error_messages_of_kafka() {
        let brokers = [broker(1, None, false)];
        let message = |brokers: &[UsableBroker<'_>], rf| {
            let refusal = place_replicas(brokers, 1, rf, &|_| 0).unwrap_err();
            refusal.message_or_default().to_owned()
        };
        assert_eq!(
            message(&brokers, 2),
            "The target replication factor of 2 cannot be reached because only 1 broker(s) are \
             registered."
        );
        assert_eq!(message(&[], 1), "All brokers are currently fenced.");
        assert_eq!(
            message(&[broker(1, None, true)], 1),
            "All brokers are currently fenced."
        );
    }
}
