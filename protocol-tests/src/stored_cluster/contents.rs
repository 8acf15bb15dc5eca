//! What clients read from a stored cluster. Earlier releases have stored these lines, so their form
//! must stay, and a new kind of line may appear only for something that those releases lack.

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest, ListGroupsRequest,
    MetadataRequest, ShareGroupDescribeRequest,
};
use kafka_protocol::records::RecordBatchDecoder;

use super::{PHASES, QUEUE, TOPICS, coordinator_of, leader_of, topic_of, transactions};
use crate::cluster::Cluster;
use crate::share::start_offset_and_lag;
use crate::topics::{self, BROKER, TOPIC, describe_request};
use crate::transactions::{
    GROUP, TRANSACTION, describe_transaction, read_committed, stable_offset,
};
use crate::wire::{Connection, fetch, group_id};
use crate::{acls, streams};

/// Everything that clients can read, as lines.
pub fn describe(cluster: &Cluster) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for id in cluster.ids() {
        lines.extend(describe_metadata(cluster, id));
        lines.extend(describe_groups(cluster, id));
    }
    // Static voters have no directory id, and are not stored.
    for voter in cluster.quorum().current_voters {
        let id = voter.replica_id.0;
        let directory = voter.replica_directory_id;
        lines.extend((!directory.is_nil()).then(|| format!("voter {id} {directory}")));
    }
    for topic in TOPICS {
        lines.extend(describe_records(&mut leader_of(cluster, topic), topic));
    }
    for id in transactions(cluster).keys() {
        let it = describe_transaction(&mut coordinator_of(cluster, TRANSACTION, id), id);
        let topics = it.topics.iter();
        let topics = topics.map(|it| format!("{}{:?}", it.topic.as_str(), it.partitions));
        let offset = stable_offset(&mut coordinator_of(cluster, GROUP, id), id, topic_of(id));
        lines.insert(format!(
            "transaction {id} {} producer={}/{} timeout={} start={} {:?} offset={offset:?}",
            it.transaction_state,
            it.producer_id.0,
            it.producer_epoch,
            it.transaction_timeout_ms,
            it.transaction_start_time_ms,
            topics.collect::<BTreeSet<_>>(),
        ));
    }
    lines
}

/// The topics, access rules and options that were set at run time, as one node has them.
fn describe_metadata(cluster: &Cluster, id: i32) -> Vec<String> {
    let mut client = Connection::open(cluster.node(id));
    let metadata = client.call(12, &MetadataRequest::default().with_topics(None));
    let mut lines = vec![format!("cluster {}", metadata.cluster_id.unwrap())];
    let mut resources = vec![(BROKER, id.to_string())];
    resources.extend(PHASES.map(|it| (topics::GROUP, format!("share-{it}"))));
    lines.extend(describe_access_rules(&mut client));
    for topic in metadata.topics {
        let name = topic.name.unwrap().to_string();
        for partition in topic.partitions {
            let replicas: Vec<_> = partition.replica_nodes.iter().map(|it| it.0).collect();
            let index = partition.partition_index;
            let topic_id = topic.topic_id;
            lines.push(format!("partition {name} {index} {topic_id} {replicas:?}"));
        }
        resources.push((TOPIC, name));
    }
    for (kind, name) in resources {
        let request = describe_request((kind, &name));
        let entries = client.call(4, &request).results.remove(0).configs;
        // These sources are the file and the defaults.
        for entry in entries
            .into_iter()
            .filter(|it| ![4, 5].contains(&it.config_source))
        {
            let value = entry.value.unwrap_or_default();
            lines.push(format!("option {name} {}={value}", entry.name));
        }
    }
    let lines = lines.into_iter();
    lines.map(|line| format!("node {id}: {line}")).collect()
}

fn describe_records(client: &mut Connection, topic: &str) -> Vec<String> {
    let committed = read_committed(client, topic, 0);
    let mut response = client.call(12, &fetch(topic, 0).with_max_wait_ms(0));
    let row = response.responses[0].partitions.remove(0);
    let mut lines = vec![format!(
        "log {topic} end={} stable={} read_committed={:?}",
        row.high_watermark, row.last_stable_offset, committed.values
    )];
    let batches = RecordBatchDecoder::decode_all(&mut row.records.unwrap_or_default()).unwrap();
    lines.extend(batches.into_iter().flat_map(|it| it.records).map(|it| {
        format!(
            "record {topic} {:02} epoch={} producer={}/{} time={} {} {}",
            it.offset,
            it.partition_leader_epoch,
            it.producer_id,
            it.producer_epoch,
            it.timestamp,
            it.key.unwrap_or_default().escape_ascii(),
            it.value.unwrap_or_default().escape_ascii(),
        )
    }));
    lines
}

fn describe_access_rules(client: &mut Connection) -> Vec<String> {
    let mut lines = Vec::new();
    for user in client
        .call(0, &DescribeUserScramCredentialsRequest::default())
        .results
    {
        for it in user.credential_infos {
            lines.push(format!(
                "user {} mechanism={} iterations={}",
                user.user, it.mechanism, it.iterations
            ));
        }
    }
    for resource in acls::describe_all(client).resources {
        for it in resource.acls {
            lines.push(format!(
                "acl {} type={} pattern={} {} host={} operation={} permission={}",
                resource.resource_name,
                resource.resource_type,
                resource.pattern_type,
                it.principal,
                it.host,
                it.operation,
                it.permission_type
            ));
        }
    }
    let quotas = client.call(1, &DescribeClientQuotasRequest::default());
    for entry in quotas.entries.unwrap_or_default() {
        let parts = entry.entity.iter();
        let entity: BTreeSet<_> = parts
            .map(|it| (&*it.entity_type, it.entity_name.as_deref()))
            .collect();
        for it in &entry.values {
            lines.push(format!("quota {entity:?} {}={}", it.key, it.value));
        }
    }
    lines
}

/// The share groups and streams groups that one node coordinates.
fn describe_groups(cluster: &Cluster, id: i32) -> Vec<String> {
    let client = &mut cluster.connect(id);
    let listed = cluster.wait_for("the groups are loaded", || {
        Some(client.call(5, &ListGroupsRequest::default())).filter(|it| it.error_code == 0)
    });
    let lines = listed.groups.iter().filter_map(|group| {
        let name = group.group_id.as_str();
        match group.group_type.to_lowercase().as_str() {
            "share" => Some(describe_share_group(cluster, client, name)),
            "streams" => Some(format!(
                "streams group {name} offset={} {}",
                cluster.committed(name, QUEUE),
                streams::describe(client, name).escape_ascii()
            )),
            _ => None,
        }
    });
    lines.collect()
}

fn describe_share_group(cluster: &Cluster, coordinator: &mut Connection, name: &str) -> String {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(name)]);
    let group = coordinator.call(1, &request).groups.remove(0);
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let assigned: Vec<_> = topics
            .map(|it| (it.topic_name.as_str(), &it.partitions))
            .collect();
        (&*member.member_id, member.member_epoch, assigned)
    });
    let (start, lag) = cluster.wait_for("the state of the share group is loaded", || {
        start_offset_and_lag(coordinator, name, (QUEUE, 0)).filter(|(_, lag)| *lag >= 0)
    });
    let epoch = group.group_epoch;
    let members = Vec::from_iter(members);
    format!("share group {name} epoch={epoch} start={start} lag={lag} {members:?}")
}
