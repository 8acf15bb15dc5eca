//! Tiered topics. One outline aims at a rule of `tiered_storage`, and then the random faults of `mixed`
//! meet those of the store. Every offset from the log start on must stay readable and unchanged.

use std::net::SocketAddr;
use std::rc::Rc;

use futures_util::future::{join4, try_join_all};
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use tokio::task::JoinHandle;

use super::steps::{sleep_ms, start_all, stir_clients};
use crate::client::{Client, SERVER_TIMEOUT_MS, text};
use crate::cluster::REPLICATION_FACTOR;
use crate::node::{BROKER_PORT, CONTROLLER_PORT};
use crate::store::Health;
use crate::tiered_topic::{self, TieredTopic, poll};
use crate::topics::{PARTITIONS, TOPIC, TRANSACTIONAL_TOPIC};
use crate::world::{PROGRESS_TIMEOUT, World, complete_within};
use crate::{admin, committed_reader, faults, transactional_producer};
use barnabas_base::logging::info;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::sim::net::{self, Detour};
use barnabas_os::sim::{self, process};
use barnabas_tiered_storage::owner::OWNER_KEY;

const LOGGER: &str = "barnabas::sim::themes::tiered";

pub(super) const OPTIONS: &str = "
    remote.log.storage.url=s3://simulated/cluster
    remote.log.manager.task.interval.ms=300
    rlmm.config.remote.log.metadata.topic.num.partitions=1
";

/// The topic that is deleted during the faults.
const DOOMED_TOPIC: &str = "doomed";

#[derive(Clone, Copy, Debug)]
enum Outline {
    DeposedLeader,
    UncommittedSegments,
    UncleanElection,
    OtherOwner,
    EmptiedFollower,
    LostAcknowledgement,
}

pub(super) async fn run(client: Client) {
    use Outline::*;
    let world = &client.world;
    world.tolerate_everything();
    let outline = sim::pick(&[
        DeposedLeader,
        DeposedLeader,
        UncommittedSegments,
        UncleanElection,
        OtherOwner,
        EmptiedFollower,
        LostAcknowledgement,
    ]);
    info!(?outline, "chose an outline");
    let replicas = &sim::shuffled(world.cluster.brokers())[..REPLICATION_FACTOR];
    let topic = TieredTopic::create(world, TOPIC, replicas).await;
    topic.write(10 + sim::below(20)).await;
    let has_copy = || {
        !world
            .store
            .content()
            .ends_of_copies(TOPIC, false)
            .is_empty()
    };
    poll("the first copy", has_copy).await;
    let mut clients = vec![
        process::spawn(topic.clone().keep_writing()),
        process::spawn(topic.clone().keep_reading()),
    ];
    let doomed = create_unknown_topic(world).await;
    world.settle().await;

    match outline {
        DeposedLeader => depose_leader(&topic).await,
        UncommittedSegments => strand_records(&topic).await,
        UncleanElection => elect_stale_replica(&topic).await,
        OtherOwner => change_owner(&topic).await,
        EmptiedFollower => empty_follower(&topic).await,
        LostAcknowledgement => lose_acknowledgement(&topic).await,
    }
    world.settle().await;
    topic.check_records().await;
    doomed.check_records().await;

    topic.history.borrow_mut().may_forget_start = true;
    let has_transactions = sim::one_in(2);
    if has_transactions {
        clients.extend(start_transactions(world).await);
    }
    let delete = async {
        sleep_ms(0..=8000).await;
        doomed.placed().delete().await;
    };
    let others = faults::run(Client::new(world));
    join4(others, break_store(world), delete, administer(&topic)).await;

    world.is_repaired.set(true);
    world.fault_is_near.notify_waiters();
    let clients = try_join_all(clients);
    let ended = complete_within(PROGRESS_TIMEOUT, "the end of the clients", clients);
    ended.await.unwrap();
    topic.await_raised_retention().await;
    topic.check_repaired().await;
    if has_transactions {
        let check = committed_reader::check_atomicity(world);
        complete_within(PROGRESS_TIMEOUT, "all transactions", check).await;
    }
    doomed.check_deleted().await;
}

async fn start_transactions(world: &Rc<World>) -> [JoinHandle<()>; 2] {
    let options = tiered_topic::random_options().into_iter();
    let options = options.chain([("internal.segment.bytes", "300")]);
    let options = options.map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(text(TRANSACTIONAL_TOPIC))
        .with_num_partitions(PARTITIONS)
        .with_replication_factor(REPLICATION_FACTOR.try_into().unwrap())
        .with_configs(options.collect());
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topics(vec![topic]);
    let create = async |client: &mut Client| {
        client.call(client.any_broker(), &request).await;
        world.image().topics.topic_id(TRANSACTIONAL_TOPIC)
    };
    Client::new(world).retry(create).await;
    // This finds the topics for records, and adds those of the coordinators.
    admin::create_workload_topics(Client::new(world)).await;
    world.settle().await;
    [
        process::spawn(transactional_producer::run(world.clone(), "first")),
        process::spawn(committed_reader::run(world.clone())),
    ]
}

