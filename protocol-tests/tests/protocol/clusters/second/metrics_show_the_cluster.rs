//! The metrics of several nodes: which node reports what, and how faults show.

use kafka_protocol::records::Record;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::metrics::{MetricsEndpoint, Scrape};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::wire::{encode_batch, now_ms, record};
use protocol_tests::{BrokerKind, skip_unless_barnabas, topics};

/// The endpoints of a cluster's nodes, by their ids.
struct Endpoints(Vec<MetricsEndpoint>);

impl Endpoints {
    fn start(cluster: &mut Cluster) -> Self {
        let ids = cluster.ids().into_iter();
        let endpoints = ids
            .map(|id| MetricsEndpoint::enable(cluster.node_mut(id)))
            .collect();
        cluster.start_all();
        Self(endpoints)
    }

    fn of(&self, id: i32) -> MetricsEndpoint {
        self.0[usize::try_from(id - 1).unwrap()]
    }

    /// The number of samples of all nodes whose series contain a text, and their sum.
    fn count_and_sum(&self, text: &str) -> (usize, f64) {
        let scrapes: Vec<Scrape> = self.0.iter().map(|it| it.scrape()).collect();
        let values: Vec<f64> = scrapes
            .iter()
            .flat_map(|it| it.all(text).into_values())
            .collect();
        (values.len(), values.iter().sum())
    }
}

#[test]
fn the_coordinator_reports_the_lag_in_partitions_of_other_brokers() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(&[("broker.session.timeout.ms", "120000")]);
    let endpoints = Endpoints::start(&mut cluster);
    let coordinator = cluster.coordinator("g");
    let leader = coordinator % 3 + 1;
    cluster.create_topic_on("t", &[&[leader]], &[]);
    let records = [3, 2, 1]
        .into_iter()
        .zip(0..)
        .map(|(hours, offset)| Record {
            timestamp: now_ms() - hours * 3_600_000,
            ..record(offset, b"value")
        });
    let batch = encode_batch(&records.collect::<Vec<_>>());
    cluster.wait_until("the leader takes the batch", || {
        cluster
            .connect(leader)
            .try_produce_batch("t", batch.clone())
            .0
            == 0
    });
    cluster.commit("g", "t", 1);

    let of_commit = |name| format!("{name}{{consumergroup=\"g\",topic=\"t\",partition=\"0\"}}");
    let lag = of_commit("kafka_consumergroup_lag");
    let endpoint = endpoints.of(coordinator);
    let seconds = of_commit("barnabas_consumergroup_lag_seconds");
    endpoint.wait_for(&lag, 2.0);
    let seconds = cluster.wait_for("the lag in seconds is known", || {
        endpoint.scrape().0.remove(&seconds)
    });
    assert_eq!((seconds / 3600.0).floor(), 2.0);
    assert_eq!(
        endpoints.count_and_sum("kafka_consumergroup_current_offset"),
        (1, 1.0)
    );

    cluster.freeze(leader);
    let scrape = endpoint.wait_for(&lag, None);
    assert_eq!(scrape.value("barnabas_consumergroup_unknown_lags"), 1.0);
    assert_eq!(
        scrape.value(&of_commit("kafka_consumergroup_current_offset")),
        1.0
    );
    assert!(scrape.all("_total_lag").is_empty() && scrape.all("_lag_seconds").is_empty());
    cluster.resume(leader);
    endpoint.wait_for(&lag, 2.0);
}

