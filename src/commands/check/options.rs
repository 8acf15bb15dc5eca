//! Judges the options of one node, from its file or as the running node describes them.
//!
//! A start ends at the first refused option. Here a refused class is taken out and the check goes
//! on, so that one run names all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::advice;
use super::report::{Problem, Report, Severity};
use barnabas_config::alter::is_sasl_option;
use barnabas_config::authorizer;
use barnabas_config::broker::{find_option, find_warnings};
use barnabas_config::describe::find_definition;
use barnabas_config::key::Flag;
use barnabas_config::sasl::{JavaEnvironment, SaslMechanism, SaslOptions};
use barnabas_config::value::{ConfigType, parse_list};
use barnabas_config::{
    BrokerConfig, ConfigError, Mistake, OptionValues, SecurityProtocol, foreign, origin, spelling,
};
use barnabas_log::layout::META_PROPERTIES;
use barnabas_os::disk::Disk;
use barnabas_security::config_providers::Providers;

pub(super) const CORRECT: &str = "Correct the options as the message says, and check again.";

pub(super) const LEAVE_ZOOKEEPER: &str =
    "Migrate it from ZooKeeper to KRaft, and upgrade it to Apache Kafka 4.";

pub(super) const ZOOKEEPER: &str = "zookeeper.connect";

/// The options that are set for a node.
#[derive(Default)]
pub(super) struct NodeOptions {
    /// The place of findings about the whole node, such as `broker 1`.
    pub(super) node: String,
    pub(super) values: OptionValues,
    /// The options whose values are not known, such as the passwords of a running node.
    pub(super) hidden: BTreeSet<String>,
    /// The line or the variable of each option, where that is known.
    pub(super) places: BTreeMap<String, String>,
    /// Whether these are the options of a start, and not those that a cluster stores or describes.
    pub(super) is_file: bool,
    /// The options whose invalid values a start would log and ignore.
    pub(super) ignored_at_start: BTreeSet<String>,
}

impl NodeOptions {
    /// Where a finding about an option is reported: its line or variable, or else the node.
    fn place(&self, name: &str) -> &str {
        self.places.get(name).unwrap_or(&self.node)
    }

    /// Takes out the class of each config provider that is not built in. Returns these providers.
    pub(super) fn check_providers(&mut self, report: &mut Report) -> Vec<String> {
        let list = self.values.get("config.providers");
        let mut providers = parse_list(list.map_or("", String::as_str));
        providers.retain(|provider| {
            let name = format!("config.providers.{provider}.class");
            let Some(class) = self.values.get(&name) else {
                return false;
            };
            let alone = [("config.providers", provider), (name.as_str(), class)];
            let alone = alone.map(|(name, value)| (name.to_owned(), value.clone()));
            let refused = Providers::declared_in(&alone.into()).is_err();
            if refused {
                self.refuse_class(&name, &class.clone(), report);
            }
            refused
        });
        providers
    }

    /// Refuses a node that has its metadata in ZooKeeper, and takes out the options for that. A start
    /// would ignore them, and form a new cluster without the topics.
    pub(super) fn check_zookeeper(&mut self, report: &mut Report) {
        let value = |name: &str| self.values.get(name).map_or("", |it| it.trim());
        let is_migrating =
            value("zookeeper.metadata.migration.enable").eq_ignore_ascii_case("true");
        let dirs = ["metadata.log.dir", "log.dirs", "log.dir"].map(|it| parse_list(value(it)));
        // A migration that was reverted leaves the metadata log behind, but beside a
        // `meta.properties` of version 0, as ZooKeeper's nodes have it.
        let has_log = |dir: &String| {
            let file = Disk.read(&Path::new(dir).join(META_PROPERTIES));
            Disk.exists(&Path::new(dir).join("__cluster_metadata-0"))
                && file.is_ok_and(|it| String::from_utf8_lossy(&it).contains("version=1"))
        };
        let has_quorum = !value("process.roles").is_empty() || dirs.iter().flatten().any(has_log);
        if value(ZOOKEEPER).is_empty() || (has_quorum && !is_migrating) {
            return;
        }
        let problem = format!("{ZOOKEEPER} is set, so the metadata of the node is in ZooKeeper");
        report.add(
            Severity::Blocker,
            self.place(ZOOKEEPER),
            problem,
            LEAVE_ZOOKEEPER,
        );
        self.values
            .retain(|name, _| !name.starts_with("zookeeper."));
    }

