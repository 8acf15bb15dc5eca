//! The tools that are part of the broker binary have the exit codes and the output of Kafka's
//! command-line tools.

use std::fs;

use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;
use nix::sys::signal::Signal;
use protocol_tests::broker::CLUSTER_ID;
use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, assert_same_output_for, run_built_in_steps,
    run_built_in_tool, sort_by_topic, sort_lines,
};
use protocol_tests::group_steps::{self, groups, start_reader, topics_with_records};
use protocol_tests::log_dirs::utf8;
use protocol_tests::recording::{Key, Recording};
use protocol_tests::stock::{StockTools, ToolCall, calls, mask_after, step};
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::tool_steps::{
    config_steps, consume_steps, mask, offset_steps, produce, produce_steps, topic_steps, topics,
};
use protocol_tests::tools::run_tool;
use protocol_tests::transcript::Transcript;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const SOURCE: &str = include_str!("built_in_tools_match_kafka.rs");

/// Leaves out the calls in which the tools follow Kafka 4.4. The tests in `newer` compare these.
fn unchanged_since_4_1(mut steps: Vec<ToolCall>) -> Vec<ToolCall> {
    let newer = [
        "--formatter-property",
        "--time -6",
        "--time bogus",
        "nothing.known",
    ];
    steps.retain(|step| !newer.iter().any(|it| step.to_string().contains(it)));
    // The second deletion is that of an option that is not set.
    steps.dedup_by(|a, b| {
        a.to_string() == b.to_string() && a.to_string().contains("--delete-config")
    });
    steps
}

#[test]
fn topics_are_managed_as_with_kafka_topics() {
    skip_unless_barnabas!();
    let invalid_options = [
        "",
        "--list --describe",
        "--create",
        "--create --topic a --if-exists",
        "--list --partitions 1",
        "--alter --topic a",
        "--alter --topic a --partitions many",
        "--alter --topic a --partitions 9 --config retention.ms=1",
        "--describe --under-replicated-partitions --topics-with-overrides",
        "--describe --under-replicated-partitions --unavailable-partitions",
        "--list --unknown",
        "--topic",
        "--version",
        "--help",
    ];
    let mut steps = topic_steps();
    steps.extend(invalid_options.map(topics));
    assert_same_output_as_kafkas_tools(
        "built_in_topics",
        SOURCE,
        Broker::start,
        &steps,
        |broker, text| sort_by_topic(&mask(broker, text)),
    );
}

#[test]
fn offsets_and_api_versions_are_listed_as_with_kafkas_tools() {
    skip_unless_barnabas!();
    let mut steps = vec![
        topics("--create --topic a --partitions 12"),
        topics("--create --topic b --partitions 3"),
        topics("--create --topic c"),
        topics("--create --topic dots.and_under --partitions 2"),
        produce("--topic c", "one\n"),
    ];
    steps.extend(unchanged_since_4_1(offset_steps()));
    let invalid_options = [
        "--topic-partitions a:b:c",
        "--topic-partitions a --topic b",
        "--topic a,b --partitions x",
        "--topic (",
        "--version",
    ];
    steps.extend(calls("kafka-get-offsets", &invalid_options));
    let others = [
        "kafka-get-offsets --topic a",
        "kafka-get-offsets --bootstrap-server x",
        "kafka-broker-api-versions --bootstrap-server {bootstrap}",
        "kafka-broker-api-versions --bootstrap-server 127.0.0.1:1",
        "kafka-broker-api-versions --bootstrap-server x",
        "kafka-broker-api-versions --command-config x",
    ];
    steps.extend(others.map(step));
    assert_same_output_as_kafkas_tools("built_in_get_offsets", SOURCE, Broker::start, &steps, mask);
}

#[test]
fn options_are_described_and_changed_as_with_kafka_configs() {
    skip_unless_barnabas!();
    keep_default_timeouts();
    let mut steps = vec![
        topics("--create --topic ta --partitions 2"),
        topics("--create --topic tb"),
    ];
    steps.extend(unchanged_since_4_1(config_steps()));
    steps.extend(calls("kafka-configs", MORE_CONFIG_CALLS));
    steps.push(step("kafka-configs --describe --topic ta"));
    assert_same_output_as_kafkas_tools(
        "built_in_configs",
        SOURCE,
        Broker::start,
        &steps,
        |broker, text| {
            // The broker sends no message for a missing topic. Kafka's tool then prints none.
            let default = " This server does not host this topic-partition.";
            mask(broker, text).replace(default, "")
        },
    );
}

