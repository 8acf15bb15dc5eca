//! `barnabas dev`: a cluster in one process, with an HTTP API through which tests control it. No other
//! command reaches this layer.
//!
//! - `ports`: the ports of the nodes, which stay reserved while a node is down.
//! - `options`: the options of each node.
//! - `data_dir`: the directories of the nodes, and the proof that no normal node has used them.
//! - `node`: one start of a node, on threads of its own.
//! - `cluster`: starts, stops and resets the nodes.
//! - `control`: the HTTP API.

mod cluster;
mod control;
mod data_dir;
mod node;
mod options;
mod ports;

pub(crate) use self::cluster::Cluster;
pub(crate) use self::control::{ControlServer, parse_host};
pub(crate) use self::data_dir::DataLocation;
pub(crate) use self::options::NodeOptions;
pub(crate) use self::ports::Ports;
