//! A network for the nodes of a cluster, in which a test drops packets.
//!
//! Each node has a network namespace. The thread of the test enters another one, which routes between
//! them and in which its clients run. The namespaces have no names and no link to the network of the
//! machine, so nothing remains of them when their processes have ended.

use std::fs;
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};

use crate::cluster::Cluster;
use crate::process::{RunningProgram, run};
use crate::skip;

const LIMIT: Duration = Duration::from_secs(30);

/// The address of the router and the clients, from a range for documentation (RFC 5737).
const ROUTER: &str = "192.0.2.254";

/// The namespaces of the nodes and the cuts between them. Only the thread that created it can use it.
pub struct Network {
    /// A process in the namespace of each node, which keeps it while the node does not run.
    holders: Vec<RunningProgram>,
    /// The routing rules that drop packets.
    rules: Vec<String>,
}

impl Network {
    /// Moves this thread and the nodes, which must not run yet, into new namespaces. Returns nothing
    /// and skips the test if the machine does not allow that.
    pub fn create(cluster: &mut Cluster) -> Option<Self> {
        if let Err(cause) = become_router() {
            skip(&format!("network namespaces cannot be made here: {cause}"));
            return None;
        }
        let mut network = Self {
            holders: Vec::new(),
            rules: Vec::new(),
        };
        for id in cluster.ids() {
            network.add_node(cluster, id);
        }
        Some(network)
    }

    fn add_node(&mut self, cluster: &mut Cluster, id: i32) {
        let mut holder =
            RunningProgram::start("unshare", Command::new("unshare").args(["--net", "cat"]));
        holder.write_line("ready");
        holder.wait_for_line(0, |line| line == "ready", LIMIT);
        let pid = holder.pid();
        let address = address(id);
        let namespace = format!("--net=/proc/{pid}/ns/net");
        ip(&format!(
            "link add node{id} type veth peer name eth0 netns {pid}\n\
             address add {ROUTER} peer {address} dev node{id}\n\
             link set node{id} up\n"
        ));
        let inside = format!(
            "link set lo up\n\
             address add {address} peer {ROUTER} dev eth0\n\
             link set eth0 up\n\
             route add default via {ROUTER}\n"
        );
        let mut command = Command::new("nsenter");
        command.args([&namespace, "ip", "-batch", "-"]);
        run("ip", &mut command, inside.as_bytes(), LIMIT).expect_success();
        cluster.set_host(id, &address);
        cluster.node_mut(id).run_under(&["nsenter", &namespace]);
        self.holders.push(holder);
    }

    /// Drops all packets between two sets of nodes. Clients still reach both.
    pub fn split(&mut self, one: &[i32], other: &[i32]) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Drops the packets from some nodes to others, but not those in the other direction.
    pub fn cut_one_way(&mut self, senders: &[i32], receivers: &[i32]) {
        for from in senders {
            for to in receivers {
                self.drop_packets(format!("from {} to {}", address(*from), address(*to)));
            }
        }
    }

    /// Drops the packets from a node to a port of other nodes. Connections that the others have opened
    /// to that node keep working, as behind a firewall.
    pub fn block_port(&mut self, from: i32, port: u16) {
        self.drop_packets(format!("from {} ipproto tcp dport {port}", address(from)));
    }

    /// Makes a node unreachable for the clients.
    pub fn hide_from_clients(&mut self, id: i32) {
        self.drop_packets(format!("iif lo to {}", address(id)));
    }

    fn drop_packets(&mut self, selector: String) {
        ip(&format!("rule add {selector} blackhole\n"));
        self.rules.push(selector);
    }

    /// Ends all cuts.
    pub fn heal(&mut self) {
        for selector in self.rules.drain(..) {
            ip(&format!("rule delete {selector} blackhole\n"));
        }
    }
}

/// Enters a new namespace, and tries everything that the network needs from the kernel.
fn become_router() -> Result<(), String> {
    unshare(CloneFlags::CLONE_NEWNET).map_err(|error| error.to_string())?;
    // A check of the reverse path would turn a cut of one direction into one of both.
    for (name, value) in [
        ("ip_forward", "1"),
        ("conf/all/rp_filter", "0"),
        ("conf/default/rp_filter", "0"),
    ] {
        let path = format!("/proc/sys/net/ipv4/{name}");
        fs::write(&path, value).map_err(|error| format!("{path}: {error}"))?;
    }
    let probe = "link set lo up\nlink add probe type veth\nrule add iif probe blackhole\n";
    let output = run(
        "ip",
        Command::new("ip").args(["-batch", "-"]),
        probe.as_bytes(),
        LIMIT,
    );
    output.status.success().then_some(()).ok_or(output.stderr)
}

fn address(id: i32) -> String {
    format!("192.0.2.{id}")
}

#[track_caller]
fn ip(commands: &str) {
    run(
        "ip",
        Command::new("ip").args(["-batch", "-"]),
        commands.as_bytes(),
        LIMIT,
    )
    .expect_success();
}
