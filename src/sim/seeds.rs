//! The tests of simulated clusters. Each seed runs in a new process of the test program, because
//! only the first simulation in a process is repeatable.

use std::path::Path;
use std::process::{self, Command};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{env, thread};

use super::{logging, themes};
use barnabas_os::sim::{self, process::Process};
use barnabas_os::testkit::TempDir;
use barnabas_os::{clock, tasks};

const SEED: &str = "BARNABAS_CLUSTER_SEED";
const ACKS: &str = "BARNABAS_CLUSTER_ACKS";

/// The real time after which a run counts as blocked.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn a_seed_repeats_its_run_with_and_without_logging() {
    // The processes that `run_in_new_process` starts enter here, because every build has this test.
    if let Some(seed) = variable(SEED) {
        return run_cluster(seed);
    }
    assert_repeatable(&["mixed"]);
}

fn assert_repeatable(themes: &[&str]) {
    let mut previous = String::new();
    for seed in themes.iter().copied().map(first_seed_of) {
        let first = run_in_new_process(seed, &[]).unwrap();
        let second = run_in_new_process(seed, &[("BARNABAS_LOG", "barnabas=debug")]).unwrap();
        assert_eq!(first, second, "seed {seed}");
        assert_ne!(first, previous);
        previous = first;
    }
}

fn first_seed_of(theme: &str) -> u64 {
    seeds_of(Some(theme.to_owned()), 0).next().unwrap()
}

/// The seeds from `first` on, of one theme or of all.
fn seeds_of(theme: Option<String>, first: u64) -> impl Iterator<Item = u64> {
    let names = themes::names();
    let is_known = theme.as_deref().is_none_or(|name| names.contains(&name));
    assert!(is_known, "the themes are {}", names.join(", "));
    (first..=u64::MAX).filter(move |seed| {
        theme
            .as_deref()
            .is_none_or(|it| it == themes::of_seed(*seed).name)
    })
}

/// Runs the simulation of the calling test in a new process, with a fixed seed.
pub(super) fn run_story(story: impl AsyncFnOnce(&Path) + Send) {
    if let Some(seed) = variable(SEED) {
        return run_in_this_process(seed, async |dir| {
            story(dir).await;
            format!("trace {:08x}", sim::trace_hash())
        });
    }
    // The thread of a test has the name of that test.
    let result = run_test_in_new_process(thread::current().name().unwrap(), 0, &[]);
    result.unwrap_or_else(|failure| panic!("{failure}"));
}

/// Returns the summary of the run, which includes the hash of its trace, or why it failed.
fn run_in_new_process(seed: u64, variables: &[(&str, &str)]) -> Result<String, String> {
    let test = "seeds::a_seed_repeats_its_run_with_and_without_logging";
    run_test_in_new_process(test, seed, variables)
}

/// Runs the cluster of a seed in this process.
fn run_cluster(seed: u64) {
    let acks = variable(ACKS).unwrap_or(-1);
    let run = async |dir: &Path| super::run(themes::of_seed(seed), dir, acks).await;
    run_in_this_process(seed, run);
}

fn run_test_in_new_process(
    test: &str,
    seed: u64,
    variables: &[(&str, &str)],
) -> Result<String, String> {
    // A run that fails leaves its files behind.
    let dir = TempDir::in_memory();
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(SEED, seed.to_string())
        .env("TMPDIR", dir.path())
        .env_remove("CLUSTER_ID")
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stderr)
        .trim()
        .replace('\n', " ");
    if output.status.success() && report.contains("trace") {
        Ok(report)
    } else if output.status.code() == Some(1) {
        Err(report)
    } else {
        Err(format!("{report} ({})", output.status))
    }
}

fn run_in_this_process(seed: u64, run: impl AsyncFnOnce(&Path) -> String + Send) {
    logging::initialize();
    barnabas_base::invariant::PANICS.store(true, Ordering::Relaxed);
    // Nodes survive some panics, but each is a bug, unless its process has crashed before.
    std::panic::set_hook(Box::new(|panic| {
        if Process::current().is_none_or(|process| process.is_alive()) {
            let message = panic.payload_as_str().unwrap_or("a panic");
            let time = sim::is_active().then(|| format!(" at {:?}", sim::elapsed()));
            eprintln!(
                "{message} ({}{})",
                panic.location().unwrap(),
                time.unwrap_or_default()
            );
            process::exit(1);
        }
    }));
    let watchdog = tasks::spawn_thread("watchdog", || {
        clock::block_thread(RUN_TIMEOUT);
        panic!("a task blocks the thread of the simulation");
    });
    watchdog.unwrap();
    let dir = TempDir::new();
    let summary = sim::run(seed, async || run(dir.path()).await);
    eprintln!("{summary}");
}

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    let number = env::var(name).ok()?.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} is not a number")))
}

