//! The package for npm.

use std::thread;

use nix::sys::signal::Signal;
use protocol_tests::process::RunningProgram;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::wait_until;

use super::container::{DevContainer, check_refusal_of_a_foreign_port};
use super::project::{LIMIT, Project};

#[test]
fn the_npm_package_serves_node() {
    skip_unless_barnabas!();
    let project = npm_project();
    project.expect("node --test greetings.test.js inbox.test.js", " pass 3");
    project.run("PATH= $(node --print process.execPath) package.test.js controls");
    project.run("node package.test.js signals");
    project.check_failure_and_kill("node package.test.js $CASE");
}

#[test]
fn node_tests_choose_their_reset_passwords_and_node_ids() {
    skip_unless_barnabas!();
    let project = npm_project();
    for case in [
        "resetAfterFirstTest",
        "resetNone",
        "keptTopics",
        "passwordVariable",
        "nodeIds",
        "queue",
    ] {
        project.run(&format!("node package.test.js {case}"));
    }
}

#[test]
fn a_timed_out_node_test_is_explained_and_the_next_one_passes() {
    skip_unless_barnabas!();
    let project = npm_project();
    let topics = [
        "topic-of-run",
        "topic-of-hooks",
        "topic-of-own",
        "topic-of-last",
    ];
    in_parallel(&RUNNERS, |runner| {
        let text = runner.check_timeouts(&project, "export CASE=timeouts", &topics, 5);
        assert_eq!(text.matches("Log of Barnabas:").count(), 4, "{text}");
        assert!(has_warning(&text), "{text}");
    });
    wait_until("all clusters are gone", || project.files_of_clusters() == 0);
}

#[test]
fn workers_of_jest_and_vitest_take_turns_on_the_cluster_of_a_global_setup() {
    skip_unless_barnabas!();
    let project = npm_project();
    project.run("cp worker.test.js other-worker.test.js");
    let jest = "jest --globalSetup ./global-setup.js --globalTeardown ./global-teardown.js";
    for runner in [jest, "vitest run --globals"] {
        let script = format!(
            r#"export ARRIVALS=$(mktemp -d) GLOBAL_SETUP=global-setup.js NO_COLOR=1
               "$NODE_PATH"/.bin/{runner} --maxWorkers 2 worker.test.js 2>&1"#
        );
        project.expect(&script, " 4 passed");
        assert_eq!(project.files_of_clusters(), 0);
    }
}

