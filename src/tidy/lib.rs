//! Rules for the sources that the compiler cannot check, as searches in their text.

#![cfg(test)]

mod dependencies;
mod plain_rust;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// The folders of `src` that contain crates.
const FOLDERS: &[&str] = &["common", "clients", "kraft", "broker", "node", "commands"];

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
    "api/common/state/client_metrics/instances.rs",
    "api/common/state/client_metrics/series.rs",
    "api/common/state/client_metrics/subscriptions.rs",
    "coordinator/group",
    "coordinator/dead_letters/batch.rs",
    "coordinator/share_state/machine.rs",
    "coordinator/share_state/ranges.rs",
    "coordinator/txn",
    "log/validator.rs",
    "log/leader_epochs.rs",
    "log/producers/mod.rs",
    "state_machine/lib.rs",
    "protocol/codec.rs",
    "protocol/error.rs",
    "quorum/addresses.rs",
    "quorum/changes/rules.rs",
    "quorum/election",
    "quorum/storage/eligibility.rs",
    "schema_registry/routes",
    "schemas",
    "schema_registry/subjects",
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
    "admin/planner",
    "backup/catalog.rs",
    "backup/cut.rs",
    "backup/restoring/plan.rs",
    "backup/saving/compaction.rs",
    "tiered_storage/cover.rs",
    "tiered_storage/list/state.rs",
    "tiered_storage/owner/clusters.rs",
    "tiered_storage/owner/machine.rs",
    "tiered_storage/owner/record.rs",
    "tiered_storage/plan.rs",
];
const IMPURE_WORDS: &[&str] = &["tokio::", ".await", "barnabas_os"];

/// Signs of unfinished code, which no source file may contain. Each is split here, so that this
/// file does not contain it either.
const UNFINISHED_CODE: &[&str] = &[
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
    concat!("d", "bg!("),
    concat!("#[ig", "nore"),
];

/// The text of each source file, by its path from its crate on, such as `log/read.rs`.
static FILES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let mut files = BTreeMap::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    read_rust_files(&root, "", &mut files);
    files
});

fn read_rust_files(dir: &Path, prefix: &str, files: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = format!("{prefix}{}", path.file_name().unwrap().display());
        if FOLDERS.contains(&&*name) {
            read_rust_files(&path, "", files);
        } else if path.is_dir() {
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

/// Fails if a selected file has one of the words outside of its tests and comments.
#[track_caller]
fn assert_absent(words: &[&str], is_selected: impl Fn(&str) -> bool) {
    let mut found = Vec::new();
    for (file, text) in FILES.iter().filter(|(file, _)| is_selected(file)) {
        if file.ends_with("_test.rs") || file.contains("testkit") || is_in(file, &["tidy"]) {
            continue;
        }
        let code = text.split("mod tests {").next().unwrap();
        let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
        let lines = lines.filter(|line| words.iter().any(|word| has_word(line, word)));
        found.extend(lines.map(|line| format!("{file}: {}", line.trim())));
    }
    assert_none(found);
}

/// Whether the code contains a word that is not just the beginning of a longer word.
fn has_word(code: &str, word: &str) -> bool {
    let goes_on = |rest: &str| rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    let ends_open = word.ends_with(|c: char| c.is_alphanumeric());
    code.match_indices(word)
        .any(|(at, _)| !ends_open || !goes_on(&code[at + word.len()..]))
}

#[track_caller]
fn assert_none(violations: impl IntoIterator<Item = String>) {
    let violations = Vec::from_iter(violations);
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn every_entry_of_the_tables_matches_a_file() {
    let places = [WITHOUT_ERROR_CODES, PURE_MODULES].concat().into_iter();
    let stale = places.filter(|place| !FILES.keys().any(|file| is_in(file, &[place])));
    assert_none(stale.map(|place| format!("{place} matches no file")));
}

#[test]
fn only_the_api_knows_the_error_codes_of_faults() {
    assert_absent(&["ErrorCode"], |file| {
        is_in(file, WITHOUT_ERROR_CODES) && file != REJECTED_BATCHES
    });
}

#[test]
fn pure_modules_use_no_runtime_and_no_system() {
    assert_absent(IMPURE_WORDS, |file| is_in(file, PURE_MODULES));
}

#[test]
fn no_unfinished_code_is_left() {
    assert_none(FILES.iter().flat_map(|(file, text)| {
        let found = UNFINISHED_CODE.iter().filter(|word| text.contains(**word));
        found.map(move |word| format!("{file} has {word}"))
    }));
}

/// The macros of `tracing` would name a logger after its module. Those of `base::logging` do not.
#[test]
fn no_logger_takes_its_name_from_its_file() {
    let files = FILES.iter().filter(|it| !it.0.ends_with("_test.rs"));
    assert_none(files.flat_map(|(file, text)| {
        let imports = text.split("tracing::").skip(1).map(|rest| {
            let end = if rest.starts_with('{') { '}' } else { ';' };
            rest.split([end, '(']).next().unwrap()
        });
        let names = imports.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && c != '_'));
        let macros = names.filter(|it| ["error", "warn", "info", "debug", "trace"].contains(it));
        macros.map(move |name| format!("{file} uses {name} of tracing"))
    }));
}

fn read_from_root(file: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    fs::read_to_string(root.join(file)).unwrap()
}

/// Cargo builds a crate that is only a dependency, but `cargo test` would leave out its tests.
#[test]
fn each_crate_is_a_default_member() {
    let manifest = read_from_root("Cargo.toml");
    let (_, rest) = manifest.split_once("default-members = [").unwrap();
    let (members, _) = rest.split_once(']').unwrap();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let is_listed = |dir: &Path| members.contains(&format!("\"{}\"", dir.display()));
    let crates = dependencies::crates_below(&root.join("src"));
    let crates = crates.iter().map(|it| it.strip_prefix(&root).unwrap());
    let missing = crates.filter(|dir| !is_listed(dir) && !is_listed(&dir.with_file_name("*")));
    assert_none(missing.map(|dir| format!("{} is no default member", dir.display())));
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

/// `scripts/fuzz-targets` runs only the targets that have a parser in its list.
#[test]
fn each_fuzz_target_is_listed_with_the_files_of_its_parser() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut listed = BTreeSet::new();
    let list = read_from_root("protocol-tests/fixtures/fuzz/parsers.txt");
    let rows = list.lines().filter(|line| !line.starts_with('#'));
    for (target, place) in rows.filter_map(|row| row.split_once(' ')) {
        assert!(root.join(place.trim()).exists(), "{place} is missing");
        listed.insert(target);
    }
    let modules = FILES
        .iter()
        .filter(|(file, _)| file.ends_with("fuzz_targets_test.rs"));
    let targets = modules.flat_map(|(_, text)| quoted_after(text, "fuzz_target::run(\""));
    assert_eq!(BTreeSet::from_iter(targets), listed);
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
        ("logging/aliases.rs", "\", \""),
        ("api/admin/loggers.rs", "\"barnabas::"),
    ] {
        let names: Vec<_> = quoted_after(&FILES[file], start).collect();
        assert!(names.len() > 10, "{file} has only {names:?}");
        let exists = |name: &str| {
            let is_layer = loggers.iter().any(|it| it.split("::").next() == Some(name));
            is_layer || loggers.contains(&name) || FILES.contains_key(&format!("{name}/lib.rs"))
        };
        let missing = names.into_iter().filter(|name| !exists(name));
        assert_none(missing.map(|name| format!("{file} names the missing logger {name}")));
    }
}
