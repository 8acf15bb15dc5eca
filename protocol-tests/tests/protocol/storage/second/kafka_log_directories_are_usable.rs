//! Apache Kafka 4.1.2 and Barnabas alternate on the same log directory and serve all of its data.

use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{paths_in, prepare_with_kafka_data, with_suffix};
use protocol_tests::stock::StockTools;
use protocol_tests::tools::run_python_script;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

/// The settings of the brokers that wrote the log directories. Nothing is compacted, deleted or
/// aborted, so that the recorded responses stay valid.
const SETTINGS: &[(&str, &str)] = &[
    ("broker.rack", "rack-a"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("log.index.size.max.bytes", "8192"),
    ("log.retention.ms", "-1"),
    ("delegation.token.secret.key", "fixture-secret"),
    ("log.cleaner.enable", "false"),
    ("log.segment.delete.delay.ms", "1800000"),
    (
        "group.coordinator.rebalance.protocols",
        "classic,consumer,streams,share",
    ),
    ("group.min.session.timeout.ms", "1000"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "3600000",
    ),
];

fn check_alternating_brokers(directory: &str) {
    skip_unless_barnabas!();
    let known = format!("{}/fixtures/{directory}.json.gz", tests_dir().display());
    let check = |broker: &Broker, appended: &[&str]| {
        let arguments = [&["check", &known], appended].concat();
        run_python_script("kafka_folder.py", broker, &arguments);
    };
    let mut broker = prepare_with_kafka_data(directory, SETTINGS);
    broker.restart();
    check(&broker, &[]);
    run_python_script("kafka_folder.py", &broker, &["append", &known]);
    broker.kill();
    for kind in [
        BrokerKind::Barnabas,
        BrokerKind::ApacheKafka,
        BrokerKind::Barnabas,
    ] {
        broker.switch_to(kind);
        broker.restart();
        check(&broker, &["appended"]);
        broker.stop();
    }
}

#[test]
fn apache_kafka_can_read_a_log_directory_of_barnabas() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.use_kafka_settings();
    broker.restart();
    run_python_script("properties.py", &broker, &["write"]);
    broker.stop();
    broker.switch_to(BrokerKind::ApacheKafka);
    broker.restart();
    run_python_script("properties.py", &broker, &["read"]);
    broker.stop();
    broker.switch_to(BrokerKind::Barnabas);
    broker.restart();
    run_python_script("properties.py", &broker, &["read"]);
}

/// As in Apache Kafka, the features and credentials are the first metadata records.
#[test]
fn a_log_directory_formatted_by_kafka_storage_gets_its_features_and_credentials() {
    skip_unless_barnabas!();
    let mut tools = StockTools::start();
    for voters in [&[][..], &["--standalone"]] {
        let mut broker = Broker::prepare(&[]);
        broker.use_kafka_settings();
        if !voters.is_empty() {
            broker.use_dynamic_voters();
        }
        let credentials = "SCRAM-SHA-256=[name=ann,password=secret]";
        let options = ["-f", "share.version=1", "-S", credentials];
        tools.format(&broker, &[&options, voters].concat());
        broker.restart();
        let log = "__cluster_metadata-0/00000000000000000000.log";
        let log = broker.log_dir().join(log);
        let decoder = ["--cluster-metadata-decoder"];
        let dumped = tools.try_dump(&broker, &decoder, &[log]).stdout;
        for wanted in [
            "\"name\":\"share.version\",\"featureLevel\":1",
            "\"name\":\"metadata.version\",\"featureLevel\":27",
            "\"type\":\"USER_SCRAM_CREDENTIAL_RECORD\",\"version\":0,\"data\":{\"name\":\"ann\"",
        ] {
            assert!(dumped.contains(wanted), "{wanted} is not in\n{dumped}");
        }
        broker.stop();
        broker.switch_to(BrokerKind::ApacheKafka);
        broker.restart();
        broker.stop();
    }
}

mod release {
    use super::*;

    #[test]
    fn brokers_can_alternate_on_a_log_directory_after_a_clean_stop() {
        check_alternating_brokers("clean");
    }

    #[test]
    fn brokers_can_alternate_on_a_log_directory_after_a_crash() {
        check_alternating_brokers("crash");
    }

    /// Apache Kafka could otherwise write no snapshot when it runs on this directory again.
    #[test]
    fn an_old_metadata_version_is_kept_and_respected() {
        skip_unless_barnabas!();
        let mut tools = StockTools::start();
        for release in ["3.3", "3.6", "3.8"] {
            let mut broker = Broker::prepare(&[]);
            broker.use_kafka_settings();
            tools.format(&broker, &["-r", release]);
            broker.restart();
            let mut client = Connection::open(&broker);
            client.create_topic("t", 3);
            assert_eq!(client.produce("t", -1, &[b"one"]), 0);
            broker.stop();

            broker.switch_to(BrokerKind::ApacheKafka);
            broker.set_option("metadata.log.max.record.bytes.between.snapshots", "1");
            broker.restart();
            let mut client = Connection::open(&broker);
            client.create_topic("u", 1);
            // This waits until Kafka leads the partition again.
            assert_eq!(client.end_offset("t", 0), 1);
            assert_eq!(client.produce("t", -1, &[b"two"]), 1);
            let metadata = broker.log_dir().join("__cluster_metadata-0");
            broker.wait_until("Kafka writes a snapshot", || {
                !with_suffix(paths_in(&metadata), ".checkpoint").is_empty()
            });
            broker.stop();

            broker.switch_to(BrokerKind::Barnabas);
            broker.restart();
            assert_eq!(Connection::open(&broker).produce("t", -1, &[b"three"]), 2);
            broker.stop();
        }
    }
}
