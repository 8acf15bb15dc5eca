//! When retention and compaction leave a log alone, and what they do with a damaged one.

use std::time::Duration;

use crate::dirs::moves_test::{TestNode, batches};
use crate::metadata_updates_test::{apply, topic_option};
use barnabas_log::testkit::write_file;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;

const FIRST_SEGMENT: &str = "a/t-0/00000000000000000000.log";

/// A node with two closed segments, each of which has one old record with the same key.
fn start(dir: &TempDir, policy: &str) -> TestNode {
    let node = TestNode::start_on(&["a", "b"].map(|it| dir.path().join(it)), None, 0);
    let option = topic_option("t", "cleanup.policy", Some(policy));
    apply(&node.manager, [option]);
    for end in [1, 2] {
        node.append(1);
        node.partition().with_log(|log| log.roll(end, 0)).unwrap();
    }
    node.partition().flush_now().unwrap();
    node
}

fn offsets_after_cleanup(node: &TestNode) -> Vec<i64> {
    node.manager.clean_all_now(&Tasks::new());
    batches(&node.partition()).into_keys().collect()
}

fn pin_for_backup(node: &TestNode) {
    let until = clock::now() + Duration::from_secs(3600);
    node.partition().pin_segments(Some(until));
}

#[test]
fn the_segments_stay_as_they_are_while_a_backup_needs_them() {
    for (policy, left) in [("compact", &[1][..]), ("delete", &[])] {
        let dir = TempDir::in_memory();
        let node = start(&dir, policy);
        pin_for_backup(&node);
        assert_eq!(offsets_after_cleanup(&node), [0, 1]);
        node.partition().pin_segments(None);
        assert_eq!(offsets_after_cleanup(&node), left);
    }
}

#[tokio::test]
async fn records_that_are_deleted_during_a_backup_keep_their_files_until_its_end() {
    let dir = TempDir::in_memory();
    let node = start(&dir, "delete");
    let option = topic_option("t", "retention.ms", Some("-1"));
    apply(&node.manager, [option]);
    pin_for_backup(&node);
    node.partition().delete_records(1).await.unwrap();
    assert_eq!(offsets_after_cleanup(&node), [1]);
    assert!(Disk.exists(&dir.path().join(FIRST_SEGMENT)));
    node.partition().pin_segments(None);
    assert_eq!(offsets_after_cleanup(&node), [1]);
    assert!(!Disk.exists(&dir.path().join(FIRST_SEGMENT)));
}

#[test]
fn a_log_that_moves_is_compacted_afterwards() {
    let dir = TempDir::in_memory();
    let node = start(&dir, "compact");
    node.request_move(&node.path(1)).unwrap();
    assert_eq!(offsets_after_cleanup(&node), [0, 1]);
    node.request_move(&node.path(0)).unwrap();
    assert_eq!(offsets_after_cleanup(&node), [1]);
    let partition = node.partition();
    assert_eq!(partition.dir().cleaned_to(&partition.name), Some(2));
}

#[test]
fn a_damaged_segment_ends_compaction_but_not_retention() {
    for (policy, uncleanable, log_start) in [("compact", 1, 0), ("delete", 0, 2)] {
        let dir = TempDir::in_memory();
        let node = start(&dir, policy);
        let segment = dir.path().join(FIRST_SEGMENT);
        let mut bytes = Disk.read(&segment).unwrap();
        bytes[100] ^= 1;
        write_file(&segment, &bytes);
        node.manager.clean_all_now(&Tasks::new());
        let by_dir = node.manager.cleaner_stats().uncleanable;
        assert_eq!(
            [by_dir[0].partitions, by_dir[1].partitions],
            [uncleanable, 0]
        );
        assert_eq!(node.partition().reader().log_start_offset(), log_start);
        let due = node.manager.background.take_due_work(clock::now());
        assert!(due.failed.is_empty());
    }
}
