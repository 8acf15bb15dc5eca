//! The options that throttle moves of replicas, for `reassign-partitions` and `balance`.
//! A broker has the rates, and a topic lists the replicas to which they apply (KIP-73).

/// The broker options with the throttle rates, for leaders and then for followers.
pub(super) const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
/// The topic options that list the throttled replicas, for leaders and then for followers.
pub(super) const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
