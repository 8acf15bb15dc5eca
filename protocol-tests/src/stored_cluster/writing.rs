//! Fills a cluster with everything that its nodes store, kills it, and archives its directories.

use std::fs;
use std::path::Path;
use std::process::Command;

use kafka_protocol::messages::ElectLeadersRequest;

use super::{
    INTERNAL_TOPICS, OFFSET, PASSWORD, QUEUE, TOPICS, archive, backup, coordinator_of, describe,
    end, has_metadata_snapshot, leader_of, prepare_cluster, schemas, tiered, use_dynamic_voters,
    version_of, wait_until_in_sync,
};
use crate::acls::{self, acl};
use crate::cluster::Cluster;
use crate::features::set_feature;
use crate::process::run;
use crate::quotas::set_quota;
use crate::share::{ACCEPT, EARLIEST, Member, REJECT, RELEASE, Session, set_group_options};
use crate::streams;
use crate::topics::{BROKER, TOPIC, alter_option, delete_topic};
use crate::transactions::{GROUP, TRANSACTION, TransactionalProducer, find_coordinator};
use crate::users::create_user;
use crate::wait::LIMIT;
use crate::wire::{Connection, str_bytes};

/// Runs the binary under test, and writes the archives and `contents.txt` to the directory `release`.
pub fn store(release: &Path) {
    let mut cluster = prepare_cluster();
    let _addresses = use_dynamic_voters(&mut cluster);
    let store = tiered::Store::enable(&mut cluster);
    let registries = schemas::enable(&mut cluster);
    cluster.set_first_voters(&[1, 2]);
    let snapshot_bytes = "metadata.log.max.record.bytes.between.snapshots";
    for id in cluster.ids() {
        cluster.node_mut(id).set_option(snapshot_bytes, "1000");
        // A new leader refuses the registrations of other users until it has loaded its ACLs.
        cluster
            .node_mut(id)
            .set_option("super.users", "User:ANONYMOUS");
    }
    cluster.start_all();
    cluster.add_voter(3);
    for feature in ["share.version", "streams.version"] {
        set_feature(&mut cluster.connect(1), feature, 1);
    }
    write_access_rules(&cluster, "early");
    for (topic, replicas) in TOPICS.into_iter().zip([[1, 2, 3], [2, 3, 1], [3, 1, 2]]) {
        cluster.create_topic_on(topic, &[&replicas], &[("min.insync.replicas", "2")]);
    }
    cluster.create_topic("deleted", 1, 3, &[]);
    let mut client = Connection::open(cluster.any_broker());
    set_option(&mut client, (BROKER, ""), "num.io.threads", "6");
    find_coordinator(&mut client, GROUP, "any");
    find_coordinator(&mut client, TRANSACTION, "any");
    wait_until_in_sync(&cluster);
    write_transactions(&cluster, "early", &["commit", "abort"]);
    cluster.create_topic(QUEUE, 1, 3, &[]);
    cluster.write(QUEUE, &["0", "1", "2", "3", "4"]);
    write_groups(&cluster, "early");
    tiered::create(&cluster);
    tiered::write(&cluster, "early");
    tiered::trim(&cluster);
    schemas::write(&registries[0], "early", 0);

    // The restart leaves producer snapshots and leader epochs. Later metadata is only in the log.
    let mut metrics = Vec::new();
    for id in cluster.ids() {
        cluster.wait_until("there is a snapshot", || {
            has_metadata_snapshot(&cluster, id)
        });
        cluster.stop(id);
        cluster.node_mut(id).set_option(snapshot_bytes, "20971520");
        metrics.push(backup::enable(cluster.node_mut(id)));
        cluster.restart(id);
        wait_until_in_sync(&cluster);
        tiered::wait_until_in_sync(&cluster);
        cluster.wait_until_in_sync(schemas::TOPIC);
    }
    elect_preferred_leaders(&cluster);
    let mut client = Connection::open(cluster.node(1));
    delete_topic(&mut client, "deleted");
    set_option(&mut client, (BROKER, "1"), "log.cleaner.threads", "2");
    set_option(&mut client, (TOPIC, "on-1"), "max.message.bytes", "2000000");
    cluster.create_topic("empty", 2, 3, &[("cleanup.policy", "compact")]);
    let outcomes = ["commit", "abort", "open-commit", "open-abort"];
    write_transactions(&cluster, "late", &outcomes);
    write_access_rules(&cluster, "late");
    write_groups(&cluster, "late");
    tiered::write(&cluster, "late");
    schemas::write(&registries[1], "late", 2);
    cluster.remove_voter(1);
    cluster.wait_until_voters_have_the_log();

    fs::create_dir_all(release).unwrap();
    let mut lines = describe(&cluster);
    lines.extend(tiered::describe(&cluster));
    lines.extend(schemas::describe(&cluster, &registries[1]));
    let contents: String = lines.into_iter().map(|it| it + "\n").collect();
    fs::write(release.join("contents.txt"), contents).unwrap();
    backup::wait_for_cut(&cluster, &metrics);
    // No node may react to the end of another.
    cluster.ids().into_iter().for_each(|id| cluster.freeze(id));
    for id in cluster.ids() {
        cluster.kill(id);
        pack(&cluster.node(id).log_dir(), &archive(release, id));
    }
    pack(&store.path(), &tiered::archive(release));
}

