//! The output of the tools for programs, and for terminals.

use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::features::set_feature;
use protocol_tests::metrics::commit;
use protocol_tests::share::Member;
use protocol_tests::stock::ToolOutput;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas, streams};
use serde_json::{Value, json};

const SETTINGS: &[(&str, &str)] = &[
    AUTHORIZER,
    ALLOW_EVERYONE,
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
];

/// The words of a command line, with the address where the tool takes it.
fn words(broker: &Broker, line: &str) -> Vec<String> {
    let mut words = Vec::from_iter(line.split(' ').map(str::to_owned));
    let at = if words[0] == "cluster" { 2 } else { 1 };
    words.insert(at, format!("--bootstrap-server={}", broker.bootstrap()));
    words
}

fn run(broker: &Broker, line: &str) -> ToolOutput {
    let words = words(broker, line);
    let arguments = Vec::from_iter(words[1..].iter().map(String::as_str));
    run_built_in_tool(&words[0], &arguments, b"")
}

/// Each row has a command, the exit code, and pairs of a JSON pointer and its value.
#[track_caller]
fn expect(broker: &Broker, rows: &[(&str, &str, Value)]) {
    for (line, status, values) in rows {
        let output = run(broker, &format!("{line} --json"));
        let context = format!("{line}: {}{}", output.stdout, output.stderr);
        assert_eq!(output.status, *status, "{context}");
        assert!(*status == "0" || !output.stderr.is_empty(), "{context}");
        let document: Value = serde_json::from_str(&output.stdout).expect(&context);
        for (pointer, value) in values.as_object().unwrap() {
            assert_eq!(
                document.pointer(pointer),
                Some(value),
                "{pointer} of {context}"
            );
        }
    }
}

/// Starts a broker with three records in partition 0 of `t`, of which the group `g` has read one.
fn start() -> (Broker, Connection) {
    let broker = Broker::start_with(SETTINGS);
    let mut client = Connection::open(&broker);
    client.create_topic("t", 2);
    client.produce("t", -1, &[b"0", b"1", b"2"]);
    commit(&mut client, "g", "t", 1);
    (broker, client)
}

#[test]
fn topics_options_and_nodes_are_one_document_each() {
    skip_unless_barnabas!();
    let (broker, mut client) = start();
    acls::create(&mut client, [acl("Allow Read Topic a...")]);
    TransactionalProducer::init(&mut client, "tx", TransactionVersion::V1).send(
        &mut client,
        "t",
        1,
        "open",
    );
    for change in [
        "--topic t --add-config retention.ms=99999",
        "--user-defaults --add-config producer_byte_rate=5000000",
        "--user ann --add-config SCRAM-SHA-256=[password=p]",
    ] {
        run(&broker, &format!("configs --alter {change}")).expect_success();
    }
    let id = run(&broker, "cluster cluster-id").stdout;
    let id = id.trim_end().strip_prefix("Cluster ID: ").unwrap();
    #[rustfmt::skip]
    let rows = [
        ("topics --list --exclude-internal", "0", json!({"": {"topics": [{"name": "t"}]}})),
        ("topics --describe --topic t", "0", json!({
            "/topics/0/partition_count": 2, "/topics/0/configs/retention.ms": "99999",
            "/topics/0/partitions/1/isr": [1], "/topics/0/partitions/1/adding_replicas": []})),
        ("topics --describe --unavailable-partitions", "0", json!({"/topics": []})),
        ("topics --describe --topic x --if-exists", "0", json!({"/topics": []})),
        ("configs --describe --topic t", "0", json!({"/entities/0/configs/0/value": "99999"})),
        ("configs --describe --topic x", "1", json!({"/entities": []})),
        ("configs --describe --entity-type users", "0", json!({
            "/quotas/0/entity/0/default": true, "/quotas/0/values/producer_byte_rate": 5_000_000,
            "/credentials/0/iterations": 4096})),
        ("acls --list", "0", json!({"/acls/0/pattern_type": "PREFIXED"})),
        ("acls --list --principal User:x", "0", json!({"/acls": []})),
        ("transactions list", "0", json!({"/transactions/0/state": "Ongoing"})),
        ("transactions describe --transactional-id tx", "0", json!({
            "/partitions": [{"topic": "t", "partition": 1}]})),
        ("transactions describe-producers --topic t --partition 1", "0", json!({
            "/producers/0/transaction_start_offset": 0, "/producers/0/coordinator_epoch": null})),
        ("transactions find-hanging --topic t", "0", json!({"/transactions": []})),
        ("cluster cluster-id", "0", json!({"/cluster_id": id})),
        ("cluster list-endpoints", "0", json!({"/nodes/0/port": broker.port(), "/nodes/0/rack": null})),
        ("cluster api-versions", "0", json!({"/nodes/0/apis/1/name": "Fetch"})),
        ("broker-api-versions", "0", json!({"/nodes/0/apis/1/key": 1})),
        ("metadata-quorum describe --status", "0", json!({"/leader_id": 1})),
        ("metadata-quorum describe --replication", "0", json!({"/voters/0/lag": 0})),
        ("features describe", "0", json!({"/features/0/supported_min_version": 0})),
        ("reassign-partitions --list", "0", json!({"/reassignments": []})),
        ("log-dirs --describe --topic-list t", "0", json!({"/brokers/0/log_dirs/0/partitions/1/partition": 1})),
        ("get-offsets --topic t", "0", json!({"/offsets/0/offset": 3})),
        ("get-offsets --topic t --time 99999999999999", "0", json!({"/offsets/0/offset": null})),
    ];
    expect(&broker, &rows);
    acls::create(&mut client, [acl("Deny Describe Cluster")]);
    let hidden = json!({"/topics/0/partitions/0/adding_replicas": null});
    expect(&broker, &[("topics --describe --topic t", "1", hidden)]);
}

