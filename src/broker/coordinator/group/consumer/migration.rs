//! Converts groups between the classic and the consumer protocol (KIP-848). A classic group of
//! consumers becomes a consumer group when the first member with the consumer protocol joins, and
//! becomes classic again when the last one leaves.
//!
//! `mixed_group` handles classic members while a group has both types of members.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;

use super::heartbeat::GroupDraft;
use super::subscription;
use crate::group::machine::{Deadline, EventContext, GroupMachine};
use crate::group::modern::assignment::Assignment;
use crate::group::records::{ClassicMemberMetadata, ClassicProtocol, GroupRecord};
use crate::group::state::classic::{self, ClassicGroup, ClassicGroupState};
use crate::group::state::consumer::{ConsumerGroup, Member};
use crate::group::state::share::NEVER_ASSIGNED;
use barnabas_base::logging::info;
use barnabas_config::BrokerConfig;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::subscription::{
    Assignment as NamedAssignment, NamedPartitions, PROTOCOL_TYPE, Subscription,
    subscription_version as named_version,
};
use barnabas_state_machine::Now;

const LOGGER: &str = "barnabas::coordinator::group::consumer::migration";

/// Whether `group.consumer.migration.policy` allows this direction: "upgrade" or "downgrade".
fn migration_is_allowed(config: &BrokerConfig, way: &str) -> bool {
    let policy = config.group_consumer_migration_policy.to_ascii_lowercase();
    policy == "bidirectional" || policy == way
}

/// Whether `group.consumer.migration.policy` allows neither direction.
pub(super) fn migration_is_disabled(config: &BrokerConfig) -> bool {
    config
        .group_consumer_migration_policy
        .eq_ignore_ascii_case("disabled")
}

fn upgrade_refusal(code: ErrorCode, group: &str, why: &str) -> Refusal {
    let words = format!("Cannot upgrade classic group {group} to consumer group because {why}.");
    Refusal::new(code, words)
}

/// Converts a classic group to a consumer group. An empty group keeps only its committed offsets.
pub(super) fn upgrade_to_consumer_group(
    classic: &ClassicGroup,
    config: &BrokerConfig,
    image: &MetadataImage,
) -> Result<GroupDraft<'static>, Refusal> {
    let tombstone = GroupRecord::GroupMetadata(classic.key(), None);
    let mut draft = GroupDraft::new(classic.id.clone(), vec![tombstone]);
    if classic.state == ClassicGroupState::Empty {
        return Ok(draft);
    }
    check_upgrade(classic, config)?;
    let mut members = Vec::new();
    for (id, member) in &classic.members {
        members.push(upgrade_member(classic, id, member, image)?);
    }
    check_owners(&classic.id, &members)?;
    let group = classic.id.clone();
    for member in &members {
        draft.write(member.metadata_record(&group));
    }
    let hash = subscription::group_hash(&draft.group, image);

    // The generation becomes the group epoch and the epoch of every member, and each current
    // assignment becomes the target. The requests of the classic members thus stay valid.
    draft.write(draft.group.epoch_record(classic.generation, hash));
    for member in &members {
        draft.write(draft.group.target_record(&member.id, &member.assigned));
    }
    draft.write(
        draft
            .group
            .target_epoch_record(classic.generation, NEVER_ASSIGNED),
    );
    for member in &members {
        draft.write(member.assignment_record(&group));
    }
    Ok(draft)
}

fn check_upgrade(classic: &ClassicGroup, config: &BrokerConfig) -> Result<(), Refusal> {
    let most = usize::try_from(config.group_consumer_max_size).unwrap_or(usize::MAX);
    let why = if !migration_is_allowed(config, "upgrade") {
        "online upgrade is disabled"
    } else if !classic.uses_consumer_protocol() {
        "the group does not use the consumer embedded protocol"
    } else if classic.members.len() > most {
        "the group size exceeds the consumer group maximum size"
    } else {
        return Ok(());
    };
    Err(upgrade_refusal(
        ErrorCode::GroupIdNotFound,
        &classic.id,
        why,
    ))
}

/// Refuses the conversion if members share a partition, as with a broadcasting assignor. A
/// partition of a consumer group has one owner, and Kafka fails to load a partition of
/// `__consumer_offsets` whose records break this rule (`ConsumerGroup.addPartitionEpochs`).
fn check_owners(group: &str, members: &[Member]) -> Result<(), Refusal> {
    let mut owned = HashSet::new();
    for member in members {
        for (topic, partitions) in &member.assigned {
            if !partitions.iter().all(|it| owned.insert((*topic, *it))) {
                let why = "a partition is assigned to more than one member";
                return Err(upgrade_refusal(ErrorCode::UnknownServerError, group, why));
            }
        }
    }
    Ok(())
}

