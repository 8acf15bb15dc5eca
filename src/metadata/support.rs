//! The levels of features that this release supports.

use super::image::brokers::SupportedLevels;
use super::image::features::{
    ELIGIBLE_LEADER_REPLICAS_VERSION, GROUP_VERSION, KRAFT_VERSION, SHARE_VERSION, STREAMS_VERSION,
    TRANSACTION_VERSION,
};
use super::version::{METADATA_VERSION, MetadataVersion};

/// The levels of a feature that a node does not know.
pub(crate) const DISABLED: SupportedLevels = up_to(0);

/// The levels of each feature that Kafka 4.4 supports, in the order of its ApiVersions response.
pub(crate) const SUPPORTED_FEATURES: [(&str, SupportedLevels); 7] = [
    (GROUP_VERSION, up_to(1)),
    (STREAMS_VERSION, up_to(1)),
    (TRANSACTION_VERSION, up_to(2)),
    (ELIGIBLE_LEADER_REPLICAS_VERSION, up_to(1)),
    (KRAFT_VERSION, up_to(1)),
    (
        METADATA_VERSION,
        SupportedLevels {
            min: MetadataVersion::OLDEST.0,
            max: MetadataVersion::NEWEST.0,
        },
    ),
    (SHARE_VERSION, up_to(2)),
];

/// The levels of a feature that this release supports.
pub(crate) fn supported_levels(feature: &str) -> SupportedLevels {
    let known = SUPPORTED_FEATURES.iter().find(|(name, _)| *name == feature);
    known.map_or(DISABLED, |(_, levels)| *levels)
}

const fn up_to(max: i16) -> SupportedLevels {
    SupportedLevels { min: 0, max }
}
