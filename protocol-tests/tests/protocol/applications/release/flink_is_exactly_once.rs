//! Flink's source and sink for Kafka. The sink resumes transactions of an earlier producer, which
//! the clients of Kafka never do.

use std::process::Command;

use protocol_tests::applications::{jars_of, java_with};
use protocol_tests::installation::tests_dir;
use protocol_tests::process::{RunningProgram, TOOL_LIMIT, run};

use super::kills::{check_copy, start_cluster, start_producer};

#[test]
fn a_job_that_fails_copies_each_record_once_while_nodes_are_killed() {
    let classes = tempfile::tempdir().unwrap();
    let jars = jars_of("flink");
    let mut javac = Command::new("javac");
    javac.args(["-proc:none", "-cp"]).arg(&jars);
    javac.arg("-d").arg(classes.path());
    javac.arg(tests_dir().join("java/flink/FlinkCopy.java"));
    run("javac", &mut javac, b"", TOOL_LIMIT).expect_success();

    let mut cluster = start_cluster(&["input", "output"]);
    let mut java = java_with(&[jars, classes.path().into()]);
    java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
    java.arg(format!("-Djava.io.tmpdir={}", classes.path().display()));
    java.args(["FlinkCopy", &cluster.bootstrap(), "input", "output"]);
    let job = RunningProgram::start("Flink", &mut java);
    let producer = start_producer(&cluster, "input");
    check_copy(&mut cluster, producer, |it| it.to_string(), &job, "output");
    assert!(job.output().matches("fails on purpose").count() > 1);
}
