//! The handlers with which nodes work together, and those that describe the quorum and the APIs.
//!
//! - `table`: these APIs with their versions, listeners and handlers.
//! - `quorum`: describes the quorum, updates features and unregisters brokers.
//! - `voters`: adds and removes voters of the quorum.
//! - `registration`: nodes register with the controller and send heartbeats.
//! - `replica_changes`: brokers report ISR changes and the directories of their replicas.
//! - `registry`: brokers pass on requests to the schema registry.
//! - `backup`: the steps of the backup, and the records of a restored topic.
//! - `mirror`: the links, records, offsets and reports of mirrored topics.
//! - `versions`: ApiVersions.

pub(crate) mod backup;
pub(crate) mod mirror;
pub(crate) mod quorum;
pub(crate) mod registration;
pub(crate) mod registry;
pub(crate) mod replica_changes;
pub mod table;
pub mod versions;
pub(crate) mod voters;
