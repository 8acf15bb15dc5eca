//! The time of long lists, and what a search costs the broker and its producers.

use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::CreateTopicsRequest;
use serde_json::json;

use protocol_tests::console::{Console, rows};
use protocol_tests::http;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::{Connection, batch, create_topics};

use crate::console::calls_show_and_change_the_cluster::commit;

#[test]
fn lists_of_5000_topics_and_groups_take_less_than_a_second() {
    skip_unless_barnabas!();
    let (broker, console) = Console::start(&[]);
    let mut client = Connection::open(&broker);
    let names = Vec::from_iter((0..5000).map(|it| format!("name-{it}")));
    for names in names.chunks(500) {
        let topics = names
            .iter()
            .flat_map(|it| create_topics(it, 1).topics)
            .collect();
        let created = client.call(
            5,
            &CreateTopicsRequest::default()
                .with_timeout_ms(60_000)
                .with_topics(topics),
        );
        assert!(created.topics.iter().all(|it| it.error_code == 0));
    }
    names.iter().for_each(|it| commit(&mut client, it, it, 0));
    for name in ["topics", "groups"] {
        // A change drops all that the console remembers for its user.
        console.call("produce", json!({"topic": "name-0"}));
        let began = Instant::now();
        let listed = console.call(name, json!({}));
        let time = began.elapsed();
        println!("{name}: {time:?}");
        assert!(rows(&listed[name]).len() >= 5000 && time < Duration::from_secs(1));
    }
}

/// The delays of a producer that sends a record every millisecond while `work` runs.
fn delays_during(producer: &mut Connection, work: impl FnOnce()) -> Vec<Duration> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let measuring = scope.spawn(|| {
            let mut delays = Vec::new();
            while !is_done.load(Ordering::Relaxed) {
                let began = Instant::now();
                producer.produce("live", -1, &[&[0; 100]]);
                delays.push(began.elapsed());
                pause(Duration::from_millis(1));
            }
            delays
        });
        work();
        is_done.store(true, Ordering::Relaxed);
        measuring.join().unwrap()
    })
}

#[test]
fn a_search_through_1_gb_takes_little_memory_and_hardly_delays_a_producer() {
    skip_unless_barnabas!();
    let (broker, console) = Console::start(&[]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("large", 1);
    client.create_topic_with_leaders("live", 1);
    // A batch has about the 16 KiB of Java's producer.
    let filling = batch(&[&[b'x'; 200][..]; 80]);
    for _ in 0..1_000_000_000 / filling.len() {
        assert_eq!(client.try_produce_batch("large", filling.clone()).0, 0);
    }
    client.produce("large", -1, &[b"needle"]);
    std::process::Command::new("sync").status().unwrap();
    let before = broker.peak_mib();
    let mut delays = [Vec::new(), Vec::new()];
    for _ in 0..3 {
        let began = Instant::now();
        delays[1].extend(delays_during(&mut client, || {
            let found = console.search(
                json!({"topic": "large", "from": "earliest"}),
                &json!({"text": "needle"}),
                100,
            );
            assert_eq!(found.len(), 1);
        }));
        let time = began.elapsed();
        delays[0].extend(delays_during(&mut client, || pause(time)));
        println!("a search takes {time:?}");
    }
    let [alone, with_search] = delays.map(|mut it| {
        it.sort();
        it[it.len() * 99 / 100]
    });
    let added = broker.peak_mib() - before;
    println!("p99 {alone:?} alone, {with_search:?} during a search; {added} MiB more at the peak");
    assert!(added <= 32 && with_search <= 2 * alone);
}

#[test]
fn a_tab_that_stops_reading_holds_nothing() {
    skip_unless_barnabas!();
    let (broker, console) = Console::start(&[("message.max.bytes", "8000000")]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    client.produce("t", -1, &[&vec![0; 7_000_000]]);
    let files = || {
        std::fs::read_dir(format!("/proc/{}/fd", broker.process().pid()))
            .unwrap()
            .count()
    };
    let call = json!({"topic": "t", "cursor": [{"index": 0, "next": "0", "end": "1"}], "limit": 1, "whole": true});
    console.call("records", call.clone());
    let before = files();
    let body = call.to_string();
    let mut tab = TcpStream::connect(&console.address).unwrap();
    let headers = ["Host: localhost", "Content-Type: application/json"];
    let request = http::request("POST /api/records", &headers, &body);
    tab.write_all(request.as_bytes()).unwrap();
    tab.peek(&mut [0]).unwrap();
    // Others can search meanwhile.
    console.call("records", call);
    broker.wait_for_log("the client is too slow");
    wait_until("the connection is closed", || files() <= before);
}
