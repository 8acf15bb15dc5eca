//! `barnabas mirror status`: how far the mirrored topics and their groups are behind.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::{Value, json};

use super::arguments::TargetArgs;
use crate::json_output::{non_empty, non_negative};
use barnabas_admin::mirror_problems::{problems_of, refusal};
use barnabas_base::text::printable;
use barnabas_base::units;
use barnabas_mirror::{Selection, mirrored_topics};
use barnabas_protocol::mirror::{
    Condition, GroupReport, MirroredTopic, PartitionReport, refused_topics,
};
use barnabas_tool_support::columns::Align::{Left, Right};
use barnabas_tool_support::columns::aligned;

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Show only these topics: regular expressions for whole names, separated by commas.
    #[arg(
        long,
        alias = "topic",
        value_name = "PATTERN,...",
        value_delimiter = ','
    )]
    topics: Vec<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &StatusArgs) -> Result<String, String> {
    let chosen = Selection::new(&args.topics, &[])?;
    let all = mirrored_topics(&args.target.options()?).await?;
    let topics = Vec::from_iter(all.iter().filter(|it| chosen.contains(&it.name)));
    let mut refused = refused_topics(&all);
    refused.retain(|name, _| chosen.contains(name));
    let is_empty = topics.is_empty() && refused.is_empty();
    Ok(if args.json {
        let topics = Vec::from_iter(topics.into_iter().map(topic_json));
        format!(
            "{:#}\n",
            json!({ "topics": topics, "refused_topics": refused })
        )
    } else if is_empty && !args.topics.is_empty() {
        "No mirrored topic matches, as far as this user may describe them.\n".to_owned()
    } else if is_empty {
        "No topic is mirrored, as far as this user may describe them.\n".to_owned()
    } else {
        text(&topics, refused)
    })
}

fn text(topics: &[&MirroredTopic], refused: BTreeMap<&str, &str>) -> String {
    let header = |names: &[&str]| vec![Vec::from_iter(names.iter().map(|it| (*it).to_owned()))];
    let mut topic_rows = header(&[
        "TOPIC",
        "STATE",
        "RECORDS BEHIND",
        "DELAY",
        "SOURCE CLUSTER",
    ]);
    let mut group_rows = header(&["GROUP", "TOPIC", "RECORDS BEHIND", "DELAY", ""]);
    let mut problems = Vec::from_iter(refused.into_iter().map(refusal));
    for topic in topics {
        let report = &topic.report;
        let records = (topic.report_age_ms >= 0).then(|| report.records_behind());
        topic_rows.push(vec![
            topic.name.clone(),
            topic.condition().name().to_owned(),
            records.map_or_else(|| "-".to_owned(), count),
            delay(report.delay_ms),
            printable(&topic.link.source.cluster_id),
        ]);
        group_rows.extend(report.groups.iter().map(|it| group_row(topic, it)));
        problems.extend(problems_of(topic));
    }
    group_rows[1..].sort();
    let mut blocks = vec![aligned(&[Left, Left, Right, Right, Left], &topic_rows)];
    if group_rows.len() > 1 {
        blocks.push(aligned(&[Left, Left, Right, Right, Left], &group_rows));
    }
    if topics
        .iter()
        .any(|it| it.condition() == Condition::NoMirror)
    {
        problems.push(
            "No mirror reports on the topics in the state \"no mirror\", so more records may be \
             missing. Start `barnabas mirror`. If it runs, see its log: it needs Write on a topic to \
             report on it."
                .to_owned(),
        );
    }
    blocks.extend(Some(problems).filter(|it| !it.is_empty()));
    Vec::from_iter(blocks.iter().map(|it| it.join("\n"))).join("\n\n") + "\n"
}

fn group_row(topic: &MirroredTopic, group: &GroupReport) -> Vec<String> {
    let remark = if group.has_members {
        "reads here, so its offsets are not copied".to_owned()
    } else {
        printable(&group.problem)
    };
    let name = printable(&group.group);
    vec![
        name,
        topic.name.clone(),
        count(group.records),
        delay(group.delay_ms),
        remark,
    ]
}

pub(super) fn count(records: i64) -> String {
    units::grouped(records as f64, 0)
}

pub(super) fn delay(ms: i64) -> String {
    seconds(ms).map_or_else(|| "-".to_owned(), units::time)
}

fn seconds(ms: i64) -> Option<f64> {
    (ms >= 0).then(|| ms as f64 / 1000.0)
}

fn topic_json(topic: &MirroredTopic) -> Value {
    let report = &topic.report;
    let is_reported = topic.report_age_ms >= 0;
    json!({
        "topic": topic.name,
        "state": topic.condition().name(),
        "source_cluster_id": topic.link.source.cluster_id,
        "records_behind": is_reported.then(|| report.records_behind()),
        "delay_seconds": seconds(report.delay_ms),
        "missed_records": is_reported.then(|| report.missed()),
        "report_age_seconds": seconds(topic.report_age_ms),
        "problem": non_empty(&report.problem),
        "partitions": Vec::from_iter(report.partitions.iter().map(partition_json)),
        "groups": Vec::from_iter(report.groups.iter().map(group_json)),
    })
}

fn partition_json(it: &PartitionReport) -> Value {
    json!({
        "partition": it.partition,
        "copied_end": non_negative(it.copied_end),
        "source_end": non_negative(it.source_end),
        "missed_records": it.missed,
        "is_stopped": it.is_stopped,
        "problem": non_empty(&it.problem),
    })
}

fn group_json(it: &GroupReport) -> Value {
    json!({
        "group": it.group,
        "records_behind": it.records,
        "delay_seconds": seconds(it.delay_ms),
        "has_members": it.has_members,
        "problem": non_empty(&it.problem),
    })
}
