//! The handlers that write and read the records of partitions.
//!
//! - `produce`: Produce.
//! - `fetch`: Fetch, for consumers and followers.
//! - `list_offsets`: ListOffsets and OffsetForLeaderEpoch.

pub(super) mod fetch;
pub(super) mod list_offsets;
pub(super) mod produce;
