//! Runs a scenario with the sub-commands of the binary, and again with Kafka's tools unless their
//! output is recorded.

use std::fs;

use protocol_tests::Broker;
use protocol_tests::built_in_tools::{run_built_in_steps, run_built_in_tool};
use protocol_tests::log_dirs::utf8;
use protocol_tests::recording::Recording;
use protocol_tests::stock::{StockTools, mask_after, mask_broker, step};
use protocol_tests::tool_comparison::built_in_tools_key;
use protocol_tests::tools::run_stock_tool;
use protocol_tests::transcript::Transcript;

pub(super) struct Session {
    /// `None` on the side of the sub-commands.
    stock: Option<StockTools>,
    transcript: Transcript,
    /// Hides what differs between two runs of the scenario.
    pub(super) mask: fn(&str) -> String,
}

/// Fails unless the scenario has the same transcript with both kinds of tools.
#[track_caller]
pub(super) fn compare(name: &str, source: &str, scenario: impl Fn(&mut Session)) {
    let transcribe = |stock| {
        let mut session = Session {
            stock,
            transcript: Transcript::default(),
            mask: str::to_owned,
        };
        scenario(&mut session);
        session.transcript
    };
    let ours = transcribe(None);
    let key = built_in_tools_key(source).with_source(include_str!("session.rs"));
    let recording = Recording::new(name, key.with_steps(&ours));
    let live = || transcribe(Some(StockTools::start()));
    recording.assert_same_as_tools(&ours, live);
}

impl Session {
    /// Runs a tool once for each line of arguments. The placeholders `{bootstrap}`, `{controller}`
    /// and `{directory}` refer to the first node.
    #[track_caller]
    pub(super) fn run(&mut self, nodes: &[&Broker], tool: &str, lines: &[&str]) {
        for line in lines {
            let line = format!("{tool} {line}");
            let call = step(&line.replace("{controller}", &nodes[0].controller_address()));
            let output = match &mut self.stock {
                Some(tools) => tools.run(nodes[0], &call),
                None => run_built_in_steps(nodes[0], &[call]).remove(0),
            };
            self.push(nodes, line, &output.status, [output.stdout, output.stderr]);
        }
    }

    /// Runs a command line without placeholders for which Kafka's tool ends its virtual machine.
    #[track_caller]
    pub(super) fn run_alone(&mut self, line: &str) {
        let words: Vec<&str> = line.split(' ').collect();
        let (status, texts) = if self.stock.is_some() {
            let output = run_stock_tool(words[0], &words[1..], b"");
            let status = output.status.code().unwrap().to_string();
            (status, [output.text(), output.stderr])
        } else {
            let output = run_built_in_tool(words[0], &words[1..], b"");
            (output.status, [output.stdout, output.stderr])
        };
        self.push(&[], line.to_owned(), &status, texts);
    }

    fn push(&mut self, nodes: &[&Broker], line: String, status: &str, texts: [String; 2]) {
        let [stdout, stderr] = texts.map(|text| {
            let text = nodes.iter().fold(essentials(&text), |text, node| {
                let text = text.replace(&node.controller_address(), "CONTROLLER");
                mask_broker(node, &text)
            });
            (self.mask)(&mask_after(&text, "\tEpoch: "))
        });
        let shown = format!("exit {status}\n{stdout}--- standard error:\n{stderr}");
        self.transcript.push(line, shown);
    }
}

/// Writes a file into the directory of a node, in which `{directory}` stands for that directory.
pub(super) fn write(node: &Broker, name: &str, text: &str) {
    let text = text.replace("{directory}", utf8(node.directory()));
    fs::write(node.directory().join(name), text).unwrap();
}

/// Removes what has other words on purpose: usages, help texts, stack traces and log records.
fn essentials(text: &str) -> String {
    if let Some(usage) = text.strip_prefix("usage: ") {
        // Kafka's tools wrap these messages, also within words.
        let usage = usage.split("Did you mean:").next().unwrap_or_default();
        let usage: String = usage.split_whitespace().collect();
        let error = usage.split_once(":error:");
        return format!("{}\n", error.map_or("a help text", |(_, error)| error));
    }
    let is_table = |line: &&str| line.split_whitespace().eq(["Option", "Description"]);
    let lines = text.lines().take_while(|line| !is_table(line));
    let mut lines: Vec<&str> = lines.filter(|line| !line.starts_with("[20")).collect();
    lines.truncate(start_of_trace(&lines));
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    let classes = [
        "java.nio.file.NoSuchFileException: ",
        "joptsimple.UnrecognizedOptionException: ",
    ];
    let text = classes.iter().fold(text, |text, it| text.replace(it, ""));
    match text.split_once("Caused by: ") {
        Some((message, _)) => message.to_owned(),
        None => text,
    }
}

/// A trace begins with its exception, which is kept unless it repeats the message before it.
fn start_of_trace(lines: &[&str]) -> usize {
    let frame = lines.iter().position(|line| line.starts_with("\tat "));
    let lines = &lines[..frame.unwrap_or(lines.len())];
    let repeats = |at: &usize| match lines[*at].split_once("Exception: ") {
        Some((class, message)) => {
            !class.contains(' ') && lines[..*at].iter().any(|it| it.ends_with(message))
        }
        None => false,
    };
    (0..lines.len()).find(repeats).unwrap_or(lines.len())
}
