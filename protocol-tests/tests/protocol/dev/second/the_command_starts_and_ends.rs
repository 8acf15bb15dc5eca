//! The arguments, addresses and data of `barnabas dev`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, TopicName};
use nix::sys::signal::Signal;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::dev::DevCluster;
use protocol_tests::log_dirs::utf8;
use protocol_tests::ports::free_ports;
use protocol_tests::process::run;
use protocol_tests::tools::{kcat, read_with_kcat};
use protocol_tests::transactions::init_request;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::{skip_unless_barnabas, wire};
use serde_json::json;

use super::controls_do_not_reach_production::refused;
use super::nodes_stop_and_start::create_topic;

#[test]
fn temporary_data_ends_with_the_process() {
    skip_unless_barnabas!();
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let dev = DevCluster::start_with(2, &["--address-file", utf8(file.path())]);
        let lines = format!(
            "BOOTSTRAP_SERVERS={}\nCONTROL_URL={}\n",
            dev.bootstrap, dev.url
        );
        assert_eq!(fs::read_to_string(file.path()).unwrap(), lines);
        dev.post("/reset", "{}");
        dev.post("/nodes/2/stop", r#"{"mode":"freeze"}"#);
        let entries = || dev.temporary.path().read_dir().unwrap().count();
        assert_eq!(entries(), 1);
        assert!(dev.end_with(signal).success());
        assert_eq!((entries(), fs::read(file.path()).unwrap().len()), (0, 0));
    }
}

#[test]
fn the_cluster_cleans_up_when_the_pipes_of_its_parent_close() {
    skip_unless_barnabas!();
    for waits_for_start in [true, false] {
        let temporary = tempfile::tempdir().unwrap();
        let entries = || temporary.path().read_dir().unwrap().count();
        let mut command = DevCluster::command(3);
        command
            .arg("--exit-with-stdin")
            .env("TMPDIR", temporary.path());
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        if waits_for_start {
            assert!(output.next().unwrap().unwrap().starts_with("BOOTSTRAP"));
            assert_eq!(entries(), 1);
        }
        drop((output, child.stderr.take(), child.stdin.take()));
        wait_until("the process ends", || child.try_wait().unwrap().is_some());
        assert!(child.wait().unwrap().success());
        assert_eq!(entries(), 0);
    }
}

#[test]
fn a_cluster_that_watches_its_input_ignores_text_and_obeys_signals() {
    skip_unless_barnabas!();
    let mut dev = DevCluster::start_with(1, &["--exit-with-stdin"]);
    dev.process.write_line("text");
    dev.post("/reset", "{}");
    assert!(dev.end_with(Signal::SIGTERM).success());
}

#[test]
fn the_next_run_removes_only_the_temporary_data_of_killed_processes() {
    skip_unless_barnabas!();
    let first = DevCluster::start(1);
    let place = first.temporary.path();
    let start_beside = |arguments: &[&str]| {
        let dev = DevCluster::command(1);
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"export TMPDIR="$0"; exec "$@""#, utf8(place)]);
        shell.arg(dev.get_program()).args(dev.get_args());
        DevCluster::start_command(without_kafka_variables(shell.args(arguments)))
    };
    let entries = || Vec::from_iter(place.read_dir().unwrap().map(|it| it.unwrap().path()));
    let kept = place.join("barnabas-dev-kept");
    start_beside(&["--data-dir", utf8(&kept)]).end_with(Signal::SIGKILL);
    let lasting = entries();
    start_beside(&[]).end_with(Signal::SIGKILL);
    assert_eq!((lasting.len(), entries().len()), (2, 3));
    assert!(start_beside(&[]).end_with(Signal::SIGTERM).success());
    assert!(entries().len() == 2 && lasting.iter().all(|it| it.exists()));
}

#[test]
fn the_port_of_the_control_api_answers_health_checks() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    for question in ["live", "ready"] {
        let mut health = Command::new(binary());
        health.args(["health", question, "--address", dev.control_address()]);
        run("barnabas health", &mut health, b"", LIMIT).expect_success();
    }
    let reply = dev.send("GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n");
    assert_eq!(reply.status, 200);
}

