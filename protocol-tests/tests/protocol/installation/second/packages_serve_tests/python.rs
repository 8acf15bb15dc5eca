//! The wheel.

use std::fs;

use protocol_tests::skip_unless_barnabas;

use super::container::{DevContainer, SECOND_CLUSTER, check_refusal_of_a_foreign_port};
use super::project::Project;
use crate::installation::source;

const PYTEST: &str = r#"env PATH= PYTHONPATH=site "$TOOLS/python/bin/python" -B -m pytest -s -x"#;

fn project() -> Project {
    Project::with_package(
        "wheel",
        r#""$TOOLS/python/bin/python" -m pip install --no-index --target site ./*.whl
               cp "$SOURCE"/{examples/pytest,protocol-tests/packages/python}/*.py ."#,
    )
}

#[track_caller]
fn check_python_application(project: &Project, rounds: u32) {
    project.expect(
        &format!("ROUNDS={rounds} {PYTEST} test_application.py"),
        &format!(" {} passed", 2 * rounds),
    );
}

#[test]
fn the_wheel_serves_pytest() {
    skip_unless_barnabas!();
    let example = fs::read_to_string(source("examples/pytest/test_greetings.py")).unwrap();
    assert!(
        fs::read_to_string(source("README.md"))
            .unwrap()
            .contains(&example)
    );
    let project = project();
    project.expect(
        &format!(
            "{PYTEST} test_{{greetings,orders,package}}.py -k 'greetings or orders or controls'"
        ),
        " 10 passed",
    );
    project.check_failure_and_kill(&format!("{PYTEST} test_package.py -k test_$CASE"));
    check_python_application(&project, 4);
}

#[test]
fn pytest_resets_between_tests_as_the_settings_say() {
    skip_unless_barnabas!();
    let project = project();
    project.expect(&format!("{PYTEST} test_sharing.py"), " 4 passed");
    project.expect(&format!("RESET=none {PYTEST} test_sharing.py"), " 4 passed");
}

#[test]
fn pytest_explains_failures_timeouts_and_unknown_options() {
    skip_unless_barnabas!();
    let project = project();
    let text = project.run_failing(&format!("{PYTEST} test_package.py -k missed_record"));
    let explanation = r#"
Topics:
  greetings: 1 record in 1 partition
Groups:
  "readers": Empty with 0 members
    greetings-0: started at offset 1 after 1 record, no commit, lag 0 records
  A group skips the records before its start."#;
    assert!(text.contains(explanation), "{text}");
    assert!(!text.contains("Refused requests"), "{text}");

    for method in ["signal", "thread"] {
        let selection = format!("test_package.py -k test_timeout --timeout-method {method}");
        let text = project.run_failing(&format!("{PYTEST} {selection}"));
        assert!(text.contains("Report of Barnabas"), "{text}");
    }
    project.expect(
        &format!("{PYTEST} test_package.py -k misspelled"),
        "BarnabasWarning: a node has no option auto.create.topic.enable",
    );
}

#[test]
fn the_wheel_puts_the_command_in_the_path() {
    skip_unless_barnabas!();
    let project = project();
    let command = "PATH=$PWD/site/bin PYTHONPATH=site barnabas --version";
    project.expect(command, "barnabas 0.");
    let text = project.run_failing(&format!("rm -r site/barnabas/bin; {command}"));
    assert!(text.contains("has no binary"), "{text}");
}

#[test]
fn python_tests_attach_to_a_container() {
    let Some(container) = DevContainer::start() else {
        return;
    };
    let project = project();
    let pytest = format!("{}; {PYTEST}", container.variables());
    check_refusal_of_a_foreign_port(&project, &format!("{PYTEST} test_greetings.py"));
    // The second run must find nothing of the first.
    for _ in 0..2 {
        project.expect(
            &format!("{pytest} test_{{sharing,greetings}}.py"),
            " 5 passed",
        );
    }
    let text = project.run_failing(&format!("{pytest} test_package.py -k missed_record"));
    assert!(text.contains("started at offset 1 after 1"), "{text}");
    project.expect(
        &format!("{PYTEST} test_package.py -k two_clusters"),
        " 3 passed",
    );
    let text = project.run_failing(&format!(
        "{pytest} test_package.py -k two_clusters --maxfail=3"
    ));
    assert!(text.contains(SECOND_CLUSTER), "{text}");
    assert!(
        text.contains(" 1 failed") && text.contains(" 2 errors"),
        "{text}"
    );
    let text = project.run_failing(&format!("{pytest} test_orders.py"));
    assert!(
        text.contains("start `barnabas dev` with --nodes=3"),
        "{text}"
    );
}

mod release_alone {
    use super::*;

    #[test]
    fn a_thousand_starts_succeed() {
        skip_unless_barnabas!();
        let project = project();
        project.expect(
            &format!("{PYTEST} test_package.py -k thousand"),
            " 1 passed",
        );
        assert_eq!(project.files_of_clusters(), 0);
    }
}

mod long {
    use super::*;

    #[test]
    fn an_application_passes_200_tests_beside_two_busy_processes() {
        skip_unless_barnabas!();
        let project = project();
        let _busy = project.keep_two_cores_busy();
        check_python_application(&project, 200);
    }
}
