//! The cluster metadata: the records of the metadata log, and the metadata image built from them.
//!
//! - `record`: all metadata records and their encoding
//! - `image`: the state that results from replaying the records
//! - `names`: valid topic names
//! - `own_topics`: which topics belong to the nodes
//! - `announcements`: what a broker tells the other nodes about its options
//! - `placement`: the brokers for the replicas of new partitions
//! - `view`: queries on the image for request handlers
//! - `version`: the record versions that each metadata.version allows
//! - `releases`: the releases of Kafka by their metadata.version
//! - `support`: the levels that this release supports, and why it refuses others
//! - `bootstrap`: the first records of a new cluster
//! - `restores`: the restore that has founded a cluster, or that fills a topic
//! - `mirrors`: the links between mirrored topics and their sources
//! - `claims`: what the declared resources have created
//! - `remote_segments`: the records of `__remote_log_metadata`, for tiered storage and `dump-log`

pub mod announcements;
pub mod bootstrap;
pub mod claims;
#[cfg(test)]
mod fuzz_targets_test;
pub mod image;
pub mod mirrors;
pub mod names;
pub mod own_topics;
pub mod placement;
pub mod record;
pub mod releases;
pub mod remote_segments;
pub mod restores;
pub mod support;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
pub mod version;
pub mod view;
