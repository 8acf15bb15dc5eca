//! The arguments of the tool, with the rules and errors of the parser that Kafka's tool uses
//! (argparse4j): `--cluster-id X`, `--cluster-id=X`, `--cluster X`, `-t X`, `-t=X` and `-tX` are the
//! same, and `-g -t X` can be written as `-gt X`.

use std::collections::VecDeque;
use std::fmt::Write as _;

/// A command of the tool.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) name: &'static str,
    pub(super) text: &'static str,
    pub(super) arguments: &'static [Argument],
}

/// An argument of a command.
#[derive(Debug)]
pub(super) struct Argument {
    pub(super) long: &'static str,
    pub(super) short: &'static str,
    /// What the value is; `None` for an argument without value.
    pub(super) value: Option<&'static str>,
    pub(super) is_required: bool,
    pub(super) text: &'static str,
}

impl Argument {
    pub(super) const fn flag(long: &'static str, short: &'static str, text: &'static str) -> Self {
        Self {
            long,
            short,
            value: None,
            is_required: false,
            text,
        }
    }

    pub(super) const fn with_value(
        long: &'static str,
        short: &'static str,
        value: &'static str,
        text: &'static str,
    ) -> Self {
        Self {
            long,
            short,
            value: Some(value),
            is_required: false,
            text,
        }
    }

    pub(super) const fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
}

/// Why no command runs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The user asked for this help text.
    Help(String),
    /// The arguments are invalid. The message includes the usage.
    Invalid(String),
}

/// A command and the values of its arguments.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) command: &'static Command,
    given: Vec<(&'static str, String)>,
}

impl Call {
    pub(super) fn has(&self, long: &str) -> bool {
        self.given.iter().any(|(known, _)| *known == long)
    }

    /// The last value of an argument.
    pub(super) fn value(&self, long: &str) -> Option<&str> {
        self.values(long).last().copied()
    }

    /// All values of an argument that can be repeated.
    pub(super) fn values(&self, long: &str) -> Vec<&str> {
        let given = self.given.iter().filter(|(known, _)| *known == long);
        given.map(|(_, value)| value.as_str()).collect()
    }
}

/// Parses a command and its arguments. At most one argument of `exclusive` may be given.
pub(super) fn parse(
    commands: &'static [Command],
    exclusive: &[&str],
    words: &[String],
) -> Result<Call, Stop> {
    let names: Vec<&str> = commands.iter().map(|command| command.name).collect();
    let invalid = |why: String| {
        let choices = names.join(",");
        Stop::Invalid(format!(
            "usage: kafka-storage [-h] {{{choices}}} ...\nkafka-storage: error: {why}"
        ))
    };
    let Some((name, words)) = words.split_first() else {
        return Err(invalid("too few arguments".to_owned()));
    };
    if is_help(name) {
        return Err(Stop::Help(list(commands)));
    }
    let Some(command) = commands.iter().find(|command| command.name == name) else {
        let choices = names.join("', '");
        return Err(invalid(format!(
            "invalid choice: '{name}' (choose from '{choices}')"
        )));
    };
    if words.iter().any(|word| is_help(word)) {
        return Err(Stop::Help(help(command)));
    }
    parse_arguments(command, exclusive, words)
        .map_err(|why| Stop::Invalid(format!("{}\nkafka-storage: error: {why}", usage(command))))
}

fn is_help(word: &str) -> bool {
    matches!(word, "-h" | "--help")
}

fn parse_arguments(
    command: &'static Command,
    exclusive: &[&str],
    words: &[String],
) -> Result<Call, String> {
    let mut call = Call {
        command,
        given: Vec::new(),
    };
    let mut words: VecDeque<String> = words.iter().cloned().collect();
    while let Some(word) = words.pop_front() {
        let Some((argument, inline)) = split_word(command, &word) else {
            return Err(format!("unrecognized arguments: '{word}'"));
        };
        if exclusive.contains(&argument.long) {
            let other = exclusive
                .iter()
                .find(|other| **other != argument.long && call.has(other));
            if let Some(other) = other.and_then(|other| find(command, other)) {
                return Err(format!(
                    "argument {}: not allowed with argument {}",
                    both_names(argument),
                    both_names(other)
                ));
            }
        }
        let names = both_names(argument);
        let value = match (argument.value, inline) {
            (None, Inline::Nothing) => String::new(),
            (None, Inline::Attached(flags)) => {
                words.push_front(format!("-{flags}"));
                String::new()
            }
            (None, Inline::AfterEquals(value)) => {
                return Err(format!(
                    "argument {names}: ignore implicit argument '{value}'"
                ));
            }
            (Some(_), Inline::Attached(value) | Inline::AfterEquals(value)) => value.to_owned(),
            (Some(_), Inline::Nothing) => words
                .pop_front()
                .ok_or_else(|| format!("argument {names}: expected one argument"))?,
        };
        call.given.push((argument.long, value));
    }
    let mut required = command.arguments.iter().filter(|one| one.is_required);
    match required.find(|argument| !call.has(argument.long)) {
        Some(missing) => Err(format!("argument {} is required", both_names(missing))),
        None => Ok(call),
    }
}

