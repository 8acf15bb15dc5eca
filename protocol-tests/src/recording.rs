//! Apache Kafka's side of a comparison, recorded in `fixtures/recordings`.
//!
//! A test fails if its recording is missing or has another [`Key`]. Kafka runs, and the file is
//! written, only with `PROTOCOL_TESTS_RECORD=1`.

use std::fs;
use std::path::{Path, PathBuf};

use crc_fast::CrcAlgorithm;

use crate::log_dirs::utf8;
use crate::transcript::Transcript;
use crate::{Broker, BrokerKind, KafkaRelease, baseline};

/// A hash of everything that Kafka's output depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key(u64);

impl Key {
    /// Begins with the version of the selected release, which need not be installed.
    pub fn of_kafka() -> Self {
        Self(0).with_data(KafkaRelease::selected().version())
    }

    /// Adds the major version of Java, for a test whose own side prints messages of Java.
    pub fn with_java(self) -> Self {
        self.with_data(java_major_version().unwrap_or_default())
    }

    pub fn with_data(self, data: impl AsRef<[u8]>) -> Self {
        Self(checksum(&[&self.0.to_be_bytes(), data.as_ref()].concat()))
    }

    /// Adds the options that the test gives these nodes, apart from their ports and directories.
    pub fn with_options(self, nodes: &[&Broker]) -> Self {
        nodes.iter().fold(self, |key, node| {
            let mut text = node.properties();
            for node in nodes {
                text = text.replace(utf8(node.directory()), "DIRECTORY");
                text = text.replace(&node.bootstrap(), "BROKER");
                text = text.replace(&node.controller_address(), "CONTROLLER");
            }
            key.with_data(text)
        })
    }

    /// Adds steps that are code, in Rust or Java. Imports, lines of comments, indentation and unit
    /// tests do not count.
    pub fn with_source(self, source: &str) -> Self {
        let mut code = String::new();
        let mut is_in_import = false;
        let lines = source.lines().take_while(|line| *line != "#[cfg(test)]");
        for line in lines {
            is_in_import |= line.starts_with("use ") || line.starts_with("import ");
            if !is_in_import && !line.trim_start().starts_with("//") {
                code += line.trim();
            }
            is_in_import &= !line.ends_with(';');
        }
        self.with_data(code)
    }

    /// Adds the steps of a transcript, without their outputs.
    pub fn with_steps(self, transcript: &Transcript) -> Self {
        transcript.steps().fold(self, Self::with_data)
    }

    fn header(self) -> String {
        format!("key {:016x}\n", self.0)
    }
}

/// A checksum that is the same on every machine and with every compiler.
pub fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

/// Reads the `release` file of the Java in `PATH`, which is quicker than asking a virtual machine.
fn java_major_version() -> Option<String> {
    let path = std::env::var_os("PATH")?;
    let java = std::env::split_paths(&path).find_map(|dir| dir.join("java").canonicalize().ok())?;
    let release = fs::read_to_string(java.ancestors().nth(2)?.join("release")).ok()?;
    let (_, version) = release.split_once("JAVA_VERSION=\"")?;
    Some(version.chars().take_while(char::is_ascii_digit).collect())
}

/// Returns the text of these functions of a Rust file whose other tests are not recorded.
#[track_caller]
pub fn functions_in(source: &str, names: &[&str]) -> String {
    let function = |name: &&str| {
        let (_, rest) = source.split_once(&format!("\nfn {name}(")).expect(name);
        rest.split_once("\n}\n").expect("a function ends").0
    };
    names.iter().map(function).collect()
}

/// Runs a scenario with the broker under test, and fails unless Apache Kafka has the same transcript.
#[track_caller]
pub fn assert_same_as_kafka(name: &str, key: Key, scenario: impl Fn(BrokerKind) -> Transcript) {
    let [ours, theirs] = both_sides(name, key, scenario);
    ours.assert_same_as(&theirs);
}

/// Returns the transcripts of a scenario with the broker under test and with Apache Kafka.
pub fn both_sides(
    name: &str,
    key: Key,
    scenario: impl Fn(BrokerKind) -> Transcript,
) -> [Transcript; 2] {
    let mut ours = scenario(BrokerKind::from_env());
    if KafkaRelease::selected() == KafkaRelease::V4_1 {
        ours.map_outputs(baseline::translate_output);
    }
    let recording = Recording::new(name, key.with_steps(&ours));
    let theirs = recording.read_or_record(|| scenario(BrokerKind::ApacheKafka));
    [ours, theirs]
}

/// The file with Kafka's side of one test.
pub struct Recording {
    file: PathBuf,
    key: Key,
    is_recorded_again: bool,
}

