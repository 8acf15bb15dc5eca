//! The examples of `docs/develop/queues.md`, on a node without options.

use std::process::Command;

use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::{Broker, skip_unless_barnabas};

const PAGE: &str = include_str!("../../../../../docs/develop/queues.md");

fn blocks(language: &str) -> String {
    let blocks = PAGE.split("```").skip(1).step_by(2);
    blocks.filter_map(|it| it.strip_prefix(language)).collect()
}

#[test]
fn on_a_new_node() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let commands = blocks("sh").replace("localhost:9092", &broker.bootstrap());
    let script = format!("barnabas() {{ timeout 60 \"$BINARY\" \"$@\"; }}\n{commands}");
    let mut shell = Command::new("bash");
    shell.args(["-ec", &script]).env("BINARY", binary());
    let output = run("the page", without_kafka_variables(&mut shell), b"", LIMIT);
    // The page leaves out the confirmations of administrative tools.
    let is_shown = |line: &&str| !(line.is_empty() || line.ends_with('.'));
    let lines = |text: String| -> Vec<String> {
        let lines = text.lines().map(str::trim_end).filter(is_shown);
        lines.map(str::to_owned).collect()
    };
    assert_eq!(lines(output.expect_success().text()), lines(blocks("text")));
}
