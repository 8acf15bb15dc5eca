//! Finds the option that an unknown name was probably meant to be.
//!
//! Unknown options are ignored, as in Kafka. This file also finds the cases in which that is
//! dangerous: the correctly spelled option would have admitted fewer clients or kept more data.

use super::broker::{self, is_known_outside_table, strip_listener_prefix};
use super::broker_keys::{BROKER_KEYS, BrokerConfig};
use super::listeners::{Endpoint, SecurityProtocol, parse_endpoints};
use super::topic::TOPIC_KEYS;
use super::value::parse_list;
use super::{foreign, key};

/// The options for the retention time in the order of their precedence, each with its unit in ms.
const RETENTION_TIMES: [(&str, i64); 3] = [
    ("log.retention.ms", 1),
    ("log.retention.minutes", 60_000),
    ("log.retention.hours", 3_600_000),
];

/// An unknown option that resembles a known one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the unknown option {} resembles {meant}", .written.escape_debug())]
pub struct Misspelling {
    pub written: String,
    pub(crate) meant: &'static str,
}

/// A retention that the operator has requested by writing a topic option, such as `retention.ms`,
/// into the file of a broker, where that name is unknown.
pub struct AskedRetention {
    pub cause: Misspelling,
    /// The options of the broker, with their values.
    pub options: Vec<(&'static str, String)>,
}

/// What a value would change, if its option were spelled right.
enum Effect {
    /// The node would admit no fewer clients, and keep no more data.
    Harmless,
    /// The node would admit fewer clients, or keep more data.
    Protects,
    /// The effect is not known for this option or value.
    Unknown,
}

impl BrokerConfig {
    /// Finds a misspelling of one of these options that would have applied under the right name, and
    /// would have made the node safer.
    pub fn find_misspelling(&self, options: &[&str]) -> Option<Misspelling> {
        self.find_ignored(options, resembled_option)
    }

    /// Finds the option of a topic, such as `retention.ms`, without which this node would delete
    /// records that the operator wants to keep. Returns the options of a broker that keep them.
    pub fn retention_asked_by_topic_option(&self) -> Option<AskedRetention> {
        let unlimited = |name| (name, "-1".to_owned());
        // Compaction itself is not applied, because it would reject records without a key.
        if let Some(cause) = self.find_ignored(&["log.cleanup.policy"], default_of_topic_option) {
            let options = vec![
                unlimited("log.retention.ms"),
                unlimited("log.retention.bytes"),
            ];
            return Some(AskedRetention { cause, options });
        }
        RETENTION_TIMES.iter().find_map(|&(name, unit)| {
            let cause = self.find_ignored(&[name], default_of_topic_option)?;
            let count: i64 = self.given.get(&cause.written)?.trim().parse().ok()?;
            let ms = count.saturating_mul(unit).max(-1);
            let options = vec![("log.retention.ms", ms.to_string())];
            Some(AskedRetention { cause, options })
        })
    }

    /// Finds an unknown name that `find_meant` maps to one of `options`, and whose value would have
    /// mattered under the right name.
    fn find_ignored(
        &self,
        options: &[&str],
        find_meant: fn(&str) -> Option<&'static str>,
    ) -> Option<Misspelling> {
        self.given.iter().find_map(|(written, value)| {
            if broker::find_option(written).is_some() || is_known_outside_table(written) {
                return None;
            }
            let meant = find_meant(written).filter(|meant| options.contains(meant))?;
            let base = strip_listener_prefix(written).unwrap_or(written);
            let right = format!("{}{meant}", written.strip_suffix(base).unwrap_or_default());
            let is_set = match meant {
                "log.dir" | "log.dirs" => !self.implied.contains(&"log.dirs"),
                _ => self.given.contains_key(&right) && !self.implied.contains(&meant),
            };
            let place = |name: &str| self.order.iter().rposition(|it| it == name);
            let matters = match self.effect_of(meant, value.trim()) {
                Effect::Harmless => false,
                // A protecting value also matters if it would have overridden the correctly spelled
                // option. Later settings win, in the order defaults, file, variables, flags.
                Effect::Protects => !is_set || place(written) > place(&right),
                Effect::Unknown => !is_set,
            };
            matters.then(|| Misspelling {
                written: written.clone(),
                meant,
            })
        })
    }

