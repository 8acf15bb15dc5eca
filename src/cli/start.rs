//! The flags of `barnabas start` that stand for the most common options.

use clap::Args;

use super::settings::{self, StartArgs};
use barnabas_config::BrokerConfig;
use barnabas_config::listeners::HttpAddress;
use barnabas_config::origin::{Origin, Setting};

#[derive(Debug, Default, Args)]
pub(super) struct NodeArgs {
    #[command(flatten)]
    pub(super) shortcuts: Shortcuts,
    #[command(flatten)]
    pub(super) options: StartArgs,
}

#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct Shortcuts {
    /// The port for clients instead of 9092, on a node without the option listeners.
    #[arg(long)]
    port: Option<u16>,
    /// Keep the data in this directory. This sets the option log.dirs.
    #[arg(long, value_name = "DIRECTORY", value_parser = parse_directory)]
    data_dir: Option<String>,
    /// The same as --metrics.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "metrics")]
    http: Option<HttpAddress>,
    /// A YAML file with the topics, groups, users, ACLs and quotas that the start creates.
    #[arg(long, value_name = "FILE")]
    resources: Option<String>,
}

fn parse_directory(text: &str) -> Result<String, &'static str> {
    match text.trim().is_empty() || text.contains(',') {
        true => Err("it must be one directory; --override log.dirs=A,B names several"),
        false => Ok(text.to_owned()),
    }
}

impl Shortcuts {
    pub(super) fn load_config(&self, start: &StartArgs) -> Result<BrokerConfig, String> {
        settings::load_completed_config(start, |all| self.add_to(start, all))
    }

    fn add_to(&self, start: &StartArgs, settings: &mut Vec<Setting>) -> Result<(), String> {
        let Self {
            port,
            data_dir,
            http,
            resources,
        } = self;
        let mut addresses = settings.iter().filter(|it| it.name.ends_with("listeners"));
        if let (Some(_), Some(other)) = (port, addresses.next()) {
            let (name, origin) = (&other.name, &other.origin);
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
            let (name, origin) = (name.to_owned(), Origin::CommandLine);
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
