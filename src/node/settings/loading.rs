//! The options of a node at its start, from the file, the environment and the command line.
//!
//! A *setting* is the value of one option together with its origin. Later settings replace earlier
//! ones. "Bitnami's variables" are the environment variables of Bitnami's Kafka image, which a node
//! accepts too.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use clap::Args;

use barnabas_authentication::sasl::java::read_system_properties;
use barnabas_base::logging::{error, info, warn};
use barnabas_config::listeners::HttpAddress;
use barnabas_config::origin::{self, DirectoryState, Origin, Setting};
use barnabas_config::properties::{self, DEFAULT_DATA_DIR};
use barnabas_config::value::parse_list;
use barnabas_config::{
    BrokerConfig, ConfigError, OptionValues, bitnami_users, broker, encoding, foreign,
    invalid_values, spelling, system_properties,
};
use barnabas_os::disk::Disk;
use barnabas_security::config_providers::Providers;

const LOGGER: &str = "barnabas::cli::settings";

/// Options are read from the file, then from KAFKA_* variables (KAFKA_LOG_DIRS sets log.dirs), then
/// from --override; later values replace earlier ones. `barnabas options` describes all options.
#[derive(Debug, Default, Args)]
pub struct StartArgs {
    /// A properties file in the format of Kafka's server.properties.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set an option; can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub overrides: Vec<(String, String)>,
    /// Serve metrics and health checks over HTTP, for example at localhost:9404. This sets the option
    /// http.address.
    #[arg(long, value_name = "ADDRESS")]
    pub metrics: Option<HttpAddress>,
    /// Whether `KAFKA_*` and `CLUSTER_ID` are meant for another program, and so set nothing.
    #[arg(skip)]
    pub ignores_variables: bool,
}

/// The options of a node, and the mistakes among them with which it starts nevertheless.
pub struct LoadedConfig {
    pub config: BrokerConfig,
    /// The logged messages about options that are ignored, because they are unknown or invalid.
    pub mistakes: Vec<String>,
}

