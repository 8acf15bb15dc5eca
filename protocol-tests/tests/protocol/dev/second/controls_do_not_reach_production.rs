//! The control API exists only under `barnabas dev`, is closed to web pages, and leaves the data of
//! normal nodes alone.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::dev::{DevCluster, Reply};
use protocol_tests::health::HttpServer;
use protocol_tests::http;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::wait::LIMIT;
use protocol_tests::{Broker, skip_unless_barnabas};

const JSON: &str = "Content-Type: application/json";

/// Returns the log of a `barnabas dev` that must not start.
pub(super) fn refused(nodes: u16, arguments: &[&str]) -> String {
    let mut command = DevCluster::command(nodes);
    let output = run("barnabas dev", command.args(arguments), b"", LIMIT);
    assert_eq!(output.status.code(), Some(1), "{}", output.stderr);
    assert_eq!(output.text(), "");
    output.stderr
}

fn reset_with(dev: &DevCluster, headers: &[&str], body: &str) -> Reply {
    dev.send(&http::request("POST /test/reset", headers, body))
}

/// Each file below a directory with its length.
fn files(dir: &Path) -> Vec<String> {
    let mut find = Command::new("find");
    find.arg(dir).args(["-printf", "%p %s\n"]);
    let listed = run("find", &mut find, b"", LIMIT).expect_success().text();
    let mut lines: Vec<String> = listed.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn the_port_of_metrics_has_no_controls() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    let of_normal_node = HttpServer::enable(&mut node);
    node.restart();
    let address = format!("127.0.0.1:{}", free_port());
    let _dev = DevCluster::start_with(1, &["--metrics", &address]);
    for server in [of_normal_node, HttpServer { address }] {
        assert!(server.get("/readyz").starts_with("200"));
        for path in ["/test/nodes", "/test/openapi.json"] {
            assert!(server.get(path).starts_with("404"));
        }
        let post = ["-H", JSON, "-d", "{}", "--write-out", "%{http_code}"];
        assert!(server.curl(&post, "/test/reset").ends_with("404"));
    }
}

