//! Decides the outcome of a heartbeat of a streams group member
//! (`GroupMetadataManager.streamsGroupHeartbeat`).
//!
//! A heartbeat is handled in these steps, and each step sees the records of the steps before it:
//! 1. create or update the member, and store the first topology;
//! 2. configure the topology if its topics have changed;
//! 3. raise the group epoch if an input of the assignment has changed;
//! 4. compute a new target assignment if the group epoch is ahead and no delay runs;
//! 5. move the member towards its target assignment.
//!
//! The functions here have no side effects. `members` applies their results.
//!
//! A *draft* is the group with the records of this request applied to it. To *configure* a topology
//! is to derive its numbers of tasks and partitions from the topics of the cluster.

use std::sync::Arc;

use super::admission::{self, GroupDraft};
use super::assign::{self, MemberSpec};
use super::endpoints::partitions_by_endpoint;
use super::reconcile::{Target, reconcile};
use super::settings::StreamsSettings;
use super::topics;
use crate::group::machine::MetadataView;
use crate::group::modern::topic_hash::topics_hash;
use crate::group::records::GroupRecord;
use crate::group::requests::{StreamsHeartbeat, StreamsHeartbeatResult};
use crate::group::state::rebalance::Reason;
use crate::group::state::share::NEVER_ASSIGNED;
use crate::group::state::streams::{Configured, StreamsGroup, TaskOffsets};
use crate::group::state::streams_member::{
    MemberMetadata, MemberState, StreamsMember, to_map, to_pairs,
};
use crate::group::state::tasks::{ByTask, TaskSet, Tasks};
use crate::group::state::topology::{ConfiguredTopology, StoredTopology};
use crate::group::streams_schemas::{NOT_VALIDATED, StreamsGroupMetadataValue};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams::{TaskOffset, Topology};
use barnabas_protocol::messages::streams_heartbeat::{
    Status, StatusCode, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use barnabas_state_machine::Now;

/// The inputs for handling a heartbeat, in addition to the group itself.
pub(super) struct DecisionInputs<'a> {
    pub(super) now: Now,
    pub(super) view: &'a MetadataView,
    pub(super) settings: &'a StreamsSettings,
    /// Whether the first assignment waits for further members.
    pub(super) is_initial_delay: bool,
}

/// The records and the response of a heartbeat, and the changes in memory that follow the append.
pub(super) struct HeartbeatOutcome {
    pub(super) records: Vec<GroupRecord>,
    pub(super) result: StreamsHeartbeatResult,
    pub(super) changes: TransientChanges,
    /// Why the group epoch rises, if it does.
    pub(super) reason: Option<Reason>,
}

/// What changes in memory once the records of a heartbeat are appended.
pub(super) struct TransientChanges {
    pub(super) configured: Configured,
    pub(super) endpoint_epoch: i32,
    pub(super) task_offsets: Option<TaskOffsets>,
    /// The state of the member if its assignment has changed.
    pub(super) new_state: Option<MemberState>,
    /// The id that a static member had before it returned.
    pub(super) replaced: Option<Arc<str>>,
}

