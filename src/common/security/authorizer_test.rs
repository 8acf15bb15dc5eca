//! The rules of StandardAuthorizer, one by one.

use super::*;
use crate::acl::Acl;
use crate::subjects::Inherited::{self, OfRecords, OfRegistry};
use barnabas_base::Uuid;

use Operation::{AlterConfigs, Create, Describe, DescribeConfigs, Read, Write};
use Resource::{AnyTopic, Group, Topic};

struct Rules {
    authorizer: Authorizer,
    acls: Option<AclIndex>,
    host: &'static str,
}

/// The rules of a node with the super user `root`, for clients at 10.0.0.1.
fn rules(acls: &[&str]) -> Rules {
    let mut index = AclIndex::default();
    for (number, acl) in (0u128..).zip(acls) {
        index.insert(Uuid(number.to_be_bytes()), Acl::parse(acl));
    }
    Rules {
        authorizer: Authorizer::new(vec![Principal::user("root".into())], false),
        acls: Some(index),
        host: "10.0.0.1",
    }
}

impl Rules {
    fn decide(&self, who: &str, operation: Operation, on: Resource<'_>) -> Result<(), Denial> {
        let requester = Requester {
            principal: &who.parse().unwrap(),
            host: self.host.parse().unwrap(),
        };
        let action = Action {
            requester,
            operation,
            resource: on,
        };
        self.authorizer.decide(self.acls.as_ref(), action)
    }

    /// Decides whether a user may read the subject `t-value`.
    fn decide_for_subject(&self, who: &str, inherited: Inherited<'_>) -> Result<(), Denial> {
        let requester = Requester {
            principal: &who.parse().unwrap(),
            host: self.host.parse().unwrap(),
        };
        let action = Action {
            requester,
            operation: Read,
            resource: Topic("_schemas:t-value"),
        };
        let acls = self.acls.as_ref().unwrap();
        self.authorizer.decide_for_subject(acls, action, inherited)
    }

    fn ann_may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide("User:ann", operation, resource).is_ok()
    }
}

#[test]
fn a_super_user_is_not_subject_to_a_deny() {
    let rules = rules(&["DENY User:* * ALL TOPIC LITERAL *"]);
    assert_eq!(rules.decide("User:root", Read, Topic("t")), Ok(()));
    assert_eq!(rules.decide("User:root", Write, AnyTopic), Ok(()));
    for other in ["User:Root", "Group:root"] {
        assert_eq!(rules.decide(other, Read, Topic("t")), Err(Denial::Denied));
    }
}

#[test]
fn only_super_users_are_served_before_the_acls_are_loaded() {
    let mut rules = rules(&[]);
    rules.acls = None;
    rules.authorizer.allows_without_acls = true;
    assert_eq!(rules.decide("User:root", Read, Topic("t")), Ok(()));
    let decision = rules.decide("User:ann", Read, Topic("t"));
    assert_eq!(decision, Err(Denial::NotLoaded));
}

#[test]
fn any_acl_of_a_resource_ends_the_permission_for_everyone() {
    let mut rules = rules(&[
        "DENY User:bob 10.9.9.9 CREATE TOPIC PREFIXED a",
        "ALLOW User:bob * READ GROUP LITERAL *",
    ]);
    assert!(!rules.ann_may(Read, Topic("b")));
    rules.authorizer.allows_without_acls = true;
    assert!(rules.ann_may(Read, Topic("b")) && rules.ann_may(Write, AnyTopic));
    assert!(!rules.ann_may(Read, Topic("ab")) && !rules.ann_may(Read, Group("b")));
}

/// As in Kafka, a matching DENY wins over any ALLOW, whichever of their prefixes is longer.
#[test]
fn every_prefix_of_a_name_counts_and_a_deny_wins() {
    let rules = rules(&[
        "ALLOW User:ann * READ TOPIC PREFIXED a",
        "ALLOW User:ann * READ TOPIC PREFIXED abd",
        "ALLOW User:ann * WRITE TOPIC PREFIXED ab",
        "DENY User:ann * WRITE TOPIC PREFIXED a",
    ]);
    assert!(rules.ann_may(Read, Topic("abe")) && rules.ann_may(Read, Topic("a")));
    assert!(!rules.ann_may(Read, Group("abc")));
    assert!(!rules.ann_may(Write, Topic("abc")));
    // The second byte of this name is inside a letter.
    assert!(rules.ann_may(Read, Topic("aü")));
}

