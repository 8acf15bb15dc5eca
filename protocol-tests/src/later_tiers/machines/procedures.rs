//! Each procedure as its blocks of commands, with the steps that the page describes in words.

use std::fs;

use super::{Machines, PAGE};
use crate::cluster::Roles;
use crate::page::commands_of;

const GROW: &str = "Grow from one node";
const DISK: &str = "Replace a disk";

impl Machines {
    fn set_roles(&mut self, id: i32, roles: Roles) {
        self.cluster.set_roles(id, roles);
        self.write_options();
    }

    /// Sets up three nodes, and returns the output of each command that checks them.
    pub fn found_cluster(&mut self) -> Vec<String> {
        for id in 1..=3 {
            self.run(id, ("Install the package", 0));
        }
        self.cluster_id = self.run(1, ("Write the configuration", 0));
        self.controllers = [1, 2, 3].into();
        self.write_options();
        self.run(1, ("Form the cluster", 0));
        for id in [2, 3] {
            self.run(id, ("Add the other nodes", 0));
        }
        self.run_all(1, ("Check the cluster", 0))
    }

    /// Sets up three nodes with the present options, which may secure them.
    pub fn found_cluster_node_by_node(&mut self) {
        self.cluster_id = self.run(1, ("Write the configuration", 0));
        self.write_options();
        self.run(1, ("Form the cluster", 0));
        for id in [2, 3] {
            self.start_node(id, Roles::Both);
            self.add_controller(id);
        }
    }

    pub fn restart_in_turn(&mut self) {
        for id in self.running() {
            self.run(id, ("Restart a node", 0));
        }
    }

    pub fn start_node(&mut self, id: i32, roles: Roles) {
        self.set_roles(id, roles);
        self.run(id, ("Start a node", 0));
    }

    pub fn restart_node(&mut self, id: i32, roles: Roles) {
        self.set_roles(id, roles);
        self.run(id, ("Restart a node", 0));
    }

    pub fn add_brokers(&mut self, ids: &[i32]) {
        for id in ids {
            self.start_node(*id, Roles::Broker);
        }
        self.run(ids[0], ("Add a broker", 0));
    }

    pub fn remove_broker(&mut self, id: i32) {
        self.run(id, ("Remove a broker", 0));
    }

    /// Makes a voter of a node that runs with the role `controller`.
    pub fn add_controller(&mut self, id: i32) {
        if self.is_secured() {
            for line in commands_of(PAGE.section("Add a controller").blocks_in("console")[0]) {
                self.run_command(id, line);
            }
        } else {
            self.run(id, ("Add a controller", 0));
        }
        self.controllers.insert(id);
        self.write_options();
    }

    pub fn remove_controller(&mut self, id: i32) {
        self.run(id, ("Remove a controller", 0));
        self.controllers.remove(&id);
        self.write_options();
    }

    /// Replaces the disk of a node up to the point at which its replicas are in sync.
    pub fn replace_disk(&mut self, id: i32) {
        self.run(id, (DISK, 0));
        fs::remove_dir_all(self.cluster.node(id).log_dir()).unwrap();
        self.run(id, ("Start a node", 0));
        self.wait_until_in_sync(id);
    }

    pub fn wait_until_in_sync(&mut self, id: i32) {
        self.run(id, (DISK, 1));
    }

    pub fn open_single_node(&mut self) {
        let printed = self.run(1, (GROW, 0));
        self.cluster_id = printed.strip_prefix("Cluster ID: ").unwrap().to_owned();
        self.write_options();
        self.run(1, (GROW, 1));
    }

    pub fn replicate_topics(&mut self) {
        self.run(1, (GROW, 2));
    }

    /// The steps after [`Self::open_single_node`].
    pub fn grow_to_three(&mut self) {
        for id in [2, 3] {
            self.start_node(id, Roles::Both);
            self.add_controller(id);
        }
        self.replicate_topics();
    }

