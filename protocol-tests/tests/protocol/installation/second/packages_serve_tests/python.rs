//! The wheel.

use std::fs;

use protocol_tests::skip_unless_barnabas;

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
        " 6 passed",
    );
    project.check_failure_and_kill(&format!("{PYTEST} test_package.py -k test_$CASE"));
    check_python_application(&project, 4);
}

mod release_alone {
    use super::*;

    #[test]
    fn an_application_passes_200_tests_beside_two_busy_processes() {
        skip_unless_barnabas!();
        let project = project();
        let _busy = project.keep_two_cores_busy();
        check_python_application(&project, 200);
    }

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
