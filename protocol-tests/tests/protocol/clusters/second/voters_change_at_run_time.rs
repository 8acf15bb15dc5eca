//! Voters are added, removed and moved while the cluster runs (KIP-853).

use std::fs;
use std::process::Command;
use std::thread;

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use protocol_tests::BrokerKind::{self, Barnabas};
use protocol_tests::broker::{binary, free_port};
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::http;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::run;
use protocol_tests::recording::{Key, assert_same_as_kafka, functions_in};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::stock::{StockTools, ToolCall, mask_after};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::transcript::Transcript;
use protocol_tests::voters::{addition, removal};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, str_bytes};
use uuid::Uuid;

const BOTH: (BrokerKind, Roles) = (Barnabas, Roles::Both);
const BROKER: (BrokerKind, Roles) = (Barnabas, Roles::Broker);
const CONTROLLER: (BrokerKind, Roles) = (Barnabas, Roles::Controller);

const REQUEST_TIMED_OUT: i16 = 7;
const INVALID_REQUEST: i16 = 42;

/// A cluster at kraft.version 1, in which the other controllers are observers.
fn prepare(nodes: &[(BrokerKind, Roles)], first_voters: &[i32]) -> Cluster {
    let mut cluster = Cluster::prepare(nodes, &[SHORT_SESSION]);
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.set_first_voters(first_voters);
    cluster
}

fn start(nodes: &[(BrokerKind, Roles)], first_voters: &[i32]) -> Cluster {
    let mut cluster = prepare(nodes, first_voters);
    cluster.start_all();
    cluster
}

fn connect_to_leader(cluster: &Cluster) -> Connection {
    Connection::open_to_port(cluster.node(cluster.active_controller()).controller_port())
}

#[test]
fn changes_of_voters_get_the_responses_of_kafka() {
    let source = include_str!("voters_change_at_run_time.rs");
    let key = Key::of_kafka().with_source(&functions_in(source, &["request_changes"]));
    assert_same_as_kafka("voter_changes", key, request_changes);
}

fn request_changes(kind: BrokerKind) -> Transcript {
    let cluster = start(&[(kind, Roles::Controller); 2], &[1]);
    let mut client = connect_to_leader(&cluster);
    let mut transcript = Transcript::default();
    let mut record = |step: &str, code: i16, message: String| {
        let message = mask_after(&message, "directoryId=");
        // Kafka lists several voters in no particular order, and prints how it has resolved a host.
        let message = message.split("[ReplicaKey").next().unwrap();
        let message = message.split("(Endpoints").next().unwrap();
        transcript.push(step, format!("{code} {message}"));
    };
    let other_listener = vec![
        Listener::default()
            .with_name(str_bytes("OTHER"))
            .with_host(str_bytes("localhost")),
    ];
    let other_cluster = Some(str_bytes("other"));
    let add = addition(&cluster, 2);
    let additions = [
        (
            "another cluster",
            add.clone().with_cluster_id(other_cluster.clone()),
        ),
        (
            "no directory",
            add.clone().with_voter_directory_id(Uuid::nil()),
        ),
        ("a negative id", add.clone().with_voter_id(-1)),
        (
            "another listener",
            add.clone().with_listeners(other_listener),
        ),
        ("a voter", addition(&cluster, 1)),
    ];
    for (step, request) in additions {
        let response = client.call(0, &request);
        record(
            step,
            response.error_code,
            format!("{:?}", response.error_message),
        );
    }
    let remove = removal(&cluster, 2);
    let removals = [
        (
            "another cluster",
            remove.clone().with_cluster_id(other_cluster),
        ),
        (
            "no directory",
            remove.clone().with_voter_directory_id(Uuid::nil()),
        ),
        ("an observer", remove.clone()),
        ("the last voter", removal(&cluster, 1)),
    ];
    for (step, request) in removals {
        let response = client.call(0, &request);
        record(
            step,
            response.error_code,
            format!("{:?}", response.error_message),
        );
    }
    let added = cluster.wait_for("the observer has caught up", || {
        Some(client.call(0, &add)).filter(|it| it.error_code != REQUEST_TIMED_OUT)
    });
    record(
        "an addition",
        added.error_code,
        format!("{:?}", added.error_message),
    );
    let mut follower = Connection::open_to_port(cluster.node(2).controller_port());
    let response = follower.call(0, &add);
    record(
        "a follower",
        response.error_code,
        format!("{:?}", response.error_message),
    );
    let response = client.call(0, &remove.clone().with_voter_directory_id(Uuid::max()));
    record(
        "another directory",
        response.error_code,
        format!("{:?}", response.error_message),
    );
    let response = client.call(0, &remove);
    record(
        "a removal",
        response.error_code,
        format!("{:?}", response.error_message),
    );
    transcript
}

