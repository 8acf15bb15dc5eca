//! The handlers that write and read the records of partitions.
//!
//! - `produce`: Produce.
//! - `fetch`: Fetch, for consumers and followers.
//! - `list_offsets`: ListOffsets and OffsetForLeaderEpoch.
//! - `traffic`: counts writes and reads for metrics.

pub(super) mod fetch;
pub(super) mod list_offsets;
pub(super) mod produce;
mod traffic;