/// Converts a member of a classic group to a member of a consumer group that still uses the classic
/// protocol.
fn upgrade_member(
    classic: &ClassicGroup,
    id: &Arc<str>,
    member: &classic::Member,
    image: &MetadataImage,
) -> Result<Member, Refusal> {
    let refusal = |why| upgrade_refusal(ErrorCode::GroupIdNotFound, &classic.id, why);
    // The group may not have selected a protocol yet.
    let selected = classic.protocol.clone();
    let protocol = selected.or_else(|| classic.select_protocol());
    let metadata = member.metadata(protocol.as_deref().unwrap_or(""));
    let (_, subscription) = Subscription::decode(&metadata)
        .map_err(|_| refusal("the embedded consumer protocol is malformed"))?;
    let mut new = Member::new(id.clone());
    new.epoch = classic.generation;
    new.previous_epoch = classic.generation;
    new.instance = member.instance.clone();
    new.rack = subscription.rack_id.filter(|rack| !rack.is_empty());
    new.rebalance_timeout_ms = member.rebalance_timeout_ms;
    new.client = member.client.clone();
    new.topics = subscription.topics.into_iter().collect();
    new.classic = Some(classic_metadata(
        member.session_timeout_ms,
        &member.protocols,
    ));
    // A member that never synced has no assignment.
    if !member.assignment.is_empty() {
        let assignment = NamedAssignment::decode(&member.assignment).map_err(|_| {
            let words = "the assignment of a member cannot be read";
            Refusal::new(ErrorCode::UnknownServerError, words)
        })?;
        // The coordinator computes the assignments from now on, and cannot produce the user data
        // that a custom assignor passes to its members.
        if assignment.user_data.is_some_and(|data| !data.is_empty()) {
            return Err(refusal(
                "an unsupported custom assignor is in use. Please refer to the documentation or \
                 switch to a default assignor before re-attempting the upgrade",
            ));
        }
        new.assigned = to_assignment_by_id(&assignment.assigned_partitions, image);
    }
    Ok(new)
}

/// The data that a consumer group stores for a classic member.
pub(super) fn classic_metadata(
    session_timeout_ms: i32,
    protocols: &[(Arc<str>, Bytes)],
) -> ClassicMemberMetadata {
    let protocol = |(name, metadata): &(Arc<str>, Bytes)| ClassicProtocol {
        name: name.clone(),
        metadata: metadata.clone(),
    };
    ClassicMemberMetadata {
        session_timeout_ms,
        supported_protocols: protocols.iter().map(protocol).collect(),
    }
}

/// Converts topic names of a classic member to topic ids. Unknown topics are left out.
pub(super) fn to_assignment_by_id(named: &[NamedPartitions], image: &MetadataImage) -> Assignment {
    let mut assignment = Assignment::new();
    for topic in named.iter().filter(|topic| !topic.partitions.is_empty()) {
        if let Some(id) = image.topics.topic_id(&topic.topic) {
            let partitions = topic.partitions.iter().copied();
            assignment.entry(id).or_default().extend(partitions);
        }
    }
    assignment
}

/// Encodes an assignment in the format of the classic protocol.
pub(super) fn encode_assignment(
    assignment: &Assignment,
    version: i16,
    image: &MetadataImage,
) -> Bytes {
    let named = assignment.iter().filter_map(|(id, partitions)| {
        Some(NamedPartitions {
            topic: image.topics.topic_by_id(*id)?.name.clone(),
            partitions: partitions.iter().copied().collect(),
        })
    });
    let assignment = NamedAssignment {
        assigned_partitions: named.collect(),
        user_data: None,
    };
    assignment.encode(version).into()
}

/// Whether the group can become classic after these members leave, and `joining` possibly replaces
/// one of them.
pub(super) fn can_downgrade(
    group: &ConsumerGroup,
    leaving: &[Arc<str>],
    joining: Option<&Member>,
    config: &BrokerConfig,
) -> bool {
    let left = group.members.len() - leaving.len();
    let is_classic = |id: &&Arc<str>| group.members[*id].is_classic();
    let classic = group.classic_members() - leaving.iter().filter(is_classic).count();
    let joining = usize::from(joining.is_some());
    let most = usize::try_from(config.group_max_size).unwrap_or(usize::MAX);
    classic == left
        && left + joining > 0
        && migration_is_allowed(config, "downgrade")
        && left + joining <= most
}

