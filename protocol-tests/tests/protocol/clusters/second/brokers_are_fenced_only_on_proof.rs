//! The sessions of brokers: faults of links and copies of disks end none, the exit of a process does,
//! and after a crash of all replicas the last leader returns.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::link::Link;
use protocol_tests::load::orders::{self, Library, Orders};
use protocol_tests::process::run;
use protocol_tests::replicas::PATIENT;
use protocol_tests::wait::pause;
use protocol_tests::wire::{api_versions, create_topics, frame};
use protocol_tests::{Broker, BrokerKind};

const LIMIT: Duration = Duration::from_secs(60);
const CONTROLLER: (BrokerKind, Roles) = (Barnabas, Roles::Controller);
const BROKER: (BrokerKind, Roles) = (Barnabas, Roles::Broker);
const BOTH: (BrokerKind, Roles) = (Barnabas, Roles::Both);
const DUPLICATE: &str = "DUPLICATE_BROKER_REGISTRATION";

#[test]
fn proxies_that_restart_fence_no_broker() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER, BROKER], PATIENT);
    cluster.use_links();
    let front = advertise_through_link(&mut cluster, 2);
    // Broker 3 is reached directly, and closes the controller's idle connection again and again.
    cluster
        .node_mut(3)
        .set_option("connections.max.idle.ms", "700");
    cluster.start_all();
    let links = [cluster.link(2, 1), cluster.link(3, 1), &front];
    for (topic, fault) in [("a", Link::cut as fn(&Link)), ("b", Link::reject)] {
        links.into_iter().for_each(fault);
        pause(Duration::from_secs(1));
        links.into_iter().for_each(Link::restore);
        cluster.create_topic(topic, 1, 1, &[]);
    }
    // A proxy whose process ends closes its connections in order, and then refuses new ones.
    links.into_iter().for_each(Link::close);
    pause(Duration::from_secs(1));
    assert_eq!(fencings(&cluster), 0);
}

#[test]
fn a_running_broker_does_not_close_a_watching_connection_silently() {
    const PROCESS_CHECK: i32 = 1000;
    let options = [("connections.max.idle.ms", "5000")];
    let cluster = Cluster::start(&[BOTH], &options);
    let check = api_versions().with_unknown_tagged_field(PROCESS_CHECK, vec![0].into());
    let invalid_frame = [0xff; 4];
    let is_closed_silently = |request, then: &[u8]| {
        let mut stream = TcpStream::connect(cluster.node(1).bootstrap()).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream.write_all(&frame(3, 1, request)).unwrap();
        let mut size = [0; 4];
        stream.read_exact(&mut size).unwrap();
        let mut response = vec![0; u32::from_be_bytes(size).try_into().unwrap()];
        stream.read_exact(&mut response).unwrap();
        stream.write_all(then).unwrap();
        stream.read(&mut [0]).unwrap() == 0
    };
    let plain = api_versions();
    thread::scope(|scope| {
        scope.spawn(|| assert!(is_closed_silently(&plain, &[])));
        scope.spawn(|| assert!(!is_closed_silently(&check, &[])));
        assert!(!is_closed_silently(&check, &invalid_frame));
    });
}

#[test]
fn a_second_process_does_not_evict_a_broker_whose_lock_file_was_removed() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER, BROKER], PATIENT);
    cluster.node_mut(3).set_option("node.id", "2");
    cluster.start_nodes(&[1, 2]);
    let dir = cluster.node(2).log_dir();
    cluster
        .node_mut(3)
        .set_option("log.dirs", dir.to_str().unwrap());
    // The two processes must not write the same files.
    cluster.freeze(2);
    fs::remove_file(dir.join(".lock")).unwrap();
    cluster.launch(&[3]);
    wait_for_refusal(cluster.node(3));
    cluster.kill(3);
    cluster.kill(2);
}

#[test]
fn a_late_heartbeat_fences_no_broker() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER], PATIENT);
    cluster.use_links();
    cluster.start_all();
    // The next heartbeat is sent within 2 s, and repeated on a new connection after another 2 s.
    cluster.link(2, 1).stall(Duration::from_secs(3));
    pause(Duration::from_secs(6));
    assert_eq!(fencings(&cluster), 0);
}

