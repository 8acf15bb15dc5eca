//! `barnabas dev`: a cluster in one process, with an HTTP API through which tests control it. No other
//! command reaches this layer.
//!
//! - `command`: the flags of the command, its start and its end.
//! - `test_settings`: the flags that a test chooses.
//! - `printed`: the lines with the addresses of the cluster.
//! - `ports`: the ports of the nodes, which stay reserved while a node is down.
//! - `options`: the options of each node.
//! - `data_dir`: the directories of the nodes, and the proof that no normal node has used them.
//! - `store`: deletes the remote segments of a cluster that is reset or ends.
//! - `node`: one start of a node, on threads of its own.
//! - `cluster`: starts, stops and resets the nodes.
//! - `clear`: the reset that running clients survive.
//! - `open_writes`: ends the transactions that this reset finds open.
//! - `pending`: repeats a check until it succeeds.
//! - `services`: reaches the controller, leaders and coordinators without a listener.
//! - `settle`: waits for the replication and the markers that follow a response.
//! - `expiry`: advances the clock, and runs retention, compaction and expiry.
//! - `leaders`: moves the leader of a partition.
//! - `groups`: one description for groups of all types.
//! - `progress`: the conditions that tests wait for.
//! - `share_progress`: the same for share groups.
//! - `leases`: the turns of tests, and what is deleted between them.
//! - `attach`: fits the cluster to a test that attaches to it.
//! - `probe`: lets that test check the address of the cluster.
//! - `report`: describes the cluster for a failed test.
//! - `registry`: the address of the schema registry.
//! - `control`: the HTTP API.

mod attach;
mod clear;
mod cluster;
mod command;
mod control;
mod data_dir;
mod expiry;
mod groups;
mod leaders;
mod leases;
mod node;
mod open_writes;
mod options;
mod pending;
mod ports;
mod printed;
mod probe;
mod progress;
mod registry;
mod report;
mod services;
mod settle;
mod share_progress;
mod store;
mod test_settings;

pub use self::command::{DevArgs, run};
