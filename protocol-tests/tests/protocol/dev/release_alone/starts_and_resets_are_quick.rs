//! The time of a start and of a reset.

use std::time::{Duration, Instant};

use protocol_tests::dev::DevCluster;
use protocol_tests::log_dirs::utf8;
use protocol_tests::measure::median_time;
use protocol_tests::{skip_unless_barnabas, wire};

use crate::dev::second::nodes_stop_and_start::create_topic;

const START_GOAL: Duration = Duration::from_millis(150);
const RESET_GOAL: Duration = Duration::from_millis(200);
const TOPICS: usize = 1000;

fn time_to_first_record() -> Duration {
    let dev = DevCluster::start_with(3, &["--override", "min.insync.replicas=3"]);
    let leader = create_topic(&dev, "t");
    dev.connect(leader).produce("t", -1, &[b"first"]);
    dev.process.started_at().elapsed()
}

#[test]
fn three_nodes_take_a_record_within_150_ms() {
    skip_unless_barnabas!();
    let median = median_time("three nodes take a record", time_to_first_record);
    assert!(median < START_GOAL, "{median:?}");
}

#[test]
fn the_times_of_starts_and_resets() {
    skip_unless_barnabas!();
    let names = || (0..TOPICS).map(|number| format!("t{number}"));
    let file = tempfile::NamedTempFile::new().unwrap();
    let lines: String = names().map(|name| format!("  {name}: {{}}\n")).collect();
    std::fs::write(&file, format!("topics:\n{lines}")).unwrap();
    let time_reset = |dev: &DevCluster| {
        let began = Instant::now();
        dev.post("/reset", "{}");
        began.elapsed()
    };
    let mut of_one_node = Vec::new();
    for nodes in [1, 3] {
        let dev = DevCluster::start(nodes);
        median_time(&format!("{nodes} nodes, no topics"), || time_reset(&dev));
        let dropped = median_time(&format!("{nodes} nodes, topics of a test"), || {
            let mut request = wire::create_topics("", 1);
            let topic = request.topics[0].clone().with_replication_factor(-1);
            let named = |name: String| topic.clone().with_name(wire::topic_name(&name));
            request.topics = names().map(named).collect();
            let created = dev.connect(1).call(7, &request).topics;
            assert!(created.iter().all(|it| it.error_code == 0));
            time_reset(&dev)
        });
        drop(dev);
        let dev = DevCluster::start_with(nodes, &["--resources", utf8(file.path())]);
        let declared = median_time(&format!("{nodes} nodes, declared topics"), || {
            time_reset(&dev)
        });
        let all = wire::metadata("").with_topics(None);
        assert_eq!(dev.connect(1).call(12, &all).topics.len(), TOPICS);
        of_one_node.extend([dropped, declared].iter().filter(|_| nodes == 1));
    }
    assert!(of_one_node.iter().all(|time: &Duration| *time < RESET_GOAL));
}

#[test]
fn the_records_of_ten_topics_are_reset_in_less_time_than_a_start() {
    skip_unless_barnabas!();
    let topics = Vec::from_iter((0..10).map(|number| format!("t{number}")));
    for nodes in [1, 3] {
        let start = median_time(&format!("{nodes} nodes start"), || {
            let dev = DevCluster::start(nodes);
            dev.process.started_at().elapsed()
        });
        let dev = DevCluster::start_with(
            nodes,
            &Vec::from_iter(topics.iter().flat_map(|it| ["--topic", it])),
        );
        let reset = median_time(&format!("{nodes} nodes reset their records"), || {
            for topic in &topics {
                let offset = dev
                    .connect(dev.leader(1, topic))
                    .produce(topic, -1, &[b"record"]);
                dev.commit("g", topic, offset);
            }
            let began = Instant::now();
            dev.post("/reset", r#"{"mode":"records"}"#);
            began.elapsed()
        });
        assert!(reset <= start, "{reset:?} and {start:?}");
    }
}
