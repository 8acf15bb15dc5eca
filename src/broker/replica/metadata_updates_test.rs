//! A change of the metadata costs only what it concerns.

use std::sync::Arc;

use super::dirs::moves_test::{ME, TestNode};
use super::manager::ReplicaManager;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, TopicId, Uuid};
use barnabas_config::options::EffectiveOptions;
use barnabas_log::config::LogConfig;
use barnabas_log::dirs::LogHandle;
use barnabas_log::testkit::{batch, client_append};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::record::{
    ConfigRecord, NO_LEADER, PartitionChangeRecord, PartitionRecord, Record, RemoveTopicRecord,
    TopicRecord,
};
use barnabas_os::allocator::allocated_bytes;
use barnabas_os::disk::Disk;
use barnabas_os::testkit::TempDir;

pub(super) fn topic_id(number: u32) -> TopicId {
    TopicId(Uuid((u128::from(number) << 64 | 2).to_be_bytes()))
}

/// The records of a topic with one partition and one option, whose name could collide.
pub(super) fn creation_on(number: u32, replicas: &[NodeId]) -> [Record; 3] {
    named_creation(&format!("topic.{number}"), number, replicas)
}

pub(super) fn named_creation(name: &str, number: u32, replicas: &[NodeId]) -> [Record; 3] {
    let topic_id = topic_id(number);
    let topic = TopicRecord {
        name: name.into(),
        topic_id,
    };
    let option = topic_option(name, "retention.ms", Some("5000"));
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: replicas[0],
        leader_epoch: LeaderEpoch(0),
        directories: vec![DirectoryId::UNASSIGNED; replicas.len()],
        ..PartitionRecord::default()
    };
    [topic.into(), option, partition.into()]
}

/// Sets an option of a topic, or removes it with `None`.
pub(super) fn topic_option(topic: &str, name: &str, value: Option<&str>) -> Record {
    let option = ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.into(),
        name: name.into(),
        value: value.map(Into::into),
    };
    option.into()
}

/// Gives the partition of a topic this ISR, whose first member becomes the leader.
pub(super) fn election(number: u32, isr: &[NodeId]) -> Record {
    let change = PartitionChangeRecord {
        topic_id: topic_id(number),
        partition_id: 0,
        isr: Some(isr.to_vec()),
        leader: isr.first().copied().unwrap_or(NO_LEADER),
        ..PartitionChangeRecord::default()
    };
    change.into()
}

fn creation(number: u32) -> [Record; 3] {
    creation_on(number, &[ME])
}

pub(super) fn deletion(number: u32) -> [Record; 1] {
    let topic_id = topic_id(number);
    [RemoveTopicRecord { topic_id }.into()]
}

pub(super) fn apply(
    manager: &ReplicaManager,
    records: impl IntoIterator<Item = Record>,
) -> Arc<MetadataImage> {
    let before = manager.effective_image.borrow().clone();
    let mut after = MetadataImage::clone(&before);
    let mut changes = Changes::default();
    for record in records {
        after.replay_and_track(&record, &mut changes).unwrap();
    }
    let after = Arc::new(after);
    manager.apply_metadata_changes(&after, &changes);
    after
}

/// Each copy of a map, list of partitions and text of a checkpoint shows in the allocated bytes.
#[test]
fn a_topic_comes_and_goes_at_the_same_cost_among_few_and_many() {
    let cost_among = |others: u32| {
        let dir = TempDir::in_memory();
        let paths = [dir.path().join("a"), dir.path().join("b")];
        let node = TestNode::start_on(&paths, None, 0);
        apply(&node.manager, (1..=others).flat_map(creation));
        let dirs = node.manager.dirs();
        let in_first = |it: &&(_, LogHandle)| it.1.dir.path() == paths[0];
        let in_first = dirs.logs().iter().filter(in_first).count();
        assert!(in_first.abs_diff(dirs.logs().len() / 2) <= 16, "{in_first}");
        let cost = |_| {
            let before = allocated_bytes();
            apply(&node.manager, creation(0));
            assert!(node.manager.partition(topic_id(0), 0).is_some());
            apply(&node.manager, deletion(0));
            assert!(node.manager.partition(topic_id(0), 0).is_none());
            allocated_bytes() - before
        };
        // A table may grow in one of the rounds.
        (0..3).map(cost).min().unwrap()
    };
    let few = cost_among(100);
    let many = cost_among(3000);
    assert!(many <= few + (16 << 10), "{few} and {many} bytes");
}

#[test]
fn the_offsets_of_a_deleted_topic_leave_each_checkpoint_that_has_them() {
    let dir = TempDir::in_memory();
    let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
    apply(&node.manager, (1..=2).flat_map(creation));
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    partition.with_log(|log| {
        log.append(&batch(3, 10), client_append(0)).unwrap();
        log.advance_log_start_offset(1).unwrap();
    });
    partition.flush_now().unwrap();
    assert!(node.manager.dirs().checkpoint().is_empty());
    node.manager
        .checkpoint_high_watermarks(&node.manager.dirs().dirs()[0]);
    let files_with_topic = || {
        let names = ["recovery-point", "log-start", "replication"].into_iter();
        let read = |name| Disk.read(&dir.path().join(format!("{name}-offset-checkpoint")));
        let texts = names.map(|name| String::from_utf8(read(name).unwrap()).unwrap());
        texts.filter(|text| text.contains("topic.1 ")).count()
    };
    apply(&node.manager, deletion(2));
    assert_eq!(files_with_topic(), 3);
    apply(&node.manager, deletion(1));
    assert_eq!(files_with_topic(), 0);
}

/// Sets an option of a broker as the node does: first in its options, and then for its partitions.
fn set_broker_option(manager: &ReplicaManager, broker: NodeId, name: &str, value: Option<&str>) {
    let mut layers = manager.options.current().layers.clone();
    if broker == ME {
        layers.node.0.remove(name);
        layers
            .node
            .0
            .extend(value.map(|it| (name.to_owned(), it.to_owned())));
    }
    let config = manager.options.current().config.clone();
    manager.options.replace(EffectiveOptions { layers, config });
    let record = ConfigRecord {
        resource_type: ResourceType::Broker.code(),
        resource_name: broker.to_string(),
        name: name.into(),
        value: value.map(Into::into),
    };
    apply(manager, [record.into()]);
}

#[test]
fn a_log_is_configured_again_only_for_options_that_it_may_inherit() {
    let dir = TempDir::in_memory();
    let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
    apply(&node.manager, creation(1));
    let partition = node.manager.partition(topic_id(1), 0).unwrap();
    let other = NodeId(ME.0 + 1);
    for (broker, name, value, is_configured) in [
        // The first change has nothing to be compared with.
        (other, "log.segment.bytes", Some("3000000"), true),
        (other, "log.segment.bytes", Some("2000000"), false),
        (ME, "leader.replication.throttled.rate", Some("1000"), false),
        (ME, "log.segment.bytes", Some("2000000"), true),
        (ME, "leader.replication.throttled.rate", None, false),
        (ME, "log.segment.bytes", None, true),
    ] {
        let marked = LogConfig {
            retention_ms: 1,
            ..partition.reader().config()
        };
        partition.with_log(|log| log.set_config(Arc::new(marked)));
        set_broker_option(&node.manager, broker, name, value);
        let is_replaced = partition.reader().config().retention_ms != 1;
        assert_eq!(is_replaced, is_configured, "{name}={value:?} of {broker}");
    }
}
