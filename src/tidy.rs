//! Tests of the architecture: which directory may import which, which modules must stay free of
//! circles and of I/O, and which macros must not be committed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The directories of the source code from the lowest layer to the highest, each with the
/// directories that it may import. These must come earlier in the table.
const LAYERS: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("os", &["base"]),
    ("protocol", &["base", "os"]),
    ("config", &["base"]),
    ("client", &["base", "os", "protocol"]),
    ("security", &["base", "os", "protocol", "config"]),
    ("log", &["base", "os", "protocol", "config"]),
    ("machine", &["base", "os", "protocol"]),
    ("metadata", &["base", "protocol", "config", "security"]),
    (
        "tools",
        &[
            "base", "os", "protocol", "config", "client", "security", "metadata",
        ],
    ),
    (
        "controller",
        &[
            "base", "protocol", "config", "security", "machine", "metadata",
        ],
    ),
    (
        "quorum",
        &[
            "base", "os", "protocol", "config", "client", "log", "machine", "metadata",
        ],
    ),
    (
        "replica",
        &[
            "base", "os", "protocol", "config", "client", "security", "log", "metadata",
        ],
    ),
    (
        "coordinator",
        &[
            "base", "os", "protocol", "config", "client", "machine", "metadata", "replica",
        ],
    ),
    ("net", &["base", "os", "protocol", "config", "security"]),
    (
        "api",
        &[
            "base",
            "os",
            "protocol",
            "config",
            "client",
            "security",
            "log",
            "machine",
            "metadata",
            "controller",
            "quorum",
            "replica",
            "coordinator",
            "net",
        ],
    ),
    (
        "server",
        &[
            "base",
            "os",
            "protocol",
            "config",
            "client",
            "security",
            "log",
            "machine",
            "metadata",
            "controller",
            "quorum",
            "replica",
            "coordinator",
            "net",
            "api",
        ],
    ),
    (
        "cli",
        &[
            "base", "os", "protocol", "config", "client", "security", "log", "metadata", "quorum",
            "server", "tools",
        ],
    ),
    (
        "sim",
        &[
            "base", "os", "protocol", "config", "metadata", "client", "quorum", "server",
        ],
    ),
];

/// Directories whose files and folders do not import each other in a circle.
const WITHOUT_CIRCLES: &[&str] = &["log", "replica", "coordinator", "api"];

/// Directories whose faults are enums, which only `api/errors.rs` turns into Kafka's error codes.
const WITHOUT_ERROR_CODES: &[&str] = &["log", "replica"];

/// Modules that only compute: they use no async runtime, do not wait and do not access the system.
const PURE_MODULES: &[&str] = &[
    "base",
    "config",
    "metadata",
    "controller",
    "coordinator/group",
    "coordinator/txn/",
    "log/validator.rs",
    "log/leader_epochs.rs",
    "log/producers/mod.rs",
    "machine/mod.rs",
    "protocol/codec.rs",
    "protocol/error.rs",
    "replica/fetch_state.rs",
    "replica/follower_progress.rs",
    "replica/isr.rs",
    "replica/leadership.rs",
    "replica/withdrawal.rs",
];
const IMPURE_WORDS: &[&str] = &["tokio::", ".await", "crate::os"];

/// Signs of unfinished code, which no source file may contain. Each is split here, so that this
/// file does not contain it either.
const UNFINISHED_CODE: &[&str] = &[
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
    concat!("d", "bg!("),
    concat!("#[ig", "nore"),
];

struct Source {
    /// The path below `src`, such as `log/read.rs`.
    name: String,
    text: String,
    /// The text without tests and comments.
    code: String,
}

fn sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    collect_rust_files(&root, &mut files);
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        let name = path
            .strip_prefix(&root)
            .unwrap()
            .to_str()
            .unwrap()
            .to_owned();
        let is_test = name.ends_with("_test.rs")
            || ["testkit.rs", "story.rs", "tidy.rs"]
                .iter()
                .any(|kit| name.ends_with(kit));
        let code = if is_test {
            String::new()
        } else {
            without_tests_and_comments(&text)
        };
        Source { name, text, code }
    };
    files.into_iter().map(read).collect()
}

fn collect_rust_files(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_rust_files(&path, files);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            files.push(path);
        }
    }
}

