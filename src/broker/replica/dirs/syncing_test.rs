//! The list of synced topics in a log directory stays true while `flush.messages` changes.

use super::moves_test::TestNode;
use crate::metadata_updates_test::{apply, topic_option};
use crate::partition::config::synced_topics;
use barnabas_os::sim_disk::{self, Lack};
use barnabas_os::testkit::TempDir;

fn set_flush_messages(node: &TestNode, value: Option<&str>) {
    apply(&node.manager, [topic_option("t", "flush.messages", value)]);
}

fn is_proof_current(node: &TestNode) -> bool {
    let topics = synced_topics(&node.manager.options.current(), &node.metadata());
    node.partition().dir().sync_proof.is_current(&topics)
}

fn syncs_every_record(node: &TestNode) -> bool {
    node.partition().reader().config().syncs_every_record()
}

#[test]
fn earlier_records_are_flushed_before_their_topic_counts_as_synced() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    node.append(3);
    assert_eq!(node.partition().reader().durable_offset(), 0);
    set_flush_messages(&node, Some("1"));
    assert!(is_proof_current(&node));
    assert_eq!(node.partition().reader().durable_offset(), 3);
}

#[test]
fn a_topic_counts_as_synced_only_once_its_flush_and_the_proof_have_succeeded() {
    for lack in [Lack::Space, Lack::Descriptors { opens_left: 0 }] {
        let dir = TempDir::in_memory();
        let node = TestNode::start(dir.path(), None, 0);
        node.append(3);
        sim_disk::start_recording_in(dir.path()).unwrap();
        sim_disk::set_lack(Some(lack));
        set_flush_messages(&node, Some("1"));
        sim_disk::stop_recording();
        assert!(syncs_every_record(&node) && !is_proof_current(&node));
        apply(&node.manager, []);
        assert!(is_proof_current(&node) && !node.manager.dirs().has_offline());
        assert_eq!(node.partition().reader().durable_offset(), 3);
    }
}

#[test]
fn a_log_goes_on_syncing_until_its_topic_has_left_the_proof() {
    let dir = TempDir::in_memory();
    let node = TestNode::start(dir.path(), None, 0);
    set_flush_messages(&node, Some("1"));
    sim_disk::start_recording_in(dir.path()).unwrap();
    sim_disk::set_lack(Some(Lack::Descriptors { opens_left: 0 }));
    set_flush_messages(&node, None);
    sim_disk::stop_recording();
    assert!(syncs_every_record(&node) && !node.manager.dirs().has_offline());
    apply(&node.manager, []);
    assert!(!syncs_every_record(&node) && is_proof_current(&node));
}