    /// Judges each option by itself, and takes out refused classes. Returns whether the remaining
    /// values are valid.
    pub(super) fn check_each(&mut self, report: &mut Report) -> bool {
        let mut are_valid = true;
        for (name, value) in self.values.clone() {
            let Some(key) = find_option(&name) else {
                continue;
            };
            let Err(error) = key.parse_as(&name, &value) else {
                continue;
            };
            if key.kind == ConfigType::Class {
                self.refuse_class(&name, &value, report);
            } else if key.name == name {
                // An option with a prefix is parsed only if the node has that listener.
                if self.ignored_at_start.contains(&name) {
                    report.add_ignored_mistake(self.place(&name), error, CORRECT);
                } else {
                    report.add(Severity::Blocker, self.place(&name), error, CORRECT);
                }
                are_valid = false;
            }
        }
        self.check_authorizer(report);
        self.report_ignored(report);
        are_valid
    }

    fn refuse_class(&mut self, name: &str, class: &str, report: &mut Report) {
        let class = class.trim();
        let problem = format!("{name} names the Java class {class}, which cannot be loaded");
        let remedy = advice::for_option(name);
        report.add(Severity::Blocker, self.place(name), problem, remedy);
        self.values.remove(name);
    }

    /// Whether `authorizer.class.name` names a class whose rules are not implemented.
    pub(super) fn has_foreign_authorizer(&self) -> bool {
        let class = self.values.get(AUTHORIZER);
        class.is_some_and(|it| !it.trim().is_empty() && !authorizer::is_built_in(it))
    }

    /// A node with another authorizer may start, but only as one that is open to every client.
    fn check_authorizer(&self, report: &mut Report) {
        if self.has_foreign_authorizer() {
            let problem = format!(
                "{AUTHORIZER} names the Java class {}, which cannot be loaded: the node would not \
                 start, or would let every client do everything",
                self.values[AUTHORIZER].trim()
            );
            let remedy = advice::for_option(AUTHORIZER);
            report.add(Severity::Blocker, self.place(AUTHORIZER), problem, remedy);
        }
    }

    /// The names of the options that this release does not define.
    pub(super) fn unknown(&self) -> Vec<String> {
        let mut unknown = find_warnings(&self.with_hidden()).unknown;
        unknown.retain(|name| find_definition(name).is_none());
        unknown
    }

    /// All options, with an empty value for the hidden ones.
    fn with_hidden(&self) -> OptionValues {
        let hidden = self.hidden.iter().map(|it| (it.clone(), String::new()));
        hidden.chain(self.values.clone()).collect()
    }

    /// Reports each misspelled option of a file, except `refused`, which the report already has as
    /// the reason for a failed start.
    pub(super) fn check_spelling(&self, refused: Option<&str>, report: &mut Report) {
        for name in self.unknown() {
            if spelling::meant_option(&name).is_some() && refused != Some(&name) {
                let described = origin::describe_unknown_option(&name, &[]);
                let problem = format!("a node has no option {described}");
                let remedy = "Correct the name, or remove the option.";
                report.add_ignored_mistake(self.place(&name), problem, remedy);
            }
        }
    }

