//! The package for Go, from the tarball.

use protocol_tests::skip_unless_barnabas;

use super::super::container::{DevContainer, SECOND_CLUSTER, check_refusal_of_a_foreign_port};
use super::super::project::Project;

const WITH_PATH: &str = r#"env PATH="$PWD/packaging""#;

/// Has the test programs `packaging/test` and `examples/test`.
fn project() -> Project {
    Project::with_package(
        "tarball",
        r#"mkdir packaging examples
           tar -xf ./*.tar.gz --strip-components 1 -C packaging
           cp -r "$SOURCE/examples/go" examples
           for module in packaging examples; do go test -C $module/go -c -o ../test; done"#,
    )
}

#[test]
fn the_tarball_serves_go() {
    skip_unless_barnabas!();
    let project = project();
    project.expect(
        &format!("{WITH_PATH} examples/test -test.v | grep -c -e '--- PASS'"),
        "4",
    );
    project.expect(&format!("{WITH_PATH} packaging/test"), "PASS");

    let case = format!("{WITH_PATH} packaging/test -test.run FailureOrHang");
    project.check_failure_and_kill(&case);
    let text = project.run_failing(&format!("CASE=hang {case} -test.timeout 5s"));
    assert!(text.contains("Report of Barnabas"), "{text}");
    project.expect(
        &format!("CASE=warning {case} 2>&1"),
        "Warning of Barnabas: a node has no option auto.create.topic.enable",
    );
}

#[test]
fn go_tests_attach_to_a_container() {
    let Some(container) = DevContainer::start() else {
        return;
    };
    let project = project();
    let variables = container.variables();
    let greeting = "examples/test -test.run Greeting -test.count 2";
    check_refusal_of_a_foreign_port(&project, greeting);
    project.expect(&format!("{variables}; {greeting}"), "PASS");
    project.expect(
        &format!("{variables}; packaging/test -test.run Resets"),
        "PASS",
    );
    let text = project.run_failing(&format!(
        "{variables}; packaging/test -test.run TwoClusters"
    ));
    assert_eq!(text.matches(SECOND_CLUSTER).count(), 2, "{text}");
}
