use tokio::sync::watch;

use super::super::group::records::{OffsetCommitKey, OffsetCommitValue};
use super::super::shards::{Shard, ShardState};
use super::super::testkit::{OFFSETS_TOPIC_ID, TestGroupNode, topic_id};
use super::*;
use barnabas_base::LeaderEpoch;
use barnabas_log::config::LogConfig;
use barnabas_os::clock;

fn removed_topic(name: &str) -> BTreeMap<TopicId, Arc<str>> {
    BTreeMap::from([(topic_id(1), Arc::from(name))])
}

fn offset(topic: &str, offset: i64) -> (String, i64) {
    (topic.to_owned(), offset)
}

fn heartbeat(group: &str) -> Heartbeat {
    Heartbeat {
        group: group.into(),
        generation: 3,
        member: "m".into(),
        instance: None,
    }
}

/// Sets `max.message.bytes` for the topic of a partition.
fn set_max_message_bytes(partition: &Partition, max_message_bytes: usize) {
    let config = LogConfig {
        max_message_bytes,
        ..LogConfig::default()
    };
    partition.with_log(|log| log.set_config(config.into()));
}

#[tokio::test]
async fn a_topic_deleted_while_groups_load_leaves_no_offset() {
    let mut node = TestGroupNode::start(&[]);
    node.commit("t", 70).await.unwrap();
    node.commit("u", 7).await.unwrap();
    node.reload_groups();
    // The loader has not run yet, and the metadata update does not wait for it.
    let removed = removed_topic("t");
    node.groups.remove_offsets_of_topics(&removed).await;
    // The client may have sent this commit before the topic was deleted.
    let waited = node.commit("t", 71).await;
    assert_eq!(waited, Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(node.committed_offsets().await, [offset("u", 7)]);
    node.commit("t", 5).await.unwrap();
    node.reload_groups();
    let committed = node.committed_offsets().await;
    assert_eq!(committed, [offset("t", 5), offset("u", 7)]);
}

/// Commits offset 70 for the topic `t` and deletes the topic while the log rejects all records.
async fn node_with_failed_removal() -> (TestGroupNode, Arc<Partition>) {
    let node = TestGroupNode::start(&[]);
    node.commit("t", 70).await.unwrap();
    let partition = node.replicas.partition(OFFSETS_TOPIC_ID, 0).unwrap();
    set_max_message_bytes(&partition, 0);
    let removed = removed_topic("t");
    node.groups.remove_offsets_of_topics(&removed).await;
    (node, partition)
}

#[tokio::test(start_paused = true)]
async fn a_refused_offset_removal_is_repeated_until_the_log_accepts_it() {
    let (node, partition) = node_with_failed_removal().await;
    assert_eq!(node.committed_offsets().await, [offset("t", 70)]);
    set_max_message_bytes(&partition, 10_000);
    clock::sleep(Duration::from_secs(1)).await;
    assert_eq!(node.committed_offsets().await, []);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_succeed_while_groups_load() {
    let node = TestGroupNode::start(&[]);
    let (_loader, machine) = watch::channel(ShardState::Loading);
    let loading = Shard {
        partition: node.replicas.partition(OFFSETS_TOPIC_ID, 0).unwrap(),
        epoch: LeaderEpoch(0),
        machine,
        missed_changes: Arc::default(),
    };
    let partition = (OFFSETS_TOPIC_ID, 0);
    node.groups.shards.shards.lock().insert(partition, loading);
    assert_eq!(node.groups.heartbeat(heartbeat("g")).await, Ok(()));
    let nameless = node.groups.heartbeat(heartbeat("")).await;
    assert_eq!(nameless, Err(ErrorCode::InvalidGroupId));
    let commit = node.commit("t", 1).await;
    assert_eq!(commit, Err(ErrorCode::CoordinatorLoadInProgress));
}

#[tokio::test]
async fn the_record_size_limit_follows_max_message_bytes() {
    let node = TestGroupNode::start(&[]);
    let partition = node.replicas.partition(OFFSETS_TOPIC_ID, 0).unwrap();
    let key = OffsetCommitKey {
        group: "g".into(),
        topic: "t".into(),
        partition: 0,
    };
    let value = OffsetCommitValue {
        metadata: "m".repeat(3000).into(),
        ..OffsetCommitValue::default()
    };
    let record = GroupRecord::OffsetCommit(key, Some(value));
    let fits = || record_fits(&partition, &record, Compression::default());
    assert!(fits());
    for (max_message_bytes, expected) in [(2000, false), (4000, true)] {
        set_max_message_bytes(&partition, max_message_bytes);
        assert_eq!(fits(), expected);
    }
}

#[tokio::test]
async fn a_refused_commit_changes_nothing_for_others() {
    let node = TestGroupNode::start(&[]);
    node.commit("t", 70).await.unwrap();
    let partition = node.replicas.partition(OFFSETS_TOPIC_ID, 0).unwrap();
    let key = (OFFSETS_TOPIC_ID, 0);
    let shard = node.groups.shards.shards.lock()[&key].clone();
    set_max_message_bytes(&partition, 0);
    let refused = node.commit("t", 71).await;
    assert_eq!(refused, Err(ErrorCode::UnknownServerError));
    assert_eq!(node.committed_offsets().await, [offset("t", 70)]);
    set_max_message_bytes(&partition, 10_000);
    node.commit("t", 72).await.unwrap();
    assert_eq!(node.committed_offsets().await, [offset("t", 72)]);
    // The state machine is still the same one: the partition was not read again.
    let now = node.groups.shards.shards.lock()[&key].clone();
    assert!(now.machine.same_channel(&shard.machine));
}

#[tokio::test]
async fn a_group_id_that_no_record_could_hold_is_refused() {
    let node = TestGroupNode::start(&[]);
    for (length, code) in [
        (KEY_STRING_BYTES_MAX, ErrorCode::UnknownMemberId),
        (KEY_STRING_BYTES_MAX + 1, ErrorCode::InvalidGroupId),
    ] {
        let request = heartbeat(&"g".repeat(length));
        assert_eq!(node.groups.heartbeat(request).await, Err(code));
    }
}
