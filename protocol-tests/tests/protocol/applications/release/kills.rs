//! Three nodes that are killed in turn, while a program copies numbers to a topic.

use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use protocol_tests::cluster::Cluster;
use protocol_tests::process::RunningProgram;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::tools::read_with_kcat;
use protocol_tests::wait::{LIMIT, poll};

/// The pause between two numbers.
const PACE: Duration = Duration::from_millis(5);

/// Starts the nodes, with three partitions and replicas for each of these topics.
pub(super) fn start_cluster(topics: &[&str]) -> Cluster {
    let options = [
        SHORT_SESSION,
        ("default.replication.factor", "3"),
        ("min.insync.replicas", "2"),
    ];
    let cluster = Cluster::start_combined(3, &options);
    for topic in topics {
        cluster.create_topic(topic, 3, 3, &[]);
    }
    cluster
}

/// Starts an idempotent producer that sends each line of its input.
pub(super) fn start_producer(cluster: &Cluster, topic: &str) -> RunningProgram {
    let mut kcat = Command::new("kcat");
    kcat.args(["-P", "-E", "-b", &cluster.bootstrap(), "-t", topic]);
    RunningProgram::start("kcat", kcat.args(["-X", "enable.idempotence=true"]))
}

/// Kills and restarts each node. `program` must add records to `topic` before and during each
/// absence.
#[track_caller]
pub(super) fn kill_each_node(cluster: &mut Cluster, program: &RunningProgram, topic: &str) {
    for id in cluster.ids() {
        wait_for_records(cluster, program, topic, ("end", 500));
        cluster.kill(id);
        wait_for_records(cluster, program, topic, ("end", 500));
        cluster.restart(id);
        // The next kill would otherwise leave too few replicas for the program's own topics.
        let all = MetadataRequest::default().with_topics(None);
        for it in cluster.connect(id).call(12, &all).topics {
            cluster.wait_until_in_sync(&it.name.unwrap());
        }
    }
}

/// Gives `writer` a `line` for each number from 0 on, and kills each node meanwhile. Then `copier`
/// must have committed each number to `topic` exactly once.
#[track_caller]
pub(super) fn check_copy(
    cluster: &mut Cluster,
    mut writer: RunningProgram,
    line: fn(usize) -> String,
    copier: &RunningProgram,
    topic: &str,
) {
    let count = thread::scope(|scope| {
        let (running, stopped) = mpsc::channel::<()>();
        let writer = &mut writer;
        let numbers = scope.spawn(move || {
            let mut count = 0;
            while stopped.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
                writer.write_line(&line(count));
                count += 1;
            }
            count
        });
        kill_each_node(cluster, copier, topic);
        drop(running);
        numbers.join().unwrap()
    });
    writer.close_input();
    assert!(writer.wait_for_exit(LIMIT).success(), "{}", writer.output());

    wait_for_records(cluster, copier, topic, ("beginning", count));
    let read = String::from_utf8(read_with_kcat(cluster.any_broker(), topic, "%s\n")).unwrap();
    let mut numbers = Vec::from_iter(read.lines().map(|it| it.parse::<usize>().unwrap()));
    numbers.sort_unstable();
    let wrong = (0..).zip(&numbers).find(|(place, it)| place != *it);
    assert_eq!(wrong, None, "a number is missing or repeated");
    assert_eq!(numbers.len(), count);
    println!("{count} numbers have arrived exactly once");
}

/// Waits until `program` has committed this many records after the `beginning` or the present `end`
/// of a topic.
#[track_caller]
fn wait_for_records(
    cluster: &Cluster,
    program: &RunningProgram,
    topic: &str,
    (from, count): (&str, usize),
) {
    let mut kcat = Command::new("kcat");
    kcat.args(["-C", "-E", "-q", "-b", &cluster.bootstrap(), "-t", topic]);
    kcat.args(["-o", from, "-c", &count.to_string(), "-f", "%o\n"]);
    let reader = RunningProgram::start("kcat", &mut kcat);
    let exit = poll(2 * LIMIT, || reader.exit());
    assert!(
        exit.is_some_and(|it| it.success()),
        "{topic} lacks {count} records after its {from}: {}",
        program.last_output()
    );
}
