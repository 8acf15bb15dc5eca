//! `metadata-quorum` removes and adds a voter. This test also runs with Apache Kafka's nodes.

use protocol_tests::BrokerKind;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::log_dirs::utf8;

#[test]
fn the_leader_is_removed_from_the_voters_and_added_again() {
    let nodes = [(BrokerKind::from_env(), Roles::Both); 2];
    let mut cluster = Cluster::prepare(&nodes, &[]);
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.start_all();
    let brokers = cluster.bootstrap();
    let controllers = cluster.controller_bootstrap();
    let run = |address: [&str; 2], line: &str| {
        let arguments: Vec<&str> = address.into_iter().chain(line.split(' ')).collect();
        run_built_in_tool("kafka-metadata-quorum", &arguments, b"")
    };
    let brokers = ["--bootstrap-server", &brokers];
    let controllers = ["--bootstrap-controller", &controllers];
    let id = cluster.active_controller();
    let directory = format!("directory{id:012}A");
    let wait_for_status = |status: &str| {
        cluster.wait_until(&format!("the node is a {status} without lag"), || {
            let table = run(brokers, "describe --replication").stdout;
            let row = table.lines().find(|row| row.contains(&directory));
            let cells: Vec<&str> = row.unwrap_or_default().split_whitespace().collect();
            matches!(cells[..], [_, _, _, "0", _, _, shown] if shown == status)
        });
    };

    let remove = format!("remove-controller -i {id} -d {directory}");
    run(brokers, &format!("{remove} --dry-run")).expect_success();
    assert_eq!(
        run(brokers, &remove).expect_success().stdout,
        format!("Removed  KRaft controller {id} with directory id {directory}\n")
    );
    wait_for_status("Observer");
    let again = run(controllers, &remove);
    assert_eq!(again.status, "1");
    assert!(again.stderr.contains("VoterNotFoundException"), "{again:?}");

    let options = cluster.node(id).write_properties();
    let add = format!("--command-config {} add-controller", utf8(&options));
    let endpoint = format!("CONTROLLER://{}", cluster.node(id).controller_address());
    run(controllers, &format!("{add} --dry-run")).expect_success();
    assert_eq!(
        run(controllers, &add).expect_success().stdout,
        format!("Added controller {id} with directory id {directory} and endpoints: {endpoint}\n")
    );
    wait_for_status("Follower");
    let again = run(brokers, &add);
    assert_eq!(again.status, "1");
    assert!(
        again.stderr.contains("DuplicateVoterException")
            && again.stderr.contains("run remove-controller first")
            && !again.stderr.contains("are unknown"),
        "{again:?}"
    );
}