#[test]
fn the_broker_of_a_frozen_controller_keeps_its_session() {
    let mut cluster = Cluster::start(&[BOTH; 3], PATIENT);
    cluster.freeze(cluster.active_controller());
    cluster.active_controller();
    pause(Duration::from_millis(2500));
    assert_eq!(fencings(&cluster), 0);
}

#[test]
fn a_killed_controller_is_fenced_with_tls_and_proxies_before_the_controllers() {
    let mut cluster = Cluster::prepare(&[BOTH; 3], PATIENT);
    cluster.use_tls_between_nodes();
    cluster.log_requests();
    cluster.use_links();
    cluster.start_all();
    let mut replicas = cluster.ids();
    let active = cluster.active_controller();
    replicas.sort_by_key(|id| *id != active);
    cluster.create_topic_on("t", &[&replicas], &[]);
    cluster.write("t", &["a"]);
    cluster.wait_until_watched(active);
    cluster.kill(active);
    assert_ne!(cluster.leader("t", 0), active);
}

#[test]
fn a_restart_behind_a_proxy_is_proven_by_the_lock_of_the_directory() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER], PATIENT);
    let _front = advertise_through_link(&mut cluster, 2);
    cluster.start_all();
    cluster.kill(2);
    cluster.restart(2);
    assert!(!cluster.node(2).output().contains(DUPLICATE));
}

#[test]
fn without_exit_detection_a_killed_broker_keeps_its_session() {
    let options = [PATIENT, &[("broker.exit.detection.enable", "false")]].concat();
    let mut cluster = Cluster::start(&[CONTROLLER, BROKER], &options);
    cluster.create_topic("t", 1, 1, &[]);
    cluster.kill(2);
    cluster.launch(&[2]);
    wait_for_refusal(cluster.node(2));
    assert_eq!(fencings(&cluster), 0);
}

#[test]
fn a_copy_of_its_disk_does_not_evict_a_broker() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER, BROKER], PATIENT);
    let address = format!("PLAINTEXT://{}", cluster.node(2).bootstrap());
    cluster
        .node_mut(3)
        .set_option("advertised.listeners", &address);
    cluster.node_mut(3).set_option("node.id", "2");
    cluster.start_nodes(&[1, 2]);
    cluster.create_topic("t", 1, 1, &[]);
    cluster.freeze(2);
    let mut copy = Command::new("cp");
    copy.arg("-a")
        .args([2, 3].map(|id| cluster.node(id).log_dir()));
    run("cp", &mut copy, b"", LIMIT).expect_success();
    cluster.resume(2);

    cluster.launch(&[3]);
    wait_for_refusal(cluster.node(3));
    cluster.kill(3);
    cluster.write("t", &["a"]);
}

#[test]
fn of_two_brokers_that_start_together_with_one_id_the_second_waits() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER, BROKER], PATIENT);
    cluster.node_mut(3).set_option("node.id", "2");
    cluster.use_links();
    // Both registrations arrive before the first heartbeat of either.
    for link in cluster.links() {
        link.set_delay(Duration::from_millis(150));
    }
    cluster.start_nodes(&[1]);
    cluster.launch(&[2, 3]);
    let has = |id, text| cluster.node(id).output().contains(text);
    let first = cluster.wait_for("a broker starts", || {
        [2, 3]
            .into_iter()
            .find(|id| has(*id, "Kafka Server started"))
    });
    wait_for_refusal(cluster.node(5 - first));
    let registrations = cluster.node(1).output();
    assert!(
        !registrations.contains("a broker restarted"),
        "{registrations}"
    );
}

