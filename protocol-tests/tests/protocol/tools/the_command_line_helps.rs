//! Defaults, help, completion, the flags of `start`, and what a failed connection says.

use std::fs;

use protocol_tests::ports::free_port;
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::{assert_says, command, output, run_tool, start_tool};

#[test]
fn the_address_comes_from_a_flag_a_file_or_a_variable() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    Connection::open(&broker).create_topic("orders", 1);
    let servers = broker.bootstrap();
    let nowhere = format!("127.0.0.1:{}", free_port());
    let file = broker.directory().join("client.properties");
    fs::write(
        &file,
        format!("bootstrap.servers={servers}\nrequest.timout.ms=1\n"),
    )
    .unwrap();
    for (line, text) in [
        ("topics --list", "orders"),
        ("cluster cluster-id", "Cluster ID"),
        ("balance", ""),
    ] {
        assert!(output(&servers, line).contains(text));
        assert!(output(&nowhere, &format!("{line} --bootstrap-server {servers}")).contains(text));
        let with_flag = run_tool(
            &nowhere,
            &format!("{line} --command-config {}", file.display()),
            "",
        );
        let mut with_variable = command("", line);
        with_variable.env("BARNABAS_COMMAND_CONFIG", &file);
        for output in [with_flag, run(line, &mut with_variable, b"", LIMIT)] {
            assert_says(&output, 0, text);
            assert_says(&output, 0, "unknown, and are ignored: request.timout.ms");
        }
    }
    assert_says(
        &run_tool(&servers, "kafka-topics.sh --list", ""),
        1,
        "--bootstrap-server must be specified",
    );
}

#[test]
fn every_command_has_a_line_of_help_and_a_misspelled_one_a_suggestion() {
    skip_unless_barnabas!();
    let help = output("", "--help");
    let scripts = output("", "scripts");
    let built_in = scripts.lines().filter(|it| !it.contains("not built in"));
    for name in built_in.filter_map(|it| it.split_whitespace().last()) {
        let is_its_line = |line: &str| {
            line.trim_start()
                .strip_prefix(name)
                .is_some_and(|rest| rest.starts_with("  "))
        };
        assert!(
            help.lines().any(is_its_line),
            "{name} is missing in\n{help}"
        );
    }
    for (written, meant) in [
        ("topic", "topics"),
        ("kafka-consumer-group.sh", "consumer-groups"),
        ("strat", "start"),
    ] {
        assert_says(&run_tool("", written, ""), 2, &format!("'{meant}'"));
    }
}

#[test]
fn start_has_flags_for_the_port_the_data_and_the_resources() {
    skip_unless_barnabas!();
    let place = Broker::prepare(&[]);
    let data = place.directory().join("own");
    let resources = place.directory().join("resources.yaml");
    fs::write(&resources, "topics:\n  orders: {}\n").unwrap();
    let port = free_port();
    let http = free_port();
    let flags = format!(
        "--port {port} --http 127.0.0.1:{http} --data-dir {} --resources {}",
        data.display(),
        resources.display()
    );
    let _node = start_tool("", &format!("start {flags}"));
    output("", &format!("health --wait 80 {flags}"));
    assert_eq!(
        output(&format!("localhost:{port}"), "topics --list"),
        "orders\n"
    );
    assert!(data.join("meta.properties").exists());
    let twice = run_tool(
        "",
        &format!("start {flags} --override listeners=PLAINTEXT://127.0.0.1:{port}"),
        "",
    );
    assert_says(&twice, 1, "--port cannot be combined with listeners");
}

#[test]
fn a_failed_connection_says_at_once_what_to_pass() {
    skip_unless_barnabas!();
    let port = free_port();
    let place = Broker::prepare(&[]);
    let listener = format!("SASL_PLAINTEXT://127.0.0.1:{port}");
    let _node = start_tool(
        "",
        &format!(
            "start --data-dir {} --override listeners={listener} --override sasl.enabled.mechanisms=SCRAM-SHA-256 \
             --override sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256 --override inter.broker.listener.name=SASL_PLAINTEXT",
            place.directory().join("own").display()
        ),
    );
    let resources = place.directory().join("resources.yaml");
    fs::write(&resources, "topics:\n  orders: {}\n").unwrap();
    let apply = format!("apply {}", resources.display());
    for line in [
        "topics --list",
        "console-consumer --topic t",
        "console-producer --topic t",
        &apply,
    ] {
        for (port, advice) in [
            (port, "pass --command-config"),
            (free_port(), "with --bootstrap-server"),
        ] {
            let tool = start_tool(&format!("127.0.0.1:{port}"), line);
            let said = tool.wait_for_line(0, |it| it.contains(advice), LIMIT);
            assert!(said.contains("WARN"), "{said}");
        }
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::process::Command;

    use super::*;

    #[test]
    fn shells_complete_commands_and_options() {
        skip_unless_barnabas!();
        for shell in ["zsh", "fish"] {
            assert!(output("", &format!("completion {shell}")).contains("from-beginning"));
        }
        let script = output("", "completion bash");
        for (words, completed) in [
            ("console-c", "console-consumer"),
            ("topics --replication-f", "--replication-factor"),
            ("metadata-quorum describe --hum", "--human-readable"),
            ("start --data", "--data-dir"),
        ] {
            let call = format!(
                "{script}\nCOMP_WORDS=(barnabas {words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))\n\
                 _barnabas barnabas \"${{COMP_WORDS[-1]}}\" \"${{COMP_WORDS[-2]}}\"; echo \"${{COMPREPLY[*]}}\"\n"
            );
            let output = run("bash", &mut Command::new("bash"), call.as_bytes(), LIMIT);
            assert_eq!(output.expect_success().text().trim(), completed);
        }
    }
}
