//! The durable state of share partitions (KIP-932), kept in `__share_group_state`.
//!
//! - `requests`: the requests to the share coordinator.
//! - `records`: its records.
//! - `ranges`: merges ranges of offsets.
//! - `machine`: the state machine of one partition of the topic.
//! - `coordinator`: the state machines of this node.
//! - `wire`: the requests and their responses as Kafka's messages.
//! - `persister`: sends requests to the right coordinator, on this broker or on another one.
//! - `writes`: orders, merges and batches the writes among them.

mod coordinator;
mod machine;
#[cfg(test)]
mod machine_test;
mod persister;
#[cfg(test)]
mod persister_test;
mod ranges;
pub mod records;
pub mod requests;
mod wire;
mod writes;

pub use coordinator::ShareCoordinator;
pub use persister::{Persister, TopicCreator};
pub(crate) use requests::StateSummary;
pub use requests::{
    DeleteState, InitializeState, ReadState, ReadSummary, SharePartitionKey, StateBatch,
    StoredState, WriteState,
};
pub use wire::StateCall;
pub use writes::PendingWrite;
