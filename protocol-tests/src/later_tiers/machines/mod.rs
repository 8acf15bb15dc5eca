//! The machines of the manual, as directories and ports on this one. Commands run in a shell, except
//! for those of systemd and apt, which act on the processes of the test.

mod backups;
mod pages;
mod procedures;
mod security;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ListPartitionReassignmentsRequest;
use tempfile::TempDir;

pub(crate) use self::pages::PAGE;
pub use self::pages::{BACKUPS, OF_A_RUNNING_CLUSTER, PRODUCTION};
use crate::BrokerKind;
use crate::broker::{binary, free_port, without_kafka_variables};
use crate::cluster::{Cluster, Roles};
use crate::failure::time_limit;
use crate::log_dirs::utf8;
use crate::page::Block;
use crate::process::RunningProgram;
use crate::timeouts::STEADY_QUORUM;
use crate::wait::{LIMIT, pause};

const QUORUM_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// The ports that the manual names.
const PORTS: [u16; 9] = [8080, 8081, 8181, 9092, 9093, 9192, 9193, 9194, 9404];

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
    added_options: String,
    /// The port of the manual at which tools reach the brokers.
    client_port: u16,
    /// The actual port for a node and a port of the manual.
    ports: BTreeMap<(i32, u16), u16>,
    home: TempDir,
    variables: BTreeMap<&'static str, String>,
}

impl Machines {
    /// No node runs yet.
    pub fn new(count: usize) -> Self {
        let mut cluster = Cluster::prepare(&vec![(BrokerKind::Barnabas, Roles::Both); count], &[]);
        for id in cluster.ids() {
            cluster.node_mut(id).set_env("CLUSTER_ID", "");
        }
        let mut ports = BTreeMap::new();
        for id in cluster.ids() {
            let actual = |port| match port {
                9092 => cluster.node(id).port(),
                9093 => cluster.node(id).controller_port(),
                _ => free_port(),
            };
            ports.extend(PORTS.map(|port| ((id, port), actual(port))));
        }
        let home = tempfile::tempdir().unwrap();
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts");
        symlink(scripts, home.path().join("scripts")).unwrap();
        Self {
            added_options: String::new(),
            client_port: 9092,
            ports,
            home,
            cluster,
            cluster_id: String::new(),
            controllers: [1].into(),
            failure: None,
            has_pauses: false,
            balance_flags: "",
            used_blocks: BTreeSet::new(),
            was_single_node: false,
            variables: BTreeMap::new(),
        }
    }

    /// Starts node 1 without any configuration but a free port. The other nodes do not run.
    pub fn with_single_node(count: usize) -> Self {
        let mut machines = Self::new(count);
        machines.was_single_node = true;
        let node = machines.cluster.node_mut(1);
        fs::create_dir(node.log_dir()).unwrap();
        symlink(node.log_dir(), node.directory().join("barnabas-data")).unwrap();
        let directory = utf8(node.directory());
        let address = node.bootstrap();
        let start = format!("cd {directory} && KAFKA_LISTENERS=PLAINTEXT://{address} exec $0");
        node.run_under(&["sh", "-c", &start]);
        node.restart();
        node.run_under(&[]);
        machines
    }

    /// The directory in which all commands run.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// The nodes whose process runs.
    pub fn running(&self) -> Vec<i32> {
        let mut ids = self.cluster.ids();
        ids.retain(|id| self.cluster.node(*id).is_alive());
        ids
    }

    /// The actual address for a port of the manual on the machine of a node.
    pub fn address(&self, id: i32, port: u16) -> String {
        format!("127.0.0.1:{}", self.ports[&(id, port)])
    }

    /// Adds lines, which are written for `host1`, to the end of the file of each node.
    pub fn add_options(&mut self, lines: &str) {
        self.added_options += lines;
        self.write_options();
    }

    fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_omitted = |key: &str| self.was_single_node && key == "min.insync.replicas";
        let mut options: Vec<(&str, &str)> = pages::options().collect();
        options.retain(|(key, _)| !is_omitted(key));
        options.push(STEADY_QUORUM);
        options.extend(pages::options_of(&self.added_options));
        options.into_iter()
    }

    /// Writes the file of each node: the options of the page, changed as its text describes.
    pub fn write_options(&mut self) {
        for id in self.cluster.ids() {
            let has_role = |word: &&str| match word.split(':').next() {
                Some("controller" | "CONTROLLER" | "QUORUM") => {
                    self.cluster.controllers().contains(&id)
                }
                _ => self.cluster.brokers().contains(&id),
            };
            let lines = self.options().map(|(key, value)| {
                let own = value.replace("host1", &format!("host{id}"));
                let value = match key {
                    "node.id" => id.to_string(),
                    "cluster.id" => self.cluster_id.clone(),
                    QUORUM_SERVERS => self.list_controllers(port_of(value), |_, address| address),
                    "process.roles" | "listeners" | "advertised.listeners" => {
                        Vec::from_iter(own.split(',').filter(has_role)).join(",")
                    }
                    _ => own,
                };
                format!("{key}={value}\n")
            });
            let text = self.localize(id, &lines.collect::<String>());
            self.cluster.node_mut(id).set_properties(&text);
            self.cluster.node(id).write_properties();
        }
    }

    /// Gives all nodes `controller.quorum.voters`, until their options are written again.
    pub fn list_voters(&mut self) {
        let entry = |id, address| format!("{id}@{address}");
        let voters = self.list_controllers(self.port_in(QUORUM_SERVERS), entry);
        for id in self.cluster.ids() {
            let node = self.cluster.node_mut(id);
            node.set_option("controller.quorum.voters", &voters);
            node.write_properties();
        }
    }

    /// The port of the manual that an option has at present.
    pub fn port_in(&self, option: &str) -> u16 {
        let last = self.options().filter(|it| it.0 == option).last();
        port_of(last.expect(option).1)
    }

    fn list_controllers(&self, port: u16, entry: impl Fn(i32, String) -> String) -> String {
        let entries = self
            .controllers
            .iter()
            .map(|id| entry(*id, self.address(*id, port)));
        entries.collect::<Vec<_>>().join(",")
    }

    /// Replaces the addresses and paths in a text for the machine of a node.
    fn localize(&self, id: i32, text: &str) -> String {
        let node = self.cluster.node(id);
        let mut text = text
            .replace("/etc/barnabas", utf8(node.directory()))
            .replace("/var/lib/barnabas", utf8(node.directory()))
            .replace("localhost:", &format!("host{id}:"))
            .replace("://:", &format!("://host{id}:"))
            .replace("runuser -u barnabas -- ", "")
            .replace("install -o barnabas ", "install ")
            .replace("chown -R barnabas:", "chown -R $(id -u)");
        for (other, port) in self.ports.keys() {
            text = text.replace(&format!("host{other}:{port}"), &self.address(*other, *port));
        }
        let has_port = |port: &u16| text.contains(&format!(":{port}"));
        assert!(
            !PORTS.iter().any(has_port),
            "an address is not replaced: {text}"
        );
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
        let commands = PAGE.commands(block);
        commands.map(|line| self.run_command(id, line)).collect()
    }

    /// Runs one command of the manual on the machine of a node, and returns its output.
    #[track_caller]
    pub fn run_command(&mut self, id: i32, line: &'static str) -> String {
        let start = Instant::now();
        let output = self.run_line(id, line);
        println!("host{id}, {:.1?}: {line}", start.elapsed());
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
            | "apt-get install --yes ./barnabas_*.deb" => self.cluster.node_mut(id).binary = None,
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
            let value = self.ask_on(id, &format!("{line}; echo ${name}"));
            self.variables.insert(name, value);
            return String::new();
        }
        match self.failure.take_if(|it| line.contains(it.during)) {
            Some(failure) => self.run_with_failure(id, line, &failure),
            None => self.ask_on(id, line),
        }
    }

    /// Starts a command on the machine of a node.
    pub fn start(&self, id: i32, line: &str) -> RunningProgram {
        let mut brokers = self.cluster.running_brokers();
        brokers.retain(|it| *it != id);
        if brokers.is_empty() {
            brokers.push(id);
        }
        let brokers = brokers.iter().map(|it| self.address(*it, self.client_port));
        let brokers = brokers.collect::<Vec<_>>().join(",");
        let program = self.cluster.node(id).binary.clone().unwrap_or_else(binary);
        let line = self.localize(id, line);
        let line = line.replace(" balance ", &format!(" balance {} ", self.balance_flags));
        let line = line.replace("barnabas ", "$BARNABAS ");
        let mut shell = Command::new("bash");
        without_kafka_variables(shell.args(["-euo", "pipefail", "-c", &line]));
        shell.envs(&self.variables).env("ID", id.to_string());
        shell.env("BROKERS", &brokers).current_dir(self.home());
        shell.env("BARNABAS_BOOTSTRAP_SERVER", &brokers);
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
            let status = repeated.wait_for_exit(2 * LIMIT);
            let output = repeated.output();
            println!("the repeated command: {output}");
            let refusals = [
                "is already part of the set of voters",
                "Cannot remove voter",
            ];
            let had_effect = refusals.iter().any(|it| output.contains(it));
            (status.success() || had_effect).then_some(output)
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
        self.ask_on(1, line)
    }

    /// The same on the machine of another node than the first.
    #[track_caller]
    pub fn ask_on(&self, id: i32, line: &str) -> String {
        let command = self.start(id, line);
        let status = command.wait_for_exit(2 * LIMIT);
        let output = command.output();
        // The voters do not change while one of them stalls for two seconds.
        let changes_voters = line.contains("add-controller") || line.contains("remove-controller");
        if changes_voters && !status.success() && output.contains("did not respond in time") {
            time_limit(format!("{status}: {output}"));
        }
        assert!(status.success(), "{status}: {output}");
        output
    }
}

fn port_of(address: &str) -> u16 {
    address.rsplit_once(':').unwrap().1.parse().unwrap()
}
