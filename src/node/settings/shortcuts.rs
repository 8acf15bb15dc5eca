//! The flags of `barnabas start` that stand for the most common options.

use clap::Args;

use crate::loading::{StartArgs, load_completed_config};
use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_config::listeners::HttpAddress;
use barnabas_config::origin::{Origin, Setting};

const LOGGER: &str = "barnabas::cli::start";

#[derive(Debug, Default, PartialEq, Args)]
pub struct Shortcuts {
    /// The client port, instead of 9092. Cannot be combined with the listeners option. With
    /// --config, the port is open on all interfaces.
    #[arg(long)]
    port: Option<u16>,
    /// Keep the data in this directory. This sets the option log.dirs.
    #[arg(long, value_name = "DIRECTORY", value_parser = parse_directory)]
    data_dir: Option<String>,
    /// The same as --metrics.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "metrics")]
    http: Option<HttpAddress>,
    /// A YAML file with the topics, groups, users, ACLs, quotas and schemas to create at startup.
    #[arg(long, value_name = "FILE")]
    resources: Option<String>,
}

fn parse_directory(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() || text.contains(',') {
        Err("it must be one directory; --override log.dirs=A,B names several")
    } else {
        Ok(text.to_owned())
    }
}

impl Shortcuts {
    pub fn load_config(&self, start: &StartArgs) -> Result<BrokerConfig, String> {
        Ok(load_completed_config(start, |all| self.add_to(start, all))?.config)
    }

    /// Warns that with a configuration file Kafka's defaults apply: all interfaces, and data in
    /// `/tmp`. They surprise a user who has started without one before.
    pub fn warn_of_kafka_defaults(&self, start: &StartArgs, config: &BrokerConfig) {
        let has_default_host = self.port.is_some() || !config.given.contains_key("listeners");
        let listeners = match self.port {
            Some(port) => format!("listeners=PLAINTEXT://localhost:{port} (in place of --port)"),
            None => "listeners=PLAINTEXT://localhost:9092".to_owned(),
        };
        let is_open = has_default_host.then_some(("listens on all interfaces", listeners.as_str()));
        let is_temporary = config.implied.contains(&"log.dirs").then_some((
            "keeps its data in /tmp/kafka-logs, which the system may delete",
            "log.dirs",
        ));
        let (effects, options): (Vec<_>, Vec<_>) = is_open.into_iter().chain(is_temporary).unzip();
        if start.config.is_some() && !effects.is_empty() {
            warn!(
                "with a configuration file, Kafka's defaults apply: this node {}. To change that, \
                 set {} in the file; see docs/deploy/configure.md",
                effects.join(", and "),
                options.join(" and ")
            );
        }
    }

    /// Appends the options that the flags stand for. Fails if another setting contradicts a flag.
    fn add_to(&self, start: &StartArgs, settings: &mut Vec<Setting>) -> Result<(), String> {
        let Self {
            port,
            data_dir,
            http,
            resources,
        } = self;
        let mut addresses = settings.iter().filter(|it| it.name.ends_with("listeners"));
        if let (Some(_), Some(other)) = (port, addresses.next()) {
            let name = &other.name;
            let origin = &other.origin;
            return Err(format!(
                "--port cannot be combined with {name} ({origin}): change the port there"
            ));
        }
        // The interfaces stay those of the default: all with a file, and otherwise the loopback.
        let host = if start.config.is_some() {
            ""
        } else {
            "localhost"
        };
        let options = [
            (
                "listeners",
                port.map(|port| format!("PLAINTEXT://{host}:{port}")),
            ),
            ("log.dirs", data_dir.clone()),
            ("http.address", http.as_ref().map(ToString::to_string)),
            ("declared.resources.file", resources.clone()),
        ];
        for (name, value) in options {
            let Some(value) = value else { continue };
            if start
                .overrides
                .iter()
                .any(|it| it.0 == name && it.1 != value)
            {
                return Err(format!(
                    "--override {name} contradicts another flag, which sets it to {value}"
                ));
            }
            let name = name.to_owned();
            let origin = Origin::CommandLine;
            settings.push(Setting {
                name,
                value,
                java_value: None,
                origin,
            });
        }
        Ok(())
    }
}
