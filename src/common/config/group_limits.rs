//! The numeric options of groups, with the defaults and limits that a broker sets for them.
//!
//! A new value beyond the limits is refused. A stored one is capped, since the limits may have changed
//! after it was set (KIP-1240).

use super::OptionValues;
use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::release::Release;

/// A numeric option of groups.
pub struct LimitedOption {
    name: &'static str,
    default: fn(&BrokerConfig) -> i32,
    limits: fn(&BrokerConfig) -> Limits,
}

#[derive(Clone, Copy)]
enum Limits {
    None,
    AtLeast(i32),
    AtMost(i32),
    Range(i32, i32),
}

impl LimitedOption {
    /// The value for a group. `own` contains the options that are set for the group itself.
    pub fn value(&self, own: &OptionValues, broker: &BrokerConfig) -> i32 {
        match self.own_value(own) {
            Some(value) => (self.limits)(broker).cap(value),
            None => (self.default)(broker),
        }
    }

    fn own_value(&self, own: &OptionValues) -> Option<i32> {
        own.get(self.name)?.trim().parse().ok()
    }

    /// Returns Kafka's error message if `value` is outside `limits`.
    fn refusal(&self, value: i32, limits: Limits, release: Release) -> Option<String> {
        let name = self.name;
        let capped = limits.cap(value);
        if capped == value {
            return None;
        }
        let (comparison, side) = if value < capped {
            ("greater", "min")
        } else {
            ("less", "max")
        };
        let limit = match limits {
            _ if release < Release::V4_4 && WITH_OLDER_TEXT.contains(&name) => {
                // Derive the name of the broker's limit: `consumer.session.timeout.ms` becomes
                // `group.consumer.min.session.timeout.ms`.
                let option = name.replacen('.', &format!(".{side}."), 1);
                format!("group.{}", option.replace(".num.", "."))
            }
            Limits::Range(least, most) => {
                return Some(format!(
                    "{name} must be in the range {least} to {most} inclusive."
                ));
            }
            Limits::None | Limits::AtLeast(_) | Limits::AtMost(_) => capped.to_string(),
        };
        Some(format!(
            "{name} must be {comparison} than or equal to {limit}"
        ))
    }
}

impl Limits {
    fn cap(self, value: i32) -> i32 {
        match self {
            Self::None => value,
            Self::AtLeast(least) => value.max(least),
            Self::AtMost(most) => value.min(most),
            Self::Range(least, most) => value.max(least).min(most),
        }
    }
}

/// The shortest time between two assignments of a consumer group. Kafka before 4.3 assigns at once,
/// and so does a cluster at its levels unless the option is set.
pub fn consumer_assignment_interval_ms(
    own: &OptionValues,
    broker: &BrokerConfig,
    release: Release,
) -> i32 {
    let option = CONSUMER_ASSIGNMENT_INTERVAL;
    let is_set = own.contains_key(option.name)
        || broker
            .given
            .contains_key("group.consumer.assignment.interval.ms");
    if is_set || release >= Release::V4_3 {
        option.value(own, broker)
    } else {
        (option.limits)(broker).cap(0)
    }
}

/// Checks the options that are set for a group against the limits of the broker.
pub(super) fn check(
    own: &OptionValues,
    broker: &BrokerConfig,
    release: Release,
) -> Result<(), ConfigError> {
    let refusal = |it: &LimitedOption| it.refusal(it.own_value(own)?, (it.limits)(broker), release);
    match ALL.iter().find_map(refusal) {
        Some(message) => Err(ConfigError::invalid_config(message)),
        None => Ok(()),
    }
}

pub const CONSUMER_HEARTBEAT_INTERVAL: LimitedOption = LimitedOption {
    name: "consumer.heartbeat.interval.ms",
    default: |it| it.group_consumer_heartbeat_interval_ms,
    limits: |it| {
        Limits::Range(
            it.group_consumer_min_heartbeat_interval_ms,
            it.group_consumer_max_heartbeat_interval_ms,
        )
    },
};

pub const CONSUMER_SESSION_TIMEOUT: LimitedOption = LimitedOption {
    name: "consumer.session.timeout.ms",
    default: |it| it.group_consumer_session_timeout_ms,
    limits: |it| {
        Limits::Range(
            it.group_consumer_min_session_timeout_ms,
            it.group_consumer_max_session_timeout_ms,
        )
    },
};

