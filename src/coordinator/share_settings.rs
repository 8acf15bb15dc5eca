//! Decides from the metadata whether share groups are served, and which options apply to one.

pub(crate) use crate::config::share::{OffsetReset, ShareSettings};
use crate::config::{BrokerConfig, OptionValues};
use crate::metadata::image::MetadataImage;
use crate::metadata::image::configs::{Resource, ResourceType};
use crate::metadata::image::features::{DEAD_LETTERS_LEVEL, SHARE_VERSION};

/// Whether the level of the cluster or the option of this broker enables share groups.
pub(crate) fn serves_share_groups(image: &MetadataImage, config: &BrokerConfig) -> bool {
    config.group_share_enable || image.features.feature_level(SHARE_VERSION) > 0
}

/// Whether all brokers know the state of a record that is on its way to a dead-letter topic.
pub(crate) fn serves_dead_letters(image: &MetadataImage) -> bool {
    image.features.feature_level(SHARE_VERSION) >= DEAD_LETTERS_LEVEL
}

impl ShareSettings {
    /// The settings of a group. It has no dead-letter topic while the cluster does not serve these.
    pub(crate) fn of(image: &MetadataImage, config: &BrokerConfig, group: &str) -> Self {
        let (resource, none) = (
            Resource::new(ResourceType::Group, group),
            OptionValues::new(),
        );
        let own = image.configs.options_of(&resource);
        let mut settings = Self::from_options(own.map_or(&none, |it| it), config);
        settings
            .dead_letter_topic
            .take_if(|_| !serves_dead_letters(image));
        settings
    }
}
