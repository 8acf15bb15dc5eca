//! The HTTP server of a node, and each reason why a single node is not ready.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;

use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use nix::sys::signal::Signal;
use protocol_tests::broker::free_port;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::health::{HttpServer, assert_fails_with, health_of};
use protocol_tests::log_dirs::{SmallFileSystem, other_dir, prepare_with_two_log_dirs};
use protocol_tests::slow_disk::{HeldCalls, HeldFile, HeldSyncs};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, create_topics};
use protocol_tests::{Broker, BrokerKind, SeededRandom, skip_unless_barnabas};

const PROBE: &[u8] = b"GET /healthz HTTP/1.1\r\n\r\n";

fn start(mut broker: Broker) -> (Broker, HttpServer) {
    let http = HttpServer::enable(&mut broker);
    broker.restart();
    (broker, http)
}

fn first_segment(broker: &Broker, partition: &str) -> PathBuf {
    let directory = broker.log_dir().join(partition);
    directory.join("00000000000000000000.log")
}

fn connect(http: &HttpServer, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(&http.address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    // The server may respond and close the connection before it has read all bytes.
    let _ = stream.write_all(bytes);
    stream
}

/// Returns all that the server sends until it closes the connection.
#[track_caller]
fn read_to_end(mut stream: TcpStream) -> String {
    let mut response = Vec::new();
    if let Err(error) = stream.read_to_end(&mut response) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
    String::from_utf8_lossy(&response).into_owned()
}

#[test]
fn responses_are_plain_text_and_wrong_requests_are_explained() {
    skip_unless_barnabas!();
    let (_broker, http) = start(Broker::prepare(&[]));
    assert_eq!(http.get("/healthz"), "200 live\n");
    assert_eq!(http.get("/readyz?verbose"), "200 ready\n");
    for (option, path, status, text) in [
        ("--head", "/healthz", 200, "content-length: 5\r\n"),
        ("--head", "/can-stop", 503, "no-store"),
        ("--head", "/metrics", 200, "version=0.0.4"),
        ("--http1.0", "/readyz", 200, "\nready\n"),
        (
            "--get",
            "/health",
            404,
            "/healthz, /readyz, /can-stop and /can-shrink\n",
        ),
        ("-XPOST", "/can-stop", 405, "allow: GET,HEAD\r\n"),
        ("--get", "/can-stop?force", 400, "?accept-unavoidable\n"),
    ] {
        let response = http.curl(&["--include", option], path);
        let status = format!(" {status} ");
        for part in [&status, text, "content-type: text/plain", ": nosniff\r\n"] {
            assert!(response.contains(part), "{path}: {part}: {response}");
        }
    }
}

#[test]
fn swapped_ports_are_explained() {
    skip_unless_barnabas!();
    let (broker, http) = start(Broker::prepare(&[]));
    let address = broker.bootstrap();
    let output = HttpServer { address }.health(&[]);
    assert_fails_with(&output, "may belong to a listener of Kafka");
    broker.wait_for_log("the client uses HTTP");

    let output = run_built_in_tool("top", &["--bootstrap-server", &http.address], b"");
    let error = output.stderr;
    assert!(error.contains("belongs to an HTTP server"), "{error}");
}

#[test]
fn a_long_wait_says_why_once() {
    skip_unless_barnabas!();
    let (_broker, http) = start(Broker::prepare(&[]));
    let output = http.health(&["can-stop", "--wait=8"]);
    assert_fails_with(&output, "waiting: cannot stop\nunavoidable: ");
    assert_eq!(output.stderr.matches("waiting: ").count(), 1);
}

#[test]
fn the_address_comes_from_a_variable_or_an_argument_and_may_be_a_name() {
    skip_unless_barnabas!();
    let address = format!("localhost:{}", free_port());
    let mut broker = Broker::prepare(&[]);
    broker.set_env("KAFKA_HTTP_ADDRESS", &address);
    broker.restart();
    HttpServer { address }.health(&[]).expect_success();
    broker.stop();

    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let host = if has_ipv6 { "[::1]" } else { "localhost" };
    let address = format!("{host}:{}", free_port());
    broker.add_argument(&format!("--metrics={address}"));
    broker.restart();
    let http = HttpServer { address };
    assert_eq!(http.get("/healthz"), "200 live\n");
    http.health(&["live"]).expect_success();

    for (address, error) in [
        ("9404", "http.address: write it as host:port"),
        ("localhost:70000", "the port must be from 0 to 65535"),
        (&http.address, "the HTTP server cannot listen on"),
    ] {
        let mut wrong = Broker::prepare(&[("http.address", address)]);
        wrong.launch();
        let (exit, output) = wrong.wait_for_exit();
        assert!(exit.code() == Some(1) && output.contains(error), "{output}");
        assert!(!wrong.log_dir().exists());
    }
}

#[test]
fn hostile_and_slow_clients_do_not_keep_a_probe_waiting() {
    skip_unless_barnabas!();
    let (broker, http) = start(Broker::prepare(&[]));
    let exchange = |bytes: &[u8]| {
        let stream = connect(&http, bytes);
        let _ = stream.shutdown(Shutdown::Write);
        read_to_end(stream)
    };
    let long = format!("GET /healthz HTTP/1.1\r\nA: {}", "a".repeat(9000));
    assert!(!exchange(format!("{long}\r\n\r\n").as_bytes()).contains("live"));
    let endless = b"GET /healthz HTTP/1.1\r\nContent-Length: 99999999999999\r\n\r\n";
    assert!(exchange(endless).ends_with("live\n"));
    let mut random = SeededRandom::with_printed_seed("hostile_and_slow_clients");
    for _ in 0..300 {
        let mut bytes =
            b"GET /can-stop?a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na".to_vec();
        let at = random.number_below(bytes.len());
        bytes[at] = random.number_below(256).try_into().unwrap();
        exchange(&bytes);
    }

    // A new connection replaces the oldest, long before the deadline of that.
    let mut silent: Vec<_> = (0..200).map(|_| connect(&http, b"")).collect();
    let slow = [&b""[..], b"GET /heal"].map(|bytes| connect(&http, bytes));
    assert!(read_to_end(connect(&http, PROBE)).ends_with("\r\n\r\nlive\n"));
    assert_eq!(read_to_end(silent.swap_remove(0)), "");
    assert!(!broker.output().contains("the client is too slow"));
    assert_eq!(slow.map(read_to_end), ["", ""]);
    broker.wait_for_log("the client is too slow");
    assert!(!broker.output().contains("panicked"));
}

#[test]
fn a_node_is_live_but_not_ready_in_each_step_of_its_start_and_stop() {
    skip_unless_barnabas!();
    let (mut broker, http) = start(Broker::prepare(&[]));
    let mut client = Connection::open(&broker);
    client.create_topic("slow", 1);
    client.produce("slow", -1, &[b"one"]);
    broker.stop();
    assert_fails_with(&http.health(&["live"]), "no answer");

    let steps = [
        (
            "meta.properties",
            "starting: the node opens its data directories",
        ),
        (
            "__cluster_metadata-0/partition.metadata",
            "starting: the node reads its metadata log",
        ),
        (
            "slow-0/leader-epoch-checkpoint",
            "recovering: 0 of 1 logs are open",
        ),
    ];
    let held = steps.map(|(file, reason)| (HeldFile::hold(broker.log_dir().join(file)), reason));
    broker.launch();
    for (file, reason) in held {
        http.wait_for("/readyz", &format!("503 not ready\n{reason}"));
        assert_eq!(http.get("/healthz"), "200 live\n");
        assert!(http.get("/metrics").starts_with("200 "));
        assert_fails_with(&health_of(&broker, &[]), reason);
        health_of(&broker, &["live"]).expect_success();
        file.release();
    }
    health_of(&broker, &["--wait=60"]).expect_success();

    Connection::open(&broker).produce("slow", -1, &[b"two"]);
    let held = HeldSyncs::start(&broker, &[first_segment(&broker, "slow-0")]);
    broker.process().signal(Signal::SIGTERM);
    broker.wait_until("the port for clients closes", || {
        TcpStream::connect(broker.bootstrap()).is_err()
    });
    assert!(http.get("/readyz").starts_with("503 not ready\nstopping: "));
    assert!(
        http.get("/can-stop")
            .starts_with("503 cannot stop\nstopping: ")
    );
    assert_eq!(http.get("/healthz"), "200 live\n");
    held.release();
    assert!(broker.wait_for_exit().0.success());
}

#[test]
fn a_full_or_failed_log_directory_is_named() {
    skip_unless_barnabas!();
    let broker = prepare_with_two_log_dirs(&[]);
    let dir = other_dir(&broker);
    let reason = |state| format!("disk: the log directory {} {state}", dir.display());
    let Some(disk) = SmallFileSystem::mount(&dir, "4m") else {
        return;
    };
    let (mut broker, http) = start(broker);
    disk.fill();
    assert_fails_with(&http.health(&[]), &reason("is full"));
    disk.free();
    assert_eq!(http.get("/readyz"), "200 ready\n");

    let held = HeldCalls::start(&broker, "statfs,fstatfs", &[]);
    assert!(http.get("/readyz").contains("does not respond"));
    held.release();
    http.wait_for("/readyz", "200 ready\n");

    broker.stop();
    drop(disk);
    std::fs::remove_dir(&dir).unwrap();
    std::fs::write(&dir, "no directory").unwrap();
    broker.restart();
    assert_fails_with(&http.health(&[]), &reason("has failed"));
}

/// Starts the broker 1 and the controller 2. The broker applies no metadata after a new topic.
fn start_stalled_broker(options: &[(&str, &str)]) -> (Cluster, HttpServer, HeldCalls) {
    let nodes = [Roles::Broker, Roles::Controller].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, options);
    let http = HttpServer::enable(cluster.node_mut(1));
    cluster.start_all();
    let held = HeldCalls::start(cluster.node(1), "mkdir,mkdirat", &[]);
    let mut controller = Connection::open_to_port(cluster.node(2).controller_port());
    cluster.wait_until("the topic is created", || {
        controller.call(7, &create_topics("new", 1)).topics[0].error_code == 0
    });
    (cluster, http, held)
}

