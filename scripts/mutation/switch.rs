//! Switches the mutants of a crate. `scripts/mutants` adds this module to its copy of the sources.

use std::fs::File;
use std::io::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

const MUTANTS_MAX: usize = 10_000;

static ACTIVE: LazyLock<Option<usize>> =
    LazyLock::new(|| std::env::var("BARNABAS_MUTANT").ok()?.parse().ok());
static WAS_REACHED: [AtomicBool; MUTANTS_MAX] = [const { AtomicBool::new(false) }; MUTANTS_MAX];

/// Each mutated function begins with this call.
pub(crate) fn is_active(mutant: usize) -> bool {
    if !WAS_REACHED[mutant].swap(true, Ordering::Relaxed) {
        record_reached(mutant);
    }
    *ACTIVE == Some(mutant)
}

/// All processes of a test append to the same file.
fn record_reached(mutant: usize) {
    if let Some(path) = std::env::var_os("BARNABAS_REACHED_MUTANTS")
        && let Ok(mut file) = File::options().append(true).open(path)
    {
        // Some tests start a node that may write no file.
        let _ = file.write_all(format!("{mutant}\n").as_bytes());
    }
}