#[test]
fn the_npm_package_puts_barnabas_in_the_path() {
    skip_unless_barnabas!();
    let project = npm_project();
    let path = "export PATH=$PWD/node_modules/.bin:$PATH";
    let version = project.run(r#""$BINARY" --version"#);
    assert_eq!(project.run(&format!("{path}; barnabas --version")), version);
    let refused = format!("{path}; barnabas --no-such-option || echo status $?");
    project.expect(&refused, "status 2");

    let dev = "barnabas dev --port=0 --http=127.0.0.1:0 --ignore-variables";
    project.expect(
        &format!("{path}; {dev} --exit-with-stdin </dev/null; echo ended"),
        "ended",
    );
    let command = RunningProgram::start(dev, &mut project.shell(&format!("{path}; exec {dev}")));
    command.wait_for_line(0, |it| it.starts_with("CONTROL_URL="), LIMIT);
    command.signal(Signal::SIGTERM);
    assert!(command.wait_for_exit(LIMIT).success());
    assert_eq!(project.files_of_clusters(), 0);

    // As on a platform without a binary, with a script such as those of pnpm and Yarn.
    project.run(
        r#"mkdir shims real
           mv node_modules/barnabas/bin/"linux-$(uname -m)"/barnabas real
           ln -s "$(node --print process.execPath)" shims/node
           printf '#!/bin/sh\nexec node %s "$@"\n' "$PWD/node_modules/barnabas/cli.js" >shims/barnabas
           chmod +x shims/barnabas"#,
    );
    let only_scripts = "export PATH=$PWD/node_modules/.bin:$PWD/shims";
    for command in ["barnabas --version", "node package.test.js resetNone"] {
        let text = project.run_failing(&format!("{only_scripts}; {command}"));
        assert!(text.contains("no binary for linux"), "{text}");
        project.run(&format!("{only_scripts}:$PWD/real; {command}"));
    }
}

#[test]
fn node_tests_attach_to_a_container() {
    skip_unless_barnabas!();
    let Some(container) = DevContainer::start() else {
        return;
    };
    let project = npm_project();
    let variables = container.variables();
    let examples = "node --test --test-concurrency=1 greetings.test.js inbox.test.js";
    project.expect(&format!("{variables}; {examples}"), " pass 3");
    project.run(&format!("{variables}; node package.test.js attached"));
    let text = project.run_failing(&format!("{variables}; node package.test.js failure"));
    assert!(text.contains("Report of Barnabas"), "{text}");
    assert!(!text.contains("Log of Barnabas"), "{text}");
    check_refusal_of_a_foreign_port(&project, "node --test greetings.test.js");
}

mod release {
    use super::*;

    #[test]
    fn the_only_node_test_is_explained_after_its_timeout() {
        skip_unless_barnabas!();
        let project = npm_project();
        in_parallel(&RUNNERS, |runner| {
            runner.check_timeouts(&project, "export CASE=only", &["topic-of-only"], 0);
        });
    }

    #[test]
    fn concurrent_node_tests_take_turns_after_a_timeout() {
        skip_unless_barnabas!();
        let project = npm_project();
        let topics = ["topic-of-concurrent"];
        in_parallel(&RUNNERS, |runner| {
            runner.check_timeouts(&project, "export CASE=concurrent", &topics, 3);
        });
    }

    #[test]
    fn fake_timers_do_not_affect_the_npm_package() {
        skip_unless_barnabas!();
        let project = npm_project();
        in_parallel(&[JEST, VITEST], |runner| {
            runner.check_timeouts(&project, "export CASE=fakeTimers", &["topic-of-fake"], 2);
        });
    }

    #[test]
    fn a_node_run_without_failures_warns_of_an_unknown_option() {
        skip_unless_barnabas!();
        let project = npm_project();
        in_parallel(&RUNNERS, |Runner { command, .. }| {
            let text = project.run(&format!("CASE=warning {command} 2>&1"));
            assert!(has_warning(&text), "{text}");
        });
    }
}

fn npm_project() -> Project {
    Project::with_package(
        "npm",
        r#"echo {} >package.json
           npm install --offline --no-audit --cache cache ./*.tgz
           cp "$SOURCE"/examples/node/*.js "$SOURCE"/protocol-tests/packages/node/* ."#,
    )
}

fn has_warning(text: &str) -> bool {
    text.lines()
        .any(|it| it.contains("BarnabasWarning") && it.contains("auto.create.topic.enable"))
}

/// Tests that time out mostly sleep, so the runners share that time.
fn in_parallel(runners: &[Runner], check: impl Fn(&Runner) + Sync) {
    thread::scope(|scope| {
        for runner in runners {
            scope.spawn(|| check(runner));
        }
    });
}

/// A runner of the tests in `suites.js`.
struct Runner {
    command: &'static str,
    /// The part of its summary with the numbers of tests that timed out and that passed.
    summary: fn(usize, usize) -> String,
}

impl Runner {
    /// Checks that one test for each topic times out and gets a report with that topic, and that
    /// all other tests pass. Returns the output.
    fn check_timeouts(
        &self,
        project: &Project,
        variables: &str,
        topics: &[&str],
        passed: usize,
    ) -> String {
        let run = |timeout_ms: u32| {
            let command = self.command;
            project.run_failing(&format!(
                "{variables}; NO_COLOR=1 TIMEOUT_MS={timeout_ms} {command} 2>&1"
            ))
        };
        let mut text = run(2_000);
        // On a busy machine, a test can time out before it has created its topic.
        let has_waited = |topic: &&str| text.contains(&format!("reached the wait in {topic}"));
        if !topics.iter().all(has_waited) {
            text = run(20_000);
        }
        let summary = (self.summary)(topics.len(), passed);
        assert!(text.contains(&summary), "{summary}\n{text}");
        let reports = Vec::from_iter(text.split("Report of Barnabas").skip(1));
        assert_eq!(reports.len(), topics.len(), "{text}");
        for (report, topic) in reports.iter().zip(topics) {
            let mut beginning = report.lines().take(8);
            assert!(beginning.any(|it| it.contains(topic)), "{topic}\n{text}");
        }
        text
    }
}

const RUNNERS: [Runner; 3] = [JEST, VITEST, NODE_TEST];

const JEST: Runner = Runner {
    command: r#""$NODE_PATH"/.bin/jest jest.test.js"#,
    summary: |timed_out, passed| match passed {
        0 => format!("Tests:       {timed_out} failed, {timed_out} total"),
        _ => format!("Tests:       {timed_out} failed, {passed} passed"),
    },
};

const VITEST: Runner = Runner {
    command: r#""$NODE_PATH"/.bin/vitest run vitest.test.mjs"#,
    summary: |timed_out, passed| match passed {
        0 => format!("Tests  {timed_out} failed ({timed_out})"),
        _ => format!("Tests  {timed_out} failed | {passed} passed"),
    },
};

const NODE_TEST: Runner = Runner {
    command: "node --test --test-reporter=tap node.test.mjs",
    summary: |timed_out, passed| format!("# pass {passed}\n# fail 0\n# cancelled {timed_out}\n"),
};
