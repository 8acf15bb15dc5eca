//! Tests of the offsets that groups get for a restored topic.

use std::time::Duration;

use super::groups::{group_ids, offsets_of_topic, wait_for_cut_without};
use super::{LoadSource, Patience, Selection, Tolerance};
use crate::catalog::CutName;
use crate::cut::{Cut, SavedLog};
use crate::testkit::{TestBackup, cut, empty_log, topic_id};
use barnabas_base::TopicId;
use barnabas_coordinator::entry::StoredRecord;
use barnabas_coordinator::group::records::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use barnabas_coordinator::share_state::records::{
    ShareSnapshotValue, ShareUpdateValue, StateRecord,
};
use barnabas_coordinator::share_state::requests::{NO_START_OFFSET, SharePartitionKey};
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC};
use barnabas_os::clock;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::control::ControlRecord;

const TOPIC: &str = "orders";
const ID: TopicId = topic_id(1);
const OTHER_ID: TopicId = topic_id(2);

/// A cluster whose topic has one partition with 100 records.
struct Story {
    backup: TestBackup,
    topic: SavedLog,
    commits: SavedLog,
    share_states: SavedLog,
}

impl Story {
    fn begin() -> Self {
        let mut topic = empty_log(TOPIC, ID);
        topic.copy.end = 100;
        Self {
            backup: TestBackup::new(),
            topic,
            commits: empty_log(GROUP_METADATA_TOPIC, topic_id(8)),
            share_states: empty_log(SHARE_GROUP_STATE_TOPIC, topic_id(9)),
        }
    }

    async fn store(&mut self, record: GroupRecord) -> String {
        let batch = with_record(BatchBuilder::new(self.commits.copy.end), &record);
        self.backup.append(&mut self.commits, batch).await
    }

    fn transactional_batch(&self, producer: i64) -> BatchBuilder {
        let batch = BatchBuilder::new(self.commits.copy.end);
        batch.producer(producer, 0, 0).transactional()
    }

    async fn store_in_transaction(&mut self, producer: i64, record: GroupRecord) {
        let batch = with_record(self.transactional_batch(producer), &record);
        self.backup.append(&mut self.commits, batch).await;
    }

    async fn end_transaction(&mut self, producer: i64, committed: bool) -> String {
        let marker = ControlRecord::EndTransaction {
            committed,
            coordinator_epoch: 0,
        };
        let mut batch = self.transactional_batch(producer).control();
        batch.append(0, Some(&marker.key()), Some(&marker.value()), &[]);
        self.backup.append(&mut self.commits, batch).await
    }

    async fn store_share_state(&mut self, record: StateRecord) {
        let batch = with_record(BatchBuilder::new(self.share_states.copy.end), &record);
        self.backup.append(&mut self.share_states, batch).await;
    }

    async fn cut_with_topic(&self, number: i64) -> Cut {
        let logs = [&self.topic, &self.commits, &self.share_states];
        self.backup.write_cut(number, &logs).await
    }

    async fn cut_without_topic(&self, number: i64) -> Cut {
        let logs = [&self.commits, &self.share_states];
        self.backup.write_cut(number, &logs).await
    }

    fn source(&self) -> LoadSource<'_> {
        LoadSource {
            archive: &self.backup.archive,
            tolerance: Tolerance::default(),
            patience: Patience::Brief,
            progress: &|_, _| {},
        }
    }

    async fn offsets(&self) -> Vec<String> {
        offsets_in(&self.source(), &self.cut_with_topic(1).await, None).await
    }
}

/// The offsets that the groups get, each as `GROUP=OFFSET` or `share GROUP=OFFSET`.
async fn offsets_in(source: &LoadSource<'_>, cut: &Cut, next: Option<CutName>) -> Vec<String> {
    let selection = Selection::new(cut, Some(TOPIC));
    let (groups, _) = offsets_of_topic(source, &selection, next).await.unwrap();
    let mut offsets = Vec::new();
    for group in groups {
        let kind = if group.is_share_group { "share " } else { "" };
        for partition in group.partitions {
            offsets.push(format!("{kind}{}={}", group.id, partition.offset));
        }
    }
    offsets
}

