//! All ACLs of a cluster, arranged so that the cost of a decision does not grow with their number.
//!
//! The index is part of the metadata image. A clone shares all its data, and a change copies only a
//! small part, so requests keep deciding with the image that they began with. Reading takes no lock
//! and allocates nothing. Super users and resources without ACLs are left to the authorizer.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::action::{Operation, Resource};
use super::binding::{Acl, WILDCARD, java_address};
use super::codes::{OperationCode, PatternType, Permission, ResourceType};
use super::network::Network;
use crate::principal::Principal;
use barnabas_base::{SharedMap, Uuid};

/// The ACLs of a cluster by their ids.
#[derive(Clone, Debug, Default)]
pub struct AclIndex {
    /// Differs between any two indexes of this process that differ; 0 before the first ACL.
    version: u64,
    by_id: SharedMap<Uuid, Arc<Entry>>,
    /// The ACLs by the hash of their [`Scope`].
    by_scope: SharedMap<u64, Vec<Arc<Entry>>>,
    /// The number of ACLs with a resource name, for each [`Pattern::kind`].
    patterns: SharedMap<Arc<str>, [u32; PATTERN_KINDS]>,
    /// The number of prefixed ACLs for each length. Other prefixes of a name need no lookup.
    prefix_lengths: Arc<BTreeMap<(ResourceType, usize), u32>>,
    /// The number of ACLs with a range of addresses, for each [`Network::shape`].
    network_shapes: Arc<BTreeMap<(bool, u8), u32>>,
    /// Whether ACLs with a CIDR range as their host match no client, as in Kafka before 4.4.
    ignores_ranges: bool,
    /// The ACLs that allow writing to topics, by the hash of their principal.
    topic_writers: SharedMap<u64, Arc<BTreeMap<Uuid, Arc<Entry>>>>,
}

/// The client that a decision is about.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    pub principal: &'a Principal,
    /// The address in its canonical form: an IPv4 client of an IPv6 socket has its IPv4 address.
    pub host: IpAddr,
}

/// The operations that the ACLs of a resource allow and deny to one client, as bit sets of
/// `Operation::bit`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Grants {
    pub(crate) allowed: i32,
    pub(crate) denied: i32,
    /// Whether any ACL applies to the resource, for whichever client.
    pub(crate) has_acls: bool,
}

#[derive(Debug, PartialEq)]
struct Entry {
    id: Uuid,
    acl: Acl,
    /// The host of the ACL as an address or a range; `None` for the wildcard and other text.
    addresses: Option<Host<'static>>,
}

/// The resources and the clients that an ACL is about.
#[derive(Clone, Copy, PartialEq, Hash)]
struct Scope<'a> {
    pattern: Pattern<'a>,
    principal: TypeAndName<'a>,
    host: Host<'a>,
}

/// A principal, such as `("User", "alice")`.
type TypeAndName<'a> = (&'a str, &'a str);

/// The resources that an ACL names, by a literal name or a prefix.
#[derive(Clone, Copy, PartialEq, Hash)]
struct Pattern<'a> {
    resource_type: ResourceType,
    is_prefix: bool,
    name: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Host<'a> {
    Address(IpAddr),
    Range(Network),
    /// The wildcard, or text that matches no client, such as a host name.
    Text(&'a str),
}

