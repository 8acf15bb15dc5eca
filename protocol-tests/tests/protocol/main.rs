//! The protocol tests, by subject. They form one program, because each further one is compiled and
//! linked on its own.

mod administration;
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
#[cfg(feature = "later-tiers")]
mod monitoring;
mod newer;
mod operations;
#[cfg(feature = "later-tiers")]
mod procedures;
mod queues;
mod registry;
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
