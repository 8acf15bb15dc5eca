//! kcat (librdkafka 2.0.2) reads back all that it has written, also after a kill -9.

use protocol_tests::text::{assert_same_bytes, difficult_text};
use protocol_tests::tools::{kcat, kcat_with_input, read_with_kcat};
use protocol_tests::{Broker, SeededRandom};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const FILE_BYTES: usize = 50 << 20;

/// The ASCII record separator between messages. kcat ignores empty messages, so each line is sent
/// with its line break.
const SEPARATOR: &str = r"\x1e";

fn with_separators(text: &[u8]) -> Vec<u8> {
    let lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
    lines.join(&0x1e)
}

fn assert_topic_contains(broker: &Broker, topic: &str, streamed: &[u8], when: &str) {
    let format = format!("%s{SEPARATOR}");
    let got = read_with_kcat(broker, topic, &format);
    let expected = [streamed, b"\x1e"].concat();
    assert_same_bytes(&got, &expected, &format!("the text in {topic}, {when}"));
}

#[test]
fn keys_headers_and_null_values_are_returned_unchanged() {
    let mut broker = Broker::start();
    // With -Z, kcat sends empty keys and values as null. A header without `=` has a null value.
    let headers = ["twice=one", "twice=two", "twice=one", "nothing", "empty="];
    for codec in CODECS {
        let mut arguments = vec!["-P", "-t", codec, "-z", codec, "-K", "\t", "-Z"];
        arguments.extend(headers.iter().flat_map(|header| ["-H", header]));
        let input = "key\tvalue\nünï\t日本語 \"quoted\"\ntombstone\t\n\tno key\n";
        kcat_with_input(&broker, &arguments, input.as_bytes());
    }
    let sent_headers = r#"["twice","one","twice","two","twice","one","nothing",null,"empty",""]"#;
    let rows = [
        (r#""key""#, r#""value""#),
        (r#""ünï""#, r#""日本語 \"quoted\"""#),
        (r#""tombstone""#, "null"),
        ("null", r#""no key""#),
    ];
    for attempt in ["before the kill", "after the kill"] {
        for codec in CODECS {
            let arguments = ["-C", "-t", codec, "-o", "beginning", "-e", "-q", "-J"];
            let got = kcat(&broker, &arguments);
            let got = String::from_utf8(got).unwrap();
            let lines: Vec<&str> = got.lines().collect();
            assert_eq!(lines.len(), rows.len(), "{codec}, {attempt}: {got}");
            for (offset, (line, (key, value))) in lines.iter().zip(rows).enumerate() {
                let start = format!(
                    r#"{{"topic":"{codec}","partition":0,"offset":{offset},"tstype":"create","ts":"#
                );
                let end = format!(
                    r#""broker":1,"headers":{sent_headers},"key":{key},"payload":{value}}}"#
                );
                assert!(
                    line.starts_with(&start) && line.ends_with(&end),
                    "{attempt}: {line}\nis not\n{start}...{end}"
                );
            }
        }
        broker.kill();
        broker.restart();
    }
}

#[test]
fn an_offset_is_found_by_its_timestamp() {
    let broker = Broker::start();
    // Each run of kcat has a later timestamp than the one before.
    for value in ["first", "second", "third"] {
        kcat_with_input(&broker, &["-P", "-t", "times"], value.as_bytes());
    }
    let rows = read_with_kcat(&broker, "times", "%o %T %s\n");
    let rows = String::from_utf8(rows).unwrap();
    let rows: Vec<Vec<&str>> = rows.lines().map(|row| row.split(' ').collect()).collect();
    assert_eq!(rows.len(), 3, "{rows:?}");
    for (offset, row) in rows.iter().enumerate() {
        assert_eq!(row[0], offset.to_string(), "{rows:?}");
        let query = format!("times:0:{}", row[1]);
        let response = String::from_utf8(kcat(&broker, &["-Q", "-t", &query])).unwrap();
        assert_eq!(response.trim(), format!("times [0] offset {offset}"));

        let from = format!("s@{}", row[1]);
        let arguments = ["-C", "-t", "times", "-o", &from, "-e", "-q", "-c1", "-f%s"];
        let got = kcat(&broker, &arguments);
        assert_eq!(String::from_utf8_lossy(&got), row[2], "from {from} on");
    }
}

#[test]
fn kcat_lists_the_broker_and_the_topic() {
    let broker = Broker::start();
    kcat_with_input(&broker, &["-P", "-t", "listed"], b"one");
    let listing = String::from_utf8(kcat(&broker, &["-L", "-t", "listed"])).unwrap();
    let node = format!("broker 1 at 127.0.0.1:{}", broker.port());
    for wanted in [
        &node,
        r#"topic "listed" with 1 partitions:"#,
        "partition 0, leader 1, replicas: 1, isrs: 1",
    ] {
        assert!(listing.contains(wanted), "{wanted:?} is not in:\n{listing}");
    }
}

mod release {
    use super::*;

    #[test]
    fn kcat_reads_back_a_large_file_unchanged_in_each_codec_and_after_a_kill() {
        let text = difficult_text(&mut SeededRandom::with_printed_seed("kcat"), FILE_BYTES);
        let mut broker = Broker::start();
        let streamed = with_separators(&text);
        let file = broker.directory().join("text");
        std::fs::write(&file, &streamed).unwrap();
        let file = file.to_str().unwrap();

        for codec in CODECS {
            // The first record creates the topic.
            let arguments = ["-P", "-t", codec, "-z", codec, "-D", SEPARATOR, "-l", file];
            kcat(&broker, &arguments);
            assert_topic_contains(&broker, codec, &streamed, "before the kill");
        }

        broker.kill();
        broker.restart();
        for codec in CODECS {
            assert_topic_contains(&broker, codec, &streamed, "after the kill");
        }
    }
}
