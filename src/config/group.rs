//! The options of consumer, share and streams groups (KIP-848, KIP-932, KIP-1071).

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::key::config_keys;
use super::share::DEAD_LETTER_TOPIC;

config_keys! {
    /// The configuration of a group, with values inherited from the broker.
    GroupConfig, table GROUP_KEYS;

    /// The interval at which members of the consumer group send heartbeats.
    "consumer.heartbeat.interval.ms"
        consumer_heartbeat_interval_ms: i32 = "5000", AtLeast(1), Dynamic
        from ["group.consumer.heartbeat.interval.ms"];
    /// A member leaves the consumer group when no heartbeat has come from it for this long.
    "consumer.session.timeout.ms" consumer_session_timeout_ms: i32 = "45000", AtLeast(1), Dynamic
        from ["group.consumer.session.timeout.ms"];
    /// Whether dead letters contain the key and the value of their records.
    "errors.deadletterqueue.copy.record.enable": bool = "false", Any, Dynamic;
    /// The topic for the records that the share group rejects or has delivered too often; empty for none.
    "errors.deadletterqueue.topic.name"
        errors_deadletterqueue_topic_name: String = "", Any, Dynamic;
    /// The shortest time between two assignments of the share group.
    "share.assignment.interval.ms": i32 = "1000", AtLeast(0), Dynamic
        from ["group.share.assignment.interval.ms"];
    /// Whether other threads compute the assignments of the share group.
    "share.assignor.offload.enable": bool = "true", Any, Dynamic
        from ["group.share.assignor.offload.enable"], Internal, Inert;
    /// The position at which a share group without offsets begins: `latest`, `earliest`, or
    /// `by_duration:` with an ISO 8601 duration.
    "share.auto.offset.reset": String = "latest", OffsetReset, Dynamic;
    /// The number of times that the share group gets a record before it is archived.
    "share.delivery.count.limit": i32 = "5", AtLeast(2), Dynamic
        from ["group.share.delivery.count.limit"];
    /// The interval at which members of the share group send heartbeats.
    "share.heartbeat.interval.ms" share_heartbeat_interval_ms: i32 = "5000", AtLeast(1), Dynamic
        from ["group.share.heartbeat.interval.ms"];
    /// Whether the share group reads records of open and aborted transactions.
    "share.isolation.level": String =
        "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]), Dynamic;
    /// The number of offsets of one partition from the first unfinished record to the last delivered one.
    "share.partition.max.record.locks": i32 = "2000", AtLeast(100), Dynamic
        from ["group.share.partition.max.record.locks"];
    /// The time for which a consumer holds a record before others can get it.
    "share.record.lock.duration.ms": i32 = "30000", AtLeast(1000), Dynamic
        from ["group.share.record.lock.duration.ms"];
    /// Whether consumers may renew the locks of their records.
    "share.renew.acknowledge.enable": bool = "true", Any, Dynamic;
    /// A member leaves the share group when no heartbeat has come from it for this long.
    "share.session.timeout.ms" share_session_timeout_ms: i32 = "45000", AtLeast(1), Dynamic
        from ["group.share.session.timeout.ms"];
    /// The interval at which members of the streams group send heartbeats.
    "streams.heartbeat.interval.ms" streams_heartbeat_interval_ms: i32 = "5000", AtLeast(1), Dynamic
        from ["group.streams.heartbeat.interval.ms"], Streams;
    /// The number of standby replicas of each task of the streams group.
    "streams.num.standby.replicas" streams_num_standby_replicas: i32 = "0", AtLeast(0), Dynamic
        from ["group.streams.num.standby.replicas"], Streams;
    /// A member leaves the streams group when no heartbeat has come from it for this long.
    "streams.session.timeout.ms" streams_session_timeout_ms: i32 = "45000", AtLeast(1), Dynamic
        from ["group.streams.session.timeout.ms"], Streams;
}

impl GroupConfig {
    /// Checks the limits of the broker, and that session timeouts exceed heartbeat intervals.
    pub(crate) fn check_bounds(&self, broker: &BrokerConfig) -> Result<(), ConfigError> {
        let refuse = |message| Err(ConfigError::invalid_config(message));
        for (name, value) in self.bounded_options() {
            let (kind, rest) = name
                .split_once('.')
                .expect("an option begins with its protocol");
            let least = format!("group.{kind}.min.{rest}");
            // There is no minimum for standby replicas, and the name of their maximum lacks `num.`.
            let most = format!("group.{kind}.max.{rest}").replace(".max.num.", ".max.");
            if broker
                .integer_value(&least)
                .is_some_and(|least| i64::from(value) < least)
            {
                return refuse(format!("{name} must be greater than or equal to {least}"));
            }
            if broker
                .integer_value(&most)
                .is_some_and(|most| i64::from(value) > most)
            {
                return refuse(format!("{name} must be less than or equal to {most}"));
            }
        }
        for (kind, session, heartbeat) in [
            (
                "consumer",
                self.consumer_session_timeout_ms,
                self.consumer_heartbeat_interval_ms,
            ),
            (
                "share",
                self.share_session_timeout_ms,
                self.share_heartbeat_interval_ms,
            ),
            (
                "streams",
                self.streams_session_timeout_ms,
                self.streams_heartbeat_interval_ms,
            ),
        ] {
            if session <= heartbeat {
                return refuse(format!(
                    "{kind}.session.timeout.ms must be greater than {kind}.heartbeat.interval.ms"
                ));
            }
        }
        if self.errors_deadletterqueue_topic_name.starts_with("__") {
            return refuse(format!(
                "{DEAD_LETTER_TOPIC}: DLQ topic name must not start with '__'"
            ));
        }
        Ok(())
    }

    /// The options for which a broker sets limits, in the order in which Kafka checks them. Those of
    /// share groups are in [`super::share`].
    fn bounded_options(&self) -> [(&'static str, i32); 5] {
        [
            (
                "consumer.heartbeat.interval.ms",
                self.consumer_heartbeat_interval_ms,
            ),
            (
                "consumer.session.timeout.ms",
                self.consumer_session_timeout_ms,
            ),
            (
                "streams.heartbeat.interval.ms",
                self.streams_heartbeat_interval_ms,
            ),
            (
                "streams.session.timeout.ms",
                self.streams_session_timeout_ms,
            ),
            (
                "streams.num.standby.replicas",
                self.streams_num_standby_replicas,
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::OptionValues;

    fn group(name: &str, value: &str) -> GroupConfig {
        let (broker, _) = BrokerConfig::from_properties(&[]).unwrap();
        broker
            .group_config(&OptionValues::from([(name.to_owned(), value.to_owned())]))
            .unwrap()
    }

    #[test]
    fn every_limited_option_has_a_maximum() {
        let (broker, _) = BrokerConfig::from_properties(&[]).unwrap();
        let defaults = broker.group_config(&OptionValues::new()).unwrap();
        for (name, _) in defaults.bounded_options() {
            let error = group(name, "2147483647").check_bounds(&broker).unwrap_err();
            assert!(
                error
                    .message
                    .starts_with(&format!("{name} must be less than")),
                "{error}"
            );
        }
    }
}
