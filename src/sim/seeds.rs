//! The tests of simulated clusters. Each seed runs in a new process of the test program, because
//! only the first simulation in a process is repeatable.

use std::env;
use std::process::{self, Command};
use std::time::Duration;

use super::logging;
use crate::os::disk::TempDir;
use crate::os::sim::{self, process::Process};
use crate::os::{clock, tasks};

const SEED: &str = "BARNABAS_CLUSTER_SEED";
const ACKS: &str = "BARNABAS_CLUSTER_ACKS";
const DEFAULT_SEEDS: u64 = 100;

/// The real time after which a run counts as blocked.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

/// Runs `BARNABAS_CLUSTER_SEEDS` seeds from `BARNABAS_CLUSTER_FIRST` on, or the seed in [`SEED`].
#[test]
fn clusters_lose_nothing() {
    if let Some(seed) = variable(SEED) {
        return run_in_this_process(seed);
    }
    let first = variable("BARNABAS_CLUSTER_FIRST").unwrap_or(0);
    let count = variable("BARNABAS_CLUSTER_SEEDS").unwrap_or(DEFAULT_SEEDS);
    let mut failed = Vec::new();
    for seed in first..first + count {
        match run_in_new_process(seed, &[]) {
            Ok(summary) => println!("seed {seed}: {summary}"),
            Err(failure) => {
                println!("seed {seed} FAILED: {failure}");
                failed.push(seed);
            }
        }
    }
    assert!(
        failed.is_empty(),
        "failed seeds: {failed:?}; to repeat one: {SEED}=N scripts/cluster-seeds"
    );
}

#[test]
fn a_seed_repeats_its_run_with_and_without_logging() {
    let mut previous = String::new();
    for seed in 0..8 {
        let first = run_in_new_process(seed, &[]).unwrap();
        let second = run_in_new_process(seed, &[("BARNABAS_LOG", "barnabas=debug")]).unwrap();
        assert_eq!(first, second, "seed {seed}");
        assert_ne!(first, previous);
        previous = first;
    }
}

#[test]
fn the_checks_find_the_records_that_acks_1_loses() {
    let mut failures = (0..200).filter_map(|seed| run_in_new_process(seed, &[(ACKS, "1")]).err());
    assert!(failures.any(|failure| failure.contains("lost record")));
}

/// Returns the summary of the run, which includes the hash of its trace, or why it failed.
fn run_in_new_process(seed: u64, variables: &[(&str, &str)]) -> Result<String, String> {
    // A run that fails leaves its files behind.
    let dir = TempDir::in_memory();
    let output = Command::new(env::current_exe().unwrap())
        .args([
            "--exact",
            "sim::seeds::clusters_lose_nothing",
            "--nocapture",
        ])
        .env(SEED, seed.to_string())
        .env("TMPDIR", dir.path())
        .env_remove("CLUSTER_ID")
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stderr)
        .trim()
        .replace('\n', " ");
    match output.status.success() && report.contains("trace") {
        true => Ok(report),
        false => Err(format!("{report} ({})", output.status)),
    }
}

fn run_in_this_process(seed: u64) {
    logging::initialize();
    // Nodes survive some panics, but each is a bug, unless its process has crashed before.
    std::panic::set_hook(Box::new(|panic| {
        if Process::current().is_none_or(|process| process.is_alive()) {
            eprintln!("{panic}");
            process::exit(1);
        }
    }));
    let watchdog = tasks::spawn_thread("watchdog", || {
        clock::block_thread(RUN_TIMEOUT);
        panic!("a task blocks the thread of the simulation");
    });
    watchdog.unwrap();
    let (dir, acks) = (TempDir::new(), variable(ACKS).unwrap_or(-1));
    let summary = sim::run(seed, async || super::run(dir.path(), acks).await);
    eprintln!("{summary}");
}

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    let number = env::var(name).ok()?.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} is not a number")))
}
