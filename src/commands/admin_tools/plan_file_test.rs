use super::json_file::Document;
use super::plan_file::{Assignment, KEYS, Plan, to_json};
use barnabas_base::TopicPartition;
use barnabas_os::random::TestRng;

const PLAN: &str = r#"{"version":1,"partitions":[{"topic":"a","partition":0,"replicas":[1,2],
    "log_dirs":["any","/d"]},{"topic":"b","partition":7,"replicas":[3]}]}"#;

fn parse(text: &str) -> Plan {
    Plan::from_json(&Document::parse("plan", text.to_owned(), KEYS).unwrap()).unwrap()
}

#[test]
fn only_named_directories_are_moves() {
    let moves = parse(PLAN).directories.into_iter();
    let moves: Vec<_> = moves.map(|(it, to)| format!("{it} {to}")).collect();
    assert_eq!(moves, ["a-0-2 /d"]);
}

#[test]
fn a_printed_assignment_is_read_back() {
    let assignment = Assignment::from([
        (TopicPartition::new("a\"\\\n", 10), vec![3, 1]),
        (TopicPartition::new("a\"\\\n", 2), vec![2]),
    ]);
    assert_eq!(parse(&to_json(&assignment)).partitions, assignment);
}

#[test]
fn a_damaged_plan_is_refused_or_has_distinct_replicas() {
    let seed = 31;
    println!("seed {seed}");
    let mut random = TestRng(seed);
    let signs = br#"{}[]",:-.e0123 "#;
    let mut accepted = 0;
    let mut refused = 0;
    for _ in 0..20_000 {
        let mut bytes = PLAN.as_bytes().to_vec();
        for _ in 0..=random.next_below(2) {
            let at = random.next_below(bytes.len());
            bytes[at] = signs[random.next_below(signs.len())];
        }
        let text = String::from_utf8(bytes).unwrap();
        let Ok(document) = Document::parse("plan", text.clone(), KEYS) else {
            continue;
        };
        match Plan::from_json(&document).and_then(|plan| plan.check().map(|()| plan)) {
            Ok(plan) => {
                let is_valid = |brokers: &Vec<i32>| match brokers[..] {
                    [] => false,
                    [first, second] => first != second,
                    _ => true,
                };
                assert!(plan.partitions.values().all(is_valid), "{text}");
                accepted += 1;
            }
            Err(_) => refused += 1,
        }
    }
    assert!(accepted > 100 && refused > 100, "{accepted} {refused}");
}