impl AclIndex {
    /// Adds an ACL, in place of the one that has its id.
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let addresses = matched_addresses(&acl.host);
        let entry = Arc::new(Entry { id, acl, addresses });
        let scope = entry.scope();
        let key = hash_of(scope);
        let in_scope = self.by_scope.get_or_default(key);
        in_scope.push(entry.clone());
        if entry.allows_writing_to_topics() {
            let key = hash_of(scope.principal);
            let of_principal = self.topic_writers.get_or_default(key);
            Arc::make_mut(of_principal).insert(id, entry.clone());
        }
        self.count(scope, 1);
        self.by_id.insert(id, entry);
        self.version = next_version();
    }

    pub fn remove(&mut self, id: Uuid) {
        let Some(entry) = self.by_id.remove(&id) else {
            return;
        };
        let scope = entry.scope();
        let key = hash_of(scope);
        let in_scope = self.by_scope.get_or_default(key);
        in_scope.retain(|other| other.id != id);
        if in_scope.is_empty() {
            self.by_scope.remove(&key);
        }
        if entry.allows_writing_to_topics() {
            let key = hash_of(scope.principal);
            let of_principal = Arc::make_mut(self.topic_writers.get_or_default(key));
            of_principal.remove(&id);
            if of_principal.is_empty() {
                self.topic_writers.remove(&key);
            }
        }
        self.count(scope, -1);
        self.version = next_version();
    }

    /// Sets whether ACLs with CIDR ranges match no client. Kafka 4.1 stores hosts with a slash but
    /// never matches them. Such an ACL must take effect when the feature level of the cluster
    /// rises, and not on each node when it gets a new binary.
    pub fn set_ignores_ranges(&mut self, ignores: bool) {
        if std::mem::replace(&mut self.ignores_ranges, ignores) != ignores && self.version != 0 {
            self.version = next_version();
        }
    }

    pub fn get(&self, id: Uuid) -> Option<&Acl> {
        self.by_id.get(&id).map(|entry| &entry.acl)
    }

    /// All ACLs with their ids, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Acl)> {
        self.by_id.iter().map(|(id, entry)| (*id, &entry.acl))
    }

    pub fn len(&self) -> usize {
        self.by_id.iter().count()
    }

    /// Whether an equal ACL exists, under whichever id.
    pub fn contains(&self, acl: &Acl) -> bool {
        let scope = Scope::of(acl, matched_addresses(&acl.host));
        self.entries_in(scope).any(|entry| entry.acl == *acl)
    }

    /// A number that changes with every change of the index, so that cached decisions can be
    /// validated.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Combines all ACLs that apply to a resource (StandardAuthorizerData.findAclRule).
    pub(super) fn grants(&self, requester: Requester<'_>, resource: Resource<'_>) -> Grants {
        if resource == Resource::AnyTopic {
            return self.grants_on_any_topic(requester);
        }
        let (resource_type, name) = resource.type_and_name();
        let literals = [name, WILDCARD].map(|name| Pattern::literal(resource_type, name));
        let prefixes = self.prefixes_of(resource_type, name);
        self.grants_of(requester, literals.into_iter().chain(prefixes))
    }

    /// Like `grants` for a topic, but only with the ACLs whose own resource names begin with
    /// `start`.
    pub(crate) fn grants_within(
        &self,
        requester: Requester<'_>,
        topic: &str,
        start: &str,
    ) -> Grants {
        let prefixes = self.prefixes_of(ResourceType::TOPIC, topic);
        let patterns = prefixes.chain([Pattern::literal(ResourceType::TOPIC, topic)]);
        self.grants_of(requester, patterns.filter(|it| it.name.starts_with(start)))
    }

    /// Decides whether a client may write to at least one topic. That holds if some Allow has names
    /// that no Deny covers. As in Kafka, the fixed topic name `hardcode` decides whether
    /// `allow.everyone.if.no.acl.found` applies (Authorizer.authorizeByResourceType).
    fn grants_on_any_topic(&self, requester: Requester<'_>) -> Grants {
        let write = Operation::Write.bit();
        let wildcard = Pattern::literal(ResourceType::TOPIC, WILDCARD);
        let is_denied = |grants: Grants| grants.denied & write != 0;
        let is_effective = |allowing: Pattern<'_>| {
            let prefixes = self.prefixes_of(ResourceType::TOPIC, allowing.name);
            let covering = prefixes.chain([allowing]);
            allowing == wildcard || !is_denied(self.grants_of(requester, covering))
        };
        let mut allowing = requester.principals().into_iter().flat_map(|principal| {
            let entries = self.topic_writers.get(&hash_of(principal)).into_iter();
            let scopes = entries.flat_map(|it| it.values()).map(|it| it.scope());
            scopes.filter(move |it| {
                it.principal == principal && self.hosts(requester.host).any(|host| host == it.host)
            })
        });
        let is_allowed = !is_denied(self.grants_of(requester, [wildcard].into_iter()))
            && allowing.any(|scope| is_effective(scope.pattern));
        Grants {
            allowed: if is_allowed { write } else { 0 },
            denied: 0,
            has_acls: self.grants(requester, Resource::Topic("hardcode")).has_acls,
        }
    }

    /// Combines the ACLs of these patterns that match the client's principal and host.
    fn grants_of<'a>(
        &self,
        requester: Requester<'_>,
        patterns: impl Iterator<Item = Pattern<'a>>,
    ) -> Grants {
        let mut grants = Grants::default();
        for pattern in patterns.filter(|pattern| self.has_acls(*pattern)) {
            grants.has_acls = true;
            for principal in requester.principals() {
                for host in self.hosts(requester.host) {
                    let scope = Scope {
                        pattern,
                        principal,
                        host,
                    };
                    self.entries_in(scope).for_each(|it| grants.add(&it.acl));
                }
            }
        }
        grants
    }

    /// The hosts in ACLs that can match a client: its address, the wildcard, and the range around
    /// the address for each prefix length that some ACL uses.
    fn hosts<'a>(&self, address: IpAddr) -> impl Iterator<Item = Host<'a>> {
        let shapes = self.network_shapes.keys().filter(|_| !self.ignores_ranges);
        let shapes = shapes.filter(move |(is_v6, _)| *is_v6 == address.is_ipv6());
        let ranges = shapes.map(move |(_, len)| Host::Range(Network::around(address, *len)));
        [Host::Address(address), Host::Text(WILDCARD)]
            .into_iter()
            .chain(ranges)
    }

    /// The prefixes of a name that can match an ACL: one for each length that some prefixed ACL
    /// has.
    fn prefixes_of<'a>(
        &self,
        resource_type: ResourceType,
        name: &'a str,
    ) -> impl Iterator<Item = Pattern<'a>> {
        let lengths = (resource_type, 0)..=(resource_type, name.len());
        let lengths = self.prefix_lengths.range(lengths);
        lengths.filter_map(move |((_, len), _)| {
            Some(Pattern {
                resource_type,
                is_prefix: true,
                name: name.get(..*len)?,
            })
        })
    }

    fn has_acls(&self, pattern: Pattern<'_>) -> bool {
        let counts = self.patterns.get(pattern.name).zip(pattern.kind());
        counts.is_some_and(|(counts, kind)| counts[kind] > 0)
    }

    fn entries_in(&self, scope: Scope<'_>) -> impl Iterator<Item = &Arc<Entry>> {
        let entries = self.by_scope.get(&hash_of(scope)).into_iter().flatten();
        entries.filter(move |entry| entry.scope() == scope)
    }

    /// Updates the counts of patterns, prefix lengths and range shapes. `change` is 1 for an added
    /// ACL and -1 for a removed one. Counts that reach zero are dropped.
    fn count(&mut self, Scope { pattern, host, .. }: Scope<'_>, change: i32) {
        if let Host::Range(range) = host {
            change_count(&mut self.network_shapes, range.shape(), change);
        }
        let Some(kind) = pattern.kind() else { return };
        let counts = self.patterns.get_or_default(pattern.name.into());
        counts[kind] = counts[kind].saturating_add_signed(change);
        if *counts == [0; PATTERN_KINDS] {
            self.patterns.remove(pattern.name);
        }
        if pattern.is_prefix {
            let key = (pattern.resource_type, pattern.name.len());
            change_count(&mut self.prefix_lengths, key, change);
        }
    }

    /// The number of keys in all maps.
    #[cfg(test)]
    pub(super) fn key_count(&self) -> usize {
        let of_patterns =
            self.patterns.iter().count() + self.prefix_lengths.len() + self.network_shapes.len();
        self.by_id.iter().count()
            + self.by_scope.iter().count()
            + self.topic_writers.iter().count()
            + of_patterns
    }
}

