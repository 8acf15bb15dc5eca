//! A real Prometheus that scrapes nodes every second and evaluates the alert rules of the project.
//!
//! A minute of the rules lasts a second here. Their expressions and thresholds are unchanged.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::Broker;
use crate::broker::free_port;
use crate::cluster::Cluster;
use crate::http;
use crate::metrics::MetricsEndpoint;
use crate::process::{Output, RunningProgram, run};
use crate::tools::tools_dir;
use crate::wait::{LIMIT, pause, poll};

/// The job of the cluster under test. An alert of any other job is unexpected.
pub const JOB: &str = "barnabas";

/// The rules as they are shipped.
pub const RULES: &str = include_str!("../../../docker/prometheus/alerts.yml");

/// Results change only once a second, so more frequent queries would waste CPU time.
const QUERY_INTERVAL: Duration = Duration::from_millis(300);

/// The names of jobs, each with the addresses of its targets.
pub type Jobs<'a> = &'a [(&'a str, &'a [String])];

/// A running Prometheus, which is killed when dropped.
pub struct Prometheus {
    process: RunningProgram,
    directory: TempDir,
    address: String,
}

/// One series of the result of a query.
#[derive(Debug)]
pub struct Sample {
    pub labels: BTreeMap<String, String>,
    pub value: f64,
}

impl Prometheus {
    /// Starts Prometheus and waits until it has scraped each target.
    #[track_caller]
    pub fn start(jobs: Jobs<'_>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("alerts.yml"), shorten(RULES)).unwrap();
        write_config(directory.path(), jobs);
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new(program("prometheus"));
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.arg(format!("--web.listen-address={address}"));
        let process = RunningProgram::start("Prometheus", command.current_dir(&directory));
        process.wait_for_line(0, |line| line.contains("Server is ready"), LIMIT);
        let prometheus = Self {
            process,
            directory,
            address,
        };
        let targets: usize = jobs.iter().map(|(_, targets)| targets.len()).sum();
        prometheus.wait_for("up == 1", |up| up.len() == targets);
        prometheus
    }

    /// Replaces the jobs while Prometheus runs.
    pub fn set_jobs(&self, jobs: Jobs<'_>) {
        write_config(self.directory.path(), jobs);
        self.process.signal(Signal::SIGHUP);
    }

    /// Evaluates an expression at the current time.
    #[track_caller]
    pub fn query(&self, expression: &str) -> Vec<Sample> {
        let encoded: String = expression.bytes().map(|it| format!("%{it:02X}")).collect();
        let data = self.get(&format!("query?query={encoded}"));
        let samples = data["result"].as_array().unwrap().iter().map(|it| Sample {
            labels: serde_json::from_value(it["metric"].clone()).unwrap(),
            value: it["value"][1].as_str().unwrap().parse().unwrap(),
        });
        samples.collect()
    }

    /// Waits until an expression has the wanted result, and returns that.
    #[track_caller]
    pub fn wait_for(&self, expression: &str, is_wanted: impl Fn(&[Sample]) -> bool) -> Vec<Sample> {
        let mut last = Vec::new();
        let is_found = repeat_until(|| {
            last = self.query(expression);
            is_wanted(&last)
        });
        assert!(is_found, "{expression} remains {last:?}");
        last
    }

    /// Waits until an expression has one series, with this value.
    #[track_caller]
    pub fn wait_for_value(&self, expression: &str, value: f64) {
        self.wait_for(expression, |it| it.len() == 1 && it[0].value == value);
    }

    /// Waits until exactly these alerts fire. Each is given by its name and a part of its summary.
    #[track_caller]
    pub fn expect_alerts(&self, expected: &[(&str, &str)]) {
        self.expect_alerts_during(expected, || {});
    }

    /// The same for a fault that `repeat_fault` has to keep up.
    #[track_caller]
    pub fn expect_alerts_during(&self, expected: &[(&str, &str)], mut repeat_fault: impl FnMut()) {
        let mut last = Vec::new();
        let is_found = repeat_until(|| {
            repeat_fault();
            last = self.get("alerts")["alerts"].as_array().unwrap().clone();
            last.retain(|it| !is_about_this_machine(&it["labels"]));
            // A pending alert counts too, since it would fire in a longer test.
            last.len() == expected.len()
                && expected
                    .iter()
                    .all(|wanted| last.iter().any(|it| is_firing(it, *wanted)))
        });
        assert!(is_found, "{expected:?} should fire: {:#}", json!(last));
    }

