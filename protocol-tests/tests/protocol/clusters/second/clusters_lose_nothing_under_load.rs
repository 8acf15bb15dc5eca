//! Nodes of a cluster are killed, restarted and cut off while three client libraries write and read.
//! `protocol_tests::checked_load` describes the load and what is checked afterwards.

use protocol_tests::checked_load::{CheckedLoad, TOPICS};
use protocol_tests::cluster::{Cluster, PartitionState, QUICK_FAILOVER, Roles};
use protocol_tests::network::Network;
use protocol_tests::wire::{Connection, produce};
use protocol_tests::{BrokerKind, SeededRandom};

/// `scripts/cluster-kills` sets a larger number of rounds.
#[test]
fn killed_nodes_lose_no_record() {
    let rounds = std::env::var("PROTOCOL_TESTS_KILLS").map_or(5, |count| count.parse().unwrap());
    let mut random = SeededRandom::with_printed_seed("killed_nodes_lose_no_record");
    let mut cluster = Cluster::start_combined(3, QUICK_FAILOVER);
    let load = CheckedLoad::start(&cluster);
    for round in 0..rounds {
        let any = cluster.ids()[random.number_below(3)];
        let (what, victims) = match round % 5 {
            0 => (
                "a leader",
                vec![cluster.leader(random.one_of(&TOPICS), any - 1)],
            ),
            1 => ("the active controller", vec![cluster.active_controller()]),
            2 => ("any node", vec![any]),
            3 => ("any two nodes", others(&cluster, &[any])),
            _ => ("all nodes", cluster.ids()),
        };
        println!("round {}: killing {what}: {victims:?}", round + 1);
        for id in &victims {
            cluster.kill(*id);
        }
        // Otherwise the node is back before its session has expired.
        if victims.len() == 1 && (round < 2 || random.number_below(2) == 0) {
            wait_until_replaced(&cluster, victims[0]);
            load.wait_for_acknowledgements();
        }
        cluster.start_nodes(&victims);
        load.wait_for_acknowledgements();
        // Two nodes may also be killed while a follower still catches up.
        if round % 5 != 2 {
            load.wait_until_in_sync(&cluster);
        }
    }
    println!("errors of consumers: {:?}", load.finish(&cluster));
}

#[test]
fn a_node_that_is_cut_off_is_replaced_and_returns() {
    let Some((cluster, mut network)) = start_in_network(&[Roles::Both; 3]) else {
        return;
    };
    let load = CheckedLoad::start(&cluster);
    let lost = cluster.active_controller();
    network.split(&[lost], &others(&cluster, &[lost]));
    network.hide_from_clients(lost);
    wait_until_replaced(&cluster, lost);
    load.wait_for_acknowledgements();
    network.heal();
    println!("errors of consumers: {:?}", load.finish(&cluster));
}

fn start_in_network(roles: &[Roles]) -> Option<(Cluster, Network)> {
    let nodes: Vec<_> = roles
        .iter()
        .map(|roles| (BrokerKind::from_env(), *roles))
        .collect();
    let mut cluster = Cluster::prepare(&nodes, QUICK_FAILOVER);
    let network = Network::create(&mut cluster)?;
    cluster.start_all();
    Some((cluster, network))
}

fn others(cluster: &Cluster, excluded: &[i32]) -> Vec<i32> {
    let mut ids = cluster.ids();
    ids.retain(|id| !excluded.contains(id));
    ids
}

/// Waits until other brokers lead all partitions of the load, and `lost` is in no ISR.
#[track_caller]
fn wait_until_replaced(cluster: &Cluster, lost: i32) {
    wait_for_all_partitions(cluster, others(cluster, &[lost])[0], |state| {
        state.leader > 0 && !state.isr.contains(&lost)
    });
}

/// Asks one broker only, since one that is cut off has old metadata.
#[track_caller]
fn wait_for_all_partitions(
    cluster: &Cluster,
    broker: i32,
    is_wanted: impl Fn(&PartitionState) -> bool,
) {
    for topic in TOPICS {
        cluster.wait_until(
            &format!("leaders and ISR of {topic} change at node {broker}"),
            || {
                let states = cluster.partitions_at(broker, topic);
                states.is_some_and(|states| states.iter().all(&is_wanted))
            },
        );
    }
}

mod release {
    use super::*;

    #[test]
    fn a_rolling_restart_causes_no_error_in_applications() {
        let mut cluster = Cluster::start_combined(3, &[]);
        let load = CheckedLoad::start(&cluster);
        for id in cluster.ids() {
            load.wait_until_in_sync(&cluster);
            cluster.stop(id);
            wait_until_replaced(&cluster, id);
            load.wait_for_progress();
            cluster.restart(id);
        }
        assert_eq!(load.finish(&cluster), Vec::<String>::new());
    }

    #[test]
    fn cuts_of_one_direction_lose_no_record() {
        let Some((cluster, mut network)) = start_in_network(&[Roles::Both; 3]) else {
            return;
        };
        let load = CheckedLoad::start(&cluster);

        // The active controller still serves the requests of the others, but cannot send its own.
        let blocked = cluster.active_controller();
        let rest = others(&cluster, &[blocked]);
        for id in &rest {
            network.block_port(blocked, cluster.node(*id).port());
            network.block_port(blocked, cluster.node(*id).controller_port());
        }
        wait_for_all_partitions(&cluster, rest[0], |state| {
            state.leader == blocked || !state.isr.contains(&blocked)
        });
        network.heal();
        load.wait_until_in_sync(&cluster);
        load.wait_for_acknowledgements();

        // The packets of a leader arrive at the other nodes, but it receives none of theirs.
        let leader = cluster.leader(TOPICS[0], 0);
        network.cut_one_way(&others(&cluster, &[leader]), &[leader]);
        wait_until_replaced(&cluster, leader);
        network.heal();
        println!("errors of consumers: {:?}", load.finish(&cluster));
    }

    /// Clients reach both halves, and the smaller one has the active controller and a leader.
    #[test]
    fn only_the_half_with_most_controllers_acknowledges_records() {
        let roles = [[Roles::Broker; 3], [Roles::Controller; 3]].concat();
        let Some((cluster, mut network)) = start_in_network(&roles) else {
            return;
        };
        let load = CheckedLoad::start(&cluster);
        cluster.create_topic_on("probe", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
        let old = cluster.leader("probe", 0);
        let minority = [old, cluster.active_controller()];
        let majority = others(&cluster, &minority);
        network.split(&minority, &majority);

        let is_acknowledged = |id, value: &[u8], timeout_ms| {
            let request = produce("probe", -1, &[value]).with_timeout_ms(timeout_ms);
            let response = Connection::open(cluster.node(id)).call(9, &request);
            response.responses[0].partition_responses[0].error_code == 0
        };
        // The request outlasts replica.lag.time.max.ms, after which the leader tries to shrink the ISR.
        assert!(!is_acknowledged(old, b"minority", 10_000));
        wait_until_replaced(&cluster, old);
        cluster.wait_until("the larger half acknowledges a record", || {
            majority[..2]
                .iter()
                .any(|id| is_acknowledged(*id, b"majority", 10_000))
        });
        network.heal();

        cluster.wait_until_in_sync("probe");
        let leader = cluster.node(cluster.leader("probe", 0));
        assert_eq!(Connection::open(leader).fetch("probe", 0)[0].1, "majority");
        println!("errors of consumers: {:?}", load.finish(&cluster));
    }
}
