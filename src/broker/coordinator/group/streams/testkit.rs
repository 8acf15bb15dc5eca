//! Test kit for streams groups: builds topologies, sends heartbeats and formats their results.

use std::sync::Arc;

use super::check_heartbeat;
use crate::group::consumer::testkit::group_with_topic;
use crate::group::requests::{DescribeStreamsGroups, StreamsHeartbeat};
use crate::group::scenario::{GroupScenario, arc, test_client};
use barnabas_protocol::error::Refusal;
use barnabas_protocol::messages::streams::{Subtopology, TaskIds, TopicInfo, Topology};
use barnabas_protocol::messages::streams_describe::DescribedGroup;
use barnabas_protocol::messages::streams_heartbeat::{
    StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response,
};

/// A cluster with the topics `t` and `log` of four partitions, in which assignments do not wait.
pub(super) fn streams_group(options: &[(&str, &str)]) -> GroupScenario {
    let at_once = [
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
    ];
    let group = group_with_topic(&[&at_once[..], options].concat());
    group.grow_topic("log", 4);
    group
}

pub(super) fn topic(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo {
        name: arc(name),
        partitions,
        ..TopicInfo::default()
    }
}

/// The first heartbeat of a member in its own process. The topology reads `t` and has the changelog
/// `log`.
pub(super) fn join(member: &str) -> Request {
    let subtopology = Subtopology {
        subtopology_id: arc("0"),
        source_topics: vec![arc("t")],
        state_changelog_topics: vec![topic("log", 0)],
        ..Subtopology::default()
    };
    Request {
        rebalance_timeout_ms: 30_000,
        process_id: Some(arc(member)),
        topology: Some(Topology {
            epoch: 0,
            subtopologies: vec![subtopology],
        }),
        ..owning(member, 0, &[], &[])
    }
}

pub(super) fn heartbeat(member: &str, member_epoch: i32) -> Request {
    Request {
        group_id: arc("g"),
        member_id: arc(member),
        member_epoch,
        ..Request::default()
    }
}

/// A heartbeat with the tasks that the member owns.
pub(super) fn owning(member: &str, epoch: i32, active: &[i32], standby: &[i32]) -> Request {
    let list = |partitions: &[i32]| {
        let tasks = (!partitions.is_empty()).then(|| TaskIds {
            subtopology_id: arc("0"),
            partitions: partitions.to_vec(),
        });
        Some(Vec::from_iter(tasks))
    };
    Request {
        active_tasks: list(active),
        standby_tasks: list(standby),
        warmup_tasks: list(&[]),
        ..heartbeat(member, epoch)
    }
}

pub(super) fn partitions(tasks: &[TaskIds]) -> Vec<i32> {
    tasks.iter().flat_map(|it| it.partitions.clone()).collect()
}

impl GroupScenario {
    pub(super) fn exchanges(&mut self, request: Request) -> Result<Response, Refusal> {
        check_heartbeat(&request)?;
        let result = self.requests(StreamsHeartbeat {
            message: Arc::new(request),
            client: test_client(),
            supports_tag_status: true,
        });
        result.map(|it| it.response)
    }

    /// The result of a heartbeat as text: the epoch, new active and standby tasks, and each status
    /// after `!`; or else an error code.
    pub(super) fn beats(&mut self, request: Request) -> String {
        let response = match self.exchanges(request) {
            Ok(response) => response,
            Err(refusal) => return refusal.code.name().to_owned(),
        };
        let mut words = vec![response.member_epoch.to_string()];
        let tasks = response.active_tasks.iter().chain(&response.standby_tasks);
        words.extend(tasks.map(|it| format!("{:?}", partitions(it))));
        let statuses = response.status.iter().flatten();
        words.extend(statuses.map(|it| format!("!{}", it.status_code)));
        words.join(" ")
    }

    pub(super) fn streams_description(&mut self) -> DescribedGroup {
        let groups = vec![arc("g")];
        self.requests(DescribeStreamsGroups { groups })
            .remove(0)
            .unwrap()
    }
}
