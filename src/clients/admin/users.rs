//! Describes and changes the SCRAM credentials of users. A cluster gets salted passwords only.

use std::num::NonZeroU32;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use super::client::Admin;
use super::outcome::{Outcome, check, first_error, in_order, outcome};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{ClientError, Target};
use barnabas_protocol::error::ErrorCode;
use barnabas_security::scram::{ITERATIONS, Mechanism, new_salt};

#[derive(Clone, Debug)]
pub struct User {
    pub name: String,
    pub credentials: Vec<Credential>,
}

#[derive(Clone, Copy, Debug)]
pub struct Credential {
    /// `None` for a mechanism that this release lacks.
    pub mechanism: Option<Mechanism>,
    pub iterations: i32,
}

/// Sets a credential of a user, or removes it if there is no password.
pub struct CredentialChange {
    pub user: String,
    pub mechanism: Mechanism,
    pub password: Option<SaltedPassword>,
}

pub struct SaltedPassword {
    iterations: NonZeroU32,
    salt: Vec<u8>,
    salted: Vec<u8>,
}

impl SaltedPassword {
    /// Salts a password, which takes milliseconds of CPU time.
    pub fn new(mechanism: Mechanism, password: &str, iterations: NonZeroU32) -> Self {
        // The cluster refuses too many iterations, so their result is not computed.
        let most = NonZeroU32::new(*ITERATIONS.end()).unwrap_or(iterations);
        let salt = new_salt();
        Self {
            iterations,
            salted: mechanism.salt_password(password, &salt, iterations.min(most)),
            salt,
        }
    }
}

impl<T: Transport> Admin<T> {
    /// Those of these users that have credentials, or all for an empty list.
    pub async fn describe_users(&mut self, names: &[String]) -> Result<Vec<User>, ClientError> {
        let named = |name: &String| UserName::default().with_name(string(name));
        let names = (!names.is_empty()).then(|| names.iter().map(named).collect());
        let request = DescribeUserScramCredentialsRequest::default().with_users(names);
        let response = self.ask(Target::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let mut users = Vec::new();
        for result in response.results {
            if result.error_code == ErrorCode::ResourceNotFound.code() {
                continue;
            }
            check(result.error_code, result.error_message.as_deref())?;
            let credentials = result.credential_infos.iter().map(|info| {
                let mut known = Mechanism::ALL.into_iter();
                Credential {
                    mechanism: known.find(|it| *it as i8 == info.mechanism),
                    iterations: info.iterations,
                }
            });
            users.push(User {
                name: result.user.to_string(),
                credentials: credentials.collect(),
            });
        }
        Ok(users)
    }

    /// All changes of one user have the same outcome.
    pub async fn alter_credentials(
        &mut self,
        changes: &[CredentialChange],
    ) -> Result<Vec<Outcome>, ClientError> {
        let request = alter_request(changes);
        let called = self.call(Target::Controller, &request, |it| {
            first_error(it.results.iter().map(|it| it.error_code))
        });
        let results = called.await?.results.into_iter();
        let results =
            results.map(|it| (it.user, outcome(it.error_code, it.error_message.as_deref())));
        Ok(in_order(changes.iter().map(|it| string(&it.user)), results))
    }
}

fn alter_request(changes: &[CredentialChange]) -> AlterUserScramCredentialsRequest {
    let mut request = AlterUserScramCredentialsRequest::default();
    for change in changes {
        let name = string(&change.user);
        let mechanism = change.mechanism as i8;
        match &change.password {
            None => {
                let deletion = ScramCredentialDeletion::default().with_name(name);
                request.deletions.push(deletion.with_mechanism(mechanism));
            }
            Some(password) => request.upsertions.push(
                ScramCredentialUpsertion::default()
                    .with_name(name)
                    .with_mechanism(mechanism)
                    .with_iterations(password.iterations.get().try_into().unwrap_or(i32::MAX))
                    .with_salt(password.salt.clone().into())
                    .with_salted_password(password.salted.clone().into()),
            ),
        }
    }
    request
}
