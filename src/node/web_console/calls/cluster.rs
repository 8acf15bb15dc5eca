//! The brokers of the cluster, and its partitions that are offline or out of sync.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::quorum;
use crate::context::Context;
use crate::failure::Answer;
use crate::values::Nothing;
use barnabas_admin::configs;
use barnabas_admin::sampling::sample::{BrokerState, Partition, Sample};
use barnabas_admin::sampling::sampler::GroupScope;
use barnabas_api_dispatch::console::Task;
use barnabas_base::NodeId;
use barnabas_config::listeners::HttpAddress;
use barnabas_os::clock;
use barnabas_security::acl::Resource;

/// The most offline or under-replicated partitions that an answer lists.
const TROUBLED_MAX: usize = 200;

pub(super) async fn describe(ctx: &Context, _: Nothing) -> Answer {
    let timed = ctx.sample(GroupScope::None).await?;
    let mut warnings = ctx.warnings(&timed.sample);
    // The controller can be lost during the wait for the quorum, and the answer must agree with its warnings.
    let mut answer = to_json(ctx, &timed.sample, timed.time, warnings.clone());
    if ctx.sees(Resource::Cluster) && answer["hasController"] == true {
        answer["voters"] = quorum::describe(ctx, &mut warnings).await;
        answer["warnings"] = warnings.into();
    }
    if ctx.sees(Resource::Cluster) {
        answer["backup"] = backup(ctx).await;
    }
    Ok(answer)
}

/// The age of the backup, which any broker can report; null if backups are off.
async fn backup(ctx: &Context) -> Value {
    let config = ctx.node.options.startup_config();
    let broker = config
        .roles
        .broker
        .then_some(ctx.node.node_id)
        .or_else(|| ctx.shared.brokers.alive().pop());
    match broker.filter(|_| config.backup_enable) {
        Some(broker) => ctx
            .ask(broker, Task::Backup)
            .await
            .unwrap_or_else(|_| json!({"ageMs": null})),
        None => Value::Null,
    }
}

/// Describes what the metadata of this node contains, which lacks disks and groups.
pub(super) fn describe_from_metadata(ctx: &Context, warning: String) -> Value {
    let image = ctx.image();
    let mut sample = Sample {
        lacks_groups: true,
        ..Sample::default()
    };
    for broker in image.brokers.sorted() {
        let state = if image.is_alive(broker.id) {
            BrokerState::Unreachable(String::new())
        } else {
            BrokerState::Missing
        };
        sample.brokers.insert(broker.id.0, state);
        let rack = broker.rack.clone().map(|rack| (broker.id.0, rack));
        sample.racks.extend(rack);
    }
    let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.0).collect();
    for topic in image.topics.iter() {
        let sampled = sample.topics.entry(topic.name.to_string()).or_default();
        for (index, it) in &topic.partitions {
            let partition = Partition {
                leader: it.has_leader().then_some(it.leader.0),
                replicas: ids(&it.replicas),
                isr: ids(&it.isr),
                adding: ids(&it.adding),
                ..Partition::default()
            };
            sampled.partitions.insert(*index, partition);
        }
    }
    to_json(ctx, &sample, clock::wall_ms(), vec![warning])
}

