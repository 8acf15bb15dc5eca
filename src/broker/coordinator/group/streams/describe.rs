//! Describes streams groups (StreamsGroupDescribe).

use std::sync::Arc;

use super::{assign, heartbeat};
use crate::group::machine::{GroupMachine, MetadataView};
use crate::group::requests::DescribeStreamsGroups;
use crate::group::state::streams::StreamsGroup;
use crate::group::state::streams_member::{StreamsMember, to_pairs};
use crate::group::state::tasks::ByTask;
use crate::group::state::topology::{ConfiguredTopology, by_id};
use barnabas_protocol::error::Refusal;
use barnabas_protocol::messages::streams::{TaskOffset, TopicInfo};
use barnabas_protocol::messages::streams_describe::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology,
};

impl GroupMachine {
    pub(in crate::group) fn describe_streams_groups(
        &self,
        req: &DescribeStreamsGroups,
    ) -> Vec<Result<DescribedGroup, Refusal>> {
        let view = (self.settings.view)();
        let describe = |id: &Arc<str>| Ok(describe_group(self.find_streams_group(id)?, &view));
        req.groups.iter().map(describe).collect()
    }
}

fn describe_group(group: &StreamsGroup, view: &MetadataView) -> DescribedGroup {
    let members = group.members.values();
    DescribedGroup {
        group_id: group.id.clone(),
        group_state: group.state().into(),
        group_epoch: group.metadata.epoch,
        assignment_epoch: group.target.assignment_epoch,
        topology: describe_topology(group, view),
        members: members.map(|it| describe_member(group, it)).collect(),
        assignor_name: Some(assign::NAME.into()),
        ..DescribedGroup::default()
    }
}

/// Describes the topology. Internal topics are shown with their actual partition counts if the
/// group is ready to run, and otherwise with those that the client has sent.
fn describe_topology(group: &StreamsGroup, view: &MetadataView) -> Option<DescribedTopology> {
    let topology = group.topology.as_deref()?;
    let configured = heartbeat::configure(group, topology, view).ok();
    let ready = configured.map(|it| it.topology);
    let ready = ready.filter(|it| it.obstacle.is_none());
    let names = |names: &[Arc<str>]| {
        let mut names = names.to_vec();
        names.sort_by(Ord::cmp);
        names
    };
    let topics = |topics: &[TopicInfo]| describe_internal_topics(topics, ready.as_deref());
    let subtopologies = by_id(&topology.subtopologies).into_values();
    let subtopologies = subtopologies.map(|it| DescribedSubtopology {
        subtopology_id: it.subtopology_id.clone(),
        source_topics: names(&it.source_topics),
        repartition_sink_topics: names(&it.repartition_sink_topics),
        state_changelog_topics: topics(&it.state_changelog_topics),
        repartition_source_topics: topics(&it.repartition_source_topics),
    });
    Some(DescribedTopology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
    })
}

/// Sorts internal topics by name, and gives them the partition counts of a topology that is
/// `ready`.
fn describe_internal_topics(
    topics: &[TopicInfo],
    ready: Option<&ConfiguredTopology>,
) -> Vec<TopicInfo> {
    let mut topics = topics.to_vec();
    topics.sort_by(|topic, other| topic.name.cmp(&other.name));
    for topic in &mut topics {
        let count = ready.and_then(|it| it.partition_counts.get(&topic.name));
        topic.partitions = count.copied().unwrap_or(topic.partitions);
    }
    topics
}

fn describe_member(group: &StreamsGroup, member: &StreamsMember) -> DescribedMember {
    let metadata = &member.metadata;
    let reported = group.transient.task_offsets.get(&member.id);
    let reported = reported.cloned().unwrap_or_default();
    DescribedMember {
        member_id: member.id.clone(),
        member_epoch: member.current.epoch,
        instance_id: metadata.instance.clone(),
        rack_id: metadata.rack.clone(),
        client_id: metadata.client.id.clone(),
        client_host: metadata.client.host.clone(),
        topology_epoch: metadata.topology_epoch,
        process_id: metadata.process.clone(),
        user_endpoint: metadata.endpoint.clone(),
        client_tags: to_pairs(&metadata.tags),
        task_offsets: list_offsets(&reported.offsets),
        task_end_offsets: list_offsets(&reported.end_offsets),
        assignment: member.current.assigned.to_assignment(),
        target_assignment: group.target_of(&member.id).to_assignment(),
        is_classic: false,
    }
}

fn list_offsets(offsets: &ByTask<i64>) -> Vec<TaskOffset> {
    let listed = offsets.iter().flat_map(|(id, partitions)| {
        partitions.iter().map(|(partition, offset)| TaskOffset {
            subtopology_id: id.clone(),
            partition: *partition,
            offset: *offset,
        })
    });
    listed.collect()
}
