//! The levels of features that this release supports, and the message for metadata of other ones.

use std::collections::BTreeMap;
use std::fmt;

use super::image::brokers::SupportedLevels;
use super::image::features::{
    DEAD_LETTERS_LEVEL, ELIGIBLE_LEADER_REPLICAS_VERSION, GROUP_VERSION, KRAFT_VERSION,
    SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION,
};
use super::record::{Record, RecordType};
use super::version::{METADATA_VERSION, MetadataVersion};
use barnabas_base::version::RELEASE;

/// The levels of a feature that a node does not know.
pub const DISABLED: SupportedLevels = up_to(0);

/// The levels of each feature that Kafka 4.4 supports, in the order of its ApiVersions response.
pub const SUPPORTED_FEATURES: [(&str, SupportedLevels); 7] = [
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

/// Something that the metadata requires and this release does not support. The error message says
/// what an operator can do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unsupported {
    /// Features with their finalized levels.
    Levels(Vec<(String, i16)>),
    /// A record that no supported level has.
    Record(RecordType),
}

/// Fails if this release lacks one of the finalized levels.
pub fn check_levels<'a>(
    levels: impl IntoIterator<Item = (&'a str, i16)>,
) -> Result<(), Unsupported> {
    let lacking = levels.into_iter().filter(|(name, level)| {
        let SupportedLevels { min, max } = supported_levels(name);
        *level != 0 && !(min..=max).contains(level)
    });
    let lacking: Vec<_> = lacking.map(|(name, it)| (name.to_owned(), it)).collect();
    if lacking.is_empty() {
        Ok(())
    } else {
        Err(Unsupported::Levels(lacking))
    }
}

/// The levels at the end of a sequence of records, and its first record of an unknown type. Only
/// the records that decide about levels are decoded.
#[derive(Debug, Default)]
pub struct LevelScan {
    levels: BTreeMap<String, i16>,
    /// The levels at the start of the open metadata transaction, which an abort restores.
    before_transaction: Option<BTreeMap<String, i16>>,
    unknown: Option<RecordType>,
}

impl LevelScan {
    /// Adds the value of a metadata record. A malformed one is left to the replay.
    pub fn add_record(&mut self, value: &[u8]) {
        let Some(found) = RecordType::of(value) else {
            return;
        };
        if !found.is_known() {
            self.unknown.get_or_insert(found);
        } else if found.affects_levels()
            && let Ok(record) = Record::decode(value)
        {
            self.apply(record);
        }
    }

    fn apply(&mut self, record: Record) {
        if let Record::FeatureLevel(it) = record {
            self.set_level(&it.name, it.feature_level);
        } else if let Record::BeginTransaction(_) = record {
            self.before_transaction = Some(self.levels.clone());
        } else if let Some(before) = self.before_transaction.take()
            && let Record::AbortTransaction(_) = record
        {
            self.levels = before;
        }
    }

    pub fn set_level(&mut self, name: &str, level: i16) {
        self.levels.insert(name.to_owned(), level);
    }

    /// Whether a record has finalized a metadata.version.
    pub fn has_metadata_version(&self) -> bool {
        self.levels.contains_key(METADATA_VERSION)
    }

    /// Fails unless this release can serve the metadata. A level that was lowered again is no
    /// obstacle, but the records of that level are.
    pub fn check(&self) -> Result<(), Unsupported> {
        check_levels(self.levels.iter().map(|(name, it)| (name.as_str(), *it)))?;
        self.unknown.map(Unsupported::Record).map_or(Ok(()), Err)
    }
}

/// The levels of a feature that this release supports.
pub fn supported_levels(feature: &str) -> SupportedLevels {
    let known = SUPPORTED_FEATURES.iter().find(|(name, _)| *name == feature);
    known.map_or(DISABLED, |(_, levels)| *levels)
}

/// Whether Kafka 4.1 lacks this level of a feature.
pub fn is_newer_than_kafka_4_1(feature: &str, level: i16) -> bool {
    match feature {
        METADATA_VERSION => level >= MetadataVersion::KAFKA_4_2.0,
        SHARE_VERSION => level >= DEAD_LETTERS_LEVEL,
        STREAMS_VERSION => level > 0,
        _ => level > supported_levels(feature).max,
    }
}

const fn up_to(max: i16) -> SupportedLevels {
    SupportedLevels { min: 0, max }
}

/// The newest release of Kafka whose levels are supported, such as `4.4`.
pub fn newest_release() -> &'static str {
    let name = MetadataVersion::NEWEST.name().unwrap_or_default();
    name.split('-').next().unwrap_or_default()
}

impl Unsupported {
    /// What this release lacks, without the way out.
    pub fn cause(&self) -> String {
        let release = newest_release();
        let lacking = match self {
            Self::Levels(levels) => {
                let described = levels.iter().map(|(name, it)| describe_level(name, *it));
                described.collect::<Vec<_>>().join(" and ")
            }
            Self::Record(RecordType { kind, version, .. }) => {
                format!("metadata records of type {kind} in version {version}")
            }
        };
        if self.is_too_old() {
            format!("a release before Kafka 3.3: Barnabas {RELEASE} lacks {lacking}")
        } else {
            format!("a release after Kafka {release}: Barnabas {RELEASE} lacks {lacking}")
        }
    }

