//! Clusters without load are set up, and go through every procedure.

use std::fs;

use protocol_tests::cluster::Roles;
use protocol_tests::machines::{Machines, OF_A_RUNNING_CLUSTER, PRODUCTION};
use protocol_tests::page::Page;
use protocol_tests::skip_unless_barnabas;

#[test]
fn a_production_cluster_is_set_up_and_gets_a_new_disk() {
    skip_unless_barnabas!();
    let mut machines = Machines::new(3);
    let checks = machines.found_cluster();
    let blocks = Page::read(PRODUCTION).all_blocks();
    assert_eq!(machines.used_blocks, blocks.into_iter().collect());
    let roles = ["Leader\n", "Follower\n"].map(|role| {
        let rows = checks[0].lines().map(|it| format!("{}\n", it.trim_end()));
        rows.filter(|row| row.ends_with(role)).count()
    });
    assert_eq!(roles, [1, 2], "{}", checks[0]);
    assert!(checks[3].lines().any(|it| it == "hello"), "{}", checks[3]);
    let topic = machines.ask("barnabas topics --bootstrap-server $BROKERS --describe");
    assert!(
        topic.contains("ReplicationFactor: 3\tConfigs: min.insync.replicas=2"),
        "{topic}"
    );

    // The node that has founded the cluster must not found another one.
    machines.replace_disk(1);
    machines.remove_controller(1);
    machines.add_controller(1);
    machines.assert_members(&[1, 2, 3], &[1, 2, 3]);
}

mod release {
    use super::*;

    #[test]
    fn one_cluster_goes_through_every_block_of_commands() {
        skip_unless_barnabas!();
        let mut machines = Machines::with_single_node(7);
        machines.cluster.create_topic("orders", 4, 1, &[]);
        machines.cluster.write("orders", &["first"]);
        machines.open_single_node();
        machines.grow_to_three();
        machines.assert_members(&[1, 2, 3], &[1, 2, 3]);

        machines.add_brokers(&[4]);
        machines.replace_disk(4);
        machines.replace_disk(2);
        machines.remove_controller(2);
        machines.add_controller(2);
        machines.assert_members(&[1, 2, 3], &[1, 2, 3, 4]);
        machines.remove_broker(4);

        for (from, to) in [(1, 5), (2, 6), (3, 7)] {
            machines.move_controller(from, to);
        }
        machines.assert_members(&[5, 6, 7], &[1, 2, 3]);
        let nodes = [5, 6, 7, 1, 2, 3];
        for id in nodes {
            machines.upgrade(id);
        }
        machines.cluster.write("orders", &["second"]);
        machines.cluster.equal_replicas("orders");

        let contents = machines.back_up(5);
        assert!(contents.contains(&machines.cluster_id), "{contents}");
        machines.cluster.create_topic("later", 1, 3, &[]);
        machines.cluster.write("orders", &["third"]);
        machines.cluster.equal_replicas("orders");
        for id in nodes.into_iter().rev() {
            machines.stop(id);
            let metadata = machines
                .cluster
                .node(id)
                .log_dir()
                .join("__cluster_metadata-0");
            fs::remove_dir_all(metadata).unwrap();
        }
        machines.restore(5);
        machines.cluster.start_nodes(&nodes);
        let values = machines.cluster.equal_replicas("orders").values();
        assert_eq!(values, ["first", "second", "third"]);
        let topics = machines.ask("barnabas topics --bootstrap-server $BROKERS --list");
        assert_eq!(topics, "orders");
        machines.assert_members(&[5, 6, 7], &[1, 2, 3]);
        // This writes the options without the list of voters.
        machines.restart_node(6, Roles::Controller);

        let mut unused = Page::read_all(&OF_A_RUNNING_CLUSTER).all_blocks();
        unused.retain(|block| !machines.used_blocks.contains(block));
        assert_eq!(unused, []);
    }
}