/// Kafka ignores the wildcard for these names, so a client could choose a group that no Deny covers.
#[test]
fn the_wildcard_applies_to_names_that_begin_with_an_asterisk() {
    let mut rules = rules(&["DENY User:ann * ALL GROUP LITERAL *"]);
    rules.authorizer.allows_without_acls = true;
    assert!(!rules.ann_may(Read, Group("*x")));
}

#[test]
fn only_an_allow_implies_describe() {
    let rules = rules(&[
        "ALLOW User:ann * WRITE TOPIC LITERAL written",
        "DENY User:ann * WRITE TOPIC LITERAL written",
        "ALLOW User:ann * CREATE TOPIC LITERAL created",
        "ALLOW User:ann * ALTER_CONFIGS TOPIC LITERAL configured",
        "ALLOW User:ann * READ TOPIC LITERAL hidden",
        "DENY User:ann * DESCRIBE TOPIC LITERAL hidden",
    ]);
    let allowed = |name| {
        let all = Topic(name).operations().iter().copied();
        let allowed = all.filter(|it| rules.ann_may(*it, Topic(name)));
        allowed.collect::<Vec<_>>()
    };
    assert_eq!(allowed("written"), [Describe]);
    assert_eq!(allowed("created"), [Create]);
    assert_eq!(allowed("configured"), [DescribeConfigs, AlterConfigs]);
    assert_eq!(allowed("hidden"), [Read]);
}

#[test]
fn a_host_must_be_written_as_java_prints_it() {
    let mut rules = rules(&[
        "ALLOW User:ann 0:0:0:0:0:0:0:1 READ TOPIC LITERAL full",
        "ALLOW User:ann ::1 READ TOPIC LITERAL short",
        "ALLOW User:ann localhost READ TOPIC LITERAL named",
    ]);
    assert!(!rules.ann_may(Read, Topic("full")));
    rules.host = "::1";
    let allowed = ["full", "short", "named"].map(|name| rules.ann_may(Read, Topic(name)));
    assert_eq!(allowed, [true, false, false]);
}

#[test]
fn some_topic_is_writable_unless_a_deny_covers_each_allow() {
    let may_write = |allowed: &str, denied: &str| {
        let allow = format!("ALLOW User:ann * WRITE TOPIC {allowed}");
        let deny = format!("DENY User:* * ALL TOPIC {denied}");
        rules(&[&allow, &deny]).ann_may(Write, AnyTopic)
    };
    assert!(may_write("PREFIXED ab", "LITERAL ab"));
    assert!(may_write("PREFIXED ab", "PREFIXED abc"));
    assert!(may_write("LITERAL *", "PREFIXED h"));
    assert!(!may_write("PREFIXED ab", "PREFIXED a"));
    assert!(!may_write("LITERAL ab", "LITERAL ab"));
    assert!(!may_write("LITERAL ab", "LITERAL *"));
}

#[test]
fn the_text_of_a_client_stays_in_one_short_line() {
    let group = format!("g\u{1b}[2J{}", "ü".repeat(30_000));
    let requester = Requester {
        principal: &Principal::user("a\nb".into()),
        host: "::1".parse().unwrap(),
    };
    let action = Action {
        requester,
        operation: Read,
        resource: Group(&group),
    };
    let expected = format!(
        "Principal = User:a\\nb is Denied operation = READ from host = 0:0:0:0:0:0:0:1 on resource \
         = Group:LITERAL:g\\u{{1b}}[2J{}... for request = JoinGroup",
        "ü".repeat(295)
    );
    assert_eq!(LogLine(action, "JoinGroup", "Denied").to_string(), expected);
}

#[tokio::test(start_paused = true)]
async fn the_denial_of_a_node_is_logged_once_a_minute() {
    let authorizer = Authorizer::default();
    let repeated = ["a", "b", "a"].map(|line| authorizer.is_repeated(line.into()));
    assert_eq!(repeated, [false, false, true]);
    clock::sleep(NODE_DENIAL_INTERVAL).await;
    assert!(!authorizer.is_repeated("a".into()));
    for number in 0..1000 {
        authorizer.is_repeated(number.to_string());
    }
    assert_eq!(authorizer.node_denials.lock().len(), NODE_DENIALS_MAX);
}

