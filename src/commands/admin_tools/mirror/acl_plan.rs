//! Decides which ACLs of the source the target gets, and which it loses again; without I/O.
//!
//! - An ACL is chosen if its pattern covers a copied topic, a chosen group or any transactional id.
//! - A DENY is also chosen if it makes an exception from a chosen ALLOW.
//! - Only an ACL that this run has chosen is deleted, so that the target keeps its own ones.
//! - An *operator* is a principal whose ACL allows it to alter the target's cluster, as that of the
//!   mirror must. It loses no right. That opens no door, since it could grant itself any.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::scope::Scope;
use barnabas_base::text::printable;
use barnabas_mirror::Selection;
use barnabas_security::acl::{Acl, OperationCode, PatternType, Permission, ResourceType, WILDCARD};
use barnabas_security::subjects::SUBJECT_PREFIX;

const EVERYONE: &str = "User:*";

/// The resources whose ACLs are copied.
pub(super) struct Chosen<'a> {
    pub(super) scope: &'a Scope,
    pub(super) groups: &'a Selection,
    /// The chosen groups that exist. A regular expression does not show which prefixes it covers.
    pub(super) known_groups: BTreeSet<String>,
    pub(super) with_subjects: bool,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The ACLs of the source that the target should have.
    pub(super) wanted: Vec<Acl>,
    /// Those of them that it lacks.
    pub(super) missing: Vec<Acl>,
    /// Those that were wanted earlier, and that only the target still has.
    pub(super) revoked: Vec<Acl>,
    /// A DENY that would bind an operator, or an ALLOW that is wrong without it.
    pub(super) withheld: Vec<Acl>,
    /// An ACL that only the target has. It may have been revoked while no mirror ran.
    pub(super) foreign: Vec<Acl>,
    /// The copied topics that may be open to more users at the target until the plan is carried out.
    pub(super) exposed: BTreeSet<String>,
}

impl Plan {
    /// `copied` has the ACLs that earlier plans wanted.
    pub(super) fn new(
        chosen: &Chosen<'_>,
        source: &BTreeSet<Acl>,
        target: &BTreeSet<Acl>,
        copied: &BTreeSet<Acl>,
    ) -> Self {
        let operators = target.iter().filter(|it| makes_operator(it));
        let operators = BTreeSet::from_iter(operators.map(|it| it.principal.as_str()));
        let (denials, grants): (Vec<_>, Vec<_>) = source.iter().partition(|it| is_denial(it));
        let grants = Vec::from_iter(grants.into_iter().filter(|it| chosen.covers(it)));
        let wide = Vec::from_iter(grants.iter().copied().filter(|it| prefix_of(it).is_some()));

        let mut plan = Self::default();
        // An ALLOW that one of these overrides would grant more at the target than at the source.
        let mut skipped = Vec::new();
        let mut substituted = BTreeSet::new();
        for denial in denials {
            // A DENY for one name that is not chosen can meet only a wide ALLOW.
            let candidates = if prefix_of(denial).is_some() {
                &grants
            } else {
                &wide
            };
            let mut overlapping = candidates.iter().filter(|it| overlap(it, denial));
            if chosen.is_left_alone(denial) {
                // It may freeze the former source of a promoted topic, and would stop the moved
                // applications. So it is copied only along with a new ALLOW of the same user.
                let is_of_user =
                    |it: &&&Acl| it.principal == denial.principal && it.principal != EVERYONE;
                let mut of_user = overlapping.filter(is_of_user);
                if !of_user.any(|it| !target.contains(it) && overrides(denial, it)) {
                    skipped.extend(Some(denial).filter(|it| !target.contains(it)));
                    continue;
                }
            } else if !chosen.covers(denial) && overlapping.next().is_none() {
                continue;
            }
            if !operators.is_empty() && stops_every_mirror(denial) {
                skipped.push(denial);
                plan.withheld.push(denial.clone());
                substituted.extend(substitutes(denial, &chosen.scope.copied));
            } else if denial.principal != EVERYONE && operators.contains(&*denial.principal) {
                plan.withheld.push(denial.clone());
            } else {
                plan.wanted.push(denial.clone());
            }
        }
        for grant in grants {
            if skipped.iter().any(|it| overrides(it, grant)) {
                plan.withheld.push(grant.clone());
            } else {
                plan.wanted.push(grant.clone());
            }
        }
        plan.wanted.extend(substituted.difference(source).cloned());
        plan.withheld.retain(|it| !target.contains(it));
        let missing = plan.wanted.iter().filter(|it| !target.contains(it));
        plan.missing = missing.cloned().collect();

        for acl in target.difference(source) {
            let is_of_operator = !is_denial(acl) && operators.contains(&*acl.principal);
            if is_of_operator || chosen.is_left_alone(acl) || substituted.contains(acl) {
                continue;
            }
            if copied.contains(acl) {
                plan.revoked.push(acl.clone());
            } else if chosen.covers(acl) {
                plan.foreign.push(acl.clone());
            }
        }
        plan.exposed = plan.exposed_among(&chosen.scope.copied, target);
        plan
    }