#[test]
fn a_log_that_is_not_read_holds_nothing_up() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("pipe");
    run("mkfifo", Command::new("mkfifo").arg(&path), b"", LIMIT).expect_success();
    // With both ends, opening does not wait for the writer.
    let pipe = fs::File::options().read(true).write(true).open(&path);
    let dev = DevCluster::command(3);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" 2>"$0""#, utf8(&path)]);
    shell.arg(dev.get_program()).args(dev.get_args());
    let dev = DevCluster::start_command(without_kafka_variables(&mut shell));
    // A reset logs about 10 KB, and a pipe holds 64 KiB.
    for _ in 0..15 {
        dev.post("/reset", "{}");
    }
    let mut lines = BufReader::new(pipe.unwrap()).lines();
    let reader = std::thread::spawn(move || lines.any(|it| it.unwrap().contains("lines are lost")));
    wait_until("the loss is reported", || {
        dev.post("/clock", r#"{"advance_ms":0}"#);
        reader.is_finished()
    });
    assert!(reader.join().unwrap());
}

#[test]
fn a_given_directory_keeps_the_cluster_and_its_used_producer_ids() {
    skip_unless_barnabas!();
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--data-dir", utf8(data.path())];
    let producer_id = |dev: &DevCluster| {
        let request = init_request("", 0).with_transactional_id(None);
        let response = dev.connect(1).call(4, &request);
        assert_eq!(response.error_code, 0);
        response.producer_id.0
    };
    let mut dev = DevCluster::start_with(2, &arguments);
    dev.post("/reset", "{}");
    let leader = create_topic(&dev, "t");
    dev.connect(leader).produce("t", -1, &[b"kept"]);
    let id = dev.get("/nodes")["cluster_id"].clone();
    let used = producer_id(&dev);
    assert!(refused(2, &arguments).contains("in use by another process"));
    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        dev.end_with(signal);
        assert!(refused(3, &arguments).contains("--nodes 2, and not 3"));
        dev = DevCluster::start_with(2, &arguments);
        assert_eq!(read_with_kcat(&dev.broker(1), "t", "%s"), b"kept");
    }
    assert_eq!(dev.post("/reset", "{}")["cluster_id"], id);
    assert!(producer_id(&dev) > used);
}

#[test]
fn a_node_that_has_lost_its_directory_is_not_taken_for_a_normal_one() {
    skip_unless_barnabas!();
    let data = tempfile::tempdir().unwrap();
    let dev = DevCluster::start_with(1, &["--data-dir", utf8(data.path())]);
    let node = data.path().join("cluster/node1");
    for is_emptied in [false, true] {
        dev.post("/nodes/1/stop", r#"{"mode":"crash"}"#);
        fs::remove_dir_all(&node).unwrap();
        if is_emptied {
            fs::create_dir(&node).unwrap();
        }
        dev.post("/nodes/1/start", "{}");
        dev.post("/reset", "{}");
    }
}

#[test]
fn ports_follow_the_first_and_options_reach_every_node() {
    skip_unless_barnabas!();
    let first = free_ports(2);
    let port = ["--port", &first.to_string()];
    let taken = TcpListener::bind(("127.0.0.1", first + 1)).unwrap();
    assert!(refused(2, &port).contains(&format!("listen on 127.0.0.1:{}", first + 1)));
    drop(taken);

    let mut command = DevCluster::command(2);
    command.args(port).env("KAFKA_NUM_PARTITIONS", "4");
    let dev = DevCluster::start_command(command.args(["--override", "broker.rack=r"]));
    assert_eq!([dev.port(1), dev.port(2)], [first, first + 1]);
    let mut client = dev.connect(2);
    client.create_topic("t", -1);
    let seen = client.call(12, &wire::metadata("t"));
    assert_eq!(seen.topics[0].partitions.len(), 4);
    let racks = seen.brokers.iter().map(|it| it.rack.as_deref());
    assert_eq!(Vec::from_iter(racks), [Some("r"); 2]);
}

#[test]
fn options_that_cannot_work_are_refused_with_the_cause() {
    skip_unless_barnabas!();
    let first = free_ports(2);
    let [metrics, http] = [first, first + 1].map(|port| format!("127.0.0.1:{port}"));
    let log = refused(2, &["--metrics", &metrics, "--http", &http]);
    assert!(log.contains("node 2 would serve metrics"), "{log}");
    let class = "authorizer.class.name=com.example.Authorizer";
    assert!(refused(1, &["--override", class]).contains("cannot run"));
}

#[test]
fn advertised_addresses_change_at_run_time_and_do_not_affect_replication() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(2);
    let unused = free_ports(2);
    let twice = dev.call("POST", "/advertised", json!({"ports": [unused, unused]}));
    twice.expect_error(400, "invalid_request");
    dev.post("/advertised", json!({"ports": [unused, unused + 1]}));
    dev.post("/advertised", json!({"host": "localhost"}));
    let listed = dev.post("/reset", "{}");
    let expected = [unused, unused + 1].map(|port| format!("localhost:{port}"));
    assert_eq!(listed["bootstrap_servers"], expected.join(","));
    assert_eq!(listed["nodes"][1]["port"], dev.port(2));
    let printed = String::from_utf8(kcat(&dev.broker(2), &["-L"])).unwrap();
    assert!(expected.iter().all(|it| printed.contains(it)), "{printed}");
    let leader = create_topic(&dev, "t");
    dev.connect(leader).produce("t", -1, &[b"replicated"]);
}

