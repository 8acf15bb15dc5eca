//! The time to load many schemas, to look one up, and to start `barnabas dev`.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use protocol_tests::broker::Broker;
use protocol_tests::dev::DevCluster;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::create_topic;
use protocol_tests::wire::Connection;

use crate::registry::records::{TOPIC, schema_record, write};

/// About 600 bytes.
fn schema(number: usize) -> String {
    let fields = (0..10)
        .map(|at| format!(r#"{{"name":"field{at}","type":["null","string"],"default":null}}"#));
    format!(
        r#"{{"type":"record","name":"Event{number}","fields":[{}]}}"#,
        Vec::from_iter(fields).join(",")
    )
}

fn start_with_schemas(count: usize) -> (Broker, Registry) {
    let (broker, registry) = Registry::start(&[]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, TOPIC, &[("cleanup.policy", "compact")]);
    let records = Vec::from_iter(
        (1..=count).map(|id| schema_record(&format!("s{}", id / 5), 1 + id % 5, id, &schema(id))),
    );
    records.chunks(500).for_each(|it| write(&mut client, it));
    (broker, registry)
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

#[test]
fn fifty_thousand_schemas_load_in_2_s_and_slow_no_lookup() {
    skip_unless_barnabas!();
    let (_few, of_few) = start_with_schemas(50);
    let (mut many, of_many) = start_with_schemas(50_000);
    many.stop();
    let began = Instant::now();
    many.restart();
    of_many.wait_until_open();
    assert_eq!(of_many.get("/schemas/ids/50000")["schema"], schema(50_000));
    let load = began.elapsed();
    let mut sessions = [of_few, of_many].map(|it| it.connect().unwrap());
    let mut times = [(); 2].map(|()| Vec::new());
    for id in (1..50).cycle().take(2000) {
        for (session, times) in sessions.iter_mut().zip(&mut times) {
            let body = json!({"schema": schema(id)});
            let began = Instant::now();
            session
                .try_call(&format!("GET /schemas/ids/{id}"), &Value::Null)
                .unwrap()
                .expect_success();
            let found = session
                .try_call(&format!("POST /subjects/s{}/versions", id / 5), &body)
                .unwrap();
            times.push(began.elapsed());
            assert_eq!(found.expect_success()["id"], id);
        }
    }
    let [among_few, among_many] = times.map(median);
    let mib = many.anonymous_bytes() >> 20;
    println!(
        "start and load {load:?}, {mib} MiB; two lookups {among_few:?} among 50, {among_many:?} among 50,000"
    );
    assert!(load < Duration::from_secs(2) && among_many < among_few.mul_f64(1.2));
}

#[test]
fn a_long_query_does_not_slow_a_list() {
    skip_unless_barnabas!();
    let (_broker, registry) = start_with_schemas(25_000);
    let targets = ["", &"&a".repeat(3000)].map(|it| format!("/subjects?offset=5000{it}"));
    let mut times = [(); 2].map(|()| Vec::new());
    for _ in 0..9 {
        for (target, times) in targets.iter().zip(&mut times) {
            let began = Instant::now();
            assert_eq!(registry.get(target), json!(["s999"]));
            times.push(began.elapsed());
        }
    }
    let [short, long] = times.map(median);
    println!("a list takes {short:?}, and with 3,000 parameters {long:?}");
    assert!(long < short * 5);
}

#[test]
fn dev_is_ready_in_1_2_times_the_time() {
    skip_unless_barnabas!();
    let mut times = [(); 2].map(|()| Vec::new());
    for _ in 0..41 {
        for (arguments, times) in [&[][..], &["--registry", "127.0.0.1:0"]]
            .iter()
            .zip(&mut times)
        {
            let began = Instant::now();
            let cluster = DevCluster::start_with(1, arguments);
            if !arguments.is_empty() {
                Registry::of_dev(&cluster).get("/subjects");
            }
            times.push(began.elapsed());
        }
    }
    let [without, with] = times.map(median);
    println!("ready after {without:?}, and with the first response of the registry after {with:?}");
    assert!(with < without.mul_f64(1.2));
}
