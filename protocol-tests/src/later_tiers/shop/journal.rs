//! What the applications have reported. Each line is `MILLISECONDS APPLICATION EVENT`.
//!
//! | event | meaning |
//! |---|---|
//! | `wrote NUMBER` | a record is acknowledged |
//! | `registered ID SCHEMA` | the registry has returned an id |
//! | `got NUMBER [PARTITION OFFSET]` | a record has arrived; for `billing`, its transaction is committed |
//! | `committed PARTITION OFFSET` | the commit of an offset is acknowledged |
//! | `accepted NUMBER` | the acknowledgement of a job is confirmed |
//! | `unconfirmed TEXT` | it is not, because the share session has ended; the job may come again |
//! | `error TEXT` | the library has returned an error instead of retrying |
//! | `notice TEXT` | the library has met trouble from which it recovers |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const APPLICATIONS: [&str; 6] = [
    "checkout",
    "shipping",
    "billing",
    "warehouse",
    "dispatcher",
    "worker",
];

#[derive(Clone, Default)]
pub(super) struct Journal {
    /// The numbers that each application has written or got.
    numbers: BTreeMap<String, BTreeSet<u64>>,
    pub(super) schemas: Vec<(u64, String)>,
    /// The offset of `shipping` in each partition.
    committed: BTreeMap<u64, u64>,
    accepted: BTreeSet<u64>,
    /// The records that an application got again after a broker had confirmed their end.
    pub(super) repeated: Vec<(String, u64)>,
    /// The faults of the checker that the loss of a site explains.
    pub(super) excused: BTreeSet<String>,
    pub(super) last_progress: BTreeMap<String, u64>,
    // The rest covers the present period.
    pub(super) errors: Vec<String>,
    pub(super) unconfirmed: usize,
    /// The applications for which a wait has run out.
    pub(super) stopped: BTreeSet<&'static str>,
    /// The longest time between two records of each application.
    pub(super) pauses: BTreeMap<String, Duration>,
}

impl Journal {
    pub(super) fn add(&mut self, line: &str) {
        let words: Vec<_> = line.splitn(4, ' ').collect();
        let (&[_, name, event, text], Ok(time)) = (&words[..], words[0].parse::<u64>()) else {
            // Only the log of librdkafka has the cause of a fatal error.
            self.errors
                .extend(line.split_once("|FATAL|").map(|it| it.1.to_owned()));
            return;
        };
        let numbers: Vec<u64> = text.split(' ').map_while(|it| it.parse().ok()).collect();
        match (event, &numbers[..]) {
            ("wrote" | "got", &[number, ref place @ ..]) => {
                if self.is_finished(name, number, place) {
                    self.repeated.push((name.to_owned(), number));
                }
                self.add_number(name, number);
                self.add_progress(name, time);
            }
            ("registered", &[id]) => {
                let (_, schema) = text.split_once(' ').expect("a schema follows its id");
                self.schemas.push((id, schema.to_owned()));
            }
            ("committed", &[partition, offset]) => {
                let committed = self.committed.entry(partition).or_default();
                *committed = offset.max(*committed);
            }
            ("accepted", &[number]) => {
                self.accepted.insert(number);
            }
            ("unconfirmed", _) => self.unconfirmed += 1,
            ("notice", _) => {}
            _ => self.errors.push(format!("{name}: {text}")),
        }
    }

    pub(super) fn add_number(&mut self, name: &str, number: u64) {
        self.numbers.entry(name.into()).or_default().insert(number);
    }

    fn is_finished(&self, name: &str, number: u64, place: &[u64]) -> bool {
        match (name, place) {
            ("shipping", [partition, offset]) => self.committed.get(partition) > Some(offset),
            ("worker", _) => self.accepted.contains(&number),
            _ => self.numbers(name).contains(&number),
        }
    }

    fn add_progress(&mut self, name: &str, time: u64) {
        let last = self.last_progress.insert(name.to_owned(), time);
        let pause = Duration::from_millis(time.saturating_sub(last.unwrap_or(time)));
        let longest = self.pauses.entry(name.to_owned()).or_default();
        *longest = pause.max(*longest);
    }

    pub(super) fn numbers(&self, name: &str) -> &BTreeSet<u64> {
        static NONE: BTreeSet<u64> = BTreeSet::new();
        self.numbers.get(name).unwrap_or(&NONE)
    }

    /// Forgets the records and commits since an earlier state. The schemas stay, because the
    /// store has newer orders that need them.
    pub(super) fn return_to(&mut self, earlier: Self) {
        self.numbers = earlier.numbers;
        self.committed = earlier.committed;
        self.accepted = earlier.accepted;
    }

    pub(super) fn begin_period(&mut self) {
        self.errors.clear();
        self.pauses.clear();
        self.stopped.clear();
        self.unconfirmed = 0;
    }
}
