//! `barnabas configs`: describes and changes options of topics, brokers, loggers, groups, client
//! metrics, users, clients and IP addresses, as `kafka-configs.sh`.
//!
//! - `entities`: which resource the options name.
//! - `changes`: the values to set and to remove.
//! - `resources`: topics, brokers, loggers, groups and client metrics.
//! - `quotas`: users, clients and IP addresses.
//! - `credentials`: the SCRAM credentials of users.
//! - `failure`: why the tool ends without success.

mod changes;
mod credentials;
mod entities;
mod failure;
mod quotas;
mod resources;

use std::process::ExitCode;

use self::changes::Changes;
use self::entities::Entities;
use self::failure::Failure;
use super::{admin, json_output};
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::{print_error, print_line, print_single_line};
use barnabas_tool_support::session::{BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "configs",
    Syntax {
        purpose: "This tool describes and changes the options of topics, clients, users, brokers, IP \
                  addresses, client metrics and groups.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            BOOTSTRAP_CONTROLLER,
            json_output::OPTION,
            OptionSpec::flag("describe", "List options that were set."),
            OptionSpec::flag("alter", "Set or remove options."),
            OptionSpec::flag(
                "all",
                "With --describe, also list defaults and static options.",
            ),
            OptionSpec::with_value(
                "entity-type",
                "String",
                "topics, clients, users, brokers, broker-loggers, ips, client-metrics or groups.",
            ).repeatable(),
            OptionSpec::with_value(
                "entity-name",
                "String",
                "The name of the topic, client, user, group or client metrics, the id of the broker, \
                 or the IP address.",
            ).repeatable(),
            OptionSpec::flag(
                "entity-default",
                "The defaults for all clients, users, brokers or IP addresses.",
            ),
            OptionSpec::with_value(
                "add-config",
                "String",
                "Options to set: k1=v1,k2=[v1,v2],k3=v3. Brackets enclose values with commas, \
                 as in SCRAM-SHA-256=[iterations=8192,password=secret].",
            ),
            OptionSpec::with_value(
                "add-config-file",
                "String",
                "A properties file with options to set.",
            ),
            OptionSpec::with_value("delete-config", "String", "Options to remove: k1,k2.").repeatable(),
            OptionSpec::with_value("topic", "String", "The name of the topic."),
            OptionSpec::with_value("client", "String", "The id of the client."),
            OptionSpec::flag("client-defaults", "The defaults for all clients."),
            OptionSpec::with_value("user", "String", "The name of the user."),
            OptionSpec::flag("user-defaults", "The defaults for all users."),
            OptionSpec::with_value("broker", "String", "The id of the broker."),
            OptionSpec::flag("broker-defaults", "The defaults for all brokers."),
            OptionSpec::with_value(
                "broker-logger",
                "String",
                "The id of the broker whose log levels are meant.",
            ),
            OptionSpec::with_value("ip", "String", "The IP address."),
            OptionSpec::flag("ip-defaults", "The defaults for all IP addresses."),
            OptionSpec::with_value("group", "String", "The id of the group."),
            OptionSpec::with_value(
                "client-metrics",
                "String",
                "The name of the client metrics.",
            ),
        ],
    },
    |options| Box::pin(json_output::with_options(options, &["describe"], run)),
);

async fn run(options: Options) -> ExitCode {
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Printed(exit_code)) => exit_code,
        Err(Failure::Invalid(message)) => {
            outcome::report(message);
            ExitCode::FAILURE
        }
        Err(Failure::Other(error)) => {
            let words = options.in_order().map(|(name, value)| match value {
                Some(list) if name == "add-config" => {
                    format!("--{name} {}", credentials::without_passwords(list))
                }
                Some(value) => format!("--{name} {value}"),
                None => format!("--{name}"),
            });
            let words: Vec<String> = words.collect();
            outcome::report_or(&error, || {
                print_error(format_args!(
                    "Error while executing config command with args '{}'\n{error}",
                    words.join(" ")
                ));
            });
            ExitCode::FAILURE
        }
    }
}

async fn execute(options: &Options) -> Result<(), Failure> {
    if options.has("alter") == options.has("describe") {
        let message = "Command must include exactly one action: --describe, --alter";
        return Err(options.reject(message).into());
    }
    options.forbid("describe", &["add-config", "delete-config"])?;
    let entities = Entities::parse(options).await?;
    if options.has("alter") {
        Changes::check_options(options)?;
    }
    let mut admin = admin::connect_with(options).await?;
    if options.has("describe") {
        return match entities.main_type().resource_type() {
            Some(kind) => {
                resources::describe(&mut admin, &entities, kind, options.has("all")).await
            }
            None => quotas::describe(&mut admin, &entities).await,
        };
    }

    let name = entities.require_names()?.to_owned();
    let changes = Changes::parse(options)?;
    let kind = entities.main_type();
    match kind.resource_type() {
        Some(resource) => resources::alter(&mut admin, kind, resource, &name, &changes).await?,
        None => quotas::alter(&mut admin, &entities, &changes).await?,
    }
    if name.is_empty() {
        let kind = kind.name();
        print_line(format_args!(
            "Completed updating default config for {kind} in the cluster."
        ));
    } else {
        let kind = kind.singular();
        print_single_line(format_args!("Completed updating config for {kind} {name}."));
    }
    Ok(())
}