    /// Reports the options that are unknown or have no effect.
    fn report_ignored(&self, report: &mut Report) {
        for name in self.unknown() {
            let described = origin::describe_unknown_option(&name, &[]);
            if self.is_file && spelling::meant_option(&name).is_some() {
                // `check_spelling` reports it.
                continue;
            }
            let why = foreign::consequence_of_ignoring(&name).unwrap_or("the option is unknown");
            report.add(
                Severity::Warning,
                self.place(&name),
                format_args!("{described} is ignored: {why}"),
                "Correct the name, or make sure that the cluster can do without the option. It \
                 may belong to a plug-in, or to another release or distribution of Kafka.",
            );
        }
        for (reason, names) in find_warnings(&self.with_hidden()).without_effect {
            let mut by_remedy: BTreeMap<_, Vec<&String>> = BTreeMap::new();
            for name in &names {
                let severity = if find_option(name).is_some_and(advice::is_harmless) {
                    Severity::Note
                } else {
                    Severity::Warning
                };
                let key = (severity, advice::for_option(name));
                by_remedy.entry(key).or_default().push(name);
            }
            for ((severity, remedy), names) in by_remedy {
                let shown: Vec<String> = names.iter().map(|it| self.with_class(it)).collect();
                let problem = format!("without effect, because {reason}: {}", shown.join(", "));
                for name in names {
                    report.add(severity, self.place(name), &problem, remedy);
                }
            }
        }
    }

    /// The name of an option, with its value if that may name a plug-in.
    fn with_class(&self, name: &str) -> String {
        let key = find_option(name).filter(|key| !key.is_sensitive());
        match self.values.get(name) {
            Some(value) if key.is_some_and(|key| key.flags.contains(&Flag::Java)) => {
                format!("{name}={}", value.trim())
            }
            Some(_) | None => name.to_owned(),
        }
    }

    /// Checks the conditions among the options with `parse`. Takes out each list that is refused
    /// for a class in it, such as that of assignors.
    pub(super) fn check_together(
        &mut self,
        parse: impl Fn(&OptionValues) -> Result<BrokerConfig, ConfigError>,
        report: &mut Report,
    ) -> Option<BrokerConfig> {
        loop {
            let error = match parse(&self.values) {
                Ok(config) => return Some(config),
                Err(error) => error,
            };
            let Some((name, class)) = self.list_with_class_of(&error) else {
                // The error may be about a value that a start would have ignored before this step.
                if self.ignored_at_start.is_empty() {
                    report.add(Severity::Blocker, &self.node, error.message, CORRECT);
                } else {
                    report.add_ignored_mistake(&self.node, error.message, CORRECT);
                }
                return None;
            };
            self.refuse_class(&name, &class, report);
        }
    }

    /// If `error` is about an unknown class, the name of the list option that contains it, and the
    /// class.
    fn list_with_class_of(&self, error: &ConfigError) -> Option<(String, String)> {
        let Some(Mistake::UnknownClass(class)) = &error.mistake else {
            return None;
        };
        let mut values = self.values.iter();
        let (name, _) = values.find(|(name, value)| {
            find_option(name).is_some_and(|key| key.kind == ConfigType::List)
                && parse_list(value).contains(class)
        })?;
        Some((name.clone(), class.clone()))
    }

    /// Warns of a quorum of even size. Halfway through a migration, neither the Apache Kafka nodes
    /// nor the Barnabas nodes would have a majority in it.
    pub(super) fn check_quorum(&self, config: &BrokerConfig, report: &mut Report) {
        let count = match config.voters.len() {
            0 => config.bootstrap_controllers().count(),
            voters => voters,
        };
        if config.roles.controller && count > 0 && count.is_multiple_of(2) {
            let problem = format!(
                "the options name {count} controllers, and a quorum of an even size may elect no \
                 leader while it mixes Apache Kafka and Barnabas"
            );
            let remedy = "If these are all voters, replace the controllers together.";
            report.add(Severity::Warning, &self.node, problem, remedy);
        }
    }

