//! The command line of a tool that has sub-commands, with the rules and errors of the parser that
//! such tools of Kafka use (argparse4j).
//!
//! The arguments of the tool come before the sub-command, and those of the sub-command after it.
//! `--cluster-id X`, `--cluster-id=X`, `--cluster X`, `-t X`, `-t=X` and `-tX` are the same, and
//! `-g -t X` can be written as `-gt X`. A sub-command can be abbreviated too.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::process::ExitCode;

use crate::defaults::{self, Invocation};
use crate::options::KAFKA_VERSION;
use crate::outcome;
use crate::output::{print_error, print_line};
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::tools::options";

/// The arguments and sub-commands of one tool.
#[derive(Debug)]
pub struct Parser {
    /// The name of the tool in errors, such as `kafka-storage`.
    pub program: &'static str,
    pub text: &'static str,
    /// The arguments before the sub-command.
    pub arguments: &'static [Argument],
    /// Empty for a tool without sub-commands.
    pub commands: &'static [Command],
}

/// A sub-command.
#[derive(Debug)]
pub struct Command {
    pub name: &'static str,
    pub text: &'static str,
    pub arguments: &'static [Argument],
}

/// An argument of a tool or of a sub-command.
#[derive(Debug)]
pub struct Argument {
    pub long: &'static str,
    /// Empty for an argument without a short name.
    pub short: &'static str,
    /// What the value is; `None` for an argument without value.
    pub value: Option<&'static str>,
    /// Whether all words up to the next argument are its values.
    takes_several: bool,
    /// Validates one value, and returns the reason if it is invalid.
    check: fn(&str) -> Result<(), String>,
    presence: Presence,
    pub text: &'static str,
}

/// Whether an argument must be given, and whether it excludes others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Optional,
    Required,
    /// At most one of the arguments with this mark is allowed.
    Exclusive,
    /// Exactly one of the arguments with this mark is required.
    OneOf,
}

/// A type of the values of an argument.
pub trait Number: TryFrom<i64> {
    /// The name of its class in Java.
    const CLASS: &'static str;
}

impl Number for i16 {
    const CLASS: &'static str = "Short";
}

impl Number for i32 {
    const CLASS: &'static str = "Integer";
}

impl Number for i64 {
    const CLASS: &'static str = "Long";
}

const HELP: Argument = Argument::flag("--help", "-h", "Print this text.");

/// The sub-command of a tool that has none.
const NO_COMMAND: Command = Command {
    name: "",
    text: "",
    arguments: &[],
};

/// The argument that prints the version of Kafka and ends the tool.
pub const VERSION: Argument = Argument::flag("--version", "-v", "Display Kafka version.");

impl Argument {
    /// An argument without value. `short` may be empty.
    pub const fn flag(long: &'static str, short: &'static str, text: &'static str) -> Self {
        Self {
            long,
            short,
            value: None,
            takes_several: false,
            check: |_| Ok(()),
            presence: Presence::Optional,
            text,
        }
    }

    /// An argument with a value, which `value` names in the help text. `short` may be empty.
    pub const fn with_value(
        long: &'static str,
        short: &'static str,
        value: &'static str,
        text: &'static str,
    ) -> Self {
        Self {
            value: Some(value),
            ..Self::flag(long, short, text)
        }
    }

    /// Rejects values that are no numbers of this type.
    pub const fn number<N: Number>(mut self) -> Self {
        self.check = check_number::<N>;
        self
    }

    /// Makes all words up to the next argument the values of this one.
    pub const fn several(mut self) -> Self {
        self.takes_several = true;
        self
    }

    pub const fn required(mut self) -> Self {
        self.presence = Presence::Required;
        self
    }

    /// Allows at most one of the exclusive arguments of a list.
    pub const fn exclusive(mut self) -> Self {
        self.presence = Presence::Exclusive;
        self
    }

    /// Requires exactly one of the arguments of a list that have this mark.
    pub const fn one_of(mut self) -> Self {
        self.presence = Presence::OneOf;
        self
    }

    /// Whether this argument and `other` must not be given together.
    fn excludes(&self, other: &Self) -> bool {
        matches!(self.presence, Presence::Exclusive | Presence::OneOf)
            && self.presence == other.presence
            && self.long != other.long
    }

