//! The node of the profile `registry` of `compose.yaml`.

use protocol_tests::installation::tests_dir;
use protocol_tests::tools::read_yaml;
use protocol_tests::wait::wait_until;

use crate::containers::project::Project;

#[test]
fn its_variables_open_the_registry() {
    let Some(mut project) = Project::new() else {
        return;
    };
    let compose = read_yaml(&tests_dir().join("../compose.yaml"));
    let variables = compose["services"]["registry"]["environment"]
        .as_object()
        .unwrap()
        .iter();
    let variables = variables.map(|(key, it)| format!("--env={key}={}", it.as_str().unwrap()));
    project.start_with("registry", None, variables.collect(), &[]);
    let ask =
        r"exec 3<>/dev/tcp/registry/8081; printf 'GET /subjects HTTP/1.0\r\n\r\n' >&3; cat <&3";
    wait_until("the registry responds", || {
        project.containers[0]
            .exec(&["bash", "-c", ask])
            .text()
            .ends_with("\r\n\r\n[]")
    });
}
