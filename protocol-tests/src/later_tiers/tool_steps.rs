//! Calls of Kafka's command-line tools whose output several tests compare.

use crate::Broker;
use crate::stock::{ToolCall, calls, mask_after, mask_broker, step, step_with_input};

/// Replaces what differs between any two brokers, such as ports and ids.
pub fn mask(broker: &Broker, text: &str) -> String {
    let text = mask_broker(broker, text);
    // Apache Kafka has a controller listener, which the Barnabas node does not need.
    let lines = text
        .lines()
        .filter(|line| !line.starts_with("CurrentVoters:"));
    let mut text: String = lines.map(|line| format!("{line}\n")).collect();
    // The position of the metadata log depends on how many records each broker writes to it.
    for label in [
        "Cluster ID: ",
        "Epoch: ",
        "ClusterId:              ",
        "HighWatermark:          ",
        "TopicId: ",
        "CreateTime:",
        "LogAppendTime:",
        "topic id ",
        "directories=[",
    ] {
        text = mask_after(&text, label);
    }
    if text.starts_with("NodeId\t") {
        text = text.lines().map(mask_quorum_positions).collect();
    }
    text
}

/// Masks offsets and times in a row of kafka-metadata-quorum, and removes its padding.
fn mask_quorum_positions(row: &str) -> String {
    let cells = row.split('\t').enumerate().map(|(column, cell)| {
        let is_figure = cell.starts_with(|first: char| first.is_ascii_digit());
        let is_own = matches!(column, 2 | 4 | 5) && is_figure;
        if is_own { "N" } else { cell.trim_end() }
    });
    let cells: Vec<_> = cells.collect();
    cells.join("|") + "\n"
}

/// A call of kafka-topics.
pub fn topics(arguments: &str) -> ToolCall {
    calls("kafka-topics", &[arguments]).remove(0)
}

/// Calls of kafka-topics with valid and invalid arguments.
pub fn topic_steps() -> Vec<ToolCall> {
    let long = "x".repeat(249);
    let too_long = "x".repeat(250);
    let mut steps: Vec<ToolCall> = [
        "--list",
        "--describe",
        "--create --topic a --partitions 3 --replication-factor 1",
        "--create --topic b",
        "--create --topic a --partitions 3",
        "--create --topic a --if-not-exists",
        "--create --topic dots.and_under --partitions 2 --config retention.ms=12345 --config cleanup.policy=compact,delete",
        // Regression test for KAFKA-13743.
        "--create --topic dots_and.under",
        "--create --topic low --config min.insync.replicas=2",
        "--create --topic assigned --replica-assignment 1,1",
        // Regression test for KAFKA-6973.
        "--create --topic w --config foo=bar",
        "--create --topic w --config retention.ms=abc",
        "--create --topic w --config cleanup.policy=foo",
        "--create --topic w --config compression.type=foo",
        "--create --topic w --config message.timestamp.type=x",
        // Regression test for redpanda-data/redpanda #6036.
        "--create --topic w --config segment.bytes=10",
        "--create --topic w --config segment.ms=0",
        "--create --topic w --config max.message.bytes=-1",
        "--create --topic w --config min.cleanable.dirty.ratio=1.5",
        "--create --topic w --config retention.ms=",
        "--create --topic w --config min.insync.replicas=0",
        "--create --topic w --config remote.storage.enable=true",
        "--create --topic w --config leader.replication.throttled.replicas=abc",
        "--create --topic w --config unclean.leader.election.enable=maybe",
        "--create --topic w --config message.format.version=2.0",
        "--create --topic w --replica-assignment 1:1",
        "--create --topic w --replica-assignment 7",
        "--create --topic w --replica-assignment 1,7",
        "--create --topic w --replica-assignment 1:7,1",
        "--create --topic w --replica-assignment -1",
        "--create --topic w --replication-factor 3",
        "--create --topic w --replication-factor 0",
        "--create --topic w --partitions 0",
        "--create --topic w --partitions -5",
        "--create --topic w --partitions 10001",
        // Regression test for KAFKA-4893.
        "--create --topic a/b",
        "--create --topic .",
        "--create --topic ..",
        "--create --topic 'a b'",
        "--create --topic ''",
        "--create --topic __consumer_offsets_not",
        "--create --topic __cluster_metadata",
        "@partitions a 3",
        "@partitions assigned 2",
        "@partitions low 1",
        "@partitions dots.and_under 2",
        "--describe",
        "--describe --topic a",
        "--describe --topic a|low",
        "--describe --topic missing",
        "--describe --topic missing --if-exists",
        "--describe --exclude-internal",
        "--describe --under-replicated-partitions",
        "--describe --unavailable-partitions",
        "--describe --at-min-isr-partitions",
        "--describe --under-min-isr-partitions",
        "--describe --topics-with-overrides",
        "--describe --partition-size-limit-per-response 1",
        "--describe --topic a --partition-size-limit-per-response 2",
        "--describe --topic-id {id:a}",
        "--describe --topic-id AAAAAAAAAAAAAAAAAAAAAA",
        "--describe --topic-id 12345678901234567890zz",
        "--describe --topic-id bogus",
        "--list",
        "--list --exclude-internal",
        "--list --topic a.*",
        "--alter --topic a --partitions 5",
        "@partitions a 5",
        "--alter --topic a --partitions 5",
        "--alter --topic a --partitions 2",
        "--alter --topic a --partitions 0",
        "--alter --topic missing --partitions 2",
        "--alter --topic missing --partitions 2 --if-exists",
        "--alter --topic b --partitions 3 --replica-assignment 1,1,1",
        "@partitions b 3",
        "--alter --topic b --partitions 4 --replica-assignment 1,1,1,9",
        "--alter --topic b --partitions 5 --replica-assignment 1,1,1,1",
        "--describe --topic b",
        "--alter --topic low|assigned --partitions 4",
        "@partitions low 4",
        "@partitions assigned 4",
        "--describe --topic low",
        "--delete --topic missing",
        "--delete --topic missing --if-exists",
        "--delete --topic assigned",
        "@gone assigned",
        "--describe --topic assigned",
        "--create --topic assigned",
        "@partitions assigned 1",
    ]
    .iter()
    .map(|line| if line.starts_with('@') { step(line) } else { topics(line) })
    .collect();
    steps.push(topics(&format!("--create --topic {long}")));
    steps.push(topics(&format!("--create --topic {too_long}")));
    steps.push(step(&format!("@partitions {long} 1")));
    steps.push(topics(&format!("--delete --topic {long}")));
    steps.push(step(&format!("@gone {long}")));
    steps
}

