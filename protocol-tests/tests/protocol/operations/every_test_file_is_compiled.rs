//! Cargo, rustfmt and clippy all ignore a file that no `mod` line names, and its tests never run.

use std::fs;
use std::path::{Path, PathBuf};

use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{files_below, paths_in};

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

fn is_declared(file: &Path) -> bool {
    let module = if file.ends_with("mod.rs") {
        file.parent().unwrap().to_owned()
    } else {
        file.with_extension("")
    };
    let declaration = format!("mod {};", module.file_name().unwrap().display());
    let folder = module.parent().unwrap();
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
