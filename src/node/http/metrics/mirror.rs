//! The metrics of mirrored topics and their groups.
//!
//! Each broker has the mirror's reports. Only the running one with the lowest id writes these series,
//! so that sums are right, and the next one takes over when it is fenced.

use std::collections::BTreeMap;

use super::busiest::largest;
use super::caps::Caps;
use super::exposition::{Exposition, LabelValue, Sample};
use super::table::Metric;
use barnabas_api_common::state::mirror_reports::MirrorReports;
use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::mirror::{Condition, LinkState, MirroredTopic, refused_topics};

pub(super) fn collect(
    out: &mut Exposition,
    reports: &MirrorReports,
    (node, image): (NodeId, &MetadataImage),
    caps: Caps,
) {
    if image.alive_brokers().next().is_none_or(|it| it.id != node) {
        return;
    }
    let mut topics = reports.describe(image);
    topics.retain(|it| it.link.state != LinkState::Promoted);
    if topics.is_empty() {
        return;
    }
    let chosen = largest(&topics, caps.topics, |it| {
        let is_stuck = !is_reported(it) || it.report.stopped_partitions() > 0;
        (is_stuck, delay_rank(it.report.delay_ms))
    });
    out.omit("mirror_topics", topics.len() - chosen.len());
    for topic in chosen {
        collect_topic(out, topic);
    }
    collect_refused(out, &topics, caps);
    collect_groups(out, &topics, caps);
}

fn collect_topic(out: &mut Exposition, topic: &MirroredTopic) {
    let report = &topic.report;
    let mut samples = vec![
        (Metric::MirrorUp, is_reported(topic).value()),
        (Metric::MirrorDelay, delay_seconds(report.delay_ms)),
    ];
    if topic.report_age_ms >= 0 {
        samples.extend([
            (Metric::MirrorBehind, report.records_behind().value()),
            (Metric::MirrorStopped, report.stopped_partitions().value()),
            (Metric::MirrorMissed, report.missed().value()),
        ]);
    }
    out.add_all(&[&topic.name.as_str().into()], &samples);
}

fn collect_refused(out: &mut Exposition, topics: &[MirroredTopic], caps: Caps) {
    let mut refused = refused_topics(topics);
    // A topic that one mirror refuses may be the copy of another, and have its series already.
    for topic in topics {
        refused.remove(topic.name.as_str());
    }
    for name in refused.into_keys().take(caps.topics) {
        out.add_all(&[&name.into()], &[(Metric::MirrorUp, false.value())]);
    }
}

fn collect_groups(out: &mut Exposition, topics: &[MirroredTopic], caps: Caps) {
    // A report is the text of a client, and may name a group twice.
    let mut pairs = BTreeMap::new();
    for topic in topics {
        let copied = topic.report.groups.iter().filter(|it| !it.has_members);
        pairs.extend(copied.map(|it| ((it.group.as_str(), topic.name.as_str()), it)));
    }
    let chosen = largest(&pairs, caps.topics, |(_, it)| {
        (delay_rank(it.delay_ms), it.records)
    });
    out.omit("mirror_group_topics", pairs.len() - chosen.len());
    for (&(group, topic), report) in chosen {
        let samples = [
            (Metric::MirrorGroupBehind, report.records.value()),
            (Metric::MirrorGroupDelay, delay_seconds(report.delay_ms)),
        ];
        out.add_all(&[&LabelValue::from(group), &topic.into()], &samples);
    }
}

fn is_reported(topic: &MirroredTopic) -> bool {
    !matches!(
        topic.condition(),
        Condition::NoMirror | Condition::Promoting
    )
}

/// An unknown delay is infinite, so that it exceeds the threshold of every alert.
fn delay_seconds(delay_ms: i64) -> f64 {
    if delay_ms < 0 {
        return f64::INFINITY;
    }
    delay_ms.value() / 1000.0
}

/// Delays count in whole minutes, so that the choice among healthy copies is the same at each scrape.
fn delay_rank(delay_ms: i64) -> i64 {
    if delay_ms < 0 {
        return i64::MAX;
    }
    delay_ms / 60_000
}