impl Recording {
    pub fn new(name: &str, key: Key) -> Self {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/recordings");
        Self {
            file: directory.join(format!("{name}.txt")),
            key,
            is_recorded_again: std::env::var_os("PROTOCOL_TESTS_RECORD")
                .is_some_and(|it| it == "1"),
        }
    }

    /// Returns the recorded transcript, or with `--record` stores and returns the result of `live`.
    #[track_caller]
    pub fn read_or_record(&self, live: impl FnOnce() -> Transcript) -> Transcript {
        if self.is_recorded_again {
            let transcript = live();
            let text = self.key.header() + &transcript.to_text();
            fs::write(&self.file, text).expect("the directory of recordings can be written to");
            return transcript;
        }
        let state = match fs::read_to_string(&self.file) {
            Err(_) => "missing",
            Ok(text) => match self.parse(&text) {
                Some(transcript) => return transcript,
                None => "stale",
            },
        };
        let name = self.file.file_name().unwrap_or_default().display();
        panic!(
            "the recording {name} is {state}: run `scripts/test --record` with the name of this test"
        );
    }

    /// Compares built-in tools with what Kafka's tools have printed for the broker under test. That
    /// output also changes with the broker, which the key does not cover.
    #[track_caller]
    pub fn assert_same_as_tools(&self, ours: &Transcript, live: impl FnOnce() -> Transcript) {
        let theirs = self.read_or_record(live);
        if *ours != theirs && !self.is_recorded_again {
            println!("if the broker has changed, run `scripts/test --record` for this test");
        }
        ours.assert_same_as(&theirs);
    }

    /// Returns nothing if the text has another key.
    fn parse(&self, text: &str) -> Option<Transcript> {
        let transcript = Transcript::from_text(text.strip_prefix(&self.key.header())?);
        Some(transcript.unwrap_or_else(|| panic!("{} is damaged", self.file.display())))
    }
}

#[cfg(test)]
mod tests {
    use tempfile::{TempDir, tempdir};

    use super::*;

    fn recording(directory: &TempDir, key: u64, is_recorded_again: bool) -> Recording {
        Recording {
            file: directory.path().join("test.txt"),
            key: Key(key),
            is_recorded_again,
        }
    }

    fn says(output: &str) -> Transcript {
        let mut transcript = Transcript::default();
        transcript.push("step", output);
        transcript
    }

    fn directory_with_recording(key: u64, output: &str) -> TempDir {
        let directory = tempdir().unwrap();
        recording(&directory, key, true).read_or_record(|| says(output));
        directory
    }

    #[test]
    fn a_current_recording_takes_the_place_of_kafka() {
        let directory = directory_with_recording(1, "old");
        let read = recording(&directory, 1, false).read_or_record(|| panic!("Kafka runs"));
        assert_eq!(read, says("old"));
    }

    #[test]
    #[should_panic(expected = "test.txt is missing: run `scripts/test --record`")]
    fn a_missing_recording_fails() {
        recording(&tempdir().unwrap(), 1, false).read_or_record(|| says("new"));
    }

    #[test]
    #[should_panic(expected = "test.txt is stale: run `scripts/test --record`")]
    fn a_stale_recording_fails() {
        let directory = directory_with_recording(1, "old");
        recording(&directory, 2, false).read_or_record(|| says("new"));
    }

    #[test]
    fn the_flag_replaces_even_a_current_recording() {
        let directory = directory_with_recording(1, "old");
        let again = recording(&directory, 1, true);
        assert_eq!(again.read_or_record(|| says("new")), says("new"));
        let text = fs::read_to_string(&again.file).unwrap();
        assert_eq!(text, "key 0000000000000001\n> step\n| new\n");
    }

    #[test]
    fn a_key_changes_with_code_but_not_with_comments_or_imports() {
        let key = |source| Key(0).with_source(source);
        let plain = key("fn a() {\n    b(1);\n}\n");
        let annotated = key("use c::{\n    d,\n};\n\n/// Why.\nfn a() {\n  b(1);\n}\n");
        assert_eq!(plain, annotated);
        assert_ne!(plain, key("use c;\nfn a() {\n    b(2);\n}\n"));
    }

    #[test]
    fn a_key_changes_with_options_but_not_with_ports_or_directories() {
        let key = |value| {
            let mut broker = Broker::prepare(&[("num.partitions", value)]);
            broker.switch_to(BrokerKind::ApacheKafka);
            Key(0).with_options(&[&broker])
        };
        assert_eq!(key("1"), key("1"));
        assert_ne!(key("1"), key("2"));
    }

    #[test]
    fn a_key_changes_with_steps_but_not_with_outputs() {
        let key = |transcript| Key(0).with_steps(&transcript);
        assert_eq!(key(says("a")), key(says("b")));
        assert_ne!(key(says("a")), key(Transcript::default()));
    }
}
