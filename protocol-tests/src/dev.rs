//! A cluster of `barnabas dev` on free ports, and calls of its control API.

use std::process::{Command, ExitStatus};

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::Broker;
use crate::broker::{binary, without_kafka_variables};
use crate::cluster::create_request_on;
use crate::http;
use crate::process::RunningProgram;
use crate::transactions::{GROUP, find_coordinator};
use crate::wait::{LIMIT, wait_until};
use crate::wire::{self, Connection};

/// A running `barnabas dev`. When dropped, it is killed and its temporary data removed.
pub struct DevCluster {
    pub process: RunningProgram,
    /// The value of `bootstrap.servers`.
    pub bootstrap: String,
    /// The URL of the control API, which ends with `/test`.
    pub url: String,
    /// The directory for temporary files of the process.
    pub temporary: TempDir,
}

/// A response of the control API.
#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    /// `Null` if the body is no JSON.
    pub body: Value,
}

impl DevCluster {
    /// Starts a cluster and waits until it is ready.
    #[track_caller]
    pub fn start(nodes: u16) -> Self {
        Self::start_with(nodes, &[])
    }

    /// The same with further arguments, such as `--override`.
    #[track_caller]
    pub fn start_with(nodes: u16, arguments: &[&str]) -> Self {
        Self::start_command(Self::command(nodes).args(arguments))
    }

    /// The command for a cluster on free ports.
    pub fn command(nodes: u16) -> Command {
        let mut command = Command::new(binary());
        without_kafka_variables(&mut command)
            .args(["dev", "--port", "0", "--http", "127.0.0.1:0"])
            .args(["--nodes", &nodes.to_string()]);
        command
    }

    #[track_caller]
    pub fn start_command(command: &mut Command) -> Self {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let command = command.env("TMPDIR", temporary.path());
        let process = RunningProgram::start_node("barnabas dev", command);
        let printed = |name: &str| {
            let line = process.wait_for_line(0, |line| line.starts_with(name), LIMIT);
            line[name.len()..].to_owned()
        };
        Self {
            bootstrap: printed("BOOTSTRAP_SERVERS="),
            url: printed("CONTROL_URL="),
            process,
            temporary,
        }
    }

    /// Sends GET to a path after `/test`, and returns the body of its success.
    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.call("GET", path, "").expect_success()
    }

    /// Sends POST with a JSON text or value, and returns the body of its success.
    #[track_caller]
    pub fn post(&self, path: &str, body: impl ToString) -> Value {
        self.call("POST", path, body).expect_success()
    }

    #[track_caller]
    pub fn delete(&self, path: &str) -> Value {
        self.call("DELETE", path, "").expect_success()
    }

    /// The same for GET of a path whose response is plain text.
    #[track_caller]
    pub fn get_text(&self, path: &str) -> String {
        let host = format!("Host: {}", self.control_address());
        let request = http::request(&format!("GET /test{path}"), &[&host], "");
        let response = http::send(self.control_address(), &request).expect("a response");
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    }

    /// Makes a call that may fail.
    #[track_caller]
    pub fn call(&self, method: &str, path: &str, body: impl ToString) -> Reply {
        let host = format!("Host: {}", self.control_address());
        let headers = [host.as_str(), "Content-Type: application/json"];
        let line = format!("{method} /test{path}");
        self.send(&http::request(&line, &headers, &body.to_string()))
    }

    /// Sends this text as a request.
    #[track_caller]
    pub fn send(&self, request: &str) -> Reply {
        Reply::from(http::send(self.control_address(), request).expect("a response"))
    }

    /// The address of the control API, as `host:port`.
    pub fn control_address(&self) -> &str {
        let address = self.url.trim_start_matches("http://");
        address.trim_end_matches("/test")
    }

    /// The port of a node for clients. The ids begin with 1.
    #[track_caller]
    pub fn port(&self, id: i32) -> u16 {
        let mut addresses = (1..).zip(self.bootstrap.split(','));
        let (_, address) = addresses.find(|it| it.0 == id).expect("a node has the id");
        let (_, port) = address.rsplit_once(':').expect("an address has a port");
        port.parse().expect("a port is a number")
    }

    #[track_caller]
    pub fn connect(&self, id: i32) -> Connection {
        Connection::open_to_port(self.port(id))
    }

    /// The leader of partition 0 according to the node `asked`; -1 if it has none.
    #[track_caller]
    pub fn leader(&self, asked: i32, topic: &str) -> i32 {
        let response = self.connect(asked).call(12, &wire::metadata(topic));
        response.topics[0].partitions[0].leader_id.0
    }

    /// Creates a topic of one partition, and waits until its leader, the first replica, serves it.
    #[track_caller]
    pub fn create_topic_on(&self, topic: &str, replicas: &[i32]) {
        let mut leader = self.connect(replicas[0]);
        let response = leader.call(7, &create_request_on(topic, &[replicas], &[]));
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        leader.end_offset(topic, 0);
    }

    /// Commits an offset of partition 0 for a group without members.
    #[track_caller]
    pub fn commit(&self, group: &str, topic: &str, offset: i64) {
        let mut coordinator = self.connect(find_coordinator(&mut self.connect(1), GROUP, group));
        wait_until("the offset is committed", || {
            let response = coordinator.call(8, &wire::commit_request(group, topic, offset));
            response.topics[0].partitions[0].error_code == 0
        });
    }

    /// A node as the address for the clients of `tools`.
    pub fn broker(&self, id: i32) -> Broker {
        Broker::at_port(self.port(id))
    }

    /// Sends a signal, and waits for the end of the process.
    #[track_caller]
    pub fn end_with(&self, signal: Signal) -> ExitStatus {
        self.process.signal(signal);
        self.process.wait_for_exit(LIMIT)
    }
}

impl From<http::Response> for Reply {
    fn from(http::Response { status, body, .. }: http::Response) -> Self {
        let body = serde_json::from_str(&body).unwrap_or_default();
        Self { status, body }
    }
}

impl Reply {
    #[track_caller]
    pub fn expect_success(self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        self.body
    }

    /// Checks the status and the code of an error, and returns its message.
    #[track_caller]
    pub fn expect_error(&self, status: u16, code: &str) -> &str {
        let is_expected = self.status == status && self.body["error"] == code;
        assert!(is_expected, "not {status} {code}: {self:?}");
        self.body["message"].as_str().expect("a message")
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let output = self.process.last_output();
            eprintln!("--- last output of barnabas dev ---\n{output}\n---");
        }
    }
}