#[test]
fn a_broker_with_old_metadata_or_without_a_registration_is_not_ready() {
    skip_unless_barnabas!();
    let (cluster, http, held) = start_stalled_broker(&[("replica.lag.time.max.ms", "1000")]);
    http.wait_for("/readyz", "metadata: the node has not applied changes");
    held.release();
    http.wait_for("/readyz", "200 ready\n");
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(1));
    Connection::open_to_port(cluster.node(2).controller_port()).call(0, &request);
    http.wait_for("/readyz", "not registered: the broker was unregistered");
}

#[test]
fn a_fenced_broker_is_not_ready() {
    skip_unless_barnabas!();
    // The broker sends a heartbeat only when it has applied its fencing.
    let (_cluster, http, held) = start_stalled_broker(&[
        ("broker.heartbeat.interval.ms", "600000"),
        ("broker.session.timeout.ms", "2000"),
    ]);
    http.wait_for("/readyz", "503 not ready\nfenced: the controller has");
    held.release();
    http.wait_for("/readyz", "200 ready\n");
}

#[test]
fn a_single_node_can_stop_only_if_its_losses_are_accepted() {
    skip_unless_barnabas!();
    let (broker, http) = start(Broker::prepare(&[]));
    Connection::open(&broker).create_topic("t", 7);
    let losses = "unavoidable: the quorum would lose its majority, which is 1 of 1\n\
        unavoidable: 7 partitions (t-0, t-1, t-2, t-3, t-4, ...) would be offline, for lack of \
        another replica\n";
    let refused = http.get("/can-stop");
    let expected = format!("503 cannot stop\n{losses}hint: ");
    assert!(refused.starts_with(&expected), "{refused}");
    let accepted = health_of(&broker, &["can-stop", "--accept-unavoidable"]).expect_success();
    assert_eq!(accepted.stderr, format!("can stop\n{losses}"));
}

#[test]
fn the_command_checks_advertised_addresses_and_names_what_it_cannot_ask() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    health_of(&broker, &["--advertised"]).expect_success();
    assert_fails_with(&health_of(&broker, &["can-stop"]), "http.address");
    let address = broker.bootstrap();
    assert_fails_with(&HttpServer { address }.health(&[]), "no answer");
    broker.stop();

    let wrong = format!("PLAINTEXT://127.0.0.1:{}", free_port());
    broker.set_option("advertised.listeners", &wrong);
    broker.restart();
    let reason = format!("advertised: {wrong} cannot be reached");
    assert_fails_with(&health_of(&broker, &["--advertised"]), &reason);
}
