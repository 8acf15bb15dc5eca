//! Decides when the tests that share a cluster may run, and what is deleted between them. The tests
//! may belong to several processes, so no test package could decide that by itself.
//!
//! A lease is one use of the cluster. It stands for a test's turn, for the start of a cluster by a
//! package that attaches to this one instead, or for both. What a test has left is deleted when the
//! next lease begins. So nothing is deleted before the first test, and an application can write as
//! it starts.
//!
//! | a lease begins | deleted |
//! |---|---|
//! | during a test, or nothing has been left since the last reset | nothing |
//! | in place of a start, and the cluster has no other user | everything |
//! | otherwise | the records, except those of kept topics |
//!
//! A test with a cluster of its own may run further tests on it. Their leases are *within* that of
//! the test: they take turns among themselves, and the enclosing test does not count as running.
//!
//! The `--reset` of the cluster is an upper limit, and so is that of the lease within which a test
//! runs. A test within no lease may belong to any user, so it gets the lowest limit of all.
//!
//! All packages that attach get the same cluster. A test that expects two, such as a source and a
//! target, could then pass although nothing is copied. So a process is refused a second cluster
//! while it uses one. Clusters whose tests take turns are in use only during those turns, which
//! spares the cached applications of a suite. Any other is in use until it is closed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::test_settings::{Reset, TestSettings};
use barnabas_admin::declared::resources::Topic;

pub(super) type LeaseId = u64;

/// The right of one test to use the cluster.
pub(super) type Turn = OwnedMutexGuard<()>;

/// What a lease is for.
pub(super) struct Use {
    /// Whether a package would have started a new cluster.
    pub(super) is_start: bool,
    pub(super) is_test: bool,
    /// Whether all tests that use this start take turns. A turn says so for the lease within which
    /// it is taken.
    pub(super) takes_turns: bool,
    /// A name that all starts of one process have in common.
    pub(super) process: Option<String>,
    /// The lease with which the package has attached, if any.
    pub(super) within: Option<LeaseId>,
    pub(super) settings: TestSettings,
}

pub(crate) struct Leases {
    /// The settings with which the cluster was started.
    pub(super) own: TestSettings,
    /// Whether the cluster ends with its parent, which is therefore one of its users.
    has_parent: bool,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The number of tests that wait for a turn.
    waiting: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last_id: LeaseId,
    open: BTreeMap<LeaseId, OpenLease>,
    /// Whether a test, a user without turns, or the only user has ended since the last reset.
    has_leftovers: bool,
    /// Whether the last reset has deleted only the records.
    has_reset_records: bool,
    /// The number of tests that have ended.
    ended_tests: u64,
}

struct OpenLease {
    of: Use,
    _turn: Option<Turn>,
    /// The turn of the tests within this one.
    inner_turn: Arc<tokio::sync::Mutex<()>>,
    /// Wakes the holder when it is dropped.
    _ended: oneshot::Sender<()>,
}

/// Counts a test as waiting until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

/// What must happen before a new lease is used.
#[derive(Debug, PartialEq)]
pub(super) struct Preparation {
    pub(super) reset: Reset,
    /// Why a package that would have started a cluster gets less than a new one.
    pub(super) warning: Option<&'static str>,
}

/// The refusal of a process that already uses the cluster under another lease.
#[derive(Debug, PartialEq)]
pub(super) struct SecondCluster;

const DURING_A_TEST: &str = "another test is running on the attached cluster, whose next reset also \
                             deletes what this user writes as it starts; all attached objects \
                             are the same cluster";
const BESIDE_AN_APPLICATION: &str = "another application uses the attached cluster: its records \
                                     are deleted, but the topics, groups and schemas of earlier \
                                     tests stay";

/// An open lease, which ends when this value is dropped.
pub(super) struct Lease {
    pub(super) id: LeaseId,
    leases: Arc<Leases>,
    ended: oneshot::Receiver<()>,
}

impl Leases {
    pub(crate) fn new(own: TestSettings, has_parent: bool) -> Arc<Self> {
        Arc::new(Self {
            own,
            has_parent,
            turn: Arc::default(),
            waiting: AtomicUsize::new(0),
            state: Mutex::default(),
        })
    }