const MORE_CONFIG_CALLS: &[&str] = &[
    "--describe",
    "--describe --alter",
    "--describe --entity-type topics --add-config a=b",
    "--describe --entity-type bogus",
    "--describe --entity-type topics --entity-type topics",
    "--describe --entity-type topics --entity-type brokers",
    "--describe --entity-type topics --topic ta",
    "--describe --entity-type topics --entity-default",
    "--describe --entity-type broker-loggers",
    "--describe --broker-logger 9",
    "--describe --topic 'a b'",
    "--describe --topic 'a b' --all",
    "--describe --topic missing --all",
    "--describe --group g",
    "--describe --group missing",
    "--describe --entity-type groups",
    "--describe --client-metrics m",
    "--describe --client-metrics missing",
    "--describe --broker 1",
    "--describe --broker 1 --all",
    "--describe --broker 9",
    "--describe --broker-defaults",
    "--describe --entity-type users",
    "--describe --entity-type users --entity-type clients",
    "--describe --user ann",
    "--describe --user ann --client c",
    "--describe --user-defaults",
    "--describe --entity-type clients",
    "--describe --client c",
    "--describe --client-defaults",
    "--describe --entity-type ips",
    "--describe --ip 127.0.0.1",
    "--describe --ip-defaults",
    "--alter --topic ta",
    "--alter --entity-type topics --add-config a=b",
    "--alter --entity-type brokers --add-config a=b",
    "--alter --broker abc --add-config a=b",
    "--alter --topic ta --add-config a",
    "--alter --topic ta --add-config a=b --add-config-file x",
    "--alter --topic ta --add-config-file /nonexistent",
    "--alter --topic ta --add-config 'a b=c'",
    "--alter --topic 'a b' --add-config retention.ms=1",
    "--alter --broker-logger 1 --add-config kafka.server.KafkaApis=DEBUG",
    "--alter --broker-logger 1 --delete-config kafka.server.KafkaApis",
    "--alter --user ann --add-config producer_byte_rate=1",
    "--alter --user ann --delete-config producer_byte_rate",
    "--alter --user-defaults --add-config producer_byte_rate=x",
    "--alter --ip 127.0.0.1 --add-config bogus=1",
    "--alter --ip 127.0.0.1 --add-config connection_creation_rate=1",
    "--alter --entity-type users --entity-type clients --entity-name a --add-config request_percentage=1",
    "--unknown",
    "--topic",
    "--version",
];

#[test]
fn directories_are_formatted_as_with_kafka_storage() {
    skip_unless_barnabas!();
    let lines = STORAGE_CALLS.iter();
    let lines = lines.map(|line| format!("kafka-storage {line}").replace("{}", "{directory}"));
    let steps: Vec<_> = lines.map(|line| step(&line)).collect();
    let new_broker = prepare_with_storage_configs;
    assert_same_output_as_kafkas_tools(
        "built_in_storage",
        SOURCE,
        new_broker,
        &steps,
        |broker, text| {
            let text = mask_after(&mask(broker, text), "directory.id=");
            // Both tools know releases after 4.1.
            let text = text.replace("4.4-IV2", "4.1-IV1").replace("to 33", "to 27");
            let text = text.replace("4.2-IV1", "4.1-IV1").replace("to 29", "to 27");
            // The lines of usages and errors are wrapped.
            let words: Vec<&str> = text.split_whitespace().collect();
            let text = words.join(" ");
            match text.split_once("kafka-storage: error: ") {
                Some((_, error)) => error.to_owned(),
                None => text,
            }
        },
    );
}

