//! Decides from the metadata whether share groups are served, and which options apply to one.

use std::sync::Arc;
use std::time::Duration;

use barnabas_config::group_limits::{self, LimitedOption};
use barnabas_config::share::{DEAD_LETTER_TOPIC, is_true};
use barnabas_config::validator::parse_duration_ms;
use barnabas_config::{BrokerConfig, OptionValues};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::features::{DEAD_LETTERS_LEVEL, SHARE_VERSION};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// Whether the level of the cluster or the option of this broker enables share groups.
pub fn serves_share_groups(image: &MetadataImage, config: &BrokerConfig) -> bool {
    config.group_share_enable || image.features.feature_level(SHARE_VERSION) > 0
}

/// Whether `share.version` allows dead-letter topics. They need a delivery state that brokers of a
/// lower level do not support.
pub(crate) fn serves_dead_letters(image: &MetadataImage) -> bool {
    image.features.feature_level(SHARE_VERSION) >= DEAD_LETTERS_LEVEL
}

/// The effective options of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    pub(crate) heartbeat_interval: Duration,
    pub(crate) session_timeout: Duration,
    pub(crate) assignment_interval: Duration,
    /// How long a member keeps the lock on the records that it has acquired.
    pub lock_duration: Duration,
    pub delivery_count_limit: i16,
    pub record_locks_max: i32,
    /// Whether members may renew their locks with an acknowledgement of the type RENEW.
    pub allows_renewal: bool,
    pub is_read_committed: bool,
    pub offset_reset: OffsetReset,
    pub dead_letter_topic: Option<Arc<str>>,
    /// Whether dead letters contain the key and the value of their records.
    pub(crate) copies_dead_records: bool,
}

/// Where a share partition without a start offset begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl ShareSettings {
    /// The settings of a group. It has no dead-letter topic while the cluster does not serve these.
    pub fn of(image: &MetadataImage, config: &BrokerConfig, group: &str) -> Self {
        let resource = Resource::new(ResourceType::Group, group);
        let none = OptionValues::new();
        let own = image.configs.options_of(&resource);
        let mut settings = Self::from_options(own.map_or(&none, |it| it), config);
        settings
            .dead_letter_topic
            .take_if(|_| !serves_dead_letters(image));
        settings
    }

    /// Combines the options that are set for the group itself (`own`) with those of the broker.
    fn from_options(own: &OptionValues, broker: &BrokerConfig) -> Self {
        let text = |name: &str| own.get(name).map(|text| text.trim());
        let value = |option: LimitedOption| option.value(own, broker);
        let time = |option| Duration::from_millis(value(option).unsigned_abs().into());
        let deliveries = value(group_limits::SHARE_DELIVERY_LIMIT);
        let dead_letter_topic = text(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty());
        Self {
            heartbeat_interval: time(group_limits::SHARE_HEARTBEAT_INTERVAL),
            session_timeout: time(group_limits::SHARE_SESSION_TIMEOUT),
            assignment_interval: time(group_limits::SHARE_ASSIGNMENT_INTERVAL),
            lock_duration: time(group_limits::SHARE_LOCK_DURATION),
            delivery_count_limit: deliveries.try_into().unwrap_or(i16::MAX),
            record_locks_max: value(group_limits::SHARE_RECORD_LOCKS),
            allows_renewal: text("share.renew.acknowledge.enable").is_none_or(is_true),
            is_read_committed: text("share.isolation.level") == Some("read_committed"),
            offset_reset: text("share.auto.offset.reset")
                .and_then(OffsetReset::parse)
                .unwrap_or(OffsetReset::Latest),
            dead_letter_topic: dead_letter_topic.map(Arc::from),
            copies_dead_records: text("errors.deadletterqueue.copy.record.enable")
                .is_some_and(is_true),
        }
    }
}

impl OffsetReset {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            _ => {
                let ms = parse_duration_ms(text.strip_prefix("by_duration:")?)?;
                Some(Self::ByDuration(Duration::from_millis(ms.try_into().ok()?)))
            }
        }
    }
}

