//! The options of Kafka's tools, with the rules of the parser that they use (joptsimple): an option
//! is written as `--name value` or `--name=value`, also with one dash, and is never abbreviated. It can be
//! repeated only if it is declared so. Where Kafka's tools ignore a word, a warning names it.

use std::fmt::Write as _;
use std::process::ExitCode;

use crate::defaults::{self, Invocation};
use crate::exception::Exception;
use crate::outcome;
use crate::output::{print_error, print_line};
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::tools::options";

/// The names under which tools take the file with the options of their client.
const CLIENT_FILE_OPTIONS: [&str; 5] = [
    "command-config",
    "admin.config",
    "producer.config",
    "consumer.config",
    "consumer-config",
];

const HELP: OptionSpec = OptionSpec::flag("help", "Print usage information.");
const VERSION: OptionSpec = OptionSpec::flag("version", "Display Kafka version.");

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
    is_repeatable: bool,
    pub support: Support,
}

/// Whether an option has a meaning of its own.
pub enum Support {
    /// The option works as described here.
    Works(&'static str),
    /// Kafka 4 has removed this name of another option, but public scripts still use it.
    FormerNameOf(&'static str),
}

impl OptionSpec {
    /// An option without value.
    pub const fn flag(name: &'static str, text: &'static str) -> Self {
        Self {
            name,
            value: None,
            is_value_optional: false,
            is_repeatable: false,
            support: Support::Works(text),
        }
    }

    /// An option with a value, which `value` names in the help text.
    pub const fn with_value(name: &'static str, value: &'static str, text: &'static str) -> Self {
        Self {
            value: Some(value),
            ..Self::flag(name, text)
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

    /// A name that stands for the option `current`, and that the help text omits.
    pub const fn former_name(name: &'static str, current: &'static str) -> Self {
        Self {
            support: Support::FormerNameOf(current),
            ..Self::flag(name, "")
        }
    }

    /// Allows several values. The tool must read all of them.
    pub const fn repeatable(mut self) -> Self {
        self.is_repeatable = true;
        self
    }

    /// Whether `word`, which follows this option on the command line, is its optional value.
    fn takes(&self, word: &str) -> bool {
        let is_number = |value: &str| value.starts_with("Integer") || value.starts_with("Long");
        if self.value.is_some_and(is_number) {
            word.parse::<i64>().is_ok()
        } else {
            word == "-" || !word.starts_with('-')
        }
    }
}

/// The options of a command line.
pub struct Options {
    syntax: &'static Syntax,
    /// The name and value of each option, in the order of the command line.
    given: Vec<(&'static str, Option<String>)>,
    invocation: Invocation,
}

impl Syntax {
    /// Parses arguments. Prints the help text or an error and returns the exit code if the tool must
    /// not run.
    pub fn parse(
        &'static self,
        arguments: &[String],
        invocation: Invocation,
    ) -> Result<Options, ExitCode> {
        let mut options = Options {
            syntax: self,
            given: Vec::new(),
            invocation,
        };
        let read = options.read(arguments);
        let is_connection =
            |it: &OptionSpec| matches!(it.name, "bootstrap-server" | "command-config" | "json");
        // A tool that needs only a connection can run without arguments, using the defaults.
        let is_complete =
            invocation == Invocation::Command && self.options.iter().all(is_connection);
        if (arguments.is_empty() && !is_complete)
            || options.has(HELP.name)
            || (read.is_err() && arguments.iter().any(|it| it == "--help"))
        {
            options.print_help(self.purpose);
            return Err(ExitCode::FAILURE);
        }
        if let Err(why) = read {
            outcome::report(why);
            return Err(ExitCode::FAILURE);
        }
        if options.has(VERSION.name) {
            print_line(KAFKA_VERSION);
            return Err(ExitCode::SUCCESS);
        }
        if invocation == Invocation::Command {
            options.add_defaults();
        }
        Ok(options)
    }

    /// Looks up an option by name. A former name resolves to the current option.
    fn find(&'static self, name: &str) -> Result<&'static OptionSpec, String> {
        let mut all = self.options.iter().chain([&HELP, &VERSION]);
        let Some(spec) = all.find(|known| known.name == name) else {
            let remedy = match name {
                "zookeeper" => {
                    "\nThere is no ZooKeeper: write --bootstrap-server HOST:PORT of a broker."
                }
                _ => "",
            };
            return Err(format!("{name} is not a recognized option{remedy}"));
        };
        match spec.support {
            Support::Works(_) => Ok(spec),
            Support::FormerNameOf(current) => self.find(current),
        }
    }

    /// The options that the help text lists, each with its description.
    pub fn described(&self) -> impl Iterator<Item = (&OptionSpec, &'static str)> {
        let all = self.options.iter().chain([&HELP, &VERSION]);
        all.filter_map(|option| match option.support {
            Support::Works(text) => Some((option, text)),
            Support::FormerNameOf(_) => None,
        })
    }

    /// The table of options.
    pub fn help(&self) -> String {
        let mut rows: Vec<(String, &str)> = self
            .described()
            .map(|(option, text)| match option.value {
                Some(value) => (format!("--{} <{value}>", option.name), text),
                None => (format!("--{}", option.name), text),
            })
            .collect();
        rows.sort();
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        // Names get at most half of the width. A longer name is printed on its own line.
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

/// Breaks a text at spaces into lines of at most `width` bytes. A longer word is not split.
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
    /// Parses `arguments` into `given`, and warns about each word that belongs to no option.
    fn read(&mut self, arguments: &[String]) -> Result<(), String> {
        let mut words = arguments.iter().peekable();
        let mut ignored = Vec::new();
        while let Some(word) = words.next_if(|word| *word != "--") {
            let text = word.strip_prefix("--").or_else(|| word.strip_prefix('-'));
            let Some(text) = text.filter(|text| !text.is_empty()) else {
                ignored.push(word);
                continue;
            };
            let (name, inline) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (text, None),
            };
            let spec = self.syntax.find(name)?;
            let value = match (spec.value, inline) {
                (None, None) => None,
                (None, Some(_)) => {
                    warn!("--{name} takes no value: it applies, and what follows '=' is ignored");
                    None
                }
                (Some(_), Some(value)) => Some(value),
                (Some(_), None) if spec.is_value_optional => {
                    words.next_if(|next| spec.takes(next)).map(String::as_str)
                }
                (Some(_), None) => {
                    let missing = || format!("Option {name} requires an argument");
                    Some(words.next().ok_or_else(missing)?.as_str())
                }
            };
            if value.is_some() && !spec.is_repeatable && self.value(spec.name).is_some() {
                return Err(format!(
                    "Found multiple arguments for option {}, but you asked for only one",
                    spec.name
                ));
            }
            self.given.push((spec.name, value.map(str::to_owned)));
        }
        for word in ignored.into_iter().chain(words.skip(1)) {
            // Hide what follows `=`: a stray word such as `password=...` may contain a secret.
            let shown = word.split_inclusive('=').next().unwrap_or_default();
            let rest = if shown.len() < word.len() { "..." } else { "" };
            warn!("The word '{shown}{rest}' belongs to no option, and is ignored");
        }
        Ok(())
    }

    /// Adds the default bootstrap servers and client properties file, if the tool connects to a
    /// cluster and the command line omits them.
    fn add_defaults(&mut self) {
        if self.syntax.find("bootstrap-server").is_err() {
            return;
        }
        let file = CLIENT_FILE_OPTIONS.iter().find_map(|name| self.value(name));
        let file = file.map(str::to_owned);
        if !self.has("bootstrap-server") && !self.has("bootstrap-controller") {
            let pairs = ["command-property", "producer-property", "consumer-property"];
            let pairs = pairs.iter().flat_map(|name| self.values(name));
            let named = pairs
                .filter_map(|it| it.strip_prefix("bootstrap.servers="))
                .last();
            let default = || defaults::bootstrap_server(file.as_deref());
            let servers = named.map_or_else(default, str::to_owned);
            self.given.push(("bootstrap-server", Some(servers)));
        }
        if let (None, Some(default)) = (file, defaults::command_config()) {
            self.given.push((CLIENT_FILE_OPTIONS[0], Some(default)));
        }
    }

    pub fn invocation(&self) -> Invocation {
        self.invocation
    }

    /// Whether an option was given.
    pub fn has(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| *given == name)
    }

    /// The value of an option that cannot be repeated.
    pub fn value(&self, name: &str) -> Option<&str> {
        let mut given = self.given.iter();
        given.find_map(|(known, value)| value.as_deref().filter(|_| *known == name))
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

    /// Parses the value of an option as a number. If it is invalid, prints an error and returns the
    /// exit code.
    pub fn number<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, ExitCode> {
        self.parsed(name).map_err(|error| {
            outcome::report(error.message());
            ExitCode::FAILURE
        })
    }

    /// Like `number`, but returns the error instead of printing it.
    pub fn parsed<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, Exception> {
        let parse = |text: &str| text.parse().map_err(|_| Exception::unparsable(name, text));
        self.value(name).map(parse).transpose()
    }

    /// Reports a wrong command line, and returns the exit code.
    pub fn reject(&self, message: &str) -> ExitCode {
        outcome::report_usage_or(message, || self.print_help(message));
        ExitCode::FAILURE
    }

    fn print_help(&self, heading: &str) {
        print_error(format_args!("{heading}\n{}", self.syntax.help().trim_end()));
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
        if servers.split(',').all(has_port) {
            Ok(())
        } else {
            let message = "Please provide valid host:port like host1:9091,host2:9092\n";
            Err(self.reject(message))
        }
    }

    /// Rejects the command line unless all options were given.
    pub fn require(&self, names: &[&str]) -> Result<(), ExitCode> {
        match names.iter().find(|name| !self.has(name)) {
            Some(name) => Err(self.reject(&format!("Missing required argument \"[{name}]\""))),
            None => Ok(()),
        }
    }

    /// Returns the name to look up for an option that Kafka 4.2 has renamed (KIP-1147): `first` if
    /// it was given, and otherwise `second`. Rejects a command line that has both. Pass the names
    /// in the order in which Kafka's error message lists them.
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
            OptionSpec::with_value("topic", "String: topic", "The topic.").repeatable(),
            OptionSpec::with_value("group", "String: id", "The group."),
            OptionSpec::former_name("team", "group"),
        ],
    };

    fn parse(line: &str) -> Result<Options, ExitCode> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        const { &SYNTAX }.parse(&arguments, Invocation::Script)
    }

    #[test]
    fn values_follow_their_option_or_an_equals_sign() {
        let options = parse("--topic a --topic=b=c --list").ok().unwrap();
        assert_eq!(options.values("topic").collect::<Vec<_>>(), ["a", "b=c"]);
        assert!(options.has("list") && !options.has("group"));
        assert!(options.require(&["list", "topic"]).is_ok());
        assert!(options.forbid("list", &["topic"]).is_err());
    }

    #[test]
    fn one_dash_is_like_two_and_two_alone_end_the_options() {
        let options = parse("-topic a stray -team=g -- --list").ok().unwrap();
        let read: Vec<_> = options.in_order().collect();
        assert_eq!(read, [("topic", Some("a")), ("group", Some("g"))]);
    }

    #[test]
    fn unknown_missing_and_incomplete_options_end_the_tool() {
        for line in [
            "--topics a",
            "-top a",
            "--group a --team b",
            "--topic",
            "-help",
            "--version",
        ] {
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
        assert!(!help.contains("team"), "{help}");
    }
}
