//! The flags of `barnabas balance`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};

use super::super::values;
use crate::access::Access;
use barnabas_admin::planner::model::Goal;

/// The time after which a broker counts as unreachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct BalanceArgs {
    /// One or more brokers, separated by commas. [default: $BARNABAS_BOOTSTRAP_SERVER or localhost:9092]
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// A file with properties of the client, for TLS and SASL. [default: $BARNABAS_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// Empty these brokers, and move no other replica: 4,5.
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    #[arg(value_parser = value_parser!(i32).range(0..))]
    drain: Vec<i32>,
    /// Give each partition this number of replicas, and move no other replica.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Look only at these topics. The default is all topics, including the internal ones.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    /// Check and use a plan in Kafka's reassignment format instead of making one.
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["drain", "replication_factor", "topics"])]
    pub(super) plan: Option<PathBuf>,
    /// Accept a drain or a plan that leaves partitions in fewer racks.
    #[arg(long)]
    allow_fewer_racks: bool,
    /// Print the plan in Kafka's reassignment format.
    #[arg(long, conflicts_with = "execute")]
    pub(super) json: bool,
    /// Carry out the plan. If it is interrupted, run the same command again to resume.
    #[arg(long)]
    pub(super) execute: bool,
    /// Limit each broker's reassignment traffic to this many bytes per second in each direction.
    #[arg(
        long,
        value_name = "RATE",
        default_value = "50MB",
        allow_hyphen_values = true
    )]
    #[arg(value_parser = values::byte_rate)]
    pub(super) throttle: f64,
    /// The number of partitions that are copied at the same time.
    // The limit keeps the lists of throttled replicas below the largest value of an option.
    #[arg(long, value_name = "COUNT", default_value = "10")]
    #[arg(value_parser = value_parser!(u16).range(1..=500))]
    pub(super) batch: u16,
    /// The time without any progress after which --execute gives up.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "5min",
        allow_hyphen_values = true
    )]
    #[arg(value_parser = values::interval)]
    pub(super) timeout: Duration,
    /// With --execute: cancel the moves of an interrupted run, and remove its throttles.
    #[arg(long, requires = "execute")]
    #[arg(conflicts_with_all = ["drain", "replication_factor", "topics", "plan"])]
    pub(super) cancel: bool,
}

impl BalanceArgs {
    pub(super) fn access(&self) -> Access<'_> {
        Access {
            bootstrap_servers: self.bootstrap_server.as_deref(),
            command_config: self.command_config.as_deref(),
            client_id: "barnabas-balance",
            timeout: REQUEST_TIMEOUT,
        }
    }

    pub(super) fn goal(&self) -> Goal {
        Goal {
            drain: self.drain.iter().copied().collect(),
            replication_factor: self.replication_factor.map(usize::from),
            allows_fewer_racks: self.allow_fewer_racks,
        }
    }
}
