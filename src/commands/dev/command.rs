//! `barnabas dev`: runs a cluster for tests until a signal arrives, or its parent ends.
//!
//! Standard output gets the addresses once the cluster is ready. The log goes to standard error.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use tokio::sync::oneshot;

use crate::cluster::{Choices, Cluster};
use crate::control::{ControlServer, parse_host};
use crate::data_dir::DataLocation;
use crate::leases::Leases;
use crate::options::{NodeOptions, check_metrics_ports};
use crate::ports::Ports;
use crate::printed::{address_lines, warning_lines};
use crate::registry::RegistryRelay;
use crate::test_settings::TestSettings;
use barnabas_base::logging::warn;
use barnabas_config::listeners::HttpAddress;
use barnabas_logging::{Stream, fail};
use barnabas_os::disk::Disk;
use barnabas_os::tasks::spawn_thread;
use barnabas_os::{limits, signals};
use barnabas_server::StopSignals;
use barnabas_settings::StartArgs;

const LOGGER: &str = "barnabas::cli::dev";

/// Replaces the help of `--metrics`, whose usual port belongs to the control API in this command.
const METRICS_HELP: &str = "Serve the metrics and health checks of the first broker, for example at \
                            localhost:9405; the others follow";

#[derive(Debug, Args)]
// The container image puts its defaults before the arguments of the user, which must override them.
#[command(args_override_self = true)]
#[command(mut_arg("metrics", |it| it.help(METRICS_HELP)))]
pub struct DevArgs {
    #[command(flatten)]
    settings: TestSettings,
    /// The port of the first broker; the others follow. With 0, each gets a free port.
    #[arg(long, value_name = "FIRST", default_value_t = 9092)]
    port: u16,
    /// The address on which the brokers listen; 0.0.0.0 for all interfaces.
    #[arg(long, default_value = "127.0.0.1", value_parser = parse_host)]
    host: String,
    /// The host name that the brokers advertise to clients.
    #[arg(long, value_name = "HOST", value_parser = parse_host)]
    advertised_host: Option<String>,
    /// The address of the console, and of the control API, which has no login. Port 0 is a free port,
    /// and :9404 stands for all interfaces.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9404")]
    http: HttpAddress,
    /// Serve a schema registry at this address, such as localhost:8081. Port 0 is a free port.
    #[arg(long, value_name = "HOST:PORT")]
    registry: Option<HttpAddress>,
    /// A name by which the console and the control API are reached; can be repeated.
    #[arg(long, value_name = "NAME", value_parser = parse_host)]
    allow_host: Vec<String>,
    /// Keep the data in this directory. Otherwise it is temporary, and removed at the exit.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Write the addresses to this file. It is empty whenever the cluster is not ready.
    #[arg(long, value_name = "FILE")]
    address_file: Vec<PathBuf>,
    /// Exit when standard input closes. Connect a pipe to it so that a killed test leaves no
    /// cluster running.
    #[arg(long)]
    exit_with_stdin: bool,
    /// Leave the process group of the parent, so that the data is removed even after a kill of
    /// that whole group.
    #[arg(long, requires = "exit_with_stdin")]
    new_session: bool,
    /// Take no options from KAFKA_* and CLUSTER_ID, which may be meant for the application under
    /// test. The file of --resources can still refer to them.
    #[arg(long)]
    ignore_variables: bool,
    /// Print a line WARNING=... before the addresses for options that are ignored.
    #[arg(long)]
    print_warnings: bool,
    #[command(flatten)]
    options: StartArgs,
}

/// Runs the cluster until it is stopped, and returns the exit code.
pub fn run(args: DevArgs) -> ExitCode {
    let _log = barnabas_logging::initialize(Stream::Stderr);
    if args.new_session {
        signals::leave_process_group();
    }
    limits::raise_open_file_limit();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let ended = runtime.map(|runtime| {
        let ended = runtime.block_on(Box::pin(run_cluster(args)));
        runtime.shutdown_background();
        ended
    });
    match ended {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(why)) => fail(&why),
        Err(why) => fail(&format!("the async runtime cannot start: {why}")),
    }
}

