//! The release and the commit of this program.

/// The number of the release.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The commit that `build.rs` has found, or `unknown`.
pub(crate) const COMMIT: &str = env!("BARNABAS_COMMIT");

/// The text of `--version` after the name of the program.
pub(crate) const DESCRIPTION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    " (commit ",
    env!("BARNABAS_COMMIT"),
    ")"
);