#[test]
fn a_change_that_would_cost_the_majority_is_refused() {
    skip_unless_barnabas!();
    let mut cluster = start(&[CONTROLLER; 4], &[1, 2, 3]);
    cluster.wait_until_voters_have_the_log();
    let leader = cluster.active_controller();
    let [dead, other] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    cluster.kill(dead);
    let mut client = connect_to_leader(&cluster);
    for needed in [other, leader] {
        let response = client.call(0, &removal(&cluster, needed));
        let message = response.error_message.unwrap().to_string();
        assert_eq!(response.error_code, INVALID_REQUEST, "{message}");
        assert!(
            message.contains(&format!("controller {dead}: at ")),
            "{message}"
        );
    }
    let mut misdirected = addition(&cluster, 4);
    misdirected.listeners[0].port = cluster.node(other).controller_port();
    let response = client.call(0, &misdirected);
    let message = response.error_message.unwrap().to_string();
    assert!(
        message.contains("its address leads to controller"),
        "{message}"
    );
    assert_eq!(cluster.voter_ids(), [1, 2, 3]);

    cluster.remove_voter(dead);
    cluster.add_voter(4);
    // The removed voter learns of that when it returns, and causes no election.
    cluster.restart(dead);
    cluster.node(dead).wait_for_log("is no voter any more");
    assert_eq!(cluster.active_controller(), leader);
}

#[test]
fn a_second_change_waits_for_the_first() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[CONTROLLER; 3], &[1]);
    let timeout = "controller.quorum.request.timeout.ms";
    cluster.node_mut(1).set_option(timeout, "60000");
    cluster.start_all();
    cluster.active_controller();
    // The first addition waits for a frozen observer. The removal of an observer fails at once.
    cluster.freeze(2);
    let add = addition(&cluster, 2);
    let remove = removal(&cluster, 3);
    let mut first = connect_to_leader(&cluster);
    let mut second = connect_to_leader(&cluster);
    thread::scope(|scope| {
        let adding = scope.spawn(|| {
            let mut responses = std::iter::repeat_with(|| first.call(0, &add).error_code);
            responses.find(|code| *code != REQUEST_TIMED_OUT)
        });
        cluster.wait_until("the second change is refused", || {
            let message = second.call(0, &remove).error_message;
            message.is_some_and(|it| it.contains("previous voter change request"))
        });
        cluster.resume(2);
        assert_eq!(adding.join().unwrap(), Some(0));
    });
    assert_eq!(cluster.voter_ids(), [1, 2]);
}

#[test]
fn a_new_disk_is_an_observer_until_it_replaces_the_former_one() {
    skip_unless_barnabas!();
    let mut cluster = start(&[CONTROLLER; 3], &[1, 2, 3]);
    cluster.wait_until_voters_have_the_log();
    let former = removal(&cluster, 3);
    cluster.kill(3);
    fs::remove_dir_all(cluster.node(3).log_dir()).unwrap();
    cluster.set_first_voters(&[1, 2]);
    let address = format!("127.0.0.1:{}", free_port());
    cluster.node_mut(3).set_option("http.address", &address);
    let status = |path| http::get(&address, path).map_or(0, |it| it.status);
    cluster.restart(3);
    cluster.wait_until("the new disk is listed as an observer", || {
        let observers = cluster.quorum().observers;
        observers
            .iter()
            .any(|it| it.replica_id.0 == 3 && it.log_end_offset > 0)
    });
    // The new disk does not count for the former one.
    cluster.wait_until("the observer is ready", || status("/readyz") == 200);
    assert_eq!(status("/readyz?synced"), 503);
    let mut client = connect_to_leader(&cluster);
    let follower = 3 - cluster.active_controller();
    let response = client.call(0, &removal(&cluster, follower));
    let message = response.error_message.unwrap().to_string();
    assert!(
        message.contains("remove the voter and add it again"),
        "{message}"
    );
    assert_eq!(client.call(0, &former).error_code, 0);
    cluster.add_voter(3);
    cluster.wait_until("the voter is synced", || status("/readyz?synced") == 200);
    cluster.kill(cluster.active_controller());
    assert_eq!(cluster.voter_ids(), [1, 2, 3]);
}

