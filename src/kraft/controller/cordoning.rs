//! Cordoned log directories, which keep their replicas and get no new ones (KIP-1066). The option
//! names paths, which only the broker can resolve, so the broker reports the ids in its heartbeats.

use super::brokers::registration_change_record;
use super::requests::Heartbeat;
use super::state::ControllerState;
use barnabas_config::cordoned::CORDONED_LOG_DIRS;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::record::{ConfigRecord, Record};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::{ErrorCode, Refusal};

impl ControllerState {
    pub(super) fn supports_cordoning(&self) -> bool {
        self.metadata_version() >= MetadataVersion::CORDONED_DIRECTORIES
    }

    /// Creates a record if a heartbeat reports other cordoned directories than the registration has.
    pub(super) fn cordoning_record(&self, heartbeat: &Heartbeat) -> Option<Record> {
        let reported = heartbeat.cordoned_directories.as_ref();
        let reported = reported.filter(|_| self.supports_cordoning())?;
        let broker = self.image.brokers.registration(heartbeat.broker_id)?;
        let mut cordoned = broker.directories.clone();
        cordoned.retain(|directory| reported.contains(directory));
        if broker.cordoned_directories.as_ref() == Some(&cordoned) {
            return None;
        }
        Some(registration_change_record(broker.id, broker.epoch, |it| {
            it.cordoned_log_dirs = Some(cordoned);
        }))
    }

    /// Checks a change of `cordoned.log.dirs`. `is_forwarded` means that a broker has already
    /// checked the paths. A request that was sent directly to the controller may only remove paths,
    /// which is the way to change the option of a broker that is down.
    pub(super) fn check_cordoning(
        &self,
        resource: &Resource,
        records: &[ConfigRecord],
        is_forwarded: bool,
    ) -> Result<(), Refusal> {
        let change = records.iter().find(|it| it.name == CORDONED_LOG_DIRS);
        let Some(change) = change.filter(|_| resource.kind == ResourceType::Broker) else {
            return Ok(());
        };
        let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidConfig, message));
        let before = self.image.configs.option_value(resource, CORDONED_LOG_DIRS);
        // Releases without this option store it at any metadata.version, so removing it must be
        // possible at any metadata.version too.
        let is_removal = before.is_some() && change.value.is_none();
        if !self.supports_cordoning() && !is_removal {
            let level = MetadataVersion::CORDONED_DIRECTORIES.name();
            return refuse(format!(
                "The {CORDONED_LOG_DIRS} configuration value cannot be set because it requires \
                 metadata.version >= {}",
                level.unwrap_or_default()
            ));
        }
        let is_known = |path: &str| entries(before).any(|known| known == path);
        if is_forwarded || entries(change.value.as_deref()).all(is_known) {
            return Ok(());
        }
        // Kafka's message has two spaces too.
        refuse(format!(
            "When updating {CORDONED_LOG_DIRS} via controllers,  the new value must be a subset of \
             the current configuration value."
        ))
    }
}

/// The trimmed entries of a comma-separated list.
fn entries(list: Option<&str>) -> impl Iterator<Item = &str> {
    let list = list.filter(|list| !list.trim().is_empty());
    list.into_iter().flat_map(|it| it.split(',')).map(str::trim)
}
