//! Changes of finalized feature levels (FeatureControlManager, KIP-584).

use std::collections::BTreeMap;

use barnabas_base::NodeId;
use barnabas_base::logging::warn;
use barnabas_config::order;
use barnabas_config::share::DEAD_LETTER_TOPIC;
use barnabas_metadata::image::brokers::SupportedLevels;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::features::{
    DEAD_LETTERS_LEVEL, ELIGIBLE_LEADER_REPLICAS_VERSION, KRAFT_VERSION, SHARE_VERSION,
};
use barnabas_metadata::record::{ClearElrRecord, FeatureLevelRecord, NoOpRecord, Record};
use barnabas_metadata::support::{DISABLED, SUPPORTED_FEATURES, supported_levels};
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_protocol::error::{ErrorCode, Refusal};

use super::awaited_replicas::AwaitedIn;
use super::decision::{ControllerResult, Decision};
use super::requests::{FeatureUpdate, UpdateFeatures, UpgradeType};
use super::state::ControllerState;

const LOGGER: &str = "barnabas::controller::features";

/// Dependencies between features: (feature, level, required feature, its minimum level). The
/// feature can have this level or a higher one only if the required feature has its minimum level.
const DEPENDENCIES: [(&str, i16, &str, i16); 1] = [(
    ELIGIBLE_LEADER_REPLICAS_VERSION,
    1,
    METADATA_VERSION,
    MetadataVersion::ELIGIBLE_LEADER_REPLICAS.0,
)];

#[cfg(any(test, feature = "sim"))]
pub(super) fn supported_features() -> Vec<barnabas_metadata::record::FeatureRange> {
    let range = |(name, levels): &(&str, SupportedLevels)| levels.to_range(name);
    SUPPORTED_FEATURES.iter().map(range).collect()
}

impl ControllerState {
    /// Handles UpdateFeatures: changes the levels of all requested features or of none.
    pub(super) fn update_features(&self, request: &UpdateFeatures) -> ControllerResult<()> {
        // If a feature name appears more than once, the last update wins, as in Kafka's map.
        let updates: BTreeMap<_, _> = request.updates.iter().map(|u| (&u.name, u)).collect();
        let mut updates: Vec<_> = updates.into_values().collect();
        // Kafka returns the first error that it finds in the iteration order of its hash map.
        order::sort_like_kafka(&mut updates, |update| &update.name);
        let mut records = Vec::new();
        for update in &updates {
            let updated = self.update_feature(update, &updates, request);
            records.extend(updated.map_err(|why| {
                let message = format!(
                    "The update failed for all features since the following feature had an error: \
                     {why}"
                );
                Refusal::new(ErrorCode::InvalidUpdateVersion, message)
            })?);
        }
        Ok(Decision { records, reply: () }.without_records_if(request.validate_only))
    }

    /// Creates the records that finalize one feature. `all` are the updates of the whole request,
    /// as features can depend on each other.
    fn update_feature(
        &self,
        update: &FeatureUpdate,
        all: &[&FeatureUpdate],
        request: &UpdateFeatures,
    ) -> Result<Vec<Record>, String> {
        let name = update.name.as_str();
        let level = update.level;
        let invalid = |why: &str| {
            Err(format!(
                "Invalid update version {level} for feature {name}. {why}"
            ))
        };
        if update.kind == UpgradeType::Unknown {
            return invalid("The controller does not support the given upgrade type.");
        }
        if level < 0 {
            return invalid("A feature version cannot be less than 0.");
        }
        if let Some(why) = self.unsupported_level_error(name, level, &request.other_voters) {
            return invalid(&why);
        }
        let current = self.finalized_level(name);
        if level < current && update.kind == UpgradeType::Upgrade {
            return invalid(
                "Can't downgrade the version of this feature without setting the upgrade type to \
                 either safe or unsafe downgrade.",
            );
        }
        if level > current && update.kind != UpgradeType::Upgrade {
            return invalid("Can't downgrade to a newer version.");
        }
        if name == METADATA_VERSION {
            check_metadata_version(current, update)?;
        } else if name == KRAFT_VERSION && level < current {
            return invalid("Can't downgrade the version of this feature.");
        } else if name == KRAFT_VERSION && level > current && !request.has_identified_voters {
            return Err(format!(
                "Invalid upgrade of {name} to KRAFT_VERSION_{level} because not all of the voters \
                 support it"
            ));
        } else if let Some(why) = self.dependency_error(name, level, all) {
            return invalid(&why);
        }
        if level == current {
            return Ok(Vec::new());
        }
        Ok(self.feature_level_records(name, level))
    }

    /// If `records` give a group a dead-letter topic, adds the record that raises share.version to
    /// the level that such topics need. This happens only on a single node with share groups
    /// enabled, because a larger cluster may still have to return to Kafka 4.1, which lacks that
    /// level. Otherwise only a warning is logged.
    pub(super) fn enable_dead_letters(&self, records: &mut Vec<Record>) {
        let names_topic = |record: &Record| {
            matches!(record, Record::Config(it)
                if it.resource_type == ResourceType::Group.code()
                    && it.name == DEAD_LETTER_TOPIC
                    && it.value.as_deref().is_some_and(|topic| !topic.trim().is_empty()))
        };
        let level = self.finalized_level(SHARE_VERSION);
        if level >= DEAD_LETTERS_LEVEL || !records.iter().any(names_topic) {
            return;
        }
        if level > 0 && self.is_alone() {
            records.extend(self.feature_level_records(SHARE_VERSION, DEAD_LETTERS_LEVEL));
            warn!(
                "raising {SHARE_VERSION} to {DEAD_LETTERS_LEVEL} for a dead-letter topic; before a \
                 return to Kafka 4.1 or an earlier release of Barnabas, run `barnabas features \
                 downgrade --feature {SHARE_VERSION}=1`"
            );
            return;
        }
        warn!(
            "{DEAD_LETTER_TOPIC} has no effect while {SHARE_VERSION} is {level}; to change that, run \
             `barnabas features upgrade --feature {SHARE_VERSION}={DEAD_LETTERS_LEVEL}`"
        );
    }

