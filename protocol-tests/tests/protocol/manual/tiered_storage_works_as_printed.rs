//! The commands of the page on tiered storage. The test stands in for the shell, and adds a port.

use std::path::PathBuf;
use std::process::Command;

use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::log_dirs::{names_in, segment_objects_below, utf8};
use protocol_tests::page::Page;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::Connection;

#[test]
fn a_record_moves_to_the_store_is_read_and_is_deleted() {
    skip_unless_barnabas!();
    let steps = Page::read("operate/tiered-storage.md").steps();
    let [start, write, read, switch_off] = &steps[..] else {
        panic!("the page has other commands");
    };
    let directory = tempfile::tempdir().unwrap();
    let port = free_port();
    let address = format!("127.0.0.1:{port}");
    let command = |line: &str| {
        let words = line.strip_prefix("barnabas ").unwrap().split_whitespace();
        let mut command = Command::new(binary());
        without_kafka_variables(&mut command)
            .args(words.map(|it| it.trim_matches('"').replace("$PWD", utf8(directory.path()))))
            .env("BARNABAS_BOOTSTRAP_SERVER", &address)
            .current_dir(directory.path());
        command
    };
    let output_of = |line: &str| {
        let piped = line
            .strip_prefix("echo ")
            .and_then(|it| it.split_once(" | "));
        let (input, line) = piped.map_or((String::new(), line), |it| (format!("{}\n", it.0), it.1));
        let output = run(line, &mut command(line), input.as_bytes(), LIMIT).expect_success();
        output.text() + &output.stderr
    };
    let follow = |commands: &str| String::from_iter(commands.lines().map(output_of));
    let suffixes = || {
        let files = segment_objects_below(&directory.path().join("store"));
        let suffix = |it: &PathBuf| it.extension().unwrap().display().to_string();
        Vec::from_iter(files.iter().map(suffix))
    };

    let line = format!("{} --port {port}", start.commands);
    let _node = RunningProgram::start("barnabas start", &mut command(&line));
    wait_until("the node listens", || {
        Connection::try_open(&address, LIMIT).is_ok()
    });
    follow(write.commands);
    let mut client = Connection::open_to_port(port);
    wait_until("the record has left the disk", || {
        client.local_start_offset("events") == 1
    });
    assert_eq!(follow(read.commands), read.output);
    assert_eq!(suffixes(), ["indexes", "log", "manifest"]);
    assert!(directory.path().join("store/barnabas/owner").exists());

    follow(switch_off.commands);
    wait_until("the log begins at its local part", || {
        client.start_offset("events") == 1
    });
    // A store removes each folder with its last object.
    wait_until("the objects are gone", || {
        names_in(&directory.path().join("store")) == ["barnabas"]
    });
}