    /// The argument's names as error messages show them: `--long/-s`.
    fn names(&self) -> String {
        match self.short {
            "" => self.long.to_owned(),
            short => format!("{}/{short}", self.long),
        }
    }
}

fn check_number<N: Number>(text: &str) -> Result<(), String> {
    let why = match text.parse::<i64>() {
        Ok(number) if N::try_from(number).is_ok() => return Ok(()),
        // Java reads a `Short` as an `Integer` first.
        Ok(number) if i32::try_from(number).is_ok() => {
            format!("Value out of range. Value:\"{text}\" Radix:10")
        }
        Ok(_) | Err(_) => format!("For input string: \"{text}\""),
    };
    Err(format!(
        "could not convert '{text}' to {} ({why})",
        N::CLASS
    ))
}

/// A sub-command with the values of its arguments and of those of the tool.
#[derive(Debug)]
pub struct Call {
    pub command: &'static Command,
    given: Given,
}

/// The parsed arguments in order, each with one value. The value of a flag is empty.
type Given = Vec<(&'static Argument, String)>;

impl Call {
    pub fn has(&self, long: &str) -> bool {
        self.value(long).is_some()
    }

    /// The last value of an argument.
    pub fn value(&self, long: &str) -> Option<&str> {
        self.values(long).last().copied()
    }

    /// The last value of an argument that was declared as a number of this type.
    pub fn number<N: Number>(&self, long: &str) -> Option<N> {
        N::try_from(self.value(long)?.parse().ok()?).ok()
    }

    /// All values of an argument that can be repeated.
    pub fn values(&self, long: &str) -> Vec<&str> {
        let given = self.given.iter().filter(|(known, _)| known.long == long);
        given.map(|(_, value)| value.as_str()).collect()
    }
}

/// Why no sub-command runs.
#[derive(Debug, PartialEq, Eq)]
enum Stop {
    Help,
    Version,
    Invalid(String),
}

impl Parser {
    /// Parses arguments. Prints the help text or an error and returns the exit code if the tool must
    /// not run.
    pub fn parse(&self, words: &[String], invocation: Invocation) -> Result<Call, ExitCode> {
        self.read(words, invocation).map_err(|(command, stop)| {
            match stop {
                Stop::Help => print_line(self.help(command)),
                Stop::Version => print_line(KAFKA_VERSION),
                Stop::Invalid(why) => {
                    let usage = self.usage(command);
                    let program = self.program;
                    outcome::report_usage_or(&why, || {
                        print_error(format_args!("{usage}\n{program}: error: {why}"));
                    });
                    return ExitCode::FAILURE;
                }
            };
            ExitCode::SUCCESS
        })
    }

    /// Parses the command line. An error carries the sub-command whose usage is to be printed, or
    /// `None` for the usage of the whole tool.
    fn read(
        &self,
        words: &[String],
        invocation: Invocation,
    ) -> Result<Call, (Option<&'static Command>, Stop)> {
        let mut words: VecDeque<String> = words.iter().cloned().collect();
        let mut given = read_arguments(self.arguments, &mut words).map_err(|stop| (None, stop))?;
        let command = match self.commands {
            [] => Ok(&NO_COMMAND),
            _ => self.find_command(words.pop_front()),
        };
        let command = command.map_err(|why| (None, Stop::Invalid(why)))?;
        let named = (!self.commands.is_empty()).then_some(command);
        let invalid = |why| (named, Stop::Invalid(why));
        let own = read_arguments(command.arguments, &mut words);
        let mut own = own.map_err(|stop| (named, stop))?;
        if !words.is_empty() {
            let rest = Vec::from(words).join(" ");
            return Err(invalid(format!("unrecognized arguments: '{rest}'")));
        }
        if invocation == Invocation::Command {
            add_defaults(self.arguments, &mut given);
            add_defaults(command.arguments, &mut own);
        }
        // The help text of a sub-command needs none of the required arguments, so these come last.
        check_required(self.arguments, &given).map_err(|why| (None, Stop::Invalid(why)))?;
        check_required(command.arguments, &own).map_err(invalid)?;
        given.extend(own);
        Ok(Call { command, given })
    }

    fn find_command(&self, word: Option<String>) -> Result<&'static Command, String> {
        let word = word.ok_or("too few arguments")?;
        let commands = self.commands.iter().map(|command| (command.name, command));
        complete("command", &word, commands)?.ok_or_else(|| {
            let choices = self.command_names().join("', '");
            format!("invalid choice: '{word}' (choose from '{choices}')")
        })
    }

    fn command_names(&self) -> Vec<&str> {
        self.commands.iter().map(|command| command.name).collect()
    }

    fn usage(&self, command: Option<&Command>) -> String {
        let program = self.program;
        let own = synopsis(self.arguments);
        match command {
            Some(Command {
                name, arguments, ..
            }) => format!("usage: {program}{own} {name} [-h]{}", synopsis(arguments)),
            None if self.commands.is_empty() => format!("usage: {program} [-h]{own}"),
            None => {
                let choices = self.command_names().join(",");
                format!("usage: {program} [-h]{own} {{{choices}}} ...")
            }
        }
    }

    /// The help text of a sub-command, or of the tool.
    pub fn help(&self, command: Option<&Command>) -> String {
        let text = command.map_or(self.text, |command| command.text);
        let mut out = format!("{}\n\n{text}\n\n", self.usage(command));
        for argument in command.map_or(self.arguments, |command| command.arguments) {
            let names = match argument.short {
                "" => argument.long.to_owned(),
                short => format!("{short}, {}", argument.long),
            };
            let names = format!("{names} {}", argument.value.unwrap_or_default());
            let _ = writeln!(out, "  {}\n      {}", names.trim_end(), argument.text);
        }
        for command in self.commands.iter().filter(|_| command.is_none()) {
            let _ = writeln!(out, "  {:21} {}", command.name, command.text);
        }
        out.trim_end().to_owned()
    }
}

