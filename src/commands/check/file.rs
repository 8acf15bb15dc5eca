//! Checks a `server.properties` as a start reads it, with the key stores, JAAS entries and
//! directories that it names. A `Rehearsal` runs the checks of a start without starting the node.

use std::collections::BTreeSet;
use std::path::Path;

use super::access::first_protected_path;
use super::metadata;
use super::options::{self, CORRECT, NodeOptions};
use super::report::{Report, Severity};
use super::tiered;
use barnabas_base::NodeId;
use barnabas_config::alter::without_placeholders;
use barnabas_config::origin::{self, Setting};
use barnabas_config::{BrokerConfig, OptionValues, invalid_values, properties};
use barnabas_log::layout::{META_PROPERTIES, MetaProperties};
use barnabas_logging::collect_warnings;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::disk::Disk;
use barnabas_server::rehearsal::{Rehearsal, Step};
use barnabas_settings::StartArgs;

/// The file of every node has at least one of these options.
const OPTIONS_OF_A_NODE: [&str; 5] = [
    "process.roles",
    "node.id",
    "listeners",
    "log.dirs",
    "log.dir",
];

pub(super) fn check(start: &StartArgs, report: &mut Report) {
    let file = start.config.clone().unwrap_or_default();
    let file = file.display().to_string();
    let is_of_a_node = |it: &Setting| {
        OPTIONS_OF_A_NODE.contains(&it.name.as_str()) || it.name == options::ZOOKEEPER
    };
    let remedy = "Name the server.properties of a node, as a user who may read it.";
    let ((), warnings) = collect_warnings(|| match barnabas_settings::collect_settings(start) {
        Ok(settings) if settings.iter().any(is_of_a_node) => {
            check_settings(start, &file, settings, report);
        }
        Ok(_) => {
            let names = OPTIONS_OF_A_NODE.join(", ");
            let problem = format!("the file describes no node: it sets none of {names}");
            report.add(Severity::Unchecked, &file, problem, remedy);
        }
        Err(why) => report.add(Severity::Unchecked, &file, why, remedy),
    });
    for warning in warnings {
        let remedy = "A start would log this warning. Correct its cause, or accept it.";
        report.add(Severity::Warning, &file, warning, remedy);
    }
}

fn check_settings(start: &StartArgs, file: &str, mut settings: Vec<Setting>, report: &mut Report) {
    report.add_subject(format!("the options in {file}"));
    let mut options = NodeOptions {
        node: file.to_owned(),
        values: last_values(&settings),
        places: settings
            .iter()
            .map(|it| (it.name.clone(), it.origin.to_string()))
            .collect(),
        is_file: true,
        ..NodeOptions::default()
    };
    let are_resolved = resolve_placeholders(&mut options, &mut settings, report);
    options.ignored_at_start = ignored_at_start(&settings);
    options.check_zookeeper(report);
    let are_valid = options.check_each(report);
    let parse = |values: &OptionValues| {
        let mut kept = settings.clone();
        kept.retain(|it| values.contains_key(&it.name));
        barnabas_settings::parse_settings(start, &mut kept).map(|(config, _)| config)
    };
    let config = (are_resolved && are_valid).then(|| options.check_together(parse, report));
    let Some(config) = config.flatten() else {
        options.check_spelling(None, report);
        let problem = "listeners and directories are checked only with valid options";
        let remedy = "Check again when the blockers are removed.";
        return report.add(Severity::Unchecked, file, problem, remedy);
    };
    options.check_quorum(&config, report);
    options.check_store(&config, report);
    let has_sasl_passed = options.check_listeners(&config, report);
    let rehearsal = Rehearsal::run(&config);
    options.check_spelling(rehearsal.refused_misspelling.as_deref(), report);
    for mistake in &rehearsal.unusable_options {
        let remedy = "Correct the options or files that the message names. The check needs the user \
                      and the mounts of the node.";
        report.add_ignored_mistake(file, mistake, remedy);
    }
    for (step, why) in &rehearsal.refusals {
        let remedy = match step {
            // These refusals are in the report already, with better advice.
            Step::Authorizer if options.has_foreign_authorizer() => continue,
            Step::Sasl if !has_sasl_passed => continue,
            Step::Authorizer | Step::DeclaredResources => CORRECT,
            Step::Directories => {
                "Compare the file with the one that the node runs with, and delete no data. Apache \
                 Kafka can go on with these directories."
            }
            Step::Store => {
                "Correct the options or files that the message names. The check needs the user, the \
                 mounts and the AWS_* or AZURE_* variables of the node."
            }
            Step::Tls | Step::Sasl => {
                "Correct the options or files that the message names. The check needs the user and \
                 the KAFKA_OPTS of the node."
            }
        };
        report.add(Severity::Blocker, file, why, remedy);
    }
    check_directories(&config, &rehearsal, report);
    note_cluster(&config, file, report);
}