    /// Whether this node is the only broker and the only controller that the cluster has registered.
    fn is_alone(&self) -> bool {
        let id = self.settings.node_id;
        let controllers = self.image.controllers.sorted();
        self.settings.started_as_only_voter
            && matches!(self.image.brokers.sorted()[..], [only] if only.id == id)
            && controllers.iter().all(|it| it.id == id)
    }

    fn finalized_level(&self, name: &str) -> i16 {
        if name == KRAFT_VERSION {
            self.kraft_version
        } else {
            self.image.features.feature_level(name)
        }
    }

    /// Returns an error message if the feature is unknown, or if it depends on another feature that
    /// neither has the required level nor gets it in the same request
    /// (org.apache.kafka.server.common.Feature.validateVersion).
    fn dependency_error(&self, name: &str, level: i16, all: &[&FeatureUpdate]) -> Option<String> {
        if SUPPORTED_FEATURES.iter().all(|(known, _)| *known != name) {
            return Some(format!("Feature {name} not found."));
        }
        let (_, _, needed, least) = DEPENDENCIES
            .iter()
            .find(|(feature, from, _, _)| *feature == name && level >= *from)?;
        let requested = all.iter().find(|update| update.name == *needed);
        let level_after = requested.map(|update| update.level);
        let level_after = level_after.unwrap_or_else(|| self.finalized_level(needed));
        (level_after < *least).then(|| {
            format!(
                "{name} could not be set to {level} because it depends on {needed} level {least}"
            )
        })
    }

    /// Creates the record that sets the level of a feature, and the records that must accompany it.
    fn feature_level_records(&self, name: &str, feature_level: i16) -> Vec<Record> {
        let mut records = Vec::new();
        if name == ELIGIBLE_LEADER_REPLICAS_VERSION {
            if feature_level > 0 {
                records.extend(self.min_isr_records_for_elr());
            } else {
                records.push(ClearElrRecord::default().into());
                self.keep_awaited_replicas(&mut records, AwaitedIn::Isr);
            }
        }
        records.push(Record::FeatureLevel(FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
        }));
        if name == METADATA_VERSION {
            records.extend(self.deferred_registration_records(MetadataVersion(feature_level)));
        }
        if name == KRAFT_VERSION {
            // The Raft quorum replaces this record and the one before it by two control records,
            // for the version and the voters (LeaderState.maybeAppendUpgradedKRaftVersion). The
            // NoOpRecord keeps the offsets equal.
            records.push(NoOpRecord::default().into());
        }
        records
    }

    /// Returns an error message if a registered broker or controller does not support this level of
    /// the feature.
    fn unsupported_level_error(&self, name: &str, level: i16, voters: &[NodeId]) -> Option<String> {
        let id = self.settings.node_id;
        let own = supported_levels(name);
        if let Some(why) = level_range_error(&format!("Local controller {id}"), own, level) {
            return Some(why);
        }
        let error = |node: String, features: &BTreeMap<String, SupportedLevels>| {
            let levels = features.get(name).copied().unwrap_or(DISABLED);
            level_range_error(&node, levels, level)
        };
        let mut brokers = self.image.brokers.sorted().into_iter();
        if let Some(why) = brokers.find_map(|b| error(format!("Broker {}", b.id), &b.features)) {
            return Some(why);
        }
        if self.metadata_version() < MetadataVersion::CONTROLLER_REGISTRATIONS {
            return None;
        }
        let controllers = self.image.controllers.sorted().into_iter();
        let mut others = controllers.filter(|controller| controller.id != id);
        if let Some(why) = others.find_map(|c| error(format!("Controller {}", c.id), &c.features)) {
            return Some(why);
        }
        let known = |voter| voter == id || self.image.controllers.registration(voter).is_some();
        let missing = voters.iter().find(|voter| !known(**voter))?;
        Some(format!(
            "controller {missing} has not registered, and may not support this feature"
        ))
    }
}

/// Returns an error message unless `level` is within the `levels` that the node `who` supports.
fn level_range_error(who: &str, levels: SupportedLevels, level: i16) -> Option<String> {
    let SupportedLevels { min, max } = levels;
    if (min..=max).contains(&level) {
        None
    } else if max == 0 {
        Some(format!("{who} does not support this feature."))
    } else if min == max {
        Some(format!("{who} only supports versions {min}"))
    } else {
        Some(format!("{who} only supports versions {min}-{max}"))
    }
}

/// Refuses a downgrade of metadata.version that would lose metadata.
fn check_metadata_version(current: i16, update: &FeatureUpdate) -> Result<(), String> {
    let level = update.level;
    let loses_something = MetadataVersion(current).loses_metadata_at(MetadataVersion(level));
    let why = match update.kind {
        _ if !loses_something => return Ok(()),
        UpgradeType::UnsafeDowngrade => {
            "Unsafe metadata downgrade is not supported in this version."
        }
        UpgradeType::Upgrade | UpgradeType::SafeDowngrade | UpgradeType::Unknown => {
            "Refusing to perform the requested downgrade because it might delete metadata \
             information."
        }
    };
    Err(if MetadataVersion(current) < MetadataVersion::KAFKA_4_2 {
        format!("Invalid metadata.version {level}. {why}")
    } else {
        format!("Unsupported metadata.version downgrade from {current} to {level}. {why}")
    })
}
