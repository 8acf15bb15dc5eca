//! Runs the tests of the workspace for `scripts/test`, each in a process of its own.
//!
//! libtest runs as many tests as there are cores, whether they compute or wait, and counts a test
//! that could not run as passed. This runner gives each test a share of the machine, measures it,
//! and counts the skipped ones.
//!
//! - `programs`: finds the test programs that cargo has built, and their tests.
//! - `tiers`: the tier of each test, its share of the machine, and the order of the starts.
//! - `schedule`: decides which test starts next.
//! - `execution`: runs one test, and the pool that runs all.
//! - `retry`: decides which failed tests run once more.
//! - `report`: prints the results.

mod execution;
mod programs;
mod report;
mod retry;
mod schedule;
mod tiers;

pub use execution::run_all;
pub use programs::{Test, find_tests};
pub use report::{print_slowest, write_results};
pub use tiers::{Job, Tier, assign, select};
