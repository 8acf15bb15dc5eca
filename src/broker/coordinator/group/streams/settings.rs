//! The options that apply to a streams group: its own within the limits of the broker, or else
//! those of the broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use barnabas_config::group_limits::{
    STREAMS_ASSIGNMENT_INTERVAL, STREAMS_HEARTBEAT_INTERVAL, STREAMS_INITIAL_REBALANCE_DELAY,
    STREAMS_SESSION_TIMEOUT, STREAMS_STANDBY_REPLICAS, STREAMS_TASK_OFFSET_INTERVAL,
};
use barnabas_config::{BrokerConfig, OptionValues};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};

#[derive(Clone, Debug)]
pub(super) struct StreamsSettings {
    pub(super) heartbeat_interval_ms: i32,
    pub(super) session_timeout_ms: i32,
    pub(super) initial_delay_ms: i32,
    pub(super) assignment_interval_ms: i32,
    pub(super) task_offset_interval_ms: i32,
    pub(super) acceptable_recovery_lag: i64,
    pub(super) standby_replicas: i32,
    /// The tags that every member should have.
    pub(super) rack_tags: Vec<String>,
    pub(super) size_max: usize,
}

/// The names of the options of an assignment in the record of a group.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_TAGS: &str = "rack.aware.assignment.tags";

impl StreamsSettings {
    pub(super) fn of(image: &MetadataImage, broker: &BrokerConfig, group: &str) -> Self {
        let none = OptionValues::new();
        let resource = Resource::new(ResourceType::Group, group);
        let own = image.configs.options_of(&resource).map_or(&none, |it| it);
        let lag = own.get("streams.acceptable.recovery.lag");
        let lag = lag.and_then(|text| text.trim().parse().ok());
        let rack_tags = match own.get("streams.rack.aware.assignment.tags") {
            Some(text) => {
                let tags = text.split(',').map(str::trim).filter(|it| !it.is_empty());
                tags.map(str::to_owned).collect()
            }
            None => broker.group_streams_rack_aware_assignment_tags.clone(),
        };
        Self {
            heartbeat_interval_ms: STREAMS_HEARTBEAT_INTERVAL.value(own, broker),
            session_timeout_ms: STREAMS_SESSION_TIMEOUT.value(own, broker),
            initial_delay_ms: STREAMS_INITIAL_REBALANCE_DELAY.value(own, broker),
            assignment_interval_ms: STREAMS_ASSIGNMENT_INTERVAL.value(own, broker),
            task_offset_interval_ms: STREAMS_TASK_OFFSET_INTERVAL.value(own, broker),
            acceptable_recovery_lag: lag.unwrap_or(broker.group_streams_acceptable_recovery_lag),
            standby_replicas: STREAMS_STANDBY_REPLICAS.value(own, broker),
            rack_tags,
            size_max: usize::try_from(broker.group_streams_max_size).unwrap_or(usize::MAX),
        }
    }

    /// The options whose change needs a new assignment, as the record of a group has them.
    pub(super) fn assignment_configs(&self) -> BTreeMap<Arc<str>, Arc<str>> {
        let replicas = self.standby_replicas.to_string();
        let mut configs = BTreeMap::new();
        configs.insert(STANDBY_REPLICAS.into(), replicas.into());
        if !self.rack_tags.is_empty() {
            configs.insert(RACK_TAGS.into(), self.rack_tags.join(",").into());
        }
        configs
    }

    /// The required tags that are not among `tags`.
    pub(super) fn missing_tags(&self, tags: &BTreeMap<Arc<str>, Arc<str>>) -> Vec<&str> {
        let required = self.rack_tags.iter().map(String::as_str);
        required.filter(|tag| !tags.contains_key(*tag)).collect()
    }
}
