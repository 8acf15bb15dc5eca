//! Compares the index, and the results that threads remember of it, with a search of a plain list.

use std::collections::BTreeMap;

use super::action::{Operation, Resource};
use super::binding::{Acl, java_address};
use super::codes::{OperationCode, PatternType, Permission, ResourceType};
use super::index::{AclIndex, Requester};
use super::recent::grants;
use crate::principal::Principal;
use barnabas_base::Uuid;
use barnabas_os::random::TestRng;

const NAMES: [&str; 11] = [
    "a",
    "ab",
    "abc",
    "abü",
    "b",
    "ba",
    "*",
    "*a",
    "hard",
    "hardcode",
    "kafka-cluster",
];
/// The names `a` and `ab` with the resources `ba` and `a` have the same concatenation.
const PRINCIPALS: [&str; 5] = ["User:a", "User:ab", "User:*", "Group:a", "User:a:b"];
const HOSTS: [&str; 13] = [
    "*",
    "*",
    "*",
    "*",
    "10.0.0.1",
    "0:0:0:0:0:0:0:1",
    "::1",
    "",
    "10.0.0.9/8",
    "10.0.0.2/31",
    "11.0.0.0/8",
    "::/0",
    "10.0.0.1/33",
];
/// The ranges among the hosts, each with an address in it.
const IN_RANGE: [(&str, &str); 4] = [
    ("10.0.0.9/8", "10.0.0.1"),
    ("10.0.0.9/8", "10.0.0.2"),
    ("10.0.0.2/31", "10.0.0.2"),
    ("::/0", "::1"),
];
const ADDRESSES: [&str; 3] = ["10.0.0.1", "10.0.0.2", "::1"];

/// The rules as Kafka's documentation states them.
#[derive(Clone, Default)]
struct Model(BTreeMap<Uuid, Acl>);

impl Model {
    fn applying_to<'a>(&'a self, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
        let (resource_type, name) = resource.type_and_name();
        self.0.values().filter(move |acl| {
            acl.resource_type == resource_type
                && match acl.pattern_type {
                    PatternType::LITERAL => acl.resource_name == name || acl.resource_name == "*",
                    _ => name.starts_with(&acl.resource_name),
                }
        })
    }

    fn allows(&self, who: Requester<'_>, operation: Operation, resource: Resource<'_>) -> bool {
        let implying: &[OperationCode] = match operation.code() {
            OperationCode::DESCRIBE => &[
                OperationCode::READ,
                OperationCode::WRITE,
                OperationCode::DELETE,
                OperationCode::ALTER,
            ],
            OperationCode::DESCRIBE_CONFIGS => &[OperationCode::ALTER_CONFIGS],
            _ => &[],
        };
        let own = self.applying_to(resource).filter(|it| is_about(it, who));
        let (allows, denies): (Vec<_>, Vec<_>) = own.partition(|it| is_allow(it));
        let is_granting = |acl: &&Acl| names(acl, operation) || implying.contains(&acl.operation);
        allows.iter().any(is_granting) && !denies.iter().any(|acl| names(acl, operation))
    }

    fn allows_writing_to_some_topic(&self, who: Requester<'_>) -> bool {
        let relevant = self.0.values().filter(|acl| {
            acl.resource_type == ResourceType::TOPIC
                && is_about(acl, who)
                && names(acl, Operation::Write)
        });
        let (allows, denies): (Vec<_>, Vec<_>) = relevant.partition(|it| is_allow(it));
        let is_literal = |acl: &Acl| acl.pattern_type == PatternType::LITERAL;
        let is_wildcard = |acl: &Acl| is_literal(acl) && acl.resource_name == "*";
        let covers = |deny: &Acl, allow: &Acl| {
            if is_literal(deny) {
                is_wildcard(deny) || deny.has_same_pattern(allow)
            } else {
                !is_wildcard(allow) && allow.resource_name.starts_with(&deny.resource_name)
            }
        };
        let is_covered = |allow: &&Acl| denies.iter().any(|deny| covers(deny, allow));
        self.allows(who, Operation::Write, Resource::Topic("hardcode"))
            || !allows.iter().all(is_covered)
    }
}

fn is_allow(acl: &Acl) -> bool {
    acl.permission == Permission::ALLOW
}

fn is_about(acl: &Acl, who: Requester<'_>) -> bool {
    (acl.principal == who.principal.to_string() || acl.principal == "User:*")
        && (acl.host == java_address(who.host)
            || acl.host == "*"
            || IN_RANGE.contains(&(acl.host.as_str(), who.host.to_string().as_str())))
}

fn names(acl: &Acl, operation: Operation) -> bool {
    acl.operation == operation.code() || acl.operation == OperationCode::ALL
}

fn pick<T: Copy>(rng: &mut TestRng, all: &[T]) -> T {
    all[rng.next_below(all.len())]
}

fn random_acl(rng: &mut TestRng) -> Acl {
    Acl {
        resource_type: ResourceType(pick(rng, &[2, 2, 2, 2, 3, 3, 4, 7, 99, -1])),
        resource_name: pick(rng, &NAMES).to_owned(),
        pattern_type: pick(rng, &[PatternType::LITERAL, PatternType::PREFIXED]),
        principal: pick(rng, &PRINCIPALS).to_owned(),
        host: pick(rng, &HOSTS).to_owned(),
        operation: OperationCode(pick(rng, &[2, 2, 3, 4, 4, 5, 6, 7, 8, 10, 11, 99, -1])),
        permission: Permission(pick(rng, &[2, 3, 3])),
    }
}

