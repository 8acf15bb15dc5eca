//! The replicas that the options of a topic name as throttled.

use barnabas_base::NodeId;

/// The value of `leader.replication.throttled.replicas` or
/// `follower.replication.throttled.replicas`.
#[derive(Clone, Debug)]
pub(crate) enum ThrottledReplicas {
    All,
    /// Partitions, each with a broker.
    Listed(Vec<(i32, NodeId)>),
}

impl ThrottledReplicas {
    /// Reads a validated list. A number that is too large for an id names no replica.
    pub(crate) fn parse(items: &[String]) -> Self {
        if items.iter().any(|item| item == "*") {
            return Self::All;
        }
        let pairs = items.iter().filter_map(|item| {
            let (partition, broker) = item.split_once(':')?;
            Some((partition.parse().ok()?, NodeId(broker.parse().ok()?)))
        });
        Self::Listed(pairs.collect())
    }

    pub(crate) fn contains(&self, partition: i32, broker: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::Listed(pairs) => pairs.contains(&(partition, broker)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_replicas_by_partition_and_broker() {
        let has = |list: &str| {
            let items: Vec<_> = list.split(',').map(str::to_owned).collect();
            ThrottledReplicas::parse(&items).contains(1, NodeId(2))
        };
        assert!(has("*") && has("0:2,1:2") && has("01:002") && has("99999999999:2,,1:2"));
        assert!(!has("") && !has("2:1") && !has("1:3,0:2") && !has("4294967297:2"));
    }
}
