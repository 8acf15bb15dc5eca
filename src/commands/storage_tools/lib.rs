//! The commands that work on stored data: the directories of a node, the remote store and the
//! backup. Unlike the tools of `barnabas_admin_tools`, they need the files or the store themselves,
//! and not only a connection to the cluster.
//!
//! - `storage`: formats and describes log directories.
//! - `quorum`: compares copies of the metadata, and rebuilds a quorum from one of them.
//! - `tiered`: compares a cluster with its remote store, adopts segments, and takes the store over.
//! - `backup`: verifies the backup, and restores a cluster or a topic from it.

pub mod backup;
pub mod quorum;
pub mod storage;
pub mod tiered;
