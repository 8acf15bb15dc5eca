//! The connection of the tools that Kafka lacks, such as `top` and `apply`.

use std::time::Duration;

use barnabas_client::ClusterOptions;
use barnabas_tool_support::defaults;
use barnabas_tool_support::session::ClientProperties;

/// How to reach a cluster.
pub struct Access<'a> {
    /// If this or `command_config` is `None`, the default that all tools share applies.
    pub bootstrap_servers: Option<&'a str>,
    pub command_config: Option<&'a str>,
    pub client_id: &'a str,
    /// The limit for one request, unless the file has `request.timeout.ms`.
    pub timeout: Duration,
}

impl Access<'_> {
    pub fn servers(&self) -> String {
        let default = || defaults::bootstrap_server(self.command_config);
        self.bootstrap_servers.map_or_else(default, str::to_owned)
    }

    /// Reads and checks the properties of the client.
    pub fn options(&self) -> Result<ClusterOptions, String> {
        let default = defaults::command_config();
        let options = ClientProperties::read(self.command_config.or(default.as_deref())).and_then(
            |mut properties| {
                let timeout_ms = self.timeout.as_millis().to_string();
                properties.merge("request.timeout.ms", None, &timeout_ms);
                properties.cluster_options(&self.servers(), self.client_id)
            },
        );
        let source = match (self.command_config, default) {
            (None, Some(_)) => defaults::CONFIG_VARIABLE,
            (Some(_), _) | (None, None) => "--command-config",
        };
        options.map_err(|why| format!("{source}: {why}"))
    }
}
