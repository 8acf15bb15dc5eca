//! The shop loses its first site, goes on at the second, and returns, by `operate/second-site.md`.
//!
//! After a disaster, the checker accepts only what the commands have named; `scenarios.md` lists it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nix::sys::signal::Signal;

use super::applications::{self, FIRST_NODES};
use super::disasters::SHORT_SESSIONS;
use super::journal::Journal;
use super::operator::{Operator, wait_until_close_behind};
use super::{Opening, Shop, Site, Step, checker};
use crate::machines::Machines;
use crate::mirror;
use crate::page::Block;
use crate::process::RunningProgram;
use crate::random::SeededRandom;
use crate::timeouts::set_member_session_ms;
use crate::wait::{pause, wait_until};
use crate::wire::now_ms;

const PAGE: &str = "operate/second-site.md";
const MIRROR: Block = ("Keep a copy", 0);
const STATUS: Block = ("Keep a copy", 1);
const PROMOTION_WITH_LOSS: Block = ("After a disaster", 0);
const QUEUE: Block = ("After a disaster", 1);
const PLAN_OF_REVERSAL: Block = ("When the first site returns", 0);
const REVERSAL: Block = ("When the first site returns", 1);
const PLANNED_PROMOTION: Block = ("Move back", 0);
const SECOND_REVERSAL: Block = ("Move back", 1);

/// A commit is acknowledged before its markers make its records and offsets visible.
const MARKER_DELAY_MS: i64 = 1000;

/// Goes through so many disasters, each with the way back.
pub fn lose_and_return(count: usize) {
    set_member_session_ms("6000");
    let opening = Opening {
        options: SHORT_SESSIONS,
        ..Opening::default()
    };
    let start_ms = now_ms();
    let Some((other, shop)) = Site::found(opening).zip(Shop::open(opening)) else {
        return;
    };
    let mut sites = Sites {
        shop,
        other,
        saved: Journal::default(),
        drained_ms: start_ms,
    };
    let mut random = SeededRandom::with_printed_seed("second site");
    let mut mirror = sites.start_mirror();
    for number in 1..=count {
        let losses = sites.lose_first_site(&mirror, &mut random);
        sites.revive_first_site(&losses);
        mirror = sites.move_back();
        println!("disaster {number} lost {:?}", losses.records);
    }
}

struct Sites {
    shop: Shop,
    /// The site without the applications.
    other: Site,
    /// The journal before the last start of the applications.
    saved: Journal,
    /// All jobs from before this time are done.
    drained_ms: i64,
}

/// What the promoted site lacks.
struct Losses {
    /// Acknowledged records in the words of the checker, such as `ledger 7 debit`.
    records: BTreeSet<String>,
    /// The entries in the partitions of the ledger in which the promotion has aborted a transaction.
    aborted: BTreeSet<String>,
}

impl Sites {
    /// The operator, if the applications run at the site with the first of these names.
    fn operator(&self, present: &str, other: &str) -> Operator {
        Operator::of_page(PAGE)
            .with_site(present, &self.shop.machines)
            .with_site(other, &self.other.machines)
    }

    /// Copies from the site of the applications to the other one.
    fn start_mirror(&self) -> RunningProgram {
        self.operator("west", "east")
            .start(&self.other.machines, MIRROR)
    }

    fn lose_first_site(&mut self, mirror: &RunningProgram, random: &mut SeededRandom) -> Losses {
        wait_until_close_behind(&self.other.machines, mirror);
        self.operator("west", "east")
            .run(&self.other.machines, STATUS);
        let mut pause_ms = |from, end| {
            pause(Duration::from_millis(
                random.number_between(from, end) as u64
            ))
        };
        // Schemas are copied later than records, and an order without its schema is unreadable.
        let schema = self.shop.applications.keep_schema();
        let east = &self.other.machines;
        wait_until("the last schema is copied", || has_schema(east, schema));
        pause_ms(0, 2000);
        mirror.freeze();
        pause_ms(500, 3000);
        assert_eq!(self.shop.applications.end_period().stopped, BTreeSet::new());
        let cluster = &mut self.shop.machines.cluster;
        FIRST_NODES.iter().for_each(|id| cluster.freeze(*id));
        let lines = self.shop.applications.kill();
        FIRST_NODES.iter().for_each(|id| cluster.kill(*id));
        mirror.signal(Signal::SIGCONT);

        self.shop.exchange_sites(&mut self.other);
        let east = &self.shop.machines;
        let seconds = self.drained_ms as f64 / 1000.0;
        let done = east.ask(&format!("date --utc --date @{seconds} +%FT%T.%3NZ"));
        let operator = self.operator("east", "west").with("$DONE", &done);
        let output = operator.run(east, PROMOTION_WITH_LOSS);
        operator.run(east, QUEUE);
        mirror::stop(mirror);

        let promotion = Promotion { output, east };
        let mut journal = promotion.journal_after(self.saved.clone(), &lines);
        let losses = Losses {
            records: promotion.excuse_losses(&mut journal, &lines),
            aborted: promotion.aborted_entries(),
        };
        self.shop.applications.replace_journal(journal);
        self.resume("the promotion of the second site");
        losses
    }

