//! What a plan is made from, and what it consists of.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use barnabas_base::text::printable;

/// All brokers, and the selected topics.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// Each broker that is registered or has a replica.
    pub brokers: BTreeMap<i32, Broker>,
    /// The topics, sorted by name.
    pub topics: Vec<Topic>,
    /// The partitions, sorted by topic and index.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub rack: Option<String>,
    /// Whether the broker is unfenced and responds.
    pub is_up: bool,
    pub free_bytes: Option<f64>,
}

#[derive(Clone, Debug, Default)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub min_insync_replicas: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// The position of the topic in the layout.
    pub topic: usize,
    pub index: i32,
    pub leader: i32,
    /// The replicas, as they will be after a running reassignment.
    pub replicas: Vec<i32>,
    /// The replicas that a running reassignment adds. They are among `replicas`.
    pub adding: Vec<i32>,
    /// The replicas that it removes. They are not among `replicas`.
    pub removing: Vec<i32>,
    pub bytes: i64,
}

/// What the operator asks for. The default is an even cluster.
#[derive(Clone, Debug, Default)]
pub struct Goal {
    pub drain: BTreeSet<i32>,
    pub replication_factor: Option<usize>,
    pub allows_fewer_racks: bool,
}

/// The replicas that a partition is to have, of which the first is to lead. They are the present
/// ones if only an election or the end of a running reassignment is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The position of the partition in the layout.
    pub partition: usize,
    pub replicas: Vec<i32>,
}

impl Layout {
    /// The printable name of a partition: `orders-3`.
    pub fn name(&self, partition: &Partition) -> String {
        partition_name(&self.topics[partition.topic].name, partition.index)
    }

    pub fn is_up(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|it| it.is_up)
    }

    /// The brokers that may get replicas.
    pub(crate) fn usable(&self, goal: &Goal) -> impl Iterator<Item = (i32, &Broker)> {
        let brokers = self.brokers.iter().map(|(id, broker)| (*id, broker));
        brokers.filter(|(id, broker)| broker.is_up && !goal.drain.contains(id))
    }
}

impl Partition {
    /// The brokers that had the partition before a running reassignment.
    pub fn holders(&self) -> impl Iterator<Item = i32> {
        let kept = self.replicas.iter().filter(|id| !self.adding.contains(id));
        kept.chain(&self.removing).copied()
    }

    /// The brokers among `replicas` that have to copy the partition.
    pub fn receivers(&self, replicas: &[i32]) -> impl Iterator<Item = i32> {
        let replicas = replicas.iter().copied();
        replicas.filter(|id| !self.holders().any(|holder| holder == *id))
    }

    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Whether the partition has exactly these replicas, has no running reassignment, and is led by
    /// the first.
    pub fn is_settled_on(&self, replicas: &[i32]) -> bool {
        self.replicas == replicas && !self.is_moving() && replicas.first() == Some(&self.leader)
    }
}

impl Goal {
    /// Whether the plan may move any replica to even out the cluster. With a drain or a new
    /// replication factor, it places only the replicas that these require.
    pub(crate) fn moves_any_replica(&self) -> bool {
        self.drain.is_empty() && self.replication_factor.is_none()
    }
}

/// The printable name of a partition: `orders-3`.
pub fn partition_name(topic: &str, index: i32) -> String {
    format!("{}-{index}", printable(topic))
}

/// Ids of brokers as they are typed: `4,2,3`.
pub fn id_list(ids: impl IntoIterator<Item = i32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    ids.join(",")
}
