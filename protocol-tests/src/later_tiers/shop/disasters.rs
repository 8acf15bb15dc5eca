//! All disks of the shop are destroyed at a random moment, and the cluster is restored from its
//! continuous backup. Each further disaster hits the restored cluster.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use super::journal::Journal;
use super::troubled_restores::Trouble;
use super::{Opening, Shop, Step, applications, checker, declare};
use crate::broker::BACKUP_KEY_FILE;
use crate::failure::time_limit;
use crate::machines::Machines;
use crate::random::SeededRandom;
use crate::timeouts::set_member_session_ms;
use crate::wait::pause;
use crate::wire::now_ms;

const NODES: [i32; 3] = [1, 2, 3];
/// A cut waits for heartbeats of the quorum, which therefore has its default timeout.
const OPTIONS: &str = "\
backup.enable=true
controller.quorum.fetch.timeout.ms=2000
";
/// After a disaster, groups wait until the sessions of their killed members have expired.
pub(super) const SHORT_SESSIONS: &str = "\
group.initial.rebalance.delay.ms=0
group.consumer.min.heartbeat.interval.ms=500
group.consumer.heartbeat.interval.ms=500
group.consumer.min.session.timeout.ms=6000
group.consumer.session.timeout.ms=6000
group.share.min.heartbeat.interval.ms=500
group.share.heartbeat.interval.ms=500
group.share.min.session.timeout.ms=6000
group.share.session.timeout.ms=6000
";
/// A skipped record or a lost right stays so. The stored records are checked after every restore.
const DISASTERS_PER_CHECK: usize = 5;

pub struct Disasters {
    pub count: usize,
    /// Further lines for the options of all nodes.
    pub options: &'static str,
    /// The greatest age of the restored cut at the time of the disaster.
    pub loss_max: Duration,
    /// Before each disaster, the shop works for this time and up to as long again.
    pub uptime: Duration,
    /// What goes wrong during the restores, in turn.
    pub troubles: &'static [Trouble],
}

impl Disasters {
    /// All that was acknowledged before the restored cut must be there, and the shop must go on.
    pub fn happen(&self) {
        set_member_session_ms("6000");
        let options = format!(
            "{OPTIONS}{SHORT_SESSIONS}backup.key.file={BACKUP_KEY_FILE}\n{}",
            self.options
        );
        let Some(mut shop) = Shop::open(Opening {
            options: &options,
            ..Opening::default()
        }) else {
            return;
        };
        declare(&shop.machines, "offers.yaml");
        let mut random = SeededRandom::with_printed_seed("disasters");
        let mut saved = Journal::default();
        let mut offers = Offers::default();
        for number in 1..=self.count {
            let start = Instant::now();
            let uptime = self
                .uptime
                .mul_f64(random.number_between(1000, 2000) as f64 / 1000.0);
            while start.elapsed() < uptime {
                offers.change(&shop.machines);
                pause(Duration::from_millis(random.next_u64() % 300));
            }
            let disaster_ms = now_ms();
            let lines = destroy(&mut shop);
            let first = NODES[number % 3];
            let trouble = self.troubles[(number - 1) % self.troubles.len()];
            let output = trouble.restore(&mut shop, first, &mut random);
            let cut_ms = shop.machines.start_restored(first, &NODES, &output);
            let loss = Duration::from_millis((disaster_ms - cut_ms).try_into().unwrap_or(0));

            lines
                .iter()
                .filter(|it| still_applies(it, cut_ms))
                .for_each(|it| saved.add(it));
            check_records(&shop.machines, &mut saved);
            offers.check(&shop.machines, cut_ms);
            if loss > self.loss_max {
                time_limit(format!("the cut was {loss:?} old at disaster {number}"));
            }
            shop.applications.replace_journal(saved.clone());
            shop.applications.resume(&shop.machines);
            if number % DISASTERS_PER_CHECK == 0 || number == self.count {
                shop.take(&Step::outage("disasters", |_| {}));
            }
            println!(
                "disaster {number} with {trouble:?} lost {loss:?}, and took {:.1?}",
                start.elapsed()
            );
        }
    }
}

/// Returns the output of the applications since their last start.
fn destroy(shop: &mut Shop) -> Vec<String> {
    assert_eq!(shop.applications.end_period().stopped, BTreeSet::new());
    let cluster = &mut shop.machines.cluster;
    NODES.iter().for_each(|id| cluster.freeze(*id));
    let lines = shop.applications.kill();
    for id in NODES {
        cluster.kill(id);
        fs::remove_dir_all(cluster.node(id).log_dir()).unwrap();
    }
    lines
}

/// A restore undoes the writes and commits since its cut, but not the deliveries to readers.
fn still_applies(line: &str, cut_ms: i64) -> bool {
    let (time, event) = line.split_once(' ').unwrap_or_default();
    time.parse().is_ok_and(|ms: i64| ms < cut_ms)
        || event.starts_with("shipping got")
        || event.starts_with("worker got")
}

/// Checks the restored topics before any application can repair them.
fn check_records(machines: &Machines, saved: &mut Journal) {
    let audit = applications::audit(machines, saved);
    // A cut may have records that were acknowledged later or never. They count from now on, so a
    // debit needs its credit and its order, and no group may skip them.
    for line in audit.lines() {
        let (writers, number): (&[&str], _) = match Vec::from_iter(line.split(' '))[..] {
            ["orders", number] => (&["checkout"], number),
            ["jobs", number] => (&["dispatcher"], number),
            ["ledger", number, _] => (&["checkout", "billing"], number),
            _ => continue,
        };
        for name in writers {
            saved.add_number(name, number.parse().unwrap());
        }
    }
    let mut report = checker::check(saved, saved, &audit);
    let pending = checker::undelivered(saved, saved);
    report.faults.retain(|it| !pending.contains(it));
    assert!(report.faults.is_empty(), "after the restore: {report}");
    saved.begin_period();
}

/// A compacted table. Change N writes the keys `kept-N` and `deleted-(N + 10)`, and deletes
/// `deleted-N`, whose value an earlier cut has saved.
#[derive(Default)]
struct Offers {
    last: u64,
    /// The number of each change, and the time of its acknowledgement.
    changes: Vec<(u64, i64)>,
}

impl Offers {
    fn change(&mut self, machines: &Machines) {
        self.last += 1;
        let number = self.last;
        let later = self.last + 10;
        machines.ask(&format!(
            "printf '%s\\t%s\\n' kept-{number} on deleted-{later} on deleted-{number} null | \
             barnabas console-producer --topic offers \
             --reader-property parse.key=true --reader-property null.marker=null"
        ));
        self.changes.push((number, now_ms()));
    }

    fn check(&mut self, machines: &Machines, cut_ms: i64) {
        self.changes.retain(|it| it.1 < cut_ms);
        if self.changes.is_empty() {
            // The cut may be older than the topic.
            declare(machines, "offers.yaml");
        }
        let read = "barnabas console-consumer --topic offers --until-end";
        let table = machines.ask(&format!("{read} --formatter-property print.key=true"));
        let has = |key: String| {
            let mut records = table.lines().filter_map(|it| it.split_once('\t'));
            records
                .rfind(|it| it.0 == key)
                .is_some_and(|it| it.1 != "null")
        };
        for (number, _) in &self.changes {
            let found = ["kept", "deleted"].map(|it| has(format!("{it}-{number}")));
            assert_eq!(found, [true, false], "change {number} in:\n{table}");
        }
    }
}