    /// Determines whether setting `option` to `value` would make this node safer than it is.
    fn effect_of(&self, option: &str, value: &str) -> Effect {
        let counts = [".replication.factor", ".min.isr", ".insync.replicas"];
        let number = value.parse::<i64>().ok();
        let is = |wanted: &str| value.eq_ignore_ascii_case(wanted);
        let has_open_tls_listener = self.tls_listeners_without_client_auth().next().is_some();
        let protects = match option {
            _ if self.value_text(option).is_some_and(|it| is(&it)) => false,
            "listener.security.protocol.map" if self.has_protection_of(value) => false,
            "listeners" if self.listens_only_at(&parse_endpoints(value).unwrap_or_default()) => {
                false
            }
            "ssl.client.auth" if is("required") && has_open_tls_listener => true,
            "console.read.only" => self.console.is_some() && is("true"),
            "remote.log.storage.read.only" => self.remote_store().is_some() && is("true"),
            _ if number.is_some() && counts.iter().any(|it| option.ends_with(it)) => {
                number > self.integer_value(option)
            }
            "log.cleanup.policy" => self.would_keep_records_longer(option, value),
            _ if RETENTION_TIMES.iter().any(|it| it.0 == option) => {
                self.would_keep_records_longer(option, value)
            }
            _ => return Effect::Unknown,
        };
        if protects {
            Effect::Protects
        } else {
            Effect::Harmless
        }
    }

    /// Whether each listener of this node already has the security protocol that `map`, a value of
    /// `listener.security.protocol.map`, asks for. An entry for PLAINTEXT is always satisfied.
    fn has_protection_of(&self, map: &str) -> bool {
        let is_met = |entry: &str| {
            let (name, wanted) = entry.split_once(':')?;
            let name = name.trim();
            let wanted = SecurityProtocol::from_name(wanted.trim())?;
            Some(
                wanted == SecurityProtocol::Plaintext
                    || !self.has_listener(name)
                    || self.endpoints.protocol(name) == Some(wanted),
            )
        };
        let entries = parse_list(map);
        entries
            .iter()
            .all(|it| it.is_empty() || is_met(it) == Some(true))
    }

    /// Whether `wanted` would open each port of this node too, with the same protocol.
    fn listens_only_at(&self, wanted: &[Endpoint]) -> bool {
        let endpoints = &self.endpoints;
        let mut all = endpoints.listeners.iter().chain(&endpoints.controllers);
        all.all(|own| {
            wanted.iter().any(|it| {
                it.port == own.port
                    && (it.is_wildcard() || it.host == own.host)
                    && endpoints.protocol(&it.listener) == endpoints.protocol(&own.listener)
            })
        })
    }

    /// Whether this node has a listener of this name, or reaches its controllers through one.
    pub fn has_listener(&self, name: &str) -> bool {
        let own = self.endpoints.listeners.iter().map(|it| &it.listener);
        let mut all = own.chain(&self.endpoints.controller_names);
        all.any(|it| it.eq_ignore_ascii_case(name))
    }

    /// Whether this value of a retention time or of `log.cleanup.policy` would keep records longer
    /// than the current options do.
    fn would_keep_records_longer(&self, option: &str, value: &str) -> bool {
        let wanted_ms = RETENTION_TIMES.iter().find_map(|&(name, unit)| {
            let wanted = value.parse::<i64>().ok().filter(|_| name == option);
            Some(
                wanted
                    .or_else(|| self.integer_value(name))?
                    .saturating_mul(unit),
            )
        });
        let is_longer = wanted_ms.is_some_and(|it| it < 0 || it > self.retention_ms());
        self.retention_ms() >= 0
            && (is_longer || (option, value) == ("log.cleanup.policy", "compact"))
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
    let outside_table = [
        "cluster.id",
        "super.users",
        "allow.everyone.if.no.acl.found",
    ];
    let known = BROKER_KEYS.iter().map(|key| key.name).chain(outside_table);
    let candidates = known.filter_map(|known| {
        // Two letters would turn a short name into many unrelated ones.
        let limit = if known.len() < 12 { 1 } else { 2 };
        let is_near = known.len().abs_diff(base.len()) <= limit;
        let distance = is_near.then(|| edit_distance(known.as_bytes(), base.as_bytes()))?;
        (distance <= limit).then_some((distance, known))
    });
    candidates.min().map(|(_, known)| known)
}

/// The option of a broker that an unknown name was probably meant to be. An option that belongs to
/// another set-up, such as ZooKeeper, is no misspelling.
pub fn meant_option(name: &str) -> Option<&'static str> {
    similar_option(name).filter(|_| foreign::consequence_of_ignoring(name).is_none())
}

/// The option of a broker for a misspelled name, for the option of a topic, or for a name that is both.
pub(super) fn similar_option(name: &str) -> Option<&'static str> {
    default_of_topic_option(name)
        .or_else(|| resembled_option(name))
        .or_else(|| resembled_option(&format!("log.{name}")))
}

