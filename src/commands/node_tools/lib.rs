//! The commands that prepare, start, probe and stop a node. Service managers, the container image
//! and the Helm chart call them.
//!
//! - `setup`: writes the configuration of a container.
//! - `kubernetes`: the logic of the Helm chart.
//! - `start`: runs a node.
//! - `health`: asks a node whether it is live, ready or can be stopped.
//! - `server_stop`: sends a signal to the nodes of this machine.

pub mod health;
pub mod kubernetes;
pub mod server_stop;
pub mod setup;
pub mod start;
