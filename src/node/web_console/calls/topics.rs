//! Lists and describes topics.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::cluster::{broker, is_below_minimum, is_under_replicated};
use super::groups;
use crate::context::{Context, describe_topic, missing_topic};
use crate::failure::{Answer, Failure};
use crate::values::{Exact, Nothing, with_list};
use barnabas_admin::configs::{self, Entry, Keys, own_source};
use barnabas_admin::sampling::sample::{Offsets, Topic};
use barnabas_admin::sampling::sampler::{GroupScope, Scope};
use barnabas_api_dispatch::console::Task;
use barnabas_base::{TopicId, Uuid};
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::LinkState;
use barnabas_security::acl::{Operation, Resource};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Named {
    name: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    name: &'a str,
    internal: bool,
    partitions: usize,
    replicas: usize,
    records: Option<f64>,
    bytes: Option<f64>,
    /// The sum of the end offsets, whose growth is the rate of the topic.
    written: Option<f64>,
    offline: usize,
    under_replicated: usize,
    below_minimum: usize,
}

pub(super) async fn list(ctx: &Context, _: Nothing) -> Result<String, Failure> {
    let timed = ctx.sample(GroupScope::None).await?;
    let visible = timed
        .sample
        .topics
        .iter()
        .filter(|it| ctx.sees(Resource::Topic(it.0)));
    let answer = json!({"time": timed.time, "warnings": ctx.warnings(&timed.sample)});
    Ok(with_list(
        &answer,
        "topics",
        visible.map(|(name, topic)| json!(row(ctx, name, topic))),
    ))
}

fn row<'a>(ctx: &Context, name: &'a str, topic: &Topic) -> Row<'a> {
    let partitions = || topic.partitions.values();
    let sum = |of: fn(Offsets) -> i64| partitions().map(|it| Some(of(it.offsets?) as f64)).sum();
    Row {
        name,
        internal: topic.is_internal,
        partitions: topic.partitions.len(),
        replicas: partitions()
            .next()
            .map_or(0, |it| it.replicas.len().saturating_sub(it.adding.len())),
        records: sum(|it| (it.end - it.start).max(0)),
        bytes: topic.size().complete(),
        written: sum(|it| it.end),
        offline: partitions().filter(|it| it.leader.is_none()).count(),
        below_minimum: partitions()
            .filter(|it| is_below_minimum(ctx, name, it))
            .count(),
        under_replicated: partitions().filter(|it| is_under_replicated(it)).count(),
    }
}

pub(super) async fn describe(ctx: &Context, Named { name }: Named) -> Result<String, Failure> {
    if !ctx.sees(Resource::Topic(&name)) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let scope = scope_of(ctx, &name);
    let mut timed = ctx.sample(scope.clone()).await?;
    if !timed.sample.topics.contains_key(&name) {
        // The topic may be newer than the sample.
        describe_topic(&mut ctx.reader().await?, &name).await?;
        ctx.shared.samples.forget(&ctx.caller);
        timed = ctx.sample(scope).await?;
    }
    let sample = &timed.sample;
    let mut warnings = ctx.warnings(&timed.sample);
    let topic = sample.topics.get(&name).ok_or_else(missing_topic)?;
    let [policy, tiered] = main_options(ctx, &name).await;
    let is_tiered = tiered.trim().eq_ignore_ascii_case("true");
    let mut remote_bytes = HashMap::new();
    if is_tiered && !sample.is_restricted {
        let question = Task::RemoteBytes(name.clone());
        for answer in ctx.ask_all(&question, &mut warnings).await {
            for it in answer.as_array().into_iter().flatten() {
                remote_bytes.insert(it["index"].as_i64(), it["remoteBytes"].as_i64());
            }
        }
    }
    let partitions = topic.partitions.iter().map(|(index, it)| {
        json!({
            "index": index,
            "leader": it.leader,
            "replicas": it.replicas,
            "isr": it.isr,
            "belowMinimum": is_below_minimum(ctx, &name, it),
            "start": it.offsets.map(|it| Exact(it.start)),
            "end": it.offsets.map(|it| Exact(it.end)),
            "bytes": it.size,
            "remoteBytes": remote_bytes.get(&Some((*index).into())),
        })
    });
    let link = ctx.image().mirror_link(TopicId::from(topic.id));
    let link = link.filter(|it| it.state != LinkState::Promoted);
    let answer = json!({
        "time": timed.time,
        "warnings": warnings,
        "name": name,
        "id": Uuid::from(topic.id).to_string(),
        "internal": topic.is_internal,
        "compacted": policy.contains("compact"),
        "onlyCompacted": policy.contains("compact") && !policy.contains("delete"),
        "tiered": is_tiered,
        "copyOf": link.map(|it| it.source.cluster_id),
        "brokers": Value::from_iter(sample.brokers.keys().map(|id| broker(sample, *id))),
        "partitions": Value::from_iter(partitions),
    });
    Ok(with_list(
        &answer,
        "groups",
        groups::of_topic(ctx, sample, &name),
    ))
}

/// What the page of a topic needs. No request lists the groups that read a topic, so it needs all.
fn scope_of(ctx: &Context, topic: &str) -> Scope {
    let mut topics = vec![topic.to_owned()];
    // Its partitions without a leader show that groups are missing.
    if topic != GROUP_METADATA_TOPIC && ctx.sees(Resource::Topic(GROUP_METADATA_TOPIC)) {
        topics.push(GROUP_METADATA_TOPIC.to_owned());
    }
    Scope {
        topics: Some(topics),
        groups: GroupScope::All,
    }
}

/// The values of `cleanup.policy` and `remote.storage.enable`, which are empty if they are unknown.
async fn main_options(ctx: &Context, topic: &str) -> [String; 2] {
    const NAMES: [&str; 2] = ["cleanup.policy", "remote.storage.enable"];
    let mut entries = Vec::new();
    // Each poll of the page would otherwise add a denial to the log.
    if ctx
        .permissions
        .allow(Operation::DescribeConfigs, Resource::Topic(topic))
    {
        entries = read_options(ctx, topic, Keys::Only(&NAMES))
            .await
            .unwrap_or_default();
    }
    NAMES.map(|name| {
        let entry = entries.iter().find(|it| it.name == name);
        entry.and_then(|it| it.value.clone()).unwrap_or_default()
    })
}

async fn read_options(ctx: &Context, topic: &str, keys: Keys<'_>) -> Result<Vec<Entry>, Failure> {
    let mut admin = ctx.reader().await?;
    let resources = [configs::Resource::topic(topic)];
    let described = admin.describe_configs(&resources, keys).await?.pop();
    Ok(described.ok_or_else(missing_topic)??)
}

pub(super) async fn options(ctx: &Context, Named { name }: Named) -> Answer {
    let own = own_source(&configs::Resource::topic(&name));
    let options = read_options(ctx, &name, Keys::All).await?.into_iter().map(|it| {
        json!({"name": it.name, "value": it.value, "own": it.source == own, "sensitive": it.is_sensitive})
    });
    Ok(json!({"options": Value::from_iter(options)}))
}