impl GroupMachine {
    /// Fails all waiting requests and stops the timers of a classic group after its conversion.
    pub(in crate::group) fn cancel_classic_rebalance(
        &mut self,
        ctx: &mut EventContext,
        mut group: ClassicGroup,
    ) {
        let id = group.id.clone();
        self.timers.cancel(&Deadline::Join(id.clone()));
        self.timers.cancel(&Deadline::Sync(id.clone()));
        let protocol = self.groups.get(&id).map_or("consumer", |it| it.kind());
        info!(group = %id, "the group switches to the {protocol} protocol");
        let mut gone: Vec<_> = group.pending.iter().cloned().collect();
        for (member_id, member) in &mut group.members {
            gone.push(member_id.clone());
            member.fail_waiting_requests(
                &mut ctx.outcome.responses,
                member_id,
                ErrorCode::RebalanceInProgress,
            );
        }
        for member in gone {
            self.timers.cancel(&Deadline::Session(id.clone(), member));
        }
    }

    /// Converts a consumer group to a classic group. The members in `leaving` are removed, and
    /// `joining`, a member with its assignment, may replace one of them. If `rebalances` is set,
    /// the classic group then starts a rebalance. Returns false and writes nothing if the group
    /// record would be too large.
    pub(super) fn downgrade_to_classic_group(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        leaving: &[Arc<str>],
        joining: Option<(Member, Arc<Assignment>)>,
        rebalances: bool,
    ) -> bool {
        let view = (self.settings.view)();
        let Some(group) = self.consumer(id) else {
            return false;
        };
        let staying = group
            .members
            .values()
            .filter(|it| !leaving.contains(&it.id));
        let mut members: Vec<_> = staying
            .map(|member| (member.clone(), group.target(&member.id)))
            .collect();
        members.extend(joining.map(|(member, target)| (Arc::new(member), target)));
        let classic = to_classic(group, &members, &view.image, ctx.now);
        let record = classic.record(|_, member| member.assignment.clone());
        if !self.fits(&record) {
            return false;
        }
        ctx.write_all(group.tombstones());
        ctx.write(record);
        let before: Vec<_> = group.members.keys().cloned().collect();
        let id = id.clone();
        self.once_appended(ctx, move |machine, ctx| {
            for member in &before {
                machine.cancel_member_deadlines(&id, member);
            }
            info!(group = %id, "the group switches back to the classic protocol");
            machine.set_converted_group(ctx, &id, classic);
            if rebalances {
                machine.prepare_rebalance(ctx, &id);
            }
        });
        true
    }

    /// Replaces the group that the replay has just created from its record by the converted one.
    /// The record has only the selected protocol of each member, whereas `classic` has them all.
    fn set_converted_group(
        &mut self,
        ctx: &EventContext,
        id: &Arc<str>,
        mut classic: ClassicGroup,
    ) {
        for (member, it) in &classic.members {
            self.start_session(ctx, id, member, it.session_timeout_ms);
        }
        let from_record = self.classic(id);
        classic.last_record = from_record.and_then(|group| group.last_record.take());
        self.insert_classic(classic);
    }
}

/// Builds the stable classic group with these members, each of which gets its target assignment.
fn to_classic(
    group: &ConsumerGroup,
    members: &[(Arc<Member>, Arc<Assignment>)],
    image: &MetadataImage,
    now: Now,
) -> ClassicGroup {
    let mut classic = ClassicGroup::new(group.id.clone(), Some(now.wall_ms));
    classic.generation = group.epoch;
    let kind = Arc::from(PROTOCOL_TYPE);
    for (member, target) in members {
        let Some(metadata) = &member.classic else {
            continue;
        };
        let protocols = metadata.supported_protocols.iter();
        let protocols: Vec<_> = protocols
            .map(|protocol| (protocol.name.clone(), protocol.metadata.clone()))
            .collect();
        let version = protocols.first().and_then(|(_, it)| named_version(it));
        let it = classic::Member {
            instance: member.instance.clone(),
            client: member.client.clone(),
            session_timeout_ms: metadata.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            protocols,
            assignment: encode_assignment(target, version.unwrap_or(0), image),
            waiting_join: None,
            waiting_sync: None,
            is_new: false,
        };
        classic.add(member.id.clone(), it, &kind);
    }
    classic.protocol = classic.select_protocol();
    classic.transition_to(ClassicGroupState::Stable, now.wall_ms);
    classic.subscribed = classic.compute_subscribed();
    classic
}
