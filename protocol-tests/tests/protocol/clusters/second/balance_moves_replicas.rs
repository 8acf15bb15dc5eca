//! `barnabas balance` against running clusters, which may be Apache Kafka's.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    DescribeConfigsRequest, ListPartitionReassignmentsRequest, MetadataRequest,
};
use nix::sys::signal::Signal;
use protocol_tests::BrokerKind;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::checked_load::CheckedLoad;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::run_tool;
use protocol_tests::topics::{BROKER, TOPIC, alter_option, delete_topic, set_option};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::wire::{Connection, str_bytes};

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];

/// The flags with which the copy of a topic from [`fill`] takes minutes.
const SLOWLY: &str = "--execute --batch 1 --throttle 10kB";

fn prepare(roles: &[Roles], options: &[(&str, &str)]) -> Cluster {
    let nodes: Vec<_> = roles
        .iter()
        .map(|it| (BrokerKind::from_env(), *it))
        .collect();
    Cluster::prepare(&nodes, options)
}

fn start_at(bootstrap: &str, flags: &str) -> RunningProgram {
    let mut command = Command::new(binary());
    command
        .args(["balance", "--bootstrap-server", bootstrap])
        .args(flags.split_whitespace());
    RunningProgram::start("barnabas balance", without_kafka_variables(&mut command))
}

fn start(cluster: &Cluster, flags: &str) -> RunningProgram {
    start_at(&cluster.any_broker().bootstrap(), flags)
}

/// Waits for the end of the command, and checks its exit code and a part of its output.
#[track_caller]
fn expect_end(balance: &RunningProgram, code: i32, text: &str) -> String {
    let exit = balance.wait_for_exit(LIMIT);
    let output = balance.output();
    assert!(
        exit.code() == Some(code) && output.contains(text),
        "{exit}, {text:?}:\n{output}"
    );
    output
}

#[track_caller]
fn run(cluster: &Cluster, flags: &str, code: i32, text: &str) -> String {
    expect_end(&start(cluster, flags), code, text)
}

/// The numbers of replicas and of leaders of each broker that has some.
fn shares(cluster: &Cluster) -> BTreeMap<i32, (usize, usize)> {
    let request = MetadataRequest::default().with_topics(None);
    let topics = Connection::open(cluster.any_broker())
        .call(12, &request)
        .topics;
    let mut shares: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for partition in topics.iter().flat_map(|it| &it.partitions) {
        for id in &partition.replica_nodes {
            let (replicas, leaders) = shares.entry(id.0).or_default();
            *replicas += 1;
            *leaders += usize::from(*id == partition.leader_id);
        }
    }
    shares
}

#[track_caller]
fn wait_until_even(cluster: &Cluster, ids: &[i32]) {
    cluster.wait_until(&format!("replicas and leaders are even on {ids:?}"), || {
        let shares = shares(cluster);
        let is_even =
            |a: &(usize, usize)| shares.values().all(|b| a.0 <= b.0 + 1 && a.1 <= b.1 + 1);
        shares.keys().eq(ids) && shares.values().all(is_even)
    });
}

/// The throttle options that are set on the topics and on the running brokers.
fn throttles(cluster: &Cluster) -> Vec<String> {
    let request = MetadataRequest::default().with_topics(None);
    let topics = Connection::open(cluster.any_broker())
        .call(12, &request)
        .topics;
    let topics = topics.into_iter().filter_map(|it| it.name);
    let brokers = cluster.running_brokers();
    let resources = topics.map(|name| (brokers[0], TOPIC, name.to_string()));
    let mut found = Vec::new();
    for (id, kind, name) in resources.chain(brokers.iter().map(|id| (*id, BROKER, id.to_string())))
    {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(&name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        for option in &cluster.connect(id).call(4, &request).results[0].configs {
            if option.name.contains(".throttled.") && option.config_source <= 2 {
                let value = option.value.as_deref().unwrap_or_default();
                found.push(format!(
                    "{name} {}={value}",
                    option.name.replace("replication.throttled.", "")
                ));
            }
        }
    }
    found.sort();
    found
}

#[track_caller]
fn wait_for_throttles(cluster: &Cluster, expected: &[&str]) {
    let mut found = Vec::new();
    poll(LIMIT, || {
        found = throttles(cluster);
        (found == expected).then_some(())
    });
    assert_eq!(found, expected);
}

/// The topics of the running reassignments, if a controller responds.
fn moving(cluster: &Cluster) -> Option<Vec<String>> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let listed = cluster.try_call(cluster.running_brokers()[0], 0, &request)?;
    let topics = listed.topics.iter().map(|it| it.name.to_string());
    (listed.error_code == 0).then(|| topics.collect())
}

