//! Runs Apache Kafka's command-line tools and masks their output. A virtual machine takes a second to
//! start, so `java/StockTools.java` runs all tools of a test in one.

use std::fmt::{self, Display};
use std::path::PathBuf;

use crate::broker::{BrokerKind, CLUSTER_ID};
use crate::log_dirs::utf8;
use crate::process::RunningProgram;
use crate::tools::{LIMIT, check_dump, tool_class};
use crate::transcript::{escape, unescape};
use crate::{Broker, java};

#[derive(Clone, Debug)]
pub struct ToolCall {
    pub(crate) tool: String,
    pub(crate) input: String,
    pub(crate) arguments: Vec<String>,
}

impl ToolCall {
    /// A call whose arguments need no parsing. They may contain the placeholders of [`step`].
    pub fn new(tool: &str, arguments: &[&str], input: &str) -> Self {
        Self {
            tool: tool.to_owned(),
            input: input.to_owned(),
            arguments: arguments.iter().map(|it| (*it).to_owned()).collect(),
        }
    }
}

impl Display for ToolCall {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.tool)?;
        for argument in &self.arguments {
            if argument.is_empty() || argument.contains(' ') {
                write!(formatter, " '{argument}'")?
            } else {
                write!(formatter, " {argument}")?
            }
        }
        if !self.input.is_empty() {
            write!(formatter, " <<< {}", self.input)?;
        }
        Ok(())
    }
}

/// Parses a tool and its arguments. A word in single quotes may contain spaces and `\t`;
/// `{bootstrap}` stands for the bootstrap server, `{directory}` for the directory of the broker, and
/// `{id:NAME}` for the id of a topic.
pub fn step(command_line: &str) -> ToolCall {
    step_with_input(command_line, "")
}

/// Calls a tool once for each line of arguments, with the address of the broker.
pub fn calls(tool: &str, lines: &[&str]) -> Vec<ToolCall> {
    let call = |line: &&str| step(&format!("{tool} --bootstrap-server {{bootstrap}} {line}"));
    lines.iter().map(call).collect()
}

