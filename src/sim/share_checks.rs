//! The options of the share group, and its checks in a repaired cluster.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::write_share_group_state_request::{PartitionData, WriteStateData};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, ListOffsetsRequest, WriteShareGroupStateRequest,
};

use super::checks::{Assignments, settled_assignments};
use super::client::{Client, text};
use super::share_history::{GroupOptions, Queue};
use super::stored::{StoredLog, stored_log};
use super::topics::{DEAD_LETTER_TOPIC, PARTITIONS, QUEUES, SHARE_GROUP, TOPIC};
use super::world::{PROGRESS_TIMEOUT, World, complete_within};
use super::{admin, committed_reader, consumer, producer, transactional_producer};
use barnabas_base::logging::{debug, info};
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC};
use barnabas_os::sim;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::sim::share_checks";

/// The most records that a pruned partition of the state topic keeps: for each share partition a
/// snapshot, the updates until the next one, and a few snapshots for being idle.
const STATE_RECORDS_MAX: i64 = 8 * QUEUES.len() as i64;

/// A batch must fit into a segment, also with the assignments of all members or with many ranges.
const SEGMENT_SIZE: (&str, &str) = ("internal.segment.bytes", "4000");

/// Chooses the options of the group, and creates the topics that it needs besides its own.
pub(super) async fn prepare(mut client: Client) {
    let world = client.world.clone();
    let options = GroupOptions {
        lock_duration: Duration::from_millis(sim::pick(&[1000, 2500])),
        delivery_limit: sim::pick(&[2, 3, 5, 10]),
        is_read_committed: sim::one_in(2),
        has_dead_letters: !sim::one_in(3),
    };
    info!(?options, "chose a share group");
    world.history.borrow_mut().shares.options = options;
    let lock_ms = options.lock_duration.as_millis().to_string();
    let limit = options.delivery_limit.to_string();
    let mut changes = vec![
        ("share.auto.offset.reset", "earliest"),
        ("share.record.lock.duration.ms", &lock_ms),
        ("share.delivery.count.limit", &limit),
    ];
    if options.is_read_committed {
        changes.push(("share.isolation.level", "read_committed"));
    }
    if options.has_dead_letters {
        let upgrade = async |it: &mut Client| admin::upgrade(it, "share.version", 2).await;
        client.retry(upgrade).await;
        admin::ensure_topic(&world, DEAD_LETTER_TOPIC, 1).await;
        let enable = ("errors.deadletterqueue.group.enable", "true");
        set_option(&mut client, &Resource::topic(DEAD_LETTER_TOPIC), enable).await;
        changes.push(("errors.deadletterqueue.topic.name", DEAD_LETTER_TOPIC));
        let copies = sim::pick(&["false", "true"]);
        changes.push(("errors.deadletterqueue.copy.record.enable", copies));
    }
    let group = Resource::new(ResourceType::Group, SHARE_GROUP);
    for change in changes {
        set_option(&mut client, &group, change).await;
    }
    let offsets = Resource::topic(GROUP_METADATA_TOPIC);
    set_option(&mut client, &offsets, SEGMENT_SIZE).await;
    if sim::one_in(2) {
        // With small segments, pruning deletes files. Otherwise the topic is created during faults.
        admin::ensure_topic(&world, SHARE_GROUP_STATE_TOPIC, PARTITIONS).await;
        let state = Resource::topic(SHARE_GROUP_STATE_TOPIC);
        set_option(&mut client, &state, SEGMENT_SIZE).await;
    }
    world.settle().await;
}

pub(super) async fn set_option(client: &mut Client, resource: &Resource, option: (&str, &str)) {
    let set = async |client: &mut Client| {
        admin::set_option(client, client.world.controller(), resource, option).await
    };
    client.retry(set).await;
}

/// Checks that the group finishes all records, also when it has only the pruned state.
pub(super) async fn check_share_group(mut client: Client) {
    let world = client.world.clone();
    check_all_records(&mut client).await;
    let pruning = wait_for_pruning(&world);
    complete_within(PROGRESS_TIMEOUT / 2, "a pruned state topic", pruning).await;

    client.retry(settled_assignments).await;
    for broker in world.cluster.brokers() {
        world.cluster.node(broker).kill();
        world.cluster.node(broker).start();
    }
    // The members get these records only from leaders that have read the state again.
    for partition in 0..PARTITIONS {
        producer::run(Client::new(&world), partition, -1).await;
    }
    transactional_producer::run(world.clone(), "last").await;
    check_all_records(&mut client).await;
    for queue in QUEUES {
        client
            .retry(async |client| check_fencing(client, queue).await)
            .await;
    }
}

