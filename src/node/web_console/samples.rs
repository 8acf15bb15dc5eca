//! Caches a *sample* for each user: a snapshot of the cluster's brokers, topics and groups. The
//! tabs of a user share it, and no other user gets it, since the ACLs have decided what it
//! contains.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::brokers::{Brokers, Role};
use crate::failure::Failure;
use barnabas_admin::sampling::sample::Sample;
use barnabas_admin::sampling::sampler::{GroupScope, Omissions, Sampler, Scope};
use barnabas_os::clock;
use barnabas_security::session::Caller;

/// How long a sample is reused.
const AGE_MAX: Duration = Duration::from_millis(900);
/// A broker that does not respond delays only one sample by this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A user's sample is freed after this time without a call. An open page polls more often.
const UNUSED_MAX: Duration = Duration::from_secs(6);
const USERS_MAX: usize = 16;
/// All samples together hold at most one group per this many bytes of the node's memory. A group
/// takes about 800 bytes.
const NODE_BYTES_PER_GROUP: usize = 8 << 10;

pub(crate) struct TimedSample {
    pub(crate) sample: Sample,
    /// The milliseconds since 1970, for the rates on the page.
    pub(crate) time: i64,
    ended: Instant,
    scope: Scope,
}

impl TimedSample {
    /// Whether this sample is fresh and has all of `scope`.
    fn serves(&self, scope: &Scope) -> bool {
        let Scope { topics, groups } = &self.scope;
        let has_topics = topics.is_none() || *topics == scope.topics;
        let has_all_groups = *groups == GroupScope::All && self.sample.omitted_groups == 0;
        let has_groups = has_all_groups || [groups, &GroupScope::None].contains(&&scope.groups);
        clock::now() - self.ended <= AGE_MAX && has_topics && has_groups
    }
}

/// The sampler of one user. It is replaced if `sees_cluster`, the permission Describe on the
/// cluster, changes.
struct Entry {
    caller: Caller,
    sees_cluster: bool,
    used: Instant,
    state: Arc<tokio::sync::Mutex<State>>,
}

struct State {
    sampler: Sampler,
    last: Option<Arc<TimedSample>>,
}

#[derive(Default)]
pub(crate) struct Samples {
    /// The entry that was used last is the last one.
    entries: Mutex<Vec<Entry>>,
    /// The most groups that a sample has had.
    most_groups: AtomicUsize,
    /// Held while a sample is taken if the samples of all users together would have too many
    /// groups. Users then take turns, and only the latest sample is kept.
    turn: tokio::sync::Mutex<()>,
}

impl Samples {
    /// Returns the user's last sample if it still serves `scope`, and takes a new one otherwise.
    pub(crate) async fn recent(
        &self,
        brokers: &Arc<Brokers>,
        caller: &Caller,
        sees_cluster: bool,
        scope: Scope,
    ) -> Result<Arc<TimedSample>, Failure> {
        let state = self.state_of(brokers, caller, sees_cluster)?;
        let mut state = state.lock().await;
        state.last.take_if(|it| !it.serves(&scope));
        if let Some(last) = &state.last {
            return Ok(last.clone());
        }
        let groups_max = brokers.node()?.budgets.node_bytes / NODE_BYTES_PER_GROUP;
        let _turn = self.make_room(groups_max).await;
        let time = clock::wall_ms();
        let sample = Box::pin(state.sampler.sample_of(&scope, groups_max)).await;
        let sample = Arc::new(TimedSample {
            sample: sample.map_err(Failure::unavailable)?,
            time,
            ended: clock::now(),
            scope,
        });
        self.most_groups
            .fetch_max(sample.sample.listed_groups.len(), Ordering::Relaxed);
        // Only the broker behind the bootstrap address is checked for the newest metadata, so a
        // sampler that has moved to another broker is discarded.
        if matches!(brokers.role, Role::Controller(_)) && state.sampler.has_left_bootstrap() {
            self.forget(caller);
        }
        Ok(state.last.insert(sample).clone())
    }

    /// If the samples of all users could exceed `groups_max` groups, waits for `turn`, drops the
    /// cached samples, and returns the guard to hold while sampling.
    async fn make_room(&self, groups_max: usize) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if self.most_groups.load(Ordering::Relaxed) * self.entries.lock().len() <= groups_max {
            return None;
        }
        let turn = self.turn.lock().await;
        for entry in self.entries.lock().iter() {
            if let Ok(mut state) = entry.state.try_lock() {
                state.last = None;
            }
        }
        Some(turn)
    }

    /// Finds or creates the entry of a user. Beyond `USERS_MAX`, the least recently used one is
    /// dropped.
    fn state_of(
        &self,
        brokers: &Arc<Brokers>,
        caller: &Caller,
        sees_cluster: bool,
    ) -> Result<Arc<tokio::sync::Mutex<State>>, Failure> {
        let mut entries = self.entries.lock();
        entries.retain(|it| it.caller != *caller || it.sees_cluster == sees_cluster);
        let state = match entries.iter().position(|it| it.caller == *caller) {
            Some(index) => entries.remove(index).state,
            None => {
                let omissions = Omissions {
                    cluster: !sees_cluster,
                    topic_options: true,
                };
                let sampler =
                    Sampler::new(brokers.client_options(caller, REQUEST_TIMEOUT), omissions);
                let sampler = sampler.map_err(Failure::unavailable)?;
                Arc::new(
                    State {
                        sampler,
                        last: None,
                    }
                    .into(),
                )
            }
        };
        if entries.len() == USERS_MAX {
            entries.remove(0);
        }
        entries.push(Entry {
            caller: caller.clone(),
            sees_cluster,
            used: clock::now(),
            state: state.clone(),
        });
        Ok(state)
    }

    /// Drops the user's sample, so that the next list shows a change that this user has made.
    pub(crate) fn forget(&self, caller: &Caller) {
        self.entries.lock().retain(|it| it.caller != *caller);
    }

    /// Frees the samples of users who no longer look, and returns whether any are left.
    pub(crate) fn sweep(&self) -> bool {
        let mut entries = self.entries.lock();
        entries.retain(|it| clock::now() - it.used < UNUSED_MAX);
        !entries.is_empty()
    }
}
