//! What all other modules use: ids, deadlines, back-offs, rates, histograms, variable-length
//! integers, a hash, regular expressions of RE2 and Java, macros and short lists for the log, a
//! map that is cheap to clone, and the version.
//!
//! This module does no I/O, reads no clock and uses no random numbers, except to seed hash maps.

mod backoff;
pub(crate) mod examples;
pub(crate) mod histogram;
pub(crate) mod ids;
pub(crate) mod java_regex;
mod lock_id;
pub(crate) mod logging;
pub(crate) mod murmur2;
pub(crate) mod rate;
pub(crate) mod re2;
mod shared_map;
pub(crate) mod timers;
pub(crate) mod varint;
pub(crate) mod version;

use std::collections::HashMap;

/// A hash map with a seeded hash that is several times faster than SipHash.
#[cfg(not(test))]
pub(crate) type FastMap<K, V> = HashMap<K, V, foldhash::fast::RandomState>;
/// foldhash takes its seed from memory addresses, so simulations could not be repeated with it.
#[cfg(test)]
pub(crate) type FastMap<K, V> = HashMap<K, V>;

pub(crate) use backoff::Backoff;
pub(crate) use ids::{
    DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicId, TopicPartition, Uuid,
};
pub(crate) use lock_id::LockId;
pub(crate) use shared_map::SharedMap;
