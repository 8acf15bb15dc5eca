//! Data, options, metrics and command lines of earlier releases still work. `fixtures/releases` has
//! a data directory of each, stored by `scripts/release-folder`.

mod clusters;

#[cfg(feature = "later-tiers")]
mod release {
    mod upgrades;
}

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{files_below, utf8};

const LIMIT: Duration = Duration::from_secs(60);

fn releases_dir() -> PathBuf {
    tests_dir().join("fixtures/releases")
}

/// All files below a directory with their contents, except for those that are about to be deleted.
fn contents_below(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = files_below(directory);
    files.retain(|file| !utf8(file).contains("-delete/") && !utf8(file).ends_with(".deleted"));
    let contents = files
        .into_iter()
        .map(|file| (file.clone(), fs::read(file).unwrap()));
    contents.collect()
}

/// The kinds of files that begin with a format version, each with the versions that occur.
fn format_versions(files: &BTreeMap<PathBuf, Vec<u8>>) -> BTreeSet<(&'static str, Vec<u8>)> {
    let mut versions = BTreeSet::new();
    for (path, bytes) in files {
        for kind in ["-checkpoint", ".snapshot"] {
            if path.to_str().unwrap().ends_with(kind) {
                versions.insert((kind, bytes[..2].to_vec()));
            }
        }
    }
    versions
}

