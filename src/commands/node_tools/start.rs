//! `barnabas start`: runs a node until a signal stops it, or it fails.

use std::num::NonZeroUsize;
use std::process::ExitCode;

use clap::Args;

use barnabas_config::BrokerConfig;
use barnabas_logging::{Stream, fail};
use barnabas_os::{limits, per_worker};
use barnabas_server::StopSignals;
use barnabas_server::node::Node;
use barnabas_settings::{Shortcuts, StartArgs};

/// The main runtime has only the tasks that no client's connection runs, such as the quorum.
const MAIN_THREADS_MAX: usize = 4;

#[derive(Debug, Default, Args)]
pub struct NodeArgs {
    #[command(flatten)]
    shortcuts: Shortcuts,
    #[command(flatten)]
    options: StartArgs,
}

/// Runs the node, and returns the exit code.
pub fn run(start: &NodeArgs) -> ExitCode {
    let _log = barnabas_logging::initialize(Stream::Stdout);
    let config = match start.shortcuts.load_config(&start.options) {
        Ok(config) => config,
        Err(why) => return fail(&why),
    };
    if let Ok(Some(count)) = config.node_worker_threads.try_into().map(NonZeroUsize::new) {
        per_worker::set_worker_count(count);
    }
    start
        .shortcuts
        .warn_of_kafka_defaults(&start.options, &config);
    limits::raise_open_file_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(per_worker::worker_count().min(MAIN_THREADS_MAX))
        .enable_all()
        .build();
    match runtime {
        Ok(runtime) => {
            let code = runtime.block_on(run_node(config));
            runtime.shutdown_background();
            code
        }
        Err(why) => fail(&format!("the async runtime cannot start: {why}")),
    }
}

async fn run_node(config: BrokerConfig) -> ExitCode {
    let mut signals = match StopSignals::install() {
        Ok(signals) => signals,
        Err(why) => return fail(&format!("cannot install signal handlers: {why}")),
    };
    let node = tokio::select! {
        started = Node::start(config) => match started {
            Ok(node) => node,
            Err(fault) => return fail(&fault.to_string()),
        },
        () = signals.received() => return ExitCode::SUCCESS,
    };
    let code = tokio::select! {
        () = signals.received() => ExitCode::SUCCESS,
        () = node.wait_for_failure() => ExitCode::FAILURE,
    };
    node.stop().await;
    code
}
