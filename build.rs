//! Passes the commit of the sources to the compiler, as the variable `BARNABAS_COMMIT`.
//!
//! The first of these applies: a `BARNABAS_COMMIT` that is set, the commit of a `git archive`, and
//! `HEAD` of a checkout, with `-modified` if the sources differ from it. Otherwise it is `unknown`.
//!
//! Cargo compiles the whole crate again whenever this script runs. So the script depends on the state
//! of git only in profiles without debug assertions, and names no file that is missing.

use std::env;
use std::path::Path;
use std::process::Command;

/// `git archive` replaces this text by the commit; see `.gitattributes`.
const ARCHIVED_COMMIT: &str = "$Format:%H$";

/// The files that the binary is built from.
const SOURCES: [&str; 5] = ["src", ".cargo", "build.rs", "Cargo.toml", "Cargo.lock"];

/// The length of a commit in the version. The length that git chooses differs between clones.
const DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-env-changed=BARNABAS_COMMIT");
    let commit = given().or_else(of_archive).or_else(of_checkout);
    let commit = commit.as_deref().unwrap_or("unknown");
    println!("cargo::rustc-env=BARNABAS_COMMIT={commit}");
}

fn given() -> Option<String> {
    let commit = env::var("BARNABAS_COMMIT").ok()?;
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-+._".contains(it);
    if !commit.chars().all(is_plain) {
        println!("cargo::error=BARNABAS_COMMIT may only contain letters, digits and -+._");
        return None;
    }
    (!commit.is_empty()).then_some(commit)
}

fn of_archive() -> Option<String> {
    (!ARCHIVED_COMMIT.starts_with('$')).then(|| ARCHIVED_COMMIT[..DIGITS].to_owned())
}

fn of_checkout() -> Option<String> {
    // Without a repository of their own, the sources may lie in that of another project.
    if env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() || !Path::new(".git").exists() {
        return None;
    }
    let commit = git(&["rev-parse", "HEAD"])?;
    let changes = git(&[&["status", "--porcelain", "--"][..], &SOURCES].concat())?;
    for source in SOURCES {
        watch(Path::new(source));
    }
    watch_head()?;
    let mark = if changes.is_empty() { "" } else { "-modified" };
    Some(format!("{}{mark}", commit.get(..DIGITS)?))
}

/// Watches the files that change when `HEAD` leads to another commit.
fn watch_head() -> Option<()> {
    let path_of = |name: &str| git(&["rev-parse", "--git-path", name]);
    for name in ["HEAD", "reftable"] {
        watch(Path::new(&path_of(name)?));
    }
    if let Some(branch) = git(&["symbolic-ref", "--quiet", "HEAD"]) {
        // A packed branch has no file until its next commit.
        let file = path_of(&branch)?;
        watch(Path::new(&file).ancestors().find(|it| it.exists())?);
    }
    Some(())
}

fn watch(path: &Path) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    command.arg("--no-optional-locks").args(arguments);
    let output = command.output().ok().filter(|it| it.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
