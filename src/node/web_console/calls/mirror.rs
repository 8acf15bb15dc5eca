//! The mirrored topics and their groups, from the reports that the mirror sends to the brokers.

use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::Answer;
use crate::values::Nothing;
use barnabas_admin::mirror_problems::{problems_of, refusal};
use barnabas_client::Target;
use barnabas_protocol::mirror::{GroupReport, MirroredTopic, refused_topics};

/// The broker leaves out the topics and groups that the user may not describe.
pub(super) async fn describe(ctx: &Context, _: Nothing) -> Answer {
    let topics = ctx.reader().await?.describe_mirrors(Target::Any).await?;
    let mut groups = Vec::new();
    for topic in &topics {
        groups.extend(topic.report.groups.iter().map(|it| group_row(topic, it)));
    }
    let refusals = refused_topics(&topics).into_iter().map(refusal);
    let problems = refusals.chain(topics.iter().flat_map(problems_of));
    Ok(json!({
        "topics": Value::from_iter(topics.iter().map(topic_row)),
        "groups": groups,
        "problems": Value::from_iter(problems),
    }))
}

fn topic_row(topic: &MirroredTopic) -> Value {
    let report = &topic.report;
    let is_reported = topic.report_age_ms >= 0;
    json!({
        "name": topic.name,
        "state": topic.condition().name(),
        "source": topic.link.source.cluster_id,
        "behind": is_reported.then(|| report.records_behind()),
        "delayMs": known(report.delay_ms),
        "missed": is_reported.then(|| report.missed()),
    })
}

fn group_row(topic: &MirroredTopic, group: &GroupReport) -> Value {
    json!({
        "id": group.group,
        "topic": topic.name,
        "behind": group.records,
        "delayMs": known(group.delay_ms),
        "hasMembers": group.has_members,
        "problem": group.problem,
    })
}

fn known(delay_ms: i64) -> Option<i64> {
    (delay_ms >= 0).then_some(delay_ms)
}
