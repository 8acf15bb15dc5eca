//! A store in a temporary directory, and the nodes that use it.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use protocol_tests::Broker;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::failure::wait_ran_out;
use protocol_tests::log_dirs::{paths_in, segment_objects_below, utf8, with_suffix};
use protocol_tests::process::run;
use protocol_tests::wait::{LIMIT, pause, poll, wait_until};
use tempfile::TempDir;

pub(super) const URL: &str = "remote.log.storage.url";

const SHORT_INTERVAL: (&str, &str) = ("remote.log.manager.task.interval.ms", "50");

const QUICK_ROUNDS: &[(&str, &str)] = &[
    SHORT_INTERVAL,
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "1"),
    ("log.retention.check.interval.ms", "50"),
    ("log.initial.task.delay.ms", "0"),
    ("log.segment.delete.delay.ms", "0"),
];

pub(super) const LIST_ON_ONE_BROKER: &[(&str, &str)] = &[
    (
        "rlmm.config.remote.log.metadata.topic.replication.factor",
        "1",
    ),
    ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
];

pub(super) struct Store {
    parent: TempDir,
    pub(super) url: String,
}

impl Store {
    pub(super) fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        let url = format!("file://{}/store", parent.path().display());
        Self { parent, url }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.parent.path().join("store")
    }

    /// The options of a node with this store, followed by `others`.
    pub(super) fn options<'a>(&'a self, others: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [QUICK_ROUNDS, &[(URL, &self.url)], others].concat()
    }

    #[track_caller]
    pub(super) fn start_node(&self, others: &[(&str, &str)]) -> Broker {
        Broker::start_with(&self.options(others))
    }

    /// The objects of all segments, also while the store is away.
    pub(super) fn objects(&self) -> Vec<PathBuf> {
        segment_objects_below(self.parent.path())
    }

    /// The first offsets of the complete copies, in ascending order.
    pub(super) fn segments(&self) -> Vec<i64> {
        let manifests = with_suffix(self.objects(), ".manifest");
        manifests.iter().map(|it| base_offset(it)).collect()
    }

    #[track_caller]
    pub(super) fn object(&self, offset: i64, suffix: &str) -> PathBuf {
        let mut objects = with_suffix(self.objects(), suffix).into_iter();
        objects.find(|it| base_offset(it) == offset).unwrap()
    }

    /// Waits until the store has one segment for each of these offsets, and no other object.
    #[track_caller]
    pub(super) fn wait_for_segments(&self, offsets: Range<i64>) {
        let wanted = Vec::from_iter(offsets);
        let is_reached = || self.segments() == wanted && self.objects().len() == 3 * wanted.len();
        if poll(LIMIT, || is_reached().then_some(())).is_none() {
            let found = self.objects();
            wait_ran_out(format!(
                "not within {LIMIT:?}: the store has the segments {wanted:?}; it has {found:#?}"
            ));
        }
    }

    /// Renames the directory, which then looks like a disk that is not mounted.
    pub(super) fn take_away(&self) {
        fs::rename(self.path(), self.parent.path().join("away")).unwrap();
    }

    pub(super) fn bring_back(&self) {
        fs::rename(self.parent.path().join("away"), self.path()).unwrap();
    }
}

/// Restarts an idle node without further rounds, and waits for the mark of its start. The node then
/// leaves the owner object alone, which no pause could show.
#[track_caller]
pub(crate) fn settle_mark(node: &mut Broker, store: &Path) {
    let read_owner = || fs::read(store.join("barnabas/owner")).unwrap();
    node.stop();
    let former = read_owner();
    stop_rounds(node);
    node.restart();
    wait_until("the mark is renewed", || read_owner() != former);
}

/// From its next start on, a node runs the jobs of tiered storage only once.
pub(super) fn stop_rounds(node: &mut Broker) {
    node.set_option(SHORT_INTERVAL.0, "3600000");
}

/// A command of the binary with the file of a node.
pub(crate) fn command_of(node: &Broker, line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).arg("--config");
    without_kafka_variables(command.arg(node.write_properties()));
    command
}

/// Runs such a command, and checks its exit code and output.
#[track_caller]
pub(crate) fn expect_of(node: &Broker, line: &str, code: i32, texts: &[&str]) {
    let output = run(line, &mut command_of(node, line), b"", LIMIT);
    let all = output.all_text();
    let has_all = texts.iter().all(|it| all.contains(it));
    assert!(
        output.status.code() == Some(code) && has_all,
        "{line}: {all}"
    );
}

/// The base offset of the first segment file of `t-0` in a log directory.
pub(super) fn first_local_segment(log_dir: &Path) -> Option<i64> {
    let segments = with_suffix(paths_in(&log_dir.join("t-0")), ".log");
    segments.first().map(|it| base_offset(it))
}

/// Gives the jobs of tiered storage the time to do what they must not do.
pub(super) fn let_rounds_pass() {
    pause(Duration::from_millis(250));
}

fn base_offset(file: &Path) -> i64 {
    let name = utf8(file.file_name().unwrap().as_ref());
    name[..20].parse().unwrap()
}