/// Takes arguments from `words`, up to the first word that is neither a name nor its value.
fn read_arguments(known: &'static [Argument], words: &mut VecDeque<String>) -> Result<Given, Stop> {
    let mut given = Given::new();
    while let Some(word) = words.pop_front_if(|word| word.starts_with('-')) {
        let (argument, inline) = split_word(known, &word).map_err(Stop::Invalid)?;
        let invalid = |why: &str| Stop::Invalid(format!("argument {}: {why}", argument.names()));
        if argument.long == HELP.long {
            return Err(Stop::Help);
        }
        if argument.long == VERSION.long {
            return Err(Stop::Version);
        }
        if let Some((other, _)) = given.iter().find(|(other, _)| argument.excludes(other)) {
            let other = other.names();
            return Err(invalid(&format!("not allowed with argument {other}")));
        }
        let value = match (argument.value, inline) {
            (None, Inline::Nothing) => String::new(),
            (None, Inline::Attached(flags)) => {
                words.push_front(format!("-{flags}"));
                String::new()
            }
            (None, Inline::AfterEquals(value)) => {
                return Err(invalid(&format!("ignore implicit argument '{value}'")));
            }
            (Some(_), Inline::Attached(value) | Inline::AfterEquals(value)) => value.to_owned(),
            (Some(_), Inline::Nothing) => words
                .pop_front_if(|next| !is_name(known, next))
                .ok_or_else(|| invalid("expected one argument"))?,
        };
        (argument.check)(&value).map_err(|why| invalid(&why))?;
        if argument.takes_several {
            // Like any repeated argument, it replaces its earlier values.
            if given
                .extract_if(.., |(other, _)| other.long == argument.long)
                .count()
                > 0
            {
                warn!(
                    "Only the last {} counts; write all values after one",
                    argument.long
                );
            }
        }
        given.push((argument, value));
        while let Some(value) =
            words.pop_front_if(|it| argument.takes_several && !it.starts_with('-'))
        {
            given.push((argument, value));
        }
    }
    Ok(given)
}

/// Adds the default bootstrap servers and client properties file, if `known` declares these
/// arguments and the command line omits them.
fn add_defaults(known: &'static [Argument], given: &mut Given) {
    let declared = |long: &str| known.iter().find(|it| it.long == long);
    let Some(server) = declared("--bootstrap-server") else {
        return;
    };
    let value_of = |names: &[&str]| {
        let found = given.iter().rfind(|(it, _)| names.contains(&it.long));
        found.map(|(_, value)| value.clone())
    };
    let file = value_of(&["--command-config", "--config", "--producer.config"]);
    let mut pairs = given.iter().filter(|(it, _)| it.takes_several);
    let has_property = pairs.any(|(_, pair)| pair.starts_with("bootstrap.servers="));
    if value_of(&[server.long, "--bootstrap-controller"]).is_none() && !has_property {
        given.push((server, defaults::bootstrap_server(file.as_deref())));
    }
    if file.is_none() {
        given.extend(declared("--command-config").zip(defaults::command_config()));
    }
}

