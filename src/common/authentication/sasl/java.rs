//! Reads Java system properties from the environment variables of Kafka's scripts, and the JAAS
//! file that they name.

use std::path::Path;

use barnabas_base::logging::warn;
use barnabas_config::raw_options::RawOptions;
use barnabas_config::sasl::JavaEnvironment;
use barnabas_config::system_properties::{self, JAAS_FILE, TRUST_STORE};
use barnabas_config::{ConfigError, encoding, jaas};
use barnabas_os::disk::Disk;

const LOGGER: &str = "barnabas::security::sasl::java";

/// Kafka's scripts pass `KAFKA_JMX_OPTS` to Java before `KAFKA_OPTS`. A trust store or an unusable JAAS
/// file in the former is taken to belong to JMX, and is ignored.
pub fn read_system_properties() -> RawOptions {
    let read = |name| system_properties::parse(&std::env::var(name).unwrap_or_default()).0;
    let mut properties = read(system_properties::JMX_VARIABLE);
    properties.retain(|name, value| match name.as_str() {
        JAAS_FILE => {
            let path = path_of(value);
            let log = |why: &ConfigError| warn!("KAFKA_JMX_OPTS sets no logins: {}", why.message);
            Disk.exists(Path::new(path)) && read_sections(path).inspect_err(log).is_ok()
        }
        name => TRUST_STORE.iter().all(|it| it.0 != name),
    });
    properties.extend(read(system_properties::VARIABLE));
    RawOptions(properties)
}

/// Combines the system properties with the JAAS file that they name, if any. Blocks on disk I/O.
pub fn read_environment(system_properties: RawOptions) -> JavaEnvironment {
    JavaEnvironment {
        jaas_file: system_properties
            .get(JAAS_FILE)
            .map(|it| read_sections(path_of(it))),
        system_properties,
    }
}

/// The file path in the value of the JAAS property. Java also accepts a `file:` URL, and a leading
/// equals sign, which turns off its other JAAS files.
fn path_of(location: &str) -> &str {
    let path = location.strip_prefix('=').unwrap_or(location);
    path.strip_prefix("file:").unwrap_or(path)
}

fn read_sections(path: &str) -> Result<jaas::Sections, ConfigError> {
    let failed = |why: &dyn std::fmt::Display| {
        ConfigError::invalid_config(format!("the JAAS file {path} cannot be used: {why}"))
    };
    let bytes = Disk.read(Path::new(path)).map_err(|why| failed(&why))?;
    jaas::parse_file(&encoding::decode(&bytes).text).map_err(|why| failed(&why))
}
