//! Creates SCRAM users with raw requests.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA256, derive};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use crate::wire::{Connection, str_bytes};

const SCRAM_SHA_256: i8 = 1;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// Creates a user of SCRAM-SHA-256, and waits until all running brokers have it.
#[track_caller]
pub fn create_user(client: &mut Connection, name: &str, password: &str) {
    let salt = vec![1; 16];
    let mut salted = vec![0; 32];
    derive(
        PBKDF2_HMAC_SHA256,
        ITERATIONS,
        &salt,
        password.as_bytes(),
        &mut salted,
    );
    let user = ScramCredentialUpsertion::default()
        .with_name(str_bytes(name))
        .with_mechanism(SCRAM_SHA_256)
        .with_iterations(ITERATIONS.get().cast_signed())
        .with_salt(salt.into())
        .with_salted_password(salted.into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    assert_eq!(client.call(0, &request).results[0].error_code, 0, "{name}");
    client.wait_for_effect(&format!("the user {name}"), |client, _| {
        let all = client.try_call(0, &DescribeUserScramCredentialsRequest::default())?;
        Ok(all.error_code != 0 || all.results.iter().any(|it| &*it.user == name))
    });
}