fn without_tests_and_comments(text: &str) -> String {
    let code = text
        .split("\n#[cfg(test)]\nmod tests")
        .next()
        .unwrap_or_default();
    let code = code
        .split("\n#[cfg(test)]\npub(crate) mod tests")
        .next()
        .unwrap_or_default();
    let lines = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn layers_import_only_earlier_layers() {
    for (at, (dir, imports)) in LAYERS.iter().enumerate() {
        for import in *imports {
            let stands = LAYERS[..at].iter().any(|(above, _)| above == import);
            assert!(
                stands,
                "{dir} imports {import}, which is not earlier in the table"
            );
        }
    }
}

#[test]
fn directories_import_only_what_the_table_allows() {
    let table: BTreeMap<_, _> = LAYERS.iter().copied().collect();
    let mut wrong = Vec::new();
    for source in sources() {
        let Some((dir, _)) = source.name.split_once('/') else {
            continue;
        };
        let Some(imports) = table.get(dir) else {
            wrong.push(format!(
                "{} is in a directory that is not in the table",
                source.name
            ));
            continue;
        };
        for piece in source.code.split("crate::").skip(1) {
            let target = piece
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .next()
                .unwrap();
            let is_layer = table.contains_key(target);
            if is_layer && target != dir && !imports.contains(&target) {
                wrong.push(format!("{} imports {target}", source.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The imports among the files and folders of a directory, such as `clean` and `read` in `log`.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns the imports among the files and folders in `dir`, whose `mod.rs` is left out.
fn imports_within(dir: &str, sources: &[Source]) -> Imports {
    let mut imports = Imports::new();
    for source in sources {
        let Some((top, rest)) = source.name.split_once('/') else {
            continue;
        };
        let mut path: Vec<&str> = rest.trim_end_matches(".rs").split('/').collect();
        let module = path[0].to_owned();
        if top != dir || module == "mod" {
            continue;
        }
        path.retain(|name| *name != "mod");
        let within = imports.entry(module).or_default();
        within.extend(first_names(&source.code, &format!("crate::{dir}::")));
        let up = "super::".repeat(path.len());
        within.extend(first_names(&source.code, &up));
    }
    let modules: BTreeSet<String> = imports.keys().cloned().collect();
    for (module, imported) in &mut imports {
        imported.retain(|name| name != module && modules.contains(name));
    }
    imports
}

/// The names that directly follow the path `start`, alone or in braces.
fn first_names(code: &str, start: &str) -> Vec<String> {
    let name = |text: &str| {
        let is_part = |c: &char| c.is_alphanumeric() || *c == '_';
        text.trim_start().chars().take_while(is_part).collect()
    };
    let mut names = Vec::new();
    for (at, _) in code.match_indices(start) {
        let is_longer_path = code[..at].ends_with("::");
        let rest = &code[at + start.len()..];
        match rest.strip_prefix('{') {
            _ if is_longer_path || rest.starts_with("super::") => {}
            None => names.push(name(rest)),
            Some(list) => {
                let list = list.split('}').next().unwrap_or_default();
                names.extend(list.split(',').map(name));
            }
        }
    }
    names
}

/// Returns modules of which each imports the next, and the last the first.
fn find_circle(mut imports: Imports) -> Option<Vec<String>> {
    // Modules that import nothing are in no circle. Without them, others import nothing either.
    while let Some(leaf) = imports.iter().find(|(_, imported)| imported.is_empty()) {
        let leaf = leaf.0.clone();
        imports.remove(&leaf);
        for imported in imports.values_mut() {
            imported.remove(&leaf);
        }
    }
    let mut path = vec![imports.keys().next()?.clone()];
    loop {
        let next = imports[path.last()?].first()?.clone();
        if let Some(start) = path.iter().position(|module| *module == next) {
            return Some(path.split_off(start));
        }
        path.push(next);
    }
}

#[test]
fn modules_do_not_import_each_other_in_a_circle() {
    let sources = sources();
    let circles = WITHOUT_CIRCLES.iter().filter_map(|dir| {
        let imports = imports_within(dir, &sources);
        assert!(imports.values().any(|imported| !imported.is_empty()));
        Some(format!("{dir}: {}", find_circle(imports)?.join(" -> ")))
    });
    let circles: Vec<_> = circles.collect();
    assert!(circles.is_empty(), "{circles:#?}");
}

#[test]
fn circles_are_found() {
    let source = |name: &str, code: &str| Source {
        name: name.to_owned(),
        text: String::new(),
        code: code.to_owned(),
    };
    let mut sources = vec![
        source("log/mod.rs", "use clean::Job;"),
        source(
            "log/clean/mod.rs",
            "use super::{\n    read::Reader, segment};",
        ),
        source(
            "log/clean/swap.rs",
            "use super::Job; use super::super::roll;",
        ),
        source("log/read.rs", "use super::segment::Segment;"),
        source("log/roll.rs", "use crate::log::read;"),
        source("log/segment.rs", "use crate::base::clean;"),
    ];
    assert_eq!(find_circle(imports_within("log", &sources)), None);
    sources[5].code = "fn open() { crate::log::clean::run() }".to_owned();
    let circle = find_circle(imports_within("log", &sources));
    assert_eq!(circle.unwrap(), ["clean", "read", "segment"]);
}

#[test]
fn only_the_api_knows_the_error_codes_of_faults() {
    let mut wrong = Vec::new();
    for source in sources() {
        let dir = source.name.split('/').next().unwrap_or_default();
        if WITHOUT_ERROR_CODES.contains(&dir) && source.code.contains("ErrorCode") {
            wrong.push(source.name);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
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
    for source in sources() {
        let is_pure = PURE_MODULES
            .iter()
            .any(|place| source.name == *place || source.name.starts_with(&format!("{place}/")));
        for word in IMPURE_WORDS
            .iter()
            .filter(|word| is_pure && has_word(&source.code, word))
        {
            wrong.push(format!("{} has {word}", source.name));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_unfinished_code_is_left() {
    let mut wrong = Vec::new();
    for source in sources().iter().filter(|source| source.name != "tidy.rs") {
        for word in UNFINISHED_CODE
            .iter()
            .filter(|word| source.text.contains(**word))
        {
            wrong.push(format!("{} has {word}", source.name));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
