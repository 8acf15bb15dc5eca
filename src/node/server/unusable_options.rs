//! The options whose values are valid as such, but which this node cannot use, and starts without.
//!
//! Release 0.5.0 ignored these options, and a file that has started it must still start. Going without
//! one of them deletes no records and admits no clients.

use super::backup;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::StoreLocation;
use barnabas_tiered_storage::store;
use barnabas_web_console::parse_base_path;

/// Returns each unusable option to its default. Returns a message for each, with the consequence and the
/// way out. Blocks on disk I/O.
pub(super) fn reset(config: &mut BrokerConfig) -> Vec<String> {
    let mut mistakes = Vec::new();
    if config.console.is_some()
        && let Err(why) = parse_base_path(&config.console_base_path)
    {
        mistakes.push(format!("the console is served only at /: {why}"));
        config.console_base_path.clear();
    }
    if !config.roles.broker {
        return mistakes;
    }
    if let Err(why) = check_anonymous_registry(config) {
        mistakes.push(format!("the registry's anonymous port stays closed: {why}"));
        config.anonymous_registry = None;
    }
    if let Some(StoreLocation::Bucket { .. }) = config.remote_store() {
        mistakes.extend(store::reset_unusable_options(config));
    }
    // `backup.enable` stays true. So the broker keeps the remote segments that existing cuts may need,
    // and reports the age of the backup, for which there is an alert.
    if let Err(why) = backup::check_options(config) {
        mistakes.push(format!("this broker saves no backup: {why}"));
    }
    mistakes
}

fn check_anonymous_registry(config: &BrokerConfig) -> Result<(), String> {
    const OPTION: &str = "schema.registry.anonymous.address";
    let Some(address) = &config.anonymous_registry else {
        return Ok(());
    };
    if config.registry.is_none() {
        return Err(format!("{OPTION} needs schema.registry.address"));
    }
    let others = [&config.registry, &config.console, &config.http];
    if address.port != 0 && others.contains(&&config.anonymous_registry) {
        return Err(format!(
            "{OPTION}={address} is the address of another port of this node"
        ));
    }
    let listener = config.anonymous_registry_listener();
    listener.map(drop).map_err(|why| why.message)
}
