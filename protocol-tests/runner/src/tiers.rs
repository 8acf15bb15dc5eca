//! Derives the tier of each test from its place, and selects the tests of a run.

use super::programs::Test;

/// The module of the tests of the release tier beside which no other test may run.
const RELEASE_ALONE: &str = "release_alone";

/// The modules that put their tests into a later tier. The innermost one applies.
const TIER_MODULES: [(&str, Tier); 4] = [
    ("second", Tier::Second),
    ("release", Tier::Release),
    (RELEASE_ALONE, Tier::Release),
    ("long", Tier::Long),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    First,
    Second,
    Release,
    /// What would make the release tier too long. Each of these tests runs alone.
    Long,
}

impl Tier {
    const ALL: [Self; 4] = [Self::First, Self::Second, Self::Release, Self::Long];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Second => "second",
            Self::Release => "release",
            Self::Long => "long",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let tier = Self::ALL.into_iter().find(|it| it.name() == name);
        tier.ok_or_else(|| format!("{name} is no tier"))
    }
}

/// A test with all that follows from its place.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) test: Test,
    /// The program and the path without the modules of tiers, such as `protocol::groups::a::b`. So
    /// a test keeps its name when it moves to another tier.
    pub(crate) name: String,
    pub(crate) tier: Tier,
    /// Whether the test measures time, so that no other test may run beside it.
    pub(crate) is_alone: bool,
}

impl Job {
    pub(crate) fn new(test: Test) -> Self {
        let mut name = test.program.clone();
        let mut tier = test.lowest_tier;
        let mut is_alone = false;
        for part in test.path.split("::") {
            if let Some((module, its_tier)) = TIER_MODULES.iter().find(|it| it.0 == part) {
                tier = *its_tier;
                is_alone = *module == RELEASE_ALONE || tier == Tier::Long;
            } else {
                name = format!("{name}::{part}");
            }
        }
        Self {
            test,
            name,
            tier,
            is_alone,
        }
    }

    /// A word with `::` may also be a part of the path that cargo prints, with the modules of tiers.
    fn matches(&self, word: &str) -> bool {
        let place = format!("{}::{}", self.test.program, self.test.path);
        self.name.contains(word) || word.contains("::") && place.contains(word)
    }
}

/// Returns the tests of these tiers, or those of them whose names contain one of the words. A word
/// that matches none of them selects its tests in the other tiers.
pub(crate) fn select<'a>(
    jobs: &'a [Job],
    tiers: &[Tier],
    words: &[&str],
) -> Result<Vec<&'a Job>, String> {
    let is_in_tiers = |job: &Job| tiers.contains(&job.tier);
    let mut of_other_tiers = Vec::new();
    for word in words {
        let mut matching = jobs.iter().filter(|it| it.matches(word));
        if matching.clone().next().is_none() {
            return Err(format!("the name of no test contains {word}"));
        }
        if !matching.any(is_in_tiers) {
            of_other_tiers.push(*word);
        }
    }
    let is_selected = |job: &&Job| {
        let has_any = |words: &[&str]| words.iter().any(|word| job.matches(word));
        is_in_tiers(job) && (words.is_empty() || has_any(words)) || has_any(&of_other_tiers)
    };
    Ok(jobs.iter().filter(is_selected).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(path: &str) -> Job {
        Job::new(Test::at(path))
    }

    #[test]
    fn the_innermost_module_of_a_tier_applies_and_is_not_part_of_the_name() {
        for (path, tier, is_alone) in [
            ("a::b", Tier::First, false),
            ("second::a::b", Tier::Second, false),
            ("second::a::release::b", Tier::Release, false),
            ("release::a::release_alone::b", Tier::Release, true),
            ("release::a::long::b", Tier::Long, true),
        ] {
            let job = job(path);
            assert_eq!(job.name, "p::a::b");
            assert_eq!((job.tier, job.is_alone), (tier, is_alone), "{path}");
        }
    }

    #[test]
    fn a_module_whose_name_only_contains_a_tier_has_no_effect() {
        assert_eq!(job("a_second_cluster::released").tier, Tier::First);
    }

    #[test]
    fn a_path_selects_with_and_without_the_modules_of_tiers() {
        let job = job("a::second::b");
        assert!(job.matches("p::a::b"));
        assert!(job.matches("p::a::second::b"));
        assert!(!job.matches("second"));
    }

    #[test]
    fn a_word_selects_in_other_tiers_only_if_the_given_ones_have_no_match() {
        let jobs = ["a::release::slow", "a::slowly", "second::b::x"].map(job);
        let names = |words| {
            let selected = select(&jobs, &[Tier::First], words).unwrap();
            Vec::from_iter(selected.iter().map(|it| it.name.as_str()))
        };
        assert_eq!(names(&[]), ["p::a::slowly"]);
        assert_eq!(names(&["slow"]), ["p::a::slowly"]);
        assert_eq!(names(&["x"]), ["p::b::x"]);
        assert!(select(&jobs, &Tier::ALL, &["slow", "misspelled"]).is_err());
    }
}