/// A call of kafka-console-producer.
pub fn produce(arguments: &str, input: &str) -> ToolCall {
    let line = format!("kafka-console-producer --bootstrap-server {{bootstrap}} {arguments}");
    step_with_input(&line, input)
}

/// Creates the topics `c`, `appended` and `made` and writes records to them.
pub fn produce_steps() -> Vec<ToolCall> {
    let mut steps = vec![
        topics("--create --topic c --partitions 1"),
        topics("--create --topic appended --config message.timestamp.type=LogAppendTime"),
        step("@partitions c 1"),
        step("@partitions appended 1"),
        produce("--topic c", "plain\n\nthird ünï\n"),
        produce(
            "--topic c --property parse.key=true --property key.separator=|",
            "k|v\nk2|\n|v3\n",
        ),
        produce(
            "--topic c --property parse.key=true --property parse.headers=true",
            "h:1,i:2\tk\tv\n",
        ),
        produce(
            "--topic c --property parse.key=true --property null.marker=NULL",
            "NULL\tv\nk\tNULL\n",
        ),
        produce("--topic c --sync --request-required-acks 1", "sync\n"),
        produce(
            "--topic c --request-required-acks 0 --producer-property enable.idempotence=false",
            "none\n",
        ),
        produce("--topic appended", "now\n"),
        // The topic is created automatically by the first record.
        produce("--topic made", "made\n"),
        produce("--topic 'a b' --max-block-ms 30000", "never\n"),
    ];
    for codec in ["gzip", "snappy", "lz4", "zstd", "none"] {
        steps.push(produce(
            &format!("--topic c --compression-codec {codec}"),
            codec,
        ));
    }
    steps
}

/// Reads the records of [`produce_steps`].
pub fn consume_steps() -> Vec<ToolCall> {
    let lines = [
        "--topic c --partition 0 --from-beginning --max-messages 15",
        "--topic c --partition 0 --offset earliest --max-messages 2",
        "--topic c --partition 0 --offset 4 --max-messages 3 --property print.key=true",
        "--topic c --partition 0 --offset latest --timeout-ms 300",
        "--topic c --partition 0 --offset 1000 --timeout-ms 1500",
        "--topic c --partition 0 --offset 16 --timeout-ms 300",
        "--topic c --partition 0 --from-beginning --max-messages 16 --property print.key=true --property print.offset=true --property print.partition=true --property print.headers=true --property print.timestamp=true",
        "--topic c --partition 0 --from-beginning --max-messages 9 --property print.key=true --property print.value=false --property key.separator=@ --property line.separator=! --property null.literal=NIL",
        "--topic c --partition 0 --offset 6 --max-messages 1 --property print.headers=true --property headers.separator=;",
        "--topic c --partition 0 --from-beginning --max-messages 15 --isolation-level read_committed",
        "--topic c --partition 0 --from-beginning --max-messages 2 --formatter org.apache.kafka.tools.consumer.LoggingMessageFormatter",
        "--topic c --partition 0 --from-beginning --max-messages 2 --formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter",
        "--topic c --partition 0 --offset 3 --max-messages 1 --property print.key=true --property key.deserializer=org.apache.kafka.common.serialization.StringDeserializer",
        "--topic c --partition 0 --offset 3 --max-messages 2 --property print.epoch=true --property print.headers=true --property headers.deserializer=org.apache.kafka.common.serialization.StringDeserializer",
        "--topic c --partition 0 --offset 3 --max-messages 2 --property value.deserializer=org.apache.kafka.common.serialization.StringDeserializer --skip-message-on-error",
        "--topic c --partition 0 --offset 3 --max-messages 1 --formatter-property print.offset=true --command-property fetch.max.bytes=1",
        "--topic c --partition 9 --from-beginning --timeout-ms 1000",
        "--topic appended --partition 0 --from-beginning --max-messages 1 --property print.timestamp=true",
        "--topic made --partition 0 --from-beginning --max-messages 1",
    ];
    calls("kafka-console-consumer", &lines)
}

