//! The thread of a test gets its own network and mounts, with a bridge for the pods and a hosts file
//! in place of DNS. Nothing links them to the machine's network, so all ports are free.

use std::fs::File;
use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread;

use nix::sched::{CloneFlags, unshare};

use super::api::{self, items, text};
use super::{NAMESPACE, Shell};
use crate::process::{RunningProgram, run};
use crate::skip;
use crate::wait::LIMIT;

/// The address of the test and the API server, from a range for documentation (RFC 5737).
pub(super) const BRIDGE: &str = "192.0.2.1";
const LOCALHOST: &str = "127.0.0.1 localhost\n";

/// Returns nothing and skips the test if the machine does not allow namespaces.
pub(super) fn isolate(shell: &Shell) -> Option<()> {
    if let Err(cause) = unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS) {
        skip(&format!("namespaces cannot be made here: {cause}"));
        return None;
    }
    shell.write("hosts", LOCALHOST);
    // Without a hardware address of its own, a bridge changes it as pods come and go.
    shell.ask(&format!(
        "mount --make-rprivate / && mount --bind hosts /etc/hosts && ip link set lo up && \
         ip link add pods address 02:00:00:00:00:01 up type bridge && \
         ip address add {BRIDGE}/24 dev pods"
    ));
    Some(())
}

/// Returns a process that holds a new network namespace with this address.
pub(super) fn attach(address: &str) -> RunningProgram {
    let mut holder =
        RunningProgram::start("unshare", Command::new("unshare").args(["--net", "cat"]));
    holder.write_line("ready");
    holder.wait_for_line(0, |line| line == "ready", LIMIT);
    let pid = holder.pid();
    let script = format!(
        "ip link add pod{pid} master pods up type veth peer name eth0 netns {pid} && \
         nsenter --target {pid} --net ip -batch -"
    );
    let inside = format!("link set lo up\naddress add {address}/24 dev eth0\nlink set eth0 up\n");
    run(
        "ip",
        Command::new("sh").args(["-c", &script]),
        inside.as_bytes(),
        LIMIT,
    )
    .expect_success();
    holder
}

/// Publishes the endpoints that the controller has selected. Every service resolves to its pods.
pub(super) fn publish_names(home: &Path) {
    let mut hosts = LOCALHOST.to_owned();
    for service in items(&api::get("endpoints")["items"]) {
        let domain = format!("{}.{NAMESPACE}.svc", text(&service["metadata"]["name"]));
        for pod in items(&service["subsets"]).flat_map(|it| items(&it["addresses"])) {
            let address = text(&pod["ip"]);
            hosts += &format!("{address} {domain}\n");
            if let Some(name) = pod["hostname"].as_str() {
                hosts += &format!("{address} {name}.{domain} {name}.{domain}.cluster.local\n");
            }
        }
    }
    // A mounted file cannot be replaced, and a reader would notice a truncation.
    let mut file = File::options()
        .write(true)
        .open(home.join("hosts"))
        .unwrap();
    file.write_all(format!("{hosts:\n<4096}").as_bytes())
        .unwrap();
}

/// Returns an address at which pods reach a server on the test's loopback interface.
pub fn expose_to_pods(server: String) -> String {
    let listener = TcpListener::bind((BRIDGE, 0)).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || -> io::Result<()> {
        loop {
            let near = listener.accept()?.0;
            let far = TcpStream::connect(&server)?;
            for (mut from, mut to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
                to.set_nodelay(true)?;
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Write)
                });
            }
        }
    });
    address
}