#[test]
fn after_a_crash_of_all_nodes_the_slowest_to_return_is_not_elected() {
    for has_lost_disk in [false, true] {
        let mut cluster = Cluster::start(&[BOTH; 3], QUICK_FAILOVER);
        cluster.create_topic_on("t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
        cluster.write("t", &["a"]);
        cluster.write("t", &["b"]);
        let leader = cluster.leader("t", 0);
        let slowest = if leader == 3 { 2 } else { 3 };
        cluster.ids().into_iter().for_each(|id| cluster.freeze(id));
        cluster.ids().into_iter().for_each(|id| cluster.kill(id));
        let dir = cluster.node(slowest).log_dir();
        if has_lost_disk {
            fs::remove_dir_all(dir).unwrap();
        } else {
            let segment = dir.join("t-0/00000000000000000000.log");
            let segment = OpenOptions::new().write(true).open(segment).unwrap();
            segment
                .set_len(segment.metadata().unwrap().len() / 2)
                .unwrap();
        }

        cluster.start_nodes(&[1, 5 - slowest]);
        cluster.restart(slowest);
        assert_eq!(cluster.equal_replicas("t").values(), ["a", "b"]);
    }
}

#[test]
fn a_broker_leaves_a_standby_that_the_address_of_the_controller_led_to() {
    // An election would end the connection as well.
    let options = [PATIENT, &[("controller.quorum.fetch.timeout.ms", "60000")]].concat();
    let mut cluster = Cluster::prepare(&[CONTROLLER, CONTROLLER, CONTROLLER, BROKER], &options);
    cluster.use_links();
    cluster.start_all();
    let active = cluster.active_controller();
    let link = cluster.link(4, active);
    let mut client = cluster.connect(4);
    link.redirect(&cluster.node(active % 3 + 1).controller_address());
    let accepted = link.accepted_connections();
    let creation = thread::spawn(move || client.call(7, &create_topics("t", 1)));
    cluster.wait_until("the broker connects to forward the request", || {
        link.accepted_connections() > accepted
    });
    link.redirect(&cluster.node(active).controller_address());
    assert_eq!(creation.join().unwrap().topics[0].error_code, 0);
}

#[test]
fn the_port_of_a_broker_is_taken_but_closed_until_it_is_ready() {
    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER], &[]);
    cluster.launch(&[2]);
    let is_waiting = |line: &str| line.contains("cannot fetch the metadata log");
    cluster
        .node(2)
        .process()
        .wait_for_line(0, is_waiting, LIMIT);
    let address = cluster.node(2).bootstrap();
    assert_eq!(
        TcpStream::connect(&address).unwrap_err().kind(),
        ErrorKind::ConnectionRefused
    );
    assert_eq!(
        TcpListener::bind(&address).unwrap_err().kind(),
        ErrorKind::AddrInUse
    );

    cluster.launch(&[1]);
    let request = MetadataRequest::default();
    let metadata = cluster.wait_for("the port opens", || cluster.try_call(2, 12, &request));
    assert_eq!(metadata.brokers.len(), 1);
}

/// Makes a broker advertise the address of a proxy, from its next start on.
fn advertise_through_link(cluster: &mut Cluster, id: i32) -> Link {
    let link = Link::to(&cluster.node(id).bootstrap());
    let address = format!("PLAINTEXT://{}", link.address());
    cluster
        .node_mut(id)
        .set_option("advertised.listeners", &address);
    link
}

/// How often the controllers have fenced a broker without its request.
fn fencings(cluster: &Cluster) -> usize {
    let controllers = cluster.controllers().into_iter();
    let lines = controllers.flat_map(|id| cluster.node(id).process().lines());
    lines
        .filter(|line| line.contains("fencing a broker"))
        .count()
}

#[track_caller]
fn wait_for_refusal(node: &Broker) {
    let is_decided = |line: &str| line.contains(DUPLICATE) || line.contains("Server started");
    let line = node.process().wait_for_line(0, is_decided, LIMIT);
    assert!(line.contains(DUPLICATE), "{line}");
}

mod release_alone {
    use super::*;

    /// The request of the client sometimes overtakes the follower, so not every pause is short.
    #[test]
    fn librdkafka_gets_the_new_leaders_with_its_first_request_after_a_kill() {
        let pauses = (0..12).map(|_| {
            let mut cluster = Cluster::start(&[BOTH; 3], PATIENT);
            cluster.create_topic(orders::TOPIC, 12, 3, &[]);
            let mut producer = Orders::start(Library::Librdkafka, &cluster.bootstrap(), 0, &[]);
            producer.run(200, Duration::from_secs(1));
            let delays = producer.run_beside(200, Duration::from_secs(1), || {
                pause(Duration::from_millis(300));
                cluster.kill(2);
            });
            println!("{delays:?}");
            delays.longest_acknowledgement_ms
        });
        assert_eq!(pauses.filter(|millis| *millis < 200.0).take(3).count(), 3);
    }
}
