//! Runs `barnabas mirror` and its subcommands between two clusters.

use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::broker::{binary, without_kafka_variables};
use crate::process::{RunningProgram, run};
use crate::tools::LIMIT;
use crate::wait::poll;

/// The direction of a mirror: the bootstrap servers of its source and of its target.
#[derive(Clone)]
pub struct Sites {
    pub source: String,
    pub target: String,
}

impl Sites {
    pub fn new(source: &str, target: &str) -> Self {
        Self {
            source: source.to_owned(),
            target: target.to_owned(),
        }
    }

    #[must_use]
    pub fn reversed(&self) -> Self {
        Self::new(&self.target, &self.source)
    }

    /// Starts a mirror with these further arguments, which are separated by spaces. Unless they say
    /// otherwise, it looks for changes five times a second.
    pub fn launch(&self, arguments: &str) -> RunningProgram {
        let mut command = self.command(&format!("--source-server SOURCE {arguments}"));
        if !arguments.contains("--interval") {
            command.args(["--interval", "200ms"]);
        }
        RunningProgram::start("the mirror", &mut command)
    }

    /// Like `launch`, and waits until the mirror has passed the checks of its start.
    #[track_caller]
    pub fn start(&self, arguments: &str) -> RunningProgram {
        let mirror = self.launch(arguments);
        wait_for_output(&mirror, "mirroring from");
        mirror
    }

    /// Starts a subcommand, whose arguments are those of [`Self::expect`].
    pub fn launch_subcommand(&self, arguments: &str) -> RunningProgram {
        RunningProgram::start("barnabas mirror", &mut self.command(arguments))
    }

    /// Runs `barnabas mirror` to its end, and returns all its output. SOURCE in the arguments stands
    /// for the address of the source. Fails unless the exit code is `code` and the output has `words`.
    #[track_caller]
    pub fn expect(&self, arguments: &str, code: i32, words: &[&str]) -> String {
        let output = run("barnabas mirror", &mut self.command(arguments), b"", LIMIT);
        let text = output.all_text();
        assert_eq!(output.status.code(), Some(code), "{arguments}: {text}");
        for word in words {
            assert!(text.contains(word), "{arguments}: no {word:?} in {text}");
        }
        text
    }

    /// Promotes all topics in a planned move.
    #[track_caller]
    pub fn promote(&self) -> String {
        let arguments = "promote --all --source-server SOURCE --quiet-time 200ms --execute";
        self.expect(arguments, 0, &["nothing is missing", "writable now"])
    }

    /// What `mirror status --json` prints for a topic; null if it is not listed.
    #[track_caller]
    pub fn status(&self, topic: &str) -> Value {
        let output = run(
            "barnabas mirror",
            &mut self.command("status --json"),
            b"",
            LIMIT,
        );
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let mut topics = status["topics"].as_array().into_iter().flatten();
        topics
            .find(|it| it["topic"] == topic)
            .cloned()
            .unwrap_or_default()
    }

    /// Waits for a status of a topic that satisfies `condition`, and returns it.
    #[track_caller]
    pub fn wait_for_status(&self, topic: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let found = poll(LIMIT, || Some(self.status(topic)).filter(&condition));
        found.unwrap_or_else(|| panic!("the status stays {:#}", self.status(topic)))
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(binary());
        let arguments = arguments.replace("SOURCE", &self.source);
        without_kafka_variables(&mut command)
            .arg("mirror")
            .args(arguments.split_whitespace())
            .args(["--bootstrap-server", &self.target]);
        command
    }
}

#[track_caller]
pub fn wait_for_output(mirror: &RunningProgram, text: &str) {
    let has_ended = || mirror.exit().is_some() || mirror.output().contains(text);
    poll(LIMIT, || has_ended().then_some(()));
    assert!(
        mirror.output().contains(text),
        "no {text:?} in {}",
        mirror.output()
    );
}

/// Ends a mirror as a service manager does.
#[track_caller]
pub fn stop(mirror: &RunningProgram) {
    mirror.signal(Signal::SIGTERM);
    assert!(mirror.wait_for_exit(LIMIT).success(), "{}", mirror.output());
}
