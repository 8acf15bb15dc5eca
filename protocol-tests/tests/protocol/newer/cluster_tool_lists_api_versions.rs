//! `barnabas cluster api-versions` lists the APIs of the kind of listener that it is given.

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::{Broker, skip_unless_barnabas};

#[test]
fn api_versions_of_a_controller_are_those_of_its_controller_listener() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    node.use_kafka_settings();
    node.restart();
    let address = node.controller_address();
    let arguments = ["api-versions", "--bootstrap-controller", &address];
    let text = run_built_in_tool("cluster", &arguments, b"")
        .expect_success()
        .stdout;
    let port = node.controller_port();
    for expected in [
        format!(":{port} (id: 1 rack: null isFenced: false) -> (").as_str(),
        "\tProduce(0): UNSUPPORTED,",
        "\tBrokerHeartbeat(63): 0 to 2 [usable: 2],",
        "\tUnregisterController(94): 0 [usable: 0]",
    ] {
        assert!(text.contains(expected), "{expected} is missing in {text}");
    }
}