const CONSUMER_ASSIGNMENT_INTERVAL: LimitedOption = LimitedOption {
    name: "consumer.assignment.interval.ms",
    default: |it| it.group_consumer_assignment_interval_ms,
    limits: |it| {
        Limits::Range(
            it.group_consumer_min_assignment_interval_ms,
            it.group_consumer_max_assignment_interval_ms,
        )
    },
};

pub const SHARE_HEARTBEAT_INTERVAL: LimitedOption = LimitedOption {
    name: "share.heartbeat.interval.ms",
    default: |it| it.group_share_heartbeat_interval_ms,
    limits: |it| {
        Limits::Range(
            it.group_share_min_heartbeat_interval_ms,
            it.group_share_max_heartbeat_interval_ms,
        )
    },
};

pub const SHARE_SESSION_TIMEOUT: LimitedOption = LimitedOption {
    name: "share.session.timeout.ms",
    default: |it| it.group_share_session_timeout_ms,
    limits: |it| {
        Limits::Range(
            it.group_share_min_session_timeout_ms,
            it.group_share_max_session_timeout_ms,
        )
    },
};

pub const SHARE_LOCK_DURATION: LimitedOption = LimitedOption {
    name: "share.record.lock.duration.ms",
    default: |it| it.group_share_record_lock_duration_ms,
    limits: |it| {
        Limits::Range(
            it.group_share_min_record_lock_duration_ms,
            it.group_share_max_record_lock_duration_ms,
        )
    },
};

pub const SHARE_DELIVERY_LIMIT: LimitedOption = LimitedOption {
    name: "share.delivery.count.limit",
    default: |it| it.group_share_delivery_count_limit,
    limits: |it| {
        Limits::Range(
            it.group_share_min_delivery_count_limit,
            it.group_share_max_delivery_count_limit,
        )
    },
};

pub const SHARE_RECORD_LOCKS: LimitedOption = LimitedOption {
    name: "share.partition.max.record.locks",
    default: |it| it.group_share_partition_max_record_locks,
    limits: |it| {
        // Kafka 4.1 has no maximum, and its files must stay valid.
        let most = it.group_share_max_partition_max_record_locks;
        Limits::Range(
            it.group_share_min_partition_max_record_locks,
            most.max(it.group_share_partition_max_record_locks),
        )
    },
};

pub const SHARE_ASSIGNMENT_INTERVAL: LimitedOption = LimitedOption {
    name: "share.assignment.interval.ms",
    default: |it| it.group_share_assignment_interval_ms,
    limits: |it| {
        Limits::Range(
            it.group_share_min_assignment_interval_ms,
            it.group_share_max_assignment_interval_ms,
        )
    },
};

pub const STREAMS_HEARTBEAT_INTERVAL: LimitedOption = LimitedOption {
    name: "streams.heartbeat.interval.ms",
    default: |it| it.group_streams_heartbeat_interval_ms,
    limits: |it| {
        Limits::Range(
            it.group_streams_min_heartbeat_interval_ms,
            it.group_streams_max_heartbeat_interval_ms,
        )
    },
};

pub const STREAMS_SESSION_TIMEOUT: LimitedOption = LimitedOption {
    name: "streams.session.timeout.ms",
    default: |it| it.group_streams_session_timeout_ms,
    limits: |it| {
        Limits::Range(
            it.group_streams_min_session_timeout_ms,
            it.group_streams_max_session_timeout_ms,
        )
    },
};

pub const STREAMS_STANDBY_REPLICAS: LimitedOption = LimitedOption {
    name: "streams.num.standby.replicas",
    default: |it| it.group_streams_num_standby_replicas,
    limits: |it| Limits::AtMost(it.group_streams_max_standby_replicas),
};

pub const STREAMS_ASSIGNMENT_INTERVAL: LimitedOption = LimitedOption {
    name: "streams.assignment.interval.ms",
    default: |it| it.group_streams_assignment_interval_ms,
    limits: |it| {
        Limits::Range(
            it.group_streams_min_assignment_interval_ms,
            it.group_streams_max_assignment_interval_ms,
        )
    },
};

pub const STREAMS_TASK_OFFSET_INTERVAL: LimitedOption = LimitedOption {
    name: "streams.task.offset.interval.ms",
    default: |it| it.group_streams_task_offset_interval_ms,
    limits: |it| Limits::AtLeast(it.group_streams_min_task_offset_interval_ms),
};