    /// The topics that lack a DENY, or keep a revoked ALLOW, or lack their first ACL. The last kind
    /// is open to all under `allow.everyone.if.no.acl.found`.
    fn exposed_among(&self, topics: &BTreeSet<String>, target: &BTreeSet<Acl>) -> BTreeSet<String> {
        let of_topics = |it: &&Acl| it.resource_type == ResourceType::TOPIC;
        let missing = self.missing.iter().filter(of_topics);
        let mut exposed = BTreeSet::from_iter(missing.clone().flat_map(|it| covered(it, topics)));
        for acl in target.iter().filter(of_topics) {
            if exposed.is_empty() {
                break;
            }
            for name in covered(acl, topics) {
                exposed.remove(name);
            }
        }
        let revoked = self.revoked.iter().filter(of_topics);
        let restrictions = missing
            .filter(|it| is_denial(it))
            .chain(revoked.filter(|it| !is_denial(it)));
        exposed.extend(restrictions.flat_map(|it| covered(it, topics)));
        exposed.into_iter().cloned().collect()
    }
}

impl Chosen<'_> {
    fn covers(&self, acl: &Acl) -> bool {
        let name = &acl.resource_name;
        match acl.resource_type {
            ResourceType::TOPIC if name.starts_with(SUBJECT_PREFIX) => self.with_subjects,
            ResourceType::TOPIC => covers_any(acl, &self.scope.copied),
            ResourceType::GROUP => {
                prefix_of(acl) == Some("")
                    || self.groups.contains(name)
                    || covers_any(acl, &self.known_groups)
            }
            ResourceType::TRANSACTIONAL_ID => true,
            _ => false,
        }
    }

    /// Whether an ACL is about a topic that is promoted or lost at the source, and about no copied one.
    fn is_left_alone(&self, acl: &Acl) -> bool {
        acl.resource_type == ResourceType::TOPIC
            && (covers_any(acl, &self.scope.promoted) || covers_any(acl, &self.scope.lost))
            && !self.covers(acl)
    }
}

/// An ACL in the log and in messages.
pub(super) fn describe(acl: &Acl) -> String {
    let text = format!(
        "[{} {} from {} to {} the {} {} {}]",
        acl.permission,
        acl.principal,
        acl.host,
        acl.operation,
        acl.pattern_type,
        acl.resource_type,
        acl.resource_name
    );
    printable(&text)
}

fn is_denial(acl: &Acl) -> bool {
    acl.permission == Permission::DENY
}

fn makes_operator(acl: &Acl) -> bool {
    acl.resource_type == ResourceType::CLUSTER
        && !is_denial(acl)
        && [OperationCode::ALL, OperationCode::ALTER].contains(&acl.operation)
}

