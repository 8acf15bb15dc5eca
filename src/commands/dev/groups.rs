//! One description for groups of all types.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::cluster::Cluster;
use super::pending::Pending;
use super::report::{limit_lines, quoted};
use barnabas_api_faults::existing_partitions;
use barnabas_api_faults::positions::{GroupMember, PartitionId};
use barnabas_base::re2::TopicRegex;
use barnabas_coordinator::group::requests::{
    DescribeConsumerGroups, DescribeGroups, DescribeShareGroups, DescribeStreamsGroups,
    DescribedConsumerGroup, DescribedGroup, DescribedShareGroup, GroupSummary,
};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_protocol::messages::streams_describe;
use barnabas_protocol::subscription::{self, Assignment, NamedPartitions};

/// The state of a group that does not exist.
pub(super) const DEAD: &str = "Dead";
/// The most groups that a message lists.
const LISTED_MAX: usize = 10;
const LIST_TIME_MAX: Duration = Duration::from_secs(2);

impl Cluster {
    /// The groups whose coordinators run.
    pub(super) async fn group_summaries(&self) -> Result<Vec<GroupSummary>, Pending> {
        let mut groups = Vec::new();
        for node in self.running_brokers() {
            let found = node.on_broker(|broker| async move { Ok(broker.groups.summaries().await) });
            groups.extend(found.await?.0);
        }
        Ok(groups)
    }

    /// The end of a message that names the existing groups. It is empty if `id` is one of them, or
    /// if a coordinator may be missing.
    pub(super) async fn hint_on_missing_group(&self, id: &str) -> String {
        let groups = match clock::timeout(LIST_TIME_MAX, self.group_summaries()).await {
            Ok(Ok(groups)) if self.all_brokers_run() => groups,
            Ok(_) | Err(_) => return String::new(),
        };
        let names = BTreeSet::from_iter(groups.iter().map(|it| &*it.group));
        if names.contains(id) {
            return String::new();
        }
        if names.is_empty() {
            return "; there is no group at all, and a consumer joins only while it polls"
                .to_owned();
        }
        let listed = limit_lines(names.into_iter().map(quoted).collect(), LISTED_MAX);
        format!("; the existing groups are {}", listed.join(", "))
    }
}

pub(super) struct Group {
    id: Arc<str>,
    pub(super) state: Arc<str>,
    /// Each member with the partitions in which it needs a position to read from. The members of a
    /// share group need none.
    pub(super) members: Vec<(GroupMember, Vec<PartitionId>)>,
    /// The topics that must be part of the assignment if they exist.
    pub(super) subscribed: BTreeSet<Arc<str>>,
}

impl Group {
    /// Asks the coordinator for each type of group in turn. A group that does not exist has the
    /// state `Dead`.
    pub(super) async fn describe(cluster: &Cluster, id: &Arc<str>) -> Result<Self, Pending> {
        let mut group = Self {
            id: id.clone(),
            state: DEAD.into(),
            members: Vec::new(),
            subscribed: BTreeSet::new(),
        };
        let ids = || vec![id.clone()];
        if let Some(found) = only(
            cluster
                .send_to_group(id, DescribeGroups { groups: ids() })
                .await?,
        ) {
            group.read_classic(found, &*cluster.image()?);
        } else if let Some(found) = only(
            cluster
                .send_to_group(id, DescribeConsumerGroups { groups: ids() })
                .await?,
        ) {
            group.read_consumer(found, &*cluster.image()?);
        } else if let Some(found) = only(
            cluster
                .send_to_group(id, DescribeStreamsGroups { groups: ids() })
                .await?,
        ) {
            group.read_streams(found, &*cluster.image()?);
        } else if let Some(found) = only(
            cluster
                .send_to_group(id, DescribeShareGroups { groups: ids() })
                .await?,
        ) {
            group.read_share(found);
        }
        Ok(group)
    }

    fn read_classic(&mut self, found: DescribedGroup, image: &MetadataImage) {
        self.state = found.state.into();
        for member in found.members {
            let mut partitions = Vec::new();
            if &*found.protocol_type == subscription::PROTOCOL_TYPE
                && let Ok(assignment) = Assignment::decode(&member.assignment)
            {
                partitions = existing_partitions(image, &assignment.assigned_partitions);
                self.subscribed
                    .extend(subscription::subscribed_topics(&member.metadata).unwrap_or_default());
            }
            self.add(member.member, member.client.id, partitions);
        }
    }

    fn read_consumer(&mut self, found: DescribedConsumerGroup, image: &MetadataImage) {
        self.state = found.state.into();
        for member in found.members {
            // The matches of a regular expression are required only until the member has a target
            // assignment. After that any assignment is enough, since ACLs may hide some of them.
            let regex = member.regex.filter(|_| member.target.is_empty());
            if let Some(regex) = regex.and_then(|it| TopicRegex::compile(&it).ok()) {
                let names = image.topics.iter().map(|it| it.name.clone());
                self.subscribed.extend(names.filter(|it| regex.matches(it)));
            }
            self.subscribed.extend(member.topics);
            let topics = member.assigned.iter();
            let partitions = topics.flat_map(|(topic, all)| all.iter().map(|it| (*topic, *it)));
            self.add(member.member, member.client.id, partitions.collect());
        }
    }

    fn read_streams(&mut self, found: streams_describe::DescribedGroup, image: &MetadataImage) {
        self.state = found.group_state;
        let subtopologies = found
            .topology
            .and_then(|it| it.subtopologies)
            .unwrap_or_default();
        for member in found.members {
            let mut sources = Vec::new();
            for tasks in &member.assignment.active_tasks {
                let own = subtopologies
                    .iter()
                    .filter(|it| it.subtopology_id == tasks.subtopology_id);
                sources.extend(
                    own.flat_map(|it| &it.source_topics)
                        .map(|topic| NamedPartitions {
                            topic: topic.clone(),
                            partitions: tasks.partitions.clone(),
                        }),
                );
            }
            self.add(
                member.member_id,
                member.client_id,
                existing_partitions(image, &sources),
            );
        }
    }

    fn read_share(&mut self, found: DescribedShareGroup) {
        self.state = if found.is_assigned {
            found.state
        } else {
            "Assigning"
        }
        .into();
        for member in found.members {
            self.add(member.member, member.client.id, Vec::new());
        }
    }

    fn add(&mut self, id: Arc<str>, client: Arc<str>, partitions: Vec<PartitionId>) {
        let group = self.id.clone();
        self.members
            .push((GroupMember { group, id, client }, partitions));
    }
}

/// The description of the single requested group, if there is a group of that type.
fn only<T, E>(described: Option<Vec<Result<T, E>>>) -> Option<T> {
    described?.pop()?.ok()
}
