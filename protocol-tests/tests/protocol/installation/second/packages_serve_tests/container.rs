//! `barnabas dev` in a container, to which the packages attach.

use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::dev::DevCluster;
use protocol_tests::health::HttpServer;
use serde_json::json;

use super::project::{LIMIT, Project};

pub(super) struct DevContainer {
    _container: Container,
    control_url: String,
}

/// A part of the refusal of a process that attaches twice.
pub(super) const SECOND_CLUSTER: &str = "a second one would be the same cluster";

impl DevContainer {
    /// Starts one broker with a schema registry. Returns nothing and skips the test if no container
    /// engine runs.
    pub(super) fn start() -> Option<Self> {
        let image = image_under_test()?;
        let published = [9092, 8081, 9404].map(|port| format!("--publish=127.0.0.1::{port}"));
        let mut arguments = Vec::from_iter(published.iter().map(String::as_str));
        arguments.extend([image, "dev", "--http=:9404", "--registry=:8081"]);
        let container = Container::start(&arguments);
        let is_ready = |line: &str| line.starts_with("CONTROL_URL=");
        container.log().wait_for_line(0, is_ready, LIMIT);

        let mapped = |port: &str| -> u16 {
            let printed = docker(&["port", container.id(), port]).expect_success();
            let address = printed.text();
            address.trim().rsplit(':').next().unwrap().parse().unwrap()
        };
        let address = format!("127.0.0.1:{}", mapped("9404"));
        let control_url = format!("http://{address}/test");
        let advertised = json!({
            "host": "127.0.0.1",
            "ports": [mapped("9092")],
            "registry_port": mapped("8081"),
        });
        let body = advertised.to_string();
        let options = ["-H", "Content-Type: application/json", "-d", &body];
        let printed = HttpServer { address }.curl(&options, "/test/advertised");
        assert!(printed.contains("cluster_id"), "{printed}");
        Some(Self {
            _container: container,
            control_url,
        })
    }

    /// The beginning of a script whose tests attach to the container, and can start no cluster.
    pub(super) fn variables(&self) -> String {
        let url = &self.control_url;
        format!("export BARNABAS_CONTROL_URL={url} BARNABAS_BINARY=/missing")
    }
}

/// Checks that the tests of a command refuse a cluster whose advertised port is that of another, as
/// when a container publishes its port under a new number.
#[track_caller]
pub(super) fn check_refusal_of_a_foreign_port(project: &Project, command: &str) {
    let attached = DevCluster::start(1);
    let other = DevCluster::start(1);
    attached.post("/advertised", json!({"ports": [other.port(1)]}));
    let url = &attached.url;
    let text = project.run_failing(&format!("export BARNABAS_CONTROL_URL={url}; {command}"));
    assert!(text.contains("another cluster answers at"), "{text}");
}