    /// Waits until all targets are up and no alert has been pending or firing, for longer than the
    /// ranges of the rules on rates. A stall of the machine only delays that.
    #[track_caller]
    pub fn expect_silence(&self) {
        self.wait_for(
            "last_over_time(ALERTS[7s]) or min_over_time(up[7s]) == 0 or count_over_time(up[7s]) < 6",
            |all| all.iter().all(|it| is_about_this_machine(&json!(it.labels))),
        );
        let groups = self.get("rules")["groups"].as_array().unwrap().clone();
        for rule in groups.iter().flat_map(|it| it["rules"].as_array().unwrap()) {
            assert_eq!(rule["health"], "ok", "{rule:#}");
        }
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        let response = http::get(&self.address, &format!("/api/v1/{path}"));
        let text = response.expect("Prometheus responds").body;
        let mut body: Value = serde_json::from_str(&text).expect(&text);
        assert_eq!(body["status"], "success", "{body}");
        body["data"].take()
    }
}

/// Gives a node an HTTP server from its next start on, and returns its address.
pub fn target(node: &mut Broker) -> String {
    format!("127.0.0.1:{}", MetricsEndpoint::enable(node).port)
}

/// Starts a prepared cluster with HTTP servers, and returns their addresses in the order of the ids.
#[track_caller]
pub fn start_with_targets(cluster: &mut Cluster) -> Vec<String> {
    let ids = cluster.ids().into_iter();
    let targets = ids.map(|id| target(cluster.node_mut(id))).collect();
    cluster.start_all();
    targets
}

/// Starts a prepared node, and a Prometheus that scrapes it.
#[track_caller]
pub fn start_monitored(node: &mut Broker) -> Prometheus {
    let targets = [target(node)];
    node.restart();
    Prometheus::start(&[(JOB, &targets)])
}

/// Runs promtool in the root of the repository.
#[track_caller]
pub fn promtool(arguments: &[&str]) -> Output {
    let mut command = Command::new(program("promtool"));
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    run("promtool", command.args(arguments), b"", LIMIT)
}

fn program(name: &str) -> PathBuf {
    tools_dir().join("prometheus/usr/bin").join(name)
}

fn write_config(directory: &Path, jobs: Jobs<'_>) {
    let jobs = jobs
        .iter()
        .map(|(name, targets)| json!({"job_name": name, "static_configs": [{"targets": targets}]}));
    let config = json!({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": jobs.collect::<Vec<_>>(),
    });
    // JSON is YAML.
    fs::write(directory.join("prometheus.yml"), config.to_string()).unwrap();
}

/// Turns the minutes of all durations into seconds, and their hours into minutes.
fn shorten(rules: &str) -> String {
    let shorten_word = |word: &str| {
        let unit = word.trim_start_matches(|it: char| it.is_ascii_digit());
        let number = &word[..word.len() - unit.len()];
        match unit.trim_end_matches(|it: char| !it.is_alphanumeric()) {
            "m" if !number.is_empty() => word.replacen('m', "s", 1),
            "h" if !number.is_empty() => word.replacen('h', "m", 1),
            _ => word.to_owned(),
        }
    };
    let words = rules.split_inclusive(|it: char| !it.is_alphanumeric());
    words.map(shorten_word).collect()
}

fn repeat_until(mut condition: impl FnMut() -> bool) -> bool {
    let attempt = || {
        let is_true = condition();
        if !is_true {
            pause(QUERY_INTERVAL);
        }
        is_true.then_some(())
    };
    poll(LIMIT, attempt).is_some()
}

fn is_firing(alert: &Value, (name, part_of_summary): (&str, &str)) -> bool {
    let labels = &alert["labels"];
    let summary = &alert["annotations"]["summary"];
    alert["state"] == "firing"
        && labels["alertname"] == name
        && labels["job"].as_str().is_none_or(|job| job == JOB)
        && summary.as_str().unwrap().contains(part_of_summary)
}

/// Whether an alert rightly reports that the disk of the temporary directories is nearly full.
fn is_about_this_machine(labels: &Value) -> bool {
    let file_system = |path: &Path| {
        let mut stat = Command::new("stat");
        stat.args(["--file-system", "--format=%a %b"]).arg(path);
        let text = run("stat", &mut stat, b"", LIMIT).text();
        let (free, size) = text.trim().split_once(' ')?;
        Some((free.parse::<u64>().ok()?, size.parse::<u64>().ok()?))
    };
    labels["alertname"] == "BarnabasDiskNearlyFull"
        && labels["logDirectory"].as_str().is_some_and(|path| {
            let (free, size) = file_system(&std::env::temp_dir()).expect("it exists");
            free < size / 9 && file_system(path.as_ref()).is_none_or(|it| it.1 == size)
        })
}
