//! DescribeUserScramCredentials, AlterUserScramCredentials: version 0 (KIP-554).
//!
//! A description has the mechanisms and iterations of the SCRAM credentials in the cluster metadata,
//! but never keys or salts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use crate::table::AdminApis;
use barnabas_api_common::context::NodeContext;
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{error_message, specific_error_message, to_str_bytes};
use barnabas_controller::requests::{AlterCredentials, CredentialChange, NewCredential};
use barnabas_metadata::image::security::Scram;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<AdminApis> for DescribeUserScramCredentialsRequest {
    type Response = DescribeUserScramCredentialsResponse;

    /// Returns the error also for each requested user, but without the name, as Kafka does.
    fn refuse(&self, _version: i16, refusal: &Refusal) -> DescribeUserScramCredentialsResponse {
        let refused = DescribeUserScramCredentialsResult::default()
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal));
        let users = self.users.as_ref().map_or(0, Vec::len);
        DescribeUserScramCredentialsResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal))
            .with_results(vec![refused; users])
    }
}

/// Describes the SCRAM credentials of the requested users, or of all users.
pub(crate) async fn describe(
    ctx: NodeContext,
    request: Arc<DescribeUserScramCredentialsRequest>,
) -> Result<Reply<DescribeUserScramCredentialsResponse>, Refusal> {
    ctx.authorize(Operation::Describe, Resource::Cluster)?;
    let users = request.users.iter().flatten();
    let users: Vec<&str> = users.map(|user| user.name.as_str()).collect();
    let results = describe_users(&ctx.image().scram, &users);
    Ok(DescribeUserScramCredentialsResponse::default()
        .with_results(results)
        .into())
}

/// Returns one result for each user; an empty list requests all users (`ScramImage.describe`).
fn describe_users(scram: &Scram, users: &[&str]) -> Vec<DescribeUserScramCredentialsResult> {
    let mut known: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for credential in scram.iter() {
        let info = CredentialInfo::default()
            .with_mechanism(credential.mechanism)
            .with_iterations(credential.iterations);
        known.entry(&credential.name).or_default().push(info);
    }
    let mut times: BTreeMap<&str, u32> = BTreeMap::new();
    for user in users {
        *times.entry(*user).or_default() += 1;
    }
    if users.is_empty() {
        times = known.keys().map(|user| (*user, 1)).collect();
    }
    let results = times.into_iter().map(|(user, times)| {
        let credentials = match times {
            1 => known.remove(user).ok_or_else(|| unknown_user(user)),
            _ => Err(duplicate_user(user)),
        };
        user_result(user, credentials)
    });
    results.collect()
}

fn unknown_user(user: &str) -> Refusal {
    let message = format!("Attempt to describe a user credential that does not exist: {user}");
    Refusal::new(ErrorCode::ResourceNotFound, message)
}

fn duplicate_user(user: &str) -> Refusal {
    let why = "Cannot describe SCRAM credentials for the same user twice in a single request";
    let message = format!("{why}: {user}");
    Refusal::new(ErrorCode::DuplicateResource, message)
}

fn user_result(
    user: &str,
    credentials: Result<Vec<CredentialInfo>, Refusal>,
) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default().with_user(to_str_bytes(user));
    match credentials {
        Ok(credentials) => result.with_credential_infos(credentials),
        Err(refusal) => result
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(&refusal)),
    }
}

impl Refuse<AdminApis> for AlterUserScramCredentialsRequest {
    type Response = AlterUserScramCredentialsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> AlterUserScramCredentialsResponse {
        let deleted = self.deletions.iter().map(|it| it.name.as_str());
        let set = self.upsertions.iter().map(|it| it.name.as_str());
        let users: BTreeSet<&str> = deleted.chain(set).collect();
        let results = users.into_iter().map(|it| change_result(it, Some(refusal)));
        AlterUserScramCredentialsResponse::default().with_results(results.collect())
    }
}

/// Sets and deletes SCRAM credentials.
pub(crate) async fn alter(
    ctx: ControllerContext,
    request: Arc<AlterUserScramCredentialsRequest>,
) -> Result<Reply<AlterUserScramCredentialsResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    let deletions = request.deletions.iter().map(|deletion| CredentialChange {
        user: deletion.name.to_string(),
        mechanism: deletion.mechanism,
        credential: None,
    });
    let upsertions = request.upsertions.iter().map(|new| CredentialChange {
        user: new.name.to_string(),
        mechanism: new.mechanism,
        credential: Some(NewCredential {
            iterations: new.iterations,
            salt: new.salt.clone(),
            salted_password: new.salted_password.clone().into(),
        }),
    });
    let changes = deletions.chain(upsertions).collect();
    let results = ctx.send_to_controller(AlterCredentials { changes }).await?;
    let results = results.iter();
    let results = results.map(|(user, result)| change_result(user, result.as_ref().err()));
    Ok(AlterUserScramCredentialsResponse::default()
        .with_results(results.collect())
        .into())
}

fn change_result(user: &str, refusal: Option<&Refusal>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(to_str_bytes(user))
        .with_error_code(refusal.map_or(0, |refusal| refusal.code.code()))
        .with_error_message(refusal.and_then(specific_error_message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_metadata::testkit::{CLEAN_LOG, replay_hex_log};

    /// A user, the error code, and the mechanism and iterations of each credential.
    type UserDescription = (String, i16, Vec<(i8, i32)>);

    /// Describes the SCRAM credentials of users in the metadata of a Kafka cluster.
    fn describe_test_users(requested: &[&str]) -> Vec<UserDescription> {
        let results = describe_users(&replay_hex_log(CLEAN_LOG).scram, requested).into_iter();
        let rows = results.map(|result| {
            let infos = result.credential_infos.iter();
            let infos = infos.map(|info| (info.mechanism, info.iterations));
            (result.user.to_string(), result.error_code, infos.collect())
        });
        rows.collect()
    }

    #[test]
    fn named_users_are_described_and_without_names_all_users() {
        let admin = ("admin".to_owned(), 0, vec![(1, 4096)]);
        let alice = ("alice".to_owned(), 0, vec![(1, 4096), (2, 8192)]);
        assert_eq!(describe_test_users(&[]), [admin, alice.clone()]);
        assert_eq!(describe_test_users(&["alice"]), [alice]);
        let twice = ("admin".to_owned(), 92, vec![]);
        let gone = ("bob".to_owned(), 91, vec![]);
        assert_eq!(
            describe_test_users(&["bob", "admin", "admin"]),
            [twice, gone]
        );
    }
}
