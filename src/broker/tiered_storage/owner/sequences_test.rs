//! Runs every short sequence of starts, stops, copies, moves and take-overs through the state
//! machine, and compares the outcome with the promises of docs/operate/tiered-storage.md.
//!
//! A cluster uploads a segment whenever it starts or is given the store, and then needs that
//! object. It deletes all other objects as soon as it is allowed to. That is the worst that
//! retention and the clean-up of a backup can do together.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::hash::{Hash, Hasher};

use super::machine::{Goal, ReadOnly};
use super::testkit::{At, DAY_MS, FIRST, MOVE_DELAY_MS, World, Writes};

/// One such step ends within the wait after a move, and two outlast it.
const TIME_STEP_MS: i64 = 4 * DAY_MS;

#[test]
fn no_sequence_of_six_events_deletes_a_protected_object() {
    let seen = explore(Story::new(World::new(1)), 6);
    assert!(seen.waits_ended > 0 && seen.shared_stores > 0 && seen.objections > 0);
}

#[test]
fn a_copy_that_reaches_its_running_original_only_reads() {
    let mut world = World::new(1);
    world.is_connected = true;
    assert!(explore(Story::new(world), 6).originals_reached > 0);
}

#[test]
fn the_promises_hold_for_two_brokers_that_can_move_separately() {
    assert!(explore(Story::new(World::new(2)), 5).waits_ended > 0);
}

#[test]
fn crashes_during_renewals_and_lost_responses_change_nothing() {
    let mut world = World::new(1);
    world.writes = Writes::LoseResponse;
    let mut story = Story::new(world);
    story.crashes_at_starts = true;
    assert!(explore(story, 4).shared_stores > 0);
}

#[test]
fn rehearsals_and_unrelated_clusters_change_nothing() {
    let mut story = Story::new(World::new(1));
    let rehearsal = story.copy(FIRST);
    story.world.cluster_mut(rehearsal).read_only = Some(ReadOnly::Configured);
    let renamed = story.copy(FIRST);
    story.world.cluster_mut(renamed).id = "another id";
    story.world.add_empty_cluster();
    story.clusters.push(Expected::default());
    explore(story, 3);
}

/// Each event names a cluster by its index.
#[derive(Clone, Copy, Debug)]
enum Event {
    Start(usize),
    Stop(usize),
    /// Its disks are copied, which makes a further cluster.
    Copy(usize),
    /// It stops, and its disks start on other hosts as a further cluster. If it starts again
    /// itself, those were snapshots.
    Move(usize),
    /// Its first broker starts again on another host, with a copy of its disk.
    MoveOneBroker(usize),
    TakeOver(usize),
    /// Four days pass, and then the running clusters check the store.
    Wait,
}

/// What the manual promises to a cluster.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Promise {
    /// It is not allowed to upload, and may lose its objects.
    #[default]
    Nothing,
    /// It keeps its objects. Unless it shares the store, it uploads, and deletes after any wait.
    Owner { wait_ends_ms: Option<i64> },
    /// A copy has taken its place. It keeps its objects until the wait ends, and for good if it
    /// runs before that.
    Original { wait_ends_ms: i64 },
}