/// Handles a heartbeat of a member that joins or stays in the group.
pub(super) fn heartbeat(
    mut draft: GroupDraft<'_>,
    request: &StreamsHeartbeat,
    inputs: &DecisionInputs<'_>,
) -> Result<HeartbeatOutcome, Refusal> {
    let req = &*request.message;
    let settings = inputs.settings;
    let owned = owned_tasks(req);
    let admitted = admission::admit(&mut draft, req, owned.as_ref(), settings.size_max)?;
    let before = admitted.member.as_deref();
    let member_change = update_member(&mut draft, before, request);
    let topology = update_topology(&mut draft, req.topology.as_ref())?;
    let configured = configure(&draft.group, &topology, inputs.view)?;
    let is_ready = configured.topology.obstacle.is_none();
    if is_ready {
        check_owned_tasks(req, &configured.topology)?;
    }
    let validated = if is_ready {
        topology.epoch
    } else {
        NOT_VALIDATED
    };
    let hash = configured.metadata_hash;
    let reason = update_epoch(&mut draft, member_change, hash, validated, settings);

    let task_offsets = reported_offsets(&draft.group, req, &configured.topology);
    let delay = delay_of_assignment(&draft.group, inputs);
    if delay.is_none() && draft.group.metadata.epoch > draft.group.target.assignment_epoch {
        let reported = task_offsets.as_ref().map(|it| (&*req.member_id, it));
        assign_targets(
            &mut draft,
            &configured.topology,
            reported,
            settings,
            inputs.now,
        );
    }

    let group = &*draft.group;
    let member = &*group.members[&req.member_id];
    let target = Target {
        epoch: group.target.assignment_epoch,
        tasks: &group.target_of(&member.id),
    };
    let next = reconcile(group, member, &target, owned.as_ref())?;
    let current = next.as_ref().unwrap_or(&member.current);
    let has_new_tasks = current.assigned != member.current.assigned;
    let endpoint = member.metadata.endpoint.as_ref();
    // Whether the partitions behind an endpoint change. The endpoint epoch then rises, so that all
    // members get the new list.
    let moves_partitions = endpoint != before.and_then(|it| it.metadata.endpoint.as_ref())
        || (has_new_tasks && endpoint.is_some());
    let endpoint_epoch = group
        .transient
        .endpoint_epoch
        .wrapping_add(moves_partitions.into());

    let mut response = StreamsGroupHeartbeatResponse {
        member_id: member.id.clone(),
        member_epoch: current.epoch,
        heartbeat_interval_ms: settings.heartbeat_interval_ms,
        task_offset_interval_ms: settings.task_offset_interval_ms,
        acceptable_recovery_lag: settings.acceptable_recovery_lag,
        ..Default::default()
    };
    let of_group = [delay, configured.topology.obstacle.clone()];
    response.status = Some(statuses(group, member, request, of_group, settings));
    // The tasks are also sent whenever the member reports other ones. Apache Kafka sends them only
    // once, so if that response is lost, they stay idle until the next rebalance.
    let has_other_tasks = owned.is_some_and(|it| it != current.assigned);
    if req.member_epoch == 0 || has_new_tasks || has_other_tasks {
        response.active_tasks = Some(current.assigned.active.to_list());
        response.standby_tasks = Some(current.assigned.standby.to_list());
        response.warmup_tasks = Some(current.assigned.warmup.to_list());
    }
    if endpoint_epoch != req.endpoint_information_epoch {
        let listed = partitions_by_endpoint(group, &configured.topology, member, &current.assigned);
        response.partitions_by_user_endpoint = Some(listed);
    }
    // The heartbeat that creates a group returns endpoint epoch 0, as in Apache Kafka, which
    // discards the in-memory changes of that heartbeat.
    let endpoint_epoch = if draft.is_new { 0 } else { endpoint_epoch };
    response.endpoint_information_epoch = endpoint_epoch;

    // This last record is not applied to the draft, because that would copy an otherwise unchanged
    // group.
    let last = next.as_ref().map(|it| it.record(&group.id, &member.id));
    draft.records.extend(last);
    Ok(HeartbeatOutcome {
        records: draft.records,
        result: StreamsHeartbeatResult {
            response,
            missing_topics: configured.topology.missing_topics.clone(),
        },
        changes: TransientChanges {
            configured,
            endpoint_epoch,
            task_offsets,
            new_state: next.map(|it| it.state),
            replaced: admitted.replaced,
        },
        reason,
    })
}

/// The tasks that a member reports as its own; `None` if the heartbeat leaves them out.
fn owned_tasks(req: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    Some(Tasks {
        active: TaskSet::from_list(req.active_tasks.as_ref()?),
        standby: TaskSet::from_list(req.standby_tasks.as_ref()?),
        warmup: TaskSet::from_list(req.warmup_tasks.as_ref()?),
    })
}

/// Stores what a heartbeat says about its member. Returns why that needs a new assignment, if it
/// does.
fn update_member(
    draft: &mut GroupDraft<'_>,
    before: Option<&StreamsMember>,
    request: &StreamsHeartbeat,
) -> Option<Reason> {
    let req = &*request.message;
    let none = MemberMetadata::default();
    let old = before.map_or(&none, |it| &it.metadata);
    let new = MemberMetadata {
        instance: req.instance_id.as_ref().or(old.instance.as_ref()).cloned(),
        rack: req.rack_id.as_ref().or(old.rack.as_ref()).cloned(),
        client: request.client.clone(),
        rebalance_timeout_ms: match req.rebalance_timeout_ms {
            -1 => old.rebalance_timeout_ms,
            ms => ms,
        },
        topology_epoch: req
            .topology
            .as_ref()
            .map_or(old.topology_epoch, |it| it.epoch),
        process: req.process_id.as_ref().unwrap_or(&old.process).clone(),
        endpoint: match req.member_epoch {
            0 => req.user_endpoint.clone(),
            _ => req
                .user_endpoint
                .as_ref()
                .or(old.endpoint.as_ref())
                .cloned(),
        },
        tags: req
            .client_tags
            .as_deref()
            .map_or_else(|| old.tags.clone(), to_map),
    };
    if before.is_some() && new == *old {
        return None;
    }
    draft.write(new.record(&req.group_id, &req.member_id));
    // For a static member, only changes that the assignment depends on start a rebalance. It can
    // thus return from another address and keep its tasks.
    let concerns_assignment = req.instance_id.is_none()
        || (new.topology_epoch, &new.rack, &new.tags, &new.process)
            != (old.topology_epoch, &old.rack, &old.tags, &old.process);
    match before {
        None => Some(Reason::Joined),
        Some(_) => concerns_assignment.then_some(Reason::MemberChanged),
    }
}

