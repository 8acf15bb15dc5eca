//! Carries out the changes of a plan with Kafka's requests, many changes in each.

use std::collections::HashMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    CreatePartitionsRequest, CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::mistakes::printable;
use super::plan::Change;
use super::resources::Resources;
use barnabas_client::Callable;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_os::tasks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::scram::{self, DEFAULT_ITERATIONS, Mechanism};

/// The most changes in a request. A request with more records than a controller writes at once is
/// refused as a whole, and is then sent in halves.
const CHANGES_MAX: usize = 2_000;
const TIMEOUT_MS: i32 = 30_000;

/// The way to the active controller.
#[expect(async_fn_in_trait, reason = "every caller knows the implementing type")]
pub trait Sender {
    /// Sends a request once, in a version that Kafka 3.0 has.
    async fn send<R: Callable>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Refusal>;
}

/// Whether requests take effect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Execute,
    /// The controller only checks topics, options and quotas. The other APIs have no such mode.
    Validate,
}

/// A change that the cluster has not made.
#[derive(Debug)]
pub struct Failure {
    pub change: Change,
    pub refusal: Refusal,
}

impl Failure {
    /// Whether another client has been quicker, so that the plan is outdated.
    pub fn is_conflict(&self) -> bool {
        let codes = [
            ErrorCode::TopicAlreadyExists,
            ErrorCode::InvalidPartitions,
            ErrorCode::UnknownTopicOrPartition,
        ];
        codes.contains(&self.refusal.code)
    }

    /// Whether no active controller has responded.
    pub fn lacks_controller(&self) -> bool {
        let codes = [
            ErrorCode::RequestTimedOut,
            ErrorCode::NotController,
            ErrorCode::NetworkException,
        ];
        codes.contains(&self.refusal.code)
    }

    /// Whether a new plan may succeed without an action of the operator.
    pub fn is_transient(&self) -> bool {
        // A new controller returns this until it has loaded the ACLs.
        let may_be_loading = self.refusal.code == ErrorCode::UnknownServerError;
        self.is_conflict() || self.lacks_controller() || may_be_loading
    }

    /// Names the line, the change and the cause.
    pub fn describe(&self, resources: &Resources) -> String {
        let (place, cause) = (resources.place(self.change.line()), &self.refusal);
        let message = printable(cause.message_or_default());
        format!("{place}: cannot {}: {}: {message}", self.change, cause.code)
    }
}

/// Sends all changes, and returns those that have failed.
pub async fn send_changes(
    sender: &mut impl Sender,
    changes: &[Change],
    mode: Mode,
) -> Vec<Failure> {
    let mut changes = Vec::from_iter(changes);
    changes.sort_by_key(|change| Api::of(change));
    let alike = changes.chunk_by(|change, next| Api::of(change) == Api::of(next));
    let mut batches = Vec::from_iter(alike.flat_map(|it| it.chunks(CHANGES_MAX)));
    batches.reverse();
    let mut failures = Vec::new();
    let mut final_refusal: Option<Refusal> = None;
    while let Some(batch) = batches.pop() {
        // After a request without a response, the others would only wait as long, or break the order.
        let sent = match &final_refusal {
            None => Box::pin(send_batch(sender, batch, mode)).await,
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
        // The first requests have the denials, without which the later ones would allow too much.
        if Api::of(batch[0]) == Api::CreateAcls {
            final_refusal = outcomes.iter().find_map(|it| it.clone().err());
        }
        for (change, outcome) in batch.iter().zip(outcomes) {
            failures.extend(outcome.err().map(|refusal| Failure {
                change: (*change).clone(),
                refusal,
            }));
        }
    }
    failures
}

/// The requests in their order. Quotas and ACLs come last, since they may restrict the sender.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Api {
    CreateTopics,
    CreatePartitions,
    AlterConfigs,
    /// A request may name a user only once, so each mechanism has its own.
    AlterCredentials(i8),
    AlterQuotas,
    CreateAcls,
}

impl Api {
    fn of(change: &Change) -> Self {
        match change {
            Change::CreateTopic(_) => Self::CreateTopics,
            Change::AddPartitions { .. } => Self::CreatePartitions,
            Change::SetOptions(..) => Self::AlterConfigs,
            Change::SetPassword(_, mechanism, _) => Self::AlterCredentials(*mechanism as i8),
            Change::SetQuotas(..) => Self::AlterQuotas,
            Change::CreateAcl { .. } => Self::CreateAcls,
        }
    }
}

type Outcome = Result<(), Refusal>;
/// The outcome of each change of a batch, or the reason why its request has no response.
type Outcomes = Result<Vec<Outcome>, Refusal>;

