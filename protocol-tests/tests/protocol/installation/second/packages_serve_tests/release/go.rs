//! The package for Go, from the tarball.

use protocol_tests::skip_unless_barnabas;

use super::super::project::Project;

#[test]
fn the_tarball_serves_go() {
    skip_unless_barnabas!();
    let project = Project::with_package(
        "tarball",
        r#"mkdir packaging examples
           tar -xf ./*.tar.gz --strip-components 1 -C packaging
           cp -r "$SOURCE/examples/go" examples
           export PATH=$TOOLS/go/toolchain/bin:$PATH GOTOOLCHAIN=auto
           for module in packaging examples; do go test -C $module/go -c -o ../test; done"#,
    );
    let with_path = r#"env PATH="$PWD/packaging""#;
    project.expect(
        &format!("{with_path} examples/test -test.v | grep -c -e '--- PASS'"),
        "4",
    );
    project.expect(&format!("{with_path} packaging/test"), "PASS");
    project.check_failure_and_kill(&format!(
        "{with_path} packaging/test -test.run FailureOrHang"
    ));
}
