//! Runs every test of groups twice: at the feature levels of a new cluster, and at those of
//! `barnabas dev`. A rule that only one of them has therefore fails a test.
//!
//! The second run is a child process with `BARNABAS_TEST_LEVELS=dev`. Set this variable to repeat a
//! single test. A test of a deliberate difference names its level with `group_shard_at`.

use std::process::Command;
use std::sync::Arc;

use super::requests::Event;
use super::scenario::{GroupScenario, group_shard_at};
use barnabas_metadata::bootstrap::feature_records;
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_state_machine::RequestId;

const VARIABLE: &str = "BARNABAS_TEST_LEVELS";

/// `barnabas dev` turns off the delay of assignments, which is a default of its levels.
const NO_ASSIGNMENT_INTERVAL: (&str, &str) = ("group.consumer.assignment.interval.ms", "0");

fn is_dev_run() -> bool {
    std::env::var_os(VARIABLE).is_some_and(|it| it == "dev")
}

/// Starts a group state machine with these options, at the levels of the current run.
pub(super) fn group_shard(options: &[(&str, &str)]) -> GroupScenario {
    if !is_dev_run() {
        return group_shard_at(MetadataVersion::DEFAULT, options);
    }
    let options = [&[NO_ASSIGNMENT_INTERVAL], options].concat();
    let mut group = group_shard_at(MetadataVersion::NEWEST, &options);
    group.imitates_dev = true;
    group
}

impl GroupScenario {
    /// Passes an event to the state machine.
    ///
    /// The first member of a consumer group gets epoch 2 in `barnabas dev`, and the tests count
    /// epochs from 1. So the heartbeat that creates a group runs at the default level, as if the
    /// levels were raised just after it. The random tests cover new groups at the higher level.
    pub(super) fn sends_event(&mut self, event: Event) -> RequestId {
        let machine = &self.scenario.machine;
        let creates_group =
            matches!(&event, Event::ConsumerHeartbeat(it) if machine.consumer(&it.group).is_none());
        if !(self.imitates_dev && creates_group) {
            return self.scenario.sends(event);
        }
        self.set_level(MetadataVersion::DEFAULT);
        let request_id = self.scenario.sends(event);
        self.set_level(MetadataVersion::NEWEST);
        request_id
    }

    /// Keeps the version of the view, because a change of it refreshes regular expressions.
    pub(super) fn set_level(&self, level: MetadataVersion) {
        let mut view = self.metadata.lock();
        for record in feature_records(&[(METADATA_VERSION, level.0)]) {
            Arc::make_mut(&mut view.image).replay(&record).unwrap();
        }
    }
}

#[test]
fn all_tests_of_groups_pass_at_the_levels_of_dev() {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["group::", "--skip", "levels_test", "--test-threads", "1"])
        .env(VARIABLE, "dev")
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "with {VARIABLE}=dev: {printed}");
    assert!(printed.contains("group::consumer::"), "{printed}");
}
