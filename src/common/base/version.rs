//! The release and the commit of this program.

use std::sync::OnceLock;

/// The number of the release.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Set at run time. If it were a constant of this crate, every commit would recompile all crates.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// Stores the commit of the binary. `main` calls this first.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit that `build.rs` has found, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}
