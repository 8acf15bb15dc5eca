//! Starts and stops a node, and connects its parts.
//!
//! - `node`: starts all parts of this process in order, and stops them in reverse.
//! - `parts`: what both roles share.
//! - `listeners`: their sockets.
//! - `running_listeners`: serves them, and follows changes of the options.
//! - `authentication`: the SASL settings of listeners and of connections to other nodes.
//! - `credentials`: the users and delegation tokens of the metadata, for logins.
//! - `fault`: why a start fails.
//! - `signals`: the signals that stop a node.
//! - `broker`: starts and stops the broker.
//! - `broker_services`: creates its coordinators and the other services of its handlers.
//! - `declared`: applies the declared resources while the broker starts.
//! - `declared_changes`: applies them again when their file changes.
//! - `local_transport`: carries their calls to the controller without a listener.
//! - `controller`: runs the active controller while this node leads the quorum.
//! - `exit_watch`: finds proof that the process of a broker has ended.
//! - `authorization`: creates the authorizer.
//! - `option_rules`: decides which options the controller accepts.
//! - `registration`: registers both roles with the active controller.
//! - `lifecycle`: heartbeats and controlled shutdown of the broker.
//! - `peer_checks`: checks whether the broker can connect to others.
//! - `publish`: passes each new metadata image to all parts of the node.
//! - `event_log`: logs the start, changes of the cluster, and states that last.
//! - `shared_addresses`: warns of brokers that advertise the same address.
//! - `assignments`: reports to the controller which directory contains each replica.
//! - `preflight`: compares options and directories before anything is written.
//! - `rehearsal`: runs the steps of a start that only read, for `barnabas check`.
//! - `membership`: decides whether the node is alone or a member of a cluster.
//! - `cluster_levels`: asks the controllers whether this release supports their cluster.
//! - `dirs`: opens the data directories at the start.
//! - `disks`: watches their disks, and reacts to one that is slow or hangs.
//! - `cut_off`: sends clients away from a broker that can no longer follow the metadata.
//! - `console`: the console of a node, and its port.
//! - `registry`: the schema registry of a broker, and its port.
//! - `tiered`: starts tiered storage, and refuses logs whose remote records it cannot reach.
//! - `backup`: starts the backup, and loads the replicas of a restored cluster.
//! - `unsupported`: warnings about requested features that this release does not support.
//! - `unusable_options`: the options that a node cannot use, and starts without.
//! - `security_hints`: warnings about options that seem to protect a node, but do not.
//! - `settings`: derives the settings of the quorum and the controller from the options.

mod assignments;
mod authentication;
mod authorization;
mod backup;
mod broker;
mod broker_services;
mod cluster_levels;
mod console;
mod controller;
mod credentials;
mod cut_off;
mod declared;
mod declared_changes;
mod dirs;
mod disks;
mod event_log;
mod exit_watch;
mod fault;
mod lifecycle;
mod listeners;
mod local_transport;
mod membership;
pub mod node;
mod option_rules;
mod parts;
mod peer_checks;
mod preflight;
mod publish;
mod registration;
mod registry;
pub mod rehearsal;
mod running_listeners;
mod security_hints;
mod settings;
mod shared_addresses;
mod signals;
mod tiered;
mod unsupported;
mod unusable_options;

pub use self::authentication::load_login;
pub use self::signals::StopSignals;
pub use self::tiered::tiered_topics;