    /// Warns of tiered storage that is only half switched on.
    pub(super) fn check_store(&self, config: &BrokerConfig, report: &mut Report) {
        if let Some(warning) = config.remote_store_warning() {
            let remedy = "To tier topics, set only remote.log.storage.url. Otherwise size the local \
                          disks for the whole retention of all topics.";
            let place = self.place("remote.log.storage.system.enable");
            report.add(Severity::Warning, place, warning, remedy);
        }
    }

    /// Checks the mechanisms and classes of SASL, and the replica selector. Returns whether SASL
    /// has passed.
    pub(super) fn check_listeners(&self, config: &BrokerConfig, report: &mut Report) -> bool {
        if let Some(warning) = config.replica_selector_warning() {
            let remedy = "Use the selector that the message names, or remove the option.";
            let place = self.place("replica.selector.class");
            report.add(Severity::Warning, place, warning, remedy);
        }
        let mut has_passed = true;
        for (listener, mechanism) in sasl_mechanisms(config) {
            if let Err(Problem { cause, remedy }) = check_mechanism(config, listener, &mechanism) {
                let problem = format!("listener {listener}: {cause}");
                report.add(Severity::Blocker, &self.node, problem, remedy);
                has_passed = false;
            }
        }
        has_passed
    }
}

const AUTHORIZER: &str = "authorizer.class.name";

/// The mechanisms that a node accepts or logs in with, each with its listener. The mechanism between
/// brokers is among those that its listener accepts.
fn sasl_mechanisms(config: &BrokerConfig) -> Vec<(&String, String)> {
    let endpoints = &config.endpoints;
    let uses_sasl = |name: &&String| {
        let protocol = endpoints.protocol(name);
        protocol.is_some_and(SecurityProtocol::uses_sasl)
    };
    let own = endpoints.listeners.iter().chain(&endpoints.controllers);
    let mut found = Vec::new();
    for listener in own.map(|it| &it.listener).filter(uses_sasl) {
        let enabled = config.for_listener(listener, None).into_iter();
        let enabled = enabled.flat_map(|it| it.sasl_enabled_mechanisms);
        found.extend(enabled.map(|mechanism| (listener, mechanism)));
    }
    let remote = endpoints.controller_names.first().filter(uses_sasl);
    if let Some(listener) = remote.filter(|_| !config.roles.controller) {
        found.push((listener, config.sasl_mechanism_controller_protocol.clone()));
    }
    found
}

/// Fails if a mechanism cannot be used.
fn check_mechanism(config: &BrokerConfig, listener: &str, name: &str) -> Result<(), Problem> {
    let mechanism = SaslMechanism::parse("", name).map_err(|_| match name {
        "GSSAPI" => Problem {
            cause: "Kerberos (GSSAPI) is not supported".to_owned(),
            remedy: advice::KERBEROS,
        },
        _ => Problem {
            cause: format!("the SASL mechanism {name} is not supported"),
            remedy: "Move its clients to SCRAM, OAUTHBEARER or PLAIN, then remove the mechanism.",
        },
    })?;
    let java = JavaEnvironment::default();
    let options = SaslOptions::of_listener(config, &java, listener, mechanism);
    options.map(drop).map_err(|error| {
        let remedy = "Use only the login modules and callback handlers that come with Apache \
                      Kafka, with the users in SCRAM or in the JAAS entry.";
        Problem {
            cause: error.message,
            remedy,
        }
    })
}

/// Whether a start reads this option only from the file for advertised listeners, although Kafka
/// stores dynamic changes of it.
pub(super) fn applies_only_from_file(name: &str) -> bool {
    ["listeners", "listener.security.protocol.map"].contains(&name) || is_sasl_option(name)
}

/// Whether the value of an option is the name of a Java class.
pub(super) fn names_class(name: &str) -> bool {
    (name.starts_with("config.providers.") && name.ends_with(".class"))
        || find_option(name).is_some_and(|key| key.kind == ConfigType::Class)
}