#[test]
fn a_rebuild_makes_a_voter_of_a_new_disk() {
    skip_unless_barnabas!();
    let mut cluster = start(&[CONTROLLER; 3], &[1, 2, 3]);
    cluster.wait_until_voters_have_the_log();
    cluster.set_first_voters(&[1]);
    for id in [2, 3] {
        cluster.kill(id);
        fs::remove_dir_all(cluster.node(id).log_dir()).unwrap();
        if id == 2 {
            cluster.restart(2);
            cluster.node(2).wait_for_log("another node is the active");
        }
    }
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    cluster.set_first_voters(&[1, 2, 3]);
    cluster.set_discovery(Discovery::StaticVoters);
    let mut rebuild = Command::new(binary());
    rebuild.args(["quorum", "rebuild", "--execute", "--config"]);
    rebuild.arg(cluster.node(1).write_properties());
    run("the rebuild", &mut rebuild, b"", LIMIT).expect_success();
    cluster.start_all();
    cluster.wait_until_voters_have_the_log();
}

#[test]
fn the_first_voter_founds_no_second_cluster_after_the_loss_of_its_log() {
    skip_unless_barnabas!();
    let mut cluster = start(&[BOTH; 3], &[1]);
    cluster.create_topic("t", 1, 3, &[]);
    [2, 3].into_iter().for_each(|id| cluster.add_voter(id));
    cluster.kill(1);
    // The directory keeps its id, so the log still names it.
    fs::remove_dir_all(cluster.node(1).log_dir().join("__cluster_metadata-0")).unwrap();
    cluster.restart(1);
    cluster.wait_until_voters_have_the_log();
    cluster.kill(2);
    cluster.create_topic_on("u", &[&[1, 3]], &[]);
}

#[test]
fn a_voter_records_its_new_address() {
    skip_unless_barnabas!();
    let mut cluster = start(&[CONTROLLER, CONTROLLER, BROKER], &[1, 2]);
    // Neither voter can commit alone, and the broker's options keep the former addresses.
    let servers = cluster.controller_bootstrap();
    let broker = cluster.node_mut(3);
    broker.set_option("controller.quorum.bootstrap.servers", &servers);
    for id in [1, 2] {
        cluster.stop(id);
        let port = free_port();
        cluster.set_controller_port(id, port);
        cluster.restart(id);
        wait_for_recorded_address(&cluster, id);
        cluster.create_topic(&format!("t{id}"), 1, 1, &[]);
    }
    cluster.stop(3);
    cluster.restart(3);
    cluster.create_topic("u", 1, 1, &[]);
}

#[test]
fn voters_move_to_another_listener_in_three_restarts() {
    skip_unless_barnabas!();
    let mut cluster = start(&[CONTROLLER, CONTROLLER, BROKER], &[1, 2]);
    let addresses = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    for (step, names) in ["CONTROLLER,NEXT", "NEXT,CONTROLLER", "NEXT"]
        .into_iter()
        .enumerate()
    {
        for id in cluster.ids() {
            cluster.stop(id);
            let node = cluster.node_mut(id);
            node.set_option("controller.listener.names", names);
            if step > 0 {
                node.set_option("controller.quorum.bootstrap.servers", &addresses.join(","));
            }
            if let Some(address) = addresses.get(usize::try_from(id - 1).unwrap()) {
                let mut listeners = format!("NEXT://{address}");
                if step < 2 {
                    listeners += &format!(",CONTROLLER://{}", node.controller_address());
                }
                node.set_option("listeners", &listeners);
            }
            cluster.restart(id);
            if step == 0 && id < 3 {
                wait_for_recorded_address(&cluster, id);
            }
            cluster.create_topic(&format!("t{step}-{id}"), 1, 1, &[]);
        }
    }
}

fn wait_for_recorded_address(cluster: &Cluster, id: i32) {
    let line = format!("recorded the new address of a voter controller={id} ");
    cluster.wait_until("the address is recorded", || {
        let mut outputs = cluster
            .ids()
            .into_iter()
            .map(|it| cluster.node(it).output());
        outputs.any(|output| output.contains(&line))
    });
}

#[test]
fn a_broker_becomes_a_voter_and_a_voter_a_broker() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[BOTH, BROKER], &[1]);
    let snapshots = "metadata.log.max.record.bytes.between.snapshots";
    cluster.node_mut(1).set_option(snapshots, "1");
    cluster.start_nodes(&[1]);
    // A broker that begins with a snapshot numbers its batches in its own way.
    cluster.create_topic("first", 3, 1, &[]);
    cluster.start_all();
    cluster.create_topic_on("t", &[&[2, 1]], &[]);
    cluster.write("t", &["kept"]);
    for (new, former) in [(2, 1), (1, 2)] {
        cluster.stop(new);
        cluster.set_roles(new, Roles::Both);
        cluster.restart(new);
        let former_copy = "__cluster_metadata-0/copy-of-broker/__cluster_metadata-0";
        assert!(cluster.node(new).log_dir().join(former_copy).exists());
        cluster.add_voter(new);
        cluster.remove_voter(former);
        cluster.node(former).wait_for_log("is no voter any more");
        cluster.stop(former);
        cluster.set_roles(former, Roles::Broker);
        cluster.restart(former);
        assert_eq!(cluster.voter_ids(), [new]);
        cluster.wait_until_in_sync("t");
    }
    assert_eq!(cluster.equal_replicas("t").values(), ["kept"]);
}