/// Stores the first topology of a group, and compares later ones with it.
fn update_topology(
    draft: &mut GroupDraft<'_>,
    sent: Option<&Topology>,
) -> Result<Arc<StoredTopology>, Refusal> {
    match (&draft.group.topology, sent) {
        (None, Some(sent)) => draft.write(draft.group.topology_record(sent)),
        (Some(stored), Some(sent)) if sent.epoch >= stored.epoch && !stored.equals(sent) => {
            let words = "Topology updates are not supported yet.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, words));
        }
        (Some(_) | None, _) => {}
    }
    let stored = draft.group.topology.clone();
    Ok(stored.ok_or(ErrorCode::UnknownServerError)?)
}

/// The topology for the current topics. It is derived again only if their hash has changed.
pub(super) fn configure(
    group: &StreamsGroup,
    topology: &StoredTopology,
    view: &MetadataView,
) -> Result<Configured, Refusal> {
    let known = group.transient.configured.as_ref();
    if let Some(known) = known.filter(|it| it.metadata_version == view.version) {
        return Ok(known.clone());
    }
    let metadata_hash = topics_hash(topology.required_topics.iter(), &view.image);
    let topology = match known.filter(|it| it.metadata_hash == metadata_hash) {
        Some(known) => known.topology.clone(),
        None => Arc::new(topics::configure(topology, &view.image)?),
    };
    Ok(Configured {
        topology,
        metadata_hash,
        metadata_version: view.version,
    })
}

/// Refuses a heartbeat that reports a task which the topology does not have.
fn check_owned_tasks(
    req: &StreamsGroupHeartbeatRequest,
    topology: &ConfiguredTopology,
) -> Result<(), Refusal> {
    let lists = [&req.active_tasks, &req.standby_tasks, &req.warmup_tasks];
    for owned in lists.into_iter().flatten().flatten() {
        let id = &owned.subtopology_id;
        let mut partitions = owned.partitions.iter();
        let words = match topology.subtopologies.get(id).map(|it| it.tasks) {
            None => format!("Subtopology {id} does not exist in the topology."),
            Some(tasks) => match partitions.find(|it| !(0..tasks).contains(*it)) {
                None => continue,
                Some(partition) => format!(
                    "Task {partition} for subtopology {id} is invalid. Number of tasks for this \
                     subtopology: {tasks}"
                ),
            },
        };
        return Err(Refusal::new(ErrorCode::InvalidRequest, words));
    }
    Ok(())
}

/// Raises the group epoch if a member, the topics or the options have changed, and returns why.
fn update_epoch(
    draft: &mut GroupDraft<'_>,
    member_change: Option<Reason>,
    metadata_hash: i64,
    validated_topology_epoch: i32,
    settings: &StreamsSettings,
) -> Option<Reason> {
    let old = &draft.group.metadata;
    let configs = settings.assignment_configs();
    let has_other_topics = old.metadata_hash != metadata_hash
        || old.validated_topology_epoch != validated_topology_epoch;
    let stored_configs = old.last_assignment_configs.as_deref().unwrap_or_default();
    let reason = member_change
        .or_else(|| has_other_topics.then_some(Reason::TopicsChanged))
        .or_else(|| (to_map(stored_configs) != configs).then_some(Reason::OptionsChanged))?;
    let record = draft.group.next_epoch_record(StreamsGroupMetadataValue {
        metadata_hash,
        validated_topology_epoch,
        last_assignment_configs: Some(to_pairs(&configs)),
        ..old.clone()
    });
    draft.write(record);
    Some(reason)
}

/// The changelog offsets of a member after this heartbeat; `None` if it reports none. Offsets of
/// unknown tasks are dropped. They are kept only in memory, so no limit on the size of records
/// would bound them.
fn reported_offsets(
    group: &StreamsGroup,
    req: &StreamsGroupHeartbeatRequest,
    topology: &ConfiguredTopology,
) -> Option<TaskOffsets> {
    req.task_offsets
        .as_ref()
        .or(req.task_end_offsets.as_ref())?;
    let by_task = |reported: &[TaskOffset]| Arc::new(offsets_by_task(reported, topology));
    let known = group.transient.task_offsets.get(&req.member_id);
    let known = known.cloned().unwrap_or_default();
    Some(TaskOffsets {
        offsets: req.task_offsets.as_deref().map_or(known.offsets, by_task),
        end_offsets: req
            .task_end_offsets
            .as_deref()
            .map_or(known.end_offsets, by_task),
    })
}

