//! The finalized and the supported levels of features (KIP-1180).

use super::exposition::{Exposition, LabelValue};
use super::table::Metric;
use barnabas_metadata::image::features::{Features, KRAFT_VERSION};
use barnabas_metadata::support::SUPPORTED_FEATURES;

/// `kraft_version` is the level of the only feature that the metadata image lacks.
pub(super) fn collect(out: &mut Exposition, features: &Features, kraft_version: i16) {
    for (name, supported) in SUPPORTED_FEATURES {
        let finalized = if name == KRAFT_VERSION {
            kraft_version
        } else {
            features.feature_level(name)
        };
        let samples = [
            (Metric::FinalizedLevel, f64::from(finalized)),
            (Metric::MinSupportedLevel, f64::from(supported.min)),
            (Metric::MaxSupportedLevel, f64::from(supported.max)),
        ];
        out.add_all(&[&LabelValue::from(camel_case(name).as_str())], &samples);
    }
}

/// Kafka's label has `metadataVersion` for `metadata.version`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('.');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        joined.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        joined.push_str(letters.as_str());
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_metadata::image::MetadataImage;
    use barnabas_metadata::record::{FeatureLevelRecord, Record};

    #[test]
    fn levels_are_reported_under_the_names_of_kafka() {
        let mut image = MetadataImage::default();
        let record = Record::FeatureLevel(FeatureLevelRecord {
            name: "metadata.version".to_owned(),
            feature_level: 30,
        });
        image.replay(&record).unwrap();
        let mut out = Exposition::new();
        collect(&mut out, &image.features, 1);
        let text = out.into_text();
        for expected in [
            r#"_finalizedlevel{featureName="metadataVersion"} 30"#,
            r#"_finalizedlevel{featureName="kraftVersion"} 1"#,
            r#"_finalizedlevel{featureName="eligibleLeaderReplicasVersion"} 0"#,
            r#"_min_supported_level{featureName="metadataVersion"} 7"#,
            r#"_max_supported_level{featureName="shareVersion"} 2"#,
        ] {
            assert!(text.lines().any(|it| it.ends_with(expected)), "{text}");
        }
    }
}
