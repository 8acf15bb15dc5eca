//! Decides whether something acknowledged is missing, doubled or unreadable, from the journal of
//! the applications and the output of `python/shop/audit.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde_json::Value;

use super::journal::Journal;

/// The number of keys in the table. The key of a number is its remainder.
const ARTICLES: u64 = 10;

/// How many faults and errors a report prints.
const PRINTED: usize = 30;

/// The result of a check.
pub struct Report {
    /// Each begins with `missing`, `doubled`, `unreadable`, `changed`, `aborted` or `stopped`.
    pub faults: Vec<String>,
    /// The errors that applications have got because their clients did not retry.
    pub errors: Vec<String>,
    /// The longest time for which each application stood still.
    pub pauses: BTreeMap<String, Duration>,
    /// How often a job was accepted in a share session that had ended.
    pub unconfirmed: usize,
    records: usize,
}

/// `acknowledged` is the journal before the audit, and `journal` that after the readers' time to
/// catch up with it.
pub(super) fn check(acknowledged: &Journal, journal: &Journal, audit: &str) -> Report {
    let rows = |kind: &'static str| {
        let lines = audit.lines();
        lines.filter_map(move |line| line.strip_prefix(kind)?.strip_prefix(' '))
    };
    let written = |name| acknowledged.numbers(name).iter();
    let mut faults = Vec::from_iter(rows("unreadable").map(|it| format!("unreadable: {it}")));

    let orders = written("checkout").map(u64::to_string);
    faults.extend(compare("orders", orders, rows("orders")));
    let jobs = written("dispatcher").map(u64::to_string);
    faults.extend(compare("jobs", jobs, rows("jobs")));

    let entries = written("billing").flat_map(|it| [format!("{it} debit"), format!("{it} credit")]);
    faults.extend(compare("ledger", entries, rows("ledger")));
    let aborted = rows("ledger").filter(|it| it.ends_with("aborted"));
    faults.extend(aborted.map(|it| format!("aborted but visible: ledger {it}")));

    faults.extend(compare("stock", std::iter::empty(), rows("stock")));
    let stored = last_of_each_key(rows("stock").map(|it| it.parse().expect("a number")));
    for (key, number) in last_of_each_key(written("warehouse").copied()) {
        if stored.get(&key) < Some(&number) {
            faults.push(format!("missing: stock {number}"));
        }
    }

    faults.extend(changed_schemas(acknowledged, rows("schema")));
    faults.extend(undelivered(acknowledged, journal));
    let repeated = journal.repeated.iter();
    faults.extend(repeated.map(|(name, number)| format!("doubled: {name} got {number} again")));
    faults.extend(journal.stopped.iter().map(|it| format!("stopped: {it}")));
    faults.retain(|it| !journal.excused.contains(it));
    Report {
        faults,
        errors: journal.errors.clone(),
        pauses: journal.pauses.clone(),
        unconfirmed: journal.unconfirmed,
        records: audit.lines().count() - rows("schema").count(),
    }
}

/// A topic may also have records that were not yet acknowledged, but none twice.
fn compare<'a>(
    topic: &str,
    acknowledged: impl Iterator<Item = String>,
    stored: impl Iterator<Item = &'a str>,
) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let doubled = stored.filter(|it| !seen.insert(*it));
    let mut faults = Vec::from_iter(doubled.map(|it| format!("doubled: {topic} {it}")));
    let missing = acknowledged.filter(|it| !seen.contains(it.as_str()));
    faults.extend(missing.map(|it| format!("missing: {topic} {it}")));
    faults
}

fn last_of_each_key(numbers: impl Iterator<Item = u64>) -> BTreeMap<u64, u64> {
    numbers.map(|it| (it % ARTICLES, it)).collect()
}

fn changed_schemas<'a>(
    journal: &Journal,
    served: impl Iterator<Item = &'a str>,
) -> BTreeSet<String> {
    let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
    let served: Vec<_> = served.filter_map(|it| it.split_once(' ')).collect();
    let mut faults = BTreeSet::new();
    for (id, registered) in &journal.schemas {
        let id = id.to_string();
        let registered = parse(registered);
        let texts = Vec::from_iter(served.iter().filter(|it| it.0 == id).map(|it| it.1));
        if texts.is_empty() {
            faults.insert(format!("missing: schema {id}"));
        }
        let changed = texts.into_iter().filter(|it| parse(it) != registered);
        faults.extend(changed.map(|text| format!("changed: schema {id} is {text}")));
    }
    faults
}