#[test]
fn the_requests_of_web_pages_change_nothing() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--allow-host", "ci.test"]);
    let mut client = dev.connect(1);
    let own = "Host: localhost:9404";
    for origin in ["http://page.test", "null", "http://localhost:9404"] {
        let reply = reset_with(&dev, &[own, JSON, &format!("Origin: {origin}")], "{}");
        reply.expect_error(403, "forbidden_origin");
    }
    for host in [
        "Host: page.test:9404",
        "Accept: */*",
        "Host: a\r\nHost: b.test",
    ] {
        reset_with(&dev, &[host, JSON], "{}").expect_error(403, "forbidden_host");
        let read = dev.send(&http::request("GET /test/nodes", &[host], ""));
        read.expect_error(403, "forbidden_host");
    }
    let get = |line: &str, header: &str| dev.send(&format!("GET {line}\r\n{header}\r\n\r\n"));
    get("http://page.test/test/nodes HTTP/1.1", own).expect_error(403, "forbidden_host");
    get("/test/nodes HTTP/1.0", "Accept: */*").expect_error(403, "forbidden_host");
    let from_site = |site| {
        get(
            "/test/nodes HTTP/1.1",
            &format!("{own}\r\nSec-Fetch-Site: {site}"),
        )
    };
    from_site("cross-site").expect_error(403, "forbidden_origin");
    from_site("none").expect_success();
    for (header, body) in [
        ("Content-Type: text/plain; application/json", "{}"),
        ("Content-Type: application/x-www-form-urlencoded", ""),
        ("Accept: */*", "{}"),
    ] {
        reset_with(&dev, &[own, header], body).expect_error(415, "unsupported_media_type");
    }
    dev.call("GET", "/reset", "")
        .expect_error(405, "wrong_method");
    // A reset would have closed the connection.
    client.check_api_versions();

    for host in ["Host: kafka:32771", "Host: 172.17.0.2", "Host: ci.test:1"] {
        let with_charset = "Content-Type: Application/JSON; charset=UTF-8";
        reset_with(&dev, &[host, with_charset], "{}").expect_success();
    }
    let address = dev.control_address().to_owned();
    let printed = HttpServer { address }.curl(&["-X", "POST"], "/test/reset");
    assert!(printed.contains(r#""state":"running""#), "{printed}");
}

#[test]
fn wrong_huge_and_deep_requests_are_refused() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let deep = format!(r#"{{"mode":{}"#, "[".repeat(60_000));
    for (path, body, cause) in [
        ("/reset", r#"{"snapshot":"a"}"#, "unknown field `snapshot`"),
        ("/reset?snapshot=a", "{}", "no query"),
        ("/nodes/1/stop", r#"{"mode":"kill"}"#, "expected one of"),
        ("/nodes/1/stop", r#"["crash"]"#, "JSON object"),
        ("/nodes/1/stop", &deep, "nested"),
        ("/advertised", r#"{"host":"a:1"}"#, "without a port"),
        ("/advertised", r#"{"ports":[1,2]}"#, "one port for each"),
        ("/advertised", r#"{"ports":[0]}"#, "nonzero"),
    ] {
        let reply = dev.call("POST", path, body);
        let message = reply.expect_error(400, "invalid_request");
        assert!(message.contains(cause), "{message}");
    }
    for (method, path) in [("DELETE", "/faults"), ("GET", "/requests")] {
        let reply = dev.call(method, path, r#"{"id":1}"#);
        assert!(reply.expect_error(400, "invalid_request").contains("`id`"));
    }
    for path in ["/nodes/0/stop", "/nodes/2/start", "/nodes/%ff/stop", "/x"] {
        dev.call("POST", path, "{}").expect_error(404, "not_found");
    }
    // The responses come although neither body ends.
    let head = format!("POST /test/reset HTTP/1.1\r\nHost: localhost\r\n{JSON}\r\n");
    let announced = format!("{head}Content-Length: 1000000000000\r\n\r\n");
    let chunk = " ".repeat(0x10001);
    let chunked = format!("{head}Transfer-Encoding: chunked\r\n\r\nfffffff\r\n{chunk}");
    for request in [announced, chunked] {
        dev.send(&request).expect_error(413, "too_large");
    }
    client.check_api_versions();
}

#[test]
fn the_directory_of_a_normal_node_is_not_opened() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    node.stop();
    let before = files(node.directory());
    for dir in [&node.log_dir(), node.directory()] {
        let log = refused(1, &["--data-dir", utf8(dir)]);
        assert!(log.contains("neither opened nor reset"), "{log}");
    }
    let link = tempfile::tempdir().unwrap();
    symlink(node.log_dir(), link.path().join("logs")).unwrap();
    let inside = link.path().join("logs/tests/dev");
    assert!(refused(1, &["--data-dir", utf8(&inside)]).contains("lies in the log directory"));
    let option = format!("log.dirs={}", node.log_dir().display());
    assert!(refused(1, &["--override", &option]).contains("use --data-dir"));
    assert_eq!(files(node.directory()), before);
}

#[test]
fn no_part_of_the_name_of_the_data_directory_is_a_comment() {
    skip_unless_barnabas!();
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("run #1");
    let _dev = DevCluster::start_with(1, &["--data-dir", utf8(&data)]);
    assert!(data.join("cluster/node1/meta.properties").exists());
    assert!(!parent.path().join("run").exists());
}

#[test]
fn data_that_a_normal_node_has_used_is_never_reset() {
    skip_unless_barnabas!();
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--data-dir", utf8(data.path())];
    let dev = DevCluster::start_with(1, &arguments);
    dev.post("/nodes/1/stop", "{}");

    let mut command = Command::new(binary());
    let dir = data.path().join("cluster/node1");
    without_kafka_variables(&mut command)
        .args(["start", "--override", "listeners=PLAINTEXT://127.0.0.1:0"])
        .args(["--override", &format!("log.dirs={}", dir.display())]);
    let normal = RunningProgram::start("a normal node", &mut command);
    normal.wait_for_line(0, |line| line.contains("Kafka Server started"), LIMIT);
    dev.call("POST", "/reset", "")
        .expect_error(409, "foreign_data");
    drop(normal);

    let before = files(&dir);
    for path in ["/reset", "/nodes/1/start"] {
        dev.call("POST", path, "").expect_error(409, "foreign_data");
    }
    assert!(dev.end_with(Signal::SIGTERM).success());
    assert!(refused(1, &arguments).contains("neither opened nor reset"));
    assert_eq!(files(&dir), before);
}

#[test]
fn a_log_directory_in_any_place_that_a_reset_deletes_prevents_it() {
    skip_unless_barnabas!();
    let data = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    let arguments = ["--data-dir", utf8(data.path())];
    let dev = DevCluster::start_with(1, &arguments);
    let format = |dir: &Path| {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join("meta.properties"), "version=1\n").unwrap();
    };
    for place in [
        "new",
        "new/logs",
        "deleted-1",
        "cluster/other",
        "cluster/node1/kafka-1",
        "cluster/node1/logs/broker",
    ] {
        let dir = data.path().join(place);
        format(&dir);
        let reply = dev.call("POST", "/reset", "");
        assert!(reply.expect_error(409, "foreign_data").contains(place));
        fs::remove_dir_all(dir).unwrap();
    }
    dev.post("/reset", "{}");
    assert!(dev.end_with(Signal::SIGTERM).success());

    let node = data.path().join("cluster/node1");
    fs::remove_dir_all(&node).unwrap();
    format(outside.path());
    symlink(outside.path(), node).unwrap();
    assert!(refused(1, &arguments).contains("neither opened nor reset"));
}
