//! Decides in which order tests start, and how many run at the same time.

use protocol_tests::recording::checksum;

use super::tiers::{Job, Tier};

/// The tests of the first two tiers wait for about two thirds of their time, for example until a
/// session expires.
const TESTS_PER_CORE: usize = 3;
/// Those of the release tier start more programs, and wait for about half of their time.
const RELEASE_TESTS_PER_CORE: usize = 2;

/// Tests that run beside each other. A phase begins when the one before it has ended.
pub(crate) struct Phase<'a> {
    pub(crate) jobs: Vec<&'a Job>,
    pub(crate) at_once: usize,
}

/// With `has_kafka`, any test may start virtual machines of Apache Kafka, and so needs a core.
pub(crate) fn phases(jobs: &[Job], cores: usize, has_kafka: bool) -> [Phase<'_>; 3] {
    // Neighbours in the sources tend to be equally heavy. The order of a checksum mixes the tests
    // that compute with those that wait, and is the same in every run.
    let mut jobs = Vec::from_iter(jobs);
    jobs.sort_by_key(|job| checksum(job.name.as_bytes()));
    let (alone, jobs): (Vec<_>, Vec<_>) = jobs.into_iter().partition(|job| job.is_alone);
    let (heavy, light) = jobs.into_iter().partition(|job| job.tier == Tier::Release);
    let at_once = |per_core| if has_kafka { cores } else { cores * per_core };
    let phase = |jobs, at_once| Phase { jobs, at_once };
    [
        phase(alone, 1),
        phase(heavy, at_once(RELEASE_TESTS_PER_CORE)),
        phase(light, at_once(TESTS_PER_CORE)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::programs::Test;

    /// Returns the phases on two cores: the paths of their tests, and how many run at once.
    fn planned(paths: &[&str], has_kafka: bool) -> Vec<String> {
        let jobs = Vec::from_iter(paths.iter().map(|path| Job::new(Test::at(path))));
        let phases = phases(&jobs, 2, has_kafka).into_iter();
        let describe = |phase: Phase<'_>| {
            let paths = Vec::from_iter(phase.jobs.iter().map(|job| job.test.path.as_str()));
            format!("{} of {}", phase.at_once, paths.join(", "))
        };
        phases
            .filter(|it| !it.jobs.is_empty())
            .map(describe)
            .collect()
    }

    #[test]
    fn tests_share_a_core_except_with_kafka() {
        assert_eq!(planned(&["second::a"], false), ["6 of second::a"]);
        assert_eq!(planned(&["second::a"], true), ["2 of second::a"]);
        assert_eq!(planned(&["release::a"], false), ["4 of release::a"]);
        assert_eq!(planned(&["release::a"], true), ["2 of release::a"]);
    }

    #[test]
    fn no_test_runs_beside_one_that_needs_the_whole_machine() {
        let phases = planned(&["a", "release_alone::b"], false);
        assert_eq!(phases, ["1 of release_alone::b", "6 of a"]);
    }
}