/// The acknowledged records that their readers have not got.
pub(super) fn undelivered(acknowledged: &Journal, journal: &Journal) -> Vec<String> {
    let pairs = [
        ("checkout", "shipping"),
        ("checkout", "billing"),
        ("dispatcher", "worker"),
    ];
    let of_pair = |(writer, reader)| {
        let missing = acknowledged
            .numbers(writer)
            .difference(journal.numbers(reader));
        missing.map(move |number| format!("missing: {reader} never got {number}"))
    };
    let faults = pairs.into_iter().flat_map(of_pair);
    faults.filter(|it| !journal.excused.contains(it)).collect()
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults = self.faults.len();
        let errors = self.errors.len();
        write!(
            out,
            "{} records, {faults} faults, {errors} errors, ",
            self.records
        )?;
        write!(
            out,
            "{} unconfirmed jobs; longest pauses:",
            self.unconfirmed
        )?;
        for (name, pause) in &self.pauses {
            write!(out, " {name} {:.1} s", pause.as_secs_f64())?;
        }
        let mut errors = self.errors.clone();
        errors.dedup();
        let lines = [&self.faults, &errors].map(|it| it.iter().take(PRINTED));
        lines
            .into_iter()
            .flatten()
            .try_for_each(|line| write!(out, "\n  {line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOURNAL: &str = "0 checkout registered 1 \"long\"\n0 checkout wrote 7\n\
        0 shipping got 7 0 0\n0 shipping committed 0 1\n0 billing got 7\n\
        0 warehouse wrote 3\n2500 warehouse wrote 13\n\
        0 dispatcher wrote 5\n0 worker got 5\n0 worker got 5\n0 worker accepted 5\n";
    const AUDIT: &str =
        "orders 7\nledger 7 debit\nledger 7 credit\nstock 13\njobs 5\nschema 1 \"long\"\n";

    fn report(lines: &str, audit: &str) -> Report {
        let mut journal = Journal::default();
        lines.lines().for_each(|line| journal.add(line));
        check(&journal, &journal, audit)
    }

    #[test]
    fn an_intact_shop_has_only_pauses_and_errors() {
        let report = report(&format!("{JOURNAL}0 billing error fenced"), AUDIT);
        assert!(report.faults.is_empty(), "{report}");
        assert_eq!(report.errors, ["billing: fenced"]);
        assert_eq!(report.pauses["warehouse"], Duration::from_millis(2500));
    }

    #[test]
    fn each_stored_line_is_missed() {
        for line in AUDIT.lines() {
            let faults = report(JOURNAL, &AUDIT.replace(line, "")).faults;
            assert_eq!(
                faults,
                [format!("missing: {}", line.replace(" \"long\"", ""))]
            );
        }
    }

    #[test]
    fn a_wrong_stored_line_is_a_fault() {
        for (line, fault) in [
            ("orders 7", "doubled: orders 7"),
            ("ledger 7 debit", "doubled: ledger 7 debit"),
            ("ledger 7 aborted", "aborted but visible: ledger 7 aborted"),
            ("stock 3", "missing: stock 13"),
            ("schema 1 \"int\"", "changed: schema 1 is \"int\""),
            ("unreadable orders", "unreadable: orders"),
        ] {
            assert_eq!(report(JOURNAL, &format!("{AUDIT}{line}")).faults, [fault]);
        }
    }

    #[test]
    fn a_reader_gets_each_record_and_no_finished_one() {
        for (line, name, number) in [
            ("0 shipping got 7 0 0\n", "shipping", 7),
            ("0 billing got 7\n", "billing", 7),
            ("0 worker got 5\n", "worker", 5),
        ] {
            let faults = report(&format!("{JOURNAL}{line}"), AUDIT).faults;
            assert_eq!(faults, [format!("doubled: {name} got {number} again")]);
            let faults = report(&JOURNAL.replace(line, ""), AUDIT).faults;
            assert_eq!(faults, [format!("missing: {name} never got {number}")]);
        }
    }
}
