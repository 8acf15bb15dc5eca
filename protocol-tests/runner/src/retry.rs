//! Decides which failed tests run once more.

use protocol_tests::failure::may_run_again;

use super::report::{Outcome, TestResult};
use super::tiers::{Job, Tier};

/// More time limits and failed set-ups than these in one tier are not chance.
const UNSTEADY_MAX: usize = 3;

/// Runs the tests again that have reached a time limit or failed in their set-up, one at a time.
pub(crate) fn retry(results: &mut [TestResult], mut run: impl FnMut(&Job) -> TestResult) {
    let is_candidate = |it: &&mut TestResult| {
        it.has_failed() && it.job.tier != Tier::First && may_run_again(&it.output)
    };
    let candidates: Vec<_> = results.iter_mut().filter(is_candidate).collect();
    if candidates.len() > UNSTEADY_MAX {
        println!("\nMore than {UNSTEADY_MAX} tests are unsteady, so none runs again.");
        return;
    }
    for first in candidates {
        println!("\n=== once more, alone: {}", first.job.name);
        let second = run(&first.job);
        second.print();
        match second.outcome {
            Outcome::Passed => first.outcome = Outcome::Unsteady,
            Outcome::Failed => *first = second,
            Outcome::Unsteady | Outcome::Skipped(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Failed, Passed, Skipped, Unsteady};
    use super::*;

    const SLOW: (Tier, &str) = (Tier::Second, "thread panicked at a:\n[time limit] a start");
    const LOST: (Tier, &str) = (Tier::Second, "thread panicked at a:\na record is lost");

    /// Returns the outcomes of failed tests, and the number of further runs.
    fn retried(failures: &[(Tier, &str)], second: &Outcome) -> (Vec<Outcome>, usize) {
        let failed = |(tier, output): &(Tier, &str)| TestResult::of(*tier, Failed, output);
        let mut results = Vec::from_iter(failures.iter().map(failed));
        let mut runs = 0;
        retry(&mut results, |job| {
            runs += 1;
            TestResult::of(job.tier, second.clone(), SLOW.1)
        });
        (results.into_iter().map(|it| it.outcome).collect(), runs)
    }

    #[test]
    fn only_a_marked_failure_after_the_first_tier_runs_again() {
        let outcomes = retried(&[SLOW, LOST, (Tier::First, SLOW.1)], &Passed);
        assert_eq!(outcomes, (vec![Unsteady, Failed, Failed], 1));
    }

    #[test]
    fn a_test_fails_unless_its_second_run_passes() {
        for second in [Failed, Skipped("no engine".to_owned())] {
            assert_eq!(retried(&[SLOW], &second), (vec![Failed], 1));
        }
    }

    #[test]
    fn more_than_three_unsteady_tests_fail() {
        assert_eq!(retried(&[SLOW; 3], &Passed), (vec![Unsteady; 3], 3));
        assert_eq!(retried(&[SLOW; 4], &Passed), (vec![Failed; 4], 0));
    }
}