fn prepare_with_storage_configs() -> Broker {
    let broker = Broker::prepare(&[]);
    let directory = broker.directory();
    let common = "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n\
                  controller.listener.names=CONTROLLER\nnode.id=1\n";
    let combined = "process.roles=broker,controller";
    let joining = "controller.quorum.bootstrap.servers=127.0.0.1:9093";
    let configs = [
        (
            "static",
            combined,
            "controller.quorum.voters=1@127.0.0.1:9093",
        ),
        ("dynamic", combined, joining),
        ("listed", combined, joining),
        ("other", combined, joining),
        ("joining", combined, joining),
    ];
    for (name, roles, voters) in configs {
        let logs = directory.join(format!("{name}-logs"));
        let text = format!("{common}{roles}\n{voters}\nlog.dirs={}\n", logs.display());
        fs::write(directory.join(name), text).unwrap();
    }
    broker
}

const STORAGE_CALLS: &[&str] = &[
    "",
    "bogus",
    "info",
    "format -c {}/static",
    "format -t",
    "format -t abc -c {}/static --unknown",
    "format -t abc -c {}/static extra",
    "format -t abc -c {}/dynamic -s -N",
    "info -c {}/static",
    "format -t abc -c {}/static -r bogus",
    "format -t abc -c {}/static -f group.version=9",
    "format -t abc -c {}/static -f group.version=x",
    "format -t abc -c {}/static -f group.version",
    "format -t abc -c {}/static -f bogus=1",
    "format -t abc -c {}/static -f metadata.version=99",
    "format -t abc -c {}/static -f kraft.version=1",
    "format -t abc -c {}/static -r 3.9 -f metadata.version=21",
    "format -t abc -c {}/static -r 3.6 -f eligible.leader.replicas.version=1",
    "format -t abc -c {}/static -s",
    "format -t abc -c {}/static -r 3.4 -S SCRAM-SHA-256=[name=a,password=b]",
    "format -t abc -c {}/static -S alice",
    "format -t abc -c {}/static -S SCRAM-SHA-1=[name=a,password=b]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=name=a]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,password]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[password=b]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,saltedpassword=YCE=]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,salt=N3E=,saltedpassword=?]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,salt=?,password=b]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,password=b,y=1,x=2]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,password=b,iterations=x]",
    "format -t abc -c {}/static -S SCRAM-SHA-256=[name=a,password=b,iterations=-1]",
    "format -t abc -c {}/static -S SCRAM-SHA-512=[name=a,password=b,iterations=16385]",
    "format --cluster abc --config={}/static -r 3.9 -f transaction.version=0",
    "info -c {}/static",
    "format -t abc -c {}/static",
    "format -t abc -c {}/static -g",
    "format -t xyz -c {}/static -g",
    "format -t abc -c {}/dynamic",
    "format -t abc -c {}/dynamic -N -f kraft.version=0",
    "format -t abc -c {}/dynamic -I bogus",
    "format -t abc -c {}/dynamic -s",
    "info -c {}/dynamic",
    "format -t abc -c {}/listed -I 1@a:9093:AAAAAAAAAAAAAAAAAAAAAQ,2@b:9093:AAAAAAAAAAAAAAAAAAAAAg",
    "format -t abc -c {}/other -I 2@b:9093:AAAAAAAAAAAAAAAAAAAAAg",
    "format -t abc -c {}/joining -N",
    "version-mapping",
    "version-mapping -r 3.9",
    "version-mapping -r 3.3.1",
    "version-mapping -r bogus",
    "feature-dependencies",
    "feature-dependencies -f eligible.leader.replicas.version=1 -f metadata.version=17",
    "feature-dependencies -f transaction.version=2 -f bogus=1",
    "feature-dependencies -f transaction.version=9",
    "feature-dependencies -f transaction.version=x",
    "feature-dependencies -f metadata.version=99",
];

