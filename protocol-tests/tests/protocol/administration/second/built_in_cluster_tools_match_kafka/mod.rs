//! The sub-commands for the quorum, features, reassignments and elections have the exit codes and
//! the output of Kafka's tools, and the other scripts of Kafka name their substitute.

mod quorum;
mod replicas;
mod scripts;
mod session;
mod voters;
