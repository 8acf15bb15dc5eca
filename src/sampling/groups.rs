//! The two requests to each broker for the groups that it coordinates and for their offsets.

use std::time::Instant;

use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse, OffsetFetchRequest};

use super::gaps::Subject;
use super::link::Query;
use super::sample::{Group, Sample};
use barnabas_base::order::CollectTree;
use barnabas_client::{ClientError, Connection};
use barnabas_os::clock;
use barnabas_protocol::subscription::PROTOCOL_TYPE;

/// The protocol types of groups with committed offsets. A group that never had members has none.
const TYPES_WITH_OFFSETS: [&str; 3] = ["", PROTOCOL_TYPE, "streams"];

pub(super) struct GroupsQuery;

/// The responses of one broker.
pub(super) struct Groups {
    listed: ListGroupsResponse,
    committed: Vec<OffsetFetchResponseGroup>,
    read_at: Instant,
}

impl Query for GroupsQuery {
    type Answer = Groups;

    async fn ask(&self, connection: &mut Connection) -> Result<Groups, ClientError> {
        let read_at = clock::now();
        let mut listed = connection.call(&ListGroupsRequest::default()).await?;
        listed
            .groups
            .retain(|it| TYPES_WITH_OFFSETS.contains(&it.protocol_type.as_str()));
        let groups = listed.groups.iter().map(|group| {
            OffsetFetchRequestGroup::default()
                .with_group_id(group.group_id.clone())
                .with_topics(None)
        });
        let request = OffsetFetchRequest::default().with_groups(groups.collect());
        let committed = match request.groups.is_empty() {
            true => Vec::new(),
            false => connection.call(&request).await?.groups,
        };
        Ok(Groups {
            listed,
            committed,
            read_at,
        })
    }
}

impl Groups {
    pub(super) fn add_to(&self, sample: &mut Sample, broker: i32) {
        if self.listed.error_code != 0 {
            let name = format!("broker {broker}");
            sample
                .gaps
                .add_error(Subject::Groups, self.listed.error_code, &name);
            sample.lacks_groups = true;
        }
        for listed in &self.listed.groups {
            // Two brokers may list a group while its coordinator moves.
            let entry = sample.groups.entry(listed.group_id.to_string());
            entry.or_insert_with(|| Group {
                state: listed.group_state.to_string(),
                committed: None,
                read_at: self.read_at,
            });
        }
        for fetched in &self.committed {
            let name = fetched.group_id.as_str();
            if fetched.error_code != 0 {
                sample
                    .gaps
                    .add_error(Subject::Lag, fetched.error_code, name);
            } else if let Some(group) = sample.groups.get_mut(name) {
                let topics = fetched.topics.iter().map(|topic| {
                    let offsets = topic
                        .partitions
                        .iter()
                        .filter(|it| it.committed_offset >= 0);
                    let offsets = offsets.map(|it| (it.partition_index, it.committed_offset));
                    (topic.name.to_string(), offsets.collect())
                });
                group.committed = Some(topics.collect_tree());
            }
        }
    }
}
