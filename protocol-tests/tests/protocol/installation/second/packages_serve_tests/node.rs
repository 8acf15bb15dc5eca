//! The package for npm.

use protocol_tests::skip_unless_barnabas;

use super::project::Project;

#[test]
fn the_npm_package_serves_node() {
    skip_unless_barnabas!();
    let project = Project::with_package(
        "npm",
        r#"echo {} >package.json
           npm install --offline --no-audit --cache cache ./*.tgz
           cp "$SOURCE"/{examples,protocol-tests/packages}/node/*.js ."#,
    );
    project.expect("node --test greetings.test.js", " pass 1");
    project.run("PATH= $(node --print process.execPath) package.test.js controls");
    project.check_failure_and_kill("node package.test.js $CASE");
}