    fn is_too_old(&self) -> bool {
        let is_old = |(name, level): &(String, i16)| *level < supported_levels(name).min;
        matches!(self, Self::Levels(levels) if levels.iter().any(is_old))
    }

    /// What an operator can do.
    pub fn way_out(&self) -> String {
        const TOOL: &str = "kafka-features.sh --bootstrap-server HOST:PORT";
        const NEWER: &str = "Use a newer release of Barnabas, or run the previous software again";
        match self {
            Self::Levels(_) if self.is_too_old() => format!(
                "Run the previous software again, and raise the level with `{TOOL} upgrade \
                 --feature {METADATA_VERSION}={}`.",
                MetadataVersion::OLDEST.0
            ),
            Self::Levels(levels) => {
                let lowered = levels.iter().map(|(name, _)| {
                    let max = supported_levels(name).max;
                    format!(" --feature {}={max}", name.escape_debug())
                });
                format!(
                    "{NEWER} and lower the levels with `{TOOL} downgrade{}`. That fails if metadata \
                     would be lost.",
                    lowered.collect::<String>()
                )
            }
            Self::Record(_) => format!(
                "{NEWER} until it has written a snapshot without such records \
                 (metadata.log.max.snapshot.interval.ms)."
            ),
        }
    }
}

fn describe_level(name: &str, level: i16) -> String {
    match supported_levels(name) {
        DISABLED => format!("the feature {} (level {level})", name.escape_debug()),
        SupportedLevels { min, max } => format!("{name} {level} (it supports {min} to {max})"),
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the metadata is of {}. {}", self.cause(), self.way_out())
    }
}

impl std::error::Error for Unsupported {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::feature_records;
    use crate::record::{
        AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, FeatureLevelRecord,
    };
    use crate::releases::FEATURES;
    use barnabas_os::random::TestRng;

    fn encoded(record: impl Into<Record>) -> Vec<u8> {
        record.into().encode(MetadataVersion::NEWEST)
    }

    fn level(name: &str, feature_level: i16) -> Vec<u8> {
        encoded(FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
        })
    }

    fn check(values: &[Vec<u8>]) -> Result<(), String> {
        let mut scan = LevelScan::default();
        values.iter().for_each(|value| scan.add_record(value));
        scan.check().map_err(|why| why.to_string())
    }

    #[track_caller]
    fn assert_refused(values: &[Vec<u8>], words: &[&str]) {
        let message = check(values).unwrap_err();
        assert!(words.iter().all(|it| message.contains(it)), "{message}");
    }

    #[test]
    fn the_levels_of_all_releases_are_supported() {
        for version in MetadataVersion::OLDEST.0..=MetadataVersion::NEWEST.0 {
            let records = feature_records(&MetadataVersion(version).default_levels());
            let values: Vec<_> = records.into_iter().map(encoded).collect();
            assert_eq!(check(&values), Ok(()));
        }
        for feature in &FEATURES {
            assert_eq!(supported_levels(feature.name).max, feature.newest);
        }
    }

    #[test]
    fn a_refusal_names_each_level_and_the_command_that_lowers_it() {
        let values = [level(METADATA_VERSION, 34), level("new\n.version", 2)];
        let words = [
            "a release after Kafka 4.4",
            "metadata.version 34 (it supports 7 to 33) and the feature new\\n.version (level 2)",
            "downgrade --feature metadata.version=33 --feature new\\n.version=0`",
        ];
        assert_refused(&values, &words);
        let words = ["before Kafka 3.3", "upgrade --feature metadata.version=7"];
        assert_refused(&[level(METADATA_VERSION, 6)], &words);
    }

    #[test]
    fn a_level_that_was_lowered_or_aborted_is_no_obstacle() {
        let raised = level(SHARE_VERSION, 3);
        let lowered = level(SHARE_VERSION, 2);
        assert_eq!(check(&[raised.clone(), lowered]), Ok(()));
        assert_eq!(check(&[level("new", 1), level("new", 0)]), Ok(()));
        let begin = encoded(BeginTransactionRecord::default());
        let abort = encoded(AbortTransactionRecord::default());
        assert_eq!(check(&[begin.clone(), raised.clone(), abort]), Ok(()));
        let end = encoded(EndTransactionRecord::default());
        assert_refused(&[begin, raised, end], &["share.version 3"]);
    }

    #[test]
    fn an_unknown_record_is_named_unless_a_level_explains_it() {
        assert_refused(&[vec![1, 30, 0, 0]], &["type 30 in version 0", "snapshot"]);
        assert_refused(&[vec![1, 0, 5, 0]], &["type 0 in version 5"]);
        assert_refused(&[vec![2, 0, 0, 0]], &["type 0 in version 0"]);
        let values = [vec![1, 30, 0, 0], level(METADATA_VERSION, 35)];
        assert_refused(&values, &["metadata.version 35"]);
    }

    #[test]
    fn mutated_records_cause_no_panic() {
        let mut random = TestRng(1);
        for _ in 0..5000 {
            let mut value = level(METADATA_VERSION, 33);
            let at = random.next_below(value.len());
            value[at] = random.next_u64().to_be_bytes()[0];
            value.truncate(1 + random.next_below(2 * value.len()));
            let _ = check(&[value]);
        }
    }
}
