//! New topics and elections under pipelined producers, while metadata reaches some brokers late.

use futures_util::future::{join, join_all};

use super::steps::sleep_ms;
use crate::admin;
use crate::client::Client;
use crate::pipelined_producer::{Library, PipelinedProducer};
use crate::stored::stored_log;
use barnabas_os::sim;
use barnabas_os::sim::net::Link;

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    let distant = sim::shuffled(world.cluster.brokers());
    let link = Link {
        delay_ms_max: sim::pick(&[10, 40, 100]),
        ..Link::HEALTHY
    };
    (world.cluster).set_links(&distant[..2], &[world.controller()], link);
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
}

async fn prefer_next_replica(client: &mut Client, topic: &str) {
    let image = client.world.image();
    let replicas = image.partition(topic, 0).unwrap().replicas.iter();
    let mut replicas = Vec::from_iter(replicas.map(|id| id.0));
    replicas.rotate_left(1);
    let request = admin::reassignment((topic, 0), Some(&replicas));
    client.call(client.any_broker(), &request).await;
}