/// Whether a word cannot be a value. Unlike in argparse4j, a value may begin with one dash, as some
/// ids do.
fn is_name(known: &'static [Argument], word: &str) -> bool {
    word.starts_with("--") || find_short(known, word).is_some()
}

fn check_required(known: &[Argument], given: &Given) -> Result<(), String> {
    let has = |argument: &Argument| given.iter().any(|(one, _)| one.long == argument.long);
    let marked = |presence| known.iter().filter(move |one| one.presence == presence);
    if let Some(missing) = marked(Presence::Required).find(|argument| !has(argument)) {
        return Err(format!("argument {} is required", missing.names()));
    }
    let choices: Vec<String> = marked(Presence::OneOf).map(Argument::names).collect();
    if choices.is_empty() || marked(Presence::OneOf).any(has) {
        return Ok(());
    }
    let choices = choices.join(" ");
    Err(format!("one of the arguments {choices} is required"))
}

/// What follows the name of an argument in the same word.
enum Inline<'a> {
    Nothing,
    AfterEquals(&'a str),
    /// The rest of a word after a short name: its value, or more short names.
    Attached(&'a str),
}

/// Splits a word into the argument that it names and whatever follows the name.
fn split_word<'a>(
    known: &'static [Argument],
    word: &'a str,
) -> Result<(&'static Argument, Inline<'a>), String> {
    let (name, inline) = match word.split_once('=') {
        Some((name, value)) => (name, Inline::AfterEquals(value)),
        None => (word, Inline::Nothing),
    };
    let long_names = known.iter().chain([&HELP]).map(|one| (one.long, one));
    // A short name is a dash and one letter. Anything longer may abbreviate a long name.
    let named = if name.len() > 2 {
        complete("option", name, long_names)?
    } else {
        find_short(known, name)
    };
    let attached = || {
        let (name, rest) = word.split_at_checked(2)?;
        Some((find_short(known, name)?, Inline::Attached(rest)))
    };
    let found = named.map(|argument| (argument, inline)).or_else(attached);
    found.ok_or_else(|| format!("unrecognized arguments: '{word}'"))
}

fn find_short(known: &'static [Argument], name: &str) -> Option<&'static Argument> {
    let mut all = known.iter().chain([&HELP]);
    all.find(|one| !name.is_empty() && one.short == name)
}

/// Finds a command or an option by its name or by an unambiguous prefix. `kind` is the noun for the
/// error message.
fn complete<T: Copy>(
    kind: &str,
    word: &str,
    named: impl Iterator<Item = (&'static str, T)>,
) -> Result<Option<T>, String> {
    let similar = named.filter(|(name, _)| !word.is_empty() && name.starts_with(word));
    let mut similar: Vec<(&str, T)> = similar.collect();
    similar.sort_by_key(|(name, _)| *name);
    // An exact match sorts before the longer names that start with it.
    match similar[..] {
        [] => Ok(None),
        [(name, found), ..] if name == word || similar.len() == 1 => Ok(Some(found)),
        _ => {
            let names: Vec<&str> = similar.iter().map(|(name, _)| *name).collect();
            let names = names.join(", ");
            Err(format!("ambiguous {kind}: {word} could match {names}"))
        }
    }
}

/// The arguments as the line of usage shows them, each after a space.
fn synopsis(arguments: &[Argument]) -> String {
    let mut out = String::new();
    let mut choices = Vec::new();
    for argument in arguments {
        let text = match argument.value {
            Some(value) => format!("{} {value}", argument.long),
            None => argument.long.to_owned(),
        };
        match argument.presence {
            Presence::Required => out += &format!(" {text}"),
            Presence::Optional | Presence::Exclusive => out += &format!(" [{text}]"),
            Presence::OneOf => choices.push(text),
        }
    }
    if choices.is_empty() {
        out
    } else {
        format!("{out} ({})", choices.join(" | "))
    }
}

#[cfg(test)]
#[path = "subcommands_test.rs"]
mod tests;
