//! The difference between declared resources and a cluster: the changes that close it, and what
//! stays different because nothing is deleted, shrunk or moved.

use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use super::mistakes::printable;
use super::resources::{
    DEFAULT_ENTITY, Group, Owner, Quota, Resources, Topic, User, normalize_option,
};
use super::revocation::Revocable;
use super::state::{ClusterState, ExistingTopic};
use barnabas_config::OptionValues;
use barnabas_metadata::claims;
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_metadata::record::UserScramCredentialRecord;
use barnabas_security::acl::{Acl, PatternType, WILDCARD};
use barnabas_security::scram::Mechanism;

#[derive(Debug, Default)]
pub struct Plan {
    pub changes: Vec<Change>,
    pub kept: Vec<Kept>,
}

/// A difference that stays, unless the resource with this claim is revoked.
#[derive(Debug)]
pub struct Kept {
    text: String,
    pub(super) claim: Option<String>,
}

/// One entry of a request.
#[derive(Clone, Debug)]
pub enum Change {
    CreateTopic(Arc<Topic>),
    AddPartitions {
        topic: Arc<Topic>,
        from: usize,
        to: usize,
        replicas: usize,
    },
    SetOptions(Arc<Topic>, Vec<NewValue<String>>),
    SetGroupOptions(Arc<Group>, Vec<NewValue<String>>),
    SetPassword(Arc<User>, Mechanism, StoredPassword),
    SetQuotas(Arc<Quota>, Vec<NewValue<f64>>),
    CreateAcl {
        acl: Box<Acl>,
        line: usize,
    },
    /// Records that the declaration creates a resource.
    Claim(String),
    Revoke(Revocable),
    /// Removes the claim of a resource that is gone.
    Release(String),
}

/// A change of one option or limit.
#[derive(Clone, Debug)]
pub struct NewValue<T> {
    pub(super) name: String,
    old: Option<T>,
    pub(super) new: T,
}

/// Why a password is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredPassword {
    Missing,
    Different,
    /// The user has a password, but it cannot be compared, since no API returns the stored
    /// credential.
    Unknown,
}

impl Plan {
    /// Compares resources with a cluster. Each stored password costs milliseconds of CPU time.
    pub fn new(resources: &Resources, state: &ClusterState) -> Self {
        let mut plan = Self::default();
        for topic in &resources.topics {
            match state.topics.get(&topic.name) {
                None => plan.changes.push(Change::CreateTopic(topic.clone())),
                Some(_) if resources.is_variable => {}
                Some(existing) => {
                    plan.compare_layout(topic, existing);
                    plan.compare_topic_options(topic, existing);
                }
            }
        }
        for group in &resources.groups {
            plan.compare_group_options(group, state);
        }
        for user in &resources.users {
            plan.compare_passwords(user, state);
        }
        for quota in &resources.quotas {
            plan.compare_quotas(quota, state);
        }
        plan.compare_acls(&resources.users, state);
        plan
    }

    fn compare_layout(&mut self, topic: &Arc<Topic>, existing: &ExistingTopic) {
        let name = &topic.name;
        let from = existing.partitions;
        let replicas = existing.replicas;
        match topic.partitions {
            Some(to) if to > from => self.changes.push(Change::AddPartitions {
                topic: topic.clone(),
                from,
                to,
                replicas,
            }),
            Some(to) if to < from => self.keep(&format!(
                "topic {name} has {from} partitions instead of {to}, and cannot shrink"
            )),
            Some(_) | None => {}
        }
        if let Some(wanted) = topic.replicas.filter(|it| *it != replicas) {
            self.keep(&format!(
                "topic {name} has the replication factor {replicas} instead of {wanted}, which \
                 `barnabas balance` can change"
            ));
        }
    }

    fn compare_topic_options(&mut self, topic: &Arc<Topic>, existing: &ExistingTopic) {
        let subject = format!("topic {}", topic.name);
        let values = self.new_values(Owner::Topic, &subject, &topic.options, &existing.options);
        if !values.is_empty() {
            self.changes.push(Change::SetOptions(topic.clone(), values));
        }
    }

    fn compare_group_options(&mut self, group: &Arc<Group>, state: &ClusterState) {
        let subject = format!("group {}", group.name);
        let existing = state.groups.get(&group.name).cloned().unwrap_or_default();
        let values = self.new_values(Owner::Group, &subject, &group.options, &existing);
        if !values.is_empty() {
            self.changes
                .push(Change::SetGroupOptions(group.clone(), values));
        }
    }