/// Writes as the first leader of a partition, which the crash of all brokers has replaced at the
/// latest. Members rarely notice such a write, since it stores what one of them has acknowledged.
async fn check_fencing(client: &mut Client, (topic, partition): Queue) -> Option<()> {
    let write = PartitionData::default()
        .with_partition(partition)
        .with_leader_epoch(0)
        .with_state_epoch(i32::MAX);
    let request = WriteShareGroupStateRequest::default()
        .with_group_id(text(SHARE_GROUP))
        .with_topics(vec![
            WriteStateData::default()
                .with_topic_id(client.world.image().topics.topic_id(topic)?.into())
                .with_partitions(vec![write]),
        ]);
    for broker in client.world.cluster.brokers() {
        let code = client.call(broker, &request).await?.results[0].partitions[0].error_code;
        assert!(
            code != 0,
            "stale write: a former leader of {topic}-{partition} is not fenced"
        );
        if code == ErrorCode::FencedLeaderEpoch.code() {
            return Some(());
        }
    }
    None
}

/// Waits until the group reports all records as finished, and compares that with the history.
async fn check_all_records(client: &mut Client) {
    let world = client.world.clone();
    committed_reader::check_atomicity(&world).await;
    let assignments = client.retry(settled_assignments).await;
    let logs = QUEUES.map(|queue| log_of_leader(&world, &assignments, queue));
    let finished = client.retry(async |client| has_finished(client, &logs).await);
    complete_within(PROGRESS_TIMEOUT / 2, "a share group without lag", finished).await;

    let assignments = client.retry(settled_assignments).await;
    let history = &mut *world.history.borrow_mut();
    let options = history.shares.options;
    let dead_letters = if options.has_dead_letters {
        dead_letters(&log_of_leader(&world, &assignments, (DEAD_LETTER_TOPIC, 0)))
    } else {
        BTreeSet::new()
    };
    history.shares.check_dead_letters(dead_letters.clone());
    for (queue, log) in QUEUES.into_iter().zip(&logs) {
        let start = match queue {
            (TOPIC, index) => history.partition(index).start_offset,
            _ => 0,
        };
        for (&offset, batch) in log.range(start..) {
            let header = Batch::parse(batch).unwrap().header;
            let is_aborted =
                header.is_transactional() && !history.transactions.is_visible(queue.1, offset);
            if !(header.is_control() || options.is_read_committed && is_aborted) {
                let is_dead_letter = dead_letters.contains(&(queue, offset));
                history.shares.check_finished(queue, offset, is_dead_letter);
            }
        }
    }
}

fn log_of_leader(world: &World, assignments: &Assignments, (topic, index): Queue) -> StoredLog {
    let name = format!("{topic}-{index}");
    stored_log(world.cluster.node(assignments[&name].leader), &name)
}

/// Succeeds if no partition has a lag, and each start offset has passed the end of its log.
async fn has_finished(client: &mut Client, logs: &[StoredLog]) -> Option<()> {
    let coordinator = consumer::find_coordinator(client).await?;
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(SHARE_GROUP))
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let response = client.call(coordinator, &request).await?;
    debug!(?response, "the offsets of the share group");
    for ((name, index), log) in QUEUES.into_iter().zip(logs) {
        let mut topics = response.groups[0].topics.iter();
        let mut partitions = topics
            .find(|it| it.topic_name.as_str() == name)?
            .partitions
            .iter();
        let partition = partitions.find(|it| it.partition_index == index)?;
        let (last, _) = log.last_key_value().unwrap();
        (partition.start_offset > *last && partition.lag == 0).then_some(())?;
    }
    Some(())
}

/// The places that the records of the dead-letter topic name in their headers.
fn dead_letters(log: &StoredLog) -> BTreeSet<(Queue, i64)> {
    let mut places = BTreeSet::new();
    for bytes in log.values() {
        let records = Records::decompress(&Batch::parse(bytes).unwrap(), u64::MAX).unwrap();
        for record in records.iter().map(Result::unwrap) {
            let header = |name: &str| {
                let key = format!("__dlq.errors.{name}");
                let (_, value) = record.headers().find(|it| it.0 == key.as_bytes()).unwrap();
                str::from_utf8(value.unwrap()).unwrap()
            };
            let named = (header("topic"), header("partition").parse().unwrap());
            let queue = QUEUES.into_iter().find(|it| *it == named).unwrap();
            places.insert((queue, header("offset").parse().unwrap()));
        }
    }
    places
}

async fn wait_for_pruning(world: &Rc<World>) {
    const EARLIEST: i64 = -2;
    const LATEST: i64 = -1;
    for index in 0..PARTITIONS {
        let is_pruned = async |client: &mut Client| {
            let start = state_offset(client, index, EARLIEST).await?;
            let end = state_offset(client, index, LATEST).await?;
            debug!(index, start, end, "the offsets of the state topic");
            (end - start <= STATE_RECORDS_MAX).then_some(())
        };
        let mut client = Client::of_topic(world, SHARE_GROUP_STATE_TOPIC);
        client.retry(is_pruned).await;
    }
}

async fn state_offset(client: &mut Client, index: i32, timestamp: i64) -> Option<i64> {
    let leader = client.leader(index).await?;
    let partition = ListOffsetsPartition::default()
        .with_partition_index(index)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(text(client.topic))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let response = client.call(leader, &request).await?;
    let partition = &response.topics[0].partitions[0];
    (partition.error_code == 0).then_some(partition.offset)
}
