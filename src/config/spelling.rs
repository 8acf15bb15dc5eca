//! Finds the option that an unknown name was probably meant to be.

use super::broker::{self, is_known_outside_table, strip_listener_prefix};
use super::broker_keys::{BROKER_KEYS, BrokerConfig};
use super::listeners::SecurityProtocol;

/// An unknown option that resembles a known one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the unknown option {} resembles {meant}", .written.escape_debug())]
pub struct Misspelling {
    pub(crate) written: String,
    pub(crate) meant: &'static str,
}

impl BrokerConfig {
    /// Finds a misspelling of one of these options that matters: the option is not set under its
    /// right name either, and it does not have the wanted value anyway.
    pub fn find_misspelling(&self, options: &[&str]) -> Option<Misspelling> {
        self.given.iter().find_map(|(written, value)| {
            if broker::find_option(written).is_some() || is_known_outside_table(written) {
                return None;
            }
            let meant = resembled_option(written).filter(|meant| options.contains(meant))?;
            let base = strip_listener_prefix(written).unwrap_or(written);
            let prefix = written.strip_suffix(base).unwrap_or_default();
            let is_set = match meant {
                "log.dir" | "log.dirs" => !self.implied.contains(&"log.dirs"),
                _ => {
                    self.given.contains_key(&format!("{prefix}{meant}"))
                        && !self.implied.contains(&meant)
                }
            };
            let is_effective = self.value_text(meant).as_deref() == Some(value.trim());
            (!is_set && !is_effective).then(|| Misspelling {
                written: written.clone(),
                meant,
            })
        })
    }

    /// Finds an unknown option that was meant to keep records longer than the node would. It may also
    /// be the option of a topic, which lacks the prefix `log.`.
    pub fn find_misspelled_retention(&self) -> Option<Misspelling> {
        let units = [
            ("log.retention.ms", 1),
            ("log.retention.minutes", 60_000),
            ("log.retention.hours", 3_600_000),
        ];
        let ms = |count: i64, unit: i64| {
            if count < 0 {
                i64::MAX
            } else {
                count.saturating_mul(unit)
            }
        };
        let effective_ms = units
            .iter()
            .find_map(|(name, unit)| Some(ms(self.integer_value(name)?, *unit)));
        self.given.iter().find_map(|(written, value)| {
            if broker::find_option(written).is_some() || is_known_outside_table(written) {
                return None;
            }
            let meant = resembled_option(written).or_else(|| default_of_topic_option(written));
            let meant = meant.filter(|it| !self.given.contains_key(*it))?;
            let wanted_ms = match units.iter().find(|(name, _)| *name == meant) {
                Some((_, unit)) => ms(value.trim().parse().ok()?, *unit),
                None if meant == "log.cleanup.policy" && value.trim() == "compact" => i64::MAX,
                None => return None,
            };
            (Some(wanted_ms) > effective_ms).then(|| Misspelling {
                written: written.clone(),
                meant,
            })
        })
    }

    /// The options that ask for client certificates under a prefix that no listener with TLS has.
    pub fn stray_client_auth_options(&self) -> Vec<&str> {
        let endpoints = &self.endpoints;
        let listeners = endpoints.listeners.iter().map(|it| &it.listener);
        let prefixes: Vec<String> = listeners
            .chain(&endpoints.controller_names)
            .filter(|name| {
                endpoints
                    .protocol(&name.to_uppercase())
                    .is_none_or(SecurityProtocol::uses_tls)
            })
            .map(|name| format!("listener.name.{}", name.to_lowercase()))
            .collect();
        let stray = self.given.iter().filter(|(name, value)| {
            let prefix = name.strip_suffix(".ssl.client.auth");
            let asks = !["", "none"].contains(&value.trim().to_lowercase().as_str());
            asks && prefix.is_some_and(|prefix| !prefixes.iter().any(|it| it == prefix))
        });
        stray.map(|(name, _)| name.as_str()).collect()
    }
}

/// The option whose name differs from `name` only in case, separators and at most two letters.
pub(super) fn resembled_option(name: &str) -> Option<&'static str> {
    let plain = normalize(name);
    let without_vendor = plain.strip_prefix("kafka.").unwrap_or(&plain);
    let base = strip_listener_prefix(without_vendor).unwrap_or(without_vendor);
    let known = BROKER_KEYS.iter().map(|key| key.name).chain(["cluster.id"]);
    let candidates = known.filter_map(|known| {
        // Two letters would turn a short name into many unrelated ones.
        let limit = if known.len() < 12 { 1 } else { 2 };
        let is_near = known.len().abs_diff(base.len()) <= limit;
        let distance = is_near.then(|| edit_distance(known.as_bytes(), base.as_bytes()))?;
        (distance <= limit).then_some((distance, known))
    });
    candidates.min().map(|(_, known)| known)
}

/// The option of the broker that has the name of a topic's option after the prefix `log.`.
pub(super) fn default_of_topic_option(name: &str) -> Option<&'static str> {
    let mut known = BROKER_KEYS.iter().map(|key| key.name);
    known.find(|it| it.strip_prefix("log.") == Some(name))
}

/// The name in lower case, with dots as separators and without other characters.
fn normalize(name: &str) -> String {
    let part = |c: char| match c {
        '_' | '-' | '/' | ' ' => Some('.'),
        c if c == '.' || c.is_ascii_alphanumeric() => Some(c.to_ascii_lowercase()),
        _ => None,
    };
    name.chars().filter_map(part).collect()
}

/// The number of insertions, deletions, replacements and swaps of neighbours between two names.
fn edit_distance(from: &[u8], to: &[u8]) -> usize {
    let mut rows: Vec<Vec<usize>> = vec![(0..=to.len()).collect()];
    for (i, a) in from.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, b) in to.iter().enumerate() {
            let replaced = rows[i][j] + usize::from(a != b);
            let mut best = replaced.min(rows[i][j + 1] + 1).min(row[j] + 1);
            if i > 0 && j > 0 && *a == to[j - 1] && *b == from[i - 1] {
                best = best.min(rows[i - 1][j - 1] + 1);
            }
            row.push(best);
        }
        rows.push(row);
    }
    rows[from.len()][to.len()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::parse_pairs;

    #[test]
    fn names_with_typing_mistakes_resemble_their_option() {
        for (written, meant) in [
            ("controller.quorum.voter", Some("controller.quorum.voters")),
            ("controler.qourum.voters", Some("controller.quorum.voters")),
            ("log.dris", Some("log.dirs")),
            ("LOG_DIRS", Some("log.dirs")),
            ("listener", Some("listeners")),
            ("listener.name.in.ssl.client.aut", Some("ssl.client.auth")),
            ("clusterid", Some("cluster.id")),
            ("jmx.port", None),
            ("", None),
        ] {
            assert_eq!(resembled_option(written), meant, "{written}");
        }
    }

    #[test]
    fn a_misspelling_matters_only_if_it_changes_the_option() {
        let matters = |text: &str| {
            let (config, _) = BrokerConfig::from_properties(&parse_pairs(text)).unwrap();
            let options = ["log.dirs", "ssl.client.auth"];
            config.find_misspelling(&options).is_some()
        };
        assert!(matters("log.dris=/a"));
        assert!(!matters("log.dris=/a\nlog.dir=/b"));
        assert!(!matters("ssl.client.aut=none"));
        let of_listener = "listener.name.in.ssl.client.aut=required";
        assert!(matters(&format!("{of_listener}\nssl.client.auth=none")));
    }
}