async fn send_batch(sender: &mut impl Sender, batch: &[&Change], mode: Mode) -> Outcomes {
    let validate_only = mode == Mode::Validate;
    match Api::of(batch[0]) {
        Api::CreateTopics => create_topics(sender, batch, validate_only).await,
        Api::CreatePartitions => create_partitions(sender, batch, validate_only).await,
        Api::AlterConfigs => alter_configs(sender, batch, validate_only).await,
        Api::AlterQuotas => alter_quotas(sender, batch, validate_only).await,
        Api::AlterCredentials(_) | Api::CreateAcls if validate_only => {
            Ok(vec![Ok(()); batch.len()])
        }
        Api::AlterCredentials(_) => alter_credentials(sender, batch).await,
        Api::CreateAcls => create_acls(sender, batch).await,
    }
}

async fn create_topics(
    sender: &mut impl Sender,
    batch: &[&Change],
    validate_only: bool,
) -> Outcomes {
    let mut request = CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(validate_only);
    for change in batch {
        if let Change::CreateTopic(topic) = change {
            request.topics.push(topic.to_creatable());
        }
    }
    // Later versions list all options of each topic, and refuse what exceeds a quota.
    let results = sender.send(&request, 4).await?.topics.into_iter();
    let results = results.map(|it| (it.name, outcome(it.error_code, it.error_message)));
    Ok(in_order(
        request.topics.into_iter().map(|it| it.name),
        results,
    ))
}

async fn create_partitions(
    sender: &mut impl Sender,
    batch: &[&Change],
    validate_only: bool,
) -> Outcomes {
    let mut request = CreatePartitionsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(validate_only);
    for change in batch {
        if let Change::AddPartitions { topic, to, .. } = change {
            let entry = CreatePartitionsTopic::default()
                .with_name(TopicName(topic.name.clone().into()))
                .with_count(i32::try_from(*to).unwrap_or(i32::MAX))
                .with_assignments(None);
            request.topics.push(entry);
        }
    }
    let results = sender.send(&request, 2).await?.results.into_iter();
    let results = results.map(|it| (it.name, outcome(it.error_code, it.error_message)));
    Ok(in_order(
        request.topics.into_iter().map(|it| it.name),
        results,
    ))
}

async fn alter_configs(
    sender: &mut impl Sender,
    batch: &[&Change],
    validate_only: bool,
) -> Outcomes {
    let mut request = IncrementalAlterConfigsRequest::default().with_validate_only(validate_only);
    for change in batch {
        if let Change::SetOptions(topic, values) = change {
            let values = values.iter().map(|it| {
                AlterableConfig::default()
                    .with_name(it.name.clone().into())
                    .with_value(Some(it.new.clone().into()))
            });
            let entry = AlterConfigsResource::default()
                .with_resource_type(ResourceType::Topic.code())
                .with_resource_name(topic.name.clone().into())
                .with_configs(values.collect());
            request.resources.push(entry);
        }
    }
    let results = sender.send(&request, 1).await?.responses.into_iter();
    let results = results.map(|it| (it.resource_name, outcome(it.error_code, it.error_message)));
    let names = request.resources.into_iter().map(|it| it.resource_name);
    Ok(in_order(names, results))
}

async fn alter_credentials(sender: &mut impl Sender, batch: &[&Change]) -> Outcomes {
    let mut passwords = Vec::new();
    for change in batch {
        if let Change::SetPassword(user, mechanism, _) = change
            && let Some(password) = &user.password
        {
            passwords.push((user.name.clone(), *mechanism, password.clone()));
        }
    }
    let salted = tasks::spawn_blocking(move || {
        let passwords = passwords.into_iter();
        Vec::from_iter(
            passwords.map(|(user, it, password)| credential(user, it, password.reveal())),
        )
    });
    let salted = salted.await.map_err(|_| ErrorCode::UnknownServerError)?;
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(salted);
    let results = sender.send(&request, 0).await?.results.into_iter();
    let results = results.map(|it| (it.user, outcome(it.error_code, it.error_message)));
    Ok(in_order(
        request.upsertions.into_iter().map(|it| it.name),
        results,
    ))
}

fn credential(user: String, mechanism: Mechanism, password: &str) -> ScramCredentialUpsertion {
    let salt = scram::new_salt();
    let salted = mechanism.salt_password(password, &salt, DEFAULT_ITERATIONS);
    ScramCredentialUpsertion::default()
        .with_name(user.into())
        .with_mechanism(mechanism as i8)
        .with_iterations(DEFAULT_ITERATIONS.get().cast_signed())
        .with_salt(salt.into())
        .with_salted_password(salted.into())
}

