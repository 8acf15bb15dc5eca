//! The broker sends fetched records with sendfile, as strace shows; it reads only short responses.

use std::collections::BTreeMap;
use std::fs;

use protocol_tests::measure::trace_system_calls;
use protocol_tests::text::{assert_same_bytes, difficult_text};
use protocol_tests::tools::{kcat, read_with_kcat};
use protocol_tests::{Broker, SeededRandom};

const FILE_BYTES: usize = 50 << 20;

/// System calls that read from a file or copy between file descriptors.
const TRACED: &str =
    "trace=read,pread64,readv,preadv,preadv2,mmap,sendfile,splice,copy_file_range,io_uring_enter";

#[test]
fn fetched_records_are_sent_with_sendfile_without_reading_the_log() {
    let text = difficult_text(&mut SeededRandom::with_printed_seed("sendfile"), FILE_BYTES);
    let broker = Broker::start();
    let file = broker.directory().join("text");
    fs::write(&file, &text).unwrap();
    kcat(&broker, &["-P", "-t", "sent", "-l", file.to_str().unwrap()]);

    let pid = broker.process().pid();
    let (trace, got) = trace_system_calls(pid, broker.directory(), &["-y", "-e", TRACED], || {
        Ok(read_with_kcat(&broker, "sent", "%s\n"))
    })
    .unwrap();

    // kcat does not send empty lines.
    let mut lines: Vec<&[u8]> = text.split(|byte| *byte == b'\n').collect();
    lines.retain(|line| !line.is_empty());
    let expected = [&lines.join(&b'\n')[..], b"\n"].concat();
    assert_same_bytes(&got, &expected, "the fetched text");

    let moved = log_bytes_by_system_call(&trace);
    println!("bytes moved from .log files by each call: {moved:?}");
    let sent = moved.get("sendfile").copied().unwrap_or(0);
    assert!(sent >= got.len() as u64, "{moved:?}, {} fetched", got.len());
    let read = moved.values().sum::<u64>() - sent;
    // Apache Kafka reads the header of the first fetched batch; Barnabas reads short responses.
    assert!(read < sent / 100, "{moved:?}");
}

/// The bytes of the topic's `.log` files that each system call read. A call of io_uring_enter
/// counts as one byte, since strace does not show its file.
fn log_bytes_by_system_call(trace: &str) -> BTreeMap<String, u64> {
    let mut moved = BTreeMap::new();
    // strace splits an interrupted call in two lines, of which only the first has the file.
    let mut unfinished = BTreeMap::<String, String>::new();
    for line in trace.lines() {
        let Some((thread, event)) = line.split_once(char::is_whitespace) else {
            continue;
        };
        let event = event.trim_start();
        let whole = if let Some(start) = event.strip_suffix(" <unfinished ...>") {
            unfinished.insert(thread.to_owned(), start.to_owned());
            continue;
        } else if event.starts_with("<... ") {
            let rest = event.split_once("resumed>").map_or("", |(_, rest)| rest);
            match unfinished.remove(thread) {
                Some(start) => start + rest,
                None => continue,
            }
        } else {
            event.to_owned()
        };
        let Some((call, arguments)) = whole.split_once('(') else {
            continue;
        };
        if call == "io_uring_enter" {
            *moved.entry(call.to_owned()).or_default() += 1;
            continue;
        }
        if !arguments.contains("/sent-0/") || !arguments.contains(".log>") {
            continue;
        }
        let result = whole.rsplit_once(" = ").map_or("", |(_, result)| result);
        let bytes = match call {
            // mmap returns an address; its length is the second argument.
            "mmap" => arguments.split(", ").nth(1),
            _ => result.split(' ').next(),
        };
        let bytes = bytes.and_then(|bytes| bytes.parse().ok()).unwrap_or(0);
        *moved.entry(call.to_owned()).or_default() += bytes;
    }
    moved
}

#[test]
fn strace_output_is_parsed() {
    let trace = r#"
101 read(7<TCP:[127.0.0.1:1->127.0.0.1:2]>, "\0"..., 4) = 4
101 pread64(9</data/sent-0/00000000000000000000.log>, "\0"..., 17, 0) = 17
102 sendfile(7<TCP:[1]>, 9</data/sent-0/00000000000000000000.log>, [0] => [100], 4096) = 100
102 sendfile(7<TCP:[1]>, 9</data/sent-0/00000000000000000000.log>, [100], 4096 <unfinished ...>
101 read(8</data/sent-0/00000000000000000000.log>,  <unfinished ...>
102 <... sendfile resumed> => [150]) = 50
101 <... read resumed>"\0"..., 8) = 8
101 sendfile(7<TCP:[1]>, 9</data/sent-0/00000000000000000000.log>, [150], 4096) = -1 EAGAIN (Resource temporarily unavailable)
101 mmap(NULL, 4096, PROT_READ, MAP_SHARED, 9</data/sent-0/00000000000000000000.log>, 0) = 0x7f0000000000
101 read(8</data/sent-0/00000000000000000000.index>, "\0"..., 8) = 8
101 read(8</data/other-0/00000000000000000000.log>, "\0"..., 8) = 8
"#;
    let expected = [
        ("mmap", 4096),
        ("pread64", 17),
        ("read", 8),
        ("sendfile", 150),
    ];
    let expected = expected.map(|(call, bytes)| (call.to_owned(), bytes));
    assert_eq!(log_bytes_by_system_call(trace), expected.into());
}