pub fn step_with_input(command_line: &str, input: &str) -> ToolCall {
    let mut words = Vec::new();
    for (number, part) in command_line.split('\'').enumerate() {
        if number % 2 == 1 {
            words.push(part.replace("\\t", "\t"));
        } else {
            words.extend(part.split_whitespace().map(str::to_owned));
        }
    }
    ToolCall {
        tool: words.remove(0),
        input: input.to_owned(),
        arguments: words,
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolOutput {
    pub status: String,
    pub stdout: String,
    pub stderr: String,
    /// The log records of a tool of Apache Kafka, which its script would add to standard error.
    pub log: String,
}

impl ToolOutput {
    #[track_caller]
    pub fn expect_success(self) -> Self {
        assert!(
            self.status == "0",
            "a tool ended with {}\nstandard error: {}{}\nstandard output: {:.4000}",
            self.status,
            self.stderr,
            self.log,
            self.stdout
        );
        self
    }
}

/// A virtual machine that runs one tool after the other. It is killed when dropped.
pub struct StockTools(RunningProgram);

impl StockTools {
    /// Returns at once, so the virtual machine starts while the test prepares its brokers.
    pub fn start() -> Self {
        let mut command = java::program("StockTools.java", &[]);
        // Some tools would wrap their messages at the width of the terminal.
        command.env("COLUMNS", "80");
        Self(RunningProgram::start("the tools", &mut command))
    }

    /// Runs a step against a running broker, whatever its exit status.
    #[track_caller]
    pub fn run(&mut self, broker: &Broker, call: &ToolCall) -> ToolOutput {
        if broker.kind() == BrokerKind::ApacheKafka && broker.is_alive() {
            // Kafka answers a change as soon as its controller has committed it, and the broker may
            // describe the previous state for a while.
            self.send(broker, &step("@settle"));
        }
        self.send(broker, call)
    }

    #[track_caller]
    fn send(&mut self, broker: &Broker, call: &ToolCall) -> ToolOutput {
        let tool = if call.tool.starts_with('@') {
            call.tool.as_str()
        } else {
            tool_class(&call.tool)
        };
        let mut fields = [tool, &broker.bootstrap(), &call.input]
            .map(escape)
            .to_vec();
        fields.extend(call.arguments.iter().map(|it| escape(&fill_in(broker, it))));
        let from = self.0.line_count();
        self.0.write_line(&fields.join("\u{1f}"));
        let is_result = |line: &str| line.starts_with('\u{1c}');
        let result = self.0.wait_for_line(from, is_result, LIMIT);
        let mut fields = result[1..].split('\u{1f}');
        let mut next = || fields.next().and_then(unescape).expect("four fields");
        ToolOutput {
            status: next(),
            stdout: next(),
            stderr: next(),
            log: next(),
        }
    }

    /// Runs a tool with the address of the broker, and returns its standard output if it succeeds.
    #[track_caller]
    pub fn run_tool(&mut self, broker: &Broker, tool: &str, arguments: &[&str]) -> String {
        let arguments = [&["--bootstrap-server", "{bootstrap}"], arguments].concat();
        let output = self.run(broker, &ToolCall::new(tool, &arguments, ""));
        output.expect_success().stdout
    }

    /// Formats the log directory of a broker with kafka-storage and these options.
    #[track_caller]
    pub fn format(&mut self, broker: &Broker, options: &[&str]) {
        let config = broker.write_properties();
        let arguments = [&["format", "-t", CLUSTER_ID, "-c", utf8(&config)], options].concat();
        let call = ToolCall::new("kafka-storage", &arguments, "");
        self.send(broker, &call).expect_success();
    }

    /// Runs kafka-dump-log on files of a broker, and fails only if its exit status is not 0.
    #[track_caller]
    pub fn try_dump(&mut self, broker: &Broker, options: &[&str], files: &[PathBuf]) -> ToolOutput {
        let names: Vec<_> = files.iter().map(|file| utf8(file)).collect();
        let names = names.join(",");
        let arguments = [options, &["--files", &names]].concat();
        let call = ToolCall::new("kafka-dump-log", &arguments, "");
        self.send(broker, &call).expect_success()
    }

    /// Returns the output of kafka-dump-log, and fails if it contains any of its error messages.
    #[track_caller]
    pub fn dump(&mut self, broker: &Broker, options: &[&str], files: &[PathBuf]) -> String {
        let output = self.try_dump(broker, options, files);
        let errors = output.stderr + &output.log;
        check_dump(options, files, &output.stdout, &errors);
        output.stdout
    }
}

/// Runs the steps in a virtual machine of their own.
#[track_caller]
pub fn run_steps(broker: &Broker, steps: &[ToolCall]) -> Vec<ToolOutput> {
    let mut tools = StockTools::start();
    steps.iter().map(|step| tools.run(broker, step)).collect()
}

/// Replaces `{bootstrap}` and `{directory}` in an argument.
pub(crate) fn fill_in(broker: &Broker, argument: &str) -> String {
    let argument = argument.replace("{bootstrap}", &broker.bootstrap());
    argument.replace("{directory}", utf8(broker.directory()))
}

/// Replaces the port and the directory of the broker, and removes the stack traces of exceptions.
pub fn mask_broker(broker: &Broker, text: &str) -> String {
    let lines = text
        .lines()
        .filter(|line| !line.starts_with("\tat ") && !line.starts_with("\t... "));
    let text: String = lines.map(|line| format!("{line}\n")).collect();
    let text = text.replace(utf8(broker.directory()), "DIRECTORY");
    mask_port(&text, broker.port())
}

/// Replaces a port, but not the same digits within a number or as the value of an option.
fn mask_port(text: &str, port: u16) -> String {
    let port = port.to_string();
    let mut masked = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(&port) {
        masked.push_str(before);
        let is_other_number = masked.ends_with(|sign: char| sign.is_ascii_digit() || sign == '=')
            || after.starts_with(|sign: char| sign.is_ascii_digit());
        masked.push_str(if is_other_number { &port } else { "PORT" });
        rest = after;
    }
    masked + rest
}

/// Replaces each word that follows `label` by an asterisk.
pub fn mask_after(text: &str, label: &str) -> String {
    let mut parts = text.split(label);
    let mut hidden = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part
            .find(|sign: char| !(sign.is_alphanumeric() || "-_".contains(sign)))
            .unwrap_or(part.len());
        hidden.push_str(label);
        hidden.push('*');
        hidden.push_str(&part[end..]);
    }
    hidden
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_after_a_label_are_masked() {
        let text = "TopicId: abc-_1\tx TopicId: \nTopicId: q";
        let hidden = "TopicId: *\tx TopicId: *\nTopicId: *";
        assert_eq!(mask_after(text, "TopicId: "), hidden);
    }

    #[test]
    fn numbers_that_resemble_the_port_are_not_masked() {
        let masked = mask_port("a:10485 10485 b=10485 1048576 110485", 10485);
        assert_eq!(masked, "a:PORT PORT b=10485 1048576 110485");
    }

    #[test]
    fn a_quoted_word_may_contain_spaces() {
        let step = step(r"tool --a 'b c\td' ''");
        assert_eq!(step.arguments, ["--a", "b c\td", ""]);
    }
}
