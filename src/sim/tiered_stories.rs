//! Stories of one node with tiered topics. Each needs an order of events or a length of time that the
//! random faults of the theme `tiered` hardly ever have.

use std::fs;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::client::{Client, SERVER_TIMEOUT_MS, text};
use super::cluster::{Cluster, Timeouts};
use super::node::BOTH;
use super::store::Health;
use super::tiered_topic::{TieredTopic, poll};
use super::topics::TOPIC;
use super::world::{World, complete_within};
use super::{admin, seeds, stored};
use barnabas_client::UpToKafka41;
use barnabas_os::clock;
use barnabas_os::sim::process::Process;

const NODE: i32 = 1;
const OPTIONS: &str = "
    remote.log.storage.url=s3://simulated/cluster
    min.insync.replicas=1
    rlmm.config.remote.log.metadata.topic.num.partitions=1
    rlmm.config.remote.log.metadata.topic.replication.factor=1
    rlmm.config.remote.log.metadata.topic.min.isr=1
";
const ROUND: Duration = Duration::from_millis(300);
const STORY_TIMEOUT: Duration = Duration::from_secs(600);

/// Only synced records are uploaded. A committed record can still be lost, if all its
/// replicas lose power, and its offset is then used again. The leader epochs would hide a copy of it
/// from consumers, but the store would have two finished copies with other records at one offset.
#[test]
fn the_store_gets_no_record_that_a_power_loss_can_take() {
    run(ROUND, async |world| {
        // The creation of the list syncs the whole disk, so it must come first.
        let topic = topic_with_remote_part(&world).await;
        let node = world.cluster.node(NODE);
        node.host.does_maintenance_hang.set(true);
        topic.write(40).await;
        clock::sleep(5 * ROUND).await;
        lose_unsynced_records(&topic);
        node.host.does_maintenance_hang.set(false);
        node.start();

        let lost = topic.history.take();
        topic.history.borrow_mut().attempts = lost.attempts;
        topic.write(1).await;
        let end = topic.history.borrow().end();
        assert!(end < lost.end() - 4, "no closed segment has lost a record");
        topic.write(50).await;
        await_local_start(&topic, lost.end()).await;
        assert_eq!(topic.check_records().await, 0);
        topic.check_copies();
    });
}

#[test]
fn a_damaged_copy_is_replaced_although_rounds_are_over_a_minute_apart() {
    const LONG_ROUND: Duration = Duration::from_secs(65);
    run(LONG_ROUND, async |world| {
        let topic = TieredTopic::create(&world, TOPIC, &[NODE]).await;
        topic.write(9).await;
        let keys = || world.store.content().keys_of(TOPIC);
        while keys().len() < 6 {
            clock::sleep(Duration::from_secs(1)).await;
        }
        let first = keys().into_iter().find(|it| it.ends_with(".log")).unwrap();
        let shortened = world.store.content().objects[&first].slice(1..);
        world.store.content().objects.insert(first, shortened);
        // One round finds the damage, the next one copies the segment, and the third deletes it.
        clock::sleep(3 * LONG_ROUND).await;
        assert!(local_start(&topic) > 0, "the segment stays on the disk");
        assert_eq!(topic.check_records().await, 0);
    });
}

#[test]
fn a_full_store_gets_about_one_upload_in_each_round() {
    run(ROUND, async |world| {
        let topics = refused_topics(&world).await;
        let uploads = count_refusals(&world, 20).await;
        assert!((5..=40).contains(&uploads), "{uploads} uploads");
        world.store.content().health = Health::Good;
        for topic in &topics {
            await_local_start(topic, 4).await;
        }
    });
}

#[test]
fn partitions_that_no_longer_upload_leave_their_turns_to_the_others() {
    run(ROUND, async |world| {
        let topics = refused_topics(&world).await;
        for topic in &topics[1..4] {
            topic.placed().delete().await;
        }
        for topic in &topics[4..] {
            topic.placed().set_option(("retention.ms", "1")).await;
        }
        clock::sleep(3 * ROUND).await;
        let uploads = count_refusals(&world, 20).await;
        assert!((19..=21).contains(&uploads), "{uploads} uploads");
    });
}