fn with_record(mut batch: BatchBuilder, record: &impl StoredRecord) -> BatchBuilder {
    batch.append(0, Some(&record.key()), record.value().as_deref(), &[]);
    batch
}

fn key(group: &str, topic: &str, partition: i32) -> OffsetCommitKey {
    OffsetCommitKey {
        group: group.into(),
        topic: topic.into(),
        partition,
    }
}

fn commit_with(key: OffsetCommitKey, topic_id: TopicId, offset: i64) -> GroupRecord {
    let value = OffsetCommitValue {
        offset,
        topic_id,
        ..Default::default()
    };
    GroupRecord::OffsetCommit(key, Some(value))
}

fn commit(group: &str, offset: i64) -> GroupRecord {
    commit_with(key(group, TOPIC, 0), ID, offset)
}

fn tombstone(group: &str) -> GroupRecord {
    GroupRecord::OffsetCommit(key(group, TOPIC, 0), None)
}

fn share_key(group: &str, topic_id: TopicId) -> SharePartitionKey {
    SharePartitionKey {
        group: group.into(),
        topic_id,
        partition: 0,
    }
}

fn share_snapshot(group: &str, start_offset: Option<i64>) -> StateRecord {
    let value = start_offset.map(|start_offset| ShareSnapshotValue {
        start_offset,
        ..Default::default()
    });
    StateRecord::Snapshot(share_key(group, ID), value)
}

fn share_update(group: &str, topic_id: TopicId, start_offset: i64) -> StateRecord {
    let value = ShareUpdateValue {
        start_offset,
        ..Default::default()
    };
    StateRecord::Update(share_key(group, topic_id), value)
}

#[tokio::test]
async fn a_group_gets_its_last_offset_in_a_saved_partition_of_this_very_topic() {
    let mut story = Story::begin();
    for record in [
        commit("rewound", 9),
        commit("rewound", 0),
        commit("ahead", 101),
        commit("unset", -1),
        commit("deleted", 5),
        tombstone("deleted"),
        commit_with(key("without id", TOPIC, 0), TopicId::ZERO, 6),
        commit_with(key("of a namesake", TOPIC, 0), OTHER_ID, 7),
        commit_with(key("of another topic", "other", 0), TopicId::ZERO, 7),
        commit_with(key("of a later partition", TOPIC, 1), ID, 7),
    ] {
        story.store(record).await;
    }
    let expected = ["ahead=100", "rewound=0", "without id=6"];
    assert_eq!(story.offsets().await, expected);
}

#[tokio::test]
async fn an_offset_in_a_transaction_counts_from_its_commit_on() {
    let mut story = Story::begin();
    story.store(commit("g", 1)).await;
    story.store_in_transaction(7, commit("g", 2)).await;
    story.store_in_transaction(8, commit("g", 3)).await;
    assert_eq!(story.offsets().await, ["g=1"]);
    story.end_transaction(8, false).await;
    story.end_transaction(8, true).await;
    assert_eq!(story.offsets().await, ["g=1"]);
    story.end_transaction(7, true).await;
    assert_eq!(story.offsets().await, ["g=2"]);
}

#[tokio::test]
async fn a_transaction_that_ends_last_does_not_undo_a_later_commit_or_deletion() {
    let mut story = Story::begin();
    for group in ["deleted", "overtaken", "untouched"] {
        story.store_in_transaction(7, commit(group, 1)).await;
    }
    story.store(commit("overtaken", 2)).await;
    story.store(tombstone("deleted")).await;
    story.end_transaction(7, true).await;
    assert_eq!(story.offsets().await, ["overtaken=2", "untouched=1"]);
}

#[tokio::test]
async fn a_transaction_whose_end_may_be_lost_does_not_count() {
    let mut story = Story::begin();
    story.store(commit("g", 1)).await;
    story.store_in_transaction(7, commit("g", 2)).await;
    let abort = story.end_transaction(7, false).await;
    story.store_in_transaction(7, commit("later", 3)).await;
    story.end_transaction(7, true).await;
    let cut = story.cut_with_topic(1).await;
    story.backup.lose(&abort);

    let mut source = story.source();
    let selection = Selection::new(&cut, Some(TOPIC));
    let refused = offsets_of_topic(&source, &selection, None).await;
    assert_eq!(refused.unwrap_err().lost_object(), Some(abort.as_str()));
    source.tolerance.accepts_more = true;
    assert_eq!(offsets_in(&source, &cut, None).await, ["g=1", "later=3"]);
}