#[track_caller]
fn wait_until_moving(cluster: &Cluster, topics: &[&str]) {
    cluster.wait_until(&format!("only {topics:?} is moving"), || {
        moving(cluster).is_some_and(|it| it == topics)
    });
}

/// Creates a topic with one partition of 8 MB.
fn fill(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    cluster.create_topic_on(topic, &[replicas], &[]);
    for number in 0..16 {
        cluster.write(topic, &[&format!("{number:02}").repeat(250_000)]);
    }
}

#[track_caller]
fn assert_whole(cluster: &Cluster, topic: &str) {
    assert_eq!(cluster.equal_replicas(topic).log_end_offset, 16);
}

/// Waits until each running broker lists exactly the running ones.
#[track_caller]
fn wait_for_brokers(cluster: &Cluster) {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let running = cluster.running_brokers();
    cluster.wait_until("the running brokers are listed", || {
        let lists = |id: &i32| {
            cluster
                .try_call(*id, 12, &request)
                .map(|it| it.brokers.len())
        };
        running.iter().all(|id| lists(id) == Some(running.len()))
    });
}

#[test]
fn the_internal_topics_of_one_broker_get_three_replicas_and_outlast_it() {
    let options = [
        ("offsets.topic.num.partitions", "3"),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
    ];
    let mut cluster = Cluster::prepare_three_brokers(&[QUICK_FAILOVER, &options].concat());
    cluster.start_nodes(&[1, 4]);
    wait_for_brokers(&cluster);
    cluster.create_topic("orders", 3, 1, &[]);
    cluster.write("orders", &["a", "b"]);
    cluster.commit("billing", "orders", 2);
    TransactionalProducer::init(&mut cluster.connect(1), "payments", TransactionVersion::V2);
    cluster.start_all();

    run(
        &cluster,
        "--replication-factor 3 --execute",
        0,
        "it copies 18 replicas",
    );
    cluster.wait_until("each broker has all partitions", || {
        shares(&cluster).into_values().eq([(9, 3); 3])
    });
    for topic in ["orders", "__consumer_offsets", "__transaction_state"] {
        cluster.equal_replicas(topic);
    }
    run(&cluster, "", 0, "The plan is empty");

    cluster.kill(1);
    wait_for_brokers(&cluster);
    run(&cluster, "", 1, "broker 1 is down");
    run(
        &cluster,
        "--drain 1",
        1,
        "needs 3 replicas, but the cluster has 2 live brokers",
    );
    run(
        &cluster,
        "--drain 1 --replication-factor 2 --execute",
        0,
        "No replica is left",
    );
    assert_eq!(cluster.equal_replicas("orders").values(), ["a", "b"]);
    assert_eq!(cluster.committed("billing", "orders"), 2);
    wait_for_throttles(&cluster, &[]);
}

#[test]
fn an_interrupted_run_goes_on_and_leaves_other_throttles_alone() {
    let mut cluster = prepare(
        &[Roles::Both, Roles::Broker],
        &[("broker.session.timeout.ms", "60000")],
    );
    cluster.start_all();
    fill(&cluster, "a", &[1]);
    fill(&cluster, "b", &[1]);
    set_option(
        &mut cluster.connect(1),
        "a",
        "leader.replication.throttled.replicas",
        "0:1",
    );
    assert_eq!(
        alter_option(
            &mut cluster.connect(2),
            (BROKER, "2"),
            RATES[0],
            Some("777")
        ),
        0
    );
    let foreign = ["2 leader.rate=777", "a leader.replicas=0:1"];
    wait_for_throttles(&cluster, &foreign);
    let slowly = format!("--drain 1 {SLOWLY}");

    let first = start(&cluster, &slowly);
    wait_until_moving(&cluster, &["a"]);
    first.signal(Signal::SIGINT);
    expect_end(
        &first,
        130,
        "Broker 2 keeps its own leader.replication.throttled.rate of 777 B/s",
    );
    let set = [
        "1 follower.rate=010000",
        "1 leader.rate=010000",
        "2 follower.rate=010000",
        "2 leader.rate=777",
        "a follower.replicas=00:2",
        "a leader.replicas=0:1,00:1",
    ];
    wait_for_throttles(&cluster, &set);
    run(&cluster, "--cancel --execute", 0, "Cancelled 1 move.");
    cluster.wait_for_partitions("a", |it| it[0].replicas == [1]);
    wait_for_throttles(&cluster, &foreign);

    let second = start(&cluster, &slowly);
    wait_until_moving(&cluster, &["a"]);
    second.signal(Signal::SIGKILL);
    second.wait_for_exit(LIMIT);
    run(&cluster, "--drain 1 --execute", 0, "running");
    for topic in ["a", "b"] {
        cluster.wait_for_partitions(topic, |it| it[0].replicas == [2]);
        assert_whole(&cluster, topic);
    }
    wait_for_throttles(&cluster, &foreign);
}

