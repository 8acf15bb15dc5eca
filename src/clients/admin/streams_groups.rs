//! Describes streams groups (KIP-1071).

use std::collections::{BTreeMap, BTreeSet};

use super::client::Admin;
use super::groups::{Epochs, Group, Member};
use super::outcome::{check, first_error, only};
use super::partitions::Partition;
use super::transport::Transport;
use barnabas_client::ClientError;
use barnabas_protocol::messages::streams::{TaskIds, TopicInfo};
use barnabas_protocol::messages::streams_describe::{
    Assignment, DESCRIPTION_NOT_STORED, DescribedGroup, DescribedMember, DescribedSubtopology,
    StreamsGroupDescribeRequest,
};
pub use barnabas_protocol::messages::streams_describe::{
    TopologyDescription, TopologyDescriptionNode,
};

#[derive(Clone, Debug)]
pub struct StreamsGroup {
    /// The assignment of each member has the input partitions of its active tasks.
    pub group: Group,
    /// What each of the members of `group` has in addition, in the same order.
    pub threads: Vec<Thread>,
    pub topology_epoch: Option<i32>,
    pub subtopologies: BTreeMap<String, Subtopology>,
    pub processors: Processors,
}

/// A member as a thread of an application.
#[derive(Clone, Debug)]
pub struct Thread {
    pub process_id: String,
    pub is_classic: bool,
    pub tasks: Tasks,
    pub target_tasks: Tasks,
}

/// The partitions by subtopology in each role.
#[derive(Clone, Debug)]
pub struct Tasks {
    pub active: Vec<(String, Vec<i32>)>,
    pub standby: Vec<(String, Vec<i32>)>,
    pub warmup: Vec<(String, Vec<i32>)>,
}

/// The topics of a subtopology.
#[derive(Clone, Debug)]
pub struct Subtopology {
    pub sources: Vec<String>,
    pub repartition_sources: Vec<String>,
    pub changelogs: Vec<String>,
}

/// The graph of the processors, which a broker has only with a plug-in that stores it (KIP-1331).
#[derive(Clone, Debug)]
pub enum Processors {
    NotRequested,
    NotStored,
    /// The plug-in has failed.
    Failed,
    Known(TopologyDescription),
}

impl<T: Transport> Admin<T> {
    /// Brokers before Kafka 4.4 do not support `with_processors`.
    pub async fn describe_streams_group(
        &mut self,
        id: &str,
        with_processors: bool,
    ) -> Result<StreamsGroup, ClientError> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![id.into()],
            include_authorized_operations: false,
            include_topology_description: with_processors,
        };
        let called = self.call_group(id, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        let group = only(called.await?.groups)?;
        check(group.error_code, group.error_message.as_deref())?;
        Ok(StreamsGroup::new(group))
    }
}

impl StreamsGroup {
    fn new(described: DescribedGroup) -> Self {
        let topology = described.topology.as_ref();
        let parts = topology
            .into_iter()
            .flat_map(|it| it.subtopologies.iter().flatten());
        let parts = parts.map(|it| (it.subtopology_id.to_string(), Subtopology::new(it)));
        let subtopologies = parts.collect();
        let members = described.members.iter();
        let group = Group {
            id: described.group_id.to_string(),
            protocol_type: "streams".to_owned(),
            state: described.group_state.to_string(),
            assignor: described.assignor_name.as_deref().unwrap_or("").to_owned(),
            epochs: Some(Epochs {
                group: described.group_epoch,
                target_assignment: described.assignment_epoch,
            }),
            members: members.map(|it| member(it, &subtopologies)).collect(),
        };
        let threads = described.members.iter().map(|it| Thread {
            process_id: it.process_id.to_string(),
            is_classic: it.is_classic,
            tasks: Tasks::new(&it.assignment),
            target_tasks: Tasks::new(&it.target_assignment),
        });
        Self {
            group,
            threads: threads.collect(),
            topology_epoch: topology.map(|it| it.epoch),
            subtopologies,
            processors: match (
                described.topology_description,
                described.topology_description_status,
            ) {
                (Some(description), _) => Processors::Known(description),
                (None, 0) => Processors::NotRequested,
                (None, DESCRIPTION_NOT_STORED) => Processors::NotStored,
                (None, _) => Processors::Failed,
            },
        }
    }

    /// Whether the application reads a topic that is not its own.
    pub fn has_source(&self, topic: &str) -> bool {
        let mut sources = self.subtopologies.values().flat_map(|it| &it.sources);
        sources.any(|it| it == topic)
    }

    /// Whether the topic is a source or a repartition topic of the application.
    pub fn reads(&self, topic: &str) -> bool {
        let mut inputs = self.subtopologies.values().flat_map(Subtopology::inputs);
        inputs.any(|it| it == topic)
    }

    /// The repartition topics and the changelogs, except for a source that serves as a changelog.
    pub fn internal_topics(&self) -> BTreeSet<&str> {
        let parts = self.subtopologies.values();
        let topics = parts.flat_map(|it| it.repartition_sources.iter().chain(&it.changelogs));
        let topics = topics.map(String::as_str);
        topics.filter(|it| !self.has_source(it)).collect()
    }
}

impl Subtopology {
    fn new(described: &DescribedSubtopology) -> Self {
        let names = |topics: &[TopicInfo]| topics.iter().map(|it| it.name.to_string()).collect();
        Self {
            sources: described
                .source_topics
                .iter()
                .map(ToString::to_string)
                .collect(),
            repartition_sources: names(&described.repartition_source_topics),
            changelogs: names(&described.state_changelog_topics),
        }
    }

    fn inputs(&self) -> impl Iterator<Item = &String> {
        self.sources.iter().chain(&self.repartition_sources)
    }
}

impl Tasks {
    fn new(assignment: &Assignment) -> Self {
        let list = |tasks: &[TaskIds]| {
            let tasks = tasks.iter();
            tasks
                .map(|it| (it.subtopology_id.to_string(), it.partitions.clone()))
                .collect()
        };
        Self {
            active: list(&assignment.active_tasks),
            standby: list(&assignment.standby_tasks),
            warmup: list(&assignment.warmup_tasks),
        }
    }
}

fn member(described: &DescribedMember, subtopologies: &BTreeMap<String, Subtopology>) -> Member {
    Member {
        id: described.member_id.to_string(),
        instance_id: described.instance_id.as_deref().unwrap_or("").to_owned(),
        client_id: described.client_id.to_string(),
        host: described.client_host.to_string(),
        assignment: input_partitions(&described.assignment, subtopologies),
        target_assignment: input_partitions(&described.target_assignment, subtopologies),
        epoch: Some(described.member_epoch),
        is_upgraded: None,
    }
}

/// The partitions that the active tasks of an assignment read.
fn input_partitions(
    assignment: &Assignment,
    subtopologies: &BTreeMap<String, Subtopology>,
) -> Vec<Partition> {
    let mut partitions: BTreeSet<Partition> = BTreeSet::new();
    for tasks in &assignment.active_tasks {
        let part = subtopologies.get(&*tasks.subtopology_id);
        for topic in part.into_iter().flat_map(Subtopology::inputs) {
            partitions.extend(tasks.partitions.iter().map(|index| (topic.clone(), *index)));
        }
    }
    Vec::from_iter(partitions)
}