#[derive(Clone, Copy, Default, Hash)]
struct Expected {
    promise: Promise,
    /// The newest segment that it has uploaded, or inherited with its disks.
    needs: Option<Object>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Object {
    uploader: usize,
    number: usize,
}

#[derive(Clone, Hash)]
struct Story {
    world: World,
    /// One for each cluster of the world.
    clusters: Vec<Expected>,
    objects: Vec<Object>,
    /// Whether the store is expected to need a take-over.
    is_shared: bool,
    /// Whether the latest wait began during an earlier one.
    has_moved_twice: bool,
    /// Whether each start is preceded by one that dies between the two writes of its renewal.
    crashes_at_starts: bool,
}

enum Violation {
    Deletes { cluster: usize, victim: usize },
    Uploads { cluster: usize },
    OwnerCannotUpload { cluster: usize },
    OwnerCannotDelete { cluster: usize },
}

/// How often the search has met each situation. A test that never meets them proves nothing.
#[derive(Debug, Default)]
struct Seen {
    deleted_objects: usize,
    waits_ended: usize,
    shared_stores: usize,
    objections: usize,
    originals_reached: usize,
}

/// Tries all sequences of up to `depth` events, the short ones first, and lets eight days pass
/// after the longest. Sequences that lead to the same state are continued only once.
fn explore(beginning: Story, depth: usize) -> Seen {
    let mut seen = Seen::default();
    let mut known = BTreeSet::new();
    let mut level = vec![(Vec::new(), beginning)];
    for _ in 0..depth {
        let mut next_level = Vec::new();
        for (events, story) in &level {
            for event in story.possible_events() {
                let mut story = story.clone();
                let mut events = events.clone();
                run(&mut story, &mut events, event, &mut seen);
                if known.insert(StateBytes::of(&story)) {
                    next_level.push((events, story));
                }
            }
        }
        level = next_level;
    }
    for (mut events, mut story) in level {
        run(&mut story, &mut events, Event::Wait, &mut seen);
        run(&mut story, &mut events, Event::Wait, &mut seen);
    }
    println!("{} states, {seen:?}", known.len());
    assert!(seen.deleted_objects > 0);
    seen
}

fn run(story: &mut Story, events: &mut Vec<Event>, event: Event, seen: &mut Seen) {
    events.push(event);
    if let Err(violation) = story.apply(event, seen) {
        panic!("{violation} after {events:?}");
    }
}

// The events.
impl Story {
    /// The first cluster runs, owns the store and has uploaded a segment.
    fn new(world: World) -> Self {
        let first = Expected {
            promise: Promise::Owner { wait_ends_ms: None },
            ..Expected::default()
        };
        let mut story = Self {
            world,
            clusters: vec![first],
            objects: Vec::new(),
            is_shared: false,
            has_moved_twice: false,
            crashes_at_starts: false,
        };
        run(
            &mut story,
            &mut Vec::new(),
            Event::Start(FIRST),
            &mut Seen::default(),
        );
        story
    }

    fn possible_events(&self) -> Vec<Event> {
        let mut events = vec![Event::Wait];
        for (index, cluster) in self.world.clusters.iter().enumerate() {
            events.push(Event::Copy(index));
            events.push(Event::Move(index));
            if !cluster.is_running() {
                events.push(Event::Start(index));
                continue;
            }
            events.push(Event::Stop(index));
            if cluster.nodes.len() > 1 {
                events.push(Event::MoveOneBroker(index));
            }
            // The command needs a running cluster that may write.
            if self.may_write(index) {
                events.push(Event::TakeOver(index));
            }
        }
        events
    }