#[test]
fn a_move_under_wildcard_lists_keeps_its_rates_while_it_runs() {
    let mut cluster = prepare(
        &[Roles::Both, Roles::Broker],
        &[("broker.session.timeout.ms", "60000")],
    );
    cluster.start_all();
    fill(&cluster, "a", &[1]);
    for side in ["leader", "follower"] {
        let name = format!("{side}.replication.throttled.replicas");
        set_option(&mut cluster.connect(1), "a", &name, "*");
    }
    let lists = ["a follower.replicas=*", "a leader.replicas=*"];
    wait_for_throttles(&cluster, &lists);

    let balance = start(&cluster, &format!("--drain 1 {SLOWLY}"));
    wait_until_moving(&cluster, &["a"]);
    balance.signal(Signal::SIGINT);
    expect_end(&balance, 130, "Interrupted.");
    run(&cluster, "--cancel --execute", 0, "keep their throttles");

    run(&cluster, "--drain 1 --execute", 0, "No replica is left");
    wait_for_throttles(&cluster, &lists);
}

#[test]
fn a_move_that_cannot_end_is_reported_and_goes_elsewhere() {
    let mut cluster = Cluster::start_three_brokers(QUICK_FAILOVER);
    fill(&cluster, "a", &[1]);
    let balance = start(&cluster, &format!("--drain 1 {SLOWLY}"));
    wait_until_moving(&cluster, &["a"]);
    cluster.kill(2);
    let waits = "a-0 waits for broker 2, which is down";
    balance.wait_for_line(0, |line| line == format!("warning: {waits}"), LIMIT);
    balance.signal(Signal::SIGTERM);
    expect_end(&balance, 143, "Interrupted.");

    // A throttle below the inflow.
    let balance = start(&cluster, &format!("--drain 1 {SLOWLY} --timeout 12s"));
    cluster.wait_for_partitions("a", |it| it[0].replicas[0] == 3);
    let mut written = 16;
    cluster.wait_until("the command gives up", || {
        cluster.write("a", &[&"x".repeat(20_000)]);
        written += 1;
        balance.exit().is_some()
    });
    expect_end(&balance, 1, "faster than it is copied; raise --throttle");

    cluster.start_all();
    run(&cluster, "--drain 1 --execute", 0, "No replica is left");
    cluster.wait_for_partitions("a", |it| it[0].replicas == [3]);
    assert!(cluster.equal_replicas("a").log_end_offset >= written);
    wait_for_throttles(&cluster, &[]);
}

