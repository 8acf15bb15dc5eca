//! The most topics, partitions, groups and clients that have series of their own.
//!
//! | cap | series | chosen first |
//! |---|---|---|
//! | topics | topics | most recent bytes of producers and consumers, then size |
//! | topics | pairs of group and topic | largest lag |
//! | topics | tiered topics | most recent bytes to and from the store, then remote size |
//! | topics | mirrored topics | stopped or without a mirror, then largest delay |
//! | topics | pairs of group and mirrored topic | largest delay, then records behind |
//! | partitions | replicas | as for topics, but leaders before followers |
//! | partitions | committed offsets | largest lag; a second counts as 100 records |
//! | groups | groups | groups with members, then largest lag |
//! | clients | pairs of user and client id | most recent bytes |
//!
//! Up to half of the places go first to under-replicated partitions, late transactions, overdue
//! copies and throttled clients. `busiest` keeps the choice stable between scrapes.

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