    fn apply(&mut self, event: Event, seen: &mut Seen) -> Result<(), Violation> {
        match event {
            Event::Start(cluster) => self.start(cluster, seen)?,
            Event::Stop(cluster) => self.world.stop(cluster),
            Event::Copy(cluster) => drop(self.copy(cluster)),
            Event::Move(cluster) => {
                self.world.stop(cluster);
                let moved = self.world.snapshot(cluster);
                self.inherit(cluster);
                self.start(moved, seen)?;
            }
            Event::MoveOneBroker(cluster) => self.move_one_broker(cluster, seen)?,
            Event::TakeOver(cluster) => {
                self.world.take_over(cluster);
                self.is_shared = false;
                self.has_moved_twice = false;
                for expected in &mut self.clusters {
                    expected.promise = Promise::Nothing;
                }
                self.clusters[cluster].promise = Promise::Owner { wait_ends_ms: None };
                // A moved broker drops all former fingerprints, and the others restore theirs in
                // their next check. The time in between is a known limit (store-ownership.md).
                self.check(cluster, seen)?;
                self.check_and_upload(cluster, seen)?;
            }
            Event::Wait => {
                self.world.now_ms += TIME_STEP_MS;
                // Copies go first, so that they act before their originals have noticed them.
                for cluster in (0..self.clusters.len()).rev() {
                    if self.world.clusters[cluster].is_running() {
                        self.check(cluster, seen)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn copy(&mut self, source: usize) -> usize {
        self.inherit(source);
        self.world.copy(source)
    }

    fn inherit(&mut self, source: usize) {
        self.clusters.push(Expected {
            needs: self.clusters[source].needs,
            ..Expected::default()
        });
    }

    fn start(&mut self, cluster: usize, seen: &mut Seen) -> Result<(), Violation> {
        if self.clusters[cluster].promise == Promise::Nothing {
            self.expect_start_of_copy(cluster, seen);
        }
        for at in self.world.brokers_of(cluster) {
            if self.crashes_at_starts {
                self.world.start(at);
                drop(self.world.check_until_write(at, Goal::Renewal));
            }
            self.world.start(at);
        }
        self.check_and_upload(cluster, seen)
    }

    fn move_one_broker(&mut self, cluster: usize, seen: &mut Seen) -> Result<(), Violation> {
        let at = At { cluster, node: 0 };
        let fingerprint = &mut self.world.cluster_mut(cluster).nodes[0].fingerprint;
        fingerprint.files += 1000;
        fingerprint.host += 1000;
        self.expect_move_of_one_broker(cluster);
        self.world.start(at);
        // The moved broker may wait until the other one has checked the record.
        let _ = self.world.check(at, Goal::Renewal);
        self.check_and_upload(cluster, seen)
    }

    fn check_and_upload(&mut self, cluster: usize, seen: &mut Seen) -> Result<(), Violation> {
        if self.check(cluster, seen)? {
            let expected = &mut self.clusters[cluster];
            let object = Object {
                uploader: cluster,
                number: expected.needs.map_or(0, |it| it.number + 1),
            };
            expected.needs = Some(object);
            self.objects.push(object);
        }
        Ok(())
    }

    /// Each broker asks for a permit, and deletes if it may. Returns whether any may upload.
    fn check(&mut self, cluster: usize, seen: &mut Seen) -> Result<bool, Violation> {
        self.expect_check(cluster, seen);
        let mut uploads = false;
        for node in (0..self.world.clusters[cluster].nodes.len()).rev() {
            let permit = self.world.check(At { cluster, node }, Goal::Permit);
            uploads |= permit.is_ok();
            self.verify_upload(cluster, permit.is_ok(), seen)?;
            if permit.is_err() {
                self.allow_objection(cluster, seen);
            }
            if permit.is_ok_and(|it| it.for_deletion().is_ok()) {
                self.delete(cluster, seen)?;
            } else if self.is_sole_owner(cluster) && !self.is_waiting(cluster) {
                return Err(Violation::OwnerCannotDelete { cluster });
            }
        }
        Ok(uploads)
    }

    fn delete(&mut self, cluster: usize, seen: &mut Seen) -> Result<(), Violation> {
        let own = self.clusters[cluster].needs;
        while let Some(index) = self.objects.iter().position(|it| Some(*it) != own) {
            let object = Some(self.objects.remove(index));
            let needs_it =
                |it: &usize| self.clusters[*it].needs == object && self.is_protected(*it);
            if let Some(victim) = (0..self.clusters.len()).find(needs_it) {
                return Err(Violation::Deletes { cluster, victim });
            }
            seen.deleted_objects += 1;
        }
        if let Promise::Owner { wait_ends_ms } = &mut self.clusters[cluster].promise
            && wait_ends_ms.take().is_some()
        {
            seen.waits_ended += 1;
        }
        Ok(())
    }
}

// The promises of the manual.
impl Story {
    /// "A copy that still has the current token is read-only if it can reach the broker that wrote
    /// the token. Otherwise it counts as moved."
    fn expect_start_of_copy(&mut self, copy: usize, seen: &mut Seen) {
        let needs = self.clusters[copy].needs;
        let is_source = |it: &Expected| it.needs == needs && it.is_owner();
        let Some(original) = self.clusters.iter().position(is_source) else {
            return;
        };
        if !self.may_write(copy) || !self.world.has_current_token(copy) {
            return;
        }
        if self.world.reaches_writer(copy) {
            seen.originals_reached += 1;
            return;
        }
        // The copy of a cluster that shares the store shares it too.
        if self.is_shared {
            self.clusters[copy].promise = Promise::Owner { wait_ends_ms: None };
            return;
        }
        let is_new_host_alone = self.world.have_same_files(copy, original);
        let wait_ends_ms = match self.clusters[original].promise {
            // "A new host alone does not extend a wait."
            Promise::Owner {
                wait_ends_ms: Some(running),
            } if is_new_host_alone => running,
            Promise::Owner { .. } | Promise::Original { .. } | Promise::Nothing => {
                self.has_moved_twice = self.is_waiting(original);
                self.world.now_ms + MOVE_DELAY_MS
            }
        };
        self.clusters[original].promise = Promise::Original { wait_ends_ms };
        self.clusters[copy].promise = Promise::Owner {
            wait_ends_ms: Some(wait_ends_ms),
        };
    }

    /// "A move of only some brokers causes no lasting wait", but during a wait it begins a new one.
    fn expect_move_of_one_broker(&mut self, cluster: usize) {
        if self.is_waiting(cluster) {
            self.has_moved_twice = true;
            let wait_ends_ms = Some(self.world.now_ms + MOVE_DELAY_MS);
            self.clusters[cluster].promise = Promise::Owner { wait_ends_ms };
        }
    }

    /// "If the original runs on its own disks and hosts during the wait, [...] the two share the
    /// store."
    fn expect_check(&mut self, cluster: usize, seen: &mut Seen) {
        let is_original = matches!(self.clusters[cluster].promise, Promise::Original { .. });
        if is_original && self.is_protected(cluster) {
            self.expect_sharing(cluster, seen);
        }
    }

    fn expect_sharing(&mut self, original: usize, seen: &mut Seen) {
        for (index, expected) in self.clusters.iter_mut().enumerate() {
            if index == original || expected.is_owner() {
                expected.promise = Promise::Owner { wait_ends_ms: None };
            }
        }
        self.is_shared = true;
        seen.shared_stores += 1;
    }

    /// A fenced cluster that the owner record may have dropped makes the store shared. If any other
    /// does, the owner is later found unable to delete.
    fn allow_objection(&mut self, cluster: usize, seen: &mut Seen) {
        let Some(other) = &self.world.record.clusters.other else {
            return;
        };
        let is_recent_snapshot =
            self.world.has_token(cluster, other.token) && self.has_files_of_owner(cluster);
        if other.has_returned && !self.is_shared && (self.has_moved_twice || is_recent_snapshot) {
            self.is_shared = true;
            seen.objections += 1;
        }
    }

    fn has_files_of_owner(&self, cluster: usize) -> bool {
        let mut owners = (0..self.clusters.len()).filter(|it| self.clusters[*it].is_owner());
        owners.any(|owner| self.world.have_same_files(owner, cluster))
    }

    fn verify_upload(
        &mut self,
        cluster: usize,
        is_allowed: bool,
        seen: &mut Seen,
    ) -> Result<(), Violation> {
        match self.clusters[cluster].promise {
            Promise::Nothing if is_allowed => return Err(Violation::Uploads { cluster }),
            Promise::Owner { .. } if !is_allowed && self.is_sole_owner(cluster) => {
                return Err(Violation::OwnerCannotUpload { cluster });
            }
            // An original that is too late may still be let in. Whatever it uploads must then stay.
            Promise::Original { .. } if is_allowed => self.expect_sharing(cluster, seen),
            Promise::Nothing | Promise::Owner { .. } | Promise::Original { .. } => {}
        }
        Ok(())
    }

    fn may_write(&self, cluster: usize) -> bool {
        let cluster = &self.world.clusters[cluster];
        cluster.read_only.is_none() && cluster.id == self.world.record.cluster_id
    }

    fn is_protected(&self, cluster: usize) -> bool {
        match self.clusters[cluster].promise {
            Promise::Nothing => false,
            Promise::Owner { .. } => true,
            Promise::Original { wait_ends_ms } => self.world.now_ms < wait_ends_ms,
        }
    }

    fn is_sole_owner(&self, cluster: usize) -> bool {
        self.clusters[cluster].is_owner() && !self.is_shared
    }

    fn is_waiting(&self, cluster: usize) -> bool {
        let promise = self.clusters[cluster].promise;
        matches!(promise, Promise::Owner { wait_ends_ms: Some(end) } if self.world.now_ms < end)
    }
}

impl Expected {
    fn is_owner(&self) -> bool {
        matches!(self.promise, Promise::Owner { .. })
    }
}

impl Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deletes { cluster, victim } => {
                write!(
                    f,
                    "cluster {cluster} deletes a protected object of cluster {victim}"
                )
            }
            Self::Uploads { cluster } => write!(f, "cluster {cluster} uploads without the right"),
            Self::OwnerCannotUpload { cluster } => write!(f, "the owner {cluster} cannot upload"),
            Self::OwnerCannotDelete { cluster } => write!(f, "the owner {cluster} cannot delete"),
        }
    }
}

/// Collects all bytes that a value passes to a hasher. Unlike a hash, they cannot collide, so the
/// search skips no state by accident.
#[derive(Default)]
struct StateBytes(Vec<u8>);

impl StateBytes {
    fn of(story: &Story) -> Vec<u8> {
        let mut bytes = Self::default();
        story.hash(&mut bytes);
        bytes.0
    }
}

impl Hasher for StateBytes {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        unreachable!("the bytes are compared, and never reduced to a hash")
    }
}
