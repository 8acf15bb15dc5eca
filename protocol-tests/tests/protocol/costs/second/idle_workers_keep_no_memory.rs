//! `node.worker.threads`, and the memory of workers after a burst.

use std::thread;

use protocol_tests::log_dirs::names_in;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

/// Starts a node, and lets 128 clients write and read at once.
fn node_after_a_burst(workers: usize) -> Broker {
    let node = Broker::start_with(&[("node.worker.threads", &workers.to_string())]);
    let line = node.wait_for_log("the worker threads of this node");
    assert!(line.contains(&format!("workers={workers} ")), "{line}");
    let threads = names_in(format!("/proc/{}/task", node.process().pid()).as_ref()).len();
    assert!((workers..workers + 30).contains(&threads), "{threads}");
    Connection::open(&node).create_topic_with_leaders("t", 1);
    let clients = Vec::from_iter((0..128).map(|_| Connection::open(&node)));
    thread::scope(|scope| {
        for mut client in clients {
            scope.spawn(move || {
                for bytes in [100, 10_000, 100_000, 500_000] {
                    let offset = client.produce("t", 1, &[&vec![0; bytes]]);
                    client.fetch("t", offset);
                }
            });
        }
    });
    node
}

#[test]
fn an_option_sets_the_number_of_workers() {
    skip_unless_barnabas!();
    for workers in [1, 64] {
        node_after_a_burst(workers).stop();
    }
}

/// Without optimization, the stacks of the threads would decide the result.
mod release {
    use std::time::Duration;

    use protocol_tests::wait::{LIMIT, pause, poll};

    use super::*;

    /// It needs between 80 and 160 KiB: its stack, and the pages that the allocator keeps for it.
    #[test]
    fn a_further_idle_worker_needs_at_most_200_kib() {
        skip_unless_barnabas!();
        let nodes = [2, 64].map(node_after_a_burst);
        // The threads for blocking jobs end after ten seconds.
        pause(Duration::from_secs(12));
        let bytes = || nodes.each_ref().map(Broker::anonymous_bytes);
        let fitting = poll(LIMIT / 6, || {
            Some(bytes()).filter(|[two, many]| *many <= two + 62 * (200 << 10))
        });
        println!("anonymous bytes with 2 and 64 workers: {:?}", bytes());
        assert!(fitting.is_some());
    }
}
