//! Measures how long a new consumer group with default settings waits for its first message.

use std::time::{Duration, Instant};

use crate::Broker;
use crate::broker::{BrokerKind, free_port};
use crate::process::RunningProgram;
use crate::recording_proxy::{Exchange, RecordingProxy};
use crate::tools::{kcat_with_input, start_java_source_at, start_python_script_at};

const LIMIT: Duration = Duration::from_secs(60);

/// A client library and the group protocol that it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupClient {
    Librdkafka,
    LibrdkafkaConsumerProtocol,
    Java,
    JavaConsumerProtocol,
}

impl GroupClient {
    pub const ALL: [Self; 4] = [
        Self::Librdkafka,
        Self::LibrdkafkaConsumerProtocol,
        Self::Java,
        Self::JavaConsumerProtocol,
    ];

    fn start(self, bootstrap: &str, groups: usize) -> RunningProgram {
        let groups = groups.to_string();
        let classic = ["t", &groups];
        let new = ["t", &groups, "group.protocol=consumer"];
        match self {
            Self::Librdkafka => start_python_script_at("first_message.py", bootstrap, &classic),
            Self::LibrdkafkaConsumerProtocol => {
                start_python_script_at("first_message.py", bootstrap, &new)
            }
            Self::Java => start_java_source_at("FirstMessage.java", bootstrap, &classic),
            Self::JavaConsumerProtocol => {
                start_java_source_at("FirstMessage.java", bootstrap, &new)
            }
        }
    }
}

pub struct FirstMessage {
    /// Milliseconds from subscribing to the first message, measured by the client.
    pub ms: f64,
    pub subscribed: Instant,
    /// The requests that the client sent from its creation until then.
    pub requests: Vec<Exchange>,
}

/// Measures `groups` new consumer groups, one after the other, on a new broker.
pub fn measure(kind: BrokerKind, client: GroupClient, groups: usize) -> Vec<FirstMessage> {
    let port = free_port();
    let advertised = format!("PLAINTEXT://127.0.0.1:{port}");
    let broker = Broker::start_kind(kind, &[("advertised.listeners", &advertised)]);
    let proxy = RecordingProxy::start(port, broker.port()).expect("the port is free");
    kcat_with_input(&broker, &["-P", "-t", "t", "-p", "0"], b"a message\n");
    let mut program = client.start(&proxy.bootstrap(), groups);
    let mut messages = Vec::new();
    for number in 0..groups {
        let group = format!("fresh-{number}");
        // The client waits, so that its requests belong to this group however late its lines are read.
        let awaits = format!("awaits {group}");
        program.wait_for_line(0, |line| line == awaits, LIMIT);
        let created = Instant::now();
        program.write_line("");
        let begins = format!("subscribes {group}");
        program.wait_for_line(0, |line| line == begins, LIMIT);
        let subscribed = Instant::now();
        let got = format!("got {group} ");
        let line = program.wait_for_line(0, |line| line.starts_with(&got), LIMIT);
        let ms = line[got.len()..].parse().expect("milliseconds");
        let ended = Instant::now();
        let mut requests = proxy.exchanges();
        requests.retain(|request| (created..=ended).contains(&request.sent_at));
        messages.push(FirstMessage {
            ms,
            subscribed,
            requests,
        });
    }
    messages
}
