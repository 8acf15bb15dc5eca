//! Facts about its own options that a broker announces in its registration, so that all nodes make
//! the same decisions where these options matter.
//!
//! An announcement is encoded as a supported feature that is never enabled. The controllers of
//! Apache Kafka and of earlier releases store unknown features, but would drop an unknown field of
//! a registration.

use super::image::brokers::{BrokerRegistration, SupportedLevels};

/// The levels of each announcement. They include 0, the level of a feature that is off.
pub const LEVELS: SupportedLevels = SupportedLevels { min: 0, max: 1 };

/// The broker has `schema.registry.address`.
pub const SCHEMA_REGISTRY: &str = "barnabas.schema.registry";

/// The broker has `backup.enable=true`, and can read cuts of the backup that are stored as
/// differences.
pub const BACKUP_DIFFERENCES: &str = "barnabas.backup.differences";

/// The broker keeps producers away from mirrored topics, and takes the records of a mirror.
pub const MIRRORS: &str = "barnabas.mirrors";

/// The announcement that a broker with several listeners connects to other brokers through the
/// listener `name`.
pub fn inter_broker_listener(name: &str) -> String {
    format!("barnabas.inter.broker.listener.{name}")
}

impl BrokerRegistration {
    pub fn calls_brokers_at(&self, listener: &str) -> bool {
        self.features.contains_key(&inter_broker_listener(listener))
    }

    pub fn reads_backup_differences(&self) -> bool {
        self.features.contains_key(BACKUP_DIFFERENCES)
    }

    pub fn serves_mirrors(&self) -> bool {
        self.features.contains_key(MIRRORS)
    }

    pub fn serves_schema_registry(&self) -> bool {
        self.features.contains_key(SCHEMA_REGISTRY)
    }
}
