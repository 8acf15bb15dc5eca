//! The machines of the manual, as directories and ports on this one. Commands run in a shell, except
//! for those of systemd and apt, which act on the processes of the test.

mod pages;
mod procedures;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ListPartitionReassignmentsRequest;

use self::pages::PAGE;
pub use self::pages::{OF_A_RUNNING_CLUSTER, PRODUCTION};
use crate::BrokerKind;
use crate::broker::{binary, free_port, without_kafka_variables};
use crate::cluster::{Cluster, Roles};
use crate::log_dirs::utf8;
use crate::page::Block;
use crate::process::RunningProgram;
use crate::timeouts::STEADY_QUORUM;
use crate::wait::{LIMIT, pause};

/// The failure of a node during the next command that contains a text.
pub struct Failure {
    pub during: &'static str,
    /// Nodes that do not respond until the kill, so that the command cannot end before it.
    pub frozen: Vec<i32>,
    pub killed: i32,
}

/// Node N runs on the machine `hostN`.
pub struct Machines {
    pub cluster: Cluster,
    pub cluster_id: String,
    /// The nodes that the options name as bootstrap servers.
    pub controllers: BTreeSet<i32>,
    pub failure: Option<Failure>,
    /// Whether the pauses of the page are kept, which only spare clients an error.
    pub has_pauses: bool,
    /// Further flags of `barnabas balance`.
    pub balance_flags: &'static str,
    pub used_blocks: BTreeSet<Block>,
    was_single_node: bool,
    http_ports: BTreeMap<i32, u16>,
    variables: BTreeMap<&'static str, String>,
}

impl Machines {
    /// No node runs yet.
    pub fn new(count: usize) -> Self {
        let mut cluster = Cluster::prepare(&vec![(BrokerKind::Barnabas, Roles::Both); count], &[]);
        for id in cluster.ids() {
            cluster.node_mut(id).set_env("CLUSTER_ID", "");
        }
        let backup = format!("{}/backup", utf8(cluster.node(1).directory()));
        let ports = cluster.ids().into_iter().map(|id| (id, free_port()));
        Self {
            http_ports: ports.collect(),
            cluster,
            cluster_id: String::new(),
            controllers: [1].into(),
            failure: None,
            has_pauses: false,
            balance_flags: "",
            used_blocks: BTreeSet::new(),
            was_single_node: false,
            variables: [("BACKUP", backup)].into(),
        }
    }

    /// Starts node 1 without any configuration but a free port. The other nodes do not run.
    pub fn with_single_node(count: usize) -> Self {
        let mut machines = Self::new(count);
        machines.was_single_node = true;
        let node = machines.cluster.node_mut(1);
        fs::create_dir(node.log_dir()).unwrap();
        symlink(node.log_dir(), node.directory().join("barnabas-data")).unwrap();
        let (directory, address) = (utf8(node.directory()), node.bootstrap());
        let start = format!("cd {directory} && KAFKA_LISTENERS=PLAINTEXT://{address} exec $0");
        node.run_under(&["sh", "-c", &start]);
        node.restart();
        node.run_under(&[]);
        machines
    }

    /// Writes the file of each node: the options of the page, changed as its text describes.
    pub fn write_options(&mut self) {
        for id in self.cluster.ids() {
            let has_role = |word: &&str| match word.split(':').next() {
                Some("broker" | "PLAINTEXT") => self.cluster.brokers().contains(&id),
                _ => self.cluster.controllers().contains(&id),
            };
            let options = pages::options()
                .filter(|(key, _)| !(self.was_single_node && *key == "min.insync.replicas"));
            let lines = options.chain([STEADY_QUORUM]).map(|(key, value)| {
                let items: Vec<String> = match key {
                    "node.id" => vec![id.to_string()],
                    "cluster.id" => vec![self.cluster_id.clone()],
                    "controller.quorum.bootstrap.servers" => (self.controllers.iter())
                        .map(|it| format!("host{it}:9093"))
                        .collect(),
                    "process.roles" | "listeners" => (value.split(',').filter(has_role))
                        .map(|it| it.replace("host1", &format!("host{id}")))
                        .collect(),
                    _ => vec![value.to_owned()],
                };
                format!("{key}={}\n", items.join(","))
            });
            let text = self.localize(id, &lines.collect::<String>());
            self.cluster.node_mut(id).set_properties(&text);
            self.cluster.node(id).write_properties();
        }
    }

    /// Replaces the addresses and paths in a text for the machine of a node.
    fn localize(&self, id: i32, text: &str) -> String {
        let node = self.cluster.node(id);
        let mut text = text
            .replace("/etc/barnabas", utf8(node.directory()))
            .replace("/var/lib/barnabas", utf8(node.directory()))
            .replace(
                "localhost:9404",
                &format!("127.0.0.1:{}", self.http_ports[&id]),
            )
            .replace("runuser -u barnabas -- ", "")
            .replace("chown -R barnabas:", "chown -R $(id -u)");
        for other in self.cluster.ids() {
            let node = self.cluster.node(other);
            text = text.replace(&format!("host{other}:9092"), &node.bootstrap());
            text = text.replace(&format!("host{other}:9093"), &node.controller_address());
        }
        assert!(!text.contains(":909"), "an address is not replaced: {text}");
        text
    }

