//! A container with a running broker that clients of this machine can reach.

use std::process::Command;
use std::time::Duration;

use protocol_tests::broker::free_port;
use protocol_tests::containers::Container;
use protocol_tests::process::run;

pub(super) const LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Node {
    pub(super) container: Container,
    pub(super) address: String,
}

impl Node {
    /// Starts a container with these arguments of `docker run`, and waits for its broker. They must
    /// publish `{port}`, which stands for a free port of this machine.
    #[track_caller]
    pub(super) fn run(arguments: &[&str]) -> Self {
        let port = free_port().to_string();
        let arguments = arguments.iter().map(|it| it.replace("{port}", &port));
        let arguments: Vec<String> = arguments.collect();
        let container = Container::start(&Vec::from_iter(arguments.iter().map(String::as_str)));
        container.wait_until_started();
        Self {
            container,
            address: format!("localhost:{port}"),
        }
    }

    #[track_caller]
    pub(super) fn kcat(&self, arguments: &[&str], input: &[u8]) -> String {
        let mut command = Command::new("kcat");
        command.args(["-q", "-b", &self.address]).args(arguments);
        let output = run("kcat", &mut command, input, LIMIT);
        output.expect_success().text()
    }
}