async fn alter_quotas(
    sender: &mut impl Sender,
    batch: &[&Change],
    validate_only: bool,
) -> Outcomes {
    let mut request = AlterClientQuotasRequest::default().with_validate_only(validate_only);
    let mut entities = Vec::new();
    for change in batch {
        if let Change::SetQuotas(quota, values) = change {
            let parts = quota.entity.iter().map(|(kind, name)| {
                EntityData::default()
                    .with_entity_type(kind.clone().into())
                    .with_entity_name(name.clone().map(Into::into))
            });
            let values = values.iter().map(|it| {
                OpData::default()
                    .with_key(it.name.clone().into())
                    .with_value(it.new)
            });
            let entry = EntryData::default().with_entity(parts.collect());
            request.entries.push(entry.with_ops(values.collect()));
            entities.push(quota.entity.clone());
        }
    }
    let results = sender.send(&request, 1).await?.entries.into_iter();
    let results = results.map(|it| {
        let parts = it
            .entity
            .iter()
            .map(|it| (&it.entity_type, &it.entity_name));
        (
            quota_entity(parts),
            outcome(it.error_code, it.error_message),
        )
    });
    Ok(in_order(entities.into_iter(), results))
}

/// An entity from the types and names in a response.
pub fn quota_entity<'a>(
    parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>,
) -> QuotaEntity {
    let parts = parts.map(|(kind, name)| (kind.to_string(), name.as_deref().map(str::to_owned)));
    parts.collect()
}

async fn create_acls(sender: &mut impl Sender, batch: &[&Change]) -> Outcomes {
    let mut request = CreateAclsRequest::default();
    for change in batch {
        if let Change::CreateAcl { acl, .. } = change {
            let entry = AclCreation::default()
                .with_resource_type(acl.resource_type.0)
                .with_resource_name(acl.resource_name.clone().into())
                .with_resource_pattern_type(acl.pattern_type.0)
                .with_principal(acl.principal.clone().into())
                .with_host(acl.host.clone().into())
                .with_operation(acl.operation.0)
                .with_permission_type(acl.permission.0);
            request.creations.push(entry);
        }
    }
    let results = sender.send(&request, 2).await?.results.into_iter();
    let results = results.map(|it| outcome(it.error_code, it.error_message));
    Ok(in_order(0..batch.len(), results.enumerate()))
}

/// The error in a response, if there is one.
pub fn outcome(code: i16, message: Option<StrBytes>) -> Result<(), Refusal> {
    let message = message
        .filter(|it| !it.is_empty())
        .map(|it| it.to_string().into());
    ErrorCode::check(code).map_err(|code| Refusal { code, message })
}

/// Responses list their results in any order.
fn in_order<K: Eq + std::hash::Hash>(
    keys: impl Iterator<Item = K>,
    results: impl Iterator<Item = (K, Outcome)>,
) -> Vec<Outcome> {
    let mut results: HashMap<K, Outcome> = results.collect();
    let missing = || {
        Err(Refusal::new(
            ErrorCode::UnknownServerError,
            "the response omits it",
        ))
    };
    keys.map(|key| results.remove(&key).unwrap_or_else(missing))
        .collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::CreateAclsResponse;
    use kafka_protocol::messages::create_acls_response::AclCreationResult;
    use kafka_protocol::protocol::{Decodable, Encodable};

    use super::*;
    use crate::file::file_test::parse;
    use crate::plan::Plan;
    use crate::state::ClusterState;

    /// Refuses the ACLs of the first request, and accepts all later ones.
    struct LoadingController(Option<ErrorCode>);

    impl Sender for LoadingController {
        async fn send<R: Callable>(&mut self, _: &R, version: i16) -> Result<R::Response, Refusal> {
            let code = self.0.take().map_or(0, ErrorCode::code);
            let results = vec![AclCreationResult::default().with_error_code(code); CHANGES_MAX];
            let (response, mut bytes) = (CreateAclsResponse::default(), Vec::new());
            response
                .with_results(results)
                .encode(&mut bytes, version)
                .unwrap();
            Ok(R::Response::decode(&mut bytes::Bytes::from(bytes), version).unwrap())
        }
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
        let controller = &mut LoadingController(Some(ErrorCode::UnknownServerError));
        let failures = send_changes(controller, &plan.changes, Mode::Execute).await;
        assert_eq!(failures.len(), CHANGES_MAX + 1);
    }
}
