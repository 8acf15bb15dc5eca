//! The defaults for the bootstrap servers and the client properties file, which apply if the
//! command line omits them.

use crate::files::read_properties;

pub const SERVER_VARIABLE: &str = "BARNABAS_BOOTSTRAP_SERVER";
pub const CONFIG_VARIABLE: &str = "BARNABAS_COMMAND_CONFIG";
const LOCAL_SERVER: &str = "localhost:9092";

/// The name by which a tool was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invocation {
    /// As in `barnabas topics`, with the defaults of this module.
    Command,
    /// As in `barnabas kafka-topics.sh`, which behaves as Kafka's script.
    Script,
}

/// The file with the options of the client, if the command line has none.
pub fn command_config() -> Option<String> {
    variable(CONFIG_VARIABLE)
}

/// The bootstrap servers for a command line that names none. `file` is the client properties file
/// from the command line.
///
/// That file takes precedence over the environment variable, because its credentials belong to the
/// cluster that it names.
pub fn bootstrap_server(file: Option<&str>) -> String {
    named_server(file).unwrap_or_else(|| LOCAL_SERVER.to_owned())
}

/// Like `bootstrap_server`, but without the fallback to `localhost:9092`.
pub fn named_server(file: Option<&str>) -> Option<String> {
    // The tool reports an unreadable file when it connects.
    let of_file = |file: &str| {
        let properties = read_properties(file).ok()?;
        let servers = properties.get("bootstrap.servers")?.trim();
        (!servers.is_empty()).then(|| servers.to_owned())
    };
    let named = file.and_then(of_file).or_else(|| variable(SERVER_VARIABLE));
    named.or_else(|| of_file(&command_config().filter(|_| file.is_none())?))
}

/// Reads an environment variable. An empty one counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|it| !it.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}
