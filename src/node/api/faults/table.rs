//! All rules of a process. One lock covers the choice of a rule and its counters, so counts are
//! exact for concurrent requests to all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::rule::{Rule, RuleError};
use super::selection::{ApiCatalog, RequestOutline};
use barnabas_protocol::error::ErrorCode;

/// The most rules. Each request is compared with all of them.
const RULES_MAX: usize = 1000;

/// Ids rise from 1 and are never reused, so an id from before a reset names no later rule.
pub type FaultId = u64;

pub struct FaultTable {
    apis: ApiCatalog,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    rules: BTreeMap<FaultId, Entry>,
    last_id: FaultId,
}

struct Entry {
    rule: Arc<Rule>,
    /// The number of matching requests that have passed because of `rule.skip`.
    skipped: u64,
    /// The number of requests that the rule has applied to. The channel closes when it is deleted.
    hits: watch::Sender<u64>,
}

/// A rule with its counters at one moment.
#[derive(Clone, Debug)]
pub struct FaultStatus {
    pub id: FaultId,
    pub rule: Arc<Rule>,
    pub skipped: u64,
    pub hits: u64,
}

/// The rule whose effects apply to a request.
pub(super) struct Hit {
    pub(super) id: FaultId,
    pub(super) rule: Arc<Rule>,
    hits: watch::Receiver<u64>,
}

impl Hit {
    /// Waits until the rule is deleted.
    pub(super) async fn deleted(&mut self) {
        while self.hits.changed().await.is_ok() {}
    }
}

impl FaultTable {
    pub(super) fn new(apis: ApiCatalog) -> Self {
        Self {
            apis,
            state: Mutex::default(),
        }
    }

    /// Adds a rule, which applies on all nodes when this returns.
    pub fn add(&self, rule: Rule) -> Result<FaultStatus, RuleError> {
        self.apis.check(&rule.selection)?;
        rule.check()?;
        let mut state = self.state.lock();
        if state.rules.len() >= RULES_MAX {
            return Err(RuleError::TooMany(RULES_MAX));
        }
        state.last_id += 1;
        let id = state.last_id;
        let entry = Entry {
            rule: Arc::new(rule),
            skipped: 0,
            hits: watch::Sender::new(0),
        };
        Ok(state.rules.entry(id).or_insert(entry).status(id))
    }

    /// All rules, the oldest first.
    pub fn list(&self) -> Vec<FaultStatus> {
        let state = self.state.lock();
        state.rules.iter().map(|(id, it)| it.status(*id)).collect()
    }

    pub fn status(&self, id: FaultId) -> Option<FaultStatus> {
        Some(self.state.lock().rules.get(&id)?.status(id))
    }

    /// The number of hits of a rule, as a channel that closes when the rule is deleted.
    pub fn watch_hits(&self, id: FaultId) -> Option<watch::Receiver<u64>> {
        Some(self.state.lock().rules.get(&id)?.hits.subscribe())
    }

    /// Deletes a rule, which ends its delays. Returns its final counters.
    pub fn delete(&self, id: FaultId) -> Option<FaultStatus> {
        Some(self.state.lock().rules.remove(&id)?.status(id))
    }

    /// Deletes all rules, and returns their final counters.
    pub fn clear(&self) -> Vec<FaultStatus> {
        let rules = std::mem::take(&mut self.state.lock().rules);
        rules.iter().map(|(id, it)| it.status(*id)).collect()
    }

    pub(super) fn has_rules_after(&self, seen: FaultId) -> bool {
        self.state.lock().rules.range(seen + 1..).next().is_some()
    }

    /// Counts a request for the rules after `seen`, and moves `seen` to the newest rule. Returns the
    /// oldest rule with effects that hits it; rules without effects count it in any case.
    ///
    /// A rule with an error ignores a request whose response has no place for that error.
    pub(super) fn take_hit(
        &self,
        request: &RequestOutline,
        seen: &mut FaultId,
        can_fail: &dyn Fn(ErrorCode) -> bool,
    ) -> Option<Hit> {
        let mut state = self.state.lock();
        let first = std::mem::replace(seen, state.last_id) + 1;
        let mut hit = None;
        for (id, entry) in state.rules.range_mut(first..) {
            let rule = &entry.rule;
            let only_counts = rule.only_counts();
            let applies = (only_counts || hit.is_none())
                && rule.count.is_none_or(|count| *entry.hits.borrow() < count)
                && rule.selection.fits(request)
                && rule.effects.error.is_none_or(can_fail);
            if !applies {
                continue;
            }
            if entry.skipped < rule.skip {
                entry.skipped += 1;
                continue;
            }
            entry.hits.send_modify(|hits| *hits += 1);
            if !only_counts {
                hit = Some(Hit {
                    id: *id,
                    rule: rule.clone(),
                    hits: entry.hits.subscribe(),
                });
            }
        }
        hit
    }
}

impl Entry {
    fn status(&self, id: FaultId) -> FaultStatus {
        FaultStatus {
            id,
            rule: self.rule.clone(),
            skipped: self.skipped,
            hits: *self.hits.borrow(),
        }
    }
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