    /// Waits for the end of the running test, and of those that have waited longer. Tests that
    /// share a cluster without resets need no turn.
    pub(super) async fn wait_for_turn(&self, new: &Use) -> Option<Turn> {
        let turn = self.turn_for(new)?;
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        Some(turn.lock_owned().await)
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    pub(super) fn ended_tests(&self) -> u64 {
        self.state.lock().ended_tests
    }

    pub(super) fn is_open(&self, id: LeaseId) -> bool {
        self.state.lock().open.contains_key(&id)
    }

    /// Whether a lease has had the records reset since the cluster was last empty.
    pub(super) fn has_reset(&self) -> bool {
        self.state.lock().has_reset_records
    }

    /// Opens a lease. [`Self::note_reset`] must follow the reset of its preparation, before the
    /// next lease is opened.
    pub(super) fn open(
        self: &Arc<Self>,
        new: Use,
        turn: Option<Turn>,
    ) -> Result<(Lease, Preparation), SecondCluster> {
        let mut state = self.state.lock();
        if state.is_second_cluster(&new) {
            return Err(SecondCluster);
        }
        if let Some(enclosing) = new.within.and_then(|id| state.open.get_mut(&id)) {
            enclosing.of.takes_turns |= new.takes_turns;
        }
        let preparation = self.prepare(&state, &new);
        let (sender, ended) = oneshot::channel();
        state.last_id += 1;
        let id = state.last_id;
        let open = OpenLease {
            of: new,
            _turn: turn,
            inner_turn: Arc::default(),
            _ended: sender,
        };
        state.open.insert(id, open);
        let leases = self.clone();
        Ok((Lease { id, leases, ended }, preparation))
    }

    pub(super) fn note_reset(&self, reset: Reset) {
        if reset != Reset::None {
            let mut state = self.state.lock();
            state.has_leftovers = false;
            state.has_reset_records = reset == Reset::Records;
        }
    }

    /// Returns whether the lease was open.
    pub(super) fn end(&self, id: LeaseId) -> bool {
        let mut state = self.state.lock();
        let Some(ended) = state.open.remove(&id) else {
            return false;
        };
        state.has_leftovers |=
            ended.of.is_test || ended.of.is_always_in_use() || !self.has_users(&state);
        state.ended_tests += u64::from(ended.of.is_test);
        true
    }

    /// The topics that keep their records.
    pub(super) fn kept_topics(&self) -> BTreeSet<String> {
        let state = self.state.lock();
        let of_leases = state.open.values().map(|it| &it.of.settings);
        let all = of_leases.chain([&self.own]);
        all.flat_map(|it| it.kept_topics.clone()).collect()
    }

    /// The topics that the open leases need.
    pub(super) fn topics(&self) -> Vec<Arc<Topic>> {
        let state = self.state.lock();
        let settings = state.open.values().map(|it| &it.of.settings);
        settings.flat_map(|it| it.topics.clone()).collect()
    }

    fn turn_for(&self, new: &Use) -> Option<Arc<tokio::sync::Mutex<()>>> {
        let state = self.state.lock();
        if !new.is_test || self.may_overlap(&state, new) {
            return None;
        }
        match new.within.and_then(|id| state.open.get(&id)) {
            Some(enclosing) if enclosing.of.is_test => Some(enclosing.inner_turn.clone()),
            Some(_) | None => Some(self.turn.clone()),
        }
    }

    /// A test without a turn prevents the resets of other tests, so no user may want one.
    fn may_overlap(&self, state: &State, new: &Use) -> bool {
        !new.is_start
            && self.limit(state, new) == Reset::None
            && (self.own.reset == Reset::None || state.users().all(|it| it.reset == Reset::None))
    }

    fn prepare(&self, state: &State, new: &Use) -> Preparation {
        let mut others = state.open.iter().filter(|(id, _)| Some(**id) != new.within);
        let is_during_test = others.any(|(_, it)| it.of.is_test);
        let limit = self.limit(state, new);
        let (reset, warning) = if limit == Reset::None {
            (Reset::None, None)
        } else if is_during_test {
            (Reset::None, new.is_start.then_some(DURING_A_TEST))
        } else if !state.has_leftovers {
            (Reset::None, None)
        } else if !new.is_start || limit == Reset::Records || !self.own.kept_topics.is_empty() {
            (Reset::Records, None)
        } else if self.has_users(state) {
            (Reset::Records, Some(BESIDE_AN_APPLICATION))
        } else {
            (Reset::All, None)
        };
        Preparation { reset, warning }
    }

    /// The most that may be deleted for a new lease.
    fn limit(&self, state: &State, new: &Use) -> Reset {
        // A new cluster would have nothing of earlier tests, whatever its user chooses for the time
        // between its own. But users that all want no resets keep each other's records.
        if new.is_start {
            let joins_without_resets = !new.is_test
                && new.settings.reset == Reset::None
                && state.users().next().is_some()
                && state.users().all(|it| it.reset == Reset::None);
            return if joins_without_resets {
                Reset::None
            } else {
                self.own.reset
            };
        }
        let is_its_user = |id: &LeaseId| new.within.is_none_or(|it| it == *id);
        let users = state.open.iter().filter(|(id, _)| is_its_user(id));
        let limits = users.map(|(_, it)| it.of.settings.reset);
        limits.fold(self.own.reset.min(new.settings.reset), Reset::min)
    }

    fn has_users(&self, state: &State) -> bool {
        self.has_parent || !state.open.is_empty()
    }
}

impl Use {
    /// Whether this is a start whose process may use the cluster at any time, without a turn.
    fn is_always_in_use(&self) -> bool {
        self.is_start && !self.is_test && !self.takes_turns
    }
}

impl State {
    /// Tests of one process that ask for turns may be parallel, so they wait for each other instead.
    fn is_second_cluster(&self, new: &Use) -> bool {
        let Some(process) = self.process_of(new) else {
            return false;
        };
        let others = self.open.iter().filter(|(id, _)| Some(**id) != new.within);
        others
            .map(|(_, it)| &it.of)
            .filter(|it| self.process_of(it) == Some(process))
            .any(|it| it.is_always_in_use() || (it.is_test && new.is_always_in_use()))
    }

