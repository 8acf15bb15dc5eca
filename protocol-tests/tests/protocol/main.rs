//! The protocol tests, by subject. They form one program, because each further one is compiled and
//! linked on its own.
//!
//! A test is in the first tier unless its path has a module named `second`, `release` or
//! `release_alone`. Those modules need the feature `later-tiers`; see `protocol-tests/README.md`.

#![allow(
    clippy::disallowed_methods,
    clippy::large_futures,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "these rules of the root package are for the broker, and a test acts as its client"
)]

mod administration;
#[cfg(feature = "later-tiers")]
mod applications;
mod clients;
mod clusters;
mod console;
#[cfg(feature = "later-tiers")]
mod containers;
#[cfg(feature = "later-tiers")]
mod costs;
mod dev;
mod groups;
#[cfg(feature = "later-tiers")]
mod installation;
#[cfg(feature = "later-tiers")]
mod kubernetes;
mod manual;
mod mirror;
#[cfg(feature = "later-tiers")]
mod monitoring;
mod newer;
mod operations;
#[cfg(feature = "later-tiers")]
mod procedures;
mod queues;
mod registry;
#[cfg(feature = "later-tiers")]
mod remote_azure;
mod remote_operations;
#[cfg(feature = "later-tiers")]
mod remote_s3;
mod requests;
mod security;
#[cfg(feature = "later-tiers")]
mod shop;
mod storage;
#[cfg(feature = "later-tiers")]
mod streams;
mod tiered;
mod tools;
mod transactions;