/// The reported offsets of those tasks that the topology has.
fn offsets_by_task(reported: &[TaskOffset], topology: &ConfiguredTopology) -> ByTask<i64> {
    let mut offsets = ByTask::new();
    for it in reported {
        if let Some((id, subtopology)) = topology.subtopologies.get_key_value(&it.subtopology_id)
            && (0..subtopology.tasks).contains(&it.partition)
        {
            let of_subtopology = offsets.entry(id.clone()).or_default();
            of_subtopology.insert(it.partition, it.offset);
        }
    }
    offsets
}

/// Why no target assignment may be computed now, if there is a reason. A timestamp in the future
/// comes from another coordinator's clock, and causes no delay.
fn delay_of_assignment(group: &StreamsGroup, inputs: &DecisionInputs<'_>) -> Option<Status> {
    let at_ms = group.target.assignment_timestamp;
    let interval_ms = i64::from(inputs.settings.assignment_interval_ms);
    let option = if inputs.is_initial_delay {
        "initial rebalance delay"
    } else if group.metadata.epoch > group.target.assignment_epoch
        && at_ms != NEVER_ASSIGNED
        && (0..interval_ms).contains(&inputs.now.age_ms(at_ms))
    {
        "assignment interval"
    } else {
        return None;
    };
    let words = format!("Assignment delayed due to the configured {option}.");
    Some(StatusCode::AssignmentDelayed.with_detail(words))
}

/// Computes the target assignment of the group epoch. It is empty while the topics do not fit.
/// `reported` are offsets of a member that the group does not have yet.
pub(super) fn assign_targets(
    draft: &mut GroupDraft<'_>,
    topology: &ConfiguredTopology,
    reported: Option<(&str, &TaskOffsets)>,
    settings: &StreamsSettings,
    now: Now,
) {
    let group = &*draft.group;
    let members = group.members.values().map(|member| {
        let reported = reported.filter(|(id, _)| **id == *member.id).map(|it| it.1);
        let offsets = reported.or_else(|| group.transient.task_offsets.get(&member.id));
        MemberSpec {
            process: &member.metadata.process,
            previous: &member.current.assigned,
            offsets: offsets.map(|it| &*it.offsets),
        }
    });
    let members = Vec::from_iter(members);
    let replicas = usize::try_from(settings.standby_replicas).unwrap_or(0);
    let targets = match topology.obstacle {
        None => assign::assign(&members, &topology.subtopologies, replicas),
        Some(_) => vec![Tasks::default(); members.len()],
    };
    let targets = group.members.keys().zip(targets);
    let changed = targets.filter(|(id, it)| group.targets.get(*id).map(Arc::as_ref) != Some(it));
    for record in Vec::from_iter(changed.map(|(id, target)| group.target_record(id, &target))) {
        draft.write(record);
    }
    draft.write(draft.group.target_epoch_record(now.wall_ms));
}

/// All statuses of a response, in Kafka's order. `of_group` has those that apply to all members: a
/// delay of the assignment, and a problem with the topics.
fn statuses(
    group: &StreamsGroup,
    member: &StreamsMember,
    request: &StreamsHeartbeat,
    of_group: [Option<Status>; 2],
    settings: &StreamsSettings,
) -> Vec<Status> {
    let mut all = Vec::new();
    let own_epoch = member.metadata.topology_epoch;
    if let Some(topology) = group.topology.as_ref().filter(|it| own_epoch < it.epoch) {
        all.push(StatusCode::StaleTopology.with_detail(format!(
            "The member's topology epoch {own_epoch} is behind the group's topology epoch {}.",
            topology.epoch
        )));
    }
    all.extend(of_group.into_iter().flatten());
    let requests_shutdown = request.message.shutdown_application;
    let requester = group.transient.shutdown_requester.as_ref();
    if let Some(requester) = requester.or_else(|| requests_shutdown.then_some(&member.id)) {
        all.push(StatusCode::ShutdownApplication.with_detail(format!(
            "Streams group member {requester} encountered a fatal error and requested a shutdown \
             for the entire application."
        )));
    }
    let missing = settings.missing_tags(&member.metadata.tags);
    if request.supports_tag_status && !missing.is_empty() {
        all.push(StatusCode::MissingClientTags.with_detail(format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them \
             via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        )));
    }
    all
}
