//! Each row and each key of a file has its effect, or the tool names its place.

use std::fs;

use protocol_tests::built_in_tools::run_built_in_steps;
use protocol_tests::features::set_feature;
use protocol_tests::metrics::commit;
use protocol_tests::stock::{ToolOutput, step};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

fn start() -> Broker {
    let broker = Broker::start_with(&[("offsets.topic.num.partitions", "1")]);
    let mut client = Connection::open(&broker);
    set_feature(&mut client, "streams.version", 1);
    client.create_topic("t", 2);
    client.produce("t", -1, &[b"0", b"1", b"2"]);
    commit(&mut client, "g", "t", 1);
    broker
}

/// Runs a command line that ends with the option for a file.
fn run(broker: &Broker, line: &str, content: impl AsRef<[u8]>) -> ToolOutput {
    fs::write(broker.directory().join("file"), content).unwrap();
    let line = format!("{line} {{directory}}/file --bootstrap-server {{bootstrap}}");
    run_built_in_steps(broker, &[step(&line)]).remove(0)
}

#[track_caller]
fn expect(output: &ToolOutput, texts: &[&str]) {
    let all = format!("{}{}", output.stdout, output.stderr);
    assert!(texts.iter().all(|it| all.contains(it)), "{texts:?}: {all}");
}

#[test]
fn offsets_from_a_spreadsheet_are_those_of_a_clean_file() {
    skip_unless_barnabas!();
    let broker = start();
    let wide = "\u{feff}q\tt\t0\t2\r\nq\tt\t1\t0\r\n".encode_utf16();
    let wide = Vec::from_iter(wide.flat_map(u16::to_le_bytes));
    let files = [
        "\u{feff}q,t,0,2\nq,t,1,0".as_bytes(),
        &wide,
        b"sep=;\r\nGROUP;TOPIC;PARTITION;NEW-OFFSET\r\n\r\n\"q\";\"t\";\"0\";2\r\n;;;\r\nq;t;1;0;;\r\n",
        b"Offset, Partition, Topic, Note\r2, 0, t, \"a, b\"\r0, 1, t\r",
    ];
    for tool in ["consumer-groups", "share-groups", "streams-groups"] {
        let line = format!("{tool} --reset-offsets --group q --dry-run --export --from-file");
        for file in files {
            let output = run(&broker, &line, file);
            assert_eq!(output.stdout, "t,0,2\nt,1,0\n\n", "{tool}");
            if file.starts_with(b"Offset") {
                expect(&output, &["the column \"Note\" is not used"]);
            } else {
                assert_eq!(output.stderr, "", "{tool}");
            }
        }
        let output = run(&broker, &line, "q;t;0;2\n\nq;t;1;1,2E+11\n");
        expect(
            &output,
            &["file, line 3: the offset \"1,2E+11\" is not a whole number"],
        );
    }
}

#[test]
fn rows_without_effect_are_named_by_their_lines() {
    skip_unless_barnabas!();
    let broker = start();
    let reset = "consumer-groups --reset-offsets --all-groups --execute";
    let file = "\u{feff}g,t,0,0\ngg,t,1,0\ng,t,0,2\n";
    let output = run(&broker, &format!("{reset} --export --from-file"), file);
    assert_eq!((&*output.status, &*output.stdout), ("0", "g,t,0,2\n\n"));
    let unused = [
        "line 2: not used, because the group 'gg'",
        "line 1: not used, because line 3",
    ];
    expect(&output, &unused);
    assert_eq!(
        run(&broker, &format!("{reset} --json --from-file"), file).status,
        "1"
    );

    let reset = "consumer-groups --reset-offsets --group g --group h --execute --from-file";
    let output = run(&broker, reset, "g,t,0,3\nh,tt,0,0\nh,t,2,0\n");
    expect(
        &output,
        &["line 2: topic tt does not exist; line 3: topic t has no partition 2"],
    );
    let current = "kafka-consumer-groups --bootstrap-server {bootstrap} --reset-offsets --group g \
                   --all-topics --to-current --dry-run --export";
    assert_eq!(
        run_built_in_steps(&broker, &[step(current)])[0].stdout,
        "t,0,2\n\n"
    );
}

#[test]
fn a_mistake_in_a_json_file_is_named_with_its_place() {
    skip_unless_barnabas!();
    let broker = start();
    let file = r#"{"partitions": [
 {"topic": "t", "partition": 1, "partition": 0, "offset": 0, "replicas": [1], "log_dir": []},
 {"topic": "t", "partition": "1", "offset": 0, "replicas": [1]}
], "verison": 1}"#;
    let verify = "reassign-partitions --verify --reassignment-json-file";
    for line in [
        verify,
        "leader-election --election-type preferred --path-to-json-file",
        "delete-records --offset-json-file",
        "balance --plan",
    ] {
        let output = run(&broker, line, file);
        assert_eq!(output.status, "1", "{line}");
        let places = [
            "line 3, column 30, partitions[1].partition: Expected `Integer` value",
            "line 2, column 46, partitions[0].partition: the key `partition` is repeated",
            "partitions[0].log_dir: the key `log_dir` is unknown",
            "line 4, column 15, verison: the key `verison` is unknown",
        ];
        expect(&output, &places);
    }
    let output = run(&broker, verify, file.replace("\"1\"", "0"));
    expect(&output, &["several entries for t-0"]);
    let generate = "reassign-partitions --generate --broker-list 1 --topics-to-move-json-file";
    let output = run(&broker, generate, r#"{"topic": [{"topic": "t"}]}"#);
    expect(&output, &["the keys here are version, topics"]);
}
