//! `/leases`: tests of several processes take turns, and what is deleted between them.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use protocol_tests::dev::DevCluster;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::{LIMIT, wait_until};
use serde_json::{Value, json};

/// The connection of a request for a lease.
struct Request(BufReader<TcpStream>);

/// A lease that ends with its connection when it is dropped, as that of a killed test does.
struct Lease {
    lines: Vec<String>,
    id: String,
    _connection: Request,
}

impl Request {
    /// Uses HTTP/1.0, whose responses have no chunks.
    fn send(dev: &DevCluster, body: &Value) -> Self {
        let body = body.to_string();
        let length = body.len();
        let headers = format!(
            "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {length}"
        );
        let mut stream = TcpStream::connect(dev.control_address()).unwrap();
        let request = format!("POST /test/leases HTTP/1.0\r\n{headers}\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).unwrap();
        Self(BufReader::new(stream))
    }

    fn is_waiting(&mut self) -> bool {
        let short = Some(Duration::from_millis(200));
        self.0.get_ref().set_read_timeout(short).unwrap();
        self.0.fill_buf().is_err()
    }

    #[track_caller]
    fn granted(mut self) -> Lease {
        self.0.get_ref().set_read_timeout(Some(LIMIT)).unwrap();
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            assert!(self.0.read_line(&mut line).unwrap() > 0, "{lines:?}");
            if let Some(id) = line.strip_prefix("LEASE=") {
                let id = id.trim().to_owned();
                let _connection = self;
                return Lease {
                    lines,
                    id,
                    _connection,
                };
            }
            lines.push(line.trim().to_owned());
        }
    }
}

impl Lease {
    #[track_caller]
    fn take(dev: &DevCluster, body: &Value) -> Self {
        Request::send(dev, body).granted()
    }

    #[track_caller]
    fn release(self, dev: &DevCluster) {
        dev.delete(&format!("/leases/{}", self.id));
    }
}

fn test() -> Value {
    json!({"test": true})
}

fn write(dev: &DevCluster, topic: &str) -> i64 {
    dev.connect(1).produce(topic, -1, &[b"record"])
}

fn records(dev: &DevCluster, topic: &str) -> i64 {
    let mut client = dev.connect(1);
    client.end_offset(topic, 0) - client.start_offset(topic)
}

#[test]
fn records_outlast_the_start_of_the_first_test_and_those_of_kept_topics_all_tests() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--topic=t", "--topic=kept", "--keep-topic=kept"]);
    write(&dev, "t");
    write(&dev, "kept");
    let first = Lease::take(&dev, &test());
    assert_eq!(records(&dev, "t"), 1);
    first.release(&dev);

    let _second = Lease::take(&dev, &test());
    assert_eq!(records(&dev, "t"), 0);
    assert_eq!(records(&dev, "kept"), 1);
    dev.post("/reset", json!({"mode": "records"}));
    assert_eq!(records(&dev, "kept"), 1);
}

#[test]
fn a_consumer_skips_the_deleted_records_of_a_topic_that_a_later_reset_keeps() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--topic=t"]);
    write(&dev, "t");
    dev.post("/reset", json!({"mode": "records"}));
    write(&dev, "t");
    dev.commit("g", "t", 1);
    dev.post("/reset", json!({"mode": "records", "keep_topics": ["t"]}));
    assert_eq!(dev.connect(1).fetch("t", 0), [(1, "record".into())]);
    let consumed = json!({"for": "consumed", "group": "g", "topics": ["t"], "timeout_ms": 0});
    dev.call("POST", "/wait", consumed)
        .expect_error(409, "timeout");

    let whole = dev.call("POST", "/reset", json!({"keep_topics": ["t"]}));
    whole.expect_error(400, "invalid_request");
    assert_eq!(records(&dev, "t"), 1);
}

#[test]
fn a_test_waits_for_the_running_one_but_not_for_killed_ones() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let running = Lease::take(&dev, &test());
    let mut killed_while_waiting = Request::send(&dev, &test());
    assert!(killed_while_waiting.is_waiting());
    // They are more than the connections of an ordinary HTTP port.
    let many = Vec::from_iter((0..100).map(|_| Request::send(&dev, &test())));
    let mut next = Request::send(&dev, &test());
    drop(killed_while_waiting);
    assert!(next.is_waiting());
    dev.post("/faults", json!({"match": {"api": "Produce"}}));
    drop(many);
    assert!(next.is_waiting());
    wait_until("the report counts the one that is left", || {
        dev.get_text("/report")
            .contains("Waiting for a turn: 1 test.")
    });

    drop(running);
    let next = next.granted();
    assert_eq!(dev.get("/faults")["faults"], json!([]));
    let path = format!("/leases/{}", next.id);
    dev.delete(&path);
    dev.call("DELETE", &path, "").expect_error(404, "not_found");
}

