//! The options of share groups for which the broker sets limits (`GroupConfig`), and those that
//! several layers name.

use super::OptionValues;
use super::broker_keys::BrokerConfig;
use super::error::ConfigError;

/// The option of a group that names its dead-letter topic.
pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The option of a topic that allows dead letters in it.
pub(crate) const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// Whether the text of a boolean option means true.
pub(crate) fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// The heartbeat interval, the session timeout, the lock duration, the delivery limit, the number of
/// locks and the assignment interval of a group. A value is clamped, since the limits of the broker
/// may have changed after it was set.
pub(crate) fn bounded_values(own: &OptionValues, broker: &BrokerConfig) -> [i32; 6] {
    bounded_options(broker).map(|option| option.effective_value(own))
}

/// Checks the options that are set for a share group against the limits of the broker.
pub(super) fn check_bounds(own: &OptionValues, broker: &BrokerConfig) -> Result<(), ConfigError> {
    for option in bounded_options(broker) {
        let (name, [least, _, most]) = (option.name, option.of_broker);
        if option
            .own_value(own)
            .is_some_and(|it| it < least || it > most)
        {
            return Err(ConfigError::invalid_config(format!(
                "{name} must be in the range {least} to {most} inclusive."
            )));
        }
    }
    Ok(())
}

/// An option of share groups for which the broker sets limits.
struct BoundedOption {
    name: &'static str,
    /// The minimum, the default and the maximum.
    of_broker: [i32; 3],
}

impl BoundedOption {
    fn own_value(&self, own: &OptionValues) -> Option<i32> {
        own.get(self.name)?.trim().parse().ok()
    }

    fn effective_value(&self, own: &OptionValues) -> i32 {
        let [least, default, most] = self.of_broker;
        self.own_value(own)
            .map_or(default, |value| value.max(least).min(most))
    }
}

/// These options in the order in which Kafka checks them.
fn bounded_options(broker: &BrokerConfig) -> [BoundedOption; 6] {
    let option = |name, of_broker| BoundedOption { name, of_broker };
    let locks = broker.group_share_partition_max_record_locks;
    [
        option(
            "share.heartbeat.interval.ms",
            [
                broker.group_share_min_heartbeat_interval_ms,
                broker.group_share_heartbeat_interval_ms,
                broker.group_share_max_heartbeat_interval_ms,
            ],
        ),
        option(
            "share.session.timeout.ms",
            [
                broker.group_share_min_session_timeout_ms,
                broker.group_share_session_timeout_ms,
                broker.group_share_max_session_timeout_ms,
            ],
        ),
        option(
            "share.record.lock.duration.ms",
            [
                broker.group_share_min_record_lock_duration_ms,
                broker.group_share_record_lock_duration_ms,
                broker.group_share_max_record_lock_duration_ms,
            ],
        ),
        option(
            "share.delivery.count.limit",
            [
                broker.group_share_min_delivery_count_limit,
                broker.group_share_delivery_count_limit,
                broker.group_share_max_delivery_count_limit,
            ],
        ),
        option(
            "share.partition.max.record.locks",
            [
                broker.group_share_min_partition_max_record_locks,
                locks,
                broker.group_share_max_partition_max_record_locks.max(locks),
            ],
        ),
        option(
            "share.assignment.interval.ms",
            [
                broker.group_share_min_assignment_interval_ms,
                broker.group_share_assignment_interval_ms,
                broker.group_share_max_assignment_interval_ms,
            ],
        ),
    ]
}
