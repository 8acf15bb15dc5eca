//! What a plan changes, and what it leaves.

use std::num::NonZeroU32;

use super::file::file_test::parse;
use super::plan::Plan;
use super::state::{ClusterState, ExistingTopic};
use barnabas_metadata::record::UserScramCredentialRecord;
use barnabas_security::acl::Acl;
use barnabas_security::scram::Mechanism;

/// The changes, and the differences that stay.
fn plan(file: &str, state: &ClusterState) -> (Vec<String>, Vec<String>) {
    let plan = Plan::new(&parse(file).unwrap(), state);
    (
        plan.changes.iter().map(ToString::to_string).collect(),
        plan.kept.iter().map(ToString::to_string).collect(),
    )
}

/// A cluster with the topic `a`, which has 4 partitions, 2 replicas and two options.
fn cluster() -> ClusterState {
    let options = [("cleanup.policy", "compact, delete"), ("segment.ms", "5")];
    let topic = ExistingTopic {
        partitions: 4,
        replicas: 2,
        options: options
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
    };
    ClusterState {
        topics: [("a".to_owned(), topic)].into(),
        ..ClusterState::default()
    }
}

#[test]
fn a_topic_grows_and_gets_the_listed_options() {
    let file = "topics: {a: {partitions: 6, config: {segment.ms: 6, flush.ms: 7}}}";
    let (changes, kept) = plan(file, &cluster());
    let expected = [
        "change topic a: partitions 4 -> 6",
        "change topic a: flush.ms (not set) -> 7, segment.ms 5 -> 6",
    ];
    assert_eq!(changes, expected);
    assert_eq!(kept, ["topic a also has cleanup.policy=compact, delete"]);
}

#[test]
fn a_topic_is_neither_shrunk_nor_moved_and_equal_values_are_no_change() {
    let options = "{cleanup.policy: [compact, delete], segment.ms: 005}";
    let file = format!("topics: {{a: {{partitions: 3, replicas: 3, config: {options}}}}}");
    let (changes, kept) = plan(&file, &cluster());
    assert!(changes.is_empty(), "{changes:?}");
    assert!(kept[0].contains("4 partitions instead of 3"), "{kept:?}");
    assert!(
        kept[1].contains("replication factor 2 instead of 3"),
        "{kept:?}"
    );
}

#[test]
fn a_password_is_compared_with_the_salt_and_the_iterations_of_the_stored_one() {
    let mechanism = Mechanism::Sha256;
    let salted = mechanism.salt_password("old", b"salt", NonZeroU32::new(5000).unwrap());
    let keys = mechanism.keys(&salted);
    let record = UserScramCredentialRecord {
        name: "ann".into(),
        mechanism: 1,
        salt: "salt".into(),
        stored_key: keys.stored.into(),
        server_key: keys.server.into(),
        iterations: 5000,
    };
    let mut state = ClusterState::default();
    state.credentials.insert(("ann".into(), 1), Some(record));
    let (changes, _) = plan("users: {ann: {password: old}}", &state);
    assert_eq!(changes, ["create password of ann for SCRAM-SHA-512"]);
    let (changes, _) = plan(
        "users: {ann: {password: new, mechanisms: scram-sha-256}}",
        &state,
    );
    assert_eq!(changes, ["change password of ann for SCRAM-SHA-256"]);
    let (changes, kept) = plan("users: {ann: }", &state);
    assert!(changes.is_empty());
    assert_eq!(kept, ["user ann also has a password for SCRAM-SHA-256"]);
}

#[test]
fn further_acls_and_quotas_are_named_only_for_what_is_declared() {
    let acls = [
        "ALLOW User:ann * READ TOPIC LITERAL a",
        "ALLOW User:ann * WRITE TOPIC LITERAL a",
        "ALLOW User:bob * READ TOPIC LITERAL a",
    ];
    let limits = [
        ("consumer_byte_rate".into(), 1.0),
        ("request_percentage".into(), 2.5),
    ];
    let entity = [("user".into(), Some("ann".into()))];
    let state = ClusterState {
        acls: acls.map(Acl::parse).into(),
        quotas: [(entity.into(), limits.into())].into(),
        ..ClusterState::default()
    };
    let file = "
users: {ann: {acls: [{topic: a, operations: [Read, Describe]}]}}
quotas: [{user: ann, request_percentage: 2.50}]";
    let (changes, kept) = plan(file, &state);
    assert_eq!(changes, ["create ACL ALLOW User:ann DESCRIBE on TOPIC a"]);
    let expected = [
        "user ann also has the quota consumer_byte_rate=1",
        "the cluster also has the ACL ALLOW User:ann WRITE on TOPIC a",
    ];
    assert_eq!(kept, expected);
}

#[test]
fn a_group_gets_the_listed_options_whether_or_not_it_has_any() {
    let options = [
        ("share.delivery.count.limit", "3"),
        ("share.isolation.level", "read_committed"),
    ];
    let options = options.map(|(name, value)| (name.into(), value.into()));
    let mut state = ClusterState::default();
    state.groups.insert("old".into(), options.into());
    let file = "groups: {old: &a {config: {share.delivery.count.limit: 03}}, new: *a, none: }";
    let (changes, kept) = plan(file, &state);
    assert_eq!(
        changes,
        ["change group new: share.delivery.count.limit (not set) -> 3"]
    );
    assert_eq!(
        kept,
        ["group old also has share.isolation.level=read_committed"]
    );
}
