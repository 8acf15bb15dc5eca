//! `barnabas health`: asks a node whether it is live, ready or can be stopped.
//!
//! - `http`: asks the HTTP server of a node.
//! - `kafka`: asks a node without one through Kafka's protocol.

pub(super) mod http;
mod kafka;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;

use barnabas_config::listeners::{HttpAddress, print_endpoints};
use barnabas_config::{BrokerConfig, Endpoint};
use barnabas_http::{ACCEPT_UNAVOIDABLE, Answer, Question};
use barnabas_os::{clock, net};
use barnabas_settings::{Shortcuts, StartArgs, parse_override};
use barnabas_tool_support::output::print_failure;

/// Names the properties file of the node, in place of `--config`.
const CONFIG_VARIABLE: &str = "BARNABAS_HEALTH_CONFIG";
/// The delay between two attempts of `--wait`.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The time after which `--wait` first prints why it waits, and the least time between such reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// The time limit for connecting to an advertised address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub struct HealthArgs {
    /// What to ask.
    #[arg(value_enum, default_value = "ready")]
    question: Question,
    /// The HTTP server of the node, in place of its options.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "of_options")]
    address: Option<HttpAddress>,
    /// Ask again until the answer is yes, for at most this long.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    /// With can-stop: accept losses that no waiting avoids, as of partitions with one replica.
    #[arg(long)]
    accept_unavoidable: bool,
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten, next_help_heading = "The same arguments of the node's start")]
    shortcuts: Shortcuts,
}

/// The arguments that concern the options of a node.
#[derive(Debug, Args)]
#[group(id = "of_options")]
struct NodeArgs {
    /// The properties file of the node. Without one, KAFKA_* variables and the defaults apply.
    /// [default: $BARNABAS_HEALTH_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// An option that the node was started with; can be repeated. All options are then read as by
    /// `start`.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
    /// The same argument of the node's start.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<HttpAddress>,
    /// Also require that the advertised addresses accept connections from here.
    #[arg(long)]
    advertised: bool,
    /// A node that is only a controller just has to be live, so that the controllers of a cluster can
    /// be started one after the other.
    #[arg(long)]
    controller_may_wait: bool,
}

/// Where the question goes.
enum Target<'a> {
    Http(HttpAddress),
    Kafka(&'a BrokerConfig),
}

/// Asks the node, and returns the exit code: 0 for yes.
pub fn run(args: &HealthArgs) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(why) => return print_failure(&format!("the async runtime cannot start: {why}")),
    };
    let checked = runtime.block_on(check(args));
    // A name lookup that has timed out must not delay the exit.
    runtime.shutdown_background();
    match checked {
        Ok(answer) if answer.is_yes && answer.lines.is_empty() => ExitCode::SUCCESS,
        Ok(answer) => {
            let failure = print_failure(answer.to_string().trim_end());
            if answer.is_yes {
                ExitCode::SUCCESS
            } else {
                failure
            }
        }
        Err(why) => print_failure(&why),
    }
}

/// Returns the last answer. An error is a mistake in the arguments or the options.
async fn check(args: &HealthArgs) -> Result<Answer, String> {
    if args.accept_unavoidable && args.question != Question::CanStop {
        return Err("--accept-unavoidable applies only to can-stop".to_owned());
    }
    let config = args.read_options()?;
    let mut question = args.question;
    let mut advertised = &[][..];
    if let Some(config) = &config {
        if args.node.controller_may_wait && question == Question::Ready && !config.roles.broker {
            question = Question::Live;
        }
        if args.node.advertised {
            advertised = &config.endpoints.advertised;
        }
    }
    let target = args.target(config.as_ref())?;
    let deadline = clock::now() + Duration::from_secs(args.wait.into());
    let mut reported = Vec::new();
    let mut report_at = clock::now() + REPORT_INTERVAL;
    loop {
        let mut answer = match &target {
            Target::Http(address) => {
                http::ask(
                    address,
                    question,
                    args.accept_unavoidable.then_some(ACCEPT_UNAVOIDABLE),
                )
                .await
            }
            Target::Kafka(config) => kafka::ask(config, question).await,
        };
        let unreachable = join_all(advertised.iter().map(unreachable)).await;
        for reason in unreachable.into_iter().flatten() {
            answer.is_yes = false;
            answer.lines.push(reason);
        }
        if answer.is_yes || clock::now() >= deadline {
            return Ok(answer);
        }
        if clock::now() >= report_at && answer.lines != reported {
            // Writing fails if the reader has closed the pipe.
            let _ = write!(std::io::stderr(), "waiting: {answer}");
            reported = answer.lines;
            report_at = clock::now() + REPORT_INTERVAL;
        }
        clock::sleep(RETRY_DELAY).await;
    }
}

impl HealthArgs {
    /// The options of the node; `None` if its address is given.
    fn read_options(&self) -> Result<Option<BrokerConfig>, String> {
        let node = &self.node;
        let of_variable = std::env::var_os(CONFIG_VARIABLE).filter(|it| !it.is_empty());
        let file = node
            .config
            .clone()
            .or_else(|| of_variable.map(PathBuf::from));
        match &file {
            _ if self.address.is_some() => Ok(None),
            Some(file) if node.overrides.is_empty() && self.shortcuts == Shortcuts::default() => {
                barnabas_settings::load_file(file).map(Some)
            }
            Some(_) | None => self
                .shortcuts
                .load_config(&StartArgs {
                    config: file.clone(),
                    overrides: node.overrides.clone(),
                    ..StartArgs::default()
                })
                .map(Some),
        }
    }

    fn target<'a>(&self, config: Option<&'a BrokerConfig>) -> Result<Target<'a>, String> {
        let given = self.address.as_ref().or(self.node.metrics.as_ref());
        let address = given.or_else(|| config?.http.as_ref());
        // The options do not show which port the system has chosen for port 0.
        match (address.filter(|it| it.port != 0), config) {
            (Some(address), _) => Ok(Target::Http(address.clone())),
            (None, Some(config)) if self.question != Question::CanStop => Ok(Target::Kafka(config)),
            (None, _) => Err(
                "this check needs the port of the node's HTTP server: start the node with \
                 http.address, and pass its options or --address"
                    .to_owned(),
            ),
        }
    }
}

/// Returns the reason if an advertised address accepts no connection. Port 0 is not checked, since
/// the node replaces it with the port that it listens on.
async fn unreachable(endpoint: &Endpoint) -> Option<String> {
    if endpoint.port == 0 {
        return None;
    }
    let host = if endpoint.is_wildcard() {
        "localhost"
    } else {
        &endpoint.host
    };
    let cause = match clock::timeout(CONNECT_TIMEOUT, net::connect(host, endpoint.port)).await {
        Ok(connected) => connected.err()?.to_string(),
        Err(_) => "it does not respond in time".to_owned(),
    };
    let address = print_endpoints(std::slice::from_ref(endpoint));
    Some(format!("advertised: {address} cannot be reached: {cause}"))
}
