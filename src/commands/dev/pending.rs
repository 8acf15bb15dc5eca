//! Repeats a check until the cluster is in the expected state.

use std::fmt::Display;
use std::time::Duration;

use serde_json::{Map, Value};

use super::node::NotRunning;
use barnabas_base::Backoff;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_replica::fault::PartitionFault;

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// The time that a check gets even after the deadline. A check may wait for commits, which a frozen
/// node delays.
const CHECK_TIME_MIN: Duration = Duration::from_secs(2);

/// Why the expected state is not reached yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) reason: String,
    /// The present state in machine-readable form, which the control API adds to its error body.
    pub(super) details: Map<String, Value>,
}

impl Pending {
    pub(super) fn new(reason: impl Display) -> Self {
        Self {
            reason: reason.to_string(),
            details: Map::new(),
        }
    }

    pub(super) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.details.insert(name.to_owned(), value.into());
        self
    }
}

impl From<NotRunning> for Pending {
    fn from(fault: NotRunning) -> Self {
        Self::new(fault)
    }
}

impl From<PartitionFault> for Pending {
    fn from(fault: PartitionFault) -> Self {
        Self::new(fault)
    }
}

impl From<ErrorCode> for Pending {
    fn from(code: ErrorCode) -> Self {
        Self::new(format_args!("a coordinator responds with {}", code.name()))
    }
}

impl From<Refusal> for Pending {
    fn from(refusal: Refusal) -> Self {
        let code = refusal.code.name();
        let message = refusal.message_or_default();
        Self::new(format_args!(
            "the controller responds with {code}: {message}"
        ))
    }
}

/// Runs `check` until it succeeds, and at least once. Returns its last failure after `limit`.
pub(super) async fn retry<T, F>(limit: Duration, check: impl Fn() -> F) -> Result<T, Pending>
where
    F: Future<Output = Result<T, Pending>>,
{
    let deadline = clock::now() + limit;
    let mut backoff = Backoff::doubling(PAUSE_MIN);
    let time_left = || deadline.saturating_duration_since(clock::now());
    loop {
        let is_last = time_left().is_zero();
        let time = time_left().max(CHECK_TIME_MIN);
        match clock::timeout(time, Box::pin(check())).await {
            Ok(Err(_)) if !is_last => {}
            Ok(result) => return result,
            Err(_) => return Err(Pending::new("a node waits for its disk or for a replica")),
        }
        clock::sleep(backoff.next_delay(PAUSE_MAX).min(time_left())).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_last_check_runs_at_the_deadline() {
        for limit_ms in [0, 1, 995] {
            let limit = Duration::from_millis(limit_ms);
            let started = clock::now();
            let check =
                || async { Err::<(), _>(Pending::new((clock::now() - started).as_millis())) };
            assert_eq!(
                retry(limit, check).await.unwrap_err().reason,
                limit_ms.to_string()
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_check_that_hangs_is_cancelled() {
        let checks = Cell::new(0);
        let check = || {
            checks.set(checks.get() + 1);
            std::future::pending::<Result<(), Pending>>()
        };
        assert!(retry(Duration::from_secs(60), check).await.is_err());
        assert_eq!(checks.get(), 1);
    }
}