impl PartialEq for AclIndex {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version || self.by_id == other.by_id
    }
}

impl<'a> Requester<'a> {
    /// The principals in ACLs that match this client. `User:*` matches principals of every type.
    fn principals(self) -> [TypeAndName<'a>; 2] {
        let own = (self.principal.kind(), self.principal.name());
        [own, ("User", WILDCARD)]
    }
}

impl Grants {
    /// Adds an ACL that matches the client. Only an Allow implies further operations.
    fn add(&mut self, acl: &Acl) {
        let own = match acl.operation {
            OperationCode::ALL => !0,
            OperationCode(code @ 0..31) => 1 << code,
            _ => 0,
        };
        let implied = match acl.operation {
            OperationCode::READ
            | OperationCode::WRITE
            | OperationCode::DELETE
            | OperationCode::ALTER => Operation::Describe.bit(),
            OperationCode::ALTER_CONFIGS => Operation::DescribeConfigs.bit(),
            _ => 0,
        };
        match acl.permission {
            Permission::ALLOW => self.allowed |= own | implied,
            _ => self.denied |= own,
        }
    }
}

impl Entry {
    fn scope(&self) -> Scope<'_> {
        Scope::of(&self.acl, self.addresses)
    }

    fn allows_writing_to_topics(&self) -> bool {
        (self.acl.resource_type, self.acl.permission) == (ResourceType::TOPIC, Permission::ALLOW)
            && [OperationCode::WRITE, OperationCode::ALL].contains(&self.acl.operation)
    }
}