/// Checks that logs were only appended to, and that other files have the same format version.
#[track_caller]
fn assert_format_is_kept(before: &BTreeMap<PathBuf, Vec<u8>>, after: &BTreeMap<PathBuf, Vec<u8>>) {
    for (path, old) in before {
        let same = match path.extension().and_then(|it| it.to_str()) {
            Some("log") => after[path].starts_with(old),
            Some("metadata" | "properties") => after[path] == *old,
            _ => true,
        };
        assert!(same, "{} has changed", path.display());
    }
    assert_eq!(format_versions(before), format_versions(after));
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::process::Command;

    use protocol_tests::broker::{binary, free_port};
    use protocol_tests::log_dirs::{extract_to_log_dir, names_in};
    use protocol_tests::process::run;
    use protocol_tests::timeouts::keep_default_timeouts;
    use protocol_tests::tools::{run_python_script, start_python_script_at};
    use protocol_tests::wire::Connection;
    use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas, topics};

    use super::*;

    /// The names of all stored releases.
    fn release_names() -> Vec<String> {
        let names = names_in(&releases_dir()).into_iter();
        let names = names.filter_map(|name| name.strip_suffix(".tar.gz").map(str::to_owned));
        let all: Vec<_> = names.collect();
        assert!(!all.is_empty(), "there is no data directory of any release");
        all
    }

    /// A stopped broker with the data directory and the `server.properties` of a release.
    fn broker_with_data_of(release: &str) -> Broker {
        let mut broker = Broker::prepare(&[]);
        broker.use_kafka_settings();
        let archive = releases_dir().join(format!("{release}.tar.gz"));
        extract_to_log_dir(&archive, &broker);
        let properties = fs::read_to_string(broker.log_dir().join("server.properties")).unwrap();
        for (key, value) in properties.lines().filter_map(|line| line.split_once('=')) {
            broker.set_option(key, value);
        }
        let data = broker.log_dir().display().to_string();
        broker.set_option("log.dirs", &format!("{data}/a,{data}/b"));
        // Compaction would remove records that the release has stored.
        broker.set_option("log.cleaner.enable", "false");
        broker
    }

    /// Each option with its scope and default, and each metric with its type and labels, that any
    /// release had. The oldest come last.
    fn released_options_and_metrics() -> Vec<[String; 4]> {
        let lines = fs::read_to_string(releases_dir().join("options-and-metrics.tsv")).unwrap();
        let fields = |line: &str| {
            let fields: Vec<_> = line.split('\t').map(str::to_owned).collect();
            fields.try_into().expect("four fields")
        };
        lines.lines().rev().map(fields).collect()
    }

    fn run_barnabas(arguments: &[&str]) -> String {
        let mut command = Command::new(binary());
        let output = run("barnabas", command.args(arguments), b"", LIMIT);
        output.expect_success().text()
    }

    /// The type, name and label names of a metric.
    fn type_name_and_label_names(sample: &str) -> String {
        let words: Vec<_> = sample.split(' ').collect();
        let labels = words[2]
            .split(',')
            .map(|label| label.split('=').next().unwrap());
        let labels: Vec<_> = labels.collect();
        format!("{} {} {}", words[0], words[1], labels.join(","))
    }

    #[test]
    fn the_data_of_each_release_is_readable() {
        for release in release_names() {
            let expected =
                fs::read_to_string(releases_dir().join(format!("{release}.txt"))).unwrap();
            let mut broker = broker_with_data_of(&release);
            let before = contents_below(&broker.log_dir());
            let kinds = match broker.kind() {
                BrokerKind::Barnabas => &[
                    BrokerKind::Barnabas,
                    BrokerKind::Barnabas,
                    BrokerKind::ApacheKafka,
                ][..],
                BrokerKind::ApacheKafka => &[BrokerKind::ApacheKafka],
            };
            for kind in kinds {
                broker.switch_to(*kind);
                broker.restart();
                let read = run_python_script("release_folder.py", &broker, &["read"]);
                let read: BTreeSet<_> = read.lines().collect();
                let expected: BTreeSet<_> = expected.lines().collect();
                let lost: Vec<_> = expected.difference(&read).collect();
                let new: Vec<_> = read.difference(&expected).collect();
                assert!(
                    lost.is_empty() && new.is_empty(),
                    "{release}, {kind:?}\nlost: {lost:#?}\nnew: {new:#?}"
                );
                broker.stop();
                assert_format_is_kept(&before, &contents_below(&broker.log_dir()));
            }
        }
    }

    /// Sets each option to the first default that it had.
    #[test]
    fn the_options_of_each_release_are_supported() {
        skip_unless_barnabas!();
        keep_default_timeouts();
        let printed = run_barnabas(&["options"]);
        let mut broker = Broker::prepare(&[("no.such.option", "1")]);
        let names = released_options_and_metrics();
        let mut of_topic = Vec::new();
        for name in &names {
            let ["option", kind, name, default] = name.each_ref().map(String::as_str) else {
                continue;
            };
            let row = format!("\n| `{name}` |");
            assert!(printed.contains(&row), "the option {name} no longer exists");
            // The test needs its own broker id and listener address.
            let is_given = !default.starts_with('(') && !["broker.id", "listeners"].contains(&name);
            match kind {
                "broker" if is_given => broker.set_option(name, default),
                "topic" if is_given => of_topic.push((name, default)),
                _ => {}
            }
        }
        broker.restart();
        let lines = broker.process().lines();
        let unknown = lines
            .iter()
            .filter_map(|line| line.split_once("unknown options, ignored: "));
        let unknown: Vec<_> = unknown.map(|(_, names)| names).collect();
        let is_expected =
            |names: &str| names.starts_with("no.such.option ") && !names.contains(',');
        assert!(unknown.len() == 1 && is_expected(unknown[0]), "{unknown:?}");
        topics::create_topic(&mut Connection::open(&broker), "all-options", &of_topic);
    }

    #[test]
    fn the_metrics_of_each_release_keep_their_names() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        let address = format!("127.0.0.1:{}", free_port());
        broker.add_argument("--metrics");
        broker.add_argument(&address);
        broker.restart();
        let client =
            start_python_script_at("metrics.py", &format!("http://{address}/metrics"), &[]);
        assert!(client.wait_for_exit(LIMIT).success(), "{}", client.output());
        let lines = client.lines();
        let metrics = lines.iter().map(|line| type_name_and_label_names(line));
        let metrics: BTreeSet<_> = metrics.collect();
        for name in released_options_and_metrics() {
            let is_there = name[0] != "metric" || metrics.contains(&name[1..].join(" "));
            assert!(is_there, "{name:?} is not in {metrics:#?}");
        }
    }

    #[test]
    fn the_command_line_of_the_first_release_is_supported() {
        skip_unless_barnabas!();
        for arguments in [
            &["--help"][..],
            &["-h"],
            &["help"],
            &["help", "start"],
            &["help", "options"],
            &["start", "--help"],
            &["start", "-h"],
            &["options", "--help"],
        ] {
            let printed = run_barnabas(arguments);
            assert!(printed.contains("Usage: barnabas"), "{arguments:?}");
        }
        for flag in ["--version", "-V"] {
            assert!(run_barnabas(&[flag]).starts_with("barnabas "), "{flag}");
        }
    }
}