#[cfg(feature = "later-tiers")]
mod second {
    use super::*;

    const TIERED_SEEDS: usize = 8;
    const BACKUP_SEEDS: usize = 8;
    const MIRROR_SEEDS: usize = 3;

    /// The default seeds have no tiered topic.
    #[test]
    fn tiered_topics_lose_nothing() {
        for seed in seeds_of(Some("tiered".to_owned()), 0).take(TIERED_SEEDS) {
            let result = run_in_new_process(seed, &[]);
            result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        }
    }

    #[test]
    fn backups_lose_nothing() {
        // A connection that leads to another broker, a short power loss during a cut, and a late first cut.
        let rare = [1_023_437, 1_032_166, 1_024_543];
        for seed in seeds_of(Some("backup".to_owned()), 0)
            .take(BACKUP_SEEDS)
            .chain(rare)
        {
            let result = run_in_new_process(seed, &[]);
            result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        }
    }

    #[test]
    fn mirrors_lose_nothing() {
        // The next test has the first seed.
        for seed in seeds_of(Some("mirror".to_owned()), 0)
            .skip(1)
            .take(MIRROR_SEEDS)
        {
            let result = run_in_new_process(seed, &[]);
            result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        }
    }

    #[test]
    fn the_first_seed_of_each_theme_loses_nothing() {
        for seed in themes::names().into_iter().map(first_seed_of) {
            let result = run_in_new_process(seed, &[]);
            result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        }
    }

    #[test]
    fn the_checks_find_the_records_that_acks_1_loses() {
        let seeds = seeds_of(Some("mixed".to_owned()), 0).take(200);
        let mut failures = seeds.filter_map(|seed| run_in_new_process(seed, &[(ACKS, "1")]).err());
        assert!(failures.any(|failure| failure.contains("lost record")));
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use super::*;

    #[test]
    fn a_seed_of_each_theme_repeats_its_run() {
        assert_repeatable(&themes::names());
    }
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    use std::collections::BTreeMap;

    use parking_lot::Mutex;

    use super::*;

    const THEME: &str = "BARNABAS_CLUSTER_THEME";
    const DEFAULT_SEEDS: usize = 100;

    /// Runs `BARNABAS_CLUSTER_SEEDS` seeds from `BARNABAS_CLUSTER_FIRST` on, or the seed in [`SEED`].
    /// With [`THEME`], the seeds of other themes are skipped. No seed reaches `BARNABAS_CLUSTER_END`.
    #[test]
    fn clusters_lose_nothing() {
        if let Some(seed) = variable(SEED) {
            return run_cluster(seed);
        }
        let first = variable("BARNABAS_CLUSTER_FIRST").unwrap_or(0);
        let count = variable("BARNABAS_CLUSTER_SEEDS").unwrap_or(DEFAULT_SEEDS);
        let jobs = variable("BARNABAS_CLUSTER_JOBS");
        let jobs = jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, usize::from));
        let end = variable("BARNABAS_CLUSTER_END").unwrap_or(u64::MAX);
        let seeds = seeds_of(variable(THEME), first).take(count);
        let seeds: Vec<_> = seeds.take_while(|seed| *seed < end).collect();
        assert!(!seeds.is_empty(), "no seed is selected");
        let count = seeds.len();
        let seeds = Mutex::new(seeds.into_iter());
        let failures = Mutex::new(BTreeMap::new());
        tasks::run_on_threads(jobs, || {
            for seed in std::iter::from_fn(|| seeds.lock().next()) {
                let name = format!("seed {seed} ({})", themes::of_seed(seed).name);
                match run_in_new_process(seed, &[]) {
                    Ok(summary) => println!("{name}: {summary}"),
                    Err(failure) => {
                        println!("{name} FAILED: {failure}");
                        failures.lock().insert(seed, format!("{name}: {failure}"));
                    }
                }
            }
        });
        let failures: Vec<_> = failures.into_inner().into_values().collect();
        assert!(
            failures.is_empty(),
            "{} of {count} seeds failed; to repeat one: scripts/cluster-seeds --seed N\n{}",
            failures.len(),
            failures.join("\n")
        );
    }
}