impl<'a> Scope<'a> {
    fn of(acl: &'a Acl, addresses: Option<Host<'a>>) -> Self {
        let principal = acl.principal.split_once(':');
        Self {
            pattern: Pattern {
                resource_type: acl.resource_type,
                is_prefix: acl.pattern_type != PatternType::LITERAL,
                name: &acl.resource_name,
            },
            // A log may contain a principal without a type, which matches no client.
            principal: principal.unwrap_or(("", &acl.principal)),
            host: addresses.unwrap_or(Host::Text(&acl.host)),
        }
    }
}

/// The number of values of `Pattern::kind`: literal and prefixed, for each resource type code from
/// 0 to the highest known one.
const PATTERN_KINDS: usize = 2 * (ResourceType::NAMED.len() + 1);

impl<'a> Pattern<'a> {
    fn literal(resource_type: ResourceType, name: &'a str) -> Self {
        Self {
            resource_type,
            is_prefix: false,
            name,
        }
    }

    /// An index that combines the resource type and the pattern type; `None` for a resource type
    /// that is unknown here.
    fn kind(self) -> Option<usize> {
        let kind = 2 * usize::try_from(self.resource_type.0).ok()? + usize::from(self.is_prefix);
        (kind < PATTERN_KINDS).then_some(kind)
    }
}

/// Parses the host of an ACL as a range or an address. Kafka compares single addresses as text, so
/// one that is not spelled as Java prints it matches no client, and yields `None`.
fn matched_addresses(host: &str) -> Option<Host<'static>> {
    if let Some(range) = Network::of_host(host) {
        return range.ok().map(Host::Range);
    }
    let address = host.parse().ok();
    let address = address.filter(|address| java_address(*address) == host);
    address.map(Host::Address)
}

fn change_count<K: Copy + Ord>(counts: &mut Arc<BTreeMap<K, u32>>, key: K, change: i32) {
    let counts = Arc::make_mut(counts);
    let count = counts.entry(key).or_default();
    *count = count.saturating_add_signed(change);
    if *count == 0 {
        counts.remove(&key);
    }
}

/// A fixed seed is safe here, because only users who may alter the cluster can add ACLs and so
/// provoke collisions.
pub(super) fn hash_of(value: impl Hash) -> u64 {
    foldhash::fast::FixedState::default().hash_one(value)
}

fn next_version() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
