//! Nodes of the release in `BARNABAS_EARLIER_BIN` are replaced one by one under load.

use std::path::Path;

use protocol_tests::broker::binary;
use protocol_tests::checked_load::CheckedLoad;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::create_request;
use protocol_tests::{BrokerKind, skip};

#[test]
fn combined_nodes_are_upgraded_one_by_one_under_load() {
    upgrade_under_load(&[Roles::Both; 3]);
}

#[test]
fn separate_brokers_and_controllers_are_upgraded_one_by_one_under_load() {
    upgrade_under_load(&[Roles::Broker, Roles::Controller].repeat(3));
}

fn upgrade_under_load(roles: &[Roles]) {
    let Some(earlier) = std::env::var_os("BARNABAS_EARLIER_BIN") else {
        return skip("BARNABAS_EARLIER_BIN names no binary of an earlier release");
    };
    let nodes: Vec<_> = roles.iter().map(|it| (BrokerKind::Barnabas, *it)).collect();
    let mut cluster = Cluster::prepare(
        &nodes,
        &[("offsets.topic.num.partitions", "3"), SHORT_SESSION],
    );
    for id in cluster.ids() {
        cluster.node_mut(id).use_binary(Path::new(&earlier));
    }
    cluster.start_all();
    let load = CheckedLoad::start(&cluster);
    let mut topics = Vec::new();
    for upgraded in cluster.ids() {
        // The active controller restarts too, so that old and new voters elect each other.
        for step in 0..3 {
            load.wait_until_in_sync(&cluster);
            let id = match step {
                0 => upgraded,
                _ => cluster.active_controller(),
            };
            cluster.stop(id);
            let active = cluster.active_controller();
            println!("nodes up to {upgraded} are new; {id} is stopped, {active} is active");
            let topic = format!("created-{upgraded}-{step}");
            create_through_any_controller(&cluster, &topic);
            topics.push(topic);
            load.wait_for_acknowledgements();
            cluster.node_mut(upgraded).use_binary(&binary());
            cluster.restart(id);
        }
    }
    load.wait_for_progress();
    for topic in topics {
        cluster.wait_until_in_sync(&topic);
    }
    println!("errors of consumers: {:?}", load.finish(&cluster));
}

/// Repeats the request while the brokers look for the next active controller.
fn create_through_any_controller(cluster: &Cluster, topic: &str) {
    const TOPIC_ALREADY_EXISTS: i16 = 36;
    let request = create_request(topic, 1, &[]);
    cluster.wait_until("the topic is created", || {
        let response = cluster.try_call(cluster.running_brokers()[0], 7, &request);
        response.is_some_and(|it| matches!(it.topics[0].error_code, 0 | TOPIC_ALREADY_EXISTS))
    });
}