/// Records to which cluster the node belongs: that of its directories, or else the one that it
/// would be formatted for.
fn note_cluster(config: &BrokerConfig, file: &str, report: &mut Report) {
    let mut dirs = config.metadata_dir().into_iter().chain(config.data_dirs());
    let stored = dirs.find_map(|dir| {
        let id = MetaProperties::read(Disk, dir.as_ref()).ok()??.cluster_id?;
        Some((id, dir))
    });
    match (stored, config.given_cluster_id()) {
        (Some((id, dir)), _) => report.add_cluster_id(&id, &dir),
        (None, Some(id)) => report.add_cluster_id(id, file),
        (None, None) => {}
    }
}

fn last_values(settings: &[Setting]) -> OptionValues {
    let pairs = settings
        .iter()
        .map(|it| (it.name.clone(), it.value.clone()));
    properties::last_values(&pairs.collect::<Vec<_>>())
}

/// The options whose invalid values a start would take out before it parses the others.
fn ignored_at_start(settings: &[Setting]) -> BTreeSet<String> {
    let mut kept = settings.to_vec();
    invalid_values::remove_ignorable(&mut kept);
    let kept = last_values(&kept);
    let mut given = last_values(settings);
    given.retain(|name, value| kept.get(name) != Some(value));
    given.into_keys().collect()
}

/// Fills in the values of config providers, and moves the options that still have a placeholder to
/// `options.hidden`. Returns whether all providers have worked.
fn resolve_placeholders(
    options: &mut NodeOptions,
    settings: &mut Vec<Setting>,
    report: &mut Report,
) -> bool {
    let refused = options.check_providers(report);
    settings.retain(|it| options.values.contains_key(&it.name));
    let replaced = barnabas_settings::replace_placeholders(settings);
    if let Err(error) = &replaced {
        let why = origin::explain_error(error, settings);
        report.add(Severity::Blocker, &options.node, why, CORRECT);
    }
    options.values = last_values(settings);
    if refused.is_empty() && replaced.is_ok() {
        return true;
    }
    let is_open =
        |_: &String, value: &mut String| !properties::placeholder_providers(value).is_empty();
    let open = options.values.extract_if(.., is_open);
    options.hidden.extend(open.map(|(name, _)| name));
    false
}

fn check_access(dir: &str, report: &mut Report) {
    if let Some(path) = first_protected_path(dir.as_ref()) {
        report.add(
            Severity::Unchecked,
            dir,
            format_args!("the user of this check cannot write to {}", path.display()),
            "Run the check as the user of the node. If you did, restore the owner of the files.",
        );
    }
}