#[test]
fn scram_credentials_are_stored_as_by_kafka_storage() {
    skip_unless_barnabas!();
    let credentials = [
        "-S",
        "SCRAM-SHA-256=[name=alice,password=a=secret,salt=c2FsdA]",
        "-S",
        r#"SCRAM-SHA-512=[name="alice",password="other",salt="N3E=",iterations=16384,]"#,
        "-S",
        "SCRAM-SHA-512=[name=bob,iterations=8192,salt=N3E=,saltedpassword=YCE=]",
    ];
    let [mut built_in, mut stock] = [(); 2].map(|()| Broker::prepare(&[]));
    built_in.use_kafka_settings();
    stock.use_kafka_settings();
    let config = built_in.write_properties();
    let format = ["format", "-t", CLUSTER_ID, "-c", utf8(&config)];
    let formatted = run_built_in_tool("kafka-storage", &[&format[..], &credentials].concat(), b"");
    assert_eq!(formatted.status, "0", "{}", formatted.stderr);
    let key = Key::of_kafka().with_source(SOURCE).with_options(&[&stock]);
    let theirs = Recording::new("built_in_scram_credentials", key).read_or_record(|| {
        stock.format_with_kafka_storage(&credentials);
        last_bootstrap_records(&stock)
    });
    last_bootstrap_records(&built_in).assert_same_as(&theirs);

    built_in.restart();
    let users = ["--describe", "--entity-type", "users"];
    let listed = run_tool(&built_in, "kafka-configs", &users);
    let bob = "'bob' are SCRAM-SHA-512=iterations=8192";
    assert!(listed.contains(bob), "{listed}");
}

/// The values of the last three records of `bootstrap.checkpoint`, in hexadecimal digits.
fn last_bootstrap_records(broker: &Broker) -> Transcript {
    let file = fs::read(broker.log_dir().join("bootstrap.checkpoint")).unwrap();
    let batches = RecordBatchDecoder::decode_all(&mut Bytes::from(file)).unwrap();
    let records = batches.into_iter().flat_map(|batch| batch.records);
    let values: Vec<_> = records
        .filter(|it| !it.control)
        .map(|it| it.value)
        .collect();
    let mut transcript = Transcript::default();
    for value in &values[values.len() - 3..] {
        transcript.push("a credential", format!("{:x}", value.as_ref().unwrap()));
    }
    transcript
}

#[test]
fn records_are_written_and_read_as_with_kafkas_console_tools() {
    skip_unless_barnabas!();
    let mut steps = produce_steps();
    steps.extend(unchanged_since_4_1(consume_steps()));
    let topic = topics("--create --topic lines");
    steps.push(topic);
    let records = MORE_PRODUCER_CALLS.iter();
    steps.extend(records.map(|(arguments, input)| produce(arguments, input)));
    steps.extend(calls("kafka-console-consumer", MORE_CONSUMER_CALLS));
    steps.extend([
        step("kafka-console-producer --topic lines"),
        step("kafka-console-consumer --topic lines"),
    ]);
    assert_same_output_as_kafkas_tools(
        "built_in_console_tools",
        SOURCE,
        Broker::start,
        &steps,
        mask,
    );
}

/// Kafka's tool delivers fewer of these lines, so it is no reference here.
#[test]
fn a_line_that_is_too_large_costs_only_itself() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let too_large = "x".repeat(400);
    let lines: String = (0..40).map(|n| format!("line {n}\n")).collect();
    let outputs = run_built_in_steps(
        &broker,
        &[
            topics("--create --topic small --config max.message.bytes=300"),
            produce("--topic small", &lines),
            produce("--topic small", &format!("before\n{too_large}\nbehind\n")),
            calls(
                "kafka-console-consumer",
                &["--topic small --from-beginning --max-messages 42"],
            )
            .remove(0),
        ],
    );
    assert!(outputs[2].stderr.contains("RecordTooLargeException"));
    assert_eq!(outputs[3].stdout, format!("{lines}before\nbehind\n"));
}

const MORE_PRODUCER_CALLS: &[(&str, &str)] = &[
    (
        "--topic lines --property parse.key=true",
        "k\tv\nnone\nk\tv\n",
    ),
    (
        "--topic lines --property parse.key=true --property ignore.error=true",
        "k\tv\nnone\n",
    ),
    ("--topic lines --property parse.headers=true", "h\tv\n"),
    (
        "--topic lines --property parse.headers=true --property headers.delimiter=| --property \
         headers.separator=; --property headers.key.separator==",
        "h=1;i=|v\n",
    ),
    (
        "--topic lines --property parse.headers=true --property headers.delimiter=,",
        "h:1,v\n",
    ),
    (
        "--topic lines --timeout 5 --batch-size 10 --message-send-max-retries 1",
        "a\nb\nc\n",
    ),
    ("--topic lines --sync --max-block-ms 30000", "d\n"),
    ("--topic a/b --sync --max-block-ms 30000", "never\n"),
    ("--topic lines --batch-size x", "never\n"),
    ("--topic lines --compression-codec bogus", "never\n"),
    ("--topic lines --request-required-acks 5", "never\n"),
    ("--topic lines --producer-property linger.ms=abc", "never\n"),
    ("--topic lines --unknown", "never\n"),
    ("--topic", "never\n"),
    ("", "never\n"),
    ("--version", ""),
];

