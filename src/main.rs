//! Barnabas: a Kafka broker in one small binary.

// The proof that a future is `Send` descends from an HTTP handler through the client and its login.
#![recursion_limit = "256"]

mod api;
mod base;
mod cli;
mod client;
mod config;
mod controller;
mod coordinator;
mod declared;
mod dev;
mod http;
mod log;
mod machine;
mod metadata;
mod net;
mod os;
mod protocol;
mod quorum;
mod replica;
mod router;
mod security;
mod server;
mod share;
#[cfg(test)]
mod sim;
#[cfg(test)]
mod tidy;
mod tools;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: os::allocator::Allocator = os::allocator::Allocator;

fn main() -> ExitCode {
    base::version::set_commit(env!("BARNABAS_COMMIT"));
    os::resolver::avoid_shared_libraries();
    cli::run()
}
