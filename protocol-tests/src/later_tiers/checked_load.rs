//! Load on a cluster from the Java client, librdkafka and franz-go, of which every record is checked.
//!
//! Each library has a topic with three replicas, of which two must be in sync. An idempotent producer
//! with acks=all sends the numbers from 0 on to its partitions in turn, up to 500 a second. A number
//! therefore has exactly one right place: any record that is lost, repeated or out of order puts
//! another one at a wrong offset. Two consumers read the topic in a group of the same name.
//!
//! | line of a client | meaning |
//! |---|---|
//! | `acked PARTITION OFFSET NUMBER` | the producer has an acknowledgement |
//! | `got PARTITION OFFSET NUMBER` | a consumer has received a record |
//! | `error TEXT` | the library has returned an error to the application |
//! | `sent COUNT` | the producer has ended, after a line on standard input |

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::OffsetFetchRequest;

use crate::cluster::Cluster;
use crate::log_dirs::paths_in;
use crate::process::RunningProgram;
use crate::tools::{
    read_with_kcat, start_go_client_at, start_java_source_at, start_python_script_at,
};
use crate::wire::group_id;

/// The topics, named after the library that uses each.
pub const TOPICS: [&str; 3] = ["java", "librdkafka", "franz-go"];

const PARTITIONS: u16 = 3;
const LIMIT: Duration = Duration::from_secs(120);

/// The running clients.
pub struct CheckedLoad {
    clients: [RunningProgram; 3],
}

impl CheckedLoad {
    /// Creates the topics, starts the clients, and waits until they write and read.
    #[track_caller]
    pub fn start(cluster: &Cluster) -> Self {
        Self::start_with(cluster, 3, &[("min.insync.replicas", "2")])
    }

    /// The same with another replication factor and other options of the topics.
    #[track_caller]
    pub fn start_with(cluster: &Cluster, replicas: i16, options: &[(&str, &str)]) -> Self {
        for topic in TOPICS {
            cluster.create_topic(topic, PARTITIONS.into(), replicas, options);
        }
        let running = cluster.running_brokers().into_iter();
        let addresses: Vec<_> = running.map(|id| cluster.node(id).bootstrap()).collect();
        let bootstrap = addresses.join(",");
        let partitions = PARTITIONS.to_string();
        let [java, librdkafka, franz_go] = TOPICS;
        let java = start_java_source_at("CheckedLoad.java", &bootstrap, &[java, &partitions]);
        // Java compiles its program first, which takes much longer beside the load of the others.
        java.wait_for_line(0, |line| line.starts_with("acked "), LIMIT);
        let load = Self {
            clients: [
                java,
                start_python_script_at("checked_load.py", &bootstrap, &[librdkafka, &partitions]),
                start_go_client_at(&bootstrap, &["load", franz_go, &partitions]),
            ],
        };
        load.wait_for_progress();
        load
    }

    /// Waits until each library has written and read another record of each partition.
    #[track_caller]
    pub fn wait_for_progress(&self) {
        self.wait_for_events(&["acked", "got"]);
    }

    /// Waits until each library has written another record to each partition.
    #[track_caller]
    pub fn wait_for_acknowledgements(&self) {
        self.wait_for_events(&["acked"]);
    }

    #[track_caller]
    fn wait_for_events(&self, events: &[&str]) {
        let starts = self.clients.each_ref().map(RunningProgram::line_count);
        for (client, from) in self.clients.iter().zip(starts) {
            for event in events {
                for partition in 0..PARTITIONS {
                    let wanted = format!("{event} {partition} ");
                    client.wait_for_line(from, |line| line.starts_with(&wanted), LIMIT);
                }
            }
        }
    }

    /// The errors that clients have reported so far, with repetitions.
    pub fn errors(&self) -> Vec<String> {
        let clients = self.clients.iter().zip(TOPICS);
        let errors = clients.flat_map(|(client, topic)| errors_of(topic, client));
        errors.collect()
    }

    /// Waits until all replicas of the records and of the committed offsets are in sync.
    #[track_caller]
    pub fn wait_until_in_sync(&self, cluster: &Cluster) {
        for topic in TOPICS.into_iter().chain(["__consumer_offsets"]) {
            cluster.wait_until_in_sync(topic);
        }
    }