#[test]
fn a_search_by_time_goes_on_behind_records_that_are_deleted_meanwhile() {
    run(ROUND, async |world| {
        topic_with_remote_part(&world).await;
        let partition = ListOffsetsPartition::default().with_timestamp(0);
        let topic = ListOffsetsTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_timeout_ms(SERVER_TIMEOUT_MS)
            .with_topics(vec![topic]);
        let request = UpToKafka41(request);
        let mut reader = Client::new(&world);
        let mut deleter = Client::new(&world);
        world.store.content().health = Health::Hanging;
        let delete = async {
            clock::sleep(Duration::from_millis(200)).await;
            let deleted = admin::delete_records_before(&mut deleter, NODE, 2).await;
            world.store.content().health = Health::Good;
            deleted.unwrap();
        };
        let (response, ()) = tokio::join!(reader.call(NODE, &request), delete);
        let found = &response.unwrap().topics[0].partitions[0];
        assert_eq!((found.error_code, found.offset), (0, 2));
    });
}

/// Runs a story on a node whose jobs of tiered storage start at this interval.
fn run(round: Duration, story: impl AsyncFnOnce(Rc<World>) + Send + 'static) {
    seeds::run_story(async move |dir| {
        let round_ms = round.as_millis();
        let options = format!("{OPTIONS} remote.log.manager.task.interval.ms={round_ms}");
        let cluster = Cluster::random(dir, &[&[BOTH]], Timeouts::Default, &options);
        let world = World::new(cluster, &[]);
        world.tolerate_everything();
        world.cluster.node(NODE).start();
        world.settle().await;
        let client = Process::start(&world.cluster.client_hosts[0], std::future::pending());
        let story = client.spawn(async move { story(world).await });
        let ended = complete_within(STORY_TIMEOUT, "the end of the story", story);
        ended.await.unwrap();
    });
}

/// A topic whose first two segments are only in the store.
async fn topic_with_remote_part(world: &Rc<World>) -> TieredTopic {
    let topic = TieredTopic::create(world, TOPIC, &[NODE]).await;
    topic.write(13).await;
    await_local_start(&topic, 8).await;
    topic
}

/// Eight topics, of each of which a full store has refused an upload.
async fn refused_topics(world: &Rc<World>) -> Vec<TieredTopic> {
    world.store.content().health = Health::Full;
    let mut topics = Vec::new();
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        let topic = TieredTopic::create(world, name, &[NODE]).await;
        topic.write(9).await;
        topics.push(topic);
    }
    clock::sleep(3 * ROUND).await;
    topics
}

/// The uploads that fail in the next rounds. Each has new keys, which its node then deletes.
async fn count_refusals(world: &World, rounds: u32) -> usize {
    let count = || {
        let store = world.store.content();
        let segments = store.deleted.iter().filter(|it| it.ends_with(".log"));
        segments.count()
    };
    let before = count();
    clock::sleep(rounds * ROUND).await;
    count() - before
}

/// Ends the node with the worst loss of power for one topic. A random one might spare its records.
fn lose_unsynced_records(topic: &TieredTopic) {
    let node = topic.world.cluster.node(NODE);
    node.kill();
    let disk = node.host.copy_disk();
    let mut is_cut = false;
    for path in stored::segments(node, &topic.placed().dir_name).into_values() {
        let durable = node.host.durable_content(&path);
        let copy = disk.join(path.strip_prefix(node.host.dir()).unwrap());
        if is_cut {
            fs::remove_file(copy).unwrap()
        } else {
            fs::write(copy, &durable).unwrap()
        }
        is_cut |= durable != fs::read(path).unwrap();
    }
    node.host.replace_disk(Some(&disk));
}

fn local_start(topic: &TieredTopic) -> i64 {
    let segments = stored::segments(topic.world.cluster.node(NODE), &topic.placed().dir_name);
    segments.into_keys().next().unwrap()
}

async fn await_local_start(topic: &TieredTopic, offset: i64) {
    let has_risen = || local_start(topic) >= offset;
    poll("the deletion of local segments", has_risen).await;
}