#[test]
fn groups_of_each_type_are_one_document() {
    skip_unless_barnabas!();
    let (broker, mut client) = start();
    set_feature(&mut client, "streams.version", 1);
    assert_eq!(streams::join(&mut client, "app", "t"), 0);
    let mut member = Member::new("queue", &["t"]);
    wait_until("the member has all partitions", || {
        member.heartbeat(&mut client);
        member.assignment.len() == 2
    });
    let plan = json!([{"group": "g", "topic": "t", "partition": 0, "new_offset": 3}]);
    #[rustfmt::skip]
    let rows = [
        ("groups --list", "0", json!({"/groups/0/type": "streams", "/groups/1/protocol": null})),
        ("consumer-groups --list", "0", json!({"/groups/0/name": "g", "/groups/0/state": "Empty"})),
        ("consumer-groups --describe --group g", "0", json!({
            "/groups/0/offsets/0/lag": 2, "/groups/0/offsets/0/member_id": null})),
        ("consumer-groups --describe --group g --members", "0", json!({"/groups/0/members": []})),
        ("consumer-groups --describe --group g --state", "0", json!({
            "/groups/0/coordinator/id": 1, "/groups/0/group_epoch": null})),
        ("consumer-groups --reset-offsets --group g --all-topics --to-latest", "0", json!({
            "/dry_run": true, "/offsets": plan})),
        ("share-groups --list", "0", json!({"/groups/0/name": "queue"})),
        ("share-groups --describe --group queue", "0", json!({"/groups/0/offsets/1/partition": 1})),
        ("share-groups --describe --group queue --members", "0", json!({
            "/groups/0/members/0/assignment/1": {"topic": "t", "partition": 1}})),
        ("share-groups --describe --group queue --state", "0", json!({"/groups/0/member_count": 1})),
        ("share-groups --reset-offsets --group new --topic t:0 --to-latest --execute", "0", json!({
            "/dry_run": false, "/offsets/0/new_offset": 3})),
        ("streams-groups --list", "0", json!({"/groups/0/name": "app"})),
        ("streams-groups --describe --group app", "0", json!({
            "/groups/0/offsets/0/lag": 3, "/groups/0/offsets/0/current_offset": null})),
        ("streams-groups --describe --group app --members", "0", json!({
            "/groups/0/members/0/tasks/active": [{"subtopology": "0", "partitions": [0, 1]}]})),
        ("streams-groups --describe --group app --state", "0", json!({"/groups/0/assignor": "sticky"})),
        ("streams-groups --describe --group app --topology", "1", json!({"/groups/0/topology": null})),
        ("streams-groups --reset-offsets --group app --all-input-topics --to-latest --execute", "1",
            json!({"/offsets": []})),
    ];
    expect(&broker, &rows);
}

#[test]
fn a_failure_or_an_action_without_a_document_prints_only_an_error() {
    skip_unless_barnabas!();
    let (broker, _client) = start();
    for (line, cause) in [
        ("consumer-groups --describe --group x", "x not found"),
        ("share-groups --describe --group x", "x not found"),
        ("topics --describe --topic x", "does not exist"),
        ("topics --delete --topic t", "can only be used with"),
        (
            "consumer-groups --delete --group g",
            "can only be used with",
        ),
        (
            "configs --alter --topic t --delete-config a",
            "can only be used with",
        ),
        ("acls --remove --force --topic t", "can only be used with"),
        (
            "consumer-groups --reset-offsets --group g --export",
            "[export]",
        ),
        (
            "features upgrade --feature streams.version=1",
            "unrecognized",
        ),
        (
            "metadata-quorum describe --replication --human-readable",
            "cannot be used",
        ),
    ] {
        let output = run(&broker, &format!("{line} --json"));
        assert_eq!((&*output.status, &*output.stdout), ("1", ""), "{line}");
        assert!(output.stderr.contains(cause), "{line}: {}", output.stderr);
    }
    let kept = json!({"/groups/0/offsets/0/current_offset": 1});
    expect(
        &broker,
        &[("consumer-groups --describe --group g", "0", kept)],
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::broker::binary;
    use protocol_tests::log_dirs::utf8;
    use protocol_tests::tools::run_python_script;

    use super::*;

    #[test]
    fn a_terminal_gets_escapes_and_a_pipe_gets_the_names() {
        skip_unless_barnabas!();
        let (broker, mut client) = start();
        let name = "a\u{1b}[2J\nb";
        let escaped = r"a\u{1b}[2J\nb";
        commit(&mut client, name, "t", 1);
        TransactionalProducer::init(&mut client, name, TransactionVersion::V1);
        acls::create(&mut client, [acl(&format!("Allow Read Topic {name}"))]);
        for line in [
            "groups --list",
            "consumer-groups --list",
            "consumer-groups --describe --all-groups",
            "configs --describe --entity-type groups",
            "transactions list",
            "acls --list",
            &format!("kafka-share-groups --describe --group {name}"),
            &format!("share-groups --describe --group {name}"),
        ] {
            let piped = run(&broker, line);
            let piped = if piped.status == "0" {
                piped.stdout
            } else {
                piped.stderr
            };
            assert!(piped.contains(name), "{line}");
            let binary = binary();
            let words = words(&broker, line);
            let command = [utf8(&binary)]
                .into_iter()
                .chain(words.iter().map(String::as_str));
            let shown =
                run_python_script("names_in_a_terminal.py", &broker, &Vec::from_iter(command));
            assert!(shown.contains(escaped), "{line}: {shown:?}");
            assert_eq!(
                shown.matches(escaped).count(),
                shown.matches("[2J").count(),
                "{shown:?}"
            );
        }
    }
}
