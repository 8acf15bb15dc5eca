//! Brokers that do not sync lose power during transactions, so each log ends at another point. No record
//! is committed by another transaction, none stays open, and a new producer gets in at once. If the
//! topic of the records syncs, every transaction stays whole. Every log loses at most its tail, also if
//! the power fails just after a roll.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;

use super::steps::{cut_power, sleep_ms, start_together};
use crate::client::Client;
use crate::topics::{PARTITIONS, TOPIC, TRANSACTIONAL_TOPIC};
use crate::transactional_producer::{Losses, Producer};
use crate::world::{PROGRESS_TIMEOUT, World, complete_within};
use crate::{admin, checks, committed_reader};
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use barnabas_os::{clock, sim};

/// The size of segments that take all records. A closed segment would be synced.
const LARGE_SEGMENT_BYTES: &str = "1000000";

pub(super) async fn run(client: Client) {
    interrupt_transactions(client, LARGE_SEGMENT_BYTES).await;
}

/// The records have segments of a few batches, and some brokers are late in syncing the closed ones.
pub(super) async fn run_with_rolls(client: Client) {
    for node in &client.world.cluster.nodes {
        node.host.disk_delay_ms.set(sim::pick(&[0, 2, 10]));
        node.host.does_maintenance_hang.set(!sim::one_in(3));
    }
    interrupt_transactions(client, sim::pick(&["200", "400", "800"])).await;
}

async fn interrupt_transactions(mut client: Client, segment_bytes: &str) {
    let world = client.world.clone();
    let is_synced = sim::one_in(5);
    world.tolerate_everything();
    create_topics(&mut client, is_synced, segment_bytes).await;
    let mut producers = ["a", "b", "c"].map(|id| Producer::new(&world, id, Losses::Possible));
    for _ in 0..=sim::below(2) {
        join_all(producers.iter_mut().map(start)).await;
        let until_cut = sim::millis(0..=250);
        let outage = async {
            clock::sleep(until_cut).await;
            let brokers = &sim::shuffled(world.cluster.brokers())[..sim::pick(&[1, 2, 3])];
            cut_power(&world, brokers);
            sleep_ms(10..=100).await;
            start_together(&world, brokers);
            world.settle().await;
        };
        tokio::join!(
            outage,
            join_all(producers.iter_mut().map(|it| work(it, until_cut)))
        );
    }
    for node in &world.cluster.nodes {
        node.host.does_maintenance_hang.set(false);
    }
    checks::check_logs(&mut client).await;
    join_all(producers.iter_mut().filter(|_| sim::one_in(2)).map(start)).await;
    complete_within(
        PROGRESS_TIMEOUT,
        "the end of all transactions",
        check(&world, is_synced),
    )
    .await;
    checks::check_logs(&mut client).await;
}

async fn create_topics(client: &mut Client, is_synced: bool, segment_bytes: &str) {
    let replicas = sim::pick(&[1, 1, 3]);
    let topics = [
        (TOPIC, 1),
        (TRANSACTIONAL_TOPIC, PARTITIONS),
        (GROUP_METADATA_TOPIC, 1),
        (TRANSACTION_STATE_TOPIC, 1),
    ];
    for (name, partitions) in topics {
        let create = async |client: &mut Client| {
            let voter = client.world.controller();
            admin::create_topic(client, name, partitions, replicas).await;
            set_options(client, voter, name, is_synced, segment_bytes).await
        };
        client.retry(create).await;
    }
    client.world.settle().await;
    sleep_ms(50..=100).await;
}

/// Only the transactional topic gets `segment_bytes`, and a sync for each record if `is_synced`.
async fn set_options(
    client: &mut Client,
    voter: i32,
    name: &str,
    is_synced: bool,
    segment_bytes: &str,
) -> Option<()> {
    let topic = Resource::topic(name);
    let bytes = if name == TRANSACTIONAL_TOPIC {
        segment_bytes
    } else {
        LARGE_SEGMENT_BYTES
    };
    admin::set_option(client, voter, &topic, ("internal.segment.bytes", bytes)).await?;
    if is_synced && name == TRANSACTIONAL_TOPIC {
        admin::set_option(client, voter, &topic, ("flush.messages", "1")).await?;
    }
    Some(())
}

async fn start(producer: &mut Producer) {
    producer.restart().await;
    let ended = producer.transact(!sim::one_in(4)).await;
    assert!(
        ended.is_some(),
        "the first transaction of a new producer has failed"
    );
}

/// Runs transactions until the producer ends with the power, or until it fails or has outlasted that.
async fn work(producer: &mut Producer, until_cut: Duration) {
    let cut = clock::now() + until_cut;
    let aborts_one_in = sim::pick(&[2, 2, 1000]);
    let transactions = async {
        while clock::now() <= cut {
            producer.transact(!sim::one_in(aborts_one_in)).await?;
        }
        producer.transact(true).await
    };
    let life = if sim::one_in(2) {
        until_cut
    } else {
        PROGRESS_TIMEOUT
    };
    let _ = clock::timeout(life, transactions).await;
}

async fn check(world: &Rc<World>, is_synced: bool) {
    if is_synced {
        committed_reader::check_atomicity(world).await;
    } else {
        committed_reader::read_everything(world).await;
    }
}
