//! Limits for the system calls, copied bytes, instructions and allocations of a request, which do
//! not depend on other load on the machine.

use std::io;

use protocol_tests::bench::measure::{count_system_calls, trace_system_calls};
use protocol_tests::load::batch::Batch;
use protocol_tests::load::commits::CommittingGroups;
use protocol_tests::load::consume::{self, FetchLoad};
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::paced::PacedLoad;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::load::share::{self, ShareLoad};
use protocol_tests::share::{QUICK_GROUPS, set_start_offset};
use protocol_tests::wire::{self, Connection};
use protocol_tests::{Broker, callgrind, skip_unless_barnabas};

const BATCH: usize = 16 << 10;
const REQUESTS: u64 = 2048;
const FETCH: i32 = 1 << 20;

/// The allocations of a request when the limit was set, plus a tenth.
const PRODUCE_ALLOCATIONS: f64 = 7.0;
const FETCH_ALLOCATIONS: f64 = 7.0;
const SESSION_FETCH_ALLOCATIONS: f64 = 23.0;
/// The instructions with the profile `dev`, plus a third: libraries choose code by processor.
const PRODUCE_INSTRUCTIONS: f64 = 16_000.0;
const FETCH_INSTRUCTIONS: f64 = 23_000.0;
const SESSION_FETCH_INSTRUCTIONS: f64 = 46_000.0;

fn produce_load(broker: &Broker, batch: Batch, depth: usize) -> ProduceLoad {
    let topic = Connection::open(broker).create_topic(&format!("depth-{depth}"), 1);
    let target = TopicIdPartition {
        topic,
        partition: 0,
    };
    let mut load = ProduceLoad {
        port: broker.port(),
        tls: None,
        targets: vec![target],
        batch,
        acks: 1,
        depth,
        requests: 64,
    };
    // The first requests open files and allocate buffers that later ones reuse.
    produce::run(&load).unwrap();
    load.requests = REQUESTS;
    load
}

fn fetch_load(load: &ProduceLoad, bytes: u64) -> FetchLoad {
    FetchLoad {
        port: load.port,
        tls: None,
        targets: load.targets.clone(),
        batch: load.batch.clone(),
        fetch_bytes: FETCH,
        bytes,
    }
}

/// Checks the system calls for each request, without epoll_wait, whose number depends on the machine.
/// The best of three runs counts, since a stall adds heartbeats and changes how requests are batched.
#[track_caller]
fn check_system_calls<T>(
    broker: &Broker,
    what: &str,
    (requests, most): (u64, f64),
    mut work: impl FnMut() -> io::Result<T>,
) {
    let pid = broker.process().pid();
    let is_within_limit = |_| {
        let (counts, _) = count_system_calls(pid, broker.directory(), &mut work).unwrap();
        let waits = counts.get("epoll_wait").copied().unwrap_or(0);
        let each = (counts.values().sum::<u64>() - waits) as f64 / requests as f64;
        println!("{each:.2} system calls for {what}: {counts:?}");
        each <= most
    };
    assert!((0..3).any(is_within_limit), "more than {most} for {what}");
}

#[test]
fn a_request_takes_few_system_calls() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let alone = produce_load(&broker, Batch::new(BATCH, 16), 1);
    check_system_calls(&broker, "a Produce of 16 KiB", (REQUESTS, 3.2), || {
        produce::run(&alone)
    });

    let pipelined = produce_load(&broker, Batch::new(BATCH, 16), 8);
    check_system_calls(
        &broker,
        "a Produce of 16 KiB among others",
        (REQUESTS, 1.5),
        || produce::run(&pipelined),
    );

    let small = produce_load(&broker, Batch::new(1024, 1), 32);
    check_system_calls(
        &broker,
        "a Produce of 1 KiB among others",
        (REQUESTS, 0.5),
        || produce::run(&small),
    );

    let fetches = 256;
    let drain = fetch_load(&alone, fetches << 20);
    // Near the end of the log, one more call reads the current end.
    check_system_calls(&broker, "a Fetch of 1 MiB", (fetches, 5.0), || {
        consume::run(&drain)
    });

    for (kib, most) in [(64, 4.2), (16, 3.2)] {
        let mut drain = drain.clone();
        drain.fetch_bytes = kib << 10;
        drain.bytes = fetches * (kib << 10) as u64;
        check_system_calls(
            &broker,
            &format!("a Fetch of {kib} KiB"),
            (fetches, most),
            || consume::run(&drain),
        );
    }
}

