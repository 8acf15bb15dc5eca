//! The options of Kafka's tools, with the rules of the parser that they use (joptsimple): an option
//! is written as `--name value` or `--name=value`, and can be repeated if the tool allows it.

use std::fmt::Write as _;
use std::process::ExitCode;

use crate::exception::Exception;
use crate::output::{print_error, print_line};

/// The width of the help text in characters.
const HELP_WIDTH: usize = 80;

/// The version of Kafka whose tools these are.
pub(crate) const KAFKA_VERSION: &str = "4.1.2";

/// The options of one tool.
pub struct Syntax {
    /// What the tool does: the first line of its help text.
    pub purpose: &'static str,
    pub options: &'static [OptionSpec],
}

/// One option.
pub struct OptionSpec {
    /// The name without dashes.
    pub name: &'static str,
    /// What the value is; `None` for an option without value.
    pub value: Option<&'static str>,
    /// Whether the option may be given without its value.
    pub(crate) is_value_optional: bool,
    pub support: Support,
}

/// Whether a tool has an option of Kafka's tool.
pub enum Support {
    /// The option works as described here.
    Works(&'static str),
    /// Kafka's tool has the option, this one does not.
    Missing,
}

impl OptionSpec {
    /// An option without value.
    pub const fn flag(name: &'static str, text: &'static str) -> Self {
        Self {
            name,
            value: None,
            is_value_optional: false,
            support: Support::Works(text),
        }
    }

    /// An option with a value, which `value` names in the help text.
    pub const fn with_value(name: &'static str, value: &'static str, text: &'static str) -> Self {
        Self {
            name,
            value: Some(value),
            is_value_optional: false,
            support: Support::Works(text),
        }
    }

    /// An option whose value may be left out.
    pub const fn with_optional_value(
        name: &'static str,
        value: &'static str,
        text: &'static str,
    ) -> Self {
        Self {
            is_value_optional: true,
            ..Self::with_value(name, value, text)
        }
    }

    /// An option that only Kafka's tool has. Using it ends the tool with a message that names it.
    pub const fn missing(name: &'static str) -> Self {
        Self {
            name,
            value: None,
            is_value_optional: false,
            support: Support::Missing,
        }
    }
}

/// The options of a command line.
pub struct Options {
    syntax: &'static Syntax,
    given: Vec<(&'static str, Option<String>)>,
}

impl Syntax {
    /// Parses arguments. Prints the help text or an error and returns the exit code if the tool must
    /// not run.
    pub fn parse(&'static self, arguments: &[String]) -> Result<Options, ExitCode> {
        let mut options = Options {
            syntax: self,
            given: Vec::new(),
        };
        if arguments.is_empty() || arguments.iter().any(|argument| argument == "--help") {
            return Err(options.reject(self.purpose));
        }
        if arguments.iter().any(|argument| argument == "--version") {
            print_line(KAFKA_VERSION);
            return Err(ExitCode::SUCCESS);
        }
        let mut arguments = arguments.iter().peekable();
        while let Some(argument) = arguments.next() {
            let Some(text) = argument.strip_prefix("--") else {
                // Kafka's tools ignore words that belong to no option.
                continue;
            };
            let (name, inline) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (text, None),
            };
            let Some(spec) = self.options.iter().find(|known| known.name == name) else {
                print_error(format_args!("{name} is not a recognized option"));
                return Err(ExitCode::FAILURE);
            };
            if matches!(spec.support, Support::Missing) {
                print_error(format_args!(
                    "--{name} is not supported by this tool; Apache Kafka's own tool has it and works \
                     with this broker"
                ));
                return Err(ExitCode::FAILURE);
            }
            let value = match spec.value {
                None => None,
                Some(_)
                    if spec.is_value_optional
                        && inline.is_none()
                        && arguments.peek().is_none_or(|next| next.starts_with('-')) =>
                {
                    None
                }
                Some(_) => match inline.or_else(|| arguments.next().cloned()) {
                    Some(value) => Some(value),
                    None => {
                        print_error(format_args!("Option {name} requires an argument"));
                        return Err(ExitCode::FAILURE);
                    }
                },
            };
            options.given.push((spec.name, value));
        }
        Ok(options)
    }

    /// The table of options.
    pub fn help(&self) -> String {
        let mut rows: Vec<(String, &str)> = self
            .options
            .iter()
            .filter_map(|option| match option.support {
                Support::Works(text) => Some((option, text)),
                Support::Missing => None,
            })
            .map(|(option, text)| match option.value {
                Some(value) => (format!("--{} <{value}>", option.name), text),
                None => (format!("--{}", option.name), text),
            })
            .chain([
                ("--help".to_owned(), "Print usage information."),
                ("--version".to_owned(), "Display Kafka version."),
            ])
            .collect();
        rows.sort();
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let width = width.min(HELP_WIDTH / 2);
        let mut out = format!("{:width$}  Description\n", "Option");
        let _ = writeln!(out, "{:width$}  -----------", "------");
        for (name, text) in rows {
            let mut lines = wrap(text, HELP_WIDTH - width - 2).into_iter();
            let first = lines.next().unwrap_or_default();
            if name.len() > width {
                let _ = writeln!(out, "{name}\n{:width$}  {first}", "");
            } else {
                let _ = writeln!(out, "{name:width$}  {first}");
            }
            for line in lines {
                let _ = writeln!(out, "{:width$}  {line}", "");
            }
        }
        out
    }
}

fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let last = lines.len() - 1;
        if !lines[last].is_empty() && lines[last].len() + 1 + word.len() > width {
            lines.push(word.to_owned());
        } else {
            if !lines[last].is_empty() {
                lines[last].push(' ');
            }
            lines[last].push_str(word);
        }
    }
    lines
}

