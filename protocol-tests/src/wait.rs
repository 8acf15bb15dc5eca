//! The two ways in which tests let time pass. `clippy.toml` forbids all others.
//!
//! Any process may stall for seconds on a busy machine. So a test waits for an event, and a timeout
//! that must not end the wait is far longer than the limit of the test.

use std::time::{Duration, Instant};

use crate::failure::wait_ran_out;

/// The time limit of [`wait_until`], which only a failing test reaches.
pub const LIMIT: Duration = Duration::from_secs(90);

const INTERVAL_MIN: Duration = Duration::from_millis(2);
const INTERVAL_MAX: Duration = Duration::from_millis(50);

/// Calls `find` until it returns a value. The last call begins after `limit`, so that a stall of
/// the test itself cannot hide the event.
#[expect(clippy::disallowed_methods, reason = "all tests poll through this")]
pub fn poll<T>(limit: Duration, mut find: impl FnMut() -> Option<T>) -> Option<T> {
    let end = Instant::now() + limit;
    let mut interval = INTERVAL_MIN;
    loop {
        let is_last = Instant::now() > end;
        let found = find();
        if found.is_some() || is_last {
            return found;
        }
        std::thread::sleep(interval);
        interval = INTERVAL_MAX.min(2 * interval);
    }
}

/// Polls until the condition is true, and fails after [`LIMIT`].
#[track_caller]
pub fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    if poll(LIMIT, || condition().then_some(())).is_none() {
        wait_ran_out(format!("not within {LIMIT:?}: {description}"));
    }
}

/// Lets at least this time pass, where the time itself is the subject: a fault lasts that long, or
/// nothing may happen in it. No test may expect that something has happened afterwards.
#[expect(clippy::disallowed_methods, reason = "all tests pause through this")]
pub fn pause(span: Duration) {
    std::thread::sleep(span);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_that_outlasts_the_limit_is_followed_by_one_more() {
        let limit = Duration::from_millis(500);
        let mut attempts = Vec::new();
        let began = Instant::now();
        let found = poll(limit, || {
            attempts.push(began.elapsed());
            pause(limit);
            None::<()>
        });
        assert_eq!(found, None);
        assert!(attempts.last() > Some(&limit), "{attempts:?}");
    }
}
