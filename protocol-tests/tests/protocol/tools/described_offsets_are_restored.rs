//! `--reset-offsets --from-file` restores a backup that `--describe` has printed.

use std::fs;

use protocol_tests::metrics::commit;
use protocol_tests::transactions::stable_offset;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::output;

#[test]
fn the_document_and_the_table_bring_back_changed_and_deleted_groups() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[("offsets.topic.num.partitions", "1")]);
    let run = |line: &str| output(&broker.bootstrap(), &format!("consumer-groups {line}"));
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"a", b"b", b"c"]);
    commit(&mut client, "billing", "t", 1);
    commit(&mut client, "mail", "t", 2);
    let table = run("--describe --all-groups");
    let row = |line: &str| Vec::from_iter(line.split_whitespace()).join(";") + "\r\n";
    let spreadsheet = format!("\u{feff}{}", String::from_iter(table.lines().map(row)));
    let file = broker.directory().join("backup");
    for backup in [
        run("--describe --all-groups --json"),
        run("--describe --all-groups --verbose"),
        table,
        spreadsheet,
    ] {
        fs::write(&file, &backup).unwrap();
        commit(&mut client, "billing", "t", 3);
        run("--delete --group mail");
        let file = file.display();
        let said = run(&format!(
            "--reset-offsets --all-groups --from-file {file} --execute"
        ));
        let offsets = ["billing", "mail"].map(|group| stable_offset(&mut client, group, "t"));
        assert_eq!(offsets, [Some(1), Some(2)], "{backup}{said}");
    }
}
