//! Carries out the changes of a plan, many in each call of the admin client.

use std::sync::Arc;

use super::mistakes::printable;
use super::plan::{Change, NewValue};
use super::resources::{Resources, User};
use super::revocation::Revocable;
use crate::acls::AclFilter;
use crate::configs::{ConfigChange, Resource, ResourceType};
use crate::quotas::QuotaChange;
use crate::topics::{NewPartitions, NewTopic, OverQuota};
use crate::users::{CredentialChange, SaltedPassword};
use crate::{Admin, Attempts, Mode, Outcome, Transport, is_outage, separate};
use barnabas_metadata::claims;
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_os::tasks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Acl, Permission};
use barnabas_security::scram::{DEFAULT_ITERATIONS, Mechanism};

/// The most changes in a request. A request with more records than a controller writes at once is
/// refused as a whole, and is then sent in halves.
const CHANGES_MAX: usize = 2_000;

/// A change that the cluster has not made.
#[derive(Debug)]
pub struct Failure {
    pub change: Change,
    pub refusal: Refusal,
}

impl Failure {
    /// Whether another client has changed the resource meanwhile, so that the plan is outdated.
    pub fn is_conflict(&self) -> bool {
        let codes = [
            ErrorCode::ResourceNotFound,
            ErrorCode::TopicAlreadyExists,
            ErrorCode::InvalidPartitions,
            ErrorCode::UnknownTopicOrPartition,
        ];
        codes.contains(&self.refusal.code)
    }

    /// Whether the controller keeps no claims, because it runs an earlier release or Apache Kafka.
    pub fn lacks_claims(&self) -> bool {
        self.change.concerns_claim() && self.refusal.code == ErrorCode::InvalidConfig
    }

    /// Whether no active controller has responded.
    pub fn lacks_controller(&self) -> bool {
        is_outage(self.refusal.code)
    }

    /// Whether a new plan may succeed without an action of the operator.
    pub fn is_transient(&self) -> bool {
        // A new controller returns this until it has loaded the ACLs.
        let may_be_loading = self.refusal.code == ErrorCode::UnknownServerError;
        self.is_conflict() || self.lacks_controller() || may_be_loading
    }

    /// Names the line, the change and the cause.
    pub fn describe(&self, resources: &Resources) -> String {
        let place = resources.place(self.change.line());
        let cause = &self.refusal;
        let message = printable(cause.message_or_default());
        format!("{place}: cannot {}: {}: {message}", self.change, cause.code)
    }
}

/// Sends all changes once, and returns those that have failed. Passwords and ACLs cannot be
/// validated, and pass.
pub async fn send_changes(
    admin: &mut Admin<impl Transport>,
    changes: &[Change],
    mode: Mode,
) -> Vec<Failure> {
    let mut changes = Vec::from_iter(changes);
    changes.sort_by_key(|change| Api::of(change));
    let alike = changes.chunk_by(|change, next| Api::of(change) == Api::of(next));
    let mut batches = Vec::from_iter(alike.flat_map(|it| it.chunks(CHANGES_MAX)));
    batches.reverse();
    // A change with an unknown outcome needs a new plan, not a repetition.
    let attempts = admin.set_attempts(Attempts::Single);
    let mut failures = Vec::new();
    let mut final_refusal: Option<Refusal> = None;
    while let Some(batch) = batches.pop() {
        // After a request without a response, the remaining batches fail without being sent. They
        // would only wait just as long, or be applied out of order.
        let sent = match &final_refusal {
            None => Box::pin(send_batch(admin, batch, mode)).await,
            Some(refusal) => Err(refusal.clone()),
        };
        let outcomes = sent.unwrap_or_else(|refusal| {
            vec![Err(final_refusal.insert(refusal).clone()); batch.len()]
        });
        let is_too_large = |it: &Outcome| {
            it.as_ref()
                .is_err_and(|it| it.code == ErrorCode::PolicyViolation)
        };
        if batch.len() > 1 && outcomes.iter().all(is_too_large) {
            let (first, second) = batch.split_at(batch.len() / 2);
            batches.extend([second, first]);
            continue;
        }
        for (change, outcome) in batch.iter().zip(outcomes) {
            let Err(refusal) = outcome else { continue };
            let change = (*change).clone();
            let failure = Failure { change, refusal };
            if stops_later_requests(&failure) {
                final_refusal.get_or_insert_with(|| failure.refusal.clone());
            }
            failures.push(failure);
        }
    }
    admin.set_attempts(attempts);
    failures
}