#[test]
fn declared_resources_need_no_acl_but_their_principal_cannot_be_borrowed() {
    let rules = rules(&[]);
    assert_eq!(
        rules.decide("Node:declared-resources", Create, AnyTopic),
        Ok(())
    );
    assert!(
        rules
            .decide("User:declared-resources", Create, AnyTopic)
            .is_err()
    );
    let holder = Principal::DECLARED.authenticated_by_token();
    assert!(!Authorizer::new(vec![Principal::DECLARED], false).is_super_user(&holder));
}

const ALLOW_SUBJECT: &str = "ALLOW User:ann * READ TOPIC LITERAL _schemas:t-value";
const ALLOW_TOPIC: &str = "ALLOW User:ann * READ TOPIC LITERAL t";

#[test]
fn a_subject_is_allowed_by_its_topic_or_by_an_acl_that_names_subjects() {
    let decide = |acl| rules(&[acl]).decide_for_subject("User:ann", OfRecords("t"));
    assert_eq!(decide(ALLOW_TOPIC), Ok(()));
    assert_eq!(decide(ALLOW_SUBJECT), Ok(()));
    assert_eq!(
        decide("ALLOW User:ann * READ TOPIC PREFIXED _schemas:"),
        Ok(())
    );
    for other in [
        "ALLOW User:ann * READ TOPIC PREFIXED _schemas",
        "ALLOW User:ann * WRITE TOPIC LITERAL _schemas:t-value",
        "ALLOW User:bob * READ TOPIC LITERAL _schemas:t-value",
    ] {
        assert_eq!(decide(other), Err(Denial::NotAllowed), "{other}");
    }
}

#[test]
fn a_deny_of_a_subject_or_of_its_records_wins_but_one_of_the_registry_does_not() {
    let decide =
        |acls: [&str; 2], inherited| rules(&acls).decide_for_subject("User:ann", inherited);
    let deny_subject = "DENY User:ann * READ TOPIC LITERAL _schemas:t-value";
    let deny_topic = "DENY User:ann * READ TOPIC LITERAL t";
    let deny_all = "DENY User:* * ALL TOPIC LITERAL *";
    let denied = Err(Denial::Denied);
    assert_eq!(decide([ALLOW_TOPIC, deny_subject], OfRecords("t")), denied);
    assert_eq!(decide([ALLOW_SUBJECT, deny_topic], OfRecords("t")), denied);
    assert_eq!(decide([ALLOW_SUBJECT, deny_topic], OfRegistry("t")), Ok(()));
    assert_eq!(decide([ALLOW_SUBJECT, deny_all], OfRegistry("t")), denied);
    let closed = rules(&["DENY User:* * ALL TOPIC PREFIXED _schemas:"]);
    assert_eq!(
        closed.decide_for_subject("User:root", OfRecords("t")),
        Ok(())
    );
}

#[test]
fn an_acl_of_a_subject_ends_the_permission_for_everyone_but_not_that_of_its_topic() {
    let decide = |acls: &[&str]| {
        let mut rules = rules(acls);
        rules.authorizer.allows_without_acls = true;
        rules.decide_for_subject("User:ann", OfRecords("t"))
    };
    let of_bob = "ALLOW User:bob * READ TOPIC LITERAL _schemas:t-value";
    assert_eq!(decide(&[]), Ok(()));
    assert_eq!(decide(&[of_bob]), Err(Denial::NotAllowed));
    assert_eq!(decide(&[of_bob, ALLOW_TOPIC]), Ok(()));
}

#[test]
fn a_line_has_the_resource_type_of_kafka_and_quotes_a_name_that_resembles_its_fields() {
    let requester = Requester {
        principal: &Principal::ANONYMOUS,
        host: "10.0.0.1".parse().unwrap(),
    };
    for (resource, expected) in [
        (
            Resource::DelegationToken("id"),
            "DelegationToken:LITERAL:id",
        ),
        (Resource::User("User:bob"), "User:LITERAL:User:bob"),
        (Group("a b"), "Group:LITERAL:\"a b\""),
        (Group("a=b"), "Group:LITERAL:\"a=b\""),
    ] {
        let action = Action {
            requester,
            operation: Describe,
            resource,
        };
        let line = LogLine(action, "Api", "Denied").to_string();
        let end = format!("on resource = {expected} for request = Api");
        assert!(line.ends_with(&end), "{line}");
    }
}
