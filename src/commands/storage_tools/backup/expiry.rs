//! What the plans say about restored records that retention will delete.
//!
//! A cut is one restore point of the backup. It does not have the timestamps of its records, so the
//! plans can only name the time before which records expire.

use std::collections::BTreeMap;

use super::text::{capped, duration, size, time};
use barnabas_config::{BrokerConfig, OptionValues};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_metadata::restores::Restore;

/// The options of retention that a topic can inherit from those stored for all brokers.
const INHERITED_OPTIONS: [&str; 3] = ["retention.ms", "retention.bytes", "cleanup.policy"];

/// The limits of a topic; `None` where there is none.
#[derive(Default)]
pub(super) struct Retention {
    ms: Option<i64>,
    bytes: Option<i64>,
}

impl Retention {
    /// The limits of a topic with these `own` options, on a node with this `config`.
    pub(super) fn of(own: &OptionValues, image: &MetadataImage, config: &BrokerConfig) -> Self {
        let mut options = OptionValues::new();
        for name in INHERITED_OPTIONS {
            let inherited = image
                .configs
                .option_value(&Resource::all_brokers(), &format!("log.{name}"));
            let value = own.get(name).map(String::as_str).or(inherited);
            options.extend(value.map(|it| (name.to_owned(), it.to_owned())));
        }
        match config.topic_config(&options) {
            Ok(topic) if topic.cleanup().delete => Self {
                ms: Some(topic.retention_ms).filter(|it| *it >= 0),
                bytes: Some(topic.retention_bytes).filter(|it| *it >= 0),
            },
            // The cluster refuses an invalid value with its own message.
            Ok(_) | Err(_) => Self::default(),
        }
    }

    /// The lines for the plan of a single topic, whose retention does not pause.
    pub(super) fn describe_for_topic(&self, cut_ms: i64, now_ms: i64) -> Vec<String> {
        let by_time = self.ms.map(|ms| {
            format!(
                "Its retention is {}, so {} expire at once. To keep them, add --topic-config retention.ms=-1.",
                duration(ms),
                records_before(now_ms.saturating_sub(ms), cut_ms)
            )
        });
        let by_size = self.bytes.map(|bytes| {
            format!(
                "Each partition keeps only {}. To keep more, add --topic-config retention.bytes=-1.",
                size(bytes)
            )
        });
        by_time.into_iter().chain(by_size).collect()
    }
}

/// The lines for the plan of a whole cluster, one for each retention time. `image` is the metadata
/// of the restored cluster.
pub(super) fn describe_for_cluster(
    image: &MetadataImage,
    config: &BrokerConfig,
    cut_ms: i64,
    now_ms: i64,
) -> Option<String> {
    let mut topics_by_retention = BTreeMap::<_, Vec<_>>::new();
    for topic in image.topics.sorted() {
        let own = image.configs.options_of(&Resource::topic(&*topic.name));
        let own = own.map(|it| OptionValues::clone(it)).unwrap_or_default();
        if let Some(ms) = Retention::of(&own, image, config).ms
            && !is_internal_for_tools(&topic.name)
            && !image.is_being_restored(&topic.name)
        {
            topics_by_retention
                .entry(ms)
                .or_default()
                .push(topic.name.to_string());
        }
    }
    let restore = image.restore()?;
    let started_now = Restore {
        outage_ms: restore.outage_ms.start..now_ms,
        ..restore
    };
    let lines = Vec::from_iter(topics_by_retention.iter().map(|(&ms, topics)| {
        let resumes_ms = started_now.retention_resumes_ms(ms).max(now_ms);
        format!(
            "after {}, {} in {} (retention {})",
            duration(resumes_ms - now_ms),
            records_before(resumes_ms.saturating_sub(ms), cut_ms),
            capped(topics, ", "),
            duration(ms)
        )
    }));
    (!lines.is_empty()).then(|| {
        format!(
            "If the cluster starts now, records expire as follows, unless you raise retention.ms before then:\n  {}",
            capped(&lines, "\n  ")
        )
    })
}

fn records_before(limit_ms: i64, cut_ms: i64) -> String {
    if limit_ms >= cut_ms {
        "all restored records".to_owned()
    } else {
        format!("records from before {}", time(limit_ms.max(0)))
    }
}