    /// Ends the load, and checks that every record was acknowledged, consumed, committed, and stored
    /// alike by all replicas. Returns the errors that consumers got. All nodes must run.
    pub fn finish(mut self, cluster: &Cluster) -> Vec<String> {
        self.wait_until_in_sync(cluster);
        for client in &mut self.clients {
            client.write_line("stop");
        }
        let mut errors = Vec::new();
        for (client, topic) in self.clients.iter().zip(TOPICS) {
            let sent = client.wait_for_line(0, |line| line.starts_with("sent "), LIMIT);
            let sent: usize = sent["sent ".len()..].parse().expect("a count");
            let acked = numbers(topic, &client.lines(), "acked ").len();
            assert_eq!(
                acked,
                sent,
                "acknowledged in {topic}: {:?}",
                errors_of(topic, client)
            );
            let stored = read_with_kcat(cluster.any_broker(), topic, "stored %p %o %s\n");
            let stored = String::from_utf8_lossy(&stored);
            let stored: Vec<_> = stored.lines().map(str::to_owned).collect();
            assert_eq!(
                numbers(topic, &stored, "stored ").len(),
                sent,
                "stored in {topic}"
            );
            cluster.wait_until(&format!("the group {topic} reads every record"), || {
                numbers(topic, &client.lines(), "got ").len() == sent
            });
            cluster.wait_until(&format!("the group {topic} commits every record"), || {
                committed_records(cluster, topic) == Some(sent)
            });
            check_replicas(cluster, topic);
            println!(
                "{topic}: {sent} records were acknowledged, stored once in order, and consumed"
            );
            errors.extend(BTreeSet::from_iter(errors_of(topic, client)));
        }
        errors
    }
}

fn errors_of(topic: &str, client: &RunningProgram) -> Vec<String> {
    let error = |line: &String| Some(format!("{topic}: {}", line.strip_prefix("error ")?));
    client.lines().iter().filter_map(error).collect()
}

/// The numbers in the lines of an event. Fails if one is not at its place.
fn numbers(topic: &str, lines: &[String], event: &str) -> BTreeSet<u64> {
    let number = |line: &String| {
        let (place, number) = line.strip_prefix(event)?.rsplit_once(' ')?;
        let number = number.parse::<u64>().ok()?;
        let partitions = u64::from(PARTITIONS);
        let expected = format!("{} {}", number % partitions, number / partitions);
        // librdkafka has no offsets for a batch that only the response to a later one has confirmed.
        if event != "acked " || place != format!("{} None", number % partitions) {
            assert_eq!(place, expected, "partition and offset in {topic}: {line}");
        }
        Some(number)
    };
    lines.iter().filter_map(number).collect()
}

/// The sum of the committed offsets of a group, from the broker that is its coordinator.
fn committed_records(cluster: &Cluster, group: &str) -> Option<usize> {
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(group))
        .with_topics(None);
    cluster.brokers().into_iter().find_map(|id| {
        let topic = cluster.try_call(id, 7, &request)?.topics.pop()?;
        let offsets = topic.partitions.iter().map(|row| row.committed_offset);
        offsets.sum::<i64>().try_into().ok()
    })
}

/// Waits until all replicas of each partition of a topic have the same bytes.
pub fn check_replicas(cluster: &Cluster, topic: &str) {
    let states = cluster.wait_for_partitions(topic, |_| true);
    let mut bytes = 0;
    for (partition, state) in states.iter().enumerate() {
        let name = format!("{topic}-{partition}");
        let log = |id: &i32| read_log(&cluster.node(*id).log_dir().join(&name));
        cluster.wait_until(
            &format!("the replicas of {name} have the same bytes"),
            || {
                state
                    .replicas
                    .iter()
                    .map(log)
                    .collect::<BTreeSet<_>>()
                    .len()
                    == 1
            },
        );
        bytes += log(&state.leader).len();
    }
    assert!(bytes > 0, "no replica of {topic} was found");
}

/// The content of all segments of a replica.
fn read_log(directory: &Path) -> Vec<u8> {
    // A partition of an internal topic has no directory before its first record.
    let mut paths = BTreeSet::from_iter(paths_in(directory));
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "log"));
    let read = |path| fs::read(path).expect("no segment is deleted");
    paths.iter().flat_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "stored 1 2 4")]
    fn a_record_that_is_stored_twice_is_found() {
        let lines = ["stored 1 0 1", "stored 1 1 4", "stored 1 2 4"];
        numbers("t", &lines.map(str::to_owned), "stored ");
    }
}
