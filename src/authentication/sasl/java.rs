//! Reads the JAAS file that the system properties name.

use std::path::Path;

use barnabas_config::raw_options::RawOptions;
use barnabas_config::sasl::JavaEnvironment;
use barnabas_config::system_properties::JAAS_FILE;
use barnabas_config::{ConfigError, encoding, jaas};
use barnabas_os::disk::Disk;

/// Waits for the disk if the properties name a file.
pub fn read_environment(system_properties: RawOptions) -> Result<JavaEnvironment, ConfigError> {
    let jaas_file = match system_properties.get(JAAS_FILE) {
        Some(location) => read_sections(location)?,
        None => jaas::Sections::new(),
    };
    Ok(JavaEnvironment {
        system_properties,
        jaas_file,
    })
}

fn read_sections(location: &str) -> Result<jaas::Sections, ConfigError> {
    // Java also takes a URL, and a second equals sign, which turns off its other JAAS files.
    let path = location.strip_prefix('=').unwrap_or(location);
    let path = path.strip_prefix("file:").unwrap_or(path);
    let failed = |why: &dyn std::fmt::Display| {
        ConfigError::invalid_config(format!("the JAAS file {path} cannot be used: {why}"))
    };
    let bytes = Disk.read(Path::new(path)).map_err(|why| failed(&why))?;
    jaas::parse_file(&encoding::decode(&bytes).text).map_err(|why| failed(&why))
}