/// Asks a random question, and returns whether something is allowed.
fn compare(rng: &mut TestRng, index: &AclIndex, model: &Model) -> bool {
    let principal: Principal = pick(rng, &PRINCIPALS).parse().unwrap();
    let who = Requester {
        principal: &principal,
        host: pick(rng, &ADDRESSES).parse().unwrap(),
    };
    let name = pick(rng, &NAMES).to_owned() + pick(rng, &["", "", "", "c", &"x".repeat(250)]);
    let resources = [
        Resource::Topic(&name),
        Resource::Topic(&name),
        Resource::Group(&name),
        Resource::User(&name),
        Resource::Cluster,
        Resource::AnyTopic,
    ];
    let resource = pick(rng, &resources);
    let found = grants(index, who, resource);
    assert_eq!(found, grants(index, who, resource));
    let is_allowed = |it: Operation| found.allowed & !found.denied & it.bit() != 0;
    if resource == Resource::AnyTopic {
        let expected = model.allows_writing_to_some_topic(who);
        assert_eq!(is_allowed(Operation::Write), expected, "{who:?}");
        return expected;
    }
    let has_acls = model.applying_to(resource).next().is_some();
    assert_eq!(found.has_acls, has_acls, "{resource:?}");
    let operations = resource.operations().iter().copied();
    for operation in operations.clone() {
        let expected = model.allows(who, operation, resource);
        let is_equal = is_allowed(operation) == expected;
        assert!(is_equal, "{who:?} {operation:?} {resource:?}: {expected}");
    }
    operations.into_iter().any(is_allowed)
}

#[test]
fn the_index_decides_like_a_search_of_all_acls() {
    let mut questions = 0;
    let mut allowed = 0;
    for seed in 0..30 {
        println!("seed {seed}");
        let rng = &mut TestRng(seed);
        let mut index = AclIndex::default();
        let mut model = Model::default();
        let ids = pick(rng, &[4, 20, 60]);
        for step in 0..80 {
            let before = (index.clone(), model.clone());
            let id = Uuid((rng.next_below(ids) as u128).to_be_bytes());
            let acl = random_acl(rng);
            assert_eq!(index.contains(&acl), model.0.values().any(|it| *it == acl));
            if rng.chance_one_in(4) {
                index.remove(id);
                model.0.remove(&id);
            } else {
                index.insert(id, acl.clone());
                assert!(index.contains(&acl));
                model.0.insert(id, acl);
            }
            assert_eq!(index == before.0, model.0 == before.1.0);
            // Many questions to one version make different ones share a slot.
            for _ in 0..if step == 79 { 1000 } else { 4 } {
                let mut same_question = TestRng(rng.0);
                compare(&mut same_question, &before.0, &before.1);
                allowed += u32::from(compare(rng, &index, &model));
                questions += 1;
            }
        }
        let listed = index.iter().map(|(id, acl)| (id, acl.clone()));
        assert_eq!(listed.collect::<BTreeMap<_, _>>(), model.0);
        model.0.keys().for_each(|id| index.remove(*id));
        assert_eq!(index.key_count(), 0, "nothing remains of removed ACLs");
    }
    let share = 100 * allowed / questions;
    assert!((5..95).contains(&share), "{share} % are allowed");
}

/// Each series has more questions than a thread has slots, and they differ in one part only.
#[test]
fn a_remembered_result_is_not_taken_for_that_of_a_similar_question() {
    let mut index = AclIndex::default();
    let acl = Acl::parse("ALLOW User:0000 10.0.0.0 READ TOPIC LITERAL 0000");
    index.insert(Uuid::ONE, acl);
    let is_allowed = |user: u16, host: u16, topic: u16| {
        let [high, low] = host.to_be_bytes();
        let who = Requester {
            principal: &Principal::user(format!("{user:04}")),
            host: [10, 0, high, low].into(),
        };
        grants(&index, who, Resource::Topic(&format!("{topic:04}"))).allowed != 0
    };
    for other in 1..5000 {
        for (user, host, topic) in [(other, 0, 0), (0, other, 0), (0, 0, other)] {
            assert!(is_allowed(0, 0, 0) && !is_allowed(user, host, topic));
        }
    }
}

#[test]
fn a_stored_range_matches_only_while_ranges_are_not_ignored() {
    let mut index = AclIndex::default();
    let principal = Principal::user("a".to_owned());
    index.insert(
        Uuid::ONE,
        Acl::parse("ALLOW User:a 10.0.0.0/8 READ TOPIC LITERAL t"),
    );
    let requester = Requester {
        principal: &principal,
        host: "10.0.0.1".parse().unwrap(),
    };
    for ignores in [true, false, true] {
        index.set_ignores_ranges(ignores);
        let allowed = grants(&index, requester, Resource::Topic("t")).allowed;
        assert_eq!(allowed == 0, ignores);
    }
}
