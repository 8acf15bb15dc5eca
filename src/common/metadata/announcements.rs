//! What a broker announces in its registration, so that all nodes decide alike where its options matter.
//!
//! An announcement is a supported feature that is never turned on. The controllers of Apache Kafka and of
//! earlier releases store features that they do not know, but no unknown field of a registration.

use super::image::brokers::{BrokerRegistration, SupportedLevels};

/// The levels of each announcement. They include 0, the level of a feature that is off.
pub const LEVELS: SupportedLevels = SupportedLevels { min: 0, max: 1 };

/// The broker has `schema.registry.address`.
pub const SCHEMA_REGISTRY: &str = "barnabas.schema.registry";

/// The broker has several listeners, and reaches other brokers at this one.
pub fn inter_broker_listener(name: &str) -> String {
    format!("barnabas.inter.broker.listener.{name}")
}

impl BrokerRegistration {
    pub fn calls_brokers_at(&self, listener: &str) -> bool {
        self.features.contains_key(&inter_broker_listener(listener))
    }

    pub fn serves_schema_registry(&self) -> bool {
        self.features.contains_key(SCHEMA_REGISTRY)
    }
}
