//! The options that the subcommands of `barnabas mirror` share.

use std::time::Duration;

use clap::Args;

use crate::access::Access;
use barnabas_client::ClusterOptions;
use barnabas_mirror::Selection;
use barnabas_tool_support::defaults;
use barnabas_tool_support::session::ClientProperties;

const CLIENT_ID: &str = "barnabas-mirror";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(super) struct TargetArgs {
    /// Brokers of the target, separated by commas. [default: $BARNABAS_BOOTSTRAP_SERVER or localhost:9092]
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// A file with properties of the client for the target, for TLS and SASL. [default: $BARNABAS_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct SourceArgs {
    /// Brokers of the source, separated by commas. [default: bootstrap.servers in --source-config]
    #[arg(long, value_name = "HOST:PORT")]
    source_server: Option<String>,
    /// A file with properties of the client for the source, for TLS and SASL.
    #[arg(long, value_name = "FILE")]
    source_config: Option<String>,
}

/// The topics of a promotion or a reversal.
#[derive(Debug, Args)]
pub(super) struct TopicArgs {
    /// Regular expressions for whole names of topics, separated by commas.
    #[arg(
        long,
        alias = "topic",
        value_name = "PATTERN,...",
        value_delimiter = ','
    )]
    #[arg(required_unless_present = "all")]
    topics: Vec<String>,
    /// Take all mirrored topics.
    #[arg(long, conflicts_with = "topics")]
    all: bool,
    /// Leave out these topics.
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    exclude_topics: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct GroupArgs {
    /// The groups whose offsets are copied, as regular expressions for whole names. [default: all]
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    groups: Vec<String>,
    /// Leave out these groups.
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    exclude_groups: Vec<String>,
}

impl TargetArgs {
    pub(super) fn options(&self) -> Result<ClusterOptions, String> {
        let access = Access {
            bootstrap_servers: self.bootstrap_server.as_deref(),
            command_config: self.command_config.as_deref(),
            client_id: CLIENT_ID,
            timeout: REQUEST_TIMEOUT,
        };
        access.options()
    }

    pub(super) fn properties(&self) -> Result<ClientProperties, String> {
        let file = self
            .command_config
            .clone()
            .or_else(defaults::command_config);
        ClientProperties::read(file.as_deref()).map_err(|why| format!("--command-config: {why}"))
    }
}

impl SourceArgs {
    pub(super) fn is_given(&self) -> bool {
        self.source_server.is_some() || self.source_config.is_some()
    }

    /// The defaults of the tools do not apply: they name the target, and its credentials.
    pub(super) fn options(&self) -> Result<ClusterOptions, String> {
        let failed = |why| format!("--source-config: {why}");
        let properties = self.properties()?;
        let servers = self.source_server.as_deref();
        let servers = servers.or_else(|| properties.get("bootstrap.servers"));
        let servers = servers.ok_or("name the source with --source-server")?;
        properties
            .cluster_options(servers, CLIENT_ID)
            .map_err(failed)
    }

    pub(super) fn properties(&self) -> Result<ClientProperties, String> {
        let properties = ClientProperties::read(self.source_config.as_deref());
        properties.map_err(|why| format!("--source-config: {why}"))
    }
}

impl TopicArgs {
    pub(super) fn selection(&self) -> Result<Selection, String> {
        Selection::new(&self.topics, &self.exclude_topics)
    }
}

impl GroupArgs {
    pub(super) fn selection(&self) -> Result<Selection, String> {
        Selection::new(&self.groups, &self.exclude_groups)
    }
}
