//! Imports and circles in small made-up crates.

use std::collections::BTreeSet;

use super::circles::circles;
use super::imports::{Import, imports};
use super::modules::{Modules, read_modules};

fn modules_in(files: &[(&str, &str)]) -> Modules {
    let files = files.iter();
    let files = files.map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
    read_modules(&files.collect(), &["sim"])
}

fn imports_in(files: &[(&str, &str)]) -> Vec<Import> {
    imports(&modules_in(files))
}

/// The modules that `log/clean/swap.rs` imports if it has this code.
fn imported_by(code: &str) -> String {
    let imports = imports_in(&[
        ("main.rs", "mod base; mod log; mod os;"),
        ("base.rs", ""),
        ("os/mod.rs", "mod disk; mod net; pub use self::net::*;"),
        ("os/disk.rs", ""),
        ("os/net.rs", "use super::*; messages! { struct Socket {} }"),
        (
            "log/mod.rs",
            "mod clean; mod read; pub(crate) use read::Reader as Cursor; pub use std::fs::File;
             struct Log;",
        ),
        ("log/read.rs", "use crate::base::Id; struct Reader;"),
        ("log/clean/mod.rs", "mod swap; fn run() {}"),
        ("log/clean/swap.rs", code),
    ]);
    let imports = imports.iter();
    let imports = imports.filter(|import| import.file.ends_with("swap.rs"));
    let imports = imports.filter(|import| import.to != import.from);
    let modules: BTreeSet<_> = imports.map(|import| import.to.join("/")).collect();
    Vec::from_iter(modules).join(" ")
}

#[test]
fn every_form_of_a_path_is_an_import() {
    for (code, imported) in [
        (
            "use crate::{base, os::{disk::A, net::{B, C}},};",
            "base os/disk os/net",
        ),
        ("use {crate::base::A, std::os::B};", "base"),
        ("use super::super::read::Reader;", "log/read"),
        ("use self::super::run;", "log/clean"),
        (
            "use crate::os::{self as system}; type A = system::disk::B;",
            "os os/disk",
        ),
        ("fn a() { use crate::base::B as _; }", "base"),
        (
            "fn a() -> Vec<crate::base::B> { c(..super::run()) }",
            "base log/clean",
        ),
        ("macro_rules! a { () => { $crate::base::b() } }", "base"),
        ("mod inner { use super::super::run; }", "log/clean"),
        (
            "use super::super::*; fn a(b: Log, c: Cursor) {}",
            "log log/read",
        ),
    ] {
        assert_eq!(imported_by(code), imported, "{code}");
    }
}

#[test]
fn a_name_that_a_folder_passes_on_belongs_to_the_file_that_defines_it() {
    assert_eq!(imported_by("use crate::log::Cursor;"), "log/read");
    assert_eq!(imported_by("use crate::os::Socket;"), "os/net");
    assert_eq!(imported_by("use crate::log::File;"), "");
    assert_eq!(imported_by("use crate::log::Log;"), "log");
    assert_eq!(imported_by("use crate::log::read::Id;"), "log/read");
}

#[test]
fn comments_strings_visibilities_and_tests_import_nothing() {
    for code in [
        "/// [`crate::base::A`]\nconst A: &str = \"crate::base::A\";",
        "pub(super) fn a() {} pub(in crate::log) fn b() {}",
        "#[cfg(test)] use crate::base::A; #[cfg(test)] mod scenario;",
        "use log::info; use anyhow::anyhow; fn a() { anyhow!() }",
    ] {
        assert_eq!(imported_by(code), "", "{code}");
    }
}

/// The first line of the report of each circle.
fn circles_in(files: &[(&str, &str)]) -> Vec<String> {
    let imports = imports_in(files);
    let reports = circles(&imports).into_iter();
    let reports = reports.map(|circle| circle.to_string().lines().take(1).collect());
    reports.collect()
}

#[test]
fn circles_are_found() {
    let mut files = [
        ("main.rs", "mod log;"),
        ("log/mod.rs", "mod clean; mod roll; mod segment;"),
        ("log/clean/mod.rs", "mod swap;"),
        ("log/clean/swap.rs", "use super::super::roll;"),
        ("log/roll.rs", "use crate::log::segment::Segment;"),
        ("log/segment.rs", ""),
    ];
    assert!(circles_in(&files).is_empty());
    files[5].1 = "fn open() { crate::log::clean::run() }";
    let imports = imports_in(&files);
    let reports = Vec::from_iter(circles(&imports).iter().map(ToString::to_string));
    let report = "src/log: clean -> roll -> segment -> clean
    log/clean/swap.rs uses super::super::roll
    log/roll.rs uses crate::log::segment::Segment
    log/segment.rs uses crate::log::clean::run";
    assert_eq!(reports, [report]);
}

#[test]
fn a_folder_is_in_a_circle_only_if_its_own_code_uses_the_child() {
    for file in ["log/clean/mod.rs", "log/clean.rs"] {
        let circles_with = |code: &str| {
            circles_in(&[
                ("main.rs", "mod log;"),
                ("log/mod.rs", "mod clean;"),
                (file, &format!("mod swap; struct Job; {code}")),
                ("log/clean/swap.rs", "use super::Job; struct Swap;"),
            ])
        };
        for code in [
            "pub(crate) use swap::Swap;",
            "pub use self::swap::*;",
            "fn run(swap: u8) { swap.Swap }",
        ] {
            assert!(circles_with(code).is_empty(), "{code}");
        }
        for code in [
            "use swap::Swap;",
            "fn run() { swap::start() }",
            "pub(crate) use swap::Swap; fn run(a: Swap) {}",
            "pub use self::swap::*; fn run(a: Swap) {}",
        ] {
            let circle = "src/log/clean: mod.rs -> swap -> mod.rs";
            assert_eq!(circles_with(code), [circle], "{code}");
        }
    }
}

#[test]
fn a_re_export_hides_no_circle() {
    let circles = circles_in(&[
        ("main.rs", "mod log;"),
        ("log/mod.rs", "mod a; mod b; mod c; mod d; pub use a::A;"),
        ("log/a.rs", "use super::b::B; struct A;"),
        ("log/b.rs", "use super::A;"),
        ("log/c/mod.rs", "mod e; pub use super::d::D;"),
        ("log/c/e.rs", ""),
        ("log/d.rs", "use super::c::e::E; struct D;"),
    ]);
    assert_eq!(circles, ["src/log: a -> b -> a", "src/log: c -> d -> c"]);
}

#[test]
fn the_simulation_is_read_although_only_tests_compile_it() {
    let circles = circles_in(&[
        ("main.rs", "#[cfg(test)] mod sim;"),
        ("sim/mod.rs", "#[path = \"other.rs\"] mod a; mod b;"),
        ("sim/other.rs", "use super::b::B;"),
        ("sim/b.rs", "use super::a::A;"),
    ]);
    assert_eq!(circles, ["src/sim: a -> b -> a"]);
}

#[test]
fn paths_lead_to_the_own_crate_and_to_others() {
    let imports = imports_in(&[
        ("main.rs", ""),
        ("os/lib.rs", "mod disk;"),
        ("os/disk.rs", ""),
        ("log/lib.rs", "mod disk; mod read;"),
        ("log/disk.rs", ""),
        (
            "log/read.rs",
            "use crate::disk::A; use barnabas_os::disk::B;",
        ),
    ]);
    let imported = Vec::from_iter(imports.iter().map(|import| import.to.join("/")));
    assert_eq!(imported, ["log/disk", "os/disk"]);
}