async fn run_cluster(mut args: DevArgs) -> Result<(), String> {
    let signals = StopSignals::install();
    let mut signals = signals.map_err(|why| format!("cannot install signal handlers: {why}"))?;
    let names = args.allow_host.iter().chain(&args.advertised_host);
    let control = ControlServer::bind(&args.http, names.cloned().collect()).await;
    let control =
        control.map_err(|why| format!("the control API cannot listen on {}: {why}", args.http))?;
    let mut registry = None;
    if let Some(address) = &args.registry {
        let bound = RegistryRelay::bind(address).await;
        registry = Some(
            bound
                .map_err(|why| format!("the schema registry cannot listen on {address}: {why}"))?,
        );
    }
    let cluster = open_cluster(&mut args, registry.as_ref()).await?;
    let result = tokio::select! {
        biased;
        () = signals.received() => Ok(()),
        ended = end_of_stdin(), if args.exit_with_stdin => ended,
        failed = serve(&args, control, registry, &cluster) => failed,
    };
    let emptied = write_address_file(&args, "");
    cluster.close().await;
    result.and(emptied)
}

async fn end_of_stdin() -> Result<(), String> {
    let (sender, ended) = oneshot::channel();
    // After a signal, the runtime would wait for this read if it were a blocking job.
    let read = move || drop(sender.send(io::copy(&mut io::stdin(), &mut io::sink())));
    spawn_thread("stdin", read).map_err(|why| format!("cannot read standard input: {why}"))?;
    // A terminal or a socket can also end with an error.
    let _ = ended.await;
    Ok(())
}

/// Writes `addresses` to each `--address-file`. A file is overwritten in place, since it may be a
/// device or a mount.
fn write_address_file(args: &DevArgs, addresses: &str) -> Result<(), String> {
    args.address_file.iter().try_for_each(|file| {
        let written = Disk.overwrite_without_sync(file, addresses.as_bytes());
        written.map_err(|why| format!("{}: {why}", file.display()))
    })
}

async fn open_cluster(
    args: &mut DevArgs,
    registry: Option<&RegistryRelay>,
) -> Result<Arc<Cluster>, String> {
    let settings = args.settings.clone();
    if let Some(file) = &settings.resources {
        let option = ("declared.resources.file".to_owned(), file.clone());
        args.options.overrides.push(option);
    }
    args.options.ignores_variables = args.ignore_variables;
    let ids = settings.broker_ids();
    let ports = Ports::reserve(ids, &args.host, args.port, registry.is_some()).await?;
    let location = DataLocation::new(args.data_dir.as_deref())?;
    let options = NodeOptions {
        ports: &ports,
        location: &location,
    };
    let mut given_options = BTreeMap::new();
    let first = barnabas_settings::load_completed_config(&args.options, |all| {
        given_options.extend(all.iter().map(|it| (it.name.clone(), it.value.clone())));
        options.complete(all)
    })?;
    // An attaching test repeats these as they were written, with their placeholders.
    given_options.extend(args.options.overrides.iter().cloned());
    let configs = options.configs(&first.config)?;
    check_metrics_ports(&configs, &args.http)?;
    let registry = registry.map(RegistryRelay::address).transpose();
    let choices = Choices {
        advertised_host: args.advertised_host.take(),
        registry: registry.map_err(|why| format!("the schema registry has no address: {why}"))?,
        leases: Leases::new(settings, args.exit_with_stdin),
        given_options,
        warnings: first.mistakes,
    };
    Cluster::open(ports, location, configs, choices).map_err(|fault| fault.to_string())
}

/// Starts the cluster, the control API and the schema registry, and publishes their addresses.
/// Returns only after a failure.
async fn serve(
    args: &DevArgs,
    control: ControlServer,
    registry: Option<RegistryRelay>,
    cluster: &Arc<Cluster>,
) -> Result<(), String> {
    write_address_file(args, "")?;
    cluster.start().await.map_err(|fault| fault.to_string())?;
    if control.is_public() {
        warn!(
            "the control API listens on {} without a login: every client of that port can delete \
             all data",
            args.http
        );
    }
    let mut addresses = address_lines(cluster, Some(&control.url()));
    let server = control.serve(cluster.clone());
    let _server = server.map_err(|why| format!("the control API cannot listen: {why}"))?;
    if let Some(registry) = registry {
        let served = registry.serve(cluster);
        served.map_err(|why| format!("the schema registry cannot listen: {why}"))?;
    }
    write_address_file(args, &addresses)?;
    if args.print_warnings {
        addresses.insert_str(0, &warning_lines(&cluster.warnings));
    }
    // Writing fails if the reader has closed the pipe.
    let _ = io::stdout().write_all(addresses.as_bytes());
    std::future::pending().await
}