/// Whether a DENY takes from everyone a right that the mirror needs at the target, as one does that
/// freezes the source's topics before a move.
fn stops_every_mirror(denial: &Acl) -> bool {
    let needed: &[OperationCode] = match denial.resource_type {
        ResourceType::TOPIC => &[
            OperationCode::ALL,
            OperationCode::CREATE,
            OperationCode::ALTER,
            OperationCode::ALTER_CONFIGS,
            OperationCode::WRITE,
            OperationCode::DESCRIBE,
            OperationCode::DESCRIBE_CONFIGS,
        ],
        ResourceType::GROUP => &[
            OperationCode::ALL,
            OperationCode::READ,
            OperationCode::DESCRIBE,
        ],
        _ => &[],
    };
    denial.principal == EVERYONE && denial.host == WILDCARD && needed.contains(&denial.operation)
}

/// Whether a DENY takes every right to its topics from everyone.
pub(super) fn closes_topics(acl: &Acl) -> bool {
    is_denial(acl)
        && acl.resource_type == ResourceType::TOPIC
        && acl.operation == OperationCode::ALL
        && stops_every_mirror(acl)
}

/// The parts of a DENY that [`closes_topics`] which do not stop the mirror. Without them, an ALLOW
/// that was copied earlier would still let users read. They name each copied topic, since a prefix
/// would also close those that are promoted.
fn substitutes(denial: &Acl, copied: &BTreeSet<String>) -> Vec<Acl> {
    if !closes_topics(denial) {
        return Vec::new();
    }
    let of_topic = |name: &String| {
        [OperationCode::READ, OperationCode::DELETE].map(|operation| Acl {
            operation,
            pattern_type: PatternType::LITERAL,
            resource_name: name.clone(),
            ..denial.clone()
        })
    };
    covered(denial, copied).flat_map(of_topic).collect()
}

/// Whether a DENY stops producers or all consumers of these topics, as one does that freezes the
/// source before a move.
pub(super) fn may_be_freeze(acl: &Acl, topics: &BTreeSet<String>) -> bool {
    let stops_clients = [OperationCode::ALL, OperationCode::WRITE].contains(&acl.operation)
        || (acl.operation == OperationCode::READ && acl.principal == EVERYONE);
    let is_for_topics = acl.resource_type == ResourceType::TRANSACTIONAL_ID
        || (acl.resource_type == ResourceType::TOPIC && covers_any(acl, topics));
    is_denial(acl) && stops_clients && is_for_topics
}

/// Whether a DENY refuses something that an ALLOW grants or implies.
fn overrides(denial: &Acl, grant: &Acl) -> bool {
    let is_implied = match denial.operation {
        OperationCode::ALL | OperationCode::DESCRIBE => true,
        OperationCode::DESCRIBE_CONFIGS => grant.operation == OperationCode::ALTER_CONFIGS,
        _ => false,
    };
    let is_named = [OperationCode::ALL, denial.operation].contains(&grant.operation);
    let principals = [denial.principal.as_str(), grant.principal.as_str()];
    let has_common_user = principals[0] == principals[1] || principals.contains(&EVERYONE);
    (is_implied || is_named) && has_common_user && overlap(denial, grant)
}

/// The beginning of all names that a pattern covers; `None` if it covers only one.
fn prefix_of(acl: &Acl) -> Option<&str> {
    if acl.pattern_type == PatternType::PREFIXED {
        return Some(&acl.resource_name);
    }
    (acl.resource_name == WILDCARD).then_some("")
}

fn covers_any(acl: &Acl, names: &BTreeSet<String>) -> bool {
    covered(acl, names).next().is_some()
}

/// Those of these names that the pattern of an ACL covers.
fn covered<'a>(acl: &'a Acl, names: &'a BTreeSet<String>) -> impl Iterator<Item = &'a String> {
    let prefix = prefix_of(acl);
    let first = prefix.unwrap_or(&acl.resource_name);
    let following = names.range::<str, _>((Bound::Included(first), Bound::Unbounded));
    following.take_while(move |name| prefix.map_or(*name == first, |it| name.starts_with(it)))
}

/// Whether both patterns cover some resource.
fn overlap(a: &Acl, b: &Acl) -> bool {
    let includes = |outer: &Acl, inner: &Acl| {
        let name = &inner.resource_name;
        prefix_of(outer).map_or(*name == outer.resource_name, |it| name.starts_with(it))
    };
    a.resource_type == b.resource_type && (includes(a, b) || includes(b, a))
}
