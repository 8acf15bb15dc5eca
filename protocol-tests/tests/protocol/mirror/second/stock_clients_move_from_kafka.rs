//! A move from Apache Kafka, with kcat as the application, and secured clusters on both sides.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::broker::free_port;
use protocol_tests::log_dirs::utf8;
use protocol_tests::mirror::Sites;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::tools::{kcat, kcat_with_input, read_with_kcat};
use protocol_tests::users::create_user;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

use crate::mirror::pair::{SMALL, assert_copied, commit, wait_for_commit, wait_for_end, write};

/// Starts a member of a group, and waits until it has its partition.
fn start_member(broker: &Broker, group: &str) -> RunningProgram {
    let mut command = Command::new("kcat");
    command.args(["-b", &broker.bootstrap(), "-G", group, "-u", "t"]);
    let member = RunningProgram::start("kcat", &mut command);
    broker.wait_until("kcat has its partition", || {
        member.output().contains("assigned: t [0]")
    });
    member
}

fn leave(member: &RunningProgram) {
    member.signal(Signal::SIGTERM);
    member.wait_for_exit(LIMIT);
}

#[test]
fn a_group_goes_on_where_it_has_stopped_at_kafka() {
    skip_unless_barnabas!();
    let kafka = Broker::start_kind(BrokerKind::ApacheKafka, SMALL);
    let barnabas = Broker::start_with(SMALL);
    let source = &mut Connection::open(&kafka);
    let target = &mut Connection::open(&barnabas);
    source.create_topic_with_leaders("t", 1);
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let arguments = [
            "-P",
            "-t",
            "t",
            "-K:",
            "-H",
            "a=b",
            "-z",
            codec,
            "-X",
            "enable.idempotence=true",
        ];
        let lines = format!("key:{}\n:{codec}\n", codec.repeat(100));
        kcat_with_input(&kafka, &arguments, lines.as_bytes());
    }
    commit(source, "g", "t", 4);
    let sites = Sites::new(&kafka.bootstrap(), &barnabas.bootstrap());
    sites.reversed().expect(
        "--source-server SOURCE --topics t",
        1,
        &["must be a cluster of Barnabas"],
    );
    let _mirror = sites.start("--topics t");
    wait_for_end(target, "t", 10);
    let everything = |broker| read_with_kcat(broker, "t", "%o %T %k %h %s\n");
    assert_eq!(everything(&barnabas), everything(&kafka));
    let mut produce = Command::new("kcat");
    produce.args(["-b", &barnabas.bootstrap(), "-P", "-t", "t"]);
    assert!(
        run("kcat", &mut produce, b"own\n", LIMIT)
            .stderr
            .contains("Policy violation")
    );

    let member = start_member(&kafka, "without-offsets");
    let promote = "promote --all --source-server SOURCE --quiet-time 100ms --execute";
    sites.expect(promote, 1, &["the group without-offsets still reads it"]);
    leave(&member);
    commit(source, "g", "t", 10);
    wait_for_commit(target, "g", "t", 10);

    // While the group has a member at the target, its offsets there are its own.
    let member = start_member(&barnabas, "g");
    commit(source, "g", "t", 2);
    sites.wait_for_status("t", |it| it["groups"][0]["has_members"] == true);
    wait_for_commit(target, "g", "t", 10);
    commit(source, "g", "t", 10);
    leave(&member);

    write(source, "t", "last", 0..1);
    sites.promote();
    kcat_with_input(&barnabas, &["-P", "-t", "t"], b"first\n");
    assert_eq!(
        kcat(&barnabas, &["-G", "g", "-e", "-q", "t"]),
        b"last0\nfirst\n"
    );
}

/// A broker whose second listener needs TLS and SCRAM. Returns it with the address of that listener.
fn start_secured(password: &str) -> (Broker, String) {
    let mut broker = Broker::prepare(SMALL);
    let secured = format!("127.0.0.1:{}", free_port());
    let clients = format!("PLAINTEXT://{},SASL_SSL://{secured}", broker.bootstrap());
    let controller = broker.controller_address();
    broker.use_tls("none");
    broker.set_option("listeners", &format!("{clients},CONTROLLER://{controller}"));
    broker.set_option("advertised.listeners", &clients);
    broker.set_option("inter.broker.listener.name", "PLAINTEXT");
    let protocols = "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT";
    broker.set_option("listener.security.protocol.map", protocols);
    broker.set_option("sasl.enabled.mechanisms", "SCRAM-SHA-256");
    broker.restart();
    create_user(&mut Connection::open(&broker), "mirror", password);
    (broker, secured)
}

fn client_file(broker: &Broker, password: &str) -> String {
    let trust = fs::read_to_string(broker.tls_directory().join("anonymous.properties")).unwrap();
    let file = broker.directory().join(format!("{password}.properties"));
    let login = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=\"mirror\" \
         password=\"{password}\";\n"
    );
    fs::write(&file, trust + &login).unwrap();
    utf8(&file).to_owned()
}

#[test]
fn each_side_has_its_own_certificate_and_password() {
    skip_unless_barnabas!();
    let (first, source) = start_secured("one");
    let (second, target) = start_secured("two");
    let client = &mut Connection::open(&first);
    client.create_topic("t", 1);
    write(client, "t", "a", 0..3);
    let sites = Sites::new(&source, &target);
    let arguments = |of_source: &str, of_target: &str| {
        let of_source = client_file(&first, of_source);
        let of_target = client_file(&second, of_target);
        format!("--topics t --source-config {of_source} --command-config {of_target}")
    };
    for (passwords, side) in [
        (["two", "two"], "the source refuses the login"),
        (["one", "one"], "the target refuses the login"),
    ] {
        let wrong = format!(
            "--source-server SOURCE {}",
            arguments(passwords[0], passwords[1])
        );
        sites.expect(&wrong, 1, &[side, "Authentication failed"]);
    }
    let _mirror = sites.start(&arguments("one", "two"));
    assert_copied(client, &mut Connection::open(&second), "t");
}