/// Positions of old batches are in the index file, those of new batches in memory.
#[test]
fn a_fetch_of_old_batches_takes_few_system_calls() {
    skip_unless_barnabas!();
    const FETCHES: u64 = 64;
    let broker = Broker::start();
    let mut long = produce_load(&broker, Batch::new(1024, 1), 16);
    long.requests = 17_000;
    produce::run(&long).unwrap();
    let mut drain = fetch_load(&long, FETCHES * (64 << 10));
    for (kib, most) in [(64, 5.5), (16, 4.5)] {
        drain.fetch_bytes = kib << 10;
        drain.bytes = FETCHES * (kib << 10) as u64;
        // The first fetch opens the index file.
        consume::run(&FetchLoad {
            bytes: 1,
            ..drain.clone()
        })
        .unwrap();
        check_system_calls(
            &broker,
            &format!("a Fetch of {kib} KiB"),
            (FETCHES, most),
            || consume::run(&drain),
        );
    }
}

#[test]
fn an_offset_commit_takes_few_system_calls() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    Connection::open(&broker).create_topic("t", 1);
    let mut one = CommittingGroups::join(broker.port(), 1, "t").unwrap();
    one.commit_without_pause(64).unwrap();
    let alone = u32::try_from(REQUESTS).unwrap();
    check_system_calls(&broker, "a commit alone", (REQUESTS, 3.2), || {
        one.commit_without_pause(alone)
    });
    one.leave().unwrap();

    let mut many = CommittingGroups::join(broker.port(), 256, "t").unwrap();
    many.commit_without_pause(4).unwrap();
    check_system_calls(&broker, "a commit among others", (8 * 256, 4.5), || {
        many.commit_without_pause(8)
    });
}

/// The bytes that the process read and wrote, and those sent with sendfile or splice.
fn copied_and_sent_bytes(broker: &Broker, work: impl FnOnce() -> io::Result<()>) -> (f64, f64) {
    const TRACED: &str = "trace=read,readv,pread64,preadv,preadv2,recvfrom,recvmsg,write,writev,\
                          pwrite64,pwritev,pwritev2,sendto,sendmsg,sendfile,splice";
    let options = ["-e", TRACED, "-s", "0"];
    let pid = broker.process().pid();
    let (text, ()) = trace_system_calls(pid, broker.directory(), &options, work).unwrap();
    let (through, around) = sum_traced_bytes(&text);
    (through as f64, around as f64)
}

fn sum_traced_bytes(trace: &str) -> (u64, u64) {
    let mut sums = (0, 0);
    for line in trace.lines() {
        let count = line.rsplit_once(" = ").map(|(_, result)| result);
        let count = count.and_then(|result| result.split(' ').next()?.parse::<u64>().ok());
        if line.contains("sendfile") || line.contains("splice") {
            sums.1 += count.unwrap_or(0);
        } else {
            sums.0 += count.unwrap_or(0);
        }
    }
    sums
}

#[test]
fn a_produced_byte_is_copied_twice_and_a_fetched_byte_never() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let load = produce_load(&broker, Batch::new(BATCH, 16), 4);
    let (through, around) = copied_and_sent_bytes(&broker, || produce::run(&load).map(|_| ()));
    let each = through / (REQUESTS * BATCH as u64) as f64;
    println!("{each:.3} bytes through the process for each byte produced");
    // Each byte is read from the socket once and written to the file once.
    assert!((2.0..2.05).contains(&each) && around == 0.0, "{each:.3}");

    let wanted = 64 << 20;
    let drain = fetch_load(&load, wanted);
    let (through, around) = copied_and_sent_bytes(&broker, || consume::run(&drain).map(|_| ()));
    let (through, around) = (through / wanted as f64, around / wanted as f64);
    println!("{through:.4} bytes through the process for each byte fetched, {around:.3} around it");
    assert!(through < 0.001 && (1.0..1.05).contains(&around));
}

/// Returns the load of a new group with one consumer, for the records of a topic of [`produce_load`].
fn share_load(broker: &Broker, produced: &ProduceLoad, group: &str, batches: u64) -> ShareLoad {
    let topic = format!("depth-{}", produced.depth);
    set_start_offset(&mut Connection::open(broker), group, (&topic, 0), 0);
    ShareLoad {
        port: broker.port(),
        group: group.to_owned(),
        target: produced.targets[0],
        batch: produced.batch.clone(),
        consumers: 1,
        max_records: 64,
        max_bytes: FETCH,
        records: batches * u64::from(produced.batch.records),
    }
}

