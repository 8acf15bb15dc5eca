//! Random members, faults and logs, compared with a model that has one entry for each offset.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Instant;

use super::acknowledge::AcknowledgeType::{self, Accept, Gap, Reject, Release, Renew};
use super::acquire::AcquireMode;
use super::storage::{ACKNOWLEDGED, ARCHIVED, ARCHIVING};
use super::testkit::{LOCK, Story};
use super::window::State;
use barnabas_coordinator::share_state::WriteState;
use barnabas_os::random::TestRng;

const MEMBERS: [&str; 3] = ["ann", "bob", "cid"];
const LOCKS_MAX: i64 = 20;
const BATCH_MAX: i64 = 6;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Stage {
    #[default]
    Available,
    Acquired,
    Archiving,
    Finished,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    stage: Stage,
    count: i16,
    lock: Option<(&'static str, Instant)>,
    is_queued: bool,
    is_writing: bool,
}

impl Record {
    fn is_acquirable(&self) -> bool {
        self.stage == Stage::Available && !self.is_queued && !self.is_writing
    }

    fn is_held_by(&self, member: &str) -> bool {
        self.stage == Stage::Acquired && self.lock.is_some_and(|it| it.0 == member)
    }
}

/// What has happened to an offset under all leaders.
#[derive(Clone, Copy, Debug, Default)]
struct History {
    deliveries: i16,
    /// An accept or a gap was applied, whether it was confirmed or not.
    may_be_accepted: bool,
    may_be_rejected: bool,
    is_confirmed: bool,
    has_dead_letter: bool,
}

struct World {
    story: Story,
    rng: TestRng,
    records: Vec<Record>,
    history: Vec<History>,
    /// The offsets that the next write confirms to their members.
    unconfirmed: Vec<i64>,
    write: Option<(WriteState, Vec<i64>)>,
    /// Writes that were reported as failed, and may still arrive.
    delayed: Vec<WriteState>,
}

fn at(offset: i64) -> usize {
    usize::try_from(offset).unwrap()
}

impl World {
    fn new(seed: u64) -> Self {
        let mut story = Story::new(&[]);
        let mut rng = TestRng(seed);
        story.set(|it| {
            it.record_locks_max = LOCKS_MAX.try_into().unwrap();
            it.delivery_count_limit = [2, 3, 5][rng.next_below(3)];
            it.dead_letter_topic = rng.chance_one_in(2).then(|| "dlq.t".into());
        });
        Self {
            story,
            rng,
            records: Vec::new(),
            history: Vec::new(),
            unconfirmed: Vec::new(),
            write: None,
            delayed: Vec::new(),
        }
    }

    fn below(&mut self, bound: i64) -> i64 {
        self.rng.next_below(at(bound)).try_into().unwrap()
    }

    fn is_deliverable(&self, offset: i64) -> bool {
        let log = &self.story.log;
        let batch = log.get(log.partition_point(|it| it.offsets.end <= offset));
        offset >= self.story.log_start
            && batch.is_some_and(|it| it.offsets.start <= offset && !it.is_aborted)
    }

    fn given_up(&self) -> Stage {
        match self.story.partition.settings().dead_letter_topic {
            Some(_) => Stage::Archiving,
            None => Stage::Finished,
        }
    }

    fn released(&self, record: &Record) -> Stage {
        if record.count < self.story.partition.settings().delivery_count_limit {
            Stage::Available
        } else {
            self.given_up()
        }
    }

    fn step(&mut self) {
        let member = MEMBERS[self.rng.next_below(3)];
        match self.below(100) {
            0..10 => self.append(),
            10..35 => self.fetch(member),
            35..60 => self.acknowledge_some(member),
            60..85 => {
                let fails = self.rng.chance_one_in(4);
                self.continue_write(fails);
            }
            85..89 => {
                self.story.sleep(LOCK / 3);
                let now = self.story.now;
                self.end_locks(|(_, deadline)| deadline <= now);
            }
            89..91 => self.end_session(member),
            91..94 => {
                let first_missing = self.below(self.story.log_end() + 9);
                self.write_dead_letters(first_missing);
            }
            94..96 => self
                .delayed
                .pop()
                .iter()
                .for_each(|it| self.story.coordinator.store(it)),
            96 => self.reload(),
            97 if self.story.log.len() > 1 => {
                let compacted = self.rng.next_below(self.story.log.len() - 1);
                self.story.log.remove(compacted);
            }
            98 => {
                let start = self.story.partition.window.start() + self.below(9);
                self.story.log_start = start.clamp(self.story.log_start, self.story.log_end());
            }
            _ => {}
        }
        self.compare();
    }

    fn append(&mut self) {
        let hole = [0, 0, 0, 0, 2, 30][self.rng.next_below(6)];
        let first = self.story.log_end() + hole;
        let end = first + 1 + self.below(BATCH_MAX);
        let is_aborted = self.rng.chance_one_in(6);
        self.story.append(first..end, is_aborted);
        self.records.resize(at(end), Record::default());
        self.history.resize(at(end), History::default());
    }

    fn fetch(&mut self, member: &'static str) {
        let max_records = 1 + self.below(12);
        let is_exact = self.rng.chance_one_in(2);
        self.story.mode =
            [AcquireMode::BatchOptimized, AcquireMode::RecordLimit][usize::from(is_exact)];
        self.story.batch_size = 1 + self.below(8);
        let start = self.story.partition.window.start();
        let acquired = self.story.fetch(member, max_records);
        let mut next = start;
        let mut total = 0;
        for (offset, count) in acquired
            .into_iter()
            .flat_map(|(it, count)| it.map(move |it| (it, count)))
        {
            let is_skipped =
                |it: i64| self.records[at(it)].is_acquirable() && self.is_deliverable(it);
            assert!(
                offset >= next && !(next..offset).any(is_skipped),
                "{offset} is not the lowest"
            );
            let mut aborted = self.story.log.iter().filter(|it| it.is_aborted);
            assert!(
                !aborted.any(|it| it.offsets.contains(&offset)),
                "{offset} is aborted"
            );
            assert!(
                offset < start + LOCKS_MAX + BATCH_MAX,
                "{offset} is beyond the window"
            );
            let record = &mut self.records[at(offset)];
            let history = &mut self.history[at(offset)];
            assert!(
                record.is_acquirable() && count == record.count + 1,
                "{offset}: {record:?}"
            );
            assert!(count <= self.story.partition.settings().delivery_count_limit);
            assert!(
                !history.is_confirmed,
                "{offset} is delivered after its acknowledgement"
            );
            record.stage = Stage::Acquired;
            record.count = count;
            record.lock = Some((member, self.story.now + LOCK));
            history.deliveries += 1;
            next = offset + 1;
            total += 1;
        }
        assert!(total < max_records + if is_exact { 1 } else { BATCH_MAX });
        // A fetch may archive what no member can get.
        let entries = self.story.partition.window.entries().iter();
        let archived = entries
            .filter(|it| it.state == State::Archived)
            .flat_map(|it| it.offsets.clone());
        for offset in Vec::from_iter(archived) {
            let is_deliverable = self.is_deliverable(offset);
            let record = &mut self.records[at(offset)];
            if record.stage != Stage::Finished {
                assert!(
                    !is_deliverable && record.stage != Stage::Archiving,
                    "{offset} is lost"
                );
                record.stage = Stage::Finished;
                record.lock = None;
                record.is_queued = true;
            }
        }
    }

    /// Acknowledges mostly records that the member holds, and sometimes any.
    fn acknowledge_some(&mut self, member: &'static str) {
        let end = self.story.log_end();
        let held = Vec::from_iter((0..end).filter(|it| self.records[at(*it)].is_held_by(member)));
        let (first, mut last);
        if held.is_empty() || self.rng.chance_one_in(5) {
            first = (self.story.partition.window.start() - 4 + self.below(12)).max(0);
            last = first + self.below(4);
        } else {
            first = held[self.rng.next_below(held.len())];
            last = first;
            while held.contains(&(last + 1)) && !self.rng.chance_one_in(8) {
                last += 1;
            }
        }
        let choices = [
            Accept, Accept, Accept, Release, Release, Release, Reject, Gap, Renew,
        ];
        let len = if self.rng.chance_one_in(2) {
            1
        } else {
            last - first + 1
        };
        let types = Vec::from_iter((0..len).map(|_| choices[self.rng.next_below(choices.len())]));
        self.acknowledge(member, first..=last, &types);
    }

    fn acknowledge(
        &mut self,
        member: &'static str,
        offsets: RangeInclusive<i64>,
        types: &[AcknowledgeType],
    ) {
        let start = self.story.partition.window.start();
        let deleted = self.story.partition.log_start;
        let is_held = |it: i64| {
            self.records
                .get(at(it))
                .is_some_and(|it| it.is_held_by(member))
        };
        let holds_all = offsets.clone().all(is_held);
        let may_succeed = offsets
            .clone()
            .all(|it| it < start.max(deleted) || is_held(it));
        let deadlines = self.deadlines();
        let applied = self.story.apply(member, &[(offsets.clone(), types)]);
        assert!(
            if applied.is_ok() {
                may_succeed
            } else {
                !holds_all
            },
            "{offsets:?}: {applied:?}"
        );
        let renewed: BTreeSet<_> = &self.deadlines() - &deadlines;
        for (offset, kind) in offsets.zip(types.iter().cycle()) {
            let Some(mut record) = self.records.get(at(offset)).copied() else {
                break;
            };
            if record.is_held_by(member) && *kind == Renew {
                if applied.is_ok() || renewed.contains(&(offset, self.story.now + LOCK)) {
                    record.lock = Some((member, self.story.now + LOCK));
                }
            } else if record.is_held_by(member) && applied.is_ok() {
                self.history[at(offset)].may_be_accepted |= matches!(kind, Accept | Gap);
                self.history[at(offset)].may_be_rejected |= *kind == Reject;
                record.is_queued = true;
                record.stage = match kind {
                    Release => self.released(&record),
                    Reject => self.given_up(),
                    Accept | Gap | Renew => Stage::Finished,
                };
            }
            self.records[at(offset)] = record;
            match &applied {
                Ok(_) if matches!(kind, Release | Renew) => {}
                Ok(tally) if tally.needs_write => self.unconfirmed.push(offset),
                Ok(_) => self.history[at(offset)].is_confirmed = true,
                Err(_) => {}
            }
        }
    }

    fn deadlines(&self) -> BTreeSet<(i64, Instant)> {
        let entries = self.story.partition.window.entries().iter();
        let locked =
            entries.filter_map(|it| Some((it.offsets.clone(), it.lock.as_ref()?.deadline)));
        locked
            .flat_map(|(offsets, deadline)| offsets.map(move |it| (it, deadline)))
            .collect()
    }

    /// Begins a write, or ends the one under way.
    fn continue_write(&mut self, fails: bool) {
        let Some((write, confirmed)) = self.write.take() else {
            let write = self.story.begin_write();
            let finished = self.records[at(write.start_offset)..].iter();
            let finished = finished.filter(|it| it.stage == Stage::Finished).count();
            assert_eq!(at(write.delivery_complete_count.into()), finished);
            for record in &mut self.records {
                record.is_writing = std::mem::take(&mut record.is_queued);
            }
            self.write = Some((write, std::mem::take(&mut self.unconfirmed)));
            return;
        };
        for record in self.records.iter_mut().filter(|it| it.is_writing) {
            record.is_writing = false;
            match (fails, record.lock) {
                (false, _) => record.lock = None,
                (true, Some(_)) => record.stage = Stage::Acquired,
                (true, None) => record.is_queued = true,
            }
        }
        if fails {
            self.story.partition.roll_back_write();
            self.delayed.push(write);
        } else {
            self.story.coordinator.store(&write);
            self.story.partition.commit_write(write.start_offset);
            confirmed
                .iter()
                .for_each(|it| self.history[at(*it)].is_confirmed = true);
        }
    }

    fn end_locks(&mut self, ends: impl Fn((&str, Instant)) -> bool) {
        for index in 0..self.records.len() {
            let record = self.records[index];
            if record.stage == Stage::Acquired && record.lock.is_some_and(&ends) {
                let stage = self.released(&record);
                let record = &mut self.records[index];
                record.stage = stage;
                record.lock = None;
                record.is_queued = true;
            }
        }
    }

    fn end_session(&mut self, member: &str) {
        self.story.partition.release_member(member, self.story.now);
        self.end_locks(|(holder, _)| holder == member);
        let locks = self.records.iter_mut().filter_map(|it| it.lock.as_mut());
        locks
            .filter(|it| it.0 == member)
            .for_each(|it| it.1 = self.story.now);
    }

    fn write_dead_letters(&mut self, first_missing: i64) {
        let ranges = Vec::from_iter(self.story.partition.dead_ranges());
        self.story.partition.archive_dead(&ranges, first_missing);
        let offsets = ranges
            .iter()
            .flat_map(|it| it.first_offset..=it.last_offset);
        for offset in offsets.filter(|it| *it < first_missing) {
            let record = &mut self.records[at(offset)];
            assert!(record.stage == Stage::Archiving && !record.is_queued && !record.is_writing);
            record.stage = Stage::Finished;
            record.is_queued = true;
            self.history[at(offset)].has_dead_letter = true;
        }
    }

    /// Loads the stored state. Without a new leader epoch, delayed writes still arrive.
    fn reload(&mut self) {
        self.delayed.extend(self.write.take().map(|it| it.0));
        if self.rng.chance_one_in(2) {
            self.delayed.clear();
        }
        self.unconfirmed.clear();
        self.story.reload();
        let coordinator = &self.story.coordinator;
        for (offset, record) in (0..).zip(&mut self.records) {
            let (count, state) = coordinator
                .offsets
                .get(&offset)
                .copied()
                .unwrap_or_default();
            let stage = match state {
                _ if offset < coordinator.start_offset => Stage::Finished,
                ACKNOWLEDGED | ARCHIVED => Stage::Finished,
                ARCHIVING => Stage::Archiving,
                _ => Stage::Available,
            };
            *record = Record {
                stage,
                count,
                ..Record::default()
            };
        }
    }

    fn compare(&self) {
        let window = &self.story.partition.window;
        let is_done = |it: &Record| it.stage == Stage::Finished && !it.is_queued && !it.is_writing;
        assert!(self.records[..at(window.start())].iter().all(is_done));
        assert!(
            self.records[at(window.end())..]
                .iter()
                .all(|it| it.is_acquirable() && it.count == 0)
        );
        let mut next = window.start();
        for entry in window.entries() {
            assert!(entry.offsets.start == next && entry.len() > 0, "{window:?}");
            next = entry.offsets.end;
            let stage = match entry.state {
                State::Available => Stage::Available,
                State::Acquired => Stage::Acquired,
                State::Archiving(_) => Stage::Archiving,
                State::Acknowledged | State::Archived => Stage::Finished,
            };
            let lock = entry.lock.as_ref().map(|it| (&*it.member, it.deadline));
            for record in &self.records[at(entry.offsets.start)..at(next)] {
                let is_stored = !record.is_queued && !record.is_writing;
                let is_equal =
                    (record.stage, record.lock, is_stored) == (stage, lock, entry.is_stored());
                assert!(
                    is_equal && (is_done(record) || record.count == entry.count),
                    "{record:?} {entry:?}"
                );
            }
        }
    }

    /// Lets one member accept all that is left, and checks that no record was dropped.
    fn finish(mut self) {
        MEMBERS.into_iter().for_each(|it| self.end_session(it));
        for round in 0.. {
            self.fetch("ann");
            for offset in self.story.partition.window.start()..self.story.partition.window.end() {
                if self.records[at(offset)].is_held_by("ann") {
                    self.acknowledge("ann", offset..=offset, &[Accept]);
                }
            }
            self.write_dead_letters(i64::MAX);
            self.continue_write(false);
            self.continue_write(false);
            if self.story.partition.window.start() == self.story.log_end() {
                break;
            }
            assert!(round < 1000, "no progress: {:?}", self.story.partition);
        }
        let settings = self.story.partition.settings();
        for offset in (0..self.story.log_end()).filter(|it| self.is_deliverable(*it)) {
            let history = self.history[at(offset)];
            let is_given_up =
                history.may_be_rejected || history.deliveries >= settings.delivery_count_limit;
            let is_kept = history.has_dead_letter || settings.dead_letter_topic.is_none();
            assert!(
                history.may_be_accepted || (is_given_up && is_kept),
                "{offset}: {history:?}"
            );
        }
    }
}

#[test]
fn every_record_is_delivered_until_it_is_finished_and_never_after_its_confirmation() {
    let seeds = std::env::var("SHARE_PARTITION_SEEDS").map_or(200, |it| it.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (0..400).for_each(|_| world.step());
        world.finish();
    }
}
