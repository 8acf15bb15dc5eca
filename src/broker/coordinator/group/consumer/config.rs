//! The options of one consumer group, and the rules that depend on the level of the cluster.
//!
//! Kafka's bug fixes apply at every `metadata.version`. Only the following deliberate changes of
//! its behavior depend on that level, because a working application could notice them:
//!
//! | rule | from the level of | why not at every level |
//! |---|---|---|
//! | A group gets at most one target assignment in an interval (KIP-1263). | 4.3, or if it is set | Members wait longer for partitions. |
//! | The first member of a group gets epoch 2. | 4.3 | Tools show the epoch, and nothing is wrong with 1. |
//! | The migration policy `disabled` keeps classic members out of consumer groups. | 4.4 | It refuses members that could join before. |

use std::sync::Arc;

use super::assign::Assignor;
use crate::group::state::consumer::ConsumerGroup;
use crate::group::state::share::NEVER_ASSIGNED;
use barnabas_config::group_limits::{
    CONSUMER_HEARTBEAT_INTERVAL, CONSUMER_SESSION_TIMEOUT, consumer_assignment_interval_ms,
};
use barnabas_config::release::Release;
use barnabas_config::{BrokerConfig, OptionValues};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_state_machine::Now;

/// The configuration of one consumer group: broker options and the group configs that override
/// them.
#[derive(Clone, Debug)]
pub(super) struct GroupConfig {
    /// The Kafka release that corresponds to the `metadata.version` of the cluster.
    pub(super) release: Release,
    pub(super) session_timeout_ms: i32,
    /// The heartbeat interval that members are given.
    pub(super) interval_ms: i32,
    /// The minimum time between two target assignments.
    assignment_interval_ms: i32,
    pub(super) size_max: usize,
    /// The assignors that members may request. The first one is the default.
    pub(super) assignors: Vec<(Arc<str>, Assignor)>,
    pub(super) regex_refresh_ms: i64,
}

impl GroupConfig {
    pub(super) fn of(config: &BrokerConfig, image: &MetadataImage, group: &str) -> Self {
        let resource = Resource::new(ResourceType::Group, group);
        let none = OptionValues::new();
        let own = image.configs.options_of(&resource).map_or(&none, |it| it);
        let assignors = config.group_consumer_assignors.iter();
        let release = image.features.release();
        Self {
            release,
            session_timeout_ms: CONSUMER_SESSION_TIMEOUT.value(own, config),
            interval_ms: CONSUMER_HEARTBEAT_INTERVAL.value(own, config),
            assignment_interval_ms: consumer_assignment_interval_ms(own, config, release),
            size_max: usize::try_from(config.group_consumer_max_size).unwrap_or(usize::MAX),
            assignors: assignors.filter_map(|name| parse_assignor(name)).collect(),
            regex_refresh_ms: config.group_consumer_regex_refresh_interval_ms.into(),
        }
    }

    /// Whether the group follows KIP-1263, with which a target assignment may lag behind the group
    /// epoch. Only such a group stores the time of its last assignment.
    pub(super) fn may_delay_assignments(&self) -> bool {
        self.release >= Release::V4_3 || self.assignment_interval_ms > 0
    }

    /// Whether the group needs a new target assignment and may get it now. The interval counts as
    /// over if the clock has gone back.
    pub(super) fn is_assignment_due(&self, group: &ConsumerGroup, now: Now) -> bool {
        let interval = 0..i64::from(self.assignment_interval_ms);
        group.epoch > group.target_epoch
            && (group.assigned_at_ms == NEVER_ASSIGNED
                || !interval.contains(&now.age_ms(group.assigned_at_ms)))
    }

    pub(super) fn assignor(&self, name: &str) -> Option<Assignor> {
        let known = self.assignors.iter().find(|(known, _)| **known == *name);
        known.map(|(_, assignor)| *assignor)
    }

    /// The name of the assignor that most members request, or else that of the default one.
    pub(super) fn assignor_of(&self, group: &ConsumerGroup) -> Arc<str> {
        let preferred = group.preferred_assignor();
        let default = || self.assignors.first().map(|(name, _)| name.clone());
        let name = preferred.cloned().or_else(default);
        name.unwrap_or_else(|| Arc::from("uniform"))
    }
}

/// Finds an assignor by its name, or by its Java class as broker options may name it.
fn parse_assignor(name: &str) -> Option<(Arc<str>, Assignor)> {
    let name = match name {
        "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => "uniform",
        "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => "range",
        name => name,
    };
    Some((name.into(), Assignor::named(name)?))
}
