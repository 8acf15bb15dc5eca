//! Cargo, rustfmt and clippy all ignore a file that no `mod` line names, and its tests never run.
//! This file checks that, and other rules for the tests that the compiler does not enforce.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{files_below, paths_in};

const TIER_MODULES: [&str; 3] = ["second", "release", "release_alone"];

#[test]
fn every_file_of_tests_is_a_module_of_its_folder() {
    let package = tests_dir();
    let mut files = files_below(&package.join("tests/protocol"));
    files.extend(files_below(&package.join("../src")));
    files.retain(|file| file.extension().is_some_and(|it| it == "rs"));
    let roots = ["main.rs", "lib.rs", "build.rs"];
    files.retain(|file| !roots.iter().any(|root| file.ends_with(root)));
    assert!(files.iter().any(|file| file.ends_with("operations/mod.rs")));
    files.retain(|file| !is_declared(file) && !is_named_by_path(file));
    assert_eq!(files, [] as [PathBuf; 0]);
}

#[test]
fn the_tests_of_later_tiers_are_compiled_only_with_their_feature() {
    let mut list = Command::new(std::env::current_exe().unwrap());
    let list = String::from_utf8(list.arg("--list").output().unwrap().stdout).unwrap();
    let is_later = |name: &&str| name.split("::").any(|part| TIER_MODULES.contains(&part));
    let later = list.lines().find(is_later);
    assert_eq!(later.is_some(), cfg!(feature = "later-tiers"), "{later:?}");
}

/// A test waits for an event, or uses `wait::poll` or `wait::pause`. Clippy enforces this in the
/// harness, but reads the list of the root package for the tests.
#[test]
fn no_test_sleeps() {
    let mut files = files_below(&tests_dir().join("tests/protocol"));
    files.retain(|file| !file.ends_with(file!()));
    files.retain(|file| {
        let text = fs::read_to_string(file).unwrap();
        text.contains("thread::sleep") || text.contains("park_timeout")
    });
    assert_eq!(files, [] as [PathBuf; 0]);
}

fn is_declared(file: &Path) -> bool {
    let module = if file.ends_with("mod.rs") {
        file.parent().unwrap().to_owned()
    } else {
        file.with_extension("")
    };
    let declaration = format!("mod {};", module.file_name().unwrap().display());
    let mut folder = module.parent().unwrap();
    // The module of a tier has no file of its own, but is a block in that of its parent.
    if TIER_MODULES.iter().any(|tier| folder.ends_with(tier)) {
        folder = folder.parent().unwrap();
    }
    let parents = [
        folder.join("mod.rs"),
        folder.join("main.rs"),
        folder.join("lib.rs"),
        folder.with_extension("rs"),
    ];
    let texts = parents.iter().flat_map(fs::read_to_string);
    texts.collect::<String>().contains(&declaration)
}

fn is_named_by_path(file: &Path) -> bool {
    let attribute = format!("#[path = {:?}]", file.file_name().unwrap());
    let siblings = paths_in(file.parent().unwrap());
    let mut texts = siblings.iter().flat_map(fs::read_to_string);
    texts.any(|text| text.contains(&attribute))
}
