//! Kafka's tools print the same for ACLs of Barnabas and of Apache Kafka, and the built-in tools
//! print the same as Kafka's.

use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeGroupsRequest, InitProducerIdRequest,
};
use protocol_tests::acls::{ALLOW_EVERYONE, AUTHORIZER, prepare_cluster};
use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, run_built_in_steps, sort_by_topic,
};
use protocol_tests::cluster::Roles;
use protocol_tests::recording::assert_same_as_kafka;
use protocol_tests::stock::{ToolCall, calls, step, step_with_input};
use protocol_tests::tool_comparison::{ToolSession, tools_key};
use protocol_tests::tool_steps::{mask, produce};
use protocol_tests::wire::{Connection, group_id, metadata};
use protocol_tests::{Broker, skip_unless_barnabas};

const SOURCE: &str = include_str!("acl_tools_match_kafka.rs");

fn start_broker() -> Broker {
    Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE])
}

/// Adds, lists and removes ACLs of every kind. The filters include `any` and `match`.
fn management_steps() -> Vec<ToolCall> {
    let lines = [
        "--list",
        "--add --allow-principal User:ANONYMOUS --operation Alter --cluster",
        "--add --allow-principal User:ann --allow-principal 'User:CN=b ü' --topic abc --topic ' u '",
        "--add --allow-principal User:ann --topic abc",
        "--add --allow-principal User:* --allow-host 10.0.0.1 --allow-host ::1 --deny-principal \
         User:eve --deny-host 10.0.0.2 --operation read --operation DescribeConfigs --group *",
        "--add --deny-principal User:ann --operation Write --topic a --resource-pattern-type prefixed",
        "--add --allow-principal User:bob --operation Read --topic *",
        "--add --allow-principal User:p --producer --idempotent --topic p --transactional-id x",
        "--add --allow-principal User:c --consumer --producer --topic c --group g \
         --resource-pattern-type PREFIXED",
        "--add --allow-principal User:ann --operation Describe --delegation-token id",
        "--add --allow-principal User:ann --operation CreateTokens --user-principal User:bob",
        "--add --allow-principal User:ann --topic ''",
        "--list",
        "--list --topic abc",
        "--list --topic abc --resource-pattern-type match",
        "--list --topic a --resource-pattern-type any",
        "--list --topic a --resource-pattern-type literal",
        "--list --group * --cluster",
        "--list --group * --resource-pattern-type prefixed",
        "--list --principal User:ann",
        "--list --principal User:nobody",
        "--remove --force --allow-principal User:ann --topic abc",
        "--remove --force --allow-principal User:ann --operation Read --topic u",
        "--remove --force --allow-principal User:p --producer --idempotent --topic p",
        "--list",
        "--remove --force --topic abc --resource-pattern-type match",
        "--remove --force --group * --group g --resource-pattern-type any",
        "--remove --force --topic c --resource-pattern-type prefixed",
        "--list",
    ];
    calls("kafka-acls", &lines)
}

/// Leaves the client the permissions that the names of the resources suggest. Some are prefixed.
fn restricting_steps() -> Vec<ToolCall> {
    let topics = ["abc", "hidden", "described", "readable", "written"];
    let create =
        |name| format!("kafka-topics --bootstrap-server {{bootstrap}} --create --topic {name}");
    let mut steps: Vec<_> = topics.map(|name| step(&create(name))).into();
    steps.push(produce("--topic readable", "one\n"));
    let rules = [
        "--allow-principal User:ANONYMOUS --operation Alter --cluster",
        "--allow-principal User:other --topic * --group * --transactional-id *",
        "--allow-principal User:ANONYMOUS --operation Describe --topic described --group described",
        "--allow-principal User:* --operation Read --topic readable --group readable",
        "--allow-principal User:ANONYMOUS --allow-host 127.0.0.1 --operation Write --topic written",
        "--allow-principal User:ANONYMOUS --allow-host 10.0.0.1 --topic hidden",
        "--allow-principal User:ANONYMOUS --topic ab --resource-pattern-type prefixed",
        "--deny-principal User:ANONYMOUS --operation Write --topic a --resource-pattern-type prefixed",
    ];
    let rules = rules.map(|rule| format!("--add {rule}"));
    steps.extend(calls("kafka-acls", &rules.each_ref().map(String::as_str)));
    steps
}