/// Splits `name=value`. Without an equals sign the value is empty.
pub fn key_values<'a>(
    texts: impl Iterator<Item = &'a str>,
) -> impl Iterator<Item = (String, String)> {
    texts.map(|text| {
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        (name.to_owned(), value.to_owned())
    })
}

impl Options {
    /// Whether an option was given.
    pub fn has(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| *given == name)
    }

    /// The value of an option, the last one if it was repeated.
    pub fn value(&self, name: &str) -> Option<&str> {
        let given = self.given.iter().rev();
        let mut values = given.filter(|(known, _)| *known == name);
        values.next()?.1.as_deref()
    }

    /// The values of an option that can be repeated.
    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let given = self.given.iter();
        given.filter_map(move |(known, value)| value.as_deref().filter(|_| *known == name))
    }

    /// All options with their values, in the order of the command line.
    pub fn in_order(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let given = self.given.iter();
        given.map(|(name, value)| (*name, value.as_deref()))
    }

    /// The value of an option as a number. Prints an error and returns the exit code if it is none.
    pub fn number<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, ExitCode> {
        self.parsed(name).map_err(|error| {
            print_error(error.message());
            ExitCode::FAILURE
        })
    }

    /// The same for a tool that prints its errors in its own way.
    pub fn parsed<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, Exception> {
        let parse = |text: &str| text.parse().map_err(|_| Exception::unparsable(name, text));
        self.value(name).map(parse).transpose()
    }

    /// Prints a message and the help text on standard error, and returns the exit code.
    pub fn reject(&self, message: &str) -> ExitCode {
        print_error(format_args!("{message}\n{}", self.syntax.help().trim_end()));
        ExitCode::FAILURE
    }

    /// Rejects the command line unless `--bootstrap-server` has valid addresses.
    pub fn require_servers(&self) -> Result<(), ExitCode> {
        let servers = self.value("bootstrap-server").unwrap_or_default();
        if servers.trim().is_empty() {
            return Err(self.reject("Error while validating the bootstrap address\n"));
        }
        let has_port = |address: &str| {
            let port = address.rsplit_once(':').map(|(_, port)| port.trim());
            port.is_some_and(|port| port.parse::<u16>().is_ok())
        };
        match servers.split(',').all(has_port) {
            true => Ok(()),
            false => {
                let message = "Please provide valid host:port like host1:9091,host2:9092\n";
                Err(self.reject(message))
            }
        }
    }

    /// Rejects the command line unless all options were given.
    pub fn require(&self, names: &[&str]) -> Result<(), ExitCode> {
        match names.iter().find(|name| !self.has(name)) {
            Some(name) => Err(self.reject(&format!("Missing required argument \"[{name}]\""))),
            None => Ok(()),
        }
    }

    /// Returns the name under which the command line has an option that Kafka 4.2 has renamed
    /// (KIP-1147), and rejects both together. The names are in the order of Kafka's message.
    pub fn either(
        &self,
        first: &'static str,
        second: &'static str,
    ) -> Result<&'static str, ExitCode> {
        match (self.has(first), self.has(second)) {
            (true, true) => Err(self.reject(&format!(
                "Options --{first} and --{second} cannot be specified together."
            ))),
            (true, false) => Ok(first),
            (false, _) => Ok(second),
        }
    }

    /// Rejects the command line if an option was given together with one of `others`.
    pub fn forbid(&self, name: &str, others: &[&str]) -> Result<(), ExitCode> {
        match others
            .iter()
            .find(|other| self.has(name) && self.has(other))
        {
            Some(other) => Err(self.reject(&format!(
                "Option \"[{name}]\" can't be used with option \"[{other}]\""
            ))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNTAX: Syntax = Syntax {
        purpose: "This tool is an example.",
        options: &[
            OptionSpec::flag("list", "List all."),
            OptionSpec::with_value("topic", "String: topic", "The topic."),
            OptionSpec::missing("old"),
        ],
    };

    fn parse(line: &str) -> Result<Options, ExitCode> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        const { &SYNTAX }.parse(&arguments)
    }

    #[test]
    fn values_follow_their_option_or_an_equals_sign() {
        let options = parse("--topic a --topic=b=c --list").ok().unwrap();
        assert_eq!(options.values("topic").collect::<Vec<_>>(), ["a", "b=c"]);
        assert_eq!(options.value("topic"), Some("b=c"));
        assert!(options.has("list") && !options.has("old"));
        assert!(options.require(&["list", "topic"]).is_ok());
        assert!(options.forbid("list", &["topic"]).is_err());
    }

    #[test]
    fn unknown_missing_and_incomplete_options_end_the_tool() {
        for line in ["--topics a", "--old", "--topic", "--help", "--version"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_help_text_lists_supported_options() {
        let help = SYNTAX.help();
        assert!(
            help.contains("--topic <String: topic>  The topic."),
            "{help}"
        );
        assert!(!help.contains("old"), "{help}");
    }
}
