//! A coordinator that has missed the deletion of a topic gives its offsets to no new topic.

use std::fs;
use std::path::Path;

use kafka_protocol::messages::OffsetFetchRequest;
use protocol_tests::log_dirs::paths_in;
use protocol_tests::metrics::commit;
use protocol_tests::topics::delete_topic;
use protocol_tests::transactions::stable_offset;
use protocol_tests::wire::{Connection, commit_request, group_id};
use protocol_tests::{Broker, skip_unless_barnabas};

fn replace_files(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir(to).unwrap();
    for file in paths_in(from) {
        fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
    }
}

fn topics_with_offsets(client: &mut Connection, group: &str) -> Vec<String> {
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(group))
        .with_topics(None);
    let topics = client.call(7, &request).topics;
    topics.iter().map(|it| it.name.to_string()).collect()
}

#[test]
fn offsets_whose_removal_was_lost_do_not_count_for_a_new_topic() {
    skip_unless_barnabas!();
    let mut broker = Broker::start_with(&[("offsets.topic.num.partitions", "1")]);
    let mut client = Connection::open(&broker);
    for topic in ["kept", "again"] {
        client.create_topic(topic, 1);
        commit(&mut client, "usual", topic, 5);
        // Such a commit is stored in an older version of the record.
        let request = commit_request("own-retention", topic, 5).with_retention_time_ms(3_600_000);
        assert_eq!(
            client.call(2, &request).topics[0].partitions[0].error_code,
            0
        );
    }
    let offsets = broker.log_dir().join("__consumer_offsets-0");
    let before = broker.directory().join("before-the-deletion");
    replace_files(&offsets, &before);
    delete_topic(&mut client, "again");
    client.create_topic("again", 1);
    // The power fails: the metadata was synced, but the tombstones were not.
    broker.kill();
    replace_files(&before, &offsets);
    broker.restart();

    let mut client = Connection::open(&broker);
    for group in ["usual", "own-retention"] {
        assert_eq!(stable_offset(&mut client, group, "kept"), Some(5));
        assert_eq!(
            stable_offset(&mut client, group, "again"),
            Some(-1),
            "{group}"
        );
        assert_eq!(topics_with_offsets(&mut client, group), ["kept"]);
        commit(&mut client, group, "again", 2);
        assert_eq!(stable_offset(&mut client, group, "again"), Some(2));
    }
}
