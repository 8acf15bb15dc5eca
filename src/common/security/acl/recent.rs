//! A per-thread cache of ACL lookups. A client asks for the same few resources again and again, and
//! a hit here takes a fraction of the instructions of a search in the index.
//!
//! A result is stored with everything that it depends on, including the version of the index, so
//! nothing needs to be invalidated.

use std::cell::RefCell;
use std::net::{IpAddr, Ipv4Addr};

use super::action::Resource;
use super::codes::ResourceType;
use super::index::{AclIndex, Grants, Requester, hash_of};

/// The number of cache slots of a thread, which take 128 KiB. A hash selects the one slot for each
/// lookup.
const SLOTS: usize = 512;
/// The space for the names of a user and a resource. Longer ones are searched in the index each time.
const TEXT_BYTES: usize = 200;

thread_local! {
    /// Empty until the first decision of the thread.
    static RECENT: RefCell<Vec<Slot>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone)]
struct Slot {
    /// The version of the index; 0 in an unused slot.
    version: u64,
    host: IpAddr,
    resource_type: ResourceType,
    user_len: usize,
    text_len: usize,
    /// The name of the user, followed by that of the resource.
    text: [u8; TEXT_BYTES],
    grants: Grants,
}

/// Returns what the ACLs of a resource allow and deny to a client, from the cache if possible.
pub(crate) fn grants(acls: &AclIndex, requester: Requester<'_>, resource: Resource<'_>) -> Grants {
    let version = acls.version();
    let host = requester.host;
    // Version 0 is an index that has never had an ACL.
    if version == 0 {
        return Grants::default();
    }
    let (resource_type, name) = resource.type_and_name();
    let user = requester.principal.name();
    let user_len = user.len();
    let text_len = user.len() + name.len();
    if text_len > TEXT_BYTES || requester.principal.kind() != "User" {
        return acls.grants(requester, resource);
    }
    let [low, high, ..] = hash_of((user, name, host, resource_type)).to_le_bytes();
    let index = usize::from(u16::from_le_bytes([low, high])) % SLOTS;
    RECENT.with_borrow_mut(|slots| {
        if slots.is_empty() {
            slots.resize(SLOTS, UNUSED);
        }
        let slot = &mut slots[index];
        let is_hit = slot.version == version
            && (slot.user_len, slot.text_len) == (user_len, text_len)
            && (slot.host, slot.resource_type) == (host, resource_type)
            && slot.text[..user_len] == *user.as_bytes()
            && slot.text[user_len..text_len] == *name.as_bytes();
        if !is_hit {
            slot.grants = acls.grants(requester, resource);
            slot.version = version;
            slot.host = host;
            slot.resource_type = resource_type;
            slot.user_len = user_len;
            slot.text_len = text_len;
            slot.text[..user_len].copy_from_slice(user.as_bytes());
            slot.text[user_len..text_len].copy_from_slice(name.as_bytes());
        }
        slot.grants
    })
}

const UNUSED: Slot = Slot {
    version: 0,
    host: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    resource_type: ResourceType::ANY,
    user_len: 0,
    text_len: 0,
    text: [0; TEXT_BYTES],
    grants: Grants {
        allowed: 0,
        denied: 0,
        has_acls: false,
    },
};
