//! Lists the files of the page, so that `port/files.rs` can embed them.

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=page");
    let mut rows = Vec::new();
    list(Path::new("page"), &mut rows)?;
    rows.sort();
    let out = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    fs::write(
        Path::new(&out).join("page.rs"),
        format!("&[{}]", rows.concat()),
    )
}

/// Adds to `rows` the Rust source of a `(path, bytes)` entry for each file below `directory`.
fn list(directory: &Path, rows: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            list(&path, rows)?;
        } else {
            let name = format!("/{}", path.display());
            let source = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), {name:?})");
            rows.push(format!("({name:?}, include_bytes!({source})),\n"));
        }
    }
    Ok(())
}
