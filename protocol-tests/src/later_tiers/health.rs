//! Asks the health checks of a node, over HTTP and with `barnabas health`.

use std::process::Command;

use crate::Broker;
use crate::broker::{binary, free_port, without_kafka_variables};
use crate::http;
use crate::log_dirs::utf8;
use crate::process::{Output, run};
use crate::wait::{LIMIT, poll};

/// The HTTP server of a node.
pub struct HttpServer {
    pub address: String,
}

impl HttpServer {
    /// Gives a node the server from its next start on.
    pub fn enable(node: &mut Broker) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        node.set_option("http.address", &address);
        Self { address }
    }

    /// Returns what curl prints.
    #[track_caller]
    pub fn curl(&self, options: &[&str], path: &str) -> String {
        let mut command = Command::new("curl");
        command.args(["--disable", "--silent", "--globoff", "--noproxy", "*"]);
        command.args(options);
        command.arg(format!("http://{}{path}", self.address));
        run("curl", &mut command, b"", LIMIT).text()
    }

    /// Returns the status, a space and the body. Without a response, the status is 000.
    #[track_caller]
    pub fn get(&self, path: &str) -> String {
        match http::get(&self.address, path) {
            Ok(response) => format!("{} {}", response.status, response.body),
            Err(_) => "000 ".to_owned(),
        }
    }

    /// Waits until [`Self::get`] returns a text that contains `wanted`, and returns that text.
    #[track_caller]
    pub fn wait_for(&self, path: &str, wanted: &str) -> String {
        let mut last = String::new();
        let found = poll(LIMIT, || {
            last = self.get(path);
            last.contains(wanted).then_some(())
        });
        assert!(found.is_some(), "{path} lacks {wanted:?}: {last}");
        last
    }

    /// Runs `barnabas health` with the address of the server.
    #[track_caller]
    pub fn health(&self, arguments: &[&str]) -> Output {
        health(&[arguments, &["--address", &self.address]].concat())
    }
}

/// Runs `barnabas health` with the file of a node.
#[track_caller]
pub fn health_of(node: &Broker, arguments: &[&str]) -> Output {
    health(&[arguments, &["--config", utf8(&node.write_properties())]].concat())
}

#[track_caller]
fn health(arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    without_kafka_variables(command.arg("health").args(arguments));
    run("barnabas health", &mut command, b"", 2 * LIMIT)
}

/// Checks that `barnabas health` has answered no for this reason.
#[track_caller]
pub fn assert_fails_with(output: &Output, reason: &str) {
    let has_failed = output.status.code() == Some(1) && output.stderr.contains(reason);
    assert!(has_failed, "{}: {}", output.status, output.stderr);
}