/// What the client of [`restricting_steps`] may and may not do. The last steps end its administration.
fn restricted_steps() -> Vec<ToolCall> {
    let topics = [
        "--list",
        "--describe --topic abc",
        "--describe --topic hidden",
        "--describe --topic described",
        "--create --topic new",
        "--create --topic abd",
        "--alter --topic described --partitions 2",
        "--delete --topic described",
        "--delete --topic hidden",
    ];
    let configs = [
        "--describe --topic described",
        "--describe --topic hidden",
        "--alter --topic described --add-config retention.ms=1",
        "--describe --broker 1",
        "--alter --broker-defaults --add-config log.retention.ms=1",
        "--describe --group abc",
        "--describe --entity-type clients",
    ];
    let groups = [
        "--describe --group abc",
        "--describe --group abc --members",
        "--delete --group described",
        "--delete-offsets --group described --topic readable",
        "--reset-offsets --group abc --topic readable --to-earliest --execute",
    ];
    let consumer = [
        "--topic readable --group readable --from-beginning --max-messages 1",
        "--topic readable --group abc --max-messages 1",
        "--topic hidden --group readable --max-messages 1",
        "--topic described --group readable --max-messages 1",
        "--topic described --partition 0 --offset 0 --max-messages 1",
    ];
    let mut steps = calls("kafka-topics", &topics);
    steps.extend(calls("kafka-configs", &configs));
    steps.extend(calls("kafka-consumer-groups", &groups));
    steps.extend(calls("kafka-console-consumer", &consumer));
    for topic in ["written", "abc", "hidden"] {
        steps.push(produce(&format!("--topic {topic} --sync"), "one\n"));
    }
    let offsets = ["--topic written", "--topic hidden"];
    steps.extend(calls("kafka-get-offsets", &offsets));
    let acls = [
        "--add --allow-principal User:ANONYMOUS --operation Describe --cluster",
        "--remove --force --allow-principal User:ANONYMOUS --operation Alter --cluster",
        "--add --allow-principal User:ANONYMOUS --topic hidden",
        "--remove --force --topic hidden",
    ];
    steps.extend(calls("kafka-acls", &acls));
    steps
}

/// Sorts what kafka-acls prints in the order of hash maps, and removes what it cannot repeat.
fn normalize(broker: &Broker, text: &str) -> String {
    let text = sort_by_topic(&mask(broker, text));
    let normalize_line = |line: &str| {
        // Kafka's message contains the Java object of the request.
        let object = line.split_once("Request Request(");
        if let Some(((before, _), (_, after))) = object.zip(line.rsplit_once(" needs ")) {
            return format!("{before}Request needs {after}");
        }
        let Some((before, names)) = line.split_once("only supports operations [") else {
            return line.to_owned();
        };
        let mut names: Vec<&str> = names.trim_end_matches(']').split(", ").collect();
        names.sort_unstable();
        format!("{before}only supports operations {names:?}")
    };
    let lines = text.lines().filter(|line| !line.starts_with("Caused by: "));
    let text = lines.map(normalize_line).collect::<Vec<_>>().join("\n");
    if !text.contains("ACLs for resource") {
        return text.trim_end().to_owned();
    }
    let sort_entries = |block: &str| {
        let (mut entries, others): (Vec<_>, Vec<_>) = block
            .lines()
            .partition(|line| line.contains("\t(principal="));
        let indents: Vec<_> = entries.iter().map(|line| line.find('(')).collect();
        entries.sort_by_key(|line| line.trim_start());
        let entries: Vec<_> = entries.into_iter().map(str::trim_start).collect();
        format!("{}\n{indents:?}\n{}", others.join("\n"), entries.join("\n"))
    };
    let text = text.replace("`\nCurrent ACLs", "`\n\nCurrent ACLs");
    let mut blocks: Vec<String> = text.trim_end().split("\n\n").map(sort_entries).collect();
    blocks.sort_unstable();
    blocks.join("\n\n")
}

/// The fields of responses that no tool prints.
fn authorized_operations(broker: &Broker) -> String {
    let mut client = Connection::open(broker);
    let mut text = String::new();
    for name in ["abc", "described", "readable", "written", "hidden", "abz"] {
        let request = metadata(name)
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let topic = client.call(12, &request).topics.remove(0);
        let request = DescribeGroupsRequest::default()
            .with_groups(vec![group_id(name)])
            .with_include_authorized_operations(true);
        let group = client.call(5, &request).groups.remove(0);
        text += &format!(
            "{name}: topic {} {:b}, group {} {:b}\n",
            topic.error_code,
            topic.topic_authorized_operations,
            group.error_code,
            group.authorized_operations
        );
    }
    let request =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let cluster = client.call(1, &request).cluster_authorized_operations;
    let init = InitProducerIdRequest::default().with_transactional_id(None);
    let code = client.call(4, &init).error_code;
    text + &format!("cluster {cluster:b}, producer id {code}")
}

