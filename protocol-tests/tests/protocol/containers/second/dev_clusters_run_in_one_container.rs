//! `dev` as the command of the image, with ports that are published under other numbers.

use std::process::Command;

use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::health::HttpServer;
use protocol_tests::process::run;

use crate::containers::node::LIMIT;

#[test]
fn clients_reach_all_nodes_through_the_published_ports() {
    let Some(image) = image_under_test() else {
        return;
    };
    let published = [9092, 9093, 9404].map(|port| format!("--publish=127.0.0.1::{port}"));
    let mut arguments = Vec::from_iter(published.iter().map(String::as_str));
    arguments.extend([image, "dev", "--nodes", "2", "--http", ":9404"]);
    let container = Container::start(&arguments);
    let is_ready = |line: &str| line.starts_with("CONTROL_URL=");
    container.log().wait_for_line(0, is_ready, LIMIT);
    let mapped = |port: &str| {
        let printed = docker(&["port", container.id(), port]).expect_success();
        printed.text().trim().rsplit(':').next().unwrap().to_owned()
    };
    let first = mapped("9092");
    let second = mapped("9093");
    let address = format!("127.0.0.1:{}", mapped("9404"));
    let control = HttpServer { address };
    let post = |path, body: &str| {
        let printed = control.curl(&["-H", "Content-Type: application/json", "-d", body], path);
        assert!(printed.contains("cluster_id"), "{printed}");
    };
    let addresses = format!(r#"{{"host":"127.0.0.1","ports":[{first},{second}]}}"#);
    post("/test/advertised", &addresses);
    let kcat = |port: &str, arguments: &[&str], input: &[u8]| {
        let mut command = Command::new("kcat");
        command.args(["-q", "-t", "t", "-b", &format!("127.0.0.1:{port}")]);
        let output = run("kcat", command.args(arguments), input, LIMIT);
        output.expect_success().text()
    };
    kcat(&first, &["-P"], b"replicated");
    post("/test/nodes/1/stop", r#"{"mode":"crash"}"#);
    assert_eq!(kcat(&second, &["-C", "-c1"], b""), "replicated\n");
    container
        .exec(&["/etc/kafka/docker/health"])
        .expect_success();
}
