//! Tests of the architecture that the compiler cannot make: that no files of a crate import each
//! other in a circle, which modules must stay free of I/O, and which macros must not be committed.
//!
//! - `tokens`: splits source text into tokens.
//! - `modules`: reads the tree of modules.
//! - `imports`: resolves paths to the files that they lead to.
//! - `circles`: finds circles among these imports.

#![cfg(test)]

mod circles;
mod imports;
mod imports_test;
mod modules;
mod tokens;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use self::imports::Import;
use self::modules::{Files, Modules};

/// Modules that only tests compile, and that follow the rules nevertheless.
const SIMULATION: &[&str] = &["os/sim", "os/sim_disk.rs"];

/// Directories whose faults are enums, which only the layers above them turn into Kafka's error codes.
const WITHOUT_ERROR_CODES: &[&str] = &["log", "replica"];

/// A rejected batch is no fault of the node, so the log has the answer to its producer.
const REJECTED_BATCHES: &str = "log/refusal.rs";

/// Modules that only compute: they use no async runtime, do not wait and do not access the system.
const PURE_MODULES: &[&str] = &[
    "base",
    "config",
    "metadata",
    "controller",
    "api/state/client_metrics/instances.rs",
    "api/state/client_metrics/series.rs",
    "api/state/client_metrics/subscriptions.rs",
    "coordinator/group",
    "coordinator/dead_letters/batch.rs",
    "coordinator/share_state/machine.rs",
    "coordinator/share_state/ranges.rs",
    "coordinator/txn",
    "log/validator.rs",
    "log/leader_epochs.rs",
    "log/producers/mod.rs",
    "machine/lib.rs",
    "protocol/codec.rs",
    "protocol/error.rs",
    "quorum/addresses.rs",
    "quorum/changes/rules.rs",
    "quorum/election",
    "quorum/storage/eligibility.rs",
    "registry/routes",
    "schemas",
    "subjects",
    "replica/quota",
    "replica/replication/fetch_state.rs",
    "replica/replication/follower_throttle.rs",
    "replica/partition/follower_progress.rs",
    "replica/partition/isr.rs",
    "replica/partition/leader_contact.rs",
    "replica/partition/leadership.rs",
    "replica/partition/selector.rs",
    "replica/partition/withdrawal.rs",
    "share/partition",
    "planner",
    "tiered/cover.rs",
    "tiered/list/state.rs",
    "tiered/plan.rs",
];
const IMPURE_WORDS: &[&str] = &["tokio::", ".await"];

/// Signs of unfinished code, which no source file may contain. Each is split here, so that this
/// file does not contain it either.
const UNFINISHED_CODE: &[&str] = &[
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
    concat!("d", "bg!("),
    concat!("#[ig", "nore"),
];

static FILES: LazyLock<Files> = LazyLock::new(|| {
    let mut files = Files::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    read_rust_files(&root, "", &mut files);
    files
});
static MODULES: LazyLock<Modules> = LazyLock::new(|| modules::read_modules(&FILES, SIMULATION));
static IMPORTS: LazyLock<Vec<Import>> = LazyLock::new(|| imports::imports(&MODULES));

fn read_rust_files(dir: &Path, prefix: &str, files: &mut Files) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = format!("{prefix}{}", path.file_name().unwrap().display());
        if path.is_dir() {
            read_rust_files(&path, &format!("{name}/"), files);
        } else if name.ends_with(".rs") {
            files.insert(name, fs::read_to_string(&path).unwrap());
        }
    }
}

