use futures_util::FutureExt;

use super::*;
use crate::rule::{Disconnect, Effects};
use crate::selection::{Field, Match, Part, PartKinds};
use barnabas_base::NodeId;

fn table() -> FaultTable {
    let commit: PartKinds = &[&[Field::Group, Field::Topic, Field::Partition]];
    let find: PartKinds = &[&[Field::Group], &[Field::TransactionalId]];
    FaultTable::new(ApiCatalog::new([
        ("OffsetCommit", Some(commit)),
        ("FindCoordinator", Some(find)),
        ("BrokerHeartbeat", None),
    ]))
}

/// A commit of the group `billing` for partition 0 of `orders` and partition 1 of `audit`.
fn commit() -> RequestOutline {
    let group = Part::of_group("billing");
    let part = |topic, index| group.with_topic(topic).with_partition(index);
    RequestOutline {
        api: "OffsetCommit",
        version: 9,
        node: NodeId(1),
        client: "shop".to_owned(),
        parts: vec![part("orders", 0), part("audit", 1)],
    }
}

fn selecting(json: &str) -> Rule {
    Rule {
        selection: serde_json::from_str::<Match>(json).unwrap(),
        ..failing(0, None)
    }
}

fn failing(skip: u64, count: Option<u64>) -> Rule {
    let effects = Effects {
        error: Some(ErrorCode::NotCoordinator),
        ..Effects::default()
    };
    Rule {
        skip,
        count,
        effects,
        ..Rule::default()
    }
}

fn send(table: &FaultTable) -> Option<FaultId> {
    let hit = table.take_hit(&commit(), &mut 0, &|_| true);
    hit.map(|hit| hit.id)
}

#[test]
fn all_conditions_must_hold_for_one_part() {
    let cases = [
        ("{}", true),
        (r#"{"api":"OffsetCommit","node":1,"client":"shop"}"#, true),
        (r#"{"group":"billing","topic":"audit","partition":1}"#, true),
        (r#"{"topic":"audit","partition":0}"#, false),
        (r#"{"api":"FindCoordinator"}"#, false),
        (r#"{"node":2}"#, false),
        (r#"{"client":"sho"}"#, false),
        (r#"{"group":"other"}"#, false),
        (r#"{"transactional_id":"billing"}"#, false),
    ];
    for (json, hits) in cases {
        let table = table();
        table.add(selecting(json)).unwrap();
        assert_eq!(send(&table).is_some(), hits, "{json}");
    }
}

#[test]
fn the_oldest_rule_wins_while_it_neither_skips_nor_is_used_up() {
    let table = table();
    table.add(failing(1, Some(2))).unwrap();
    table.add(failing(0, Some(2))).unwrap();
    let winners = [(); 5].map(|()| send(&table));
    assert_eq!(winners, [Some(2), Some(1), Some(1), Some(2), None]);
}

#[test]
fn a_rule_without_effects_counts_beside_the_winner() {
    let table = table();
    for rule in [Rule::default(), failing(0, Some(1)), Rule::default()] {
        table.add(rule).unwrap();
    }
    assert_eq!([send(&table), send(&table)], [Some(2), None]);
    let hits = Vec::from_iter(table.list().iter().map(|it| it.hits));
    assert_eq!(hits, [2, 1, 2]);
}

#[test]
fn a_second_comparison_counts_only_for_newer_rules() {
    let table = table();
    let mut seen = 0;
    table.add(Rule::default()).unwrap();
    assert!(table.take_hit(&commit(), &mut seen, &|_| true).is_none());
    table.add(failing(0, None)).unwrap();
    assert!(table.take_hit(&commit(), &mut seen, &|_| true).is_some());
    assert_eq!(table.status(1).unwrap().hits, 1);
}

#[test]
fn an_error_without_a_place_in_the_response_is_no_hit() {
    let table = table();
    table.add(failing(0, Some(1))).unwrap();
    assert!(table.take_hit(&commit(), &mut 0, &|_| false).is_none());
    assert_eq!(send(&table), Some(1));
}

#[test]
fn counts_are_exact_under_concurrent_requests() {
    let table = table();
    table.add(failing(500, Some(1000))).unwrap();
    let hits: usize = std::thread::scope(|scope| {
        let count = || (0..1000).filter_map(|_| send(&table)).count();
        let threads = [(); 4].map(|()| scope.spawn(count));
        threads.map(|it| it.join().unwrap()).iter().sum()
    });
    let status = table.status(1).unwrap();
    assert_eq!((hits, status.hits, status.skipped), (1000, 1000, 500));
}

#[test]
fn a_deleted_rule_ends_its_waits_and_its_id_is_not_reused() {
    let table = table();
    table.add(failing(0, None)).unwrap();
    let hits = table.watch_hits(1).unwrap();
    let mut hit = table.take_hit(&commit(), &mut 0, &|_| true).unwrap();
    send(&table);
    assert_eq!(*hits.borrow(), 2);
    assert!(hit.deleted().now_or_never().is_none());
    table.clear();
    assert!(hit.deleted().now_or_never().is_some());
    assert_eq!(table.add(Rule::default()).unwrap().id, 2);
}

#[test]
fn a_rule_that_cannot_work_is_refused_with_the_cause() {
    let with = |change: fn(&mut Effects)| {
        let mut rule = failing(0, None);
        change(&mut rule.effects);
        rule
    };
    let long = format!(r#"{{"client":"{}"}}"#, "c".repeat(32_768));
    let cases = [
        (selecting(r#"{"api":"produce"}"#), "is not an API"),
        (selecting(r#"{"api":"BrokerHeartbeat"}"#), "between nodes"),
        (selecting(r#"{"topic":"orders*"}"#), "not a valid name"),
        (selecting(r#"{"partition":-1}"#), "is negative"),
        (selecting(&long), "client has more than 32767 bytes"),
        (
            selecting(r#"{"api":"FindCoordinator","topic":"t"}"#),
            "FindCoordinator requests cannot be selected by topic",
        ),
        (
            selecting(r#"{"api":"FindCoordinator","group":"g","transactional_id":"t"}"#),
            "by group and transactional_id",
        ),
        (failing(0, Some(0)), "never hits"),
        (with(|it| it.error = Some(ErrorCode::None)), "not an error"),
        (
            with(|it| it.disconnect = Some(Disconnect::After)),
            "error needs a response",
        ),
        (with(|it| it.delay_ms = u32::MAX), "at most 3600000"),
        (with(|it| it.throttle_ms = u32::MAX), "throttle_ms may be"),
    ];
    let table = table();
    for (rule, cause) in cases {
        let message = table.add(rule).unwrap_err().to_string();
        assert!(message.contains(cause), "{message}");
    }
    for _ in 0..RULES_MAX {
        table.add(Rule::default()).unwrap();
    }
    let refused = table.add(Rule::default()).unwrap_err();
    assert_eq!(refused, RuleError::TooMany(RULES_MAX));
}