#[test]
fn sums_over_nodes_count_everything_once_also_after_a_move() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(&[]);
    let endpoints = Endpoints::start(&mut cluster);
    cluster.create_topic_on("t", &[&[1, 2], &[2, 3]], &[]);
    cluster.wait_until_in_sync("t");
    cluster.write("t", &["one", "two", "three"]);
    let records = r#"kafka_server_brokertopicmetrics_messagesin_total{topic="t"}"#;
    let bytes = endpoints.count_and_sum(r#"bytesin_total{topic="t"}"#).1;
    assert_eq!(
        endpoints.count_and_sum(r#"kafka_topic_partitions{topic="t"}"#),
        (1, 2.0)
    );
    assert_eq!(
        endpoints.count_and_sum(r#"partition_current_offset{topic="t""#),
        (2, 3.0)
    );
    assert_eq!(
        endpoints.count_and_sum(r#"replicascount{topic="t""#),
        (4, 4.0)
    );
    assert_eq!(
        endpoints.count_and_sum("_replicationbytesin_total").1,
        bytes
    );
    assert_eq!(
        endpoints.count_and_sum("_replicationbytesout_total").1,
        bytes
    );
    assert_eq!(endpoints.count_and_sum("_bytesout_total{").1, 0.0);
    assert_eq!(endpoints.count_and_sum("kafka_broker_info"), (3, 3.0));
    let observer = endpoints.of(1).scrape();
    assert_eq!(
        observer.value(r#"kafka_server_raftmetrics_current_state{current_state="observer"}"#),
        1.0
    );
    assert!(observer.value("kafka_server_raftmetrics_fetch_records_rate") > 0.0);
    assert!(observer.value("kafka_server_raftchannelmetrics_incoming_byte_total") > 0.0);

    cluster.move_partition("t", &[3, 2]);
    let replica = r#"kafka_log_log_size{topic="t",partition="0"}"#;
    assert_eq!(endpoints.of(1).wait_for(replica, None).value(records), 3.0);
    topics::delete_topic(&mut cluster.connect(2), "t");
    let scrape = endpoints.of(1).wait_for(records, None);
    assert_eq!(
        scrape.value("kafka_server_brokertopicmetrics_messagesin_total"),
        3.0
    );
}

#[test]
fn the_controller_names_a_partition_without_a_leader() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(&[]);
    let endpoints = Endpoints::start(&mut cluster);
    cluster.create_topic_on("t", &[&[1]], &[]);
    let leader = r#"kafka_topic_partition_leader{topic="t",partition="0"}"#;
    endpoints.of(1).wait_for(leader, 1.0);
    assert!(endpoints.of(4).scrape().all("topic=").is_empty());
    cluster.stop(1);
    let scrape = endpoints.of(4).wait_for(leader, -1.0);
    assert_eq!(
        scrape.value(&leader.replace("leader", "under_replicated_partition")),
        1.0
    );
    assert_eq!(scrape.value(r#"kafka_topic_partitions{topic="t"}"#), 1.0);
    cluster.restart(1);
    endpoints.of(4).wait_for(leader, None);
}

#[test]
fn the_survivor_shows_whether_one_node_is_dead_or_two() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &[SHORT_SESSION]);
    let endpoints = Endpoints::start(&mut cluster);
    let active = cluster.active_controller();
    let first = active % 3 + 1;
    let second = (active + 1) % 3 + 1;
    cluster.create_topic_on("t", &[&[active, first, second]], &[]);
    cluster.wait_until_in_sync("t");
    let endpoint = endpoints.of(active);
    let responds = format!("barnabas_quorum_voter_responding{{voter=\"{first}\"}}");
    let before = endpoint.wait_for(&responds, 1.0);
    let follows = r#"kafka_server_raftmetrics_current_state{current_state="follower"}"#;
    endpoints.of(first).wait_for(follows, 1.0);

    cluster.kill(first);
    endpoint.wait_for(&responds, 0.0);
    let short = r#"kafka_topic_partition_under_replicated_partition{topic="t",partition="0"}"#;
    let after = endpoint.wait_for(short, 1.0);
    assert_eq!(
        after.value("kafka_server_raftmetrics_current_leader"),
        f64::from(active)
    );
    let changes = "barnabas_controller_isr_changes_total";
    assert!(after.value(changes) > before.value(changes));
    assert!(after.value(&responds.replace("responding", "lag")) > 0.0);

    cluster.kill(second);
    let alone = endpoint.wait_for("kafka_server_raftmetrics_current_leader", -1.0);
    assert_eq!(
        alone.value("kafka_controller_kafkacontroller_activecontrollercount"),
        0.0
    );
    assert!(alone.all("current_state=\"leader\"").is_empty());
}
