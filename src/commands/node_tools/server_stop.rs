//! `barnabas server-stop`: sends a signal to the nodes of this machine, as `kafka-server-stop.sh`.
//!
//! Only processes that run `barnabas start`, or `barnabas` without a command, are nodes. The command
//! does not wait for their end.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};

use barnabas_config::value::parse_list;
use barnabas_config::{OptionValues, broker, encoding, origin, properties};
use barnabas_os::disk::Disk;
use barnabas_os::other_processes::{self, Process, Signal};

/// The names of the binary. The image starts it by the second one.
const PROGRAM_NAMES: [&str; 2] = ["barnabas", "kafka.Kafka"];

/// Stop the nodes of Barnabas on this machine, except for those in other containers.
///
/// Set the SIGNAL variable to send a signal other than TERM.
#[derive(Debug, Parser)]
#[command(name = "barnabas server-stop", no_binary_name = true)]
struct StopArgs {
    /// Stop only the nodes with exactly these roles: broker, controller, or broker,controller.
    #[arg(long, value_name = "ROLES", value_delimiter = ',')]
    #[arg(value_parser = ["broker", "controller"])]
    process_role: Vec<String>,
    /// Stop only the node with this id, whatever its roles are.
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
}

pub fn command() -> clap::Command {
    StopArgs::command()
}

pub fn help() -> String {
    command().render_long_help().to_string()
}

pub fn run(words: &[String]) -> Result<ExitCode, String> {
    let args = StopArgs::parse_from(words);
    let signal = chosen_signal()?;
    if args.node_id.is_some() && !args.process_role.is_empty() {
        print_line(
            "When both node-id and process-role are provided, the value for node-id will take \
             precedence",
        );
    }
    let listed = other_processes::list();
    let mut nodes = listed.map_err(|why| format!("the processes cannot be listed: {why}"))?;
    nodes.retain(is_node);
    if nodes.is_empty() {
        print_line("No kafka server to stop");
        return Ok(ExitCode::FAILURE);
    }
    let mut has_stopped = false;
    let mut failures = Vec::new();
    for node in &nodes {
        match stop_if_chosen(node, &args, signal) {
            Ok(is_chosen) => has_stopped |= is_chosen,
            Err(why) => failures.push(format!("process {} is not stopped: {why}", node.id)),
        }
    }
    if !failures.is_empty() {
        return Err(failures.join("\n"));
    }
    if !has_stopped {
        // Kafka's script succeeds too: no such node runs.
        let _ = writeln!(
            std::io::stderr(),
            "no running node has that id or those roles"
        );
    }
    Ok(ExitCode::SUCCESS)
}

fn chosen_signal() -> Result<Signal, String> {
    let given = std::env::var("SIGNAL").ok().filter(|it| !it.is_empty());
    let name = given.as_deref().unwrap_or("TERM");
    name.parse()
        .map_err(|_| format!("SIGNAL={name} is not a signal: use a name such as TERM or KILL"))
}

fn is_node(process: &Process) -> bool {
    let Some((name, arguments)) = process.words.split_first() else {
        return false;
    };
    let program = process
        .program
        .as_deref()
        .unwrap_or_else(|| Path::new(name));
    let is_barnabas = PROGRAM_NAMES.iter().any(|it| program.ends_with(it))
        || std::env::current_exe().is_ok_and(|own| own == program);
    is_barnabas && arguments.first().is_none_or(|command| command == "start")
}

/// Sends the signal to a node if the arguments select it, and returns whether they do.
fn stop_if_chosen(node: &Process, args: &StopArgs, signal: Signal) -> Result<bool, String> {
    let is_chosen = match (args.node_id, &args.process_role[..]) {
        (None, []) => true,
        (Some(id), _) => option_of(node, "node.id")?.trim().parse() == Ok(id),
        (None, wanted) => {
            let roles = parse_list(&option_of(node, "process.roles")?);
            roles.iter().all(|it| wanted.contains(it)) && wanted.iter().all(|it| roles.contains(it))
        }
    };
    if is_chosen {
        node.send(signal).map_err(|why| why.to_string())?;
    }
    Ok(is_chosen)
}

/// The value of an option of a running node. Fails if it cannot be read, or comes from a config
/// provider.
fn option_of(node: &Process, name: &str) -> Result<String, String> {
    let given = given_options(node).map_err(|why| format!("its {name} is unknown: {why}"))?;
    let value = broker::add_node_defaults(given).remove(name);
    let known = value.filter(|it| properties::placeholder_providers(it).is_empty());
    known.ok_or_else(|| format!("its {name} comes from a config provider"))
}

/// The options in the file, the variables and the arguments of a node.
fn given_options(node: &Process) -> Result<OptionValues, String> {
    let mut variables = node.variables().map_err(|why| why.to_string())?;
    variables.sort_by_key(|(name, _)| properties::takes_precedence(name));
    let mut settings = Vec::new();
    for file in values_of(&node.words, "--config") {
        let bytes = Disk.read(&node.resolve(Path::new(file)));
        let text = encoding::decode(&bytes.map_err(|why| format!("{file}: {why}"))?);
        let read = origin::settings_from_file(&text, file);
        settings.extend(read.map_err(|why| format!("{file}: {why}"))?);
    }
    for (name, value) in &variables {
        settings.extend(origin::setting_from_variable(name, value).ok().flatten());
    }
    let mut pairs: Vec<_> = settings.into_iter().map(|it| (it.name, it.value)).collect();
    let overrides = values_of(&node.words, "--override");
    pairs.extend(overrides.filter_map(|it| barnabas_settings::parse_override(it).ok()));
    Ok(properties::last_values(&pairs))
}

/// The values of an option in a command line, as `OPTION VALUE` or `OPTION=VALUE`. The parser of
/// `start` is not used, since a node of another release may have arguments that it rejects.
fn values_of<'a>(words: &'a [String], option: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = words.iter().zip(words.iter().skip(1));
    pairs.filter_map(move |(previous, word)| {
        if previous == option {
            Some(word.as_str())
        } else {
            word.strip_prefix(option)?.strip_prefix('=')
        }
    })
}

fn print_line(line: &str) {
    // Writing fails if the reader has closed the pipe.
    let _ = writeln!(std::io::stdout(), "{line}");
}
