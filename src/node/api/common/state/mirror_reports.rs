//! The last report of the mirror for each mirrored topic.
//!
//! A mirror sends its reports to all brokers, which keep them only in memory. So metrics, console
//! and tools need no access to the source, and the delays keep growing if the mirror has died.

use std::time::Instant;

use parking_lot::Mutex;

use barnabas_base::text::shorten;
use barnabas_base::{FastMap, TopicId};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_protocol::mirror::{LinkState, MirroredTopic, Report};

/// This bounds the memory that a report keeps.
const TEXT_BYTES_MAX: usize = 300;

#[derive(Debug, Default)]
pub struct MirrorReports(Mutex<FastMap<TopicId, (Instant, Report)>>);

impl MirrorReports {
    /// Stores reports, and forgets those of topics that were deleted.
    pub fn store(&self, image: &MetadataImage, reports: Vec<Report>) {
        let now = clock::now();
        let mut stored = self.0.lock();
        stored.retain(|id, _| image.topics.topic_by_id(*id).is_some());
        for report in reports {
            if let Some(topic) = image.topics.topic_by_id(report.topic) {
                stored.insert(topic.id, (now, bounded(report, topic.partitions.len())));
            }
        }
    }

    /// All topics that have a link, sorted by name. A promoted one has no report.
    pub fn describe(&self, image: &MetadataImage) -> Vec<MirroredTopic> {
        let now = clock::now();
        let now_ms = clock::wall_ms();
        let mut topics = Vec::new();
        for (id, link) in image.mirror_links() {
            let Some(topic) = image.topics.topic_by_id(id) else {
                continue;
            };
            let mut described = MirroredTopic {
                name: topic.name.to_string(),
                id,
                forks: image
                    .mirror_forks(id, &link)
                    .into_values()
                    .flatten()
                    .collect(),
                link,
                ..MirroredTopic::default()
            };
            if let Some((received, report)) = self.0.lock().get(&id)
                && let Ok(age_ms) = i64::try_from(now.duration_since(*received).as_millis())
                && described.link.state != LinkState::Promoted
                // An older report is about an earlier link of the topic.
                && age_ms <= now_ms.saturating_sub(described.link.began_ms) + CLOCK_SKEW_MS
            {
                described.report = aged(report.clone(), age_ms);
                described.report_age_ms = age_ms;
            }
            topics.push(described);
        }
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }
}

/// How far the clock of the controller may be ahead of this broker's.
const CLOCK_SKEW_MS: i64 = 5000;

fn bounded(mut report: Report, partitions: usize) -> Report {
    let cut = |text: &mut String| *text = shorten(text, TEXT_BYTES_MAX).to_string();
    report.partitions.truncate(partitions);
    report.partitions.shrink_to_fit();
    report.groups.truncate(Report::GROUPS_MAX);
    report.groups.shrink_to_fit();
    report.refused.truncate(Report::REFUSED_MAX);
    report.refused.shrink_to_fit();
    report.own_options.truncate(Report::OPTIONS_MAX);
    report.own_options.shrink_to_fit();
    report.own_options.iter_mut().for_each(cut);
    cut(&mut report.problem);
    for topic in &mut report.refused {
        cut(&mut topic.name);
        cut(&mut topic.problem);
    }
    for partition in &mut report.partitions {
        cut(&mut partition.problem);
    }
    for group in &mut report.groups {
        cut(&mut group.group);
        cut(&mut group.problem);
    }
    report
}

fn aged(mut report: Report, age_ms: i64) -> Report {
    let of_groups = report.groups.iter_mut().map(|it| &mut it.delay_ms);
    for delay_ms in of_groups.chain([&mut report.delay_ms]) {
        if *delay_ms >= 0 {
            *delay_ms = delay_ms.saturating_add(age_ms);
        }
    }
    report
}
