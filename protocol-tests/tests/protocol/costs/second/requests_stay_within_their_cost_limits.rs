//! Limits for the system calls, copied bytes, instructions and allocations of a request, which do
//! not depend on other load on the machine.

use std::time::{Duration, Instant};
use std::{io, thread};

use protocol_tests::callgrind::{count_second_run, start_under_callgrind, stop_and_read_counts};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::load::batch::Batch;
use protocol_tests::load::commits::CommittingGroups;
use protocol_tests::load::consume::{self, FetchLoad};
use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::paced::PacedLoad;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::load::share::{self, ShareLoad};
use protocol_tests::load::stream::tls_config;
use protocol_tests::measure::{count_system_calls, trace_system_calls};
use protocol_tests::share::{QUICK_GROUPS, set_start_offset};
use protocol_tests::wait::pause;
use protocol_tests::wire::{self, Connection};
use protocol_tests::{Broker, BrokerKind, skip, skip_unless_barnabas};

const BATCH: usize = 16 << 10;
const REQUESTS: u64 = 2048;
const FETCH: i32 = 1 << 20;

fn produce_load(broker: &Broker, batch: Batch, depth: usize) -> ProduceLoad {
    let topic = Connection::open(broker).create_topic(&format!("depth-{depth}"), 1);
    let target = TopicIdPartition {
        topic,
        partition: 0,
    };
    let mut load = ProduceLoad::new(broker.port(), vec![target], batch).with_requests(64, depth);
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
/// The median of three runs counts, since a stall adds heartbeats and changes how requests are batched.
#[track_caller]
fn check_system_calls<T>(
    broker: &Broker,
    what: &str,
    (requests, most): (u64, f64),
    mut work: impl FnMut() -> io::Result<T>,
) {
    let pid = broker.process().pid();
    let is_within_limit = |_: &i32| {
        let began = Instant::now();
        let (counts, _) = count_system_calls(pid, broker.directory(), &mut work).unwrap();
        let waits = counts.get("epoll_wait").copied().unwrap_or(0);
        // A busy worker measures its load every 10 ms, however many requests it serves.
        let workers = thread::available_parallelism().unwrap().get() as u128;
        let due = u64::try_from(began.elapsed().as_millis() / 10 * workers).unwrap();
        let reports = counts.get("clock_gettime").map_or(0, |it| due.min(*it));
        let each = (counts.values().sum::<u64>() - waits - reports) as f64 / requests as f64;
        println!("{each:.2} system calls for {what}: {counts:?}");
        each <= most
    };
    let within_limit = (0..3).filter(is_within_limit).take(2).count();
    assert_eq!(within_limit, 2, "more than {most} for {what}");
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

/// The counts of a request with the profile `release` when its limits were set.
struct Baseline {
    what: &'static str,
    instructions: f64,
    allocations: f64,
}

impl Baseline {
    /// Stops a node that has counted [`REQUESTS`], and allows a tenth more than the baseline.
    fn is_met_by(&self, node: &mut Broker) -> bool {
        let each = stop_and_read_counts(node).unwrap().per_request(REQUESTS);
        let what = self.what;
        let ratio = each.instructions / self.instructions;
        println!(
            "note: {what}: {:.0} instructions ({ratio:.3} of the baseline), {:.1} allocations",
            each.instructions, each.allocations
        );
        if each.allocations == 0.0 {
            skip("only instructions are checked, because the binary has no symbols");
        }
        // A far lower count means that callgrind has missed the requests.
        (0.1..1.1).contains(&ratio) && each.allocations < 1.1 * self.allocations
    }
}

const fn baseline(what: &'static str, instructions: f64, allocations: f64) -> Baseline {
    Baseline {
        what,
        instructions,
        allocations,
    }
}

const PRODUCE: Baseline = baseline("a Produce of 1 KiB", 6_280.0, 6.4);
const SMALL_RECORDS: Baseline = baseline("a Produce of 200 small records", 67_700.0, 6.4);
const PLAIN_FETCH: Baseline = baseline("a Fetch of 64 KiB", 10_270.0, 6.4);
const SESSION_FETCH: Baseline = baseline("a Fetch of 64 KiB in a session", 22_040.0, 21.0);
const COMMIT: Baseline = baseline("an OffsetCommit", 28_400.0, 38.0);
const TLS_PRODUCE: Baseline = baseline("a Produce of 1 KiB over TLS", 12_570.0, 6.4);
const TLS_FETCH: Baseline = baseline("a Fetch of 16 KiB over TLS", 92_800.0, 9.2);
const LEADER: Baseline = baseline("the leader of a replicated Produce", 56_600.0, 43.2);
const FOLLOWER: Baseline = baseline("the follower of a replicated Produce", 22_760.0, 19.1);

fn produce_meets(baseline: &Baseline, broker: &mut Broker, load: &ProduceLoad) -> bool {
    start_under_callgrind(broker);
    count_second_run(&[broker], || produce::run(load).map(drop)).unwrap();
    baseline.is_met_by(broker)
}

/// Counts fetches of the batches that `filled` writes in the same process.
fn fetch_meets(
    baseline: &Baseline,
    broker: &mut Broker,
    filled: &ProduceLoad,
    fetch_bytes: i32,
) -> bool {
    start_under_callgrind(broker);
    produce::run(filled).unwrap();
    let mut load = fetch_load(filled, REQUESTS * fetch_bytes as u64);
    load.fetch_bytes = fetch_bytes;
    load.tls = filled.tls.clone();
    count_second_run(&[broker], || consume::run(&load).map(drop)).unwrap();
    baseline.is_met_by(broker)
}

/// Returns a stopped broker, and loads of small and of large batches for two of its topics.
fn broker_with_loads(small: Batch) -> (Broker, [ProduceLoad; 2]) {
    let mut broker = Broker::start();
    let small = produce_load(&broker, small, 16);
    let large = produce_load(&broker, Batch::new(BATCH, 16), 4);
    broker.stop();
    (broker, [small, large])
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

mod release_alone {
    use super::*;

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

    #[test]
    fn a_waiting_fetch_gets_all_partitions_of_a_produce_with_few_system_calls() {
        skip_unless_barnabas!();
        const ROUNDS: u64 = 100;
        let broker = Broker::start();
        let [mut producer, mut consumer] = [(); 2].map(|()| Connection::open(&broker));
        producer.create_topic("t", 4);
        let mut produce = wire::produce("t", 1, &[&[7; 500]]);
        let mut fetch = wire::fetch("t", 0)
            .with_min_bytes(1)
            .with_max_wait_ms(10_000);
        let batches = &mut produce.topic_data[0].partition_data;
        let positions = &mut fetch.topics[0].partitions;
        for index in 1..4 {
            batches.push(batches[0].clone().with_index(index));
            positions.push(positions[0].clone().with_partition(index));
        }
        let mut round = || {
            consumer.send(&wire::frame(12, 1, &fetch))?;
            pause(Duration::from_millis(3));
            producer.call(9, &produce);
            fetch.topics[0]
                .partitions
                .iter_mut()
                .for_each(|it| it.fetch_offset += 1);
            Ok::<_, io::Error>(consumer.receive()?.unwrap().len() > 4 * 500)
        };
        // Each request is received and answered, each batch written and read, and a thread may be woken.
        check_system_calls(
            &broker,
            "a Produce and a Fetch of four partitions",
            (ROUNDS, 13.7),
            || {
                let complete = (0..ROUNDS).filter(|_| round().unwrap()).count();
                assert!(complete > 80, "{complete}");
                Ok(())
            },
        );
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
        let through = through / wanted as f64;
        let around = around / wanted as f64;
        println!(
            "{through:.4} bytes through the process for each byte fetched, {around:.3} around it"
        );
        assert!(through < 0.001 && (1.0..1.05).contains(&around));
    }

    #[test]
    fn a_share_fetch_takes_few_system_calls_and_copies_no_records() {
        const BATCHES: u64 = 1024;
        skip_unless_barnabas!();
        let broker = Broker::start_with(QUICK_GROUPS);
        let filled = produce_load(&broker, Batch::new(BATCH, 16), 4).with_requests(BATCHES - 64, 4);
        produce::run(&filled).unwrap();
        let groups = ["a", "b", "c", "d"];
        let [copied, counted @ ..] =
            groups.map(|group| share_load(&broker, &filled, group, BATCHES));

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

    #[test]
    fn a_request_takes_few_instructions_and_allocations() {
        skip_unless_barnabas!();
        let (mut broker, [small, large]) = broker_with_loads(Batch::new(1024, 1));
        let first = produce_meets(&PRODUCE, &mut broker, &small);
        assert!(fetch_meets(&PLAIN_FETCH, &mut broker, &large, 64 << 10) && first);
    }

    #[test]
    fn a_batch_of_small_records_takes_few_instructions_and_allocations() {
        skip_unless_barnabas!();
        let (mut broker, [small, _]) = broker_with_loads(Batch::new(4096, 200));
        assert!(produce_meets(&SMALL_RECORDS, &mut broker, &small));
    }

    #[test]
    fn a_request_over_tls_takes_few_instructions_and_allocations() {
        skip_unless_barnabas!();
        let (mut broker, mut loads) = broker_with_loads(Batch::new(1024, 1));
        broker.use_tls("none");
        for load in &mut loads {
            load.tls = Some(tls_config(&broker.tls_directory()).unwrap());
        }
        let first = produce_meets(&TLS_PRODUCE, &mut broker, &loads[0]);
        assert!(fetch_meets(&TLS_FETCH, &mut broker, &loads[1], 16 << 10) && first);
    }

    #[test]
    fn a_fetch_in_a_session_takes_few_instructions_and_allocations() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        start_under_callgrind(&mut broker);
        let mut client = Connection::open(&broker);
        client.create_topic_with_leaders("t", 1);
        client.produce("t", 1, &[&[0; 64 << 10]]);
        let mut request = wire::fetch("t", 0).with_session_epoch(0);
        let fetch = || {
            for _ in 0..REQUESTS {
                let response = client.call(12, &request);
                assert_eq!((response.error_code, response.responses.len()), (0, 1));
                request.session_id = response.session_id;
                request.session_epoch += 1;
            }
            Ok(())
        };
        count_second_run(&[&broker], fetch).unwrap();
        assert!(SESSION_FETCH.is_met_by(&mut broker));
    }

    #[test]
    fn an_offset_commit_takes_few_instructions_and_allocations() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        start_under_callgrind(&mut broker);
        Connection::open(&broker).create_topic("t", 1);
        let mut group = CommittingGroups::join(broker.port(), 1, "t").unwrap();
        let commits = u32::try_from(REQUESTS).unwrap();
        count_second_run(&[&broker], || group.commit_without_pause(commits).map(drop)).unwrap();
        group.leave().unwrap();
        assert!(COMMIT.is_met_by(&mut broker));
    }

    /// With one request in flight, the follower fetches each batch on its own.
    #[test]
    fn replication_takes_few_instructions_and_allocations() {
        skip_unless_barnabas!();
        let roles = [Roles::Broker, Roles::Broker, Roles::Controller];
        let nodes = roles.map(|it| (BrokerKind::Barnabas, it));
        let mut cluster = Cluster::prepare(&nodes, &[("broker.heartbeat.interval.ms", "2000")]);
        cluster.start_nodes(&[3]);
        for id in [1, 2] {
            start_under_callgrind(cluster.node_mut(id));
        }
        cluster.create_topic_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
        let topic = cluster.connect(1).call(12, &wire::metadata("t")).topics[0].topic_id;
        let targets = vec![TopicIdPartition {
            topic,
            partition: 0,
        }];
        let mut load = ProduceLoad::new(cluster.node(1).port(), targets, Batch::new(1024, 1));
        load.acks = -1;
        load.requests = REQUESTS;
        let replicas = [cluster.node(1), cluster.node(2)];
        count_second_run(&replicas, || produce::run(&load).map(drop)).unwrap();
        let first = FOLLOWER.is_met_by(cluster.node_mut(2));
        assert!(LEADER.is_met_by(cluster.node_mut(1)) && first);
    }
}
