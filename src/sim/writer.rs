//! A light workload: single records with `acks=all`, which are read once, at the end.
//!
//! Unlike the idempotent `producer`, it goes on after a loss. So it also serves for faults after which
//! Kafka's design loses records, and it accepts a loss only under a condition of `InherentLoss`.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::client::Client;
use super::cluster::REPLICATION_FACTOR;
use super::consumer::{self, Isolation};
use super::world::World;
use super::write_history::{PARTITIONS, TOPIC, Write};
use super::{admin, producer};
use barnabas_os::{clock, sim};
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::record::Records;

pub(super) async fn create_topic(mut client: Client) {
    let create = async |client: &mut Client| {
        admin::create_topic(client, TOPIC, PARTITIONS, REPLICATION_FACTOR).await;
        client.world.image().topics.topic_id(TOPIC)
    };
    client.retry(create).await;
}

/// Writes to a partition now and then, until the cluster is repaired.
pub(super) async fn run(world: Rc<World>, partition: i32) {
    let mut client = Client::of_topic(&world, TOPIC);
    while !world.is_repaired.get() {
        if try_write(&mut client, partition).await.is_none() {
            client.forget_leader();
        }
        world.pause(3000).await;
    }
}

/// Writes records to all partitions, and waits until they are acknowledged.
pub(super) async fn write_some(world: &Rc<World>) {
    for partition in 0..PARTITIONS {
        let mut client = Client::of_topic(world, TOPIC);
        for _ in 0..=sim::below(3) {
            client
                .retry(async |client| try_write(client, partition).await)
                .await;
        }
    }
}

/// Each attempt has a value of its own, so that a repeated record cannot stand in for a lost one.
async fn try_write(client: &mut Client, partition: i32) -> Option<()> {
    let value = sim::below(usize::MAX).to_string().into_bytes();
    let sent = sim::elapsed();
    let mut batch = BatchBuilder::new(0);
    batch.append(clock::wall_ms(), None, Some(&value), &[]);
    let request = producer::produce_request(TOPIC, partition, batch).with_acks(-1);
    let offset = producer::send(client, partition, &request).await?;
    let during = sent..sim::elapsed();
    let write = Write {
        partition,
        offset,
        value,
        during,
    };
    client.world.writes.borrow_mut().acknowledged.push(write);
    Some(())
}

/// Writes a last record and compares the partition with the acknowledgements; returns its end offset.
pub(super) async fn check_records(world: &Rc<World>, partition: i32) -> i64 {
    let mut client = Client::of_topic(world, TOPIC);
    client
        .retry(async |client| try_write(client, partition).await)
        .await;
    let fetch = async |client: &mut Client, offset| {
        consumer::fetch(client, partition, offset, Isolation::ReadUncommitted).await
    };
    let mut log = BTreeMap::new();
    let mut end = 0;
    let last = world.writes.borrow().acknowledged.last().unwrap().offset;
    while end <= last {
        let response = client.retry(async |client| fetch(client, end).await).await;
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.unwrap();
            let records = Records::decompress(&batch, u64::MAX).unwrap();
            let value = records.iter().next().unwrap().unwrap().value.unwrap();
            log.insert(batch.header.base_offset, value.to_vec());
            end = batch.header.next_offset();
        }
    }
    let was_unclean = world
        .metadata
        .borrow()
        .unclean_elections
        .contains(&partition);
    world
        .writes
        .borrow_mut()
        .check(partition, &log, was_unclean);
    end
}
