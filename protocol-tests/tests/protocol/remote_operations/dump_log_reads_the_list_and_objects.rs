//! `barnabas dump-log` prints the list of remote segments, and an object of the store.

use std::path::PathBuf;

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::log_dirs::{files_below, utf8, with_suffix};
use protocol_tests::topics::{delete_records, delete_topic};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::{LIST, create_copied_topic, size_of, start_with_store};

const DECODER: &str = "--remote-log-metadata-decoder";

fn dump(files: &str, option: &str) -> String {
    let output = run_built_in_tool("dump-log", &["--files", files, option], b"");
    assert_eq!((&*output.status, &*output.stderr), ("0", ""));
    output.stdout
}

fn files_of_list(broker: &Broker) -> String {
    let files = (0..2).flat_map(|it| files_below(&broker.log_dir().join(format!("{LIST}-{it}"))));
    let files = with_suffix(files.collect(), ".log");
    Vec::from_iter(files.iter().map(|it| utf8(it))).join(",")
}

/// Deletes the first segment and then the topic, so that the list has each kind of record.
fn delete_in_steps(broker: &Broker, topic: &str) {
    let mut client = Connection::open(broker);
    let files = files_of_list(broker);
    let wait_for = |state| {
        let has_it = || run_built_in_tool("dump-log", &["--files", &files, DECODER], b"");
        broker.wait_until(state, || has_it().stdout.contains(state));
    };
    delete_records(&mut client, topic, 1);
    wait_for("DELETE_SEGMENT_FINISHED");
    delete_topic(&mut client, topic);
    wait_for("DELETE_PARTITION_FINISHED");
}

#[test]
fn each_record_of_the_list_is_decoded() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[]);
    let object: PathBuf = create_copied_topic(&broker, "t", 2).remove(0);
    let size = size_of(&object);
    let folder = utf8(object.ancestors().nth(2).unwrap());
    let partition = format!("{}:t-0", &folder[folder.len() - 22..]);
    let id = &object.file_stem().unwrap().to_str().unwrap()[21..];
    let id =
        format!("remoteLogSegmentId=RemoteLogSegmentId{{topicIdPartition={partition}, id={id}}}");
    delete_in_steps(&broker, "t");
    Connection::open(&broker).produce(LIST, -1, &[b"no record"]);

    let text = dump(&files_of_list(&broker), DECODER);
    for expected in [
        format!(
            " payload: RemoteLogSegmentMetadata{{{id}, startOffset=0, endOffset=0, brokerId=1, "
        ),
        format!("segmentLeaderEpochs={{0=0}}, segmentSizeInBytes={size}, customMetadata=Optional["),
        "state=COPY_SEGMENT_STARTED, txnIdxEmpty=true}\n".to_owned(),
        format!("Update{{{id}, customMetadata=Optional.empty, state=COPY_SEGMENT_FINISHED, "),
        format!("Metadata{{topicPartition={partition}, state=DELETE_PARTITION_MARKED, "),
        " payload: Error at offset ".to_owned(),
    ] {
        assert!(text.contains(&expected), "{expected}\n{text}");
    }
}

#[test]
fn an_object_is_printed_like_its_segment() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[]);
    let objects = create_copied_topic(&broker, "t", 2);
    let text = dump(utf8(&objects[1]), "--print-data-log");
    let payload = format!("payload: {}\n", "x".repeat(600));
    for expected in ["\nLog starting offset: 1\n", "\n| offset: 1 ", &payload] {
        assert!(text.contains(expected), "{text}");
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::built_in_tools::assert_same_output_for;
    use protocol_tests::stock::{StockTools, step};

    use super::*;

    #[test]
    fn the_list_is_printed_as_by_kafkas_tool() {
        skip_unless_barnabas!();
        let mut broker = start_with_store(&[]);
        create_copied_topic(&broker, "t", 2);
        delete_in_steps(&broker, "t");
        // A running broker could add a mark to the list after only one of the tools has read it.
        broker.stop();
        let steps = [step(&format!(
            "kafka-dump-log --files {} {DECODER}",
            files_of_list(&broker)
        ))];
        assert_same_output_for(&broker, &mut StockTools::start(), &steps, |_, text| {
            text.to_owned()
        });
    }
}
