//! Judges what a cluster has stored: its feature levels, its ACLs, and the options of topics and
//! groups.

use super::advice;
use super::report::{Report, Severity};
use barnabas_config::OptionValues;
use barnabas_config::client_metrics::CLIENT_METRICS_KEYS;
use barnabas_config::group::GROUP_KEYS;
use barnabas_config::key;
use barnabas_config::topic::TOPIC_KEYS;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::support;
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_security::acl::Network;

/// Reports the finalized levels that this release does not support.
pub(super) fn check_levels(levels: &[(&str, i16)], place: &str, report: &mut Report) {
    if let Err(lacking) = support::check_levels(levels.iter().copied()) {
        let problem = format!("the metadata is of {}", lacking.cause());
        report.add(Severity::Blocker, place, problem, lacking.way_out());
    }
    let mut shown = Vec::new();
    for &(feature, level) in levels.iter().filter(|(_, level)| *level != 0) {
        let name = MetadataVersion(level).name();
        shown.push(match name.filter(|_| feature == METADATA_VERSION) {
            Some(name) => format!("{feature}={name}"),
            None => format!("{feature}={level}"),
        });
    }
    if !shown.is_empty() {
        shown.sort_unstable();
        report.add_subject(format!("the levels {}", shown.join(", ")));
    }
}

/// Reports an ACL whose host is a range of addresses, in a cluster below the level for ranges.
/// Kafka 4.4 applies it there and earlier releases do not, so the caller chooses the severity.
pub(super) fn check_acl_host(principal: &str, host: &str, severity: Severity, report: &mut Report) {
    if !matches!(Network::of_host(host), Some(Ok(_))) {
        return;
    }
    let level = MetadataVersion::CIDR_ACLS.0;
    report.add(
        severity,
        &format!("{principal} from {host}"),
        format_args!(
            "an ACL for a range of addresses neither allows nor denies anything below \
             metadata.version {level}, although it does in Apache Kafka 4.4"
        ),
        format_args!(
            "Replace it with ACLs for single addresses, or delete it. On Kafka 4.4 you can instead \
             upgrade metadata.version to {level}."
        ),
    );
}

/// Judges the options that are set for a topic, a group or a subscription to client metrics.
pub(super) fn check_resource(resource: &Resource, own: &OptionValues, report: &mut Report) {
    let (kind, table) = match resource.kind {
        ResourceType::Topic => ("topic", TOPIC_KEYS),
        ResourceType::Group => ("group", GROUP_KEYS),
        ResourceType::ClientMetrics => ("subscription", CLIENT_METRICS_KEYS),
        ResourceType::Broker | ResourceType::BrokerLogger => return,
    };
    let place = format!("{kind} {}", resource.name);
    let remove = "Make sure that it is not needed, and remove it with kafka-configs.";
    for (name, value) in own {
        let Some(key) = key::find(table, name) else {
            let problem = format!("the {kind} option {name} is unknown, and is ignored");
            report.add(Severity::Warning, &place, problem, remove);
            continue;
        };
        if let Err(error) = key.parse(value) {
            let remedy = "Set a valid value with kafka-configs.";
            report.add(Severity::Blocker, &place, error, remedy);
        } else if let Some(reason) = key.without_effect()
            && key.default_text() != Some(value)
        {
            let problem = format!("the {kind} option {name} has no effect, because {reason}");
            if advice::is_harmless(key) {
                report.add(Severity::Note, &place, problem, advice::for_key(key))
            } else {
                report.add(Severity::Warning, &place, problem, remove)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::properties::{last_values, parse_pairs};

    fn checked(kind: ResourceType, options: &str) -> (u8, String) {
        let mut report = Report::default();
        let own = last_values(&parse_pairs(options));
        check_resource(&Resource::new(kind, "x"), &own, &mut report);
        (report.exit_code(), report.to_string())
    }

    #[test]
    fn unsupported_levels_are_a_blocker() {
        let newest = MetadataVersion::NEWEST.0;
        let mut report = Report::default();
        let supported = [
            (METADATA_VERSION, newest),
            ("share.version", 2),
            ("new.version", 0),
        ];
        check_levels(&supported, "here", &mut report);
        assert_eq!(report.exit_code(), 0, "{report}");
        let newer = [
            (METADATA_VERSION, newest + 1),
            ("share.version", 9),
            ("new.version", 1),
        ];
        check_levels(&newer, "here", &mut report);
        let text = report.to_string();
        let is_lowered = |(name, _): &(&str, i16)| text.contains(&format!("--feature {name}="));
        assert!(
            report.exit_code() == 1 && newer.iter().all(is_lowered),
            "{text}"
        );
    }

    #[test]
    fn an_invalid_option_is_a_blocker_and_a_lost_option_is_a_warning() {
        use ResourceType::{Group, Topic};
        for (kind, options, code, expected) in [
            (
                Topic,
                "retention.ms=5\nremote.storage.enable=false",
                0,
                "warnings: 0.",
            ),
            (
                Topic,
                "remote.storage.enable=TRUE\nlocal.retention.ms=5",
                0,
                "warnings: 0.",
            ),
            (Topic, "compression.type=brotli", 1, "Where: topic x"),
            (
                Group,
                "consumer.session.timeout.ms=50000",
                0,
                "warnings: 0.",
            ),
            (
                Group,
                "consumer.future=1",
                0,
                "WARNING: the group option consumer.future is",
            ),
        ] {
            let (actual, text) = checked(kind, options);
            assert!(
                actual == code && text.contains(expected),
                "{options}: {text}"
            );
        }
    }
}
