//! One, two or all nodes of the shop lose power, and in every third cut one of them stays away. The
//! nodes have Kafka's default timeouts.

use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;

use super::{Opening, Shop, Step, applications, checker};
use crate::random::SeededRandom;
use crate::timeouts::keep_default_timeouts;
use crate::wait::{pause, wait_until};

const NODES: [i32; 3] = [1, 2, 3];
const OPTIONS: &str = "controller.quorum.fetch.timeout.ms=2000\n";
const RETURN_TIME: Duration = Duration::from_secs(15);
/// What is lost stays lost, so not every cut needs a check of all records.
const CUTS_PER_CHECK: usize = 10;
/// The partitions that keep all their records in one segment.
const WHOLE_LOGS: [&str; 5] = ["jobs-0", "jobs-1", "ledger-0", "ledger-1", "ledger-2"];

/// The leader epoch and the value of each record.
type Log = Vec<(i32, Option<Bytes>)>;

struct Cut {
    nodes: Vec<i32>,
    /// The number of them that return at once.
    returning: usize,
}

/// Nothing may be missing, doubled or torn, and two nodes must serve within 15 s.
pub fn with_syncs(cuts: usize) {
    let Some(mut shop) = open("log.flush.interval.messages=1\n") else {
        return;
    };
    let mut random = SeededRandom::with_printed_seed("power cuts");
    for number in 1..=cuts {
        let cut = Cut::choose(number, &mut random);
        cut.happen(&mut shop, &mut random);
        let start = Instant::now();
        shop.machines.cluster.launch(&cut.nodes[..cut.returning]);
        wait_until("all partitions are served", || has_in_sync(&shop, 2));
        println!("served after {:.1?}", start.elapsed());
        assert!(start.elapsed() <= RETURN_TIME);
        cut.end(&mut shop);
        if number % CUTS_PER_CHECK == 0 || number == cuts {
            shop.take(&Step::outage("power-cuts", |_| {}));
        }
    }
}

/// The best log of the returning replicas must survive, and no transaction may be mixed up or hang.
pub fn without_syncs(cuts: usize) {
    let Some(mut shop) = open("") else {
        return;
    };
    let mut random = SeededRandom::with_printed_seed("power cuts");
    for number in 1..=cuts {
        let cut = Cut::choose(number, &mut random);
        let returning = &cut.nodes[..cut.returning];
        let is_total = cut.nodes.len() == NODES.len();
        let shortest = |name| logs(&shop, &NODES, name).min_by_key(Vec::len).unwrap();
        let mut expected = WHOLE_LOGS.map(shortest);
        cut.happen(&mut shop, &mut random);
        if is_total {
            let rank = |log: &Log| (log.last().map(|it| it.0), log.len());
            let before = expected.each_ref().map(Vec::len);
            expected =
                WHOLE_LOGS.map(|name| logs(&shop, returning, name).max_by_key(rank).unwrap());
            println!(
                "logs of {before:?} records have {:?}",
                expected.each_ref().map(Vec::len)
            );
        }
        shop.machines.cluster.start_nodes(returning);
        wait_until("all partitions are served", || {
            if is_total && returning.len() < NODES.len() {
                let elect =
                    "barnabas leader-election --election-type unclean --all-topic-partitions";
                shop.machines.ask(&format!("{elect} || true"));
            }
            has_in_sync(&shop, 2)
        });
        cut.end(&mut shop);
        for (name, expected) in WHOLE_LOGS.iter().zip(expected) {
            assert!(
                logs(&shop, &NODES, name).all(|it| it.starts_with(&expected)),
                "{name} has lost records"
            );
        }
        if number % CUTS_PER_CHECK == 0 || number == cuts {
            check_what_is_left(&mut shop);
        }
    }
}

fn open(options: &str) -> Option<Shop> {
    keep_default_timeouts();
    Shop::open(Opening {
        options: &format!("{OPTIONS}{options}"),
        can_lose_power: true,
        ..Opening::default()
    })
}

impl Cut {
    fn choose(number: usize, random: &mut SeededRandom) -> Self {
        let mut nodes = NODES.to_vec();
        nodes.rotate_left(random.number_below(3));
        nodes.truncate([1, 3, 3, 2][number % 4]);
        let returning = nodes.len() - usize::from(number % 3 == 1);
        println!(
            "cut {number}: {nodes:?} lose power, {:?} stay away",
            &nodes[returning..]
        );
        Self { nodes, returning }
    }

    fn happen(&self, shop: &mut Shop, random: &mut SeededRandom) {
        let disks = shop.disks.as_ref().unwrap();
        for _ in 0..2 {
            disks.write_back(NODES[random.number_below(3)]);
            pause(Duration::from_millis(random.next_u64() % 800));
        }
        disks.cut_power(&mut shop.machines.cluster, &self.nodes);
    }

    fn end(&self, shop: &mut Shop) {
        shop.applications.wait_for_progress();
        shop.machines.cluster.launch(&self.nodes[self.returning..]);
        wait_until("all replicas are in sync", || has_in_sync(shop, 3));
    }
}

/// Whether each partition has a leader and so many replicas in sync, of which none is down.
fn has_in_sync(shop: &Shop, count: usize) -> bool {
    let running = shop.machines.running();
    let is_ready = |id: &&i32| {
        let health = crate::http::get(&shop.machines.address(**id, 9404), "/readyz");
        health.is_ok_and(|it| it.status == 200)
    };
    let ready = Vec::from_iter(running.iter().filter(is_ready).map(i32::to_string));
    if ready.len() < count {
        return false;
    }
    let described = shop.machines.ask("barnabas topics --describe");
    let isrs = Vec::from_iter(
        described
            .split(['\t', '\n'])
            .filter_map(|it| it.strip_prefix("Isr: ")),
    );
    assert!(!isrs.is_empty(), "{described}");
    let is_served = |isr: &&str| {
        isr.split(',').count() >= count && isr.split(',').all(|id| ready.contains(&id.to_owned()))
    };
    !described.contains("Leader: none") && isrs.iter().all(is_served)
}

fn logs(shop: &Shop, ids: &[i32], name: &str) -> impl Iterator<Item = Log> {
    ids.iter().map(move |id| {
        let directory = shop.machines.cluster.node(*id).log_dir().join(name);
        let mut bytes =
            Bytes::from(fs::read(directory.join(format!("{:020}.log", 0))).unwrap_or_default());
        let batches = std::iter::from_fn(|| RecordBatchDecoder::decode(&mut bytes).ok());
        batches
            .flat_map(|it| it.records)
            .map(|it| (it.partition_leader_epoch, it.value))
            .collect()
    })
}

/// Lost commits make the applications repeat their work, so records may be missing or doubled.
fn check_what_is_left(shop: &mut Shop) {
    let journal = shop.applications.end_period();
    let audit = applications::audit(&shop.machines, &journal);
    let mut report = checker::check(&journal, &journal, &audit);
    let is_lost_tail = |it: &String| {
        (it.starts_with("missing") || it.starts_with("doubled")) && !it.contains("schema")
    };
    report.faults.retain(|it| !is_lost_tail(it));
    println!("{report}");
    assert!(report.faults.is_empty());
}