pub fn parse_override(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write it as key=value")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// The file that every formatted data directory contains.
const META_PROPERTIES: &str = "meta.properties";

/// The default of `log.dir`, which applies to a node with a file.
const KAFKA_DATA_DIR: &str = "/tmp/kafka-logs";

/// Environment variables for Kafka's Java virtual machine, each with the alternative to print.
/// Variables that only set the memory of the machine are not listed.
const JVM_VARIABLES: [(&str, &str); 6] = [
    ("KAFKA_LOG4J_OPTS", LOG_LEVEL_HINT),
    ("KAFKA_LOG4J_LOGGERS", LOG_LEVEL_HINT),
    ("KAFKA_LOG4J_ROOT_LOGLEVEL", LOG_LEVEL_HINT),
    ("KAFKA_JMX_OPTS", METRICS_HINT),
    ("KAFKA_JMX_PORT", METRICS_HINT),
    ("KAFKA_JMX_HOSTNAME", METRICS_HINT),
];
const LOG_LEVEL_HINT: &str = "BARNABAS_LOG sets the log levels, as BARNABAS_LOG=debug";
const METRICS_HINT: &str = "there is no JMX; KAFKA_HTTP_ADDRESS=:9404 serves metrics to Prometheus";

/// Reads and checks all options. Logs warnings about options that are unknown or probably mistaken.
pub fn load_config(start: &StartArgs) -> Result<BrokerConfig, String> {
    Ok(load_completed_config(start, |_| Ok(()))?.config)
}

/// The same with the settings that `complete` adds to those of the user.
pub fn load_completed_config(
    start: &StartArgs,
    complete: impl FnOnce(&mut Vec<Setting>) -> Result<(), String>,
) -> Result<LoadedConfig, String> {
    let mut settings = collect_settings(start)?;
    replace_placeholders(&mut settings)
        .map_err(|error| origin::explain_error(&error, &settings))?;
    ignore_urls_of_clients(&mut settings);
    let mut mistakes = ignore_invalid_values(&mut settings);
    complete(&mut settings)?;
    let (config, warnings) = parse_settings(start, &mut settings).map_err(|it| it.message)?;
    mistakes.extend(log_unknown_options(&warnings.unknown, &settings));
    for name in &warnings.with_repetitions {
        warn!("{name} has a repeated item, which counts once");
    }
    for (reason, names) in &warnings.without_effect {
        info!(
            "options without effect, because {reason}: {}",
            names.join(", ")
        );
    }
    Ok(LoadedConfig { config, mistakes })
}

/// Parses settings whose placeholders are replaced. Ignored options are returned, not logged.
pub fn parse_settings(
    start: &StartArgs,
    settings: &mut Vec<Setting>,
) -> Result<(BrokerConfig, broker::Warnings), ConfigError> {
    ignore_urls_of_clients(settings);
    read_files_with_users(settings).map_err(ConfigError::invalid_config)?;
    settings.extend(origin::derive_listeners(settings));
    for message in origin::choose_directories(settings, &directory_presence) {
        warn!("{message}");
    }
    keep_replaced_directories(settings, start.config.is_some());
    let pair = |one: &Setting| (one.name.clone(), one.value.clone());
    let mut pairs: Vec<(String, String)> = settings.iter().map(pair).collect();
    let implied = broker::implied_options(&pairs);
    if start.config.is_none() {
        pairs = properties::with_single_node_defaults(&pairs);
        keep_default_directory(&mut pairs);
    }
    let explain = |error| ConfigError {
        message: origin::explain_error(&error, settings),
        ..error
    };
    let (mut config, warnings) = BrokerConfig::from_properties(&pairs).map_err(explain)?;
    config.bitnami_variables = foreign::bitnami_variables(settings);
    if config.relies_on_client_auth_of_bitnami() {
        warn!(
            "TLS listeners require client certificates, as in Bitnami's image: set \
             KAFKA_TLS_CLIENT_AUTH to required, requested or none"
        );
        pairs.push(("ssl.client.auth".to_owned(), "required".to_owned()));
        (config, _) = BrokerConfig::from_properties(&pairs).map_err(explain)?;
        config.bitnami_variables = foreign::bitnami_variables(settings);
    }
    // The settings may have a topic's option, such as `retention.ms`, where the broker's was meant.
    // Kafka ignores it, and many published files for test brokers have one, so it cannot be
    // refused. Keeping the records for longer is harmless on those, and saves them on all other
    // nodes.
    if let Some(asked) = config.retention_asked_by_topic_option() {
        let cause = &asked.cause.written;
        for (name, value) in asked.options {
            warn!("{name}={value} applies, so that no record is deleted that {cause} asks to keep");
            pairs.push((name.to_owned(), value));
        }
        (config, _) = BrokerConfig::from_properties(&pairs).map_err(explain)?;
        config.bitnami_variables = foreign::bitnami_variables(settings);
    }
    config.check_foreign_options().map_err(explain)?;
    config.implied = implied;
    config.ignores_variables = start.ignores_variables;
    if !start.ignores_variables {
        config.system_properties = read_system_properties();
        config.cluster_id_variable = std::env::var("CLUSTER_ID").ok();
    }
    for remark in origin::value_warnings(settings) {
        warn!("{remark}");
    }
    Ok((config, warnings))
}

/// Removes a registry or console address that is a URL. Applications find their registry through
/// `KAFKA_SCHEMA_REGISTRY_ADDRESS=http://...`, and a node may share their variables.
fn ignore_urls_of_clients(settings: &mut Vec<Setting>) {
    let is_url = |it: &mut Setting| {
        ["schema.registry.address", "console.address"].contains(&it.name.as_str())
            && it.value.contains("://")
    };
    for Setting { name, origin, .. } in settings.extract_if(.., is_url) {
        warn!(
            "{name} ({origin}) is ignored, because it is a URL: to open that port, write HOST:PORT"
        );
    }
}

/// Removes and logs the invalid values that a node can start without. `barnabas check` skips this
/// step, and so reports these values like all invalid ones. Returns the messages.
fn ignore_invalid_values(settings: &mut Vec<Setting>) -> Vec<String> {
    let mut messages = Vec::new();
    for mistake in invalid_values::remove_ignorable(settings) {
        let message = format!("an option is ignored: {mistake}");
        error!("{message}");
        messages.push(message);
    }
    messages
}

/// Earlier releases ignored Bitnami's variables. So if a variable names a data directory that is
/// not formatted, and the directory that it replaces is, the variable is ignored.
fn keep_replaced_directories(settings: &mut Vec<Setting>, has_file: bool) {
    let Some(replacement) = settings.iter().find(|it| is_replacement(it)) else {
        return;
    };
    let default = if has_file {
        KAFKA_DATA_DIR
    } else {
        DEFAULT_DATA_DIR
    };
    let mut without_replacements = settings.clone();
    without_replacements.retain(|it| !is_replacement(it));
    if formatted_directory(settings, default).is_none()
        && let Some(kept) = formatted_directory(&without_replacements, default)
    {
        let variable = &replacement.origin;
        let dir = &replacement.value;
        warn!("{variable} is ignored: {dir} is empty and {kept} has data; move the data to use it");
        *settings = without_replacements;
    }
}

/// Whether a setting is a data directory that one of Bitnami's variables has set.
fn is_replacement(setting: &Setting) -> bool {
    let is_directory = ["log.dirs", "log.dir", "metadata.log.dir"].contains(&setting.name.as_str());
    is_directory && foreign::bitnami_variable(setting).is_some()
}

/// The first formatted one of the log directories that these settings select.
fn formatted_directory(settings: &[Setting], default: &str) -> Option<String> {
    let last = |name: &str| settings.iter().rfind(|it| it.name == name);
    let setting = last("log.dirs").or_else(|| last("log.dir"));
    let mut directories = parse_list(setting.map_or(default, |it| &it.value)).into_iter();
    directories.find(|dir| directory_presence(dir) == DirectoryState::Formatted)
}

/// Earlier releases ignored `log.dir` on a node without a file. Data that such a node has stored in
/// the default directory stays in use.
fn keep_default_directory(pairs: &mut Vec<(String, String)>) {
    let given = properties::last_values(pairs);
    let is_formatted = |dir: &str| directory_presence(dir) == DirectoryState::Formatted;
    if let (Some(dir), None) = (given.get("log.dir"), given.get("log.dirs"))
        && !is_formatted(dir)
        && is_formatted(DEFAULT_DATA_DIR)
    {
        warn!("log.dir is ignored: {dir} is empty and {DEFAULT_DATA_DIR} has data; set log.dirs");
        pairs.push(("log.dirs".to_owned(), DEFAULT_DATA_DIR.to_owned()));
    }
}

/// Logs an error for each misspelled option. The other unknown options share one warning, or one for
/// each consequence if they belong to other set-ups. Returns the messages.
fn log_unknown_options(unknown: &[String], settings: &[Setting]) -> Vec<String> {
    let mut messages = Vec::new();
    let mut by_consequence: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
    for name in unknown {
        let described = origin::describe_unknown_option(name, settings);
        if spelling::meant_option(name).is_some() {
            let message =
                format!("a node has no option {described}: correct the name, or remove the option");
            error!("{message}");
            messages.push(message);
            continue;
        }
        let names = by_consequence.entry(foreign::consequence_of_ignoring(name));
        names.or_default().push(described);
    }
    for (consequence, names) in by_consequence {
        let names = names.join(", ");
        let message = match consequence {
            Some(consequence) => format!("ignoring {names}: {consequence}"),
            None => format!("unknown options, ignored: {names}"),
        };
        warn!("{message}");
        messages.push(message);
    }
    messages
}

/// Reads and checks the options of a properties file alone.
pub fn load_file(path: &Path) -> Result<BrokerConfig, String> {
    let mut settings = read_file(path)?;
    replace_placeholders(&mut settings).map_err(|error| error.to_string())?;
    ignore_urls_of_clients(&mut settings);
    ignore_invalid_values(&mut settings);
    read_files_with_users(&mut settings)?;
    let pairs = settings.into_iter().map(|one| (one.name, one.value));
    let config = BrokerConfig::from_properties(&pairs.collect::<Vec<_>>());
    let (mut config, _) = config.map_err(|error| error.to_string())?;
    config.system_properties = read_system_properties();
    Ok(config)
}

/// Sets the options for Bitnami's users from the files that variables with `_FILE` name.
fn read_files_with_users(settings: &mut Vec<Setting>) -> Result<(), String> {
    for name in bitnami_users::OPTIONS {
        let mut all = settings.iter().rev();
        let found = all.find(|it| it.name.strip_suffix(".file") == Some(name));
        let Some(file) = found.filter(|it| !it.value.is_empty()) else {
            continue;
        };
        let bytes = Disk.read(Path::new(&file.value));
        let bytes = bytes.map_err(|why| format!("{}: {}: {why}", file.origin, file.value))?;
        settings.push(Setting {
            name: name.to_owned(),
            value: encoding::decode(&bytes)
                .text
                .trim_end_matches(['\r', '\n'])
                .to_owned(),
            java_value: None,
            origin: file.origin.clone(),
        });
    }
    Ok(())
}

/// Reads the options of a properties file.
fn read_file(path: &Path) -> Result<Vec<Setting>, String> {
    let name = path.display().to_string();
    let bytes = Disk.read(path).map_err(|why| format!("{name}: {why}"))?;
    let text = encoding::decode(&bytes);
    for line in properties::broken_continuations(&text.text) {
        warn!(
            "line {line} of {name} ends in whitespace after a backslash, so it does not continue \
             on the next line"
        );
    }
    origin::settings_from_file(&text, &name).map_err(|why| format!("{name}: {why}"))
}

/// The settings of the file, the variables and the command line, in this order.
pub fn collect_settings(start: &StartArgs) -> Result<Vec<Setting>, String> {
    let mut settings = match &start.config {
        Some(path) => read_file(path)?,
        None => Vec::new(),
    };
    let variables = (!start.ignores_variables).then(variables);
    for (name, value) in variables.unwrap_or_default() {
        if name == system_properties::VARIABLE && system_properties::has_unused_words(&value) {
            info!(
                "{name} has no effect, except for the properties of SASL: there is no Java virtual machine"
            );
        }
        if let Some((_, why)) = JVM_VARIABLES.iter().find(|(known, _)| *known == name) {
            if name == system_properties::JMX_VARIABLE
                && value.contains(system_properties::JAAS_FILE)
            {
                info!("{name} has no effect, except for the properties of SASL: {why}");
            } else if !value.is_empty() {
                info!("{name} has no effect: {why}");
            }
            continue;
        }
        if let Some(option) = origin::option_of_lower_case_variable(&name) {
            warn!("{name} does not set {option}: variables for options must begin with KAFKA_");
        }
        let setting = origin::setting_from_variable(&name, &value);
        settings.extend(setting.map_err(|_| {
            format!(
                "{name}: a backslash before u needs four hexadecimal digits after it: write \\\\ \
                 where a backslash is meant"
            )
        })?);
    }
    let http = start.metrics.iter();
    let http = http.map(|address| ("http.address".to_owned(), address.to_string()));
    let arguments = start.overrides.iter().cloned().chain(http);
    settings.extend(arguments.map(|(name, value)| Setting {
        name,
        value,
        java_value: None,
        origin: Origin::CommandLine,
    }));
    Ok(settings)
}

/// All environment variables. If two set the same option, the later one applies.
pub fn variables() -> Vec<(String, String)> {
    let decode = |(name, value)| (decode_variable(name), decode_variable(value));
    let mut variables: Vec<_> = std::env::vars_os().map(decode).collect();
    variables.sort_by_key(|(name, _)| properties::takes_precedence(name));
    variables
}

/// Decodes the value of an environment variable like the text of a file.
fn decode_variable(value: OsString) -> String {
    match value.into_string() {
        Ok(text) => text,
        Err(value) => encoding::decode(&value.into_vec()).text,
    }
}

fn directory_presence(directory: &str) -> DirectoryState {
    let directory = Path::new(directory);
    match (
        Disk.exists(&directory.join(META_PROPERTIES)),
        Disk.exists(directory),
    ) {
        (true, _) => DirectoryState::Formatted,
        (false, true) => DirectoryState::Exists,
        (false, false) => DirectoryState::Missing,
    }
}

/// Replaces each `${provider:key}` with the value from that provider in `config.providers`.
pub fn replace_placeholders(settings: &mut [Setting]) -> Result<(), ConfigError> {
    let all: OptionValues = settings
        .iter()
        .map(|one| (one.name.clone(), one.value.clone()))
        .collect();
    let providers = Providers::declared_in(&all)?;
    for setting in settings {
        // A value that a later setting replaces may name a file that does not exist here.
        if all.get(&setting.name) != Some(&setting.value) {
            continue;
        }
        let value = providers.resolve(&setting.name, &setting.value)?;
        if value != setting.value {
            setting.value = value;
            setting.java_value = None;
        }
    }
    Ok(())
}