const MORE_CONSUMER_CALLS: &[&str] = &[
    "--topic lines --from-beginning --max-messages 8 --property print.key=true --property \
     print.headers=true",
    "--include l.*s --from-beginning --max-messages 8 --enable-systest-events",
    "--topic lines --group g --from-beginning --max-messages 2",
    "--topic lines --group g --from-beginning --max-messages 2",
    "--topic lines --group g --max-messages 1 --consumer-property enable.auto.commit=false",
    "--topic lines --group g --max-messages 1 --property print.offset=true",
    "--topic lines --consumer-property auto.offset.reset=earliest --max-messages 1",
    "--topic lines --consumer-property auto.offset.reset=none --timeout-ms 2000",
    "--topic lines --partition 0 --offset EARLIEST --max-messages 1",
    "--topic missing --timeout-ms 500",
    "--topic lines --partition 0 --from-beginning --max-messages 1 --value-deserializer \
     org.apache.kafka.common.serialization.LongDeserializer",
    "--topic lines --partition 0 --from-beginning --max-messages 1 --isolation-level bogus",
    "--include ( --timeout-ms 500",
    "--topic lines --include lines",
    "--topic lines --offset 1",
    "--topic lines --partition 0 --offset x",
    "--topic lines --partition 0 --group g",
    "--topic lines --group g --consumer-property group.id=h",
    "--topic lines --from-beginning --consumer-property auto.offset.reset=latest",
    "--partition 0",
    "--topic lines --unknown",
    "--topic",
    "",
    "--version",
];

#[test]
fn groups_are_managed_as_with_kafka_consumer_groups() {
    skip_unless_barnabas!();
    let new_broker = || {
        let broker = Broker::start_with(group_steps::SETTINGS);
        for (name, text) in [
            ("offsets.csv", "tb,0,3\n"),
            ("groups.csv", "cg,tb,0,2\nnew,\"ta\",1,99\n"),
        ] {
            fs::write(broker.directory().join(name), text).unwrap();
        }
        broker
    };
    let readers = [
        "--topic tb --group cg --from-beginning --max-messages 4",
        "--topic ta --group cg --from-beginning --max-messages 3",
    ];
    let steps = [
        topics_with_records(),
        groups(&[
            "--list",
            "--describe --group missing",
            "--describe --all-groups",
        ]),
        calls("kafka-console-consumer", &readers),
        groups(&group_steps::LISTS),
        groups(&group_steps::DESCRIPTIONS),
        groups(&group_steps::RESETS),
        groups(MORE_GROUP_CALLS),
        groups(&group_steps::DELETIONS),
        vec![
            step("kafka-consumer-groups --list"),
            step("kafka-consumer-groups --validate-regex a.*"),
            step("kafka-consumer-groups --validate-regex '(a'"),
        ],
    ]
    .concat();
    assert_same_output_as_kafkas_tools(
        "built_in_groups",
        SOURCE,
        new_broker,
        &steps,
        |broker, text| {
            // Kafka's tool reads a plan without groups first, and prints why that fails.
            let is_exception = |line: &&str| {
                line.starts_with("com.fasterxml.jackson.") || line.starts_with("at [Source: ")
            };
            let text = group_steps::mask(broker, text);
            let lines: Vec<&str> = text.lines().filter(|line| !is_exception(line)).collect();
            sort_lines(lines.join("\n").trim_end())
        },
    );
}

