//! Finds the dependencies that a crate declares but does not use. They cost time in every build,
//! and they hide which crates really depend on each other.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{assert_none, read_from_root, read_rust_files};

/// Dependencies that no code names, since they only select a version or features for other crates.
const WITHOUT_CODE: &[&str] = &["idna_adapter"];

/// A row in one of the tables of dependencies in a `Cargo.toml`.
#[derive(Debug, PartialEq)]
struct Dependency<'a> {
    name: &'a str,
    is_only_for_tests: bool,
}

fn dependencies_in(manifest: &str) -> Vec<Dependency<'_>> {
    let mut dependencies = Vec::new();
    let mut table = "";
    for line in manifest.lines() {
        if line.starts_with('[') {
            table = line;
        } else if table.ends_with("dependencies]")
            && table != "[workspace.dependencies]"
            && line.starts_with(char::is_alphabetic)
        {
            dependencies.push(Dependency {
                name: line.split(['.', ' ', '=']).next().unwrap(),
                is_only_for_tests: table.ends_with("dev-dependencies]"),
            });
        }
    }
    dependencies
}

/// Whether a line outside of comments has a path that begins with the name of the crate.
fn names_crate(code: &str, name: &str) -> bool {
    // The library of the package `md-5` has a name of its own.
    let path = format!("{}::", name.replace("md-5", "md5").replace('-', "_"));
    let begins_path =
        |line: &str, at: usize| !line[..at].ends_with(|it: char| it.is_alphanumeric() || it == '_');
    let mut lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    lines.any(|line| {
        line.match_indices(&path)
            .any(|(at, _)| begins_path(line, at))
    })
}

/// Returns a message for each dependency that the files of a crate do not use. One that only its
/// tests use belongs to `[dev-dependencies]`.
fn unused(manifest: &Path, files: &BTreeMap<String, String>) -> Vec<String> {
    let all_code = String::from_iter(files.values().map(String::as_str));
    let product_files = files.iter().filter(|(file, _)| !file.ends_with("_test.rs"));
    let product_code = product_files.map(|(_, text)| text.split("mod tests {").next().unwrap());
    let product_code = String::from_iter(product_code);
    let is_used = |it: &Dependency<'_>| {
        let code = if it.is_only_for_tests {
            &all_code
        } else {
            &product_code
        };
        WITHOUT_CODE.contains(&it.name) || names_crate(code, it.name)
    };
    let text = fs::read_to_string(manifest).unwrap();
    let unused = dependencies_in(&text).into_iter().filter(|it| !is_used(it));
    let messages = unused.map(|it| format!("{} has the unused {it:?}", manifest.display()));
    messages.collect()
}

/// The directories of all crates below a directory.
pub(super) fn crates_below(dir: &Path) -> Vec<PathBuf> {
    if dir.join("Cargo.toml").exists() {
        return vec![dir.to_owned()];
    }
    let paths = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let dirs = paths.filter(|it| it.is_dir());
    dirs.flat_map(|it| crates_below(&it)).collect()
}

/// The file in a row such as `path = "tests/main.rs"`.
fn target_path(row: &str) -> Option<&str> {
    row.strip_prefix("path = \"")?.strip_suffix('"')
}

fn sources_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

#[test]
fn each_crate_uses_its_dependencies() {
    let crates = crates_below(sources_dir());
    assert!(crates.len() > 30, "{crates:?}");
    assert_none(crates.iter().flat_map(|dir| {
        let mut files = BTreeMap::new();
        read_rust_files(dir, "./", &mut files);
        unused(&dir.join("Cargo.toml"), &files)
    }));
}

#[test]
fn the_root_package_uses_its_dependencies() {
    let root = sources_dir().parent().unwrap();
    let mut files = BTreeMap::new();
    read_rust_files(&root.join("src/cli"), "cli/", &mut files);
    // A test target of the package names its main file with a path.
    for path in read_from_root("Cargo.toml").lines().filter_map(target_path) {
        let mut tests = BTreeMap::new();
        read_rust_files(root.join(path).parent().unwrap(), "./", &mut tests);
        // With this ending, the files count only for `[dev-dependencies]`.
        let tests = tests.into_iter();
        files.extend(tests.map(|(file, text)| (format!("{file}_test.rs"), text)));
    }
    for file in ["src/main.rs", "build.rs"] {
        files.insert(file.to_owned(), read_from_root(file));
    }
    assert_none(unused(&root.join("Cargo.toml"), &files));
}

#[test]
fn only_a_path_in_code_counts_as_a_use() {
    assert!(names_crate("use hyper_util::rt;", "hyper-util"));
    assert!(!names_crate("use tokio_rustls::client;", "rustls"));
    assert!(!names_crate("// See rustls::client.", "rustls"));
}
