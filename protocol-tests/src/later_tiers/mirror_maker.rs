//! MirrorMaker 2 of Apache Kafka 4.1, as `connect-mirror-maker.sh` starts it.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::KafkaRelease;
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

/// Each of these is 2 or 3 by default.
const FOR_SINGLE_BROKERS: &str = "
replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
offset-syncs.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
";

/// Starts it between two clusters of one broker each. Its file is written to `directory`.
pub fn start(directory: &Path, properties: &str) -> RunningProgram {
    let jars = tools_dir().join("mirror-maker");
    assert!(
        jars.exists(),
        "{} does not exist: run scripts/install-test-tools mirror-maker",
        jars.display()
    );
    let file = directory.join("mm2.properties");
    fs::write(&file, format!("{properties}{FOR_SINGLE_BROKERS}")).unwrap();
    let logging = tools_dir().join("log4j2-tools.properties");
    let kafka = KafkaRelease::V4_1.jars();
    let mut java = Command::new("java");
    java.args(JAVA_OPTIONS);
    java.arg(format!("-Dlog4j2.configurationFile={}", logging.display()));
    java.arg("-cp");
    java.arg(format!("{}/*:{}/*", kafka.display(), jars.display()));
    java.arg("org.apache.kafka.connect.mirror.MirrorMaker");
    RunningProgram::start("MirrorMaker 2", java.arg(file))
}