/// What follows the name of an argument in the same word.
enum Inline<'a> {
    Nothing,
    AfterEquals(&'a str),
    /// The rest of a word after a short name: its value, or more short names.
    Attached(&'a str),
}

fn split_word<'a>(command: &Command, word: &'a str) -> Option<(&'static Argument, Inline<'a>)> {
    let named = match word.split_once('=') {
        Some((name, value)) => find(command, name).map(|it| (it, Inline::AfterEquals(value))),
        None => find(command, word).map(|it| (it, Inline::Nothing)),
    };
    named.or_else(|| {
        let (name, rest) = word.split_at_checked(2)?;
        Some((find(command, name)?, Inline::Attached(rest)))
    })
}

/// Finds an argument by its short or long name, or by the unique beginning of its long name.
fn find(command: &Command, name: &str) -> Option<&'static Argument> {
    let exact = command
        .arguments
        .iter()
        .find(|one| one.long == name || one.short == name);
    let mut similar = command
        .arguments
        .iter()
        .filter(|one| name.len() > 2 && one.long.starts_with(name));
    exact.or_else(|| similar.next().filter(|_| similar.next().is_none()))
}

fn both_names(argument: &Argument) -> String {
    format!("{}/{}", argument.long, argument.short)
}

fn usage(command: &Command) -> String {
    let arguments = command.arguments.iter().map(|argument| {
        let text = match argument.value {
            Some(value) => format!("{} {value}", argument.long),
            None => argument.long.to_owned(),
        };
        match argument.is_required {
            true => text,
            false => format!("[{text}]"),
        }
    });
    let arguments: Vec<String> = arguments.collect();
    format!(
        "usage: kafka-storage {} [-h] {}",
        command.name,
        arguments.join(" ")
    )
}

fn help(command: &Command) -> String {
    let mut out = format!("{}\n\n{}\n\n", usage(command), command.text);
    for argument in command.arguments {
        let value = argument.value.unwrap_or_default();
        let names = format!("{}, {} {value}", argument.short, argument.long);
        let _ = writeln!(out, "  {}\n      {}", names.trim_end(), argument.text);
    }
    out.trim_end().to_owned()
}

fn list(commands: &[Command]) -> String {
    let mut out = "usage: kafka-storage [-h] COMMAND ...\n\nFormats and describes the log \
                   directories of a node.\n\n"
        .to_owned();
    for command in commands {
        let _ = writeln!(out, "  {:22}{}", command.name, command.text);
    }
    out.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMANDS: &[Command] = &[Command {
        name: "make",
        text: "Makes it.",
        arguments: &[
            Argument::with_value("--config", "-c", "FILE", "The file.").required(),
            Argument::flag("--fast", "-f", "Soon."),
            Argument::flag("--slow", "-s", "Later."),
        ],
    }];

    fn parse_line(line: &str) -> Result<Call, Stop> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        parse(COMMANDS, &["--fast", "--slow"], &words)
    }

    #[test]
    fn values_follow_long_short_and_abbreviated_names() {
        for line in [
            "make --config x",
            "make --config=x",
            "make -c x",
            "make -c=x",
            "make -cx",
            "make -fc x",
            "make --conf y -c x -f",
        ] {
            assert_eq!(
                parse_line(line).unwrap().value("--config"),
                Some("x"),
                "{line}"
            );
        }
    }

    #[test]
    fn invalid_arguments_are_named() {
        for (line, why) in [
            ("", "too few arguments"),
            ("mak", "invalid choice: 'mak' (choose from 'make')"),
            ("make", "argument --config/-c is required"),
            ("make -c", "argument --config/-c: expected one argument"),
            ("make -c x y", "unrecognized arguments: 'y'"),
            (
                "make -c x -f -s",
                "argument --slow/-s: not allowed with argument --fast/-f",
            ),
        ] {
            let Err(Stop::Invalid(text)) = parse_line(line) else {
                panic!("{line} is valid");
            };
            assert_eq!(text.rsplit_once("error: ").unwrap().1, why);
        }
        assert!(matches!(parse_line("make -h"), Err(Stop::Help(text)) if text.contains("--slow")));
    }
}
