//! The releases of Kafka by their metadata.version, and the levels of the other features that a new
//! cluster gets (org.apache.kafka.server.common.Feature).

use super::image::features::{
    DEAD_LETTERS_LEVEL, ELIGIBLE_LEADER_REPLICAS_VERSION, GROUP_VERSION, KRAFT_VERSION,
    SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION,
};
use super::version::{METADATA_VERSION, MetadataVersion};

/// The names of the levels of metadata.version, from `MetadataVersion::OLDEST` (level 7) on.
const NAMES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// A feature other than metadata.version.
#[derive(Debug)]
pub struct Feature {
    pub name: &'static str,
    /// The highest level that may be used in production.
    pub newest: i16,
    /// The default levels in a new cluster, ascending, each with the lowest metadata.version that
    /// has this default. In older versions the default is 0.
    defaults: &'static [(i16, MetadataVersion)],
}

/// All features other than metadata.version, in the order in which Kafka's tools list them.
pub const FEATURES: [Feature; 6] = [
    Feature {
        name: KRAFT_VERSION,
        newest: 1,
        defaults: &[(1, MetadataVersion(21))],
    },
    Feature {
        name: TRANSACTION_VERSION,
        newest: 2,
        defaults: &[(2, MetadataVersion(24))],
    },
    Feature {
        name: GROUP_VERSION,
        newest: 1,
        defaults: &[(1, MetadataVersion(22))],
    },
    Feature {
        name: ELIGIBLE_LEADER_REPLICAS_VERSION,
        newest: 1,
        defaults: &[(1, MetadataVersion(26))],
    },
    Feature {
        name: SHARE_VERSION,
        newest: 2,
        defaults: &[
            (1, MetadataVersion::KAFKA_4_2),
            (DEAD_LETTERS_LEVEL, MetadataVersion::KAFKA_4_4),
        ],
    },
    Feature {
        name: STREAMS_VERSION,
        newest: 1,
        defaults: &[(1, MetadataVersion(29))],
    },
];

impl Feature {
    /// The level in a new cluster with this metadata.version.
    pub fn default_level(&self, version: MetadataVersion) -> i16 {
        let reached = self.defaults.iter().rfind(|(_, since)| version >= *since);
        reached.map_or(0, |(level, _)| *level)
    }

    /// The feature that a level of this one depends on, with its lowest level.
    pub fn dependency(&self, level: i16) -> Option<(&'static str, MetadataVersion)> {
        let needs_version = self.name == ELIGIBLE_LEADER_REPLICAS_VERSION && level > 0;
        needs_version.then_some((METADATA_VERSION, MetadataVersion::ELIGIBLE_LEADER_REPLICAS))
    }
}

impl MetadataVersion {
    /// The name of this level, such as `4.1-IV1`.
    pub fn name(self) -> Option<&'static str> {
        let index = usize::try_from(self.0.checked_sub(Self::OLDEST.0)?).ok()?;
        NAMES.get(index).copied()
    }

    /// The levels of all features in a new cluster of this metadata.version, except kraft.version,
    /// which depends on how the voters are chosen.
    pub fn default_levels(self) -> Vec<(&'static str, i16)> {
        let others = FEATURES.iter().filter(|it| it.name != KRAFT_VERSION);
        let others = others.map(|feature| (feature.name, feature.default_level(self)));
        others.chain([(METADATA_VERSION, self.0)]).collect()
    }

    /// Parses the name of a level, or of a release such as `4.1` or `4.1.2`, which stands for its
    /// newest level.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut parts = name.split('.');
        let release = format!("{}.{}", parts.next()?, parts.next()?);
        let is_named = |known: &&str| {
            let newest_of_release = known.split('-').next() == Some(&release);
            **known == release || newest_of_release
        };
        let index = NAMES.iter().rposition(is_named)?;
        Some(Self(Self::OLDEST.0 + i16::try_from(index).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::{default_feature_records, feature_records};

    #[test]
    fn releases_are_found_by_name() {
        assert_eq!(
            NAMES.len(),
            usize::try_from(MetadataVersion::NEWEST.0 - 6).unwrap()
        );
        for (name, level) in [
            ("4.4", 33),
            ("4.3.1", 30),
            ("4.2", 29),
            ("4.1", 27),
            ("4.1.2", 27),
            ("4.1-IV0", 26),
            ("3.9", 21),
            ("3.3.1", 7),
            ("3.5-IV2", 11),
        ] {
            assert_eq!(
                MetadataVersion::from_name(name),
                Some(MetadataVersion(level)),
                "{name}"
            );
        }
        for name in ["3.2", "4.5", "4", "", "bogus", "4.1-IV2"] {
            assert_eq!(MetadataVersion::from_name(name), None, "{name}");
        }
        assert_eq!(MetadataVersion::NEWEST.name(), Some("4.4-IV2"));
        for level in [34, 6, i16::MIN] {
            assert_eq!(MetadataVersion(level).name(), None);
        }
    }

    #[test]
    fn a_cluster_that_formats_itself_has_the_default_levels_and_share_groups() {
        let mut levels = MetadataVersion::DEFAULT.default_levels();
        levels.push((SHARE_VERSION, 1));
        assert_eq!(feature_records(&levels), default_feature_records());
    }

    #[test]
    fn newer_releases_enable_share_groups_and_streams_groups() {
        for (version, share, streams) in [(27, 0, 0), (28, 1, 0), (30, 1, 1), (31, 2, 1)] {
            let levels = MetadataVersion(version).default_levels();
            assert!(levels.contains(&(SHARE_VERSION, share)), "{version}");
            assert!(levels.contains(&(STREAMS_VERSION, streams)), "{version}");
        }
    }
}