const MORE_GROUP_CALLS: &[&str] = &[
    "--group cg --reset-offsets --from-file {directory}/offsets.csv --dry-run",
    "--group cg --reset-offsets --from-file {directory}/offsets.csv --execute",
    "--group cg --group new --reset-offsets --from-file {directory}/groups.csv --execute",
    "--group cg --reset-offsets --from-file {directory}/missing --execute",
    "--group other --group cg --reset-offsets --from-file {directory}/groups.csv --dry-run",
    "--describe --group cg",
    "--all-groups --reset-offsets --all-topics --to-current --export --dry-run",
    "--group cg --reset-offsets --topic ta:0,x --to-latest --dry-run",
    "--group cg --reset-offsets --topic ta:0:1 --to-latest --dry-run",
    "--group fresh --reset-offsets --topic ta --shift-by 1 --dry-run",
    "--group fresh --reset-offsets --topic ta --to-current --dry-run",
    "--group cg --reset-offsets --topic ta --shift-by x --dry-run",
    "--group cg --reset-offsets --topic ta --to-datetime 2020 --dry-run",
    "--group cg --reset-offsets --topic ta --to-datetime 2020-01-01T00:00:00 --dry-run",
    "--group cg --reset-offsets --topic ta --to-datetime 2020-01-01T00:00:00.000+02:00 --dry-run",
    "--group cg --reset-offsets --topic ta --by-duration x --dry-run",
    "--group cg --reset-offsets --topic ta",
    "--group cg --reset-offsets --to-latest",
    "--group cg --reset-offsets --topic ta --to-latest --to-earliest",
    "--group cg --reset-offsets --topic ta --to-latest --dry-run --execute",
    "--reset-offsets --topic ta --to-latest",
    "--describe",
    "--describe --group cg --all-groups",
    "--describe --group cg --members --state",
    "--describe --group cg --state stable",
    "--describe --group cg --topic ta",
    "--list --describe --group cg",
    "--list --group cg",
    "--list --timeout x",
    "--delete",
    "--delete --group cg --topic ta",
    "--delete-offsets --group cg",
    "",
    "--version",
];

mod release {
    use super::*;

    /// Apache Kafka and then Barnabas start on a directory that the built-in tool has formatted.
    #[test]
    fn formatted_directories_are_valid_for_both_brokers() {
        skip_unless_barnabas!();
        for has_static_voters in [true, false] {
            let mut broker = Broker::prepare(&[]);
            broker.use_kafka_settings();
            let mut arguments = vec!["format", "--cluster-id", "JcR5cyqYRb6uV7VINHmQ1g"];
            if !has_static_voters {
                broker.use_dynamic_voters();
                arguments.push("--standalone");
            }
            let config = broker.write_properties();
            arguments.extend(["--config", config.to_str().unwrap()]);
            let formatted = run_built_in_tool("kafka-storage", &arguments, b"");
            assert_eq!(formatted.status, "0", "{}", formatted.stderr);
            for kind in [BrokerKind::ApacheKafka, BrokerKind::Barnabas] {
                broker.switch_to(kind);
                broker.restart();
                broker.stop();
            }
        }
    }

    /// Both tools describe the same members, so that even the widths of the columns are equal.
    #[test]
    fn members_are_described_as_with_kafka_consumer_groups() {
        skip_unless_barnabas!();
        let mut tools = StockTools::start();
        let broker = Broker::start_with(group_steps::SETTINGS);
        run_built_in_steps(&broker, &topics_with_records());
        for protocol in ["classic", "consumer"] {
            let member = start_reader(&broker, protocol);
            let steps = groups(&[
                "--list --state --type",
                "--describe --group active",
                "--describe --group active --offsets --verbose",
                "--describe --group active --members",
                "--describe --group active --members --verbose",
                "--describe --group active --state",
                "--describe --group active --state --verbose",
                "--group active --delete",
                "--group active --delete-offsets --topic tb",
                "--group active --reset-offsets --topic tb --to-earliest --execute",
            ]);
            assert_same_output_for(&broker, &mut tools, &steps, |_, text| sort_lines(text));
            member.signal(Signal::SIGTERM);
            member.wait_for_exit(group_steps::LIMIT);
            run_built_in_steps(&broker, &groups(&["--group active --delete"]));
        }
    }
}
