//! The brokers and the partitions that are out of sync, including those of internal topics.

use barnabas_admin::sampling::figure::Figure;
use barnabas_admin::sampling::sample::{BrokerState, Partition, Sample, Topic};

/// The kinds of problems in the order of display: first those of brokers, which are the likely
/// cause, and then those of partitions, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A broker is stopped or fenced.
    Missing,
    Unreachable,
    Offline,
    /// A partition has fewer in-sync replicas than `min.insync.replicas`.
    BelowMinimum,
    LeaderUnreachable,
    UnderReplicated,
    Reassigning,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Unreachable => "unreachable",
            Self::Offline => "offline",
            Self::BelowMinimum => "below minimum",
            Self::LeaderUnreachable => "unreachable",
            Self::UnderReplicated => "under-replicated",
            Self::Reassigning => "reassigning",
        }
    }

    /// Whether clients may get errors because of it.
    pub(super) fn is_grave(self) -> bool {
        self < Self::UnderReplicated
    }
}

pub(super) struct Problem {
    pub(super) kind: Kind,
    /// The name of a topic, or `broker 1`.
    pub(super) name: String,
    pub(super) partition: Option<i32>,
    pub(super) detail: String,
}

/// All problems, ordered by kind. A partition is listed once, with its most severe problem.
pub(super) fn find(sample: &Sample) -> Vec<Problem> {
    let brokers = sample.brokers.iter().filter_map(|(id, state)| {
        let (kind, detail) = match state {
            BrokerState::Reachable => return None,
            BrokerState::Unreachable(reason) => (Kind::Unreachable, reason.as_str()),
            BrokerState::Missing => (Kind::Missing, "stopped or fenced"),
        };
        Some(Problem {
            kind,
            name: format!("broker {id}"),
            partition: None,
            detail: detail.to_owned(),
        })
    });
    let partitions = sample.topics.iter().flat_map(|(name, topic)| {
        topic
            .partitions
            .iter()
            .filter_map(move |(index, partition)| {
                Some(Problem {
                    kind: kind(sample, topic, partition)?,
                    name: name.clone(),
                    partition: Some(*index),
                    detail: detail(topic, partition),
                })
            })
    });
    let mut problems: Vec<Problem> = brokers.chain(partitions).collect();
    problems.sort_by_key(|problem| problem.kind);
    problems
}

/// The most severe problem of a partition, if it has any.
fn kind(sample: &Sample, topic: &Topic, partition: &Partition) -> Option<Kind> {
    let Some(leader) = partition.leader else {
        return Some(Kind::Offline);
    };
    let in_sync = partition.isr.len();
    if minimum(topic, partition).is_some_and(|minimum| in_sync < minimum) {
        Some(Kind::BelowMinimum)
    } else if sample.brokers.get(&leader) != Some(&BrokerState::Reachable) {
        Some(Kind::LeaderUnreachable)
    // Replicas that a reassignment is still adding do not count as under-replication.
    } else if in_sync + partition.adding.len() < partition.replicas.len() {
        Some(Kind::UnderReplicated)
    } else {
        let is_moving = !partition.adding.is_empty() || !partition.removing.is_empty();
        is_moving.then_some(Kind::Reassigning)
    }
}

/// As in Kafka, `min.insync.replicas` never exceeds the number of replicas.
fn minimum(topic: &Topic, partition: &Partition) -> Option<usize> {
    Some(
        topic
            .config?
            .min_insync_replicas
            .min(partition.replicas.len()),
    )
}

fn detail(topic: &Topic, partition: &Partition) -> String {
    let list = |ids: &[i32]| match ids {
        [] => "none".to_owned(),
        ids => ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
    };
    let mut parts = Vec::from_iter(partition.leader.map(|id| format!("leader {id}")));
    for (change, ids) in [
        ("adding", &partition.adding),
        ("removing", &partition.removing),
    ] {
        if !ids.is_empty() {
            parts.push(format!("{change} {}", list(ids)));
        }
    }
    parts.push(format!(
        "ISR {} of {}",
        list(&partition.isr),
        list(&partition.replicas)
    ));
    let minimum = minimum(topic, partition).map(|it| it as f64);
    parts.push(format!(
        "min {}",
        Figure::from(minimum).show(|it| it.to_string())
    ));
    parts.join("; ")
}
