//! Sets and deletes the SCRAM credentials of users (ScramControlManager).

use std::collections::BTreeMap;

use barnabas_metadata::record::{
    Record, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::scram::{ITERATIONS, Mechanism};

use super::decision::{ControllerResult, Decision, MAX_RECORDS, too_many_records};
use super::requests::{AlterCredentials, CredentialChange, NewCredential};
use super::state::ControllerState;

/// The longest salt. Every login transfers it; clients create salts of less than 100 bytes.
const SALT_BYTES_MAX: usize = 32 << 10;

impl ControllerState {
    /// Handles AlterUserScramCredentials, with one result for each user. A user may be changed only
    /// once, even in different mechanisms. The first error of a user cancels all its changes.
    pub(super) fn alter_credentials(
        &self,
        request: &AlterCredentials,
    ) -> ControllerResult<Vec<(String, Result<(), Refusal>)>> {
        let mut users: BTreeMap<&str, Result<(&CredentialChange, Mechanism), Refusal>> =
            BTreeMap::new();
        for change in &request.changes {
            let result = match users.get(change.user.as_str()) {
                None => self.check_credential_change(change),
                Some(Ok(_)) => {
                    let message = "A user credential cannot be altered twice in the same request";
                    Err(Refusal::new(ErrorCode::DuplicateResource, message))
                }
                Some(Err(_)) => continue,
            };
            users.insert(&change.user, result.map(|mechanism| (change, mechanism)));
        }
        // No keys are computed for a request that is too large.
        if users.values().flatten().count() > MAX_RECORDS {
            return Err(too_many_records());
        }
        let accepted = users.values().flatten();
        let records = accepted.map(|(change, mechanism)| credential_record(change, *mechanism));
        let records = records.collect();
        let results = users.into_iter();
        let results = results.map(|(user, result)| (user.to_owned(), result.map(drop)));
        Decision::new(records, results.collect())
    }

    fn check_credential_change(&self, change: &CredentialChange) -> Result<Mechanism, Refusal> {
        if self.metadata_version() < MetadataVersion::SCRAM {
            let message = "The current metadata.version does not support SCRAM";
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        if change.user.is_empty() {
            return Err(unacceptable("Username must not be empty"));
        }
        let mut known = [Mechanism::Sha256, Mechanism::Sha512].into_iter();
        let Some(mechanism) = known.find(|known| *known as i8 == change.mechanism) else {
            let message = "Unknown SCRAM mechanism";
            return Err(Refusal::new(ErrorCode::UnsupportedSaslMechanism, message));
        };
        match &change.credential {
            Some(credential) => check_credential(credential)?,
            None if self.image.scram.contains(&change.user, change.mechanism) => {}
            None => {
                let message = "Attempt to delete a user credential that does not exist";
                return Err(Refusal::new(ErrorCode::ResourceNotFound, message));
            }
        }
        Ok(mechanism)
    }
}

fn check_credential(credential: &NewCredential) -> Result<(), Refusal> {
    let iterations = u32::try_from(credential.iterations).unwrap_or(0);
    Err(unacceptable(if iterations < *ITERATIONS.start() {
        "Too few iterations"
    } else if iterations > *ITERATIONS.end() {
        "Too many iterations"
    } else if credential.salted_password.is_empty() {
        // Kafka refuses it with UNKNOWN_SERVER_ERROR, because Java accepts no empty key.
        "Salted password must not be empty"
    } else if credential.salt.len() > SALT_BYTES_MAX {
        "Salt is too long"
    } else {
        return Ok(());
    }))
}

fn unacceptable(message: &'static str) -> Refusal {
    Refusal::new(ErrorCode::UnacceptableCredential, message)
}

/// The salted password suffices for a login, so only the keys that follow from it are stored.
fn credential_record(change: &CredentialChange, mechanism: Mechanism) -> Record {
    let name = change.user.clone();
    let Some(credential) = &change.credential else {
        let mechanism = change.mechanism;
        return RemoveUserScramCredentialRecord { name, mechanism }.into();
    };
    let keys = mechanism.keys(&credential.salted_password);
    Record::from(UserScramCredentialRecord {
        name,
        mechanism: change.mechanism,
        // Copy the salt. A slice would keep the whole buffer of the request in memory, including
        // the salted password.
        salt: credential.salt.to_vec().into(),
        stored_key: keys.stored.into(),
        server_key: keys.server.into(),
        iterations: credential.iterations,
    })
}