    /// Returns the declared options that differ from the existing ones. Existing options that are
    /// not declared stay, and are noted in `kept` under the name `subject`.
    fn new_values(
        &mut self,
        owner: Owner,
        subject: &str,
        declared: &OptionValues,
        existing: &OptionValues,
    ) -> Vec<NewValue<String>> {
        let mut values = Vec::new();
        for (name, new) in declared {
            let old = existing.get(name);
            if old.is_none_or(|old| normalize_option(owner, name, old).as_ref() != Ok(new)) {
                let name = name.clone();
                let old = old.cloned();
                let new = new.clone();
                values.push(NewValue { name, old, new });
            }
        }
        for (name, value) in existing {
            if !declared.contains_key(name) {
                self.keep(&format!("{subject} also has {name}={value}"));
            }
        }
        values
    }

    fn compare_passwords(&mut self, user: &Arc<User>, state: &ClusterState) {
        for mechanism in Mechanism::ALL {
            let stored = state.credentials.get(&(user.name.clone(), mechanism as i8));
            let password = user.password.as_ref();
            let password = password.filter(|_| user.mechanisms.contains(&mechanism));
            let stored = match (password, stored) {
                (None, None) => continue,
                (None, Some(_)) => {
                    let user = &user.name;
                    let text = format!("user {user} also has a password for {}", mechanism.name());
                    self.keep_revocable(&text, claims::of_password(user, mechanism as i8));
                    continue;
                }
                (Some(_), None) => StoredPassword::Missing,
                (Some(_), Some(None)) => StoredPassword::Unknown,
                (Some(new), Some(Some(record))) if fits(record, mechanism, new.reveal()) => {
                    continue;
                }
                (Some(_), Some(Some(_))) => StoredPassword::Different,
            };
            self.changes
                .push(Change::SetPassword(user.clone(), mechanism, stored));
        }
    }

    fn compare_quotas(&mut self, quota: &Arc<Quota>, state: &ClusterState) {
        let existing = state.quotas.get(&quota.entity);
        let values = quota.values.iter().map(|(name, new)| NewValue {
            name: name.clone(),
            old: existing.and_then(|it| it.get(name)).copied(),
            new: *new,
        });
        let values = Vec::from_iter(values.filter(|it| it.old != Some(it.new)));
        if !values.is_empty() {
            self.changes.push(Change::SetQuotas(quota.clone(), values));
        }
        for (name, value) in existing.into_iter().flatten() {
            if !quota.values.contains_key(name) {
                let entity = entity_text(&quota.entity);
                let text = format!("{entity} also has the quota {name}={value}");
                self.keep_revocable(&text, claims::of_quota(&quota.entity, name));
            }
        }
    }

    fn compare_acls(&mut self, users: &[Arc<User>], state: &ClusterState) {
        let declared = users.iter().flat_map(|user| &user.acls);
        let mut missing = Vec::from_iter(declared.filter(|(acl, _)| !state.acls.contains(acl)));
        // Denials come first. Many ACLs take several requests, and no Allow may be in force without
        // its exceptions.
        missing.sort_by_key(|(acl, line)| (acl.permission, **line));
        self.changes
            .extend(missing.into_iter().map(|(acl, line)| Change::CreateAcl {
                acl: Box::new(acl.clone()),
                line: *line,
            }));
        let users: HashMap<_, _> = users.iter().map(|user| (user.principal(), user)).collect();
        for acl in &state.acls {
            if users
                .get(&acl.principal)
                .is_some_and(|user| !user.acls.contains_key(acl))
            {
                let text = format!("the cluster also has the ACL {}", acl_text(acl));
                self.keep_revocable(&text, claims::of_acl(acl));
            }
        }
    }

    /// Notes a difference that the plan leaves as it is.
    fn keep(&mut self, difference: &str) {
        let text = printable(difference);
        self.kept.push(Kept { text, claim: None });
    }

    fn keep_revocable(&mut self, difference: &str, claim: String) {
        let text = printable(difference);
        let claim = Some(claim);
        self.kept.push(Kept { text, claim });
    }
}

impl Change {
    /// The line that declares the resource, or 0 if none does.
    pub(crate) fn line(&self) -> usize {
        match self {
            Self::CreateTopic(topic)
            | Self::AddPartitions { topic, .. }
            | Self::SetOptions(topic, _) => topic.line,
            Self::SetGroupOptions(group, _) => group.line,
            Self::SetPassword(user, ..) => user.line,
            Self::SetQuotas(quota, _) => quota.line,
            Self::CreateAcl { line, .. } => *line,
            Self::Claim(_) | Self::Revoke(_) | Self::Release(_) => 0,
        }
    }