#[test]
fn clients_can_be_made_to_log_in() {
    skip_unless_barnabas!();
    let options = [
        "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.client.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"secret\";",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ann",
    ];
    let dev = DevCluster::start_with(2, &options.map(|it| ["--override", it]).concat());
    assert!(dev.connect(2).try_call(12, &wire::metadata("t")).is_err());
    let login = "-X security.protocol=sasl_plaintext -X sasl.mechanism=PLAIN -X sasl.username=ann \
        -X sasl.password=secret -P -t t";
    let arguments: Vec<&str> = login.split(' ').collect();
    let rule = r#"{"match":{"api":"Produce"},"count":1,"disconnect":"before"}"#;
    dev.post("/faults", rule);
    protocol_tests::tools::kcat_with_input(&dev.broker(2), &arguments, b"x");
    assert_eq!(dev.get("/faults/1")["hits"], 1);
    let journal = dev.get("/requests").to_string();
    let has_login = journal.contains("Sasl") || journal.contains("secret");
    assert!(journal.contains("ApiVersions") && !has_login, "{journal}");
}

#[test]
fn heartbeats_are_frequent_unless_an_option_says_otherwise() {
    skip_unless_barnabas!();
    for (option, interval_ms) in [
        ("group.consumer.min.assignment.interval.ms=500", 200),
        ("group.consumer.heartbeat.interval.ms=6000", 6000),
        ("group.consumer.min.heartbeat.interval.ms=1000", 5000),
    ] {
        let dev = DevCluster::start_with(1, &["--override", option]);
        dev.create_topic_on("t", &[1]);
        dev.commit("g", "t", 0);
        let join = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![TopicName("t".into())]))
            .with_topic_partitions(Some(Vec::new()));
        assert_eq!(
            dev.connect(1).call(0, &join).heartbeat_interval_ms,
            interval_ms
        );
    }
}

#[test]
fn topics_of_flags_outlast_a_reset_and_empty_variables_set_nothing() {
    skip_unless_barnabas!();
    let mut command = DevCluster::command(2);
    command
        .args(["--topic=a", "--topic=b:3", "--topic=a"])
        .env("KAFKA_REQUEST_TIMEOUT_MS", "");
    let dev = DevCluster::start_command(&mut command);
    for _ in 0..2 {
        let all = dev
            .connect(1)
            .call(12, &wire::metadata("").with_topics(None));
        let mut counts = Vec::from_iter(all.topics.iter().map(|it| it.partitions.len()));
        counts.sort_unstable();
        assert_eq!(counts, [1, 3]);
        dev.post("/reset", "{}");
    }
}
