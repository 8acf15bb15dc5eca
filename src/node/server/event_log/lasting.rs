//! Repeats a state in the log each minute while it lasts. No timer runs while the state does not hold.

use std::time::Duration;

use tokio::sync::watch;

use barnabas_os::clock;

const INTERVAL: Duration = Duration::from_secs(60);

/// Logs a state until the sender of `changes` is dropped.
///
/// `observe` returns the state if it holds. It is called after each change and before each line.
/// `log` gets the state and the seconds since it began: first after `delay`, then each minute, and
/// with `None` at its end. A state that ends within `delay` is not logged.
pub(super) async fn log_while_it_lasts<C, T>(
    mut changes: watch::Receiver<C>,
    delay: Duration,
    observe: impl Fn() -> Option<T>,
    log: impl Fn(Option<T>, u64),
) {
    loop {
        while observe().is_none() {
            if changes.changed().await.is_err() {
                return;
            }
        }
        let since = clock::now();
        let mut due = since + delay;
        let mut is_logged = false;
        loop {
            tokio::select! {
                biased;
                () = clock::sleep_until(due) => {}
                changed = changes.changed() => if changed.is_err() { return },
            }
            let state = observe();
            let now = clock::now();
            let seconds = (now - since).as_secs();
            if state.is_none() {
                if is_logged {
                    log(None, seconds);
                }
                break;
            }
            if due <= now {
                log(state, seconds);
                due = now + INTERVAL;
                is_logged = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    /// Sets the state and waits, for each step. Returns the lines and the number of observations.
    async fn run(steps: &[(Option<&'static str>, u64)]) -> (Vec<(Option<&'static str>, u64)>, u32) {
        let (sender, state) = watch::channel(None);
        let lines = RefCell::new(Vec::new());
        let observations = Cell::new(0);
        let observe = || {
            observations.update(|count| count + 1);
            *state.borrow()
        };
        let log = |state, seconds| lines.borrow_mut().push((state, seconds));
        let story = async move {
            for (state, seconds) in steps {
                sender.send_replace(*state);
                clock::sleep(Duration::from_secs(*seconds)).await;
            }
        };
        let delay = Duration::from_secs(5);
        tokio::join!(
            story,
            log_while_it_lasts(state.clone(), delay, observe, log)
        );
        (lines.take(), observations.get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_is_logged_each_minute_and_at_its_end() {
        let a = Some("a");
        let b = Some("b");
        let (lines, _) = run(&[(a, 30), (b, 110), (None, 600), (a, 6)]).await;
        assert_eq!(lines, [(a, 5), (b, 65), (b, 125), (None, 140), (a, 5)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_state_leaves_no_line_and_no_timer() {
        let (lines, observations) = run(&[(Some("a"), 4), (None, 86_400)]).await;
        assert_eq!(lines, []);
        assert!(observations < 6, "{observations}");
    }
}
