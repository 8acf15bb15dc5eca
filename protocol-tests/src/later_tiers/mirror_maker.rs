//! MirrorMaker 2 of Apache Kafka 4.1, as `connect-mirror-maker.sh` starts it.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::KafkaRelease;
use crate::applications::jars_of;
use crate::process::RunningProgram;
use crate::tools::tools_dir;

/// The options that Kafka's scripts give to the virtual machine.
const JAVA_OPTIONS: [&str; 7] = [
    "-Xms256M",
    "-Xmx2G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
];

/// The prefixes of its options `replication.factor`, each of which is 2 or 3 by default.
const KINDS_OF_TOPICS: [&str; 7] = [
    "",
    "checkpoints.topic.",
    "heartbeats.topic.",
    "offset-syncs.topic.",
    "config.storage.",
    "offset.storage.",
    "status.storage.",
];

/// Starts it with this many replicas for each topic. Its file is written to `directory`.
pub fn start(directory: &Path, properties: &str, replicas: i16) -> RunningProgram {
    let factors = KINDS_OF_TOPICS.map(|it| format!("\n{it}replication.factor = {replicas}"));
    let file = directory.join("mm2.properties");
    fs::write(&file, format!("{properties}{}", factors.concat())).unwrap();
    let logging = tools_dir().join("log4j2-tools.properties");
    let kafka = KafkaRelease::V4_1.jars();
    let mut java = Command::new("java");
    java.args(JAVA_OPTIONS);
    java.arg(format!("-Dlog4j2.configurationFile={}", logging.display()));
    java.arg("-cp");
    java.arg(format!(
        "{}/*:{}",
        kafka.display(),
        jars_of("mirror-maker").display()
    ));
    java.arg("org.apache.kafka.connect.mirror.MirrorMaker");
    RunningProgram::start("MirrorMaker 2", java.arg(file))
}