fn pack(directory: &Path, archive: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--sparse", "--file"]);
    tar.arg(archive).arg(".").current_dir(directory);
    run("tar", &mut tar, b"", LIMIT).expect_success();
}

fn set_option(client: &mut Connection, resource: (i8, &str), name: &str, value: &str) {
    assert_eq!(alter_option(client, resource, name, Some(value)), 0);
}

fn elect_preferred_leaders(cluster: &Cluster) {
    let request = ElectLeadersRequest::default().with_topic_partitions(None);
    Connection::open(cluster.any_broker()).call(2, &request);
    for topic in TOPICS.into_iter().chain(INTERNAL_TOPICS) {
        cluster.wait_for_partitions(topic, |all| {
            all.iter().all(|it| it.leader == it.replicas[0])
        });
    }
    wait_until_in_sync(cluster);
}

/// Writes a transaction of each version and outcome on each node, which must lead its topic.
fn write_transactions(cluster: &Cluster, phase: &str, outcomes: &[&str]) {
    for (node, topic) in (1..).zip(TOPICS) {
        let client = &mut Connection::open(cluster.node(node));
        for (outcome, version) in outcomes.iter().flat_map(|it| [(*it, "v1"), (*it, "v2")]) {
            // One connection serves a transaction whose coordinators are both on this node.
            let mut ids = (0..1000).map(|it| format!("{topic}.{version}.{outcome}.{phase}.{it}"));
            let is_here = |id: &String| {
                let coordinators = [GROUP, TRANSACTION].map(|it| find_coordinator(client, it, id));
                coordinators == [node; 2]
            };
            let id = ids.find(is_here);
            let id = id.expect("an id with both coordinators on this node");
            let mut producer = TransactionalProducer::init(client, &id, version_of(&id));
            producer.send(client, topic, 0, &id);
            producer.send_offset(client, &id, topic, OFFSET);
            if !outcome.starts_with("open") {
                end(client, &mut producer);
            }
        }
        client.produce(topic, -1, &[phase.as_bytes()]);
    }
}

fn write_access_rules(cluster: &Cluster, phase: &str) {
    let broker = cluster.any_broker();
    let client = &mut Connection::open(broker);
    create_user(client, phase, PASSWORD);
    let principal = str_bytes(&format!("User:{phase}"));
    let allowed = acl(&format!("Allow Describe Topic denied-{phase}")).with_principal(principal);
    let denied = acl(&format!("Deny Read Group denied-{phase}..."));
    let deleted = acl("Deny All Topic deleted");
    acls::create(client, [allowed, denied, deleted.clone()]);
    acls::delete(client, deleted);
    set_quota(
        broker,
        &[("client-id", Some(phase))],
        "producer_byte_rate",
        Some(10.0),
    );
    let of_user = [("user", Some(phase)), ("client-id", None)];
    set_quota(broker, &of_user, "consumer_byte_rate", Some(1e6));
}

fn write_groups(cluster: &Cluster, phase: &str) {
    let group = format!("share-{phase}");
    let mut leader = leader_of(cluster, QUEUE);
    set_group_options(&mut leader, &group, &[EARLIEST]);
    let member = Member::join(
        &mut coordinator_of(cluster, GROUP, &group),
        &group,
        &[QUEUE],
    );
    let mut session = Session::on(leader, &group, member.assignment[0]);
    assert_eq!(session.fetch_some().acquired, [(0..=4, 1)]);
    let outcomes = (0..).zip([ACCEPT, RELEASE, ACCEPT, REJECT, RELEASE]);
    let outcomes: Vec<_> = outcomes.map(|(at, kind)| (at..=at, kind)).collect();
    assert_eq!(session.close(&outcomes), 0);

    let group = format!("streams-{phase}");
    cluster.commit(&group, QUEUE, 3);
    let coordinator = &mut coordinator_of(cluster, GROUP, &group);
    assert_eq!(streams::join(coordinator, &group, QUEUE), 0);
}
