//! The few places in which a comparison with Kafka 4.1 meets the share groups of Kafka 4.4. The
//! tests in `queues` compare these with Kafka 4.4.

use serde_json::Value;

/// Texts of Barnabas, each with the text of Kafka 4.1.
const REPLACED: &[(&str, &str)] = &[
    // A cluster that formats itself has share groups.
    (
        "share.version\tSupportedMinVersion: 0\tSupportedMaxVersion: 2\tFinalizedVersionLevel: 1",
        "share.version\tSupportedMinVersion: 0\tSupportedMaxVersion: 1\tFinalizedVersionLevel: 0",
    ),
    (
        "share.version\tSupportedMinVersion: 0\tSupportedMaxVersion: 2",
        "share.version\tSupportedMinVersion: 0\tSupportedMaxVersion: 1",
    ),
    (
        "share.version. Local controller 1 only supports versions 0-2",
        "share.version. Local controller 1 only supports versions 0-1",
    ),
    ("finalized_share.version:\n  1\n", ""),
    ("ShareFetch(78): 1 to 2 ", "ShareFetch(78): 1 "),
    ("ShareAcknowledge(79): 1 to 2 ", "ShareAcknowledge(79): 1 "),
    ("ShareGroupState(85): 0 to 1 ", "ShareGroupState(85): 0 "),
    ("StateSummary(87): 0 to 1 ", "StateSummary(87): 0 "),
    (
        "ShareGroupOffsets(90): 0 to 1 ",
        "ShareGroupOffsets(90): 0 ",
    ),
];

/// The options of groups that Kafka 4.1 lacks.
const NEWER_OPTIONS: &[&str] = &[
    "consumer.assignment.interval.ms",
    "errors.deadletterqueue.copy.record.enable",
    "errors.deadletterqueue.topic.name",
    "share.assignment.interval.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.renew.acknowledge.enable",
    "streams.assignment.interval.ms",
    "streams.assignor.name",
    "streams.initial.rebalance.delay.ms",
    "streams.rack.aware.assignment.tags",
];

/// Translates the output of a step with Barnabas into that with Kafka 4.1.
pub(crate) fn from_newer_share_groups(output: &str) -> String {
    let is_newer = |line: &str| {
        let mut options = NEWER_OPTIONS.iter();
        options.any(|option| line.trim_start().starts_with(&format!("{option}=")))
    };
    let lines = output.split_inclusive('\n').filter(|line| !is_newer(line));
    let replace = |text: String, (ours, theirs): &(&str, &str)| text.replace(ours, theirs);
    REPLACED.iter().fold(lines.collect(), replace)
}

/// The same for a decoded response to ApiVersions or DescribeConfigs.
pub(crate) fn translate_response(response: &mut Value) {
    fn list<'a>(
        owner: &'a mut Value,
        name: &str,
    ) -> impl Iterator<Item = &'a mut Vec<Value>> + use<'a> {
        owner
            .get_mut(name)
            .and_then(Value::as_array_mut)
            .into_iter()
    }
    for api in list(response, "ApiKeys").flatten() {
        for (key, newest) in [(78, 2), (79, 2), (85, 1), (87, 1), (90, 1)] {
            if api["ApiKey"] == key && api["MaxVersion"] == newest {
                api["MaxVersion"] = (newest - 1).into();
            }
        }
    }
    for feature in list(response, "SupportedFeatures").flatten() {
        if feature["Name"] == "share.version" && feature["MaxVersion"] == 2 {
            feature["MaxVersion"] = 1.into();
        }
    }
    for features in list(response, "FinalizedFeatures") {
        features.retain(|it| it["Name"] != "share.version" || it["MaxVersionLevel"] != 1);
    }
    for result in list(response, "Results").flatten() {
        for options in list(result, "Configs") {
            options.retain(|it| NEWER_OPTIONS.iter().all(|name| it["Name"] != *name));
        }
    }
}
