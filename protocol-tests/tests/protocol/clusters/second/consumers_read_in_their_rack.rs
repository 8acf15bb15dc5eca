//! Consumers of each library in the rack of a follower, which lags, returns and is killed. The metrics
//! of the brokers show which of them sends the records.

use std::process::Command;

use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::cluster::Cluster;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::RunningProgram;
use protocol_tests::racks::RACK_AWARE;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::tools::{start_go_client_at, start_python_script_at, start_stock_tool};
use protocol_tests::wait::LIMIT;

const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;

/// The topics, named after the client that reads each.
const TOPICS: [&str; 4] = ["java", "librdkafka", "built-in", "franz-go"];

struct Readers {
    /// The consumers of [`TOPICS`], which print `Offset:N` for each record.
    consumers: [RunningProgram; 4],
    metrics: [(i32, MetricsEndpoint); 2],
}

impl Readers {
    fn start(cluster: &Cluster, metrics: [(i32, MetricsEndpoint); 2]) -> Self {
        let bootstrap = cluster.node(LEADER).bootstrap();
        let [java, librdkafka, built_in, _] = TOPICS;
        let console = |topic| {
            let options = "--partition 0 --offset 0 --consumer-property client.rack=b \
                           --property print.offset=true --property print.value=false";
            let own = ["--bootstrap-server", &bootstrap, "--topic", topic];
            own.into_iter()
                .chain(options.split(' '))
                .collect::<Vec<_>>()
        };
        let mut command = Command::new(binary());
        command.arg("console-consumer").args(console(built_in));
        let consumers = [
            start_stock_tool("kafka-console-consumer", &console(java)),
            start_python_script_at("rack_consumer.py", &bootstrap, &[librdkafka, "b"]),
            RunningProgram::start(built_in, without_kafka_variables(&mut command)),
            start_franz_go(cluster, "default"),
        ];
        Self { consumers, metrics }
    }

    /// The bytes of a topic that the leader and the follower have sent to consumers.
    fn bytes_out(&self, cluster: &Cluster, topic: &str) -> [f64; 2] {
        let series = format!("kafka_server_brokertopicmetrics_bytesout_total{{topic=\"{topic}\"}}");
        self.metrics.map(|(id, endpoint)| {
            let scrape = cluster.node(id).is_alive().then(|| endpoint.scrape());
            scrape
                .and_then(|it| it.0.get(&series).copied())
                .unwrap_or(0.0)
        })
    }

    /// Writes records until each consumer has had one whose bytes only this broker has sent.
    fn wait_until_served_by(&self, cluster: &Cluster, broker: i32) {
        let value = "x".repeat(10_000);
        for (consumer, topic) in self.consumers.iter().zip(TOPICS) {
            cluster.wait_until(&format!("{topic} reads from broker {broker}"), || {
                let before = self.bytes_out(cluster, topic);
                cluster.write(topic, &[&value]);
                let end = cluster.connect(LEADER).end_offset(topic, 0);
                let last = format!("Offset:{}", end - 1);
                consumer.wait_for_line(0, |line| line == last, LIMIT);
                let after = self.bytes_out(cluster, topic);
                let sent = [after[0] - before[0], after[1] - before[1]];
                println!("{topic}: the leader and the follower have sent {sent:?} bytes");
                let own = usize::from(broker == FOLLOWER);
                sent[own] >= 10_000.0 && sent[1 - own] == 0.0
            });
        }
    }

    fn check_each_record_was_read_once(&self) {
        for consumer in &self.consumers {
            let mut lines = consumer.lines();
            lines.retain(|line| line.starts_with("Offset:") || line.starts_with("error "));
            let expected: Vec<_> = (0..lines.len()).map(|it| format!("Offset:{it}")).collect();
            assert_eq!(lines, expected);
        }
    }
}

fn start_franz_go(cluster: &Cluster, recheck: &str) -> RunningProgram {
    start_go_client_at(
        &cluster.node(LEADER).bootstrap(),
        &["rack", TOPICS[3], "b", recheck],
    )
}

#[test]
fn consumers_use_the_follower_and_go_on_when_it_lags_or_is_killed() {
    // Consumers stay with a lagging follower of Apache Kafka for minutes.
    skip_unless_barnabas!();
    let options = [
        RACK_AWARE,
        ("replica.lag.time.max.ms", "3000"),
        ("broker.session.timeout.ms", "60000"),
    ];
    let mut cluster = Cluster::prepare_three_brokers(&options);
    let to_leader = cluster.replicate_through_link(LEADER);
    let metrics = [LEADER, FOLLOWER].map(|id| (id, MetricsEndpoint::enable(cluster.node_mut(id))));
    cluster.start_in_racks(&["a", "b", "c"]);
    for topic in TOPICS {
        cluster.create_topic_on(topic, &[&[LEADER, FOLLOWER]], &[]);
    }
    let mut readers = Readers::start(&cluster, metrics);
    readers.wait_until_served_by(&cluster, FOLLOWER);

    to_leader.cut();
    for topic in TOPICS {
        // All partitions then leave the ISR in the same time.
        cluster
            .connect(LEADER)
            .produce(topic, 1, &[b"not replicated"]);
    }
    readers.wait_until_served_by(&cluster, LEADER);
    to_leader.restore();
    TOPICS
        .iter()
        .for_each(|topic| cluster.wait_until_in_sync(topic));
    readers.wait_until_served_by(&cluster, FOLLOWER);
    readers.check_each_record_was_read_once();

    // By default, franz-go tries to reach a dead follower for half an hour.
    readers.consumers[3] = start_franz_go(&cluster, "2s");
    readers.wait_until_served_by(&cluster, FOLLOWER);
    cluster.kill(FOLLOWER);
    readers.wait_until_served_by(&cluster, LEADER);
    readers.check_each_record_was_read_once();
}