/// Refuses the connections of some nodes to one listener of others, or admits them again.
fn refuse(world: &World, from: &[i32], (to, port): (&[i32], u16), is_refused: bool) {
    let ip = |id: &i32| world.cluster.node(*id).host.ip();
    for from in from.iter().map(ip) {
        for to in to.iter().map(ip).filter(|to| *to != from) {
            let to = SocketAddr::new(to, port);
            net::set_detour(from, to, is_refused.then_some(Detour::Refused));
            if is_refused {
                net::end_connections_to(from, to);
            }
        }
    }
}

fn withhold_metadata(world: &World, node: i32, is_withheld: bool) {
    let controllers = (&world.cluster.controllers()[..], CONTROLLER_PORT);
    refuse(world, &[node], controllers, is_withheld);
}

fn keep_followers_from(world: &World, leader: i32, are_kept: bool) {
    let brokers = world.cluster.brokers();
    refuse(world, &brokers, (&[leader], BROKER_PORT), are_kept);
}

fn list_leader(world: &World) -> i32 {
    let image = world.image();
    let list = image.partition(REMOTE_LOG_METADATA_TOPIC, 0).unwrap();
    list.leader.0
}

async fn await_successor(topic: &TieredTopic, leader: i32) {
    let has_successor = || ![leader, -1].contains(&topic.partition().leader.0);
    topic.world.until("a new leader", has_successor).await;
}

fn followers(topic: &TieredTopic) -> Vec<i32> {
    let partition = topic.partition();
    let replicas = partition.replicas.iter().map(|it| it.0);
    sim::shuffled(replicas.filter(|it| *it != partition.leader.0))
}

/// The leader of the list learns of a topic only after its first copies.
async fn create_unknown_topic(world: &Rc<World>) -> TieredTopic {
    let late = list_leader(world);
    let mut replicas = sim::shuffled(world.cluster.brokers());
    replicas.sort_by_key(|id| *id == late);
    withhold_metadata(world, late, sim::one_in(2));
    let topic = TieredTopic::create(world, DOOMED_TOPIC, &replicas[..2]).await;
    let write = async {
        for _ in 0..3 {
            topic.write(5).await;
            sleep_ms(0..=400).await;
        }
    };
    let release = async {
        sleep_ms(500..=1700).await;
        withhold_metadata(world, late, false);
    };
    tokio::join!(write, release);
    // With three replicas, the topic outlasts the loss of a disk.
    topic.placed().elect(&replicas[..REPLICATION_FACTOR]).await;
    topic
}

/// A leader learns of a lower retention, but not that it is raised again under a successor.
async fn depose_leader(topic: &TieredTopic) {
    let world = &topic.world;
    let id = topic.partition().leader.0;
    let leader = world.cluster.node(id).process();
    keep_followers_from(world, id, !sim::one_in(4));
    topic.lower_retention().await;
    let end = world.metadata.borrow().end_offset();
    let has_applied = || world.metadata.borrow().applied_offset(id) >= end;
    world.until("the lower retention", has_applied).await;
    sleep_ms(sim::pick(&[0..=20, 0..=700])).await;
    withhold_metadata(world, id, true);
    if !sim::one_in(4) || id == world.controller() {
        leader.freeze();
    }
    topic.raise_retention().await;
    await_successor(topic, id).await;
    topic.await_log_start().await;
    leader.resume();
    sleep_ms(0..=2500).await;
    topic.await_log_start().await;
    withhold_metadata(world, id, false);
    keep_followers_from(world, id, false);
    topic.await_raised_retention().await;
}

/// A leader closes segments that no follower gets, and is replaced.
async fn strand_records(topic: &TieredTopic) {
    let world = &topic.world;
    // The leader of the list could record no copy, and the active controller would keep its session.
    let unfit = [list_leader(world), world.controller()];
    let mut replicas = Vec::from_iter(topic.partition().replicas.iter().map(|it| it.0));
    replicas.sort_by_key(|id| unfit.contains(id));
    topic.placed().elect(&replicas).await;
    world.settle().await;
    let id = replicas[0];
    keep_followers_from(world, id, true);
    withhold_metadata(world, id, true);
    let write = |_| {
        let topic = topic.clone();
        process::spawn(async move { topic.write(1).await })
    };
    let writes = Vec::from_iter((0..10).map(write));
    await_successor(topic, id).await;
    sleep_ms(0..=1000).await;
    keep_followers_from(world, id, false);
    withhold_metadata(world, id, false);
    try_join_all(writes).await.unwrap();
}