#[test]
fn without_resets_tests_overlap_and_keep_all_records() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--topic=t", "--reset=none"]);
    let first = Lease::take(&dev, &test());
    let second = Lease::take(&dev, &test());
    write(&dev, "t");
    first.release(&dev);
    second.release(&dev);
    let _third = Lease::take(&dev, &json!({"start": true, "test": true}));
    assert_eq!(records(&dev, "t"), 1);
}

#[test]
fn an_attached_test_gets_a_cluster_as_new_unless_an_application_uses_it() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--registry=127.0.0.1:0"]);
    let own = |topic: &str| json!({"start": true, "test": true, "arguments": ["--topic", topic]});
    for partitions in [3, 2] {
        let lease = Lease::take(&dev, &own(&format!("t:{partitions}")));
        for line in dev.get_text("/addresses").lines() {
            assert!(lease.lines.iter().any(|it| it == line), "{line}");
        }
        assert_eq!(write(&dev, "t"), 0);
        dev.post("/reset", "{}");
        let (_, count) = dev.connect(1).topic_id_and_partition_count("t");
        assert_eq!(count, partitions);
        write(&dev, "t");
        lease.release(&dev);
    }

    let _application = Lease::take(&dev, &json!({"start": true, "arguments": ["--topic=t"]}));
    let mut client = dev.connect(1);
    Lease::take(&dev, &test()).release(&dev);
    let lease = Lease::take(&dev, &own("t:2"));
    client.check_api_versions();
    let warning = "WARNING=the topic t exists in the attached cluster with 1 partition, and not 2";
    assert!(
        lease.lines.iter().any(|it| it == warning),
        "{:?}",
        lease.lines
    );
}

#[test]
fn settings_that_need_another_start_are_refused_with_the_flags() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--topic=t", "--override=num.partitions=2"]);
    let attach = |arguments: &[&str]| json!({"start": true, "arguments": arguments});
    Lease::take(&dev, &attach(&["--nodes=1", "--override=num.partitions=2"])).release(&dev);
    write(&dev, "t");

    let other = [
        "--nodes=3",
        "--first-node-id=0",
        "--resources=/home/kafka.yaml",
        "--override=num.partitions=3",
        "--override=ssl.key.password=secret",
    ];
    let reply = dev.call("POST", "/leases", attach(&other));
    let flags = "with --nodes=3 --first-node-id=0 --resources=FILE \
                 --override=num.partitions=VALUE_OF_THE_TEST \
                 --override=ssl.key.password=VALUE_OF_THE_TEST";
    assert!(
        reply.expect_error(409, "other_settings").ends_with(flags),
        "{reply:?}"
    );
    for wrong in [
        "--reset=never",
        "--keep-topic=a b",
        "--data-dir=/",
        "--help",
        "-V",
    ] {
        let reply = dev.call("POST", "/leases", attach(&[wrong]));
        reply.expect_error(400, "invalid_request");
    }
    dev.call("POST", "/leases", "{}")
        .expect_error(400, "invalid_request");
    assert_eq!(records(&dev, "t"), 1);
}

#[test]
fn an_unknown_option_is_a_warning_and_a_boolean_fits_in_any_case() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--override=auto.create.topics.enable=false"]);
    let arguments = [
        "--override=auto.create.topics.enable=False",
        "--override=num.partition=2",
    ];
    let lease = Lease::take(&dev, &json!({"start": true, "arguments": arguments}));
    let warning = "WARNING=unknown options, ignored: num.partition (did you mean num.partitions?)";
    assert!(
        lease.lines.iter().any(|it| it == warning),
        "{:?}",
        lease.lines
    );
}

#[test]
fn a_test_within_a_lease_that_has_ended_is_refused() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let reply = dev.call("POST", "/leases", json!({"test": true, "within": 1}));
    reply.expect_error(409, "lease_ended");
}

#[test]
fn the_registry_has_the_advertised_host_and_port() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &["--registry=:0"]);
    let published = json!({"host": "kafka", "ports": [1234], "registry_port": 5678});
    dev.post("/advertised", published);
    let expected = "BOOTSTRAP_SERVERS=kafka:1234\nSCHEMA_REGISTRY_URL=http://kafka:5678\n";
    assert_eq!(dev.get_text("/addresses"), expected);
}