fn check_directories(config: &BrokerConfig, rehearsal: &Rehearsal, report: &mut Report) {
    let metadata_dir = config.metadata_dir().unwrap_or_default();
    let mut dirs = config.data_dirs();
    // A controller stores nothing but the metadata.
    dirs.retain(|dir| config.roles.broker && *dir != metadata_dir);
    for dir in dirs.iter().chain([&metadata_dir]) {
        let path = Path::new(dir).join(META_PROPERTIES);
        match Disk.file_len(&path) {
            Err(why) => report.add(
                Severity::Unchecked,
                dir,
                format_args!("{META_PROPERTIES} cannot be read: {why}"),
                "Run the check as the user of the node.",
            ),
            Ok(Some(_)) => check_access(dir, report),
            Ok(None) => report.add(
                if rehearsal.cannot_format {
                    Severity::Unchecked
                } else {
                    Severity::Warning
                },
                dir,
                "the directory is not formatted, so no stored levels or topics were checked in it",
                "If the node has data, run the check on its machine with its disks mounted, or \
                 check the running cluster with --bootstrap-server.",
            ),
        }
    }
    for damage in &rehearsal.damage {
        let remedy = "A running node may have been writing. Check again.";
        report.add(Severity::Unchecked, &metadata_dir, damage, remedy);
    }
    if let Some(image) = &rehearsal.metadata {
        report.add_subject(format!("the metadata in {metadata_dir}"));
        let levels: Vec<_> = image.features.enabled_levels().collect();
        metadata::check_levels(&levels, &metadata_dir, report);
        if levels.is_empty() {
            let problem = "the directory has no metadata, so no levels or topics were checked";
            let remedy = "If the node has ever run, compare log.dirs and metadata.log.dir with the \
                          file that it runs with.";
            report.add(Severity::Warning, &metadata_dir, problem, remedy);
        }
        check_registered_directories(image, config, report);
        check_stored_options(image, config, report);
        tiered::check_stored(image, config, report);
        if !config.authorizer_class_name.trim().is_empty() {
            check_stored_acls(image, report);
        }
    }
}

/// Warns of each log directory that the broker has registered, but that is no longer in `log.dirs`.
/// Its replicas would be offline, or start empty.
fn check_registered_directories(image: &MetadataImage, config: &BrokerConfig, report: &mut Report) {
    let Some(broker) = image.brokers.registration(NodeId(config.node_id)) else {
        return;
    };
    let id_of = |dir: &String| MetaProperties::read(Disk, dir.as_ref()).ok()??.directory_id;
    let found = Vec::from_iter(config.data_dirs().iter().filter_map(id_of));
    for id in broker.directories.iter().filter(|id| !found.contains(id)) {
        report.add(
            Severity::Warning,
            &format!("directory.id={id}"),
            "the broker has last run with a log directory that is not in log.dirs",
            "Add the directory to log.dirs and mount it, unless it has no replicas.",
        );
    }
}

/// Warns of stored ACLs with CIDR ranges below their `metadata.version`. These are only warnings,
/// because the directories do not show which release runs the node.
fn check_stored_acls(image: &MetadataImage, report: &mut Report) {
    if image.features.metadata_version() < MetadataVersion::CIDR_ACLS {
        let hosts = image
            .acls
            .iter()
            .map(|(_, acl)| (&acl.principal, &acl.host));
        for (principal, host) in BTreeSet::from_iter(hosts) {
            metadata::check_acl_host(principal, host, Severity::Warning, report);
        }
    }
}

fn check_stored_options(image: &MetadataImage, config: &BrokerConfig, report: &mut Report) {
    let node_id = config.node_id;
    let own_node = Resource::new(ResourceType::Broker, node_id.to_string());
    for (resource, values) in image.configs.sorted() {
        let node = if *resource == own_node {
            format!("the dynamic options of broker {node_id}")
        } else if *resource == Resource::all_brokers() {
            "the dynamic options of all brokers".to_owned()
        } else if *resource == Resource::topic(CLUSTER_METADATA_TOPIC) {
            // The nodes store facts of their own there.
            continue;
        } else {
            metadata::check_resource(resource, values, report);
            continue;
        };
        compare_with_file(values, &config.given, &node, report);
        let mut options = NodeOptions {
            node,
            values: without_placeholders(values),
            ..NodeOptions::default()
        };
        options.check_providers(report);
        options.check_each(report);
    }
}