fn stops_later_requests(failure: &Failure) -> bool {
    match Api::of(&failure.change) {
        // A resource without its claim could never be revoked.
        Api::Claim => !failure.lacks_claims(),
        // Denials are created first and deleted last. Without them, other ACLs would allow too much.
        Api::CreateAcls | Api::DeleteGrants => true,
        Api::DeleteCredentials(_)
        | Api::CreateTopics
        | Api::CreatePartitions
        | Api::AlterConfigs
        | Api::AlterCredentials(_)
        | Api::AlterQuotas
        | Api::DeleteQuotas
        | Api::DeleteDenials
        | Api::Release => false,
    }
}

/// The requests in their order. Quotas and ACLs come late, since they may restrict the sender. Old
/// ACLs go after new ones exist, so that a client whose rights are only restated is never refused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Api {
    /// A request may name a user only once, so each mechanism has its own.
    DeleteCredentials(i8),
    Claim,
    CreateTopics,
    CreatePartitions,
    AlterConfigs,
    AlterCredentials(i8),
    AlterQuotas,
    DeleteQuotas,
    CreateAcls,
    DeleteGrants,
    DeleteDenials,
    Release,
}

impl Api {
    fn of(change: &Change) -> Self {
        match change {
            Change::CreateTopic(_) => Self::CreateTopics,
            Change::AddPartitions { .. } => Self::CreatePartitions,
            Change::SetOptions(..) | Change::SetGroupOptions(..) => Self::AlterConfigs,
            Change::SetPassword(_, mechanism, _) => Self::AlterCredentials(*mechanism as i8),
            Change::SetQuotas(..) => Self::AlterQuotas,
            Change::CreateAcl { .. } => Self::CreateAcls,
            Change::Claim(_) => Self::Claim,
            Change::Revoke(Revocable::Password(_, it)) => Self::DeleteCredentials(*it as i8),
            Change::Revoke(Revocable::Quota(..)) => Self::DeleteQuotas,
            Change::Revoke(Revocable::Acl(it)) if it.permission == Permission::DENY => {
                Self::DeleteDenials
            }
            Change::Revoke(Revocable::Acl(_)) => Self::DeleteGrants,
            Change::Release(_) => Self::Release,
        }
    }
}

/// The entries of one call. The changes of a batch fill only the list of their API.
#[derive(Default)]
struct Entries {
    topics: Vec<NewTopic>,
    partitions: Vec<NewPartitions>,
    options: Vec<ConfigChange>,
    passwords: Vec<(Arc<User>, Mechanism)>,
    revoked_passwords: Vec<CredentialChange>,
    quotas: Vec<QuotaChange>,
    acls: Vec<Acl>,
    claims: Vec<(String, Option<String>)>,
}

impl Entries {
    fn add(&mut self, change: &Change) {
        match change {
            Change::CreateTopic(topic) => self.topics.push(topic.to_new()),
            Change::AddPartitions { topic, to, .. } => self.partitions.push(NewPartitions {
                topic: topic.name.clone(),
                total: i32::try_from(*to).unwrap_or(i32::MAX),
                assignment: None,
            }),
            Change::SetOptions(topic, values) => self.options.push(ConfigChange {
                resource: Resource::topic(&topic.name),
                values: to_set(values),
            }),
            Change::SetGroupOptions(group, values) => self.options.push(ConfigChange {
                resource: Resource::new(ResourceType::Group, &group.name),
                values: to_set(values),
            }),
            Change::SetPassword(user, mechanism, _) => {
                self.passwords.push((user.clone(), *mechanism));
            }
            Change::SetQuotas(quota, values) => self.quotas.push(QuotaChange {
                entity: quota.entity.clone(),
                values: to_set(values),
            }),
            Change::CreateAcl { acl, .. } | Change::Revoke(Revocable::Acl(acl)) => {
                self.acls.push(Acl::clone(acl));
            }
            Change::Revoke(Revocable::Password(user, mechanism)) => {
                self.revoked_passwords.push(CredentialChange {
                    user: user.clone(),
                    mechanism: *mechanism,
                    password: None,
                });
            }
            Change::Revoke(Revocable::Quota(entity, limit)) => self.remove_limit(entity, limit),
            Change::Claim(name) => self.claims.push((name.clone(), Some(String::new()))),
            Change::Release(name) => self.claims.push((name.clone(), None)),
        }
    }

    /// A request may name an entity only once. A plan has the limits of an entity in a row.
    fn remove_limit(&mut self, entity: &QuotaEntity, limit: &str) {
        let removal = (limit.to_owned(), None);
        match self.quotas.last_mut().filter(|it| it.entity == *entity) {
            Some(change) => change.values.push(removal),
            None => self.quotas.push(QuotaChange {
                entity: entity.clone(),
                values: vec![removal],
            }),
        }
    }
}

