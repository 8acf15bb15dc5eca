//! The release of Kafka whose behaviour a cluster has, and the options that differ between releases.
//!
//! Bug fixes, and rules that only accept more input, apply in every cluster. A deliberate change
//! that a working client could notice depends on `metadata.version`, so that installing a new
//! binary alone breaks nothing.
//!
//! Every option has its effect at every level. These are the changes that clients see:
//!
//! - 4.2: listeners and log directories are described as lists, and lists without repeated items.
//! - 4.3: the options of a group have those of the broker as synonyms. Topics that are created
//!   automatically get the controller's defaults, unless the broker sets its own.
//! - 4.4: topics are described with the options that 4.1 refuses. Refusals of a group's options
//!   name the limits as numbers.
//!
//! Values that only Kafka 4.1 accepts, such as lists with empty items, stay valid.

/// A minor release of Apache Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    V4_1,
    V4_2,
    V4_3,
    V4_4,
}

/// A default that has changed.
pub(super) struct ChangedDefault {
    name: &'static str,
    /// The first release with the newer default.
    since: Release,
    older: Option<&'static str>,
    newer: &'static str,
}

impl Release {
    /// The release that has introduced a level of `metadata.version`, or 4.1 for older levels.
    pub fn at_level(metadata_version: i16) -> Self {
        match metadata_version {
            ..28 => Self::V4_1,
            28..30 => Self::V4_2,
            30 => Self::V4_3,
            31.. => Self::V4_4,
        }
    }

    /// The lowest level of `metadata.version` that [`Self::at_level`] maps to this release or a later one.
    fn first_level(self) -> i16 {
        let level = (1..).find(|level| Self::at_level(*level) >= self);
        level.expect("every release has a level")
    }
}

impl ChangedDefault {
    /// The change of the default of a broker's or a group's option, if there is one.
    pub(super) fn of(name: &str) -> Option<&'static Self> {
        CHANGED_DEFAULTS.iter().find(|it| it.name == name)
    }

    /// The default in a release; `None` for null.
    pub(super) fn in_release(&self, release: Release) -> Option<&'static str> {
        if release < self.since {
            self.older
        } else {
            Some(self.newer)
        }
    }

    /// A sentence for the reference, unless the defaults only differ in their spelling.
    pub(super) fn note(&self) -> Option<String> {
        let older = self.older?;
        let level = self.since.first_level();
        Some(format!(
            "Below `metadata.version` {level} the default is {older}."
        ))
    }
}

const CHANGED_DEFAULTS: &[ChangedDefault] = &[
    ChangedDefault {
        name: "group.coordinator.append.linger.ms",
        since: Release::V4_2,
        older: Some("5"),
        newer: "-1",
    },
    ChangedDefault {
        name: "sasl.oauthbearer.expected.audience",
        since: Release::V4_2,
        older: None,
        newer: "",
    },
    ChangedDefault {
        name: "group.consumer.assignment.interval.ms",
        since: Release::V4_3,
        older: Some("0"),
        newer: "1000",
    },
    ChangedDefault {
        name: "consumer.assignment.interval.ms",
        since: Release::V4_3,
        older: Some("0"),
        newer: "1000",
    },
];
