//! The most topics, partitions, groups and clients that have series of their own.

use barnabas_config::BrokerConfig;

/// The current values of the options `metrics.max.*`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caps {
    pub(super) topics: usize,
    pub(super) partitions: usize,
    pub(super) groups: usize,
    pub(super) clients: usize,
}

impl Caps {
    pub(super) fn from_options(config: &BrokerConfig) -> Self {
        let cap = |value: i32| usize::try_from(value).unwrap_or(0);
        Self {
            topics: cap(config.metrics_max_topics),
            partitions: cap(config.metrics_max_partitions),
            groups: cap(config.metrics_max_groups),
            clients: cap(config.metrics_max_clients),
        }
    }
}
