//! The metrics that a broker serves at the address of `--metrics`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use protocol_tests::tools::{kcat_with_input, start_python_script_at};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas, topics};

const LIMIT: Duration = Duration::from_secs(60);

fn start_with_metrics(settings: &[(&str, &str)]) -> (Broker, u16) {
    let mut broker = Broker::prepare(settings);
    let port = protocol_tests::broker::free_port();
    broker.add_argument(&format!("--metrics=127.0.0.1:{port}"));
    broker.restart();
    (broker, port)
}

/// All metrics, parsed by the Python library of Prometheus.
fn read_metrics(port: u16) -> BTreeMap<String, f64> {
    let url = format!("http://127.0.0.1:{port}/metrics");
    let client = start_python_script_at("metrics.py", &url, &[]);
    let exit = client.wait_for_exit(LIMIT);
    assert!(exit.success(), "{}", client.output());
    let lines = client.lines().into_iter();
    let parsed = lines.map(|line| {
        let words: Vec<_> = line.split(' ').collect();
        let [_kind, name, labels, value] = words[..] else {
            panic!("four words: {line}");
        };
        (format!("{name} {labels}"), value.parse().unwrap())
    });
    parsed.collect()
}

#[test]
fn compaction_updates_its_metrics() {
    skip_unless_barnabas!();
    let (broker, port) = start_with_metrics(&[("log.cleaner.backoff.ms", "50")]);
    let before = read_metrics(port);
    let since = "kafka_log_logcleanermanager_time_since_last_run_ms -";
    assert_eq!(before["kafka_log_logcleaner_max_clean_time_secs -"], 0.0);
    let uncleanable = format!(
        "kafka_log_logcleanermanager_uncleanable_partitions_count logDirectory={}",
        broker.log_dir().display()
    );
    assert_eq!(before[&uncleanable], 0.0, "{before:?}");

    let options = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    topics::create_topic(&mut Connection::open(&broker), "keyed", &options);
    let lines: String = (0..3000)
        .map(|number| format!("{}:{}\n", number % 10, "x".repeat(1000)))
        .collect();
    kcat_with_input(&broker, &["-P", "-t", "keyed", "-K:"], lines.as_bytes());

    let mut after = BTreeMap::new();
    broker.wait_until("the metrics show a compaction", || {
        after = read_metrics(port);
        after["kafka_utils_throttler_cleaner_io_total -"] > 0.0
            && after["kafka_log_logcleaner_max_clean_time_secs -"] > 0.0
    });
    assert!(after[since] >= 0.0, "{after:?}");
    let recopied = after["kafka_log_logcleaner_cleaner_recopy_percent -"];
    assert!((0.0..50.0).contains(&recopied), "{after:?}");
    assert!(after["kafka_log_logcleanermanager_max_dirty_percent -"] > 50.0);
    assert!(after["kafka_log_logcleaner_max_buffer_utilization_percent -"] <= 100.0);
}

#[test]
fn invalid_metrics_requests_are_rejected_and_do_not_block_others() {
    skip_unless_barnabas!();
    let (broker, port) = start_with_metrics(&[]);
    let request = |bytes: &[u8]| {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        // The server may respond and close the connection before it has read the whole request.
        let _ = stream.write_all(bytes);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
        String::from_utf8_lossy(&response).into_owned()
    };
    assert!(request(b"GET / HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 404 "));
    assert!(request(b"DELETE /metrics HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 405 "));
    assert!(request(b"\x00\x00\x00\x10\x00\x12\r\n\r\n").starts_with("HTTP/1.1 400 "));
    request(&vec![b'x'; 1 << 20]);
    request(b"");
    // Idle connections must not block the server for other clients.
    let _silent: Vec<_> = (0..100)
        .map(|_| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap())
        .collect();
    assert!(request(b"GET /metrics HTTP/1.1\r\n\r\n").starts_with("HTTP/1.1 200 "));
    assert!(broker.is_alive());
    broker.wait_for_log("no valid HTTP/1 request");
}
