//! Tests of the changes of SCRAM credentials.

use barnabas_protocol::error::ErrorCode::{
    self, DuplicateResource, PolicyViolation, ResourceNotFound, UnacceptableCredential,
    UnsupportedSaslMechanism, UnsupportedVersion,
};
use barnabas_security::scram::Mechanism;

use super::requests::{AlterCredentials, CredentialChange, NewCredential};
use super::testkit::{TestCluster, assert_refused, cluster_at_metadata_version, new_cluster};

const SALTED_PASSWORD: &[u8] = b"a salted password";

fn deletion(user: &str, mechanism: i8) -> CredentialChange {
    CredentialChange {
        user: user.to_owned(),
        mechanism,
        credential: None,
    }
}

fn upsertion(user: &str, mechanism: i8, iterations: i32) -> CredentialChange {
    let credential = NewCredential {
        iterations,
        salt: "salt".into(),
        salted_password: SALTED_PASSWORD.to_vec().into(),
    };
    CredentialChange {
        credential: Some(credential),
        ..deletion(user, mechanism)
    }
}

#[derive(Debug, PartialEq)]
struct Credential<'a> {
    user: &'a str,
    mechanism: i8,
    iterations: i32,
}

impl TestCluster {
    /// Returns the error of each user, in the order of their names.
    fn change_credentials(&mut self, changes: &[CredentialChange]) -> Vec<Option<ErrorCode>> {
        let changes = changes.to_vec();
        let results = self.send(AlterCredentials { changes }).unwrap().into_iter();
        results.map(|(_, it)| it.err().map(|it| it.code)).collect()
    }

    fn credentials(&self) -> Vec<Credential<'_>> {
        let all = self.story.machine.image().scram.iter();
        all.map(|it| Credential {
            user: &it.name,
            mechanism: it.mechanism,
            iterations: it.iterations,
        })
        .collect()
    }
}

#[test]
fn each_mechanism_of_a_user_is_set_replaced_and_deleted_alone() {
    let mut cluster = new_cluster();
    for (mechanism, iterations) in [(1, 4096), (2, 5000), (2, 16384)] {
        let change = upsertion("ann", mechanism, iterations);
        assert_eq!(cluster.change_credentials(&[change]), [None]);
    }
    assert_eq!(
        cluster.credentials(),
        [
            Credential {
                user: "ann",
                mechanism: 1,
                iterations: 4096
            },
            Credential {
                user: "ann",
                mechanism: 2,
                iterations: 16384
            }
        ]
    );
    for expected in [None, Some(ResourceNotFound)] {
        let results = cluster.change_credentials(&[deletion("ann", 1)]);
        assert_eq!(results, [expected]);
    }
    assert_eq!(
        cluster.credentials(),
        [Credential {
            user: "ann",
            mechanism: 2,
            iterations: 16384
        }]
    );
    cluster.check_reload();
}

#[test]
fn keys_are_stored_in_place_of_the_password_and_debug_shows_neither() {
    let mut cluster = new_cluster();
    let change = upsertion("ann", 2, 4096);
    assert!(format!("{change:?}").contains("salted_password: [hidden]"));
    cluster.change_credentials(&[change]);
    let stored = cluster.story.machine.image().scram.iter().next().unwrap();
    let keys = Mechanism::Sha512.keys(SALTED_PASSWORD);
    assert_eq!(stored.salt, "salt");
    assert_eq!(*stored.stored_key, keys.stored[..]);
    assert_eq!(*stored.server_key, keys.server[..]);
    assert!(format!("{stored:?}").contains("stored_key: [hidden], server_key: [hidden]"));
}

#[test]
fn an_invalid_change_fails_only_for_its_user() {
    let changed = |change: fn(&mut NewCredential)| {
        let mut invalid = upsertion("ann", 1, 4096);
        change(invalid.credential.as_mut().unwrap());
        invalid
    };
    let no_password = changed(|it| it.salted_password = Default::default());
    let huge_salt = changed(|it| it.salt = vec![0; 1 << 20].into());
    for (invalid, code) in [
        (upsertion("", 9, 4096), UnacceptableCredential),
        (deletion("", 9), UnacceptableCredential),
        (upsertion("ann", 0, 1), UnsupportedSaslMechanism),
        (deletion("ann", 3), UnsupportedSaslMechanism),
        (upsertion("ann", 1, i32::MIN), UnacceptableCredential),
        (upsertion("ann", 1, 4095), UnacceptableCredential),
        (upsertion("ann", 2, 16385), UnacceptableCredential),
        (no_password, UnacceptableCredential),
        (huge_salt, UnacceptableCredential),
    ] {
        let mut cluster = new_cluster();
        let results = cluster.change_credentials(&[invalid, upsertion("bob", 1, 4096)]);
        assert_eq!(results, [Some(code), None]);
        assert_eq!(
            cluster.credentials(),
            [Credential {
                user: "bob",
                mechanism: 1,
                iterations: 4096
            }]
        );
    }
}

#[test]
fn a_user_that_is_named_twice_stays_as_it_is() {
    let mut cluster = new_cluster();
    cluster.change_credentials(&[upsertion("ann", 1, 4096)]);
    let valid = || upsertion("ann", 2, 8192);
    for (first, second, code) in [
        (upsertion("ann", 1, 8192), valid(), DuplicateResource),
        (deletion("ann", 1), valid(), DuplicateResource),
        (valid(), upsertion("ann", 9, 1), DuplicateResource),
        (deletion("ann", 2), valid(), ResourceNotFound),
    ] {
        let results = cluster.change_credentials(&[first, second, valid()]);
        assert_eq!(results, [Some(code)]);
    }
    assert_eq!(
        cluster.credentials(),
        [Credential {
            user: "ann",
            mechanism: 1,
            iterations: 4096
        }]
    );
}

#[test]
fn credentials_need_metadata_version_11() {
    for (level, expected) in [(10, Some(UnsupportedVersion)), (11, None)] {
        let mut cluster = cluster_at_metadata_version(level);
        let results = cluster.change_credentials(&[upsertion("ann", 1, 4096)]);
        assert_eq!(results, [expected]);
    }
}

#[test]
fn a_request_for_too_many_users_changes_none() {
    let mut cluster = new_cluster();
    let changes = (0..10_001).map(|number| upsertion(&number.to_string(), 1, 4096));
    let changes = changes.collect();
    let message = "Unable to perform excessively large batch operation.";
    let result = cluster.send(AlterCredentials { changes });
    assert_refused(result, PolicyViolation, message);
    assert_eq!(cluster.credentials(), []);
}