    /// Runs a block on the machine of a node, and returns the output of its last command.
    #[track_caller]
    pub fn run(&mut self, id: i32, block: Block) -> String {
        self.run_all(id, block).pop().unwrap()
    }

    /// The same with the output of each command.
    #[track_caller]
    pub fn run_all(&mut self, id: i32, block: Block) -> Vec<String> {
        self.used_blocks.insert(block);
        let mut output = Vec::new();
        for line in PAGE.commands(block) {
            let start = Instant::now();
            output.push(self.run_line(id, line));
            println!("host{id}, {:.1?}: {line}", start.elapsed());
        }
        output
    }

    #[track_caller]
    fn run_line(&mut self, id: i32, line: &'static str) -> String {
        match line {
            "systemctl start barnabas" | "systemctl enable --now barnabas" => {
                self.cluster.launch(&[id])
            }
            "systemctl stop barnabas" | "systemctl disable --now barnabas" => self.stop(id),
            "systemctl restart barnabas" => {
                self.stop(id);
                self.cluster.launch(&[id]);
            }
            // The test of the package shows that these start and stop nothing.
            "apt-get install --yes --allow-downgrades $PACKAGE"
            | "apt-get install --yes ./barnabas_*.deb" => {}
            _ if line.starts_with("sleep ") && !self.has_pauses => {}
            _ => return self.run_in_shell(id, line),
        }
        String::new()
    }

    pub fn stop(&mut self, id: i32) {
        if self.cluster.node(id).is_alive() {
            self.cluster.stop(id);
        }
    }

    #[track_caller]
    fn run_in_shell(&mut self, id: i32, line: &'static str) -> String {
        if let Some((name, _)) = line.split_once("=$(") {
            let value = expect_success(&self.start(id, &format!("{line}; echo ${name}")));
            self.variables.insert(name, value);
            return String::new();
        }
        match self.failure.take_if(|it| line.contains(it.during)) {
            Some(failure) => self.run_with_failure(id, line, &failure),
            None => expect_success(&self.start(id, line)),
        }
    }

    fn start(&self, id: i32, line: &str) -> RunningProgram {
        let mut brokers = self.cluster.running_brokers();
        if brokers != [id] {
            brokers.retain(|it| *it != id);
        }
        let brokers = brokers.iter().map(|it| self.cluster.node(*it).bootstrap());
        let program = binary().display().to_string();
        let line = self.localize(id, line);
        let line = line.replace(" balance ", &format!(" balance {} ", self.balance_flags));
        let line = line.replace("barnabas ", "$BARNABAS ");
        let mut shell = Command::new("bash");
        without_kafka_variables(shell.args(["-euo", "pipefail", "-c", &line]));
        shell.envs(&self.variables).env("ID", id.to_string());
        shell.env("BROKERS", brokers.collect::<Vec<_>>().join(","));
        RunningProgram::start(&line, shell.env("BARNABAS", program))
    }

    /// Kills a node during a command and starts it again. A command that fails must give a reason,
    /// and is then repeated.
    #[track_caller]
    fn run_with_failure(&mut self, id: i32, line: &str, failure: &Failure) -> String {
        for frozen in &failure.frozen {
            self.cluster.freeze(*frozen);
        }
        let command = self.start(id, line);
        if failure.frozen.is_empty() {
            self.wait_for_moves(&command);
        } else {
            pause(Duration::from_millis(500));
        }
        let moment = command.exit().map_or("during", |_| "after");
        println!("killing node {} {moment} the command", failure.killed);
        self.cluster.kill(failure.killed);
        for frozen in failure.frozen.iter().filter(|it| **it != failure.killed) {
            self.cluster.resume(*frozen);
        }
        self.cluster.restart(failure.killed);
        if command.wait_for_exit(2 * LIMIT).success() {
            return command.output();
        }
        println!("the command has failed: {}", command.output());
        assert_ne!(command.output().trim(), "");
        self.cluster.wait_for("the repeated command succeeds", || {
            let repeated = self.start(id, line);
            let (status, output) = (repeated.wait_for_exit(2 * LIMIT), repeated.output());
            println!("the repeated command: {output}");
            let had_effect = ["DuplicateVoter", "VoterNotFound"].map(|it| output.contains(it));
            (status.success() || had_effect.contains(&true)).then_some(output)
        })
    }

    /// Waits until replicas are being moved, unless the command ends before a poll shows that.
    fn wait_for_moves(&self, command: &RunningProgram) {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        let broker = self.cluster.running_brokers()[0];
        self.cluster.wait_until("replicas are moved", || {
            let listed = self.cluster.try_call(broker, 0, &request);
            command.exit().is_some() || listed.is_some_and(|it| !it.topics.is_empty())
        });
    }

    /// Runs a command that is not on the page.
    #[track_caller]
    pub fn ask(&self, line: &str) -> String {
        expect_success(&self.start(1, line))
    }
}

#[track_caller]
fn expect_success(command: &RunningProgram) -> String {
    let status = command.wait_for_exit(2 * LIMIT);
    assert!(status.success(), "{status}: {}", command.output());
    command.output()
}
