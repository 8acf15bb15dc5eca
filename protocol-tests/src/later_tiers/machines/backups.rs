//! The procedures of the page on backups.

use super::Machines;
use crate::page::Page;

const RESTORE_DISKS: &str = "Restore the disks";

impl Machines {
    /// Backs up the metadata of a node, and returns its description.
    pub fn back_up(&mut self, id: i32) -> String {
        self.use_new_backup("metadata");
        self.run(id, ("Back up the metadata", 0))
    }

    /// Restores the metadata on a controller, and starts nothing.
    pub fn restore(&mut self, id: i32) {
        self.list_voters();
        self.run(id, ("Restore the metadata", 0));
    }

    /// Stops all nodes, copies their disks, and starts them again.
    pub fn back_up_disks(&mut self) {
        let nodes = self.stop_all();
        for id in &nodes {
            self.use_new_backup(&format!("disk-{id}"));
            self.run(*id, ("Back up the disks", 0));
        }
        self.start_first(nodes[0], &nodes);
    }

    /// Restores the disks of all running nodes, with the rebuild on the controller `id`.
    pub fn restore_disks(&mut self, id: i32) {
        let nodes = self.stop_all();
        for node in &nodes {
            self.use_backup(&format!("disk-{node}"));
            self.run(*node, (RESTORE_DISKS, 0));
        }
        self.run(id, (RESTORE_DISKS, 1));
        self.start_first(id, &nodes);
    }

    /// Restores the continuous backup on the controller `id`, and returns the output of the command.
    pub fn restore_first_controller(&mut self, id: i32) -> String {
        let mut output = String::new();
        for line in Page::read("operate/backups.md").commands(("Restore a cluster", 0)) {
            output = self.run_command(id, line);
        }
        output
    }

    /// Starts the `nodes` after a restore with this output on the controller `id`. Returns the time of
    /// the cut in milliseconds.
    pub fn start_restored(&mut self, id: i32, nodes: &[i32], output: &str) -> i64 {
        println!("{output}");
        self.start_first(id, nodes);
        let (_, rest) = output.split_once("The cut of ").expect(output);
        let (time, _) = rest.split_once(' ').expect(output);
        self.ask(&format!("date -d {time} +%s%3N")).parse().unwrap()
    }

    pub fn take_store_over(&mut self, id: i32) {
        let output = self.run_all(id, ("Take the store over", 0));
        println!("{}", output.join("\n"));
    }

    pub fn back_up_schemas(&self) {
        self.run_for_schemas("barnabas console-consumer");
    }

    /// Adds the schemas that a restored cluster lacks.
    pub fn restore_newer_schemas(&self) {
        self.run_for_schemas("barnabas console-producer");
    }

    fn run_for_schemas(&self, start: &str) {
        let blocks = Page::read("develop/schemas.md")
            .section("Backups")
            .blocks_in("sh")
            .concat();
        let command = blocks
            .lines()
            .find(|it| it.starts_with(start))
            .expect(start);
        self.ask(&command.replace("host1:9092", "$BROKERS"));
    }

    fn stop_all(&mut self) -> Vec<i32> {
        let nodes = self.running();
        nodes.iter().for_each(|id| self.stop(*id));
        nodes
    }

    fn use_backup(&mut self, name: &str) {
        let path = self.home().join(name).display().to_string();
        self.variables.insert("BACKUP", path);
    }

    fn use_new_backup(&mut self, name: &str) {
        self.use_backup(name);
        self.ask("rm -rf $BACKUP");
    }
}