/// Calls of kafka-get-offsets after [`topic_steps`] and [`produce_steps`].
pub fn offset_steps() -> Vec<ToolCall> {
    let lines = [
        "",
        "--topic c",
        "--topic c --time earliest",
        "--topic c --time latest",
        "--topic c --time -1",
        "--topic c --time -2",
        "--topic c --time max-timestamp",
        "--topic c --time -4",
        "--topic c --time earliest-local",
        "--topic c --time latest-tiered",
        "--topic c --time 0",
        "--topic c --time 99999999999999",
        "--topic c --time -6",
        "--topic c --time bogus",
        "--topic b --time max-timestamp",
        "--topic b --partitions 0,2",
        "--topic b --partitions 9",
        "--topic-partitions a:0,b:1-,dots.*:0-2",
        "--topic-partitions c",
        "--topic missing",
        "--exclude-internal-topics",
    ];
    calls("kafka-get-offsets", &lines)
}

/// Deletes some of the topics of [`topic_steps`].
pub fn end_steps() -> Vec<ToolCall> {
    vec![
        topics("--delete --topic (low|dots.*)"),
        step("@gone low"),
        step("@gone dots.and_under"),
        topics("--list"),
    ]
}

/// Calls of kafka-configs for the topics `ta` and `tb`.
pub fn config_steps() -> Vec<ToolCall> {
    let lines = [
        "--entity-type topics --entity-name ta --describe",
        "--entity-type topics --entity-name ta --describe --all",
        "--entity-type topics --entity-name ta --alter --add-config retention.ms=9999000,max.message.bytes=2000000",
        "--entity-type topics --entity-name ta --describe",
        "--topic ta --describe",
        "--entity-type topics --entity-name ta --alter --add-config cleanup.policy=[compact,delete]",
        "--entity-type topics --entity-name ta --alter --delete-config max.message.bytes",
        "--entity-type topics --entity-name ta --alter --delete-config max.message.bytes",
        "--entity-type topics --entity-name ta --alter --delete-config nothing.known",
        "--entity-type topics --entity-name ta --alter --add-config retention.ms=abc",
        "--entity-type topics --entity-name ta --alter --add-config foo.bar=1",
        "--entity-type topics --entity-name ta --alter --add-config cleanup.policy=foo",
        "--entity-type topics --entity-name ta --alter --add-config retention.ms=1,segment.ms=0",
        "--entity-type topics --entity-name ta --describe",
        "--entity-type topics --describe",
        "--entity-type topics --entity-name missing --describe",
        "--entity-type topics --entity-name missing --alter --add-config retention.ms=1",
        "--entity-type brokers --entity-name 1 --describe",
        "--entity-type brokers --entity-default --describe",
        "--entity-type brokers --describe",
        "--entity-type brokers --entity-name 1 --alter --add-config log.retention.ms=77777000",
        "--entity-type brokers --entity-default --alter --add-config log.retention.ms=88888000,background.threads=11",
        "--entity-type brokers --entity-name 1 --describe",
        "--entity-type brokers --entity-default --describe",
        "--entity-type topics --entity-name tb --describe --all",
        "--entity-type brokers --entity-name 1 --alter --delete-config log.retention.ms",
        "--entity-type brokers --entity-default --alter --delete-config log.retention.ms,background.threads",
        "--entity-type brokers --entity-name 1 --alter --add-config node.id=7",
        "--entity-type brokers --entity-name 1 --alter --add-config num.partitions=7",
        "--entity-type brokers --entity-name 1 --alter --add-config num.io.threads=0",
        "--entity-type brokers --entity-name 1 --alter --add-config foo.bar=7",
        "--entity-type brokers --entity-name 9 --describe",
        "--entity-type brokers --entity-name abc --describe",
        "--entity-type broker-loggers --entity-name 1 --alter --add-config kafka.nothing=DEBUG",
        "--entity-type broker-loggers --entity-name 1 --alter --add-config kafka.server.KafkaApis=LOUD",
        "--entity-type groups --entity-name g --alter --add-config consumer.session.timeout.ms=50000",
        "--entity-type groups --entity-name g --alter --add-config consumer.session.timeout.ms=1",
        "--entity-type client-metrics --entity-name m --alter --add-config interval.ms=10000,metrics=[a.,b.]",
        "--entity-type client-metrics --entity-name m --describe",
        "--entity-type client-metrics --describe",
        "--entity-type client-metrics --entity-name m --alter --add-config interval.ms=1",
    ];
    calls("kafka-configs", &lines)
}
