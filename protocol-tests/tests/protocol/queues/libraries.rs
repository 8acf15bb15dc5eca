//! The share consumers of four client libraries. `python/share_consumers.py` describes their programs.

use std::collections::{BTreeMap, BTreeSet};

use nix::sys::signal::Signal;
use protocol_tests::KafkaRelease;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::{start_go_client_at, start_java_source_at, start_python_script_at};
use protocol_tests::wait::{LIMIT, poll};

pub(super) const EXPLICIT: &str = "share.acknowledgement.mode=explicit";
pub(super) const IMPLICIT: &str = "share.acknowledgement.mode=implicit";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    Java41,
    Java44,
    FranzGo,
    Librdkafka,
}

/// A process with the consumers of one library.
pub(super) struct Consumers {
    pub(super) library: Library,
    program: RunningProgram,
}

/// What the consumers of a process have reported about a group.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The delivery counts of each offset.
    pub(super) deliveries: BTreeMap<i64, BTreeSet<i64>>,
    /// The consumers that have got a record.
    pub(super) consumers: BTreeSet<i64>,
    /// An offset for each confirmed acknowledgement that accepts it.
    pub(super) accepted: Vec<i64>,
    pub(super) renewed: Vec<i64>,
    pub(super) errors: Vec<String>,
}

impl Library {
    pub(super) const ALL: [Self; 4] = [Self::Java41, Self::Java44, Self::FranzGo, Self::Librdkafka];

    pub(super) fn start(self, bootstrap: &str) -> Consumers {
        let java = |release: KafkaRelease| {
            let before = KafkaRelease::selected();
            release.select();
            let program = start_java_source_at("ShareConsumers.java", bootstrap, &[]);
            before.select();
            program
        };
        let program = match self {
            Self::Java41 => java(KafkaRelease::V4_1),
            Self::Java44 => java(KafkaRelease::V4_4),
            Self::FranzGo => start_go_client_at(bootstrap, &["share"]),
            Self::Librdkafka => start_python_script_at("share_consumers.py", bootstrap, &[]),
        };
        Consumers {
            library: self,
            program,
        }
    }

    /// Whether the library has renewals and the acquire mode `record_limit`.
    pub(super) fn has_version_2(self) -> bool {
        matches!(self, Self::Java44 | Self::FranzGo)
    }

    /// The group in which the consumers of this library read a topic.
    pub(super) fn group(self, topic: &str) -> String {
        format!("{self:?}-{topic}")
    }
}

impl Consumers {
    /// Starts consumers with these options, which are separated by spaces.
    pub(super) fn subscribe(&mut self, topic: &str, count: usize, options: &str) {
        let group = self.library.group(topic);
        self.program
            .write_line(&format!("{group} {topic} {count} {options}"));
    }

    /// Kills the process with SIGKILL, and waits for the rest of its output.
    pub(super) fn kill(&self) {
        self.program.signal(Signal::SIGKILL);
        self.program.wait_for_exit(LIMIT);
    }

    pub(super) fn report(&self, topic: &str) -> Report {
        let prefix = self.library.group(topic) + " ";
        let mut report = Report::default();
        for line in self.program.lines() {
            let Some(event) = line.strip_prefix(&prefix) else {
                continue;
            };
            let (kind, rest) = event.split_once(' ').expect("an event has arguments");
            let numbers: Vec<i64> = rest.split(' ').flat_map(str::parse).collect();
            match (kind, &numbers[..]) {
                ("got", &[consumer, offset, count]) => {
                    report.consumers.insert(consumer);
                    report.deliveries.entry(offset).or_default().insert(count);
                }
                ("accepted", &[offset]) => report.accepted.push(offset),
                ("renewed", &[offset]) => report.renewed.push(offset),
                _ => report.errors.push(rest.to_owned()),
            }
        }
        report
    }

    #[track_caller]
    pub(super) fn wait_for(
        &self,
        topic: &str,
        description: &str,
        mut is_wanted: impl FnMut(&Report) -> bool,
    ) -> Report {
        let Some(report) = poll(LIMIT, || Some(self.report(topic)).filter(&mut is_wanted)) else {
            let group = self.library.group(topic);
            let output = self.program.last_output();
            panic!("{group}: not within {LIMIT:?}: {description}; the output:\n{output}");
        };
        report
    }
}
