//! The option that names the log directories which get no new replicas (KIP-1066).
//!
//! Its entries are checked in the file of a starting node, and when a broker receives a change. A
//! stored entry for a directory that has left `log.dirs` since then has no effect.

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;

pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
/// The entry that stands for all log directories.
const ALL: &str = "*";

impl BrokerConfig {
    /// Whether this entry of `log.dirs` is cordoned.
    pub fn is_cordoned(&self, dir: &str) -> bool {
        let mut entries = self.cordoned_log_dirs.iter();
        entries.any(|entry| entry == dir || entry == ALL)
    }

    /// Checks that each entry names a log directory (KafkaConfig.validateCordonedLogDirs).
    pub fn check_cordoned_dirs(&self) -> Result<(), ConfigError> {
        let entries = &self.cordoned_log_dirs;
        let dirs = self.data_dirs();
        let missing = entries.iter().filter(|entry| !dirs.contains(entry));
        let missing: Vec<&str> = missing.map(String::as_str).collect();
        let message = match (missing.contains(&ALL), entries.len()) {
            _ if missing.is_empty() => return Ok(()),
            (true, 1) => return Ok(()),
            (true, _) => {
                format!("When {CORDONED_LOG_DIRS} is set to *, it must not contain other values")
            }
            (false, _) => format!(
                "All entries in {CORDONED_LOG_DIRS} must be present in log.dirs or log.dir. Missing \
                 entries : {}",
                missing.join(",")
            ),
        };
        Err(ConfigError::requirement_failed(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(cordoned: &str) -> BrokerConfig {
        let options = [("log.dirs", "/a,/b"), (CORDONED_LOG_DIRS, cordoned)];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        BrokerConfig::from_properties(&options).unwrap().0
    }

    #[test]
    fn entries_are_log_directories_or_a_single_star() {
        for (value, cordoned) in [("", [false; 2]), ("/b", [false, true]), ("*", [true; 2])] {
            let config = config(value);
            assert!(config.check_cordoned_dirs().is_ok());
            assert_eq!(["/a", "/b"].map(|it| config.is_cordoned(it)), cordoned);
        }
        for (value, end) in [("*,/a", "other values"), ("/c,/a,/b/", "entries : /c,/b/")] {
            let message = config(value).check_cordoned_dirs().unwrap_err().message;
            assert!(message.ends_with(end), "{message}");
        }
    }
}
