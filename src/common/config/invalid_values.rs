//! The invalid values with which a node starts all the same.
//!
//! An invalid value normally stops a starting node, as in Kafka. But release 0.5.0 ignored the
//! options that were introduced later, whatever their values, and a file that starts one release
//! must also start the next. An invalid value of such an option is therefore dropped, unless its
//! default would delete records that the operator wants to keep.

use super::broker::find_option;
use super::error::ConfigError;
use super::listeners::HttpAddress;
use super::origin::{Setting, explain_error, last_setting};
use super::remote_store::URL_OPTION;

const ANONYMOUS_ADDRESS: &str = "schema.registry.anonymous.address";

/// The options that release 0.5.0 ignored and whose values can be invalid. Every new option of that
/// kind must be added here.
const LATER_OPTIONS: &[&str] = &[
    "backup.enable",
    "backup.interval.ms",
    "backup.retention.ms",
    "remote.log.storage.azure.metadata.service.enable",
    "remote.log.storage.move.delay.ms",
    "remote.log.storage.read.only",
    "remote.log.storage.s3.checksum.enable",
    "remote.log.storage.s3.virtual.hosted.enable",
    "schema.compatibility.level",
    ANONYMOUS_ADDRESS,
    "unclean.recovery.timeout.ms",
];

/// Takes out the invalid values that need not end a start. Returns what is wrong with each.
pub fn remove_ignorable(settings: &mut Vec<Setting>) -> Vec<String> {
    let mut mistakes = Vec::new();
    // Backwards, because an earlier value of an option counts only once the later one is gone.
    for index in (0..settings.len()).rev() {
        let setting = &settings[index];
        let is_replaced = settings[index + 1..]
            .iter()
            .any(|it| it.name == setting.name);
        if !is_replaced
            && let Some(error) = find_error(setting)
            && !guards_records(setting, settings)
        {
            mistakes.push(explain_error(&error, settings));
            settings.remove(index);
        }
    }
    mistakes.reverse();
    mistakes
}

fn find_error(Setting { name, value, .. }: &Setting) -> Option<ConfigError> {
    let key = find_option(name).filter(|key| LATER_OPTIONS.contains(&key.name))?;
    if name == ANONYMOUS_ADDRESS && !value.trim().is_empty() {
        let why = value.trim().parse::<HttpAddress>().err()?;
        return Some(ConfigError::invalid_value(name, value, why));
    }
    key.parse_as(name, value).err()
}

/// Whether the node would delete from its store what this invalid value was meant to keep.
fn guards_records(setting: &Setting, settings: &[Setting]) -> bool {
    let value_of = |name| {
        let found = last_setting(settings, name);
        found.map_or_else(String::new, |it| it.value.trim().to_lowercase())
    };
    let has_store =
        !value_of(URL_OPTION).is_empty() && value_of("remote.log.storage.system.enable") != "false";
    match setting.name.as_str() {
        name @ "remote.log.storage.read.only" => {
            has_store && !["", "0", "no", "off"].contains(&value_of(name).as_str())
        }
        "backup.retention.ms" => has_store && value_of("backup.enable") == "true",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::origin::Origin;

    /// The options that remain of these, which are separated by spaces.
    fn remaining(lines: &str) -> String {
        let setting = |line: &str| {
            let (name, value) = line.split_once('=').unwrap();
            Setting {
                name: name.to_owned(),
                value: value.to_owned(),
                java_value: None,
                origin: Origin::CommandLine,
            }
        };
        let mut settings = Vec::from_iter(lines.split(' ').map(setting));
        remove_ignorable(&mut settings);
        let lines = settings
            .iter()
            .map(|it| format!("{}={}", it.name, it.value));
        Vec::from_iter(lines).join(" ")
    }

    #[test]
    fn only_the_invalid_values_of_later_options_are_removed() {
        for name in LATER_OPTIONS {
            assert_eq!(remaining(&format!("{name}=?")), "", "{name}");
        }
        for (lines, expected) in [
            ("num.partitions=many", "num.partitions=many"),
            ("listener.name.a.backup.enable=yes", ""),
            ("backup.enable=1 backup.enable=yes", ""),
            ("backup.enable=true backup.enable=yes", "backup.enable=true"),
        ] {
            assert_eq!(remaining(lines), expected, "{lines}");
        }
    }
}
