//! `barnabas groups`: lists the groups of all types, as `kafka-groups.sh`.

use std::process::ExitCode;

use barnabas_admin::Admin;
use barnabas_admin::groups::GroupFilter;
use barnabas_command::exception::Exception;
use barnabas_command::options::{OptionSpec, Options, Syntax};
use barnabas_command::output::{print_error, print_line};
use barnabas_command::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_command::tool::Tool;
use barnabas_protocol::subscription::PROTOCOL_TYPE;

pub(crate) const TOOL: Tool = Tool::with_options(
    "groups",
    Syntax {
        purpose: "This tool helps to list groups of all types.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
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
    |options| Box::pin(run(options)),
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
            print_error(error.message());
            return ExitCode::FAILURE;
        }
    };
    match list(&options, &properties).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let message = error.message();
            print_line(format_args!(
                "Error while executing groups command : {message}"
            ));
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
        print_error("--group-type must be a valid group type.");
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
    let groups = admin.list_groups(GroupFilter::default()).await?;
    let mut rows = Vec::new();
    for group in &groups {
        let (id, protocol) = (group.id.as_str(), group.protocol_type.as_str());
        let kind = match group.kind.as_str() {
            "" => "",
            name => known_type(name).unwrap_or("Unknown"),
        };
        if is_selected(options, kind, protocol) {
            rows.push([id, kind, protocol]);
        }
    }
    let widths = rows.iter().flatten().map(|cell| cell.chars().count());
    let width = widths.fold(COLUMN_WIDTH_MIN, usize::max);
    let line = |cells: [&str; 3]| cells.map(|cell| format!("{cell:width$}")).join(" ");
    print_line(line(["GROUP", "TYPE", "PROTOCOL"]));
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