/// The store gets copies of two histories of the same offsets (rules 2 and 4).
async fn elect_stale_replica(topic: &TieredTopic) {
    let world = &topic.world;
    let stale = world.cluster.node(followers(topic)[0]);
    topic.history.borrow_mut().may_forget_start = true;
    let shared_end = topic.history.borrow().end();
    stale.stop().await;
    topic.write(5 + sim::below(15)).await;
    if sim::one_in(3) {
        topic.delete_some_records().await;
    }
    sleep_ms(0..=1500).await;
    let replicas = topic.partition().replicas;
    let others = replicas
        .iter()
        .map(|it| it.0)
        .filter(|it| *it != stale.id());
    let others = Vec::from_iter(others);
    // Without its voters, the cluster could elect no leader.
    if others.iter().any(|id| world.cluster.voters().contains(id)) {
        return start_all(world).await;
    }
    for id in others {
        world.cluster.node(id).stop().await;
    }
    stale.start();
    let elect = async |client: &mut Client| {
        admin::elect_uncleanly(client, TOPIC, 0).await;
        (topic.partition().leader.0 == stale.id()).then_some(())
    };
    Client::new(world).retry(elect).await;
    topic.history.borrow_mut().forget_from(shared_end);
    start_all(world).await;
    topic.write(5 + sim::below(15)).await;
    sleep_ms(0..=1500).await;
}

/// A leader does not learn that its copy has finished, and gives that copy up.
async fn lose_acknowledgement(topic: &TieredTopic) {
    let world = &topic.world;
    let mut replicas = Vec::from_iter(topic.partition().replicas.iter().map(|it| it.0));
    replicas.sort_by_key(|id| *id == list_leader(world));
    topic.placed().elect(&replicas).await;
    world.settle().await;
    let leader = replicas[0];
    let lister = list_leader(world);
    let image = world.image();
    let list = image.partition(REMOTE_LOG_METADATA_TOPIC, 0).unwrap();
    let mut others = list.replicas.iter().map(|it| it.0);
    let other = others.find(|id| ![leader, lister].contains(id)).unwrap();
    let copies = || world.store.content().segments_of(TOPIC).count();
    let before = copies();
    let upload = async {
        while copies() == before {
            sleep_ms(1..=1).await;
        }
    };
    complete_within(PROGRESS_TIMEOUT, "the next upload", upload).await;
    // While one of its followers is frozen, the list takes records but commits none.
    let follower = world.cluster.node(other).process();
    follower.freeze();
    sleep_ms(20..=150).await;
    for is_refused in [true, false] {
        refuse(world, &[leader], (&[lister], BROKER_PORT), is_refused);
    }
    sleep_ms(300..=1200).await;
    follower.resume();
}

/// For a while the store belongs to another cluster, and must not change.
async fn change_owner(topic: &TieredTopic) {
    let store = &topic.world.store;
    let other = r#"{"cluster_id":"another","store_id":"YW5vdGhlci1jbHVzdGVyIQ"}"#;
    let set_owner = |owner| store.content().objects.insert(OWNER_KEY.to_owned(), owner);
    let own = set_owner(other.into()).unwrap();
    // The jobs that have begun may end.
    sleep_ms(1000..=1000).await;
    let before = store.content().objects.clone();
    topic.write(6).await;
    topic.delete_some_records().await;
    sleep_ms(1000..=1500).await;
    let is_unchanged = store.content().objects == before;
    assert!(is_unchanged, "foreign store: its objects have changed");
    let is_kept = set_owner(own).is_some_and(|it| it == other);
    assert!(is_kept, "foreign store: a late mark has replaced its owner");
}

/// A follower with an empty disk skips the remote records, and then leads.
async fn empty_follower(topic: &TieredTopic) {
    let world = &topic.world;
    let mut replicas = followers(topic);
    let node = world.cluster.node(replicas[0]);
    replicas.push(topic.partition().leader.0);
    stir_clients(world).await;
    node.kill();
    world.erase_disk(node.id());
    topic.delete_some_records().await;
    node.start();
    world.settle().await;
    topic.placed().elect(&replicas).await;
}

async fn break_store(world: &World) {
    use Health::*;
    for _ in 0..5 {
        let health = sim::pick(&[Good, Slow, Flaky(3), Flaky(10), Flaky(30), Down, Hanging]);
        info!(?health, "the store changes");
        world.store.content().health = health;
        sleep_ms(0..=4000).await;
    }
    world.store.content().health = Good;
}

/// Deletes records, changes the retention and moves the replicas.
async fn administer(topic: &TieredTopic) {
    let mut client = Client::new(&topic.world);
    for _ in 0..4 {
        sleep_ms(0..=2500).await;
        match sim::below(5) {
            0 => {
                topic.lower_retention().await;
                sleep_ms(0..=1500).await;
                topic.raise_retention().await;
            }
            1 | 2 => drop(topic.delete_some_records().await),
            _ => {
                let brokers = sim::shuffled(topic.world.cluster.brokers());
                let request = admin::reassignment((TOPIC, 0), Some(&brokers[..REPLICATION_FACTOR]));
                client.call(client.any_broker(), &request).await;
                admin::elect_preferred_leaders(&mut client).await;
            }
        }
    }
}
