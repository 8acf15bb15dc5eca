//! The system calls of an idle broker, counted by strace.

use std::thread;
use std::time::{Duration, Instant};

use protocol_tests::measure::{allow_many_files, count_system_calls};
use protocol_tests::wait::pause;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

const CONNECTIONS: usize = 1000;
const PARTITIONS: i32 = 1000;

/// The time to count system calls, long enough for five heartbeats.
const WATCHED: Duration = Duration::from_millis(10_500);

/// Returns the number of calls, and whether a thread has started or ended.
fn system_calls_while_idle(broker: &Broker) -> (u64, bool) {
    let pid = broker.process().pid();
    let (counts, ()) = count_system_calls(pid, broker.directory(), || {
        pause(WATCHED);
        Ok(())
    })
    .unwrap();
    println!("{counts:?}");
    // Rust sets the signal stack of a thread at its start and at its end.
    (counts.values().sum(), counts.contains_key("sigaltstack"))
}

#[test]
fn idle_partitions_and_connections_cause_no_system_calls() {
    skip_unless_barnabas!();
    allow_many_files().unwrap();

    // The only check of partitions that finds a change happens before the first count.
    let settings = [("log.initial.task.delay.ms", "5000")];
    let empty = Broker::start_with(&settings);
    let full = Broker::start_with(&settings);
    let mut client = Connection::open(&full);
    for part in 0..10 {
        client.create_topic(&format!("many-{part}"), PARTITIONS / 10);
    }
    client.produce("many-0", 1, &[b"one"]);
    let mut idle: Vec<Connection> = (0..CONNECTIONS)
        .map(|_| {
            let mut connection = Connection::open(&full);
            connection.check_api_versions();
            connection
        })
        .collect();
    // Background work follows the start and the creation of topics, and its threads end ten seconds later.
    pause(2 * WATCHED);
    let count = || {
        let start = Instant::now();
        let counts = thread::scope(|scope| {
            let counts = [&empty, &full].map(|it| scope.spawn(|| system_calls_while_idle(it)));
            counts.map(|count| count.join().unwrap())
        });
        // One more heartbeat may fall into the measured time, which takes four or five calls.
        let [(of_empty, _), (of_full, _)] = counts;
        assert!(of_empty > 0);
        let is_quiet = of_full * 10 <= of_empty * 11 + 50 && of_empty < 60;
        let is_prolonged = start.elapsed() > WATCHED + Duration::from_millis(500);
        let is_settling = counts.iter().any(|(_, threads_changed)| *threads_changed);
        assert!(is_quiet || is_prolonged || is_settling, "{counts:?}");
        is_quiet
    };
    // A count is repeated only if a stall has prolonged it, or has delayed the work after the start.
    assert!((0..4).any(|_| count()));
    for connection in &mut idle {
        connection.check_api_versions();
    }
}