/// Reports each dynamic option that a start takes only from the file, if the file has another
/// value. That value could bring back a removed user or a former protocol.
fn compare_with_file(dynamic: &OptionValues, file: &OptionValues, node: &str, report: &mut Report) {
    for (name, value) in dynamic {
        let is_same = file.get(name).is_some_and(|it| it.trim() == value.trim());
        if options::applies_only_from_file(name) && !is_same {
            report.add(
                Severity::Blocker,
                node,
                format!("{name} was set at run time, but a start uses the value of the file for advertised listeners"),
                "Write the same value into the file. If it has a placeholder, also delete the \
                 option with kafka-configs.",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::Uuid;
    use barnabas_metadata::record::{FeatureLevelRecord, Record};
    use barnabas_os::testkit::TempDir;
    use barnabas_security::acl::Acl;

    /// Checks the file of a new single node with one further line.
    fn report_for(line: &str) -> Report {
        let dir = TempDir::new();
        let file = dir.path().join("server.properties");
        let data = dir.path().join("data");
        let text = format!("node.id=1\nlog.dirs={}\n{line}\n", data.display());
        Disk.overwrite_without_sync(&file, text.as_bytes()).unwrap();
        let start = StartArgs {
            config: Some(file),
            ..StartArgs::default()
        };
        let mut report = Report::default();
        check(&start, &mut report);
        report
    }

    #[test]
    fn the_verdict_denies_a_takeover_only_for_a_mistake_that_ends_the_start() {
        for (line, verdict) in [
            ("num.partition=3", "would start, but would ignore"),
            ("backup.enable=true", "would start, but would ignore"),
            ("backup.interval.ms=soon", "The options have mistakes, and"),
            ("log.retention.hour=9000", "cannot take over."),
            ("num.partitions=many", "cannot take over."),
        ] {
            let report = report_for(line);
            assert_eq!(report.exit_code(), 1, "{line}: {report}");
            assert!(report.to_string().contains(verdict), "{line}: {report}");
        }
    }

    #[test]
    fn a_stored_range_in_an_acl_is_reported_below_its_level() {
        for (level, host, expected) in [
            (31, "10.0.0.0/8", "Where: User:ann from 10.0.0.0/8"),
            (31, "10.0.0.1", "warnings: 0."),
            (32, "10.0.0.0/8", "warnings: 0."),
        ] {
            let mut image = MetadataImage::default();
            let mut report = Report::default();
            let record = Record::FeatureLevel(FeatureLevelRecord {
                name: "metadata.version".to_owned(),
                feature_level: level,
            });
            image.replay(&record).unwrap();
            let acl = Acl::parse(&format!("DENY User:ann {host} READ TOPIC LITERAL orders"));
            image.acls.insert(Uuid::ZERO, acl);
            check_stored_acls(&image, &mut report);
            let text = report.to_string();
            assert!(report.exit_code() == 0 && text.contains(expected), "{text}");
        }
    }

    #[test]
    fn a_login_that_was_changed_at_run_time_must_be_in_the_file() {
        let values = |text: &str| properties::last_values(&properties::parse_pairs(text));
        let dynamic = values("listener.name.a.plain.sasl.jaas.config=s3\nmax.connections=5");
        for (file, code) in [
            ("", 1),
            ("listener.name.a.plain.sasl.jaas.config=old", 1),
            ("listener.name.a.plain.sasl.jaas.config=s3", 0),
        ] {
            let mut report = Report::default();
            compare_with_file(&dynamic, &values(file), "broker 1", &mut report);
            assert_eq!(report.exit_code(), code, "{file}");
            assert!(!report.to_string().contains("s3"));
        }
    }
}
