//! Layouts for tests, and the effect of a plan on them.

use crate::planner::model::{Broker, Change, Goal, Layout, Partition, Topic};

/// A layout with the brokers 1, 2 and so on, each with a letter for its rack or `.` for none, and
/// with partitions by topic, size and replicas.
pub fn layout(racks: &str, partitions: &[(&str, i64, &[i32])]) -> Layout {
    let broker = |rack: char| Broker {
        rack: (rack != '.').then(|| rack.to_string()),
        is_up: true,
        free_bytes: None,
    };
    let mut layout = Layout {
        brokers: (1..).zip(racks.chars().map(broker)).collect(),
        ..Layout::default()
    };
    for (topic, bytes, replicas) in partitions {
        add_partition(&mut layout, topic, *bytes, replicas.to_vec());
    }
    layout
}

/// Adds a partition to the last topic, or to a new one.
pub fn add_partition(layout: &mut Layout, topic: &str, bytes: i64, replicas: Vec<i32>) {
    let is_new = layout.topics.last().is_none_or(|it| it.name != topic);
    if is_new {
        layout.topics.push(Topic {
            name: topic.to_owned(),
            min_insync_replicas: 1,
            ..Topic::default()
        });
    }
    let previous = layout.partitions.last().filter(|_| !is_new);
    layout.partitions.push(Partition {
        topic: layout.topics.len() - 1,
        index: previous.map_or(0, |it| it.index + 1),
        leader: replicas[0],
        replicas,
        bytes,
        ..Partition::default()
    });
}

pub fn after(layout: &Layout, plan: &[Change]) -> Layout {
    let mut layout = layout.clone();
    for change in plan {
        let partition = &mut layout.partitions[change.partition];
        partition.replicas.clone_from(&change.replicas);
        partition.leader = change.replicas[0];
        partition.adding = Vec::new();
        partition.removing = Vec::new();
    }
    layout
}

pub fn drain(ids: &[i32]) -> Goal {
    Goal {
        drain: ids.iter().copied().collect(),
        ..Goal::default()
    }
}

pub fn factor(replicas: usize) -> Goal {
    Goal {
        replication_factor: Some(replicas),
        ..Goal::default()
    }
}
