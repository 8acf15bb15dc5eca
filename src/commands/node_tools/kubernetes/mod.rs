//! `barnabas kubernetes`: the logic of the Helm chart, which therefore needs no shell.
//!
//! - `prepare`: writes the options of one pod
//! - `api`: reads its zone and its load balancer from the API server
//! - `shrink`: refuses to remove brokers that hold replicas
//! - `upgrade`: checks the declared resources before they change
//! - `installed`: compares new values with those of the installed release

mod api;
mod installed;
mod prepare;
mod shrink;
mod upgrade;

use std::process::ExitCode;

use clap::Subcommand;

use barnabas_server::StopSignals;
use barnabas_tool_support::output::print_error;
use barnabas_tool_support::tool::run_to_end;

#[derive(Debug, Subcommand)]
pub enum KubernetesCommand {
    /// Write server.properties and client.properties for one pod.
    Prepare(Box<prepare::PrepareArgs>),
    /// Fail if a smaller StatefulSet would remove a broker that holds replicas.
    CanShrink(shrink::ShrinkArgs),
    /// Check the declared resources, and apply a changed min.insync.replicas.
    BeforeUpgrade(Box<upgrade::UpgradeArgs>),
}

pub fn run(command: &KubernetesCommand) -> ExitCode {
    run_to_end(async {
        let result = Box::pin(run_until_signal(command)).await;
        ExitCode::from(u8::from(result.map_err(print_error).is_err()))
    })
}

/// A command is process 1 of its container, for which the kernel ignores signals without a handler.
async fn run_until_signal(command: &KubernetesCommand) -> Result<(), String> {
    let signals = StopSignals::install();
    let mut signals = signals.map_err(|why| format!("cannot handle signals: {why}"))?;
    let work = async {
        match command {
            KubernetesCommand::Prepare(args) => prepare::run(args).await,
            KubernetesCommand::CanShrink(args) => shrink::check(args).await,
            KubernetesCommand::BeforeUpgrade(args) => upgrade::run(args).await,
        }
    };
    tokio::select! {
        biased;
        () = signals.received() => Err("stopped by a signal".to_owned()),
        result = Box::pin(work) => result,
    }
}
