//! What the members of consumer groups, share groups and streams groups have in common.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::group::records::MemberKey;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The member epoch of a member that left permanently (`LEAVE_GROUP_MEMBER_EPOCH`).
pub(crate) const LEAVE_GROUP_EPOCH: i32 = -1;

/// The key of the records of a member.
pub(crate) fn member_key(group: &Arc<str>, member: &Arc<str>) -> MemberKey {
    MemberKey {
        group: group.clone(),
        member: member.clone(),
    }
}

/// Whether an id in a heartbeat counts as empty. Only characters up to the ASCII space are blank,
/// as in Java's `String.trim`.
pub(crate) fn is_blank(text: &Arc<str>) -> bool {
    text.chars().all(|it| it <= ' ')
}

/// The refusal of a member that its group does not have.
pub(crate) fn unknown_member(group: &str, member: &str) -> Refusal {
    let words = format!("Member {member} is not a member of group {group}.");
    Refusal::new(ErrorCode::UnknownMemberId, words)
}

/// The refusal of a new member by a full group of a type.
pub(crate) fn group_is_full(kind: &str, size_max: usize) -> Refusal {
    let words = format!("The {kind} group has reached its maximum capacity of {size_max} members.");
    Refusal::new(ErrorCode::GroupMaxSizeReached, words)
}

/// Lowers a count and removes it at zero.
pub(crate) fn decrement(counts: &mut BTreeMap<Arc<str>, usize>, key: &Arc<str>) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}