    /// Moves the controller of a node with both roles to a new node.
    pub fn move_controller(&mut self, from: i32, to: i32) {
        self.start_node(to, Roles::Controller);
        self.add_controller(to);
        self.remove_controller(from);
        self.restart_node(from, Roles::Broker);
    }

    pub fn upgrade(&mut self, id: i32) {
        self.run(id, ("Upgrade a node", 0));
        self.run(id, ("Restart a node", 0));
    }

    /// Rebuilds the quorum on a controller from the copies of the running nodes, and starts `nodes`.
    pub fn rebuild_quorum(&mut self, id: i32, nodes: &[i32]) {
        let mut survivors = self.running();
        survivors.sort_by_key(|it| *it != id);
        for survivor in survivors.iter().rev() {
            self.stop(*survivor);
            let files = "/var/lib/barnabas/data/{meta.properties,__cluster_metadata-0}";
            self.ask_on(
                *survivor,
                &format!("mkdir node-$ID && cp -r {files} node-$ID"),
            );
        }
        let copies = Vec::from_iter(survivors.iter().map(|it| format!("node-{it}"))).join(" ");
        let describe = PAGE.inline_code("barnabas quorum describe node-");
        self.ask_on(id, &describe.replace("node-1 node-2 node-3", &copies));
        self.list_voters();
        let rebuild = PAGE.commands(("Rebuilding a quorum", 0)).next().unwrap();
        let rebuild = rebuild.replace("node-2 node-1 node-3", &copies);
        println!("{}", self.ask_on(id, &rebuild));
        self.ask_on(id, &format!("{rebuild} --execute && rm -r {copies}"));
        self.run_command(id, PAGE.inline_code("chown -R"));
        self.start_after_rebuild(id, nodes);
    }

    /// Starts the node `id`, and then the other nodes, and waits until all are ready.
    pub(super) fn start_first(&mut self, id: i32, nodes: &[i32]) {
        self.cluster.launch(&[id]);
        let others = Vec::from_iter(nodes.iter().copied().filter(|it| *it != id));
        self.cluster.launch(&others);
        for node in nodes {
            self.run_command(*node, PAGE.commands(("Start a node", 0)).last().unwrap());
        }
    }

    /// The last steps of a rebuild on the controller `id`.
    pub fn start_after_rebuild(&mut self, id: i32, nodes: &[i32]) {
        self.start_first(id, nodes);
        let leave = PAGE.section("Leave a fixed list of voters");
        self.run_command(id, leave.inline_code("barnabas features upgrade"));
        self.write_options();
    }

    /// The active controller, as the tool prints it.
    pub fn quorum_leader(&self) -> i32 {
        let status = self.ask("barnabas metadata-quorum describe --status");
        let id = status.lines().find_map(|it| it.strip_prefix("LeaderId:"));
        id.expect(&status).trim().parse().unwrap()
    }

    /// Checks the voters and the registered brokers, as the tools print them.
    #[track_caller]
    pub fn assert_members(&self, voters: &[i32], brokers: &[i32]) {
        let ids = |command: &str, is_wanted: fn(&str) -> bool| {
            let printed = self.ask(command);
            let rows = printed.lines().skip(1).filter(|row| is_wanted(row));
            let ids = rows.map(|row| row.split_whitespace().next().unwrap().parse().unwrap());
            let mut ids: Vec<i32> = ids.collect();
            ids.sort_unstable();
            ids
        };
        let quorum = "barnabas metadata-quorum --bootstrap-server $BROKERS describe --replication";
        assert_eq!(ids(quorum, |row| !row.contains("Observer")), voters);
        let endpoints =
            "barnabas cluster list-endpoints --bootstrap-server $BROKERS --include-fenced-brokers";
        self.cluster
            .wait_until(&format!("the brokers are {brokers:?}"), || {
                ids(endpoints, |_| true) == brokers
            });
    }
}