/// The option of a broker from which the option of a topic inherits, such as `log.roll.ms` for
/// `segment.ms` or `log.segment.ms`. Otherwise the one that has this name after the prefix `log.`.
fn default_of_topic_option(name: &str) -> Option<&'static str> {
    let of_topic = key::find(TOPIC_KEYS, name.strip_prefix("log.").unwrap_or(name));
    if let Some(synonym) = of_topic.and_then(|key| key.synonyms.first()) {
        return Some(synonym.name);
    }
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

    fn config(lines: &str) -> BrokerConfig {
        let pairs = parse_pairs(&lines.replace(' ', "\n"));
        BrokerConfig::from_properties(&pairs).unwrap().0
    }

    #[test]
    fn a_misspelling_matters_only_if_its_value_would_protect_more() {
        for (name, harmless, protecting) in [
            (
                "listeners.security.protocol.map",
                "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT, UNUSED:SSL,SSL:SSL",
                "A:PLAINTEXT,plaintext:SSL PLAINTEXT:SASL_PLAINTEXT PLAINTEXT:TLS SSL",
            ),
            (
                "listener",
                "PLAINTEXT://0.0.0.0:9092 PLAINTEXT://:9092,SSL://:9093",
                "PLAINTEXT://localhost:9092 PLAINTEXT://:9093 SSL://:9092 A://:9092 9092",
            ),
            ("offset.topic.replication.factor", "1 3", "4 all"),
            ("log.retention.hour", "1 168 1y", "169 -1"),
        ] {
            let options = [resembled_option(name).unwrap()];
            for (values, matters) in [(harmless, false), (protecting, true)] {
                for value in values.split(' ') {
                    let found = config(&format!("{name}={value}")).find_misspelling(&options);
                    assert_eq!(found.is_some(), matters, "{name}={value}");
                }
            }
        }
    }

    #[test]
    fn the_options_of_topics_suggest_those_of_the_broker() {
        for (written, meant) in [
            ("flush.messages", Some("log.flush.interval.messages")),
            ("log.flush.messages", Some("log.flush.interval.messages")),
            ("flush.interval.ms", Some("log.flush.interval.ms")),
            ("max.message.bytes", Some("message.max.bytes")),
            ("segment.ms", Some("log.roll.ms")),
            ("cleanup.polcy", Some("log.cleanup.policy")),
            ("retension.ms", Some("log.retention.ms")),
            ("remote.storage.enable", None),
        ] {
            assert_eq!(meant_option(written), meant, "{written}");
        }
    }

    #[test]
    fn the_option_of_a_topic_only_extends_the_retention() {
        for (lines, expected_ms) in [
            ("retention.ms=-1 log.retention.hours=1000", Some("-1")),
            ("retention.hours=1000", Some("3600000000")),
            ("cleanup.policy=compact", Some("-1")),
            ("retention.ms=1000", None),
            ("retention.ms=forever", None),
            ("retention.hours=1000 log.retention.ms=1000", None),
            ("cleanup.policy=compact log.retention.ms=-1", None),
        ] {
            let asked = config(lines).retention_asked_by_topic_option();
            let ms = asked.as_ref().map(|it| it.options[0].1.as_str());
            assert_eq!(ms, expected_ms, "{lines}");
        }
    }

    #[test]
    fn a_misspelling_matters_if_it_would_have_replaced_the_right_option() {
        for (option, right, wrong) in [
            ("log.retention.hours", "168", "log.retention.hour=-1"),
            ("console.read.only", "false", "console.readonly=true"),
            ("min.insync.replicas", "1", "min.insync.replica=2"),
        ] {
            let matters = |lines: String| {
                let config = config(&format!("console.address=localhost:1 {lines}"));
                config.find_misspelling(&[option]).is_some()
            };
            assert!(matters(format!("{option}={right} {wrong}")), "{wrong}");
            assert!(!matters(format!("{wrong} {option}={right}")), "{wrong}");
        }
        let without_console = config("console.readonly=true");
        assert_eq!(
            without_console.find_misspelling(&["console.read.only"]),
            None
        );
    }
}
