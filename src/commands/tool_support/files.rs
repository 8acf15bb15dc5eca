//! Reads the files that a command line names.

use std::collections::HashMap;
use std::path::Path;

use crate::exception::Exception;
use barnabas_config::{encoding, properties};
use barnabas_os::disk::Disk;

/// Reads a file in any of the encodings in which editors save it.
pub fn read_text(file: &str) -> Result<String, Exception> {
    if !Disk.exists(Path::new(file)) {
        return Err(Exception::no_such_file(file));
    }
    let bytes = Disk.read(Path::new(file));
    Ok(encoding::decode(&bytes.map_err(|why| unreadable(file, &why))?).text)
}

fn unreadable(file: &str, why: &dyn std::fmt::Display) -> Exception {
    Exception::new("java.io.IOException", format!("{file}: {why}"))
}

/// Reads a properties file. If a name occurs several times, its last value applies.
pub(crate) fn read_properties(file: &str) -> Result<HashMap<String, String>, Exception> {
    let lines = properties::parse(&read_text(file)?).map_err(|why| unreadable(file, &why))?;
    Ok(lines.into_iter().map(|one| (one.name, one.value)).collect())
}
