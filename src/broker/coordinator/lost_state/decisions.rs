//! Ensures that a producer with transaction version 1 never decides two transactions in the same
//! millisecond. Its transactions share one epoch, so the time of the decision is all that
//! distinguishes their markers.

use std::time::Duration;

use parking_lot::Mutex;

use barnabas_base::ProducerId;
use barnabas_os::clock;

/// The last millisecond in which transactions were decided, and their producers.
#[derive(Default)]
pub struct LastDecisions(Mutex<Millisecond>);

#[derive(Default)]
struct Millisecond {
    time_ms: i64,
    producers: Vec<ProducerId>,
}

impl LastDecisions {
    /// Waits for the next millisecond if the producer has decided a transaction in this one.
    pub async fn wait_for_turn(&self, producer: ProducerId) {
        if self.with_current(|it| it.contains(&producer)) {
            clock::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Records that a producer has decided a transaction. This must be called before the response
    /// is sent, so that the producer's next decision finds it.
    pub fn add(&self, producer: ProducerId) {
        self.with_current(|it| it.push(producer));
    }

    /// Calls `access` with the producers that have decided a transaction in the current
    /// millisecond.
    fn with_current<T>(&self, access: impl FnOnce(&mut Vec<ProducerId>) -> T) -> T {
        let Millisecond { time_ms, producers } = &mut *self.0.lock();
        let now_ms = clock::wall_ms();
        if std::mem::replace(time_ms, now_ms) != now_ms {
            producers.clear();
        }
        access(producers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_two_decisions_of_a_producer_have_the_same_time() {
        let decisions = LastDecisions::default();
        let mut last_ms = 0;
        for _ in 0..20 {
            decisions.wait_for_turn(ProducerId(1)).await;
            assert_ne!(std::mem::replace(&mut last_ms, clock::wall_ms()), last_ms);
            decisions.add(ProducerId(1));
            decisions.add(ProducerId(2));
        }
    }
}
