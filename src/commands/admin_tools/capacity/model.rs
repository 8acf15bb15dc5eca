//! The formulas for traffic, storage, partitions and the time to drain a backlog.

use barnabas_admin::sampling::figure::Figure;

/// What is written to a topic or a cluster, and who reads it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) records_per_second: Figure,
    /// The bytes of a record before compression.
    pub(super) record_bytes: Figure,
    /// The bytes of a record in the log, after compression.
    pub(super) stored_record_bytes: Figure,
    pub(super) replicas: Figure,
    /// The number of consumer groups, each of which reads every record.
    pub(super) groups: Figure,
}

/// Traffic in bytes a second, and storage in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Needs {
    pub(super) raw: Figure,
    pub(super) compressed: Figure,
    pub(super) replication: Figure,
    pub(super) to_consumers: Figure,
    /// The size of one replica of the logs, including any remote segments.
    pub(super) one_copy: Figure,
    /// The part of `one_copy` that is on the brokers' disks.
    pub(super) one_local_copy: Figure,
    /// The disk space of all replicas together.
    pub(super) all_copies: Figure,
    /// The size of the remote store. It has one copy of each tiered topic, including the closed
    /// segments that are still on the disks.
    pub(super) store: Figure,
}

impl Load {
    /// The bytes a second that reach the leaders.
    pub(super) fn compressed(&self) -> Figure {
        self.records_per_second * self.stored_record_bytes
    }

    pub(super) fn compression_ratio(&self) -> Figure {
        self.record_bytes / self.stored_record_bytes
    }

    /// The needs if the logs have `one_copy` bytes, of which tiered logs keep `local` on the disks.
    /// Batches stay compressed on their whole way.
    pub(super) fn needs(&self, one_copy: Figure, local: Option<Figure>) -> Needs {
        let compressed = self.compressed();
        let one_local_copy = local.unwrap_or(one_copy);
        Needs {
            raw: self.records_per_second * self.record_bytes,
            compressed,
            replication: compressed * self.replicas.map(|replicas| replicas - 1.0),
            to_consumers: compressed * self.groups,
            one_copy,
            one_local_copy,
            all_copies: one_local_copy * self.replicas,
            store: local.map_or_else(|| Figure::exact(0.0), |_| one_copy),
        }
    }
}

impl Needs {
    /// The needs of a topic about which nothing is known.
    pub(super) const UNKNOWN: Self = Self {
        raw: Figure::UNKNOWN,
        compressed: Figure::UNKNOWN,
        replication: Figure::UNKNOWN,
        to_consumers: Figure::UNKNOWN,
        one_copy: Figure::UNKNOWN,
        one_local_copy: Figure::UNKNOWN,
        all_copies: Figure::UNKNOWN,
        store: Figure::UNKNOWN,
    };

    pub(super) fn total(parts: &[Self]) -> Self {
        let sum = |term: fn(&Self) -> Figure| parts.iter().map(term).sum();
        Self {
            raw: sum(|it| it.raw),
            compressed: sum(|it| it.compressed),
            replication: sum(|it| it.replication),
            to_consumers: sum(|it| it.to_consumers),
            one_copy: sum(|it| it.one_copy),
            one_local_copy: sum(|it| it.one_local_copy),
            all_copies: sum(|it| it.all_copies),
            store: sum(|it| it.store),
        }
    }
}

/// The fewest partitions with which a group keeps up: each has one consumer of the group at most.
pub(super) fn partitions(records_per_second: Figure, consumer_capacity: f64) -> Figure {
    // The factor keeps a rounding error, as in 2.1 / 0.3, from adding a partition.
    records_per_second.map(|rate| (rate / consumer_capacity * (1.0 - 1e-12)).ceil().max(1.0))
}

/// A group that is behind while records keep arriving.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    pub(super) records: Figure,
    pub(super) arriving_per_second: Figure,
    pub(super) group_capacity: f64,
}

impl Backlog {
    /// The seconds until the group has caught up; `None` if it never does.
    pub(super) fn drain_seconds(&self) -> Option<Figure> {
        if self.arriving_per_second.value() >= Some(self.group_capacity) {
            return None;
        }
        let seconds_per_record = self
            .arriving_per_second
            .map(|it| 1.0 / (self.group_capacity - it));
        Some(self.records * seconds_per_record)
    }
}