    /// A turn belongs to the process of the lease within which it is taken.
    fn process_of<'a>(&'a self, lease: &'a Use) -> Option<&'a str> {
        let enclosing = lease.within.and_then(|id| self.open.get(&id));
        enclosing.map_or(lease, |it| &it.of).process.as_deref()
    }

    /// The settings of the packages that have attached.
    fn users(&self) -> impl Iterator<Item = &TestSettings> {
        let starts = self.open.values().filter(|it| it.of.is_start);
        starts.map(|it| &it.of.settings)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Lease {
    /// Waits until [`Leases::end`] is called for this lease.
    pub(super) async fn ended(&mut self) {
        let _ = (&mut self.ended).await;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.leases.end(self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn with_reset(reset: Reset) -> TestSettings {
        TestSettings {
            reset,
            ..TestSettings::default()
        }
    }

    fn test() -> Use {
        Use {
            is_start: false,
            is_test: true,
            takes_turns: false,
            process: None,
            within: None,
            settings: TestSettings::default(),
        }
    }

    fn start(reset: Reset) -> Use {
        Use {
            is_start: true,
            is_test: false,
            settings: with_reset(reset),
            ..test()
        }
    }

    fn shared_start() -> Use {
        Use {
            takes_turns: true,
            ..start(Reset::All)
        }
    }

    fn test_with_own_cluster() -> Use {
        Use {
            is_start: true,
            ..test()
        }
    }

    fn container(settings: TestSettings) -> Arc<Leases> {
        Leases::new(settings, false)
    }

    #[track_caller]
    fn begin(leases: &Arc<Leases>, new: Use, expected: Reset) -> Lease {
        let turn = leases.wait_for_turn(&new).now_or_never();
        let turn = turn.expect("no other test has the turn");
        let (lease, preparation) = leases.open(new, turn).unwrap();
        assert_eq!(preparation.reset, expected);
        leases.note_reset(expected);
        lease
    }

    #[test]
    fn the_records_are_reset_before_each_test_but_the_first() {
        let leases = Leases::new(TestSettings::default(), true);
        let first = begin(&leases, test(), Reset::None);
        assert!(leases.wait_for_turn(&test()).now_or_never().is_none());
        drop(first);
        begin(&leases, test(), Reset::Records);
        // The application of the parent would not survive more.
        begin(&leases, test_with_own_cluster(), Reset::Records);
    }

    #[test]
    fn each_run_of_an_attached_application_begins_with_an_empty_cluster() {
        let leases = container(TestSettings::default());
        for reset in [Reset::None, Reset::All] {
            let _application = begin(&leases, start(Reset::All), reset);
            begin(&leases, test(), Reset::None);
            begin(&leases, test(), Reset::Records);
            begin(&leases, test_with_own_cluster(), Reset::Records);
        }
        begin(&leases, test_with_own_cluster(), Reset::All);
    }

    #[test]
    fn what_a_second_application_writes_as_it_starts_reaches_its_first_test() {
        let leases = container(TestSettings::default());
        let first = begin(&leases, shared_start(), Reset::None);
        begin(&leases, test(), Reset::None);
        let _second = begin(&leases, start(Reset::All), Reset::Records);
        drop(first);
        begin(&leases, test(), Reset::None);
    }

    #[test]
    fn tests_within_a_test_take_turns_among_themselves() {
        let leases = container(TestSettings::default());
        let enclosing = begin(&leases, test_with_own_cluster(), Reset::None);
        let inner = || Use {
            within: Some(enclosing.id),
            ..test()
        };
        let first = begin(&leases, inner(), Reset::None);
        assert!(leases.wait_for_turn(&inner()).now_or_never().is_none());
        drop(first);
        begin(&leases, inner(), Reset::Records);
        assert!(leases.wait_for_turn(&test()).now_or_never().is_none());
    }

    #[test]
    fn a_start_deletes_nothing_under_a_running_test() {
        let leases = container(TestSettings::default());
        let without_resets = begin(&leases, start(Reset::None), Reset::None);
        let _running = begin(&leases, test(), Reset::None);
        begin(&leases, test(), Reset::None);
        drop(without_resets);
        begin(&leases, start(Reset::All), Reset::None);
    }

    #[test]
    fn a_user_without_resets_does_not_turn_off_those_of_others() {
        let leases = container(TestSettings::default());
        let without_resets = begin(&leases, start(Reset::None), Reset::None);
        let with_resets = begin(&leases, start(Reset::All), Reset::None);
        let running = begin(&leases, test_within(&without_resets), Reset::None);
        let waiting = leases
            .wait_for_turn(&test_within(&with_resets))
            .now_or_never();
        assert!(waiting.is_none());
        drop(running);
        begin(&leases, test_within(&without_resets), Reset::None);
        begin(&leases, test_within(&with_resets), Reset::Records);
        begin(&leases, test_with_own_cluster(), Reset::Records);
    }

    #[test]
    fn users_without_resets_keep_the_records_of_each_other() {
        let leases = container(TestSettings::default());
        let _first = begin(&leases, start(Reset::None), Reset::None);
        begin(&leases, test(), Reset::None);
        let _second = begin(&leases, start(Reset::None), Reset::None);
        begin(&leases, start(Reset::All), Reset::Records);
    }

    #[test]
    fn a_start_that_gets_no_new_cluster_gets_a_warning() {
        let leases = container(TestSettings::default());
        let warning_of_a_start = || leases.open(shared_start(), None).unwrap().1.warning;
        let _application = begin(&leases, start(Reset::All), Reset::None);
        assert_eq!(warning_of_a_start(), None);
        let running = begin(&leases, test(), Reset::None);
        assert_eq!(warning_of_a_start(), Some(DURING_A_TEST));
        drop(running);
        assert_eq!(warning_of_a_start(), Some(BESIDE_AN_APPLICATION));
    }

    fn in_process(name: &str, new: Use) -> Use {
        Use {
            process: Some(name.to_owned()),
            ..new
        }
    }

    fn test_within(user: &Lease) -> Use {
        Use {
            within: Some(user.id),
            ..test()
        }
    }

    #[test]
    fn a_process_gets_no_second_cluster_beside_one_that_takes_no_turns() {
        let leases = container(TestSettings::default());
        let is_refused = |new| leases.open(new, None).is_err();
        let cached = begin(&leases, in_process("suite", shared_start()), Reset::None);
        let source = begin(&leases, in_process("suite", start(Reset::All)), Reset::None);
        begin(&leases, test_within(&source), Reset::None);
        assert!(is_refused(in_process("suite", start(Reset::None))));
        assert!(is_refused(in_process("suite", test_with_own_cluster())));
        assert!(is_refused(test_within(&cached)));
        assert!(!is_refused(in_process("worker", start(Reset::All))));
        drop(source);
        assert!(!is_refused(test_within(&cached)));
    }

    #[test]
    fn a_cluster_whose_tests_take_turns_is_in_use_only_during_them() {
        let leases = container(TestSettings::default());
        let another = || in_process("suite", start(Reset::All));
        let shared = begin(&leases, another(), Reset::None);
        let of_a_class = Use {
            takes_turns: true,
            ..test_within(&shared)
        };
        let running = begin(&leases, of_a_class, Reset::None);
        assert!(leases.open(another(), None).is_err());
        drop(running);
        let own = in_process("suite", test_with_own_cluster());
        let running = begin(&leases, own, Reset::Records);
        assert!(leases.open(another(), None).is_err());
        drop(running);
        begin(&leases, another(), Reset::Records);
    }

    #[test]
    fn what_a_user_without_turns_has_written_reaches_no_later_test() {
        let leases = container(TestSettings::default());
        let _shared = begin(&leases, shared_start(), Reset::None);
        begin(&leases, start(Reset::All), Reset::None);
        begin(&leases, test_with_own_cluster(), Reset::Records);
    }

    #[test]
    fn a_user_without_resets_still_begins_with_an_empty_cluster() {
        let leases = container(TestSettings::default());
        begin(&leases, test(), Reset::None);
        let _application = begin(&leases, start(Reset::None), Reset::All);
        begin(&leases, test(), Reset::None);
        begin(&leases, test(), Reset::None);
    }

    #[test]
    fn the_flags_of_the_cluster_limit_every_reset() {
        let keeping = TestSettings {
            kept_topics: vec!["countries".to_owned()],
            ..TestSettings::default()
        };
        for (settings, expected) in [
            (with_reset(Reset::None), Reset::None),
            (with_reset(Reset::Records), Reset::Records),
            (keeping, Reset::Records),
        ] {
            let leases = container(settings);
            begin(&leases, test_with_own_cluster(), Reset::None);
            begin(&leases, test_with_own_cluster(), expected);
        }
    }
}