/// The overview of the cluster. It counts only the topics and groups that the user may see.
fn to_json(ctx: &Context, sample: &Sample, time: i64, warnings: Vec<String>) -> Value {
    let mut replicas = HashMap::<i32, usize>::new();
    let mut leaders = HashMap::<i32, usize>::new();
    let mut topics = 0;
    let mut partitions = 0;
    let mut troubled = Vec::new();
    for (name, topic) in &sample.topics {
        if !ctx.sees(Resource::Topic(name)) {
            continue;
        }
        topics += 1;
        for (index, it) in &topic.partitions {
            partitions += 1;
            it.replicas
                .iter()
                .for_each(|id| *replicas.entry(*id).or_default() += 1);
            it.leader
                .iter()
                .for_each(|id| *leaders.entry(*id).or_default() += 1);
            if it.leader.is_none() || is_under_replicated(it) {
                troubled.push(Troubled {
                    topic: name,
                    index: *index,
                    state: it,
                });
            }
        }
    }
    troubled.sort_by_cached_key(|it| !is_below_minimum(ctx, it.topic, it.state));
    let (offline, behind): (Vec<&Troubled<'_>>, Vec<_>) =
        troubled.iter().partition(|it| it.state.leader.is_none());
    let listed = offline.iter().chain(&behind).take(TROUBLED_MAX);
    let listed = listed.map(|Troubled { topic, index, state: it }| {
        json!({
            "topic": topic, "index": index, "leader": it.leader, "replicas": it.replicas, "isr": it.isr,
            "belowMinimum": is_below_minimum(ctx, topic, it),
        })
    });
    let image = ctx.image();
    let addresses = Vec::from_iter(image.all_broker_addresses(&ctx.shared.listener));
    let brokers = sample.brokers.keys().map(|id| {
        let address = addresses.iter().find(|it| it.id.0 == *id).map(|it| {
            let host = it.host.to_owned();
            let port = it.port;
            HttpAddress { host, port }.to_string()
        });
        let disks = sample.disks.iter().filter(|it| it.broker == *id).map(|it| {
            let free = (it.total_bytes * (1.0 - it.occupancy)).round();
            json!({"path": it.path, "totalBytes": it.total_bytes, "freeBytes": free, "logBytes": it.log_bytes})
        });
        let mut broker = broker(sample, *id);
        broker["address"] = address.into();
        broker["replicas"] = replicas.get(id).copied().unwrap_or(0).into();
        broker["leaders"] = leaders.get(id).copied().unwrap_or(0).into();
        broker["disks"] = disks.collect();
        broker
    });
    // DescribeQuorum, which names the active controller to clients, needs the same permission.
    let controller = ctx.controller(sample);
    let groups = sample
        .listed_groups
        .keys()
        .filter(|it| ctx.sees(Resource::Group(it)));
    json!({
        "time": time,
        "warnings": warnings,
        "controller": controller.filter(|_| ctx.sees(Resource::Cluster)).map(|it| it.0),
        "hasController": controller.is_some(),
        "topics": topics,
        "partitions": partitions,
        "groups": (!sample.lacks_groups && sample.omitted_groups == 0).then_some(groups.count()),
        "brokers": Value::from_iter(brokers),
        "voters": ctx.sees(Resource::Cluster).then(|| quorum::unknown_voters(ctx)),
        "belowMinimum": behind.iter().filter(|it| is_below_minimum(ctx, it.topic, it.state)).count(),
        "offline": offline.len(),
        "underReplicated": behind.len(),
        "troubled": Value::from_iter(listed),
    })
}

/// The id, rack and state of a broker as JSON.
pub(super) fn broker(sample: &Sample, id: i32) -> Value {
    let state = match sample.brokers.get(&id) {
        Some(BrokerState::Reachable) => "running",
        Some(BrokerState::Unreachable(_)) => "unreachable",
        Some(BrokerState::Missing) | None => "fenced",
    };
    json!({"id": id, "rack": sample.racks.get(&id), "state": state})
}

/// As in Kafka, replicas that a reassignment adds do not count.
pub(super) fn is_under_replicated(partition: &Partition) -> bool {
    let expected = partition
        .replicas
        .len()
        .saturating_sub(partition.adding.len());
    partition.leader.is_some() && partition.isr.len() < expected
}

/// Whether the leader refuses writes with `acks=all`. As in Kafka, it never demands more replicas than exist.
pub(super) fn is_below_minimum(ctx: &Context, topic: &str, partition: &Partition) -> bool {
    if !is_under_replicated(partition) {
        return false;
    }
    let image = ctx.image();
    let of_leader = configs::Resource::new(
        configs::ResourceType::Broker,
        partition.leader.unwrap_or(-1).to_string(),
    );
    let sources = [
        configs::Resource::topic(topic),
        of_leader,
        configs::Resource::all_brokers(),
    ];
    let set = sources.iter().find_map(|it| {
        image
            .configs
            .option_value(it, "min.insync.replicas")?
            .trim()
            .parse()
            .ok()
    });
    let minimum = set.unwrap_or_else(|| ctx.node.options.startup_config().min_insync_replicas);
    partition.isr.len() < usize::try_from(minimum).unwrap_or(0)
}

/// A partition that is offline or has a replica out of sync.
struct Troubled<'a> {
    topic: &'a str,
    index: i32,
    state: &'a Partition,
}