const STREAMS_WARMUP_REPLICAS: LimitedOption = LimitedOption {
    name: "streams.num.warmup.replicas",
    default: |it| it.group_streams_num_warmup_replicas,
    limits: |it| Limits::AtMost(it.group_streams_max_warmup_replicas),
};

pub const STREAMS_INITIAL_REBALANCE_DELAY: LimitedOption = LimitedOption {
    name: "streams.initial.rebalance.delay.ms",
    default: |it| it.group_streams_initial_rebalance_delay_ms,
    limits: |_| Limits::None,
};

/// The options in the order in which Kafka checks them.
const ALL: &[LimitedOption] = &[
    CONSUMER_HEARTBEAT_INTERVAL,
    CONSUMER_SESSION_TIMEOUT,
    CONSUMER_ASSIGNMENT_INTERVAL,
    SHARE_HEARTBEAT_INTERVAL,
    SHARE_SESSION_TIMEOUT,
    SHARE_LOCK_DURATION,
    SHARE_DELIVERY_LIMIT,
    SHARE_RECORD_LOCKS,
    SHARE_ASSIGNMENT_INTERVAL,
    STREAMS_HEARTBEAT_INTERVAL,
    STREAMS_SESSION_TIMEOUT,
    STREAMS_STANDBY_REPLICAS,
    STREAMS_ASSIGNMENT_INTERVAL,
    STREAMS_TASK_OFFSET_INTERVAL,
    STREAMS_WARMUP_REPLICAS,
    STREAMS_INITIAL_REBALANCE_DELAY,
];

/// The options for which Kafka before 4.4 names the broker option with the limit in its error
/// message, instead of the limit's value.
const WITH_OLDER_TEXT: &[&str] = &[
    CONSUMER_HEARTBEAT_INTERVAL.name,
    CONSUMER_SESSION_TIMEOUT.name,
    STREAMS_HEARTBEAT_INTERVAL.name,
    STREAMS_SESSION_TIMEOUT.name,
    STREAMS_STANDBY_REPLICAS.name,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::GROUP_KEYS;
    use crate::{key, properties};

    fn broker(options: &str) -> BrokerConfig {
        let pairs = properties::parse_pairs(options);
        BrokerConfig::from_properties(&pairs).unwrap().0
    }

    fn own(options: &str) -> OptionValues {
        properties::parse_pairs(options).into_iter().collect()
    }

    #[test]
    fn every_option_inherits_from_its_synonym() {
        for option in ALL {
            let key = key::find(GROUP_KEYS, option.name).unwrap();
            let other = (option.default)(&broker("")) + 1;
            let broker = broker(&format!("{}={other}", key.synonyms[0].name));
            assert_eq!(option.value(&own(""), &broker), other, "{}", option.name);
        }
    }

    #[test]
    fn a_stored_value_is_capped() {
        let broker = broker("group.consumer.max.session.timeout.ms=50000");
        for (option, stored, expected) in [
            (CONSUMER_SESSION_TIMEOUT, "60000", 50_000),
            (CONSUMER_SESSION_TIMEOUT, " 46000", 46_000),
            (CONSUMER_SESSION_TIMEOUT, "soon", 45_000),
            (CONSUMER_HEARTBEAT_INTERVAL, "1", 5000),
            (STREAMS_STANDBY_REPLICAS, "3", 2),
            (STREAMS_TASK_OFFSET_INTERVAL, "1", 15_000),
            (STREAMS_INITIAL_REBALANCE_DELAY, "99999", 99_999),
        ] {
            let own = OptionValues::from([(option.name.to_owned(), stored.to_owned())]);
            assert_eq!(option.value(&own, &broker), expected, "{own:?}");
        }
    }

    #[test]
    fn the_default_assignment_interval_follows_the_level_and_a_set_one_does_not() {
        let interval = |of_group, of_broker, release| {
            consumer_assignment_interval_ms(&own(of_group), &broker(of_broker), release)
        };
        assert_eq!(interval("", "", Release::V4_2), 0);
        assert_eq!(interval("", "", Release::V4_3), 1000);
        let set = "group.consumer.assignment.interval.ms=1000";
        assert_eq!(interval("", set, Release::V4_1), 1000);
        let set = "consumer.assignment.interval.ms=7";
        assert_eq!(interval(set, "", Release::V4_1), 7);
    }
}