    fn revive_first_site(&mut self, losses: &Losses) {
        self.other.machines.cluster.start_nodes(&FIRST_NODES);
        let west = &self.other.machines;
        let operator = self.operator("east", "west");
        let mut plan = String::new();
        // The command fails until all partitions have leaders.
        wait_until("the reversal has a plan", || {
            (_, plan) = operator.try_run(west, PLAN_OF_REVERSAL);
            plan.contains("Nothing was changed")
        });
        let named = named_records(west, &plan);
        let unnamed = losses.records.iter().filter(|it| !named.contains(*it));
        let unnamed = Vec::from_iter(unnamed.filter(|it| !losses.aborted.contains(*it)));
        assert!(unnamed.is_empty(), "{unnamed:?} are not in {named:?}");

        operator.run(west, REVERSAL);
    }

    /// Returns the mirror to the second site.
    fn move_back(&mut self) -> RunningProgram {
        let mirror = self.start_mirror();
        wait_until_close_behind(&self.other.machines, &mirror);
        self.saved = self.shop.applications.drain_and_stop();
        self.drained_ms = now_ms();
        self.shop.exchange_sites(&mut self.other);
        let operator = self.operator("west", "east");
        operator.run(&self.shop.machines, PLANNED_PROMOTION);
        mirror::stop(&mirror);
        let output = operator.run(&self.shop.machines, SECOND_REVERSAL);
        assert!(!output.contains("set aside"), "{output}");
        let mirror = self.start_mirror();
        self.resume("the way back");
        mirror
    }

    fn resume(&mut self, step: &'static str) {
        self.shop.take(&Step::service(step, |shop| {
            shop.applications.resume(&shop.machines);
        }));
    }
}

/// The output of `mirror promote --allow-loss`, and the site that it has promoted.
struct Promotion<'a> {
    output: String,
    east: &'a Machines,
}

