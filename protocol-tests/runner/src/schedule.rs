//! Decides which test starts next.

/// How much of the machine a test needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// The test waits for most of its time, for example until sessions expire.
    None,
    OneCore,
    /// The test measures time, so no other test runs beside it.
    WholeMachine,
}

impl Share {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "waits",
            Self::OneCore => "core",
            Self::WholeMachine => "alone",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let all = [Self::None, Self::OneCore, Self::WholeMachine];
        let share = all.into_iter().find(|it| it.name() == name);
        share.ok_or_else(|| format!("{name} is no share"))
    }
}

/// Tests that wait still start processes, so their number has a limit too.
const WAITING_TESTS_PER_CORE: usize = 2;

/// The tests that have not started yet, and the shares of the running ones.
pub(crate) struct Schedule<T> {
    cores: usize,
    queued: Vec<(Share, T)>,
    running: Vec<Share>,
}

impl<T> Schedule<T> {
    /// Tests with the same share start in the given order.
    pub(crate) fn new(cores: usize, mut queued: Vec<(Share, T)>) -> Self {
        // These tests come first, because later they would have to wait for the slowest other test.
        queued.sort_by_key(|(share, _)| *share != Share::WholeMachine);
        Self {
            cores,
            queued,
            running: Vec::new(),
        }
    }

    /// Returns a test whose share is free, and takes that share.
    pub(crate) fn start_next(&mut self) -> Option<(Share, T)> {
        let is_exclusive_next = self.queued.first()?.0 == Share::WholeMachine;
        let candidates = if is_exclusive_next { 1 } else { usize::MAX };
        let mut shares = self.queued.iter().take(candidates).map(|(share, _)| *share);
        let at = shares.position(|share| self.is_free(share))?;
        let next = self.queued.remove(at);
        self.running.push(next.0);
        Some(next)
    }

    /// Frees the share of a test that has ended.
    pub(crate) fn finish(&mut self, share: Share) {
        let at = self.running.iter().position(|it| *it == share);
        self.running.swap_remove(at.expect("the test was started"));
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    fn is_free(&self, share: Share) -> bool {
        let taken = self.running.iter().filter(|it| **it == share).count();
        match share {
            _ if self.running.contains(&Share::WholeMachine) => false,
            Share::None => taken < self.cores * WAITING_TESTS_PER_CORE,
            Share::OneCore => taken < self.cores,
            Share::WholeMachine => self.is_idle(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start_all(schedule: &mut Schedule<usize>) -> Vec<usize> {
        let started = std::iter::from_fn(|| schedule.start_next());
        started.map(|(_, number)| number).collect()
    }

    fn numbered(cores: usize, shares: &[Share]) -> Schedule<usize> {
        Schedule::new(cores, shares.iter().copied().zip(0..).collect())
    }

    #[test]
    fn waiting_tests_run_beside_one_test_for_each_core() {
        let mut schedule = numbered(2, &[&[Share::OneCore; 3][..], &[Share::None; 5]].concat());
        assert_eq!(start_all(&mut schedule), [0, 1, 3, 4, 5, 6]);
        schedule.finish(Share::None);
        assert_eq!(start_all(&mut schedule), [7]);
        schedule.finish(Share::OneCore);
        assert_eq!(start_all(&mut schedule), [2]);
    }

    #[test]
    fn no_test_runs_beside_one_that_needs_the_whole_machine() {
        let whole = Share::WholeMachine;
        let mut schedule = numbered(2, &[Share::None, whole, Share::OneCore, whole]);
        for expected in [1, 3] {
            assert_eq!(start_all(&mut schedule), [expected]);
            schedule.finish(whole);
        }
        assert_eq!(start_all(&mut schedule), [0, 2]);
    }
}
