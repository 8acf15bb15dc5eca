//! The names by which tools are found, and the scripts of Kafka that are not built in.

use std::process::Command;
use std::time::Duration;

use protocol_tests::broker::binary;
use protocol_tests::process::{Output, run};
use protocol_tests::skip_unless_barnabas;

fn barnabas(arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    run(
        "barnabas",
        command.args(arguments),
        b"",
        Duration::from_secs(60),
    )
}

#[test]
fn each_script_has_a_help_text_or_names_its_substitute() {
    skip_unless_barnabas!();
    let list = barnabas(&["scripts"]).expect_success().text();
    for line in list.lines() {
        let (script, substitute) = line.split_once(' ').unwrap();
        let help = barnabas(&["help", script]);
        match substitute.trim().strip_prefix("not built in: ") {
            None => assert!(help.expect_success().text().lines().count() > 3, "{line}"),
            Some(substitute) => {
                assert_eq!(help.status.code(), Some(1), "{line}");
                assert!(help.stderr.contains(substitute), "{}", help.stderr);
            }
        }
    }
    let stock = include_str!("../../../../../../scripts/stock-tools/classes.txt").lines();
    for line in stock.filter(|line| !line.starts_with('#')) {
        let (name, _) = line.split_once(' ').unwrap();
        assert!(list.contains(&format!("{name}.sh ")), "{name} is missing");
    }
}

#[test]
fn a_tool_is_found_with_and_without_the_parts_of_its_script() {
    skip_unless_barnabas!();
    for name in ["topics", "kafka-topics", "kafka-topics.sh"] {
        assert_eq!(barnabas(&[name, "--version"]).text(), "4.1.2\n");
        assert!(barnabas(&["help", name]).text().contains("--create"));
    }
    assert!(barnabas(&["help", "start"]).text().contains("--override"));
    let missing = barnabas(&["verifiable-producer", "--topic", "t"]);
    assert_eq!(missing.status.code(), Some(1));
    let hint = "run bin/kafka-verifiable-producer.sh from a distribution of Apache Kafka";
    assert!(missing.stderr.contains(hint), "{}", missing.stderr);
    assert_eq!(barnabas(&["kafka-bogus.sh"]).status.code(), Some(2));
}