/// Whether `file` is one of the places or lies in one of them.
fn is_in(file: &str, places: &[&str]) -> bool {
    let mut rests = places.iter().filter_map(|place| file.strip_prefix(place));
    rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[track_caller]
fn assert_none(violations: impl IntoIterator<Item = String>) {
    let violations = Vec::from_iter(BTreeSet::from_iter(violations));
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn every_entry_of_the_tables_matches_a_file() {
    let tables = [SIMULATION, WITHOUT_ERROR_CODES, PURE_MODULES];
    let matches = |place| MODULES.values().any(|module| is_in(&module.file, &[place]));
    let stale = tables.concat().into_iter().filter(|place| !matches(*place));
    assert_none(stale.map(|place| format!("{place} matches no file")));
}

#[test]
fn modules_do_not_import_each_other_in_a_circle() {
    let circles = circles::circles(&IMPORTS).into_iter();
    assert_none(circles.map(|circle| circle.to_string()));
}

#[test]
fn only_the_api_knows_the_error_codes_of_faults() {
    let modules = MODULES.values();
    let wrong = modules.filter(|module| {
        is_in(&module.file, WITHOUT_ERROR_CODES)
            && module.file != REJECTED_BATCHES
            && module.code.contains("ErrorCode")
    });
    assert_none(wrong.map(|module| format!("{} has ErrorCode", module.file)));
}

/// Whether the code contains a word that is not just the beginning of a longer word.
fn has_word(code: &str, word: &str) -> bool {
    let goes_on = |rest: &str| rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    let ends_open = word.ends_with(|c: char| c.is_alphanumeric());
    code.match_indices(word)
        .any(|(at, _)| !ends_open || !goes_on(&code[at + word.len()..]))
}

#[test]
fn pure_modules_use_no_runtime_and_no_system() {
    let mut wrong = Vec::new();
    for module in MODULES.values() {
        for word in IMPURE_WORDS {
            if is_in(&module.file, PURE_MODULES) && has_word(&module.code, word) {
                wrong.push(format!("{} has {word}", module.file));
            }
        }
    }
    for import in IMPORTS.iter() {
        if is_in(&import.file, PURE_MODULES) && import.to.first().is_some_and(|dir| dir == "os") {
            wrong.push(format!("{} imports os: {}", import.file, import.name));
        }
    }
    assert_none(wrong);
}

#[test]
fn no_unfinished_code_is_left() {
    assert_none(FILES.iter().flat_map(|(file, text)| {
        let found = UNFINISHED_CODE.iter().filter(|word| text.contains(**word));
        found.map(move |word| format!("{file} has {word}"))
    }));
}

#[test]
fn no_logger_takes_its_name_from_its_file() {
    let macros = ["error", "warn", "info", "debug", "trace"];
    assert_none(MODULES.values().flat_map(|module| {
        let used = module.uses.iter().map(|it| &it.path);
        let paths = used.chain(&module.mentions).filter(
            |path| matches!(&path[..], [home, name] if home == "tracing" && macros.contains(&&**name)),
        );
        paths.map(|path| format!("{} has {}; use base::logging", module.file, path.join("::")))
    }));
}

fn read_from_root(file: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    fs::read_to_string(root.join(file)).unwrap()
}

/// `cargo test` succeeds if its filter selects no test.
#[test]
fn the_scripts_for_seeds_select_tests_in_each_of_their_crates() {
    for script in ["cluster-seeds", "crash-seeds", "fuzz"] {
        let text = read_from_root(&format!("scripts/{script}"));
        let (_, command) = text.split_once("exec cargo test --profile seeds").unwrap();
        let words = command.split_whitespace();
        let words = words.filter(|word| word.starts_with(char::is_alphabetic));
        let (packages, filters): (Vec<_>, Vec<_>) =
            words.partition(|it| it.starts_with("barnabas-"));
        let filter = filters[0].rsplit("::").next().unwrap();
        for package in packages {
            let directory = package.trim_start_matches("barnabas-");
            let files = FILES.iter().filter(|(file, _)| is_in(file, &[directory]));
            let mut tests = files.flat_map(|(_, text)| text.split("#[test]\n").skip(1));
            let is_selected = |test: &str| test.lines().next().unwrap().contains(filter);
            assert!(tests.any(is_selected), "{script} runs nothing of {package}");
        }
    }
}

/// Returns each text between `start` and the next double quote.
fn quoted_after<'a>(text: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(start)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
}

#[test]
fn every_alias_and_every_logger_of_kafka_leads_to_a_logger_or_a_layer() {
    let loggers = FILES
        .values()
        .flat_map(|text| quoted_after(text, ": &str = \"barnabas::"));
    let loggers: Vec<_> = loggers.collect();
    for (file, start) in [
        ("cli/logger_aliases.rs", "\", \""),
        ("api/admin/loggers.rs", "\"barnabas::"),
    ] {
        let names: Vec<_> = quoted_after(&FILES[file], start).collect();
        assert!(names.len() > 10, "{file} has only {names:?}");
        let exists =
            |name: &str| loggers.contains(&name) || MODULES.contains_key(&vec![name.into()]);
        let missing = names.into_iter().filter(|name| !exists(name));
        assert_none(missing.map(|name| format!("{file} names the missing logger {name}")));
    }
}

#[test]
fn dist_optimizes_what_release_does_not() {
    let manifest = read_from_root("Cargo.toml");
    let levels = |profile: &str| {
        let heading = format!("[profile.{profile}.package]");
        let table = manifest.split_once(&heading).unwrap().1.lines();
        let rows = table.take_while(|line| !line.starts_with('['));
        Vec::from_iter(rows.filter_map(|line| line.split_once(".opt-level = ")))
    };
    let (mut lower, dist) = (levels("release"), levels("dist"));
    lower.retain(|(_, level)| *level != "3");
    assert!(!lower.is_empty());
    lower.retain(|(package, _)| dist.iter().all(|(name, _)| name != package));
    assert_none(
        lower
            .iter()
            .map(|(package, _)| format!("dist inherits the level of {package}")),
    );
}