#[test]
fn a_share_fetch_takes_few_system_calls_and_copies_no_records() {
    const BATCHES: u64 = 1024;
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let filled = produce_load(&broker, Batch::new(BATCH, 16), 4).with_requests(BATCHES - 64, 4);
    produce::run(&filled).unwrap();
    let groups = ["a", "b", "c", "d"];
    let [copied, counted @ ..] = groups.map(|group| share_load(&broker, &filled, group, BATCHES));

    let (through, around) = copied_and_sent_bytes(&broker, || share::run(&copied).map(drop));
    let wanted = (BATCHES * BATCH as u64) as f64;
    println!("{through} bytes through the process and {around} around it for {wanted}");
    assert!(through < 0.02 * wanted && around == wanted);

    let mut counted = counted.iter();
    let what = "a ShareFetch of 64 KiB with acknowledgements";
    check_system_calls(&broker, what, (BATCHES / 4, 5.5), || {
        share::run(counted.next().unwrap())
    });
}

/// The short form of the cell `share-tail`, whose load fails at a second delivery.
#[test]
fn waiting_share_consumers_get_each_new_record_once() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let filled = produce_load(&broker, Batch::new(1024, 1), 1);
    let producer = PacedLoad {
        port: broker.port(),
        target: filled.targets[0],
        batch: filled.batch.clone(),
        acks: 1,
        rate: 1000,
        requests: 200,
        warm_up: 64,
    };
    let load = ShareLoad {
        consumers: 4,
        ..share_load(&broker, &filled, "g", 64 + 200)
    };
    assert_eq!(share::run_tail(&load, &producer).unwrap().len(), 200);
}

#[test]
fn a_request_takes_few_instructions_and_allocations() {
    skip_unless_barnabas!();
    let produced = |requests: u64| {
        callgrind::count_executed(|broker| {
            let mut load = produce_load(broker, Batch::new(1024, 1), 16);
            load.requests = requests;
            produce::run(&load).map(|_| ())
        })
        .unwrap()
    };
    let each = produced(5000).cost_beyond(produced(1000), 4000);
    println!("{each:?} for a Produce of 1 KiB");
    assert!((1.0..PRODUCE_ALLOCATIONS).contains(&each.allocations));
    assert!((1.0..PRODUCE_INSTRUCTIONS).contains(&each.instructions));

    let fetched = |mib: u64| {
        callgrind::count_executed(|broker| {
            let load = produce_load(broker, Batch::new(BATCH, 16), 4);
            produce::run(&load)?;
            let mut drain = fetch_load(&load, mib << 20);
            drain.fetch_bytes = 64 << 10;
            consume::run(&drain).map(|_| ())
        })
        .unwrap()
    };
    let each = fetched(320).cost_beyond(fetched(64), 256 * 16);
    println!("{each:?} for a Fetch of 64 KiB");
    assert!((1.0..FETCH_ALLOCATIONS).contains(&each.allocations));
    assert!((1.0..FETCH_INSTRUCTIONS).contains(&each.instructions));
}

#[test]
fn a_fetch_in_a_session_takes_few_instructions_and_allocations() {
    skip_unless_barnabas!();
    let fetched = |requests: i32| {
        callgrind::count_executed(|broker| {
            let mut client = Connection::open(broker);
            client.create_topic_with_leaders("t", 1);
            client.produce("t", 1, &[&[0; 64 << 10]]);
            let mut request = wire::fetch("t", 0);
            for epoch in 0..requests {
                request.session_epoch = epoch;
                let response = client.call(12, &request);
                assert_eq!((response.error_code, response.responses.len()), (0, 1));
                request.session_id = response.session_id;
            }
            Ok(())
        })
        .unwrap()
    };
    let each = fetched(1500).cost_beyond(fetched(500), 1000);
    println!("{each:?} for a Fetch of 64 KiB in a session");
    assert!((1.0..SESSION_FETCH_ALLOCATIONS).contains(&each.allocations));
    assert!((1.0..SESSION_FETCH_INSTRUCTIONS).contains(&each.instructions));
}

#[test]
fn traced_bytes_are_summed() {
    let text = "\
1 recvfrom(7, \"\"..., 100, 0, NULL, NULL) = 100
1 pwritev(9, [{iov_base=\"\"..., iov_len=40}], 1, 0) = 40
2 sendfile(7, 9, [0] => [50], 100) = 50
2 recvfrom(7, \"\"..., 100, 0, NULL, NULL) = -1 EAGAIN (Resource temporarily unavailable)
2 sendmsg(7, {msg_iov=[{iov_base=\"\"..., iov_len=3}]}, MSG_NOSIGNAL <unfinished ...>
2 <... sendmsg resumed>) = 3
";
    assert_eq!(sum_traced_bytes(text), (143, 50));
}
