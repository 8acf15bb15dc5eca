//! New topics and elections under pipelined producers, while metadata reaches some brokers late.

use std::time::Duration;

use futures_util::future::{join, join_all};

use super::steps::sleep_ms;
use crate::admin;
use crate::client::Client;
use crate::node::BROKER_PORT;
use crate::pipelined_producer::{Library, Pipeline, PipelinedProducer};
use crate::placed_topic::PlacedTopic;
use crate::stored::stored_log;
use barnabas_os::sim;
use barnabas_os::sim::net::{self, Link};
use barnabas_protocol::error::ErrorCode;

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    let distant = sim::shuffled(world.cluster.brokers());
    let link = Link {
        delay_ms_max: sim::pick(&[10, 40, 100]),
        ..Link::HEALTHY
    };
    world
        .cluster
        .set_links(&distant[..2], &[world.controller()], link);
    // A producer sends further batches only while a refusal is on its way.
    world.cluster.set_links_to_clients(link);
    for topic in ["first", "second"] {
        let mut producers = Vec::new();
        for round in 0..3 {
            // A log treats a producer that it knows and a new one differently.
            producers.truncate(2);
            for library in [Library::Librdkafka, Library::Java] {
                producers.push(PipelinedProducer::start(&mut client, library, topic).await);
            }
            if round > 0 {
                prefer_next_replica(&mut client, topic).await;
            }
            let change = async {
                sleep_ms(0..=30).await;
                match round {
                    0 => admin::ensure_topic(&world, topic, 1).await,
                    _ => drop(admin::elect_preferred_leaders(&mut client).await),
                }
            };
            let deliveries = producers.iter_mut().map(async |producer| {
                sleep_ms(0..=link.delay_ms_max + 40).await;
                producer.deliver(8).await;
            });
            join(change, join_all(deliveries)).await;
            world.settle().await;
            let leader = world.image().partition(topic, 0).unwrap().leader;
            let log = stored_log(world.cluster.node(leader.0), &format!("{topic}-0"));
            producers.iter().for_each(|producer| producer.check(&log));
        }
    }
    world.cluster.repair_links();
    world.cluster.set_links_to_clients(Link::HEALTHY);
    elect_before_response(&mut client).await;
    elect_before_commit(&mut client).await;
}

/// Moves the leader of a committed record whose response waits behind another one. After an error,
/// a producer without idempotence would write the record again.
async fn elect_before_response(client: &mut Client) {
    let world = client.world.clone();
    let brokers = sim::shuffled(world.cluster.brokers());
    let [leader, successor, late] = [0, 1, 2].map(|at| brokers[at]);
    let mut waiting = PlacedTopic::create(&world, "waiting", &[leader, late], &[]).await;
    let mut moved = PlacedTopic::create(&world, "moved", &[leader, successor], &[]).await;
    waiting.write(1, 1).await;
    moved.write(1, 1).await;
    let address = world.cluster.node(leader).address(BROKER_PORT);
    net::stall_connections(
        world.cluster.node(late).host.ip(),
        address,
        Duration::from_secs(1),
    );
    let mut pipeline = Pipeline::open(client, leader).await;
    pipeline.send(0, &waiting.request(1)).await;
    pipeline.send(1, &moved.request(1)).await;
    sleep_ms(50..=100).await;
    // The acknowledgement of a later record proves the commit.
    moved.write(1, 1).await;
    moved.elect(&[successor, leader]).await;
    let mut responses = Vec::new();
    while responses.len() < 2 {
        sleep_ms(100..=100).await;
        responses.extend(pipeline.take_responses());
    }
    assert_eq!(
        responses[1].1,
        ErrorCode::None,
        "a committed record was refused"
    );
}

/// Elects a replica that has uncommitted batches, and learns of its election after their producers.
/// If librdkafka then finds a gap, it writes these batches again under a new epoch.
async fn elect_before_commit(client: &mut Client) {
    const NAME: &str = "uncommitted";
    let world = client.world.clone();
    let mut producers = Vec::new();
    let cluster = &world.cluster;
    let controller = world.controller();
    let mut brokers = sim::shuffled(cluster.brokers());
    brokers.sort_by_key(|id| *id != controller);
    let [leader, successor, late] = [0, 1, 2].map(|at| brokers[at]);
    let mut topic = PlacedTopic::create(&world, NAME, &brokers, &[]).await;
    for _ in 0..4 {
        producers.push(PipelinedProducer::start(client, Library::Librdkafka, NAME).await);
    }
    topic.write(1, 1).await;
    let address = cluster.node(leader).address(BROKER_PORT);
    net::stall_connections(
        cluster.node(late).host.ip(),
        address,
        Duration::from_secs(1),
    );
    for producer in &mut producers {
        producer.begin_delivery(leader).await;
    }
    sleep_ms(20..=50).await;
    let slow = |delay_ms_max| Link {
        delay_ms_max,
        ..Link::HEALTHY
    };
    cluster.set_links(&[successor], &[controller], slow(200));
    cluster.set_links_to_clients(slow(40));
    let is_elected = || world.image().partition(NAME, 0).unwrap().leader.0 == successor;
    let deliveries = producers.iter_mut().map(async |producer| {
        world.until("an election", is_elected).await;
        producer.deliver(4).await;
    });
    join(
        topic.elect(&[successor, leader, late]),
        join_all(deliveries),
    )
    .await;
    cluster.repair_links();
    cluster.set_links_to_clients(Link::HEALTHY);
    let log = topic.stored_on(successor);
    producers.iter().for_each(|producer| producer.check(&log));
}

async fn prefer_next_replica(client: &mut Client, topic: &str) {
    let image = client.world.image();
    let replicas = image.partition(topic, 0).unwrap().replicas.iter();
    let mut replicas = Vec::from_iter(replicas.map(|id| id.0));
    replicas.rotate_left(1);
    let request = admin::reassignment((topic, 0), Some(&replicas));
    client.call(client.any_broker(), &request).await;
}
