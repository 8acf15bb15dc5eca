//! Gives groups the offsets that they have at the source of a mirrored topic.
//!
//! Unlike a commit by an administrator, this is refused once the topic is promoted, so a mirror that
//! still runs cannot move a group that has gone on here.

use super::machine::{EventContext, GroupMachine};
use super::records::{GroupRecord, NO_EXPIRY, OffsetCommitKey, OffsetCommitValue};
use super::requests::MirrorOffsets;
use super::state::offsets::StoredOffset;
use barnabas_base::LeaderEpoch;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::mirror::{Link, LinkState};

/// A mirrored offset has no leader epochs. That of the source means nothing here, and the lack of
/// the partition's own distinguishes it from the commit of a consumer.
const NO_EPOCH: LeaderEpoch = LeaderEpoch(-1);

impl GroupMachine {
    pub(super) fn mirror_offsets(
        &self,
        ctx: &mut EventContext,
        MirrorOffsets(req): &MirrorOffsets,
    ) -> Result<bool, Refusal> {
        let image = (self.settings.view)().image;
        let topic = image.topics.topic_by_id(req.topic);
        let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
        let is_wanted = |it: &Link| {
            it.generation == req.generation
                && it.state == req.state
                && it.state != LinkState::Promoted
        };
        let link = image.mirror_link(topic.id).filter(is_wanted);
        let link = link.ok_or(ErrorCode::FencedLeaderEpoch)?;
        if self.share(&req.group).is_some() {
            let words = "the target has a share group of this name";
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, words));
        }
        if self
            .groups
            .get(req.group.as_str())
            .is_some_and(|it| !it.is_empty() && it.is_subscribed_to(&topic.name))
        {
            return Err(ErrorCode::NonEmptyGroup.into());
        }
        let limit = usize::try_from(self.config().offset_metadata_max_bytes).unwrap_or(usize::MAX);
        for copied in &req.partitions {
            if !topic.partitions.contains_key(&copied.partition) {
                return Err(ErrorCode::UnknownTopicOrPartition.into());
            }
            if copied.metadata.encode_utf16().count() > limit {
                return Err(ErrorCode::OffsetMetadataTooLarge.into());
            }
        }
        ctx.outcome.is_divisible = true;
        let mut is_ahead = false;
        let written_since_ms = link.began_ms.max(ctx.now.wall_ms - RENEWAL_MS);
        for copied in &req.partitions {
            let stored = self.offsets.get(&req.group, &topic.name, copied.partition);
            let stored = stored.filter(|it| !it.is_stale(topic.id));
            if let Some(own) = stored.filter(|it| is_committed_here(it, &link))
                && own.offset >= copied.offset
            {
                is_ahead |= own.offset > copied.offset;
                continue;
            }
            let is_current = stored.is_some_and(|it| {
                it.offset == copied.offset
                    && *it.metadata() == *copied.metadata
                    && it.commit_timestamp >= written_since_ms
            });
            if is_current || req.validate_only {
                continue;
            }
            let key = OffsetCommitKey {
                group: req.group.as_str().into(),
                topic: topic.name.clone(),
                partition: copied.partition,
            };
            let value = OffsetCommitValue {
                offset: copied.offset,
                leader_epoch: NO_EPOCH,
                current_leader_epoch: NO_EPOCH,
                metadata: copied.metadata.as_str().into(),
                commit_timestamp: ctx.now.wall_ms,
                expire_timestamp: NO_EXPIRY,
                topic_id: topic.id,
                ..OffsetCommitValue::default()
            };
            ctx.write(GroupRecord::OffsetCommit(key, Some(value)));
        }
        Ok(is_ahead)
    }
}

/// Whether a client of this cluster has committed an offset since the topic became a copy.
fn is_committed_here(stored: &StoredOffset, link: &Link) -> bool {
    stored.current_leader_epoch != NO_EPOCH && stored.commit_timestamp >= link.began_ms
}

/// An unchanged offset is written again after this time. The group is empty here, so its offsets
/// would otherwise expire, and could be missing at the moment of a promotion.
const RENEWAL_MS: i64 = 30 * 60 * 1000;