fn to_set<T: Clone>(values: &[NewValue<T>]) -> Vec<(String, Option<T>)> {
    let values = values.iter();
    values
        .map(|it| (it.name.clone(), Some(it.new.clone())))
        .collect()
}

/// Returns the outcome of each change, or the reason why their request has no response.
async fn send_batch(
    admin: &mut Admin<impl Transport>,
    batch: &[&Change],
    mode: Mode,
) -> Outcome<Vec<Outcome>> {
    let mut entries = Entries::default();
    batch.iter().for_each(|change| entries.add(change));
    let delay = OverQuota::Delay;
    let called = match Api::of(batch[0]) {
        Api::CreateTopics => admin.create_topics(&entries.topics, mode, delay).await,
        Api::CreatePartitions => {
            admin
                .create_partitions(&entries.partitions, mode, delay)
                .await
        }
        Api::AlterConfigs => admin.alter_configs(&entries.options, mode).await,
        Api::AlterQuotas => admin.alter_quotas(&entries.quotas, mode).await,
        Api::AlterCredentials(_) | Api::CreateAcls if mode == Mode::Validate => {
            Ok(vec![Ok(()); batch.len()])
        }
        Api::AlterCredentials(_) => {
            let passwords = entries.passwords;
            let salted = tasks::spawn_blocking(move || salt(&passwords)).await;
            let salted = salted.ok().flatten().ok_or(ErrorCode::UnknownServerError)?;
            admin.alter_credentials(&salted).await
        }
        Api::CreateAcls => admin.create_acls(&entries.acls).await,
        // Only brokers revoke, and they never validate first.
        Api::DeleteCredentials(_) => admin.alter_credentials(&entries.revoked_passwords).await,
        Api::DeleteGrants | Api::DeleteDenials => {
            let filters = Vec::from_iter(entries.acls.iter().map(AclFilter::only));
            admin.delete_acls(&filters).await
        }
        Api::DeleteQuotas => {
            let called = admin.alter_quotas(&entries.quotas, mode).await;
            called.map(|outcomes| shared_outcome(outcomes, batch.len()))
        }
        Api::Claim | Api::Release => {
            let change = ConfigChange {
                resource: claims::resource(),
                values: entries.claims,
            };
            let called = admin.alter_configs(&[change], mode).await;
            called.map(|outcomes| shared_outcome(outcomes, batch.len()))
        }
    };
    separate(called).map_err(|error| {
        if error.is_unreachable() {
            Refusal::new(ErrorCode::NetworkException, error.to_string())
        } else {
            Refusal::new(ErrorCode::InvalidRequest, error.to_string())
        }
    })?
}

/// The outcomes of changes that share the entries of a request: all fail if any entry does.
fn shared_outcome(outcomes: Vec<Outcome>, changes: usize) -> Vec<Outcome> {
    vec![outcomes.into_iter().collect(); changes]
}

/// Derives the salted SCRAM credentials. A plan sets only declared passwords, so the result is
/// never `None`.
fn salt(passwords: &[(Arc<User>, Mechanism)]) -> Option<Vec<CredentialChange>> {
    let changes = passwords.iter().map(|(user, mechanism)| {
        let password = user.password.as_ref()?.reveal();
        Some(CredentialChange {
            user: user.name.clone(),
            mechanism: *mechanism,
            password: Some(SaltedPassword::new(
                *mechanism,
                password,
                DEFAULT_ITERATIONS,
            )),
        })
    });
    changes.collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::CreateAclsResponse;
    use kafka_protocol::messages::create_acls_response::AclCreationResult;

    use super::*;
    use crate::declared::file::file_test::parse;
    use crate::declared::plan::Plan;
    use crate::declared::state::ClusterState;
    use crate::testkit::Script;

    fn created(code: ErrorCode) -> CreateAclsResponse {
        let result = AclCreationResult::default().with_error_code(code.code());
        CreateAclsResponse::default().with_results(vec![result; CHANGES_MAX])
    }

    #[tokio::test]
    async fn no_grant_follows_a_refused_denial() {
        let grants = (0..CHANGES_MAX).map(|n| format!("{{topic: t{n}, operations: All}},"));
        let denial = "{topic: '*', operations: Delete, deny: true}";
        let file = format!(
            "users: {{ann: {{acls: [{}{denial}]}}}}",
            String::from_iter(grants)
        );
        let plan = Plan::new(&parse(&file).unwrap(), &ClusterState::default());
        let loading = Script::default().respond(&created(ErrorCode::UnknownServerError));
        let admin = &mut Admin::new(loading.respond(&created(ErrorCode::None)));
        let failures = send_changes(admin, &plan.changes, Mode::Execute).await;
        assert_eq!(failures.len(), CHANGES_MAX + 1);
    }
}
