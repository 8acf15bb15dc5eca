//! The states of the whole cluster that may explain a failure.

use crate::cluster::Cluster;
use barnabas_base::units::{counted, time};
use barnabas_os::clock_jumps;

pub(crate) fn lines(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    for node in cluster.brokers().iter().filter(|it| !it.is_running()) {
        let state = format!("{:?}", node.state()).to_lowercase();
        lines.push(format!("Node {} is {state}.", node.id));
    }
    if cluster.requests.journal.last_sequence() == 0 {
        let servers = cluster.bootstrap_servers();
        lines.push(format!("No client has reached the brokers at {servers}."));
    }
    if cluster.registry.is_none() {
        lines.push("There is no schema registry, because --registry is not set.".to_owned());
    }
    let advanced_ms = clock_jumps::total_ms();
    if advanced_ms > 0 {
        let span = time(advanced_ms as f64 / 1000.0);
        lines.push(format!(
            "The clock is advanced by {span}, so retention may have deleted records."
        ));
    }
    if cluster.leases.has_reset() {
        lines.push("The records of earlier tests and set-ups have been reset.".to_owned());
    }
    let waiting = cluster.leases.waiting();
    if waiting > 0 {
        let tests = counted(waiting, "test");
        lines.push(format!(
            "Waiting for a turn: {tests}. A test that asks for a second turn waits for itself."
        ));
    }
    lines
}