    /// Whether the change sets a password, an ACL or a quota.
    pub fn sets_access(&self) -> bool {
        matches!(
            self,
            Self::SetPassword(..) | Self::SetQuotas(..) | Self::CreateAcl { .. }
        )
    }

    /// Whether the change only keeps track of what the declaration has created.
    pub fn concerns_claim(&self) -> bool {
        matches!(self, Self::Claim(_) | Self::Release(_))
    }

    /// The topic for which the change places partitions on brokers, with their replication factor
    /// unless that is the default.
    pub fn placement(&self) -> Option<(&Arc<Topic>, Option<usize>)> {
        match self {
            Self::CreateTopic(topic) => Some((topic, topic.replicas)),
            Self::AddPartitions {
                topic, replicas, ..
            } => Some((topic, Some(*replicas))),
            Self::SetOptions(..)
            | Self::SetGroupOptions(..)
            | Self::SetPassword(..)
            | Self::SetQuotas(..)
            | Self::CreateAcl { .. }
            | Self::Claim(_)
            | Self::Revoke(_)
            | Self::Release(_) => None,
        }
    }
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// One line without secrets.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::CreateTopic(topic) => {
                let counts = [
                    ("partitions", topic.partitions),
                    ("replicas", topic.replicas),
                ];
                let counts = counts.map(|(name, count)| Some(format!(" {name}={}", count?)));
                let options = topic
                    .options
                    .iter()
                    .map(|(name, it)| format!(" {name}={it}"));
                let details: String = counts.into_iter().flatten().chain(options).collect();
                format!("create topic {}{details}", topic.name)
            }
            Self::AddPartitions {
                topic, from, to, ..
            } => {
                format!("change topic {}: partitions {from} -> {to}", topic.name)
            }
            Self::SetOptions(topic, values) => {
                format!("change topic {}: {}", topic.name, values_text(values))
            }
            Self::SetGroupOptions(group, values) => {
                format!("change group {}: {}", group.name, values_text(values))
            }
            Self::SetPassword(user, mechanism, stored) => {
                let (verb, remark) = match stored {
                    StoredPassword::Missing => ("create", ""),
                    StoredPassword::Different => ("change", ""),
                    StoredPassword::Unknown => ("rewrite", " (it cannot be compared)"),
                };
                let user = &user.name;
                let mechanism = mechanism.name();
                format!("{verb} password of {user} for {mechanism}{remark}")
            }
            Self::SetQuotas(quota, values) => {
                let entity = entity_text(&quota.entity);
                format!("change quota of {entity}: {}", values_text(values))
            }
            Self::CreateAcl { acl, .. } => format!("create ACL {}", acl_text(acl)),
            Self::Revoke(Revocable::Password(user, mechanism)) => {
                format!("delete password of {user} for {}", mechanism.name())
            }
            Self::Revoke(Revocable::Quota(entity, limit)) => {
                format!("delete quota {limit} of {}", entity_text(entity))
            }
            Self::Revoke(Revocable::Acl(acl)) => format!("delete ACL {}", acl_text(acl)),
            Self::Claim(_) | Self::Release(_) => "record what the file has created".to_owned(),
        };
        f.write_str(&printable(&text))
    }
}

/// Whether a stored credential was made from this password.
fn fits(record: &UserScramCredentialRecord, mechanism: Mechanism, password: &str) -> bool {
    let iterations = u32::try_from(record.iterations)
        .ok()
        .and_then(NonZeroU32::new);
    iterations.is_some_and(|iterations| {
        let salted = mechanism.salt_password(password, &record.salt, iterations);
        mechanism.keys(&salted).stored == record.stored_key[..]
    })
}

fn values_text<T: fmt::Display>(values: &[NewValue<T>]) -> String {
    let texts = values.iter().map(|NewValue { name, old, new }| match old {
        Some(old) => format!("{name} {old} -> {new}"),
        None => format!("{name} (not set) -> {new}"),
    });
    Vec::from_iter(texts).join(", ")
}

fn entity_text(entity: &QuotaEntity) -> String {
    let parts = entity.iter().rev();
    let parts =
        parts.map(|(kind, it)| format!("{kind} {}", it.as_deref().unwrap_or(DEFAULT_ENTITY)));
    Vec::from_iter(parts).join(" with ")
}

fn acl_text(acl: &Acl) -> String {
    let prefix = if acl.pattern_type == PatternType::PREFIXED {
        "prefix "
    } else {
        ""
    };
    let host = if acl.host == WILDCARD {
        String::new()
    } else {
        format!(" from {}", acl.host)
    };
    format!(
        "{} {} {} on {} {prefix}{}{host}",
        acl.permission, acl.principal, acl.operation, acl.resource_type, acl.resource_name
    )
}
