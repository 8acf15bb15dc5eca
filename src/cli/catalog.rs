//! All commands with their options in one description, for completion and for suggestions. The
//! parser of the command line lacks Kafka's tools, which have parsers of their own.

use clap::{Arg, ArgAction, Command, ValueHint};
use clap_complete::Shell;

use super::tools::TOOLS;
use barnabas_node_tools::server_stop;
use barnabas_storage_tools::storage;
use barnabas_tool_support::options::Syntax;
use barnabas_tool_support::subcommands::{Argument, Parser};
use barnabas_tool_support::tool::Entry;

const SERVER_STOP: &str = "server-stop";

/// The names and the summaries of Kafka's tools.
fn tools() -> impl Iterator<Item = (&'static str, &'static str)> {
    let others = [
        ("storage", "Format and describe data directories"),
        ("format", "Short for `storage format`"),
        (SERVER_STOP, "Stop the nodes of this machine"),
    ];
    TOOLS
        .iter()
        .map(|tool| (tool.name, tool.summary))
        .chain(others)
}

/// The part of the help text of the binary that lists the tools.
pub(super) fn list() -> String {
    let lines = tools().map(|(name, summary)| format!("\n  {name:24}{summary}"));
    format!(
        "Kafka's tools, with the options and the output of its scripts:{}\n\n\
         `barnabas help COMMAND` prints the options of a command. Tools connect to {} or localhost:9092,\n\
         with the client's options in the file {}.",
        String::from_iter(lines),
        barnabas_tool_support::defaults::SERVER_VARIABLE,
        barnabas_tool_support::defaults::CONFIG_VARIABLE,
    )
}

/// Adds the tools to the description of the other commands.
pub(super) fn with_tools(others: Command) -> Command {
    let commands = tools().map(|(name, summary)| {
        let command = Command::new(name).about(summary);
        let tool = TOOLS.iter().find(|tool| tool.name == name);
        match tool.map(|tool| &tool.entry) {
            Some(Entry::Options(syntax, _)) => with_options(command, syntax),
            Some(Entry::Subcommands(parser, _)) => with_subcommands(command, parser),
            None if name == SERVER_STOP => command.args(server_stop::command().get_arguments()),
            None => match storage::PARSER.commands.iter().find(|it| it.name == name) {
                Some(short) => command.args(short.arguments.iter().map(argument)),
                None => with_subcommands(command, &storage::PARSER),
            },
        }
    });
    let known = others
        .external_subcommand_value_parser(None)
        .allow_external_subcommands(false);
    known.subcommands(commands)
}

pub(super) fn completion(shell: Shell, others: Command) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut with_tools(others), "barnabas", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

fn with_options(command: Command, syntax: &'static Syntax) -> Command {
    let options = syntax
        .described()
        .map(|(it, text)| option(it.name, it.value, text));
    command.disable_help_flag(true).args(options)
}

fn with_subcommands(command: Command, parser: &'static Parser) -> Command {
    let subcommands = parser.commands.iter().map(|it| {
        Command::new(it.name)
            .about(it.text)
            .args(it.arguments.iter().map(argument))
    });
    let command = command.args(parser.arguments.iter().map(argument));
    command
        .disable_help_subcommand(true)
        .subcommands(subcommands)
}

fn argument(argument: &'static Argument) -> Arg {
    option(
        argument.long.trim_start_matches('-'),
        argument.value,
        argument.text,
    )
}

fn option(name: &'static str, value: Option<&'static str>, text: &'static str) -> Arg {
    let option = Arg::new(name)
        .long(name)
        .help(text.split(". ").next().unwrap_or(text));
    match value {
        None => option.action(ArgAction::SetTrue),
        Some(value) if name.contains("file") || value.to_lowercase().contains("file") => option
            .action(ArgAction::Append)
            .value_hint(ValueHint::FilePath),
        Some(_) => option
            .action(ArgAction::Append)
            .value_hint(ValueHint::Other),
    }
}
