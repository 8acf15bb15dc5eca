//! `barnabas kubernetes`: the logic of the Helm chart, which therefore needs no shell.
//!
//! - `prepare`: writes the options of one pod
//! - `api`: reads its zone and its load balancer from the API server
//! - `shrink`: refuses to remove brokers that hold replicas

mod api;
mod prepare;
mod shrink;

use std::process::ExitCode;

use clap::Subcommand;

use barnabas_tool_support::output::print_error;
use barnabas_tool_support::tool::run_to_end;

#[derive(Debug, Subcommand)]
pub enum KubernetesCommand {
    /// Write server.properties and client.properties for one pod.
    Prepare(Box<prepare::PrepareArgs>),
    /// Fail if a smaller StatefulSet would remove a broker that holds replicas.
    CanShrink(shrink::ShrinkArgs),
}

pub fn run(command: &KubernetesCommand) -> ExitCode {
    run_to_end(async {
        let result = match command {
            KubernetesCommand::Prepare(args) => Box::pin(prepare::run(args)).await,
            KubernetesCommand::CanShrink(args) => Box::pin(shrink::check(args)).await,
        };
        ExitCode::from(u8::from(result.map_err(print_error).is_err()))
    })
}
