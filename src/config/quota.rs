//! Quotas of clients and IP addresses (KIP-13, KIP-546, KIP-612), and the replication rates of
//! brokers, which can only be set at run time (KIP-73).

use super::error::ConfigError;
use super::key::{self, ConfigType, config_keys};

config_keys! {
    /// The limits of a user, a client id or a pair of them.
    table CLIENT_QUOTA_KEYS;

    /// The number of bytes a second that may be produced to one broker before it throttles the
    /// client.
    "producer_byte_rate": i64 = "9223372036854775807", Positive, Dynamic, Quotas;
    /// The number of bytes a second that may be fetched from one broker before it throttles the
    /// client.
    "consumer_byte_rate": i64 = "9223372036854775807", Positive, Dynamic, Quotas;
    /// The processing time that the requests of a client may take, in percent of one thread.
    "request_percentage": f64 = "2.147483647E9", Positive, Dynamic, Quotas;
    /// The number of partitions a second that may be created or deleted.
    "controller_mutation_rate": f64 = "2.147483647E9", Positive, Dynamic, Quotas;
}

config_keys! {
    /// The limits of an address.
    table IP_QUOTA_KEYS;

    /// The number of new connections a second from the IP address.
    "connection_creation_rate": i32 = "2147483647", Positive, Dynamic, Quotas;
}

config_keys! {
    /// The rates of replication on a broker.
    table DYNAMIC_ONLY_KEYS;

    /// The number of bytes a second that leaders on this broker send for throttled replicas.
    "leader.replication.throttled.rate": i64 =
        "9223372036854775807", AtLeast(0), ClusterWide, Quotas;
    /// The number of bytes a second that followers on this broker copy for throttled replicas.
    "follower.replication.throttled.rate": i64 =
        "9223372036854775807", AtLeast(0), ClusterWide, Quotas;
    /// The number of bytes a second at which replicas move between the directories of this broker.
    "replica.alter.log.dirs.io.max.bytes.per.second": i64 =
        "9223372036854775807", AtLeast(0), ClusterWide;
}

/// The allowed rounding error of a quota that must be an integer.
const ROUNDING_TOLERANCE: f64 = 1e-6;

/// Returns an error for an unknown quota or an invalid value.
#[cfg_attr(not(test), expect(dead_code, reason = "AlterClientQuotas needs it"))]
pub(crate) fn check_quota(
    table: &[key::ConfigKey],
    name: &str,
    value: f64,
) -> Result<(), ConfigError> {
    let Some(key) = key::find(table, name) else {
        return Err(ConfigError::invalid_request(format!(
            "Invalid configuration key {name}"
        )));
    };
    if value <= 0.0 {
        return Err(ConfigError::invalid_request(format!(
            "Quota {name} must be greater than 0"
        )));
    }
    if key.kind != ConfigType::Double && (value - value.round()).abs() > ROUNDING_TOLERANCE {
        return Err(ConfigError::invalid_request(format!(
            "{name} cannot be a fractional value."
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(table: &[key::ConfigKey], name: &str, value: f64) -> String {
        check_quota(table, name, value).unwrap_err().message
    }

    #[test]
    fn quotas_are_positive_and_byte_rates_are_integers() {
        let clients = CLIENT_QUOTA_KEYS;
        assert_eq!(
            check_quota(clients, "producer_byte_rate", 1e6 + 1e-7),
            Ok(())
        );
        assert_eq!(check_quota(clients, "request_percentage", 0.5), Ok(()));
        assert_eq!(
            refusal(clients, "producer_byte_rate", 0.0),
            "Quota producer_byte_rate must be greater than 0"
        );
        assert_eq!(
            refusal(IP_QUOTA_KEYS, "connection_creation_rate", 1.5),
            "connection_creation_rate cannot be a fractional value."
        );
        assert_eq!(
            refusal(IP_QUOTA_KEYS, "producer_byte_rate", 1.0),
            "Invalid configuration key producer_byte_rate"
        );
    }
}
