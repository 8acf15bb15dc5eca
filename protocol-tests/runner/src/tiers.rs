//! Reads `tiers.txt`, which gives each test its tier, its share of the machine and its turn, and
//! selects the tests of a run.

use super::programs::Test;
use super::schedule::Share;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    First,
    Second,
    Release,
}

impl Tier {
    const ALL: [Self; 3] = [Self::First, Self::Second, Self::Release];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Second => "second",
            Self::Release => "release",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let tier = Self::ALL.into_iter().find(|it| it.name() == name);
        tier.ok_or_else(|| format!("{name} is no tier"))
    }
}

/// A test with the values of its row.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) test: Test,
    pub(crate) tier: Tier,
    pub(crate) share: Share,
}

struct Row {
    tier: Tier,
    share: Share,
    path: String,
}

/// Returns the tests in the order of their rows. Fails for a test without a row, and for a row
/// without a test unless its program was not built.
pub(crate) fn assign(table: &str, tests: Vec<Test>) -> Result<Vec<Job>, String> {
    let rows = parse(table)?;
    let mut placed = Vec::new();
    for test in tests {
        let matching = (0..rows.len()).filter(|at| is_within(&test.name, &rows[*at].path));
        let Some(at) = matching.max_by_key(|at| rows[*at].path.len()) else {
            return Err(format!("{} is in no tier", test.name));
        };
        placed.push((at, test));
    }
    for (at, row) in rows.iter().enumerate() {
        let program = row.path.split("::").next().unwrap_or_default();
        let is_built = placed.iter().any(|it| is_within(&it.1.name, program));
        if is_built && placed.iter().all(|it| it.0 != at) {
            return Err(format!("the row {} applies to no test", row.path));
        }
    }
    placed.sort_by_key(|(at, _)| *at);
    let job = |(at, test): (usize, Test)| {
        let Row { tier, share, .. } = rows[at];
        Job { test, tier, share }
    };
    Ok(placed.into_iter().map(job).collect())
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
        let mut matching = jobs.iter().filter(|it| it.test.name.contains(word));
        if matching.clone().next().is_none() {
            return Err(format!("the name of no test contains {word}"));
        }
        if !matching.any(is_in_tiers) {
            of_other_tiers.push(*word);
        }
    }
    let is_selected = |job: &&Job| {
        let has_any = |words: &[&str]| words.iter().any(|word| job.test.name.contains(word));
        is_in_tiers(job) && (words.is_empty() || has_any(words)) || has_any(&of_other_tiers)
    };
    Ok(jobs.iter().filter(is_selected).collect())
}

fn parse(table: &str) -> Result<Vec<Row>, String> {
    let mut rows = Vec::new();
    let mut module = "";
    for line in table.lines() {
        let words = line.split_whitespace().take_while(|it| *it != "#");
        let (tier, share, name) = match words.collect::<Vec<_>>()[..] {
            [] => continue,
            [tier, share, name] => (Tier::parse(tier)?, Share::parse(share)?, name),
            _ => return Err(format!("a row has a tier, a share and a name: {line}")),
        };
        let path = if name.starts_with("::") {
            format!("{module}{name}")
        } else {
            module = name;
            name.to_owned()
        };
        rows.push(Row { tier, share, path });
    }
    Ok(rows)
}

fn is_within(name: &str, path: &str) -> bool {
    let rest = name.strip_prefix(path);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "# A note.\n\nsecond waits p::b\nfirst core p::a\n\
                         release alone ::slow # why\nfirst core unit\n";
    const NAMES: [&str; 3] = ["p::a::slow", "p::a::slowly", "p::b::x"];

    fn assigned(table: &str, names: &[&str]) -> Result<Vec<Job>, String> {
        assign(table, names.iter().copied().map(Test::named).collect())
    }

    #[test]
    fn the_longest_row_applies_and_tests_start_in_the_order_of_rows() {
        let jobs = assigned(TABLE, &NAMES).unwrap();
        let rows = jobs.iter().map(|it| (&*it.test.name, it.tier, it.share));
        let expected = [
            ("p::b::x", Tier::Second, Share::None),
            ("p::a::slowly", Tier::First, Share::OneCore),
            ("p::a::slow", Tier::Release, Share::WholeMachine),
        ];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_test_in_no_tier_is_an_error() {
        let error = assigned(TABLE, &["p::ab::x"]).unwrap_err();
        assert_eq!(error, "p::ab::x is in no tier");
    }

    #[test]
    fn an_unused_repeated_or_malformed_row_is_an_error() {
        for (row, error) in [
            ("first core p::c", "the row p::c applies to no test"),
            ("first core p::b", "the row p::b applies to no test"),
            ("third core p::b::x", "third is no tier"),
            ("first half p::b::x", "half is no share"),
            ("first p", "a row has a tier, a share and a name: first p"),
        ] {
            let table = format!("{TABLE}{row}");
            assert_eq!(assigned(&table, &NAMES).unwrap_err(), error);
        }
    }

    #[test]
    fn a_word_selects_in_other_tiers_only_if_the_given_ones_have_no_match() {
        let jobs = assigned(TABLE, &NAMES).unwrap();
        let names = |words| {
            let selected = select(&jobs, &[Tier::First], words).unwrap();
            Vec::from_iter(selected.iter().map(|it| it.test.name.as_str()))
        };
        assert_eq!(names(&[]), ["p::a::slowly"]);
        assert_eq!(names(&["slow"]), ["p::a::slowly"]);
        assert_eq!(names(&["x"]), ["p::b::x"]);
        assert!(select(&jobs, &Tier::ALL, &["slow", "misspelled"]).is_err());
    }
}
