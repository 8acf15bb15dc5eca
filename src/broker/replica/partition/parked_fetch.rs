//! Partitions that the requests of a fetch session skip, because a read would return nothing.
//!
//! The next change of a parked partition ends its parking, and the session then reads it again.
//! Until that change, each request of a follower's session counts as a fetch at the log end. The
//! leader takes the time of these fetches from the session, so that a request need not visit the
//! partition.
//!
//! The *rank* of a partition is its position in the reading order of its session.

use std::sync::{Arc, OnceLock};
use std::task::Wake;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::wait_list::{WaitList, WaitRegistration};

/// What a fetch session shares with its parked partitions.
#[derive(Debug)]
pub struct SessionActivity {
    /// No other lock is taken while this one is held.
    state: Mutex<Activity>,
    changed: Notify,
}

#[derive(Debug)]
struct Activity {
    requested_at: Instant,
    /// The ranks of the parked partitions that have changed.
    changed: Vec<u64>,
}

impl SessionActivity {
    pub fn new(now: Instant) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(Activity {
                requested_at: now,
                changed: Vec::new(),
            }),
            changed: Notify::new(),
        })
    }

    /// Counts a request as a fetch of all partitions that are still parked.
    pub fn record_request(&self, now: Instant) {
        self.state.lock().requested_at = now;
    }

    /// Returns the ranks of the partitions that have changed since the last call.
    pub fn take_changed(&self) -> Vec<u64> {
        std::mem::take(&mut self.state.lock().changed)
    }

    pub async fn wait_for_change(&self) {
        loop {
            // The future is created before the check, so it receives a `notify_waiters` in between.
            let changed = self.changed.notified();
            if !self.state.lock().changed.is_empty() {
                return;
            }
            changed.await;
        }
    }
}

/// The session's side of a parked partition. The parking ends when this value is dropped.
#[derive(Debug)]
pub struct Parking {
    fetch: Arc<ParkedFetch>,
    _registrations: [Option<WaitRegistration>; 2],
}

impl Parking {
    /// Parks the partition with this rank in its session, until one of the lists is woken.
    pub(super) fn new(
        session: &Arc<SessionActivity>,
        rank: u64,
        lists: [Option<&Arc<WaitList>>; 2],
    ) -> Self {
        let fetch = Arc::new(ParkedFetch {
            session: session.clone(),
            rank,
            last_request: OnceLock::new(),
        });
        Self {
            _registrations: lists.map(|list| Some(list?.register_once(fetch.clone().into()))),
            fetch,
        }
    }

    pub(super) fn for_leader(&self) -> ParkedFollower {
        ParkedFollower(self.fetch.clone())
    }
}

impl Drop for Parking {
    fn drop(&mut self) {
        self.fetch.end(&self.fetch.session.state.lock());
    }
}

/// The leader's side of a follower's parked partition. Dropping it makes the session read the
/// partition again. So if the leader discards the follower's position, the next request records it
/// anew.
#[derive(Debug)]
pub(super) struct ParkedFollower(Arc<ParkedFetch>);

impl ParkedFollower {
    /// The time of the last request that has skipped the unchanged partition.
    pub(super) fn fetched_at(&self) -> Instant {
        let activity = self.0.session.state.lock();

        // Once the parking has ended, its time is fixed. Later requests of the session have not
        // seen the change, and must not count as fetches at the log end.
        *self.0.last_request.get().unwrap_or(&activity.requested_at)
    }
}

impl Drop for ParkedFollower {
    fn drop(&mut self) {
        self.0.wake_by_ref();
    }
}

/// The state of one parked partition, which the session and the leader share. Waking it ends the
/// parking, and adds the partition to the changed ones of its session.
#[derive(Debug)]
struct ParkedFetch {
    session: Arc<SessionActivity>,
    rank: u64,
    /// The time of the session's last request before the parking ended.
    last_request: OnceLock<Instant>,
}

impl ParkedFetch {
    /// Ends the parking at the time of the session's last request. Returns false if it has ended
    /// before.
    fn end(&self, activity: &Activity) -> bool {
        self.last_request.set(activity.requested_at).is_ok()
    }
}

impl Wake for ParkedFetch {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut activity = self.session.state.lock();
        if self.end(&activity) {
            activity.changed.push(self.rank);
            drop(activity);
            self.session.changed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;
    use barnabas_os::clock;

    #[test]
    fn a_change_wakes_every_waiting_request_and_is_reported_once() {
        let session = SessionActivity::new(clock::now());
        let [appends, commits, idle] = <[Arc<WaitList>; 3]>::default();
        let _busy = Parking::new(&session, 7, [Some(&appends), Some(&commits)]);
        let _idle = Parking::new(&session, 8, [Some(&idle), None]);
        let mut outdated = pin!(session.wait_for_change());
        let mut latest = pin!(session.wait_for_change());
        assert!((&mut outdated).now_or_never().is_none() && (&mut latest).now_or_never().is_none());
        for list in [&commits, &appends, &commits] {
            list.wake_all();
        }
        assert!(latest.now_or_never().is_some());
        assert_eq!(session.take_changed(), [7]);
        assert!(outdated.now_or_never().is_none());
    }

    #[test]
    fn a_parking_that_the_session_has_ended_reports_no_change() {
        let session = SessionActivity::new(clock::now());
        let list = Arc::default();
        let follower = Parking::new(&session, 7, [Some(&list), None]).for_leader();
        list.wake_all();
        drop(follower);
        assert!(session.take_changed().is_empty());
    }
}