impl Promotion<'_> {
    /// The time that follows these words.
    fn time_ms(&self, words: &str) -> i64 {
        let (_, rest) = self.output.split_once(words).expect(words);
        let (time, _) = rest.split_once('Z').expect(rest);
        let time_ms = self.east.ask(&format!("date --date {time}Z +%s000"));
        time_ms.parse().expect(&time_ms)
    }

    fn group_time_ms(&self, group: &str) -> i64 {
        self.time_ms(&format!(
            "The group {group} may read again what it had not committed by "
        ))
    }

    /// Adds the output of the killed applications, and lets them repeat what was not copied.
    fn journal_after(&self, mut journal: Journal, lines: &[String]) -> Journal {
        let shipping_ms = self.group_time_ms("shipping");
        let billing_ms = self.group_time_ms("billing") - MARKER_DELAY_MS;
        for line in lines {
            let (time_ms, words) = event(line);
            match words[..] {
                ["shipping", "committed", ..] if time_ms >= shipping_ms => continue,
                ["worker", "accepted", _] => continue,
                ["billing", "got", number] if time_ms >= billing_ms => journal.excused.extend([
                    format!("doubled: billing got {number} again"),
                    format!("doubled: ledger {number} debit"),
                    format!("doubled: ledger {number} credit"),
                ]),
                _ => {}
            }
            journal.add(line);
        }
        journal.begin_period();
        journal
    }

    /// Finds what is missing before any application can repair it, and fails if that is older than
    /// the promotion has said.
    fn excuse_losses(&self, journal: &mut Journal, lines: &[String]) -> BTreeSet<String> {
        let recent = self.recent_records(lines);
        let audit = applications::audit(self.east, journal);
        let mut lost = BTreeSet::new();
        let pending = checker::undelivered(journal, journal);
        for fault in checker::check(journal, journal, &audit).faults {
            if !pending.contains(&fault) {
                let record = fault.strip_prefix("missing: ").expect(&fault);
                lost.insert(record.to_owned());
            }
        }
        let older = Vec::from_iter(lost.difference(&recent));
        assert!(older.is_empty(), "{older:?} are lost, but: {}", self.output);

        for record in &lost {
            let (topic, number) = record.split_once(' ').unwrap();
            let readers: &[&str] = match topic {
                "orders" => &["shipping", "billing"],
                "jobs" => &["worker"],
                _ => &[],
            };
            let undelivered = readers
                .iter()
                .map(|it| format!("missing: {it} never got {number}"));
            journal.excused.extend(undelivered);
            journal.excused.insert(format!("missing: {record}"));
        }
        lost
    }

    /// What was acknowledged after the time up to which its topic is said to be complete.
    fn recent_records(&self, lines: &[String]) -> BTreeSet<String> {
        let topics = ["orders", "ledger", "stock", "jobs"];
        let time_of = |topic| self.time_ms(&format!("{topic} has all that its source had at "));
        let mut complete_ms = BTreeMap::from(topics.map(|it| (it, time_of(it))));
        complete_ms
            .entry("ledger")
            .and_modify(|it| *it -= MARKER_DELAY_MS);
        let mut recent = BTreeSet::new();
        for (time_ms, words) in lines.iter().map(|it| event(it)) {
            let (topic, records) = match words[..] {
                ["checkout", "wrote", number] => ("orders", vec![format!("orders {number}")]),
                ["warehouse", "wrote", number] => ("stock", vec![format!("stock {number}")]),
                ["dispatcher", "wrote", number] => ("jobs", vec![format!("jobs {number}")]),
                ["billing", "got", number] => {
                    let entries = ["debit", "credit"].map(|it| format!("ledger {number} {it}"));
                    ("ledger", entries.to_vec())
                }
                _ => continue,
            };
            if time_ms >= complete_ms[topic] {
                recent.extend(records);
            }
        }
        recent
    }

    fn aborted_entries(&self) -> BTreeSet<String> {
        let lines = self.output.lines().map(str::trim);
        let partitions = lines.filter_map(|it| it.split_once(" lacks the end of "));
        let partitions = partitions.map(|it| it.0.trim_start_matches("Partition "));
        partitions
            .flat_map(|it| read(self.east, "ledger", it, "earliest"))
            .collect()
    }
}

fn has_schema(site: &Machines, id: u64) -> bool {
    let response = site.ask(&format!(
        "curl --disable --silent --show-error --noproxy '*' --cacert secrets/ca.pem --user '{}' \
         https://host1:8181/schemas/ids/{id}",
        site.administrator()
    ));
    response.contains("Order")
}

/// The time and the further words of a line of the applications.
fn event(line: &str) -> (i64, Vec<&str>) {
    let mut words = line.split(' ');
    let time_ms = words.next().and_then(|it| it.parse().ok());
    (time_ms.unwrap_or(0), words.collect())
}

/// Reads the records that the plan of a reversal names.
fn named_records(west: &Machines, plan: &str) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    let mut topic = "";
    for line in plan.lines() {
        match Vec::from_iter(line.split([' ', ':']).filter(|it| !it.is_empty()))[..] {
            ["Partition", partition, "the", "offsets", first, ..] => {
                named.extend(read(west, topic, partition, first));
            }
            [name, "these", "records", ..] => topic = name,
            _ => {}
        }
    }
    named
}

/// The records of a partition from an offset on, in the words of the checker.
fn read(site: &Machines, topic: &str, partition: &str, offset: &str) -> Vec<String> {
    // The value of an order is binary, and its key is its number.
    let is_order = topic == "orders";
    let records = site.ask(&format!(
        "barnabas console-consumer --topic {topic} --partition {partition} --offset {offset} \
         --until-end --formatter-property print.key={is_order} \
         --formatter-property print.value={}",
        !is_order
    ));
    records.lines().map(|it| format!("{topic} {it}")).collect()
}
