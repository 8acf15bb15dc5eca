//! The few places in which a comparison with Kafka 4.1 meets what is newer: API versions, supported
//! levels, options and share groups. The tests in `newer` and `queues` compare these with Kafka 4.4.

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
    // The tools of Kafka 4.1 have no name for a newer level, and the built-in ones have.
    (
        "SupportedMaxVersion: UNKNOWN 33",
        "SupportedMaxVersion: 4.1-IV1",
    ),
    (
        "SupportedMaxVersion: 4.4-IV2",
        "SupportedMaxVersion: 4.1-IV1",
    ),
    ("only supports versions 7-33", "only supports versions 7-27"),
    // Kafka 4.1 stores no id with an offset that was committed by the name of its topic.
    (
        r#""commitTimestamp":*,"topicId":"*""#,
        r#""commitTimestamp":*"#,
    ),
];

/// The APIs with newer versions: the key, and the newest version in Kafka 4.1 and in Kafka 4.4.
const NEWER_VERSIONS: &[(i64, i64, i64)] = &[
    (2, 10, 11),
    (8, 9, 10),
    (9, 9, 10),
    (18, 4, 5),
    (27, 1, 2),
    (28, 5, 6),
    (35, 4, 5),
    (42, 2, 3),
    (63, 1, 2),
    (78, 1, 2),
    (79, 1, 2),
    (80, 0, 1),
    (85, 0, 1),
    (87, 0, 1),
    (90, 0, 1),
];

/// The APIs that Kafka 4.1 knows and does not list by default.
const UNLISTED_APIS: &[i64] = &[88, 89];
/// The APIs that Kafka 4.1 does not know.
const UNKNOWN_APIS: &[i64] = &[93, 94];

/// The features with newer levels, with the highest level in Kafka 4.1 and in Kafka 4.4.
const NEWER_LEVELS: &[(&str, i64, i64)] = &[("metadata.version", 27, 33), ("share.version", 1, 2)];
/// The feature that Kafka 4.1 does not list.
const NEWER_FEATURE: &str = "streams.version";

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
pub(crate) fn translate_output(output: &str) -> String {
    let is_newer = |line: &str| {
        let mut options = NEWER_OPTIONS.iter();
        options.any(|option| line.trim_start().starts_with(&format!("{option}=")))
    };
    let feature = format!(
        "Feature: {NEWER_FEATURE}\tSupportedMinVersion: 0\tSupportedMaxVersion: 1\tFinalizedVersionLevel: 0"
    );
    let output = without_newer_apis(output);
    let lines = output.split_inclusive('\n');
    let lines = lines.filter(|line| !is_newer(line) && !line.starts_with(&feature));
    let replace = |text: String, (ours, theirs): &(&str, &str)| text.replace(ours, theirs);
    REPLACED.iter().fold(lines.collect(), replace)
}

/// Translates the lists of `kafka-broker-api-versions`, whose lines look like
/// `Fetch(1): 4 to 18 [usable: 18],`.
fn without_newer_apis(output: &str) -> String {
    let mut translated = String::new();
    for line in output.split_inclusive('\n') {
        let parts = line.strip_prefix('\t').and_then(|line| {
            let (name, rest) = line.split_once('(')?;
            let (key, versions) = rest.split_once("): ")?;
            Some((name, key.parse::<i64>().ok()?, versions))
        });
        let Some((name, key, versions)) = parts else {
            translated += line;
            continue;
        };
        let end = if line.ends_with(",\n") { ",\n" } else { "\n" };
        let newer = NEWER_VERSIONS.iter().find(|it| it.0 == key);
        let range = newer.and_then(|(_, theirs, ours)| {
            let (min, _) = versions.split_once(&format!(" to {ours} [usable: "))?;
            Some(if min == theirs.to_string() {
                format!("{min} [usable: {theirs}]")
            } else {
                format!("{min} to {theirs} [usable: {theirs}]")
            })
        });
        if let Some(range) = range {
            translated += &format!("\t{name}({key}): {range}{end}");
        } else if UNLISTED_APIS.contains(&key) {
            translated += &format!("\t{name}({key}): UNSUPPORTED{end}");
        } else if UNKNOWN_APIS.contains(&key) {
            // The line before may now be the last one, which has no comma.
            translated.truncate(translated.trim_end_matches([',', '\n']).len());
            translated += end;
        } else {
            translated += line;
        }
    }
    translated
}

/// The same as [`translate_output`] for a decoded response.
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
    for apis in list(response, "ApiKeys") {
        let absent = UNLISTED_APIS.iter().chain(UNKNOWN_APIS);
        apis.retain(|api| absent.clone().all(|key| api["ApiKey"] != *key));
        for api in apis {
            for (key, theirs, ours) in NEWER_VERSIONS {
                if api["ApiKey"] == *key && api["MaxVersion"] == *ours {
                    api["MaxVersion"] = (*theirs).into();
                }
            }
        }
    }
    for features in list(response, "SupportedFeatures") {
        features.retain(|it| it["Name"] != NEWER_FEATURE);
        for feature in features {
            for (name, theirs, ours) in NEWER_LEVELS {
                if feature["Name"] == *name && feature["MaxVersion"] == *ours {
                    feature["MaxVersion"] = (*theirs).into();
                }
            }
        }
    }
    if let Some(Value::String(message)) = response.get_mut("ErrorMessage") {
        *message = translate_output(message);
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
