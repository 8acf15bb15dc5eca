//! What all other modules use: ids, deadlines, back-offs, rates, histograms, variable-length
//! integers, a hash, regular expressions of RE2 and Java, macros and short lists for the log,
//! texts of clients, numbers with units, a map that is cheap to clone, a partial sort, packed rows,
//! the invariants of offsets, and the version.
//!
//! This crate does no I/O, reads no clock and uses no random numbers, except to seed hash maps.

mod backoff;
pub mod examples;
pub mod histogram;
mod ids;
pub mod invariant;
pub mod java_regex;
mod lock_id;
pub mod logging;
pub mod murmur2;
pub mod order;
mod packed_rows;
pub mod rate;
pub mod re2;
mod shared_map;
mod sorted_shared_map;
pub mod text;
pub mod thread_buffers;
pub mod timers;
pub mod units;
pub mod varint;
pub mod version;

use std::collections::HashMap;

/// A hash map with a seeded hash that is several times faster than SipHash.
#[cfg(not(any(test, feature = "sim")))]
pub type FastMap<K, V> = HashMap<K, V, foldhash::fast::RandomState>;
/// foldhash takes its seed from memory addresses, so simulations could not be repeated with it.
#[cfg(any(test, feature = "sim"))]
pub type FastMap<K, V> = HashMap<K, V>;

pub use backoff::Backoff;
pub use ids::{
    DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicId, TopicPartition, Uuid,
};
pub use lock_id::LockId;
pub use packed_rows::PackedRows;
pub use shared_map::SharedMap;
pub use sorted_shared_map::SortedSharedMap;