#[test]
fn acls_are_managed_and_enforced_as_by_apache_kafka() {
    assert_same_as_kafka("acls", tools_key(SOURCE), |kind| {
        let mut session = ToolSession::start();
        let options = [
            ("offsets.topic.replication.factor", "1"),
            ("offsets.topic.num.partitions", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("broker.session.timeout.ms", "60000"),
        ];
        let mut cluster = prepare_cluster(&[(kind, Roles::Both)], &options);
        cluster.start_all();
        let broker = cluster.node(1);
        for steps in [management_steps(), restricting_steps(), restricted_steps()] {
            session.run(broker, &steps, normalize);
        }
        let operations = authorized_operations(broker);
        session.transcript.push("authorized operations", operations);
        session.transcript
    });
}

#[test]
fn the_built_in_tool_for_acls_matches_kafka_acls() {
    skip_unless_barnabas!();
    let invalid = [
        "",
        "--add --list",
        "--list --producer",
        "--list --deny-host h",
        "--add --topic t",
        "--add --allow-principal User:a",
        "--add --allow-principal a --topic t",
        "--add --allow-principal User:a --topic t --resource-pattern-type match",
        "--add --allow-principal User:a --cluster --resource-pattern-type prefixed",
        "--add --allow-principal User:a --group g --operation Write",
        "--add --allow-principal User:a --topic t --operation cluster_action",
        "--add --allow-principal User:a --topic t --operation Any",
        "--add --allow-principal User:a --topic t --principal User:a",
        "--add --allow-principal User:a --producer",
        "--add --allow-principal User:a --producer --topic t --operation Read",
        "--add --allow-principal User:a --idempotent --topic t",
        "--add --allow-principal User:a --consumer --topic t",
        "--add --allow-principal User:a --consumer --topic t --group g --cluster",
        "--list --resource-pattern-type suffixed",
        "--list --command-config {directory}/missing",
        "--list --unknown",
        "--version",
    ];
    let mut steps = management_steps();
    steps.extend(calls("kafka-acls", &invalid));
    steps.push(step("kafka-acls --list"));
    assert_same_output_as_kafkas_tools("built_in_acls", SOURCE, start_broker, &steps, normalize);
}

#[test]
fn built_in_tools_print_the_authorization_errors_of_kafkas_tools() {
    skip_unless_barnabas!();
    let mut steps = restricting_steps();
    steps.extend(restricted_steps());
    assert_same_output_as_kafkas_tools("built_in_denials", SOURCE, start_broker, &steps, normalize);
}

/// The console consumer logs its errors, and log records are not part of the comparison.
#[test]
fn the_built_in_consumer_names_what_it_may_not_read() {
    skip_unless_barnabas!();
    let broker = start_broker();
    run_built_in_steps(&broker, &restricting_steps());
    let topics = "TopicAuthorizationException: Not authorized to access topics:";
    let group = "GroupAuthorizationException: Not authorized to access group:";
    for (arguments, exception, name) in [
        ("--topic readable --group abc", group, "abc"),
        ("--topic hidden --group readable", topics, "[hidden]"),
        ("--topic hidden --partition 0", topics, "[hidden]"),
        ("--topic described --partition 0", topics, "[described]"),
    ] {
        let steps = calls("kafka-console-consumer", &[arguments]);
        let printed = run_built_in_steps(&broker, &steps).remove(0).stderr;
        assert!(
            printed.contains(&format!("{exception} {name}")),
            "{printed}"
        );
    }
}

/// Kafka's tool asks on the terminal only, so it cannot be compared.
#[test]
fn acls_are_removed_only_after_a_yes() {
    skip_unless_barnabas!();
    let broker = start_broker();
    let run = |arguments: &str, input: &str| {
        let line = format!("kafka-acls --bootstrap-server {{bootstrap}} --topic t {arguments}");
        run_built_in_steps(&broker, &[step_with_input(&line, input)]).remove(0)
    };
    run("--add --allow-principal User:ann", "").expect_success();
    for (answer, status, is_kept) in [("", "1", true), ("n\n", "0", true), ("Y\n", "0", false)] {
        let asked = run("--remove", answer);
        assert!(asked.stdout.starts_with("Are you sure"), "{asked:?}");
        assert_eq!(asked.status, status);
        assert_eq!(run("--list", "").stdout.contains("User:ann"), is_kept);
    }
}