/// Refuses a long group id for many partitions. The id is part of the key of every partition's
/// state, so one request could otherwise store thousands of copies of it.
pub fn check_id_length(id: &str, partitions: usize) -> Result<(), Refusal> {
    /// An id up to this length is accepted with any number of partitions.
    const USUAL_ID_BYTES_MAX: usize = 255;
    /// The limit for all copies of a longer id together: one batch of the default size.
    const STORED_ID_BYTES_MAX: usize = 1 << 20;
    if id.len() <= USUAL_ID_BYTES_MAX || id.len() * partitions <= STORED_ID_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "A share group with so many partitions needs an id of at most {USUAL_ID_BYTES_MAX} bytes."
    );
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::release::Release;
    use barnabas_config::{alter, properties};

    fn broker(options: &str) -> Result<BrokerConfig, String> {
        let parsed = BrokerConfig::from_properties(&properties::parse_pairs(options));
        parsed.map(|(config, _)| config).map_err(|it| it.message)
    }

    fn own(options: &str) -> OptionValues {
        properties::parse_pairs(options).into_iter().collect()
    }

    #[test]
    fn a_group_without_options_has_the_defaults_of_kafka() {
        let expected = ShareSettings {
            heartbeat_interval: Duration::from_secs(5),
            session_timeout: Duration::from_secs(45),
            assignment_interval: Duration::from_secs(1),
            lock_duration: Duration::from_secs(30),
            delivery_count_limit: 5,
            record_locks_max: 2000,
            allows_renewal: true,
            is_read_committed: false,
            offset_reset: OffsetReset::Latest,
            dead_letter_topic: None,
            copies_dead_records: false,
        };
        let settings = ShareSettings::from_options(&own(""), &broker("").unwrap());
        assert_eq!(settings, expected);
    }

    #[test]
    fn every_option_of_a_group_has_its_effect() {
        let own = own(
            "share.heartbeat.interval.ms=6000\nshare.session.timeout.ms=50000\n\
            share.assignment.interval.ms=0\nshare.record.lock.duration.ms=20000 \n\
            share.delivery.count.limit=7\nshare.partition.max.record.locks=300\n\
            share.renew.acknowledge.enable=FALSE\nshare.isolation.level=read_committed\n\
            share.auto.offset.reset=by_duration:PT1M\nerrors.deadletterqueue.topic.name=dlq.a\n\
            errors.deadletterqueue.copy.record.enable=True",
        );
        let expected = ShareSettings {
            heartbeat_interval: Duration::from_secs(6),
            session_timeout: Duration::from_secs(50),
            assignment_interval: Duration::ZERO,
            lock_duration: Duration::from_secs(20),
            delivery_count_limit: 7,
            record_locks_max: 300,
            allows_renewal: false,
            is_read_committed: true,
            offset_reset: OffsetReset::ByDuration(Duration::from_secs(60)),
            dead_letter_topic: Some("dlq.a".into()),
            copies_dead_records: true,
        };
        let broker = broker("").unwrap();
        assert_eq!(alter::check_group(&own, &broker, Release::V4_1), Ok(()));
        assert_eq!(ShareSettings::from_options(&own, &broker), expected);
    }

    #[test]
    fn a_value_beyond_the_limits_is_refused_and_a_stored_one_is_clamped() {
        let broker = broker("").unwrap();
        for (option, why) in [
            ("share.delivery.count.limit=11", "2 to 10"),
            ("share.partition.max.record.locks=4001", "100 to 4000"),
            ("share.assignment.interval.ms=15001", "0 to 15000"),
            ("share.record.lock.duration.ms=14999", "15000 to 60000"),
        ] {
            let (name, _) = option.split_once('=').unwrap();
            let error = alter::check_group(&own(option), &broker, Release::V4_1).unwrap_err();
            let expected = format!("{name} must be in the range {why} inclusive.");
            assert_eq!(error.message, expected);
        }
        let stored = own("share.delivery.count.limit=11\nshare.record.lock.duration.ms=1000");
        let settings = ShareSettings::from_options(&stored, &broker);
        assert_eq!(settings.delivery_count_limit, 10);
        assert_eq!(settings.lock_duration, Duration::from_secs(15));
    }

    #[test]
    fn an_internal_topic_is_no_dead_letter_topic() {
        let own = own("errors.deadletterqueue.topic.name= __consumer_offsets");
        let error = alter::check_group(&own, &broker("").unwrap(), Release::V4_1).unwrap_err();
        assert!(error.message.ends_with("must not start with '__'"));
    }

    #[test]
    fn the_locks_of_a_broker_may_exceed_a_maximum_that_is_not_set() {
        let many = "group.share.partition.max.record.locks=9000\n";
        let settings = ShareSettings::from_options(&own(""), &broker(many).unwrap());
        assert_eq!(settings.record_locks_max, 9000);
        assert_eq!(
            broker(&format!(
                "{many}group.share.max.partition.max.record.locks=4000"
            ))
            .unwrap_err(),
            "group.share.max.partition.max.record.locks must be greater than or equal to \
             group.share.partition.max.record.locks"
        );
    }
}