#[tokio::test]
async fn a_share_group_gets_the_last_start_offset_in_its_snapshots_and_updates() {
    let mut story = Story::begin();
    for record in [
        share_snapshot("deleted", Some(4)),
        share_snapshot("deleted", None),
        share_snapshot("g", Some(5)),
        share_update("g", ID, 8),
        share_update("g", ID, NO_START_OFFSET),
        share_update("g", OTHER_ID, 9),
        share_snapshot("uninitialized", Some(NO_START_OFFSET)),
    ] {
        story.store_share_state(record).await;
    }
    assert_eq!(story.offsets().await, ["share g=8"]);
}

#[tokio::test]
async fn commits_between_the_last_cut_of_a_topic_and_its_deletion_count() {
    let mut story = Story::begin();
    story.store(commit("left", 1)).await;
    story.store(tombstone("left")).await;
    story.store(commit("g", 1)).await;
    story.store_in_transaction(7, commit("t", 3)).await;
    story.store_share_state(share_snapshot("s", Some(1))).await;
    let last = story.cut_with_topic(1).await;

    story.store(commit("g", 2)).await;
    story.end_transaction(7, true).await;
    story.store_share_state(share_update("s", ID, 4)).await;
    let before_deletion = story.cut_with_topic(2).await;
    story.store(tombstone("g")).await;
    story.store_share_state(share_snapshot("s", None)).await;
    let of_namesake = commit_with(key("g", TOPIC, 0), OTHER_ID, 50);
    story.store(of_namesake).await;
    let mut after_deletion = story.cut_without_topic(3).await;

    let source = story.source();
    let offsets = |next: &Cut| offsets_in(&source, &last, Some(next.name()));
    assert_eq!(offsets(&after_deletion).await, ["g=2", "t=3", "share s=4"]);
    let of_last_cut = ["g=1", "share s=1"];
    assert_eq!(offsets(&before_deletion).await, of_last_cut);

    story.backup.lose(&after_deletion.name().to_string());
    assert_eq!(offsets(&after_deletion).await, of_last_cut);

    // The logs of a restored cluster do not continue those of the last cut.
    after_deletion.id.generation += 1;
    source.archive.write_cut(&after_deletion).await.unwrap();
    assert_eq!(offsets(&after_deletion).await, of_last_cut);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_deletion_ends_with_the_first_complete_cut_without_the_topic() {
    let story = Story::begin();
    let archive = &story.backup.archive;
    story.cut_without_topic(1).await;
    let last = story.cut_with_topic(2).await.name();
    story.cut_with_topic(3).await;
    let mut incomplete = cut(4, &[]);
    incomplete.is_complete = false;
    archive.write_cut(&incomplete).await.unwrap();
    let limit = Duration::from_secs(10);
    let wait = || wait_for_cut_without(archive, ID, last, clock::now() + limit);
    let began = clock::now();
    assert_eq!(wait().await.unwrap(), None);
    assert!((limit..limit * 2).contains(&(clock::now() - began)));

    let delete = async {
        clock::sleep(limit / 2).await;
        story.cut_without_topic(5).await.name()
    };
    let (found, first) = tokio::join!(wait(), delete);
    assert_eq!(found.unwrap(), Some(first));
    story.cut_without_topic(6).await;
    assert_eq!(wait().await.unwrap(), Some(first));
}

#[tokio::test]
async fn the_ids_of_groups_are_read_only_up_to_a_limit_of_bytes() {
    let mut story = Story::begin();
    story.store(commit("a", 1)).await;
    story.store_in_transaction(7, commit("b", 1)).await;
    let cut = story.cut_with_topic(1).await;
    let bytes = cut.packs().map(|it| it.bytes).sum();
    let ids = |bytes_max| group_ids(&story.backup.archive, &cut, bytes_max);
    let both = ["a".into(), "b".into()].into();
    assert_eq!(ids(bytes).await.unwrap(), Some(both));
    assert_eq!(ids(bytes - 1).await.unwrap(), None);
}