#[test]
fn absurd_voters_are_refused() {
    skip_unless_barnabas!();
    let cluster = start(&[CONTROLLER], &[1]);
    let mut client = connect_to_leader(&cluster);
    let base = addition(&cluster, 1).with_voter_id(2);
    let long = base.listeners[0]
        .clone()
        .with_host(str_bytes(&"h".repeat(30_000)));
    for listeners in [
        vec![long],
        vec![base.listeners[0].clone(); 10_000],
        Vec::new(),
    ] {
        let request: AddRaftVoterRequest = base.clone().with_listeners(listeners);
        assert_eq!(client.call(0, &request).error_code, INVALID_REQUEST);
    }
    let request: RemoveRaftVoterRequest = removal(&cluster, 1).with_voter_id(-1);
    assert_ne!(client.call(0, &request).error_code, 0);
    assert_eq!(cluster.voter_ids(), [1]);
}

mod release {
    use super::*;

    #[test]
    fn the_stock_tool_replaces_every_voter() {
        skip_unless_barnabas!();
        let mut tools = StockTools::start();
        let mut cluster =
            Cluster::prepare(&[CONTROLLER, BOTH, CONTROLLER, BROKER], &[SHORT_SESSION]);
        cluster.set_discovery(Discovery::BootstrapServers);
        cluster.set_first_voters(&[1]);
        cluster.start_all();
        cluster.create_topic_on("t", &[&[2, 4]], &[]);
        cluster.write("t", &["before"]);
        let mut run = |cluster: &Cluster, tool: &str, arguments: &[&str]| {
            let output = tools.run(cluster.node(4), &ToolCall::new(tool, arguments, ""));
            output.stdout + &output.stderr
        };
        let broker = cluster.node(4).bootstrap();
        let controllers = cluster.controller_bootstrap();
        let quorum = "kafka-metadata-quorum";
        let config = |id| cluster.node(id).write_properties();
        let second = config(2);
        let third = config(3);
        let add =
            |via, address, config| [via, address, "--command-config", config, "add-controller"];
        let add_second = add("--bootstrap-server", &broker, utf8(&second));

        let refused = run(&cluster, quorum, &add_second);
        assert!(
            refused.contains("because the kraft.version feature is 0"),
            "{refused}"
        );
        let upgrade = [
            "--bootstrap-server",
            &broker,
            "upgrade",
            "--feature",
            "kraft.version=1",
        ];
        run(&cluster, "kafka-features", &upgrade);
        let added = run(&cluster, quorum, &add_second);
        assert!(added.contains("Added controller 2"), "{added}");
        let added = run(
            &cluster,
            quorum,
            &add("--bootstrap-controller", &controllers, utf8(&third)),
        );
        assert!(added.contains("Added controller 3"), "{added}");
        assert_eq!(cluster.voter_ids(), [1, 2, 3]);

        // Each of these is the leader, which must hand over first.
        for (via, address) in [
            ("--bootstrap-controller", &controllers),
            ("--bootstrap-server", &broker),
        ] {
            let leader = cluster.active_controller();
            let id = leader.to_string();
            let directory = cluster.directory_id(leader);
            let remove = [
                via,
                address,
                "remove-controller",
                "-i",
                &id,
                &format!("-d={directory}"),
            ];
            let removed = run(&cluster, quorum, &remove);
            assert!(removed.contains("Removed  KRaft controller"), "{removed}");
            assert!(!cluster.voter_ids().contains(&leader));
        }
        // The options of node 1 still name it as the only voter.
        cluster.node(1).wait_for_log("would form a second cluster");
        cluster.ids().into_iter().for_each(|id| cluster.kill(id));
        cluster.start_all();
        assert!(matches!(cluster.voter_ids()[..], [2 | 3]));
        cluster.create_topic("u", 1, 2, &[]);
        cluster.write("t", &["after"]);
        assert_eq!(cluster.equal_replicas("t").values(), ["before", "after"]);
    }
}
