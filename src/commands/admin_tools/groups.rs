//! `barnabas groups`: lists the groups of all types, as `kafka-groups.sh`.

use std::process::ExitCode;

use super::consumer_groups::json;
use super::json_output;
use barnabas_admin::Admin;
use barnabas_admin::groups::GroupFilter;
use barnabas_protocol::subscription::PROTOCOL_TYPE;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::{pad_cell, print_line, shown_cell};
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "groups",
    Syntax {
        purpose: "This tool helps to list groups of all types.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            json_output::OPTION,
            OptionSpec::flag("list", "List the groups with their types and protocols."),
            OptionSpec::with_value(
                "group-type",
                "String: type",
                "Only the groups of this type: classic, consumer, share or streams.",
            ),
            OptionSpec::with_value(
                "protocol",
                "String: protocol",
                "Only the groups with this protocol type, such as connect.",
            ),
            OptionSpec::flag(
                "consumer",
                "Only the groups of consumers, including classic ones and those that only have \
                 offsets.",
            ),
            OptionSpec::flag("share", "Only share groups."),
            OptionSpec::flag("streams", "Only streams groups."),
        ],
    },
    |options| Box::pin(json_output::with_options(options, &["list"], run)),
);

const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];
const COLUMN_WIDTH_MIN: usize = 20;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = check(&options) {
        return exit_code;
    }
    let properties = match ClientProperties::read(options.value(COMMAND_CONFIG.name)) {
        Ok(properties) => properties,
        Err(error) => {
            outcome::report(error.message());
            return ExitCode::FAILURE;
        }
    };
    match list(&options, &properties).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let message = error.message();
            outcome::report_or(message, || {
                print_line(format_args!(
                    "Error while executing groups command : {message}"
                ));
            });
            ExitCode::FAILURE
        }
    }
}

fn check(options: &Options) -> Result<(), ExitCode> {
    if !options.has(BOOTSTRAP_SERVER.name) {
        return Err(options.reject("Missing required option(s) [bootstrap-server]"));
    }
    if !options.has("list") {
        return Err(options.reject("Command must include exactly one action: --list."));
    }
    if options
        .value("group-type")
        .is_some_and(|it| known_type(it).is_none())
    {
        outcome::report("--group-type must be a valid group type.");
        return Err(ExitCode::FAILURE);
    }
    options.forbid("consumer", &["group-type", "protocol", "share", "streams"])?;
    options.forbid("share", &["group-type", "protocol", "streams"])?;
    options.forbid("streams", &["group-type", "protocol"])
}

fn known_type(name: &str) -> Option<&'static str> {
    TYPES
        .into_iter()
        .find(|known| known.eq_ignore_ascii_case(name))
}

async fn list(options: &Options, properties: &ClientProperties) -> Result<(), Exception> {
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let mut admin = Admin::new(properties.connect(servers, "adminclient-1").await?);
    let mut groups = admin.list_groups(GroupFilter::default()).await?;
    for group in groups.iter_mut().filter(|it| !it.kind.is_empty()) {
        group.kind = known_type(&group.kind).unwrap_or("Unknown").to_owned();
    }
    groups.retain(|it| is_selected(options, &it.kind, &it.protocol_type));
    if json_output::is_wanted() {
        json::print_list(&groups);
        return Ok(());
    }
    let rows = groups.into_iter();
    let rows = Vec::from_iter(rows.map(|it| [it.id, it.kind, it.protocol_type].map(shown_cell)));
    let widths = rows.iter().flatten().map(|cell| cell.chars().count());
    let width = widths.fold(COLUMN_WIDTH_MIN, usize::max);
    let line = |cells: [String; 3]| cells.map(|cell| pad_cell(&cell, width)).join(" ");
    print_line(line(["GROUP", "TYPE", "PROTOCOL"].map(str::to_owned)));
    for row in rows {
        print_line(line(row) + " ");
    }
    Ok(())
}

fn is_selected(options: &Options, kind: &str, protocol: &str) -> bool {
    let has_consumers = kind == "Consumer" || protocol.is_empty() || protocol == PROTOCOL_TYPE;
    let flags = [
        ("consumer", has_consumers),
        ("share", kind == "Share"),
        ("streams", kind == "Streams"),
    ];
    let wanted_type = options.value("group-type");
    wanted_type.is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind))
        && options
            .value("protocol")
            .is_none_or(|wanted| wanted == protocol)
        && flags.iter().all(|(flag, fits)| *fits || !options.has(flag))
}