#[test]
fn a_drain_outlasts_its_broker_the_controller_and_changing_topics() {
    let mut cluster = Cluster::start_three_brokers(QUICK_FAILOVER);
    for topic in ["a", "b"] {
        fill(&cluster, topic, &[1, 2]);
    }
    let balance = start_at(&cluster.node(1).bootstrap(), &format!("--drain 1 {SLOWLY}"));
    wait_until_moving(&cluster, &["a"]);
    cluster.create_topic_on("new", &[&[1, 2]], &[]);
    cluster.write("new", &["n"]);
    delete_topic(&mut cluster.connect(2), "a");
    wait_until_moving(&cluster, &["b"]);

    cluster.kill(4);
    cluster.kill(1);
    cluster.restart(4);
    wait_for_brokers(&cluster);
    for (id, name) in [2, 3]
        .into_iter()
        .flat_map(|id| RATES.map(|name| (id, name)))
    {
        cluster.wait_until("the rate is raised", || {
            alter_option(
                &mut cluster.connect(id),
                (BROKER, &id.to_string()),
                name,
                Some("0100000000"),
            ) == 0
        });
    }
    let output = expect_end(&balance, 0, "No replica is left");
    assert!(
        output.contains("Broker 1 is down and keeps a rate"),
        "{output}"
    );
    wait_until_even(&cluster, &[2, 3]);
    assert_whole(&cluster, "b");
    assert_eq!(cluster.equal_replicas("new").values(), ["n"]);
    wait_for_throttles(&cluster, &[]);
}

mod release {
    use super::*;

    #[test]
    fn clients_see_no_error_while_brokers_are_added_and_drained() {
        let roles = [
            Roles::Both,
            Roles::Both,
            Roles::Both,
            Roles::Broker,
            Roles::Broker,
        ];
        let mut cluster = prepare(
            &roles,
            &[
                ("offsets.topic.num.partitions", "3"),
                ("group.initial.rebalance.delay.ms", "0"),
                ("broker.session.timeout.ms", "60000"),
            ],
        );
        cluster.start_nodes(&[1, 2, 3]);
        wait_for_brokers(&cluster);
        let load = CheckedLoad::start(&cluster);
        cluster.start_all();

        run(&cluster, "", 0, "Nothing was changed");
        assert_eq!(shares(&cluster).len(), 3);
        run(&cluster, "--execute --batch 3", 0, "100 %");
        wait_until_even(&cluster, &[1, 2, 3, 4, 5]);
        load.wait_for_progress();

        run(
            &cluster,
            "--execute --drain 1,2",
            0,
            "No replica is left on the drained brokers: 1,2.",
        );
        wait_until_even(&cluster, &[3, 4, 5]);
        run(&cluster, "--drain 1,2", 0, "The plan is empty");
        load.wait_for_progress();
        wait_for_throttles(&cluster, &[]);
        assert_eq!(load.finish(&cluster), Vec::<String>::new());
    }

    #[test]
    fn plans_are_checked_and_fit_the_stock_tool() {
        let mut cluster = Cluster::prepare_three_brokers(QUICK_FAILOVER);
        for (id, rack) in [(1, "a"), (2, "b"), (3, "a")] {
            cluster.node_mut(id).set_option("broker.rack", rack);
        }
        cluster.start_all();
        cluster.create_topic_on("orders", &[&[1, 2]], &[("min.insync.replicas", "2")]);
        cluster.write("orders", &["a"]);
        run(
            &cluster,
            "--execute --drain 2",
            1,
            "orders-0 would be in 1 rack instead of 2",
        );
        run(
            &cluster,
            "--execute --drain 7",
            1,
            "the cluster has no broker 7",
        );
        run(
            &cluster,
            "--execute --topics orders,other",
            1,
            "no topic \"other\"",
        );
        run(
            &cluster,
            "--execute --replication-factor 1",
            1,
            "min.insync.replicas",
        );
        run(&cluster, "--execute --throttle 50M", 2, "write MB");

        let file = cluster.node(1).directory().join("plan.json");
        fs::write(&file, run(&cluster, "--drain 1 --json", 0, "")).unwrap();
        let stock = ["--execute", "--reassignment-json-file", utf8(&file)];
        run_tool(cluster.any_broker(), "kafka-reassign-partitions", &stock);
        cluster.wait_for_partitions("orders", |it| it[0].replicas == [3, 2]);

        let back = r#"{"partitions":[{"topic":"orders","partition":0,"replicas":[1,2]}]}"#;
        fs::write(&file, back).unwrap();
        let flags = format!("--execute --plan {}", utf8(&file));
        cluster.stop(1);
        wait_for_brokers(&cluster);
        run(&cluster, &flags, 1, "names broker 1, which is down");
        cluster.start_all();
        run(&cluster, &flags, 0, "Done.");
        cluster.wait_for_partitions("orders", |it| it[0].replicas == [1, 2] && it[0].leader == 1);
        assert_eq!(cluster.equal_replicas("orders").values(), ["a"]);
    }
}
