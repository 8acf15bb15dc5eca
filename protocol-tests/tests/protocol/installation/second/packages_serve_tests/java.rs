//! The jar.

use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::thread;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use protocol_tests::process::RunningProgram;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::wait_until;

use super::container::{DevContainer, SECOND_CLUSTER, check_refusal_of_a_foreign_port};
use super::project::{LIMIT, Project};

const JAVA: &str = r#"java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$TMPDIR""#;
const RESET_TESTS: &str = "-c 'ResetTest$ByDefault' -c 'ResetTest$KeptTopic' -c 'ResetTest$None'";

const PARALLEL: &str = "--config junit.jupiter.execution.parallel.enabled=true \
                        --config junit.jupiter.execution.parallel.mode.default=concurrent";

fn project() -> Project {
    Project::with_package(
        "jar",
        r#"javac -J-XX:TieredStopAtLevel=1 -proc:none -d classes -cp "./*:$TOOLS/spring/*" \
                 "$SOURCE"/{examples/{junit/src/*/*,spring/src/*/*/*},protocol-tests/packages/java}/*.java"#,
    )
}

/// The command that runs tests with the jars of a part of the test tools.
fn junit(jars: &str, selection: &str) -> String {
    format!(
        r#"{JAVA} -cp "classes:./*:$TOOLS/{jars}/*" \
             org.junit.platform.console.ConsoleLauncher execute --details summary {selection}"#
    )
}

/// The command that runs a program with Kafka's client, but with neither JUnit nor Spring.
fn plain_program(options: &str) -> String {
    format!(
        r#"KAFKA_PASSWORD=secret {JAVA} -ea {options} \
             -cp "classes:./*:$(printf %s: "$TOOLS"/junit-example/{{kafka-clients,slf4j-api}}-*)" PlainProgram 2>&1"#
    )
}

#[track_caller]
fn assert_contains(output: &str, text: &str) {
    assert!(output.contains(text), "no {text:?} in:\n{output}");
}

#[track_caller]
fn assert_warns_of_the_mistyped_option(output: &str) {
    let mut warnings = output
        .lines()
        .filter(|it| it.contains("[WARNING] Barnabas: "));
    assert!(
        warnings.any(|it| it.contains("auto.create.topic.enable")),
        "{output}"
    );
}

/// Checks how many reports name each topic, and that there are no others.
#[track_caller]
fn assert_reports(output: &str, counts: &[(&str, usize)]) {
    let without_log = |text| str::split(text, "Log of Barnabas:").next().unwrap();
    let reports = Vec::from_iter(output.split("Report of Barnabas").skip(1).map(without_log));
    for (topic, count) in counts {
        let found = reports.iter().filter(|it| it.contains(topic)).count();
        assert_eq!(found, *count, "reports with {topic} in:\n{output}");
    }
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    assert_eq!(reports.len(), total, "{output}");
}

#[track_caller]
fn check_spring_application(project: &Project, rounds: u32) {
    let tests = junit(
        "spring",
        "-c example.InboxTest -c ApplicationTest -c 'ApplicationTest$NewProtocol'",
    );
    project.expect(
        &format!("ROUNDS={rounds} {tests}"),
        &format!(" {} tests successful", 2 * rounds + 1),
    );
}

#[test]
fn the_jar_serves_junit_and_spring() {
    skip_unless_barnabas!();
    let project = project();
    let tests = format!("-c GreetingsTest -c PackageTest -T failure -T hang {PARALLEL}");
    project.expect(&junit("junit-example", &tests), " 7 tests successful");
    project.check_failure_and_kill(&junit("junit-example", "-c PackageTest -t $CASE"));
    check_spring_application(&project, 4);
}

#[test]
fn java_tests_choose_their_cluster_and_its_reset() {
    skip_unless_barnabas!();
    let project = project();
    check_the_builder_alone(&project);
    check_advice_without_a_cluster(&project);

    let tests = junit(
        "spring",
        &format!("{RESET_TESTS} -c SettingsTest -c AnnouncerTest -c DynamicPropertyTest"),
    );
    let output = project.run(&format!("RUNS=1 {tests} 2>&1"));
    assert_contains(&output, " 10 tests successful");
    assert_warns_of_the_mistyped_option(&output);
    assert_reports(&output, &[]);
}

fn check_the_builder_alone(project: &Project) {
    let output = project.run(&plain_program(""));
    assert_contains(&output, "all checks passed");
    assert_warns_of_the_mistyped_option(&output);
}

fn check_advice_without_a_cluster(project: &Project) {
    let on_a_mac = plain_program("-Dos.name='Mac OS X' -Dos.arch=aarch64");
    let only_java = r#"mkdir path; ln -s "$(command -v java)" path; PATH=$PWD/path"#;
    let output = project.run_failing(&format!("{only_java}; {on_a_mac}"));
    assert_contains(&output, "no binary for darwin-arm64");
    assert_contains(&output, "BARNABAS_CONTROL_URL");

    let silent_server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent_server.local_addr().unwrap();
    thread::spawn(move || silent_server.incoming().for_each(drop));
    let variable = format!("BARNABAS_CONTROL_URL=http://{address}/test");
    let output = project.run_failing(&format!("{variable} {}", plain_program("")));
    assert_contains(&output, &variable);
}

#[test]
fn failed_java_tests_explain_themselves_and_leave_nothing() {
    skip_unless_barnabas!();
    let project = project();
    check_failures_in_junit(&project);
    check_failures_in_spring(&project);
    check_kill_of_the_process_group(&project);
}

fn check_failures_in_junit(project: &Project) {
    let classes = "$(printf -- '-c FailureTest$%s ' SharedCluster OwnCluster SetUp Constructor)";
    let output = project.run_failing(&junit("junit-example", classes));
    assert_contains(&output, " 1 tests successful");
    assert_contains(&output, " 6 tests failed");
    assert_contains(&output, "the wait was interrupted: true");
    assert_reports(
        &output,
        &[
            ("of-shared-cluster", 3),
            ("of-own-cluster", 2),
            ("of-before-all", 1),
            ("of-constructor", 1),
        ],
    );
}

fn check_failures_in_spring(project: &Project) {
    let classes =
        "$(printf -- '-c SpringFailureTest$%s ' InABean InARunner InBeforeAll WithTheExtension)";
    let output = project.run_failing(&junit("spring", classes));
    assert_reports(
        &output,
        &[
            ("of-bean", 1),
            ("of-runner", 1),
            ("of-before-all", 1),
            ("of-extension", 1),
        ],
    );
    assert_eq!(output.matches("Log of Barnabas:").count(), 4, "{output}");
}

fn check_kill_of_the_process_group(project: &Project) {
    wait_until("the earlier clusters are gone", || {
        project.files_of_clusters() == 0
    });
    let command = junit("junit-example", "-c PackageTest -t hang");
    let runner = RunningProgram::start(
        &command,
        project.shell(&format!("exec {command}")).process_group(0),
    );
    runner.wait_for_line(0, |it| it.contains("hanging with"), LIMIT);
    assert_eq!(project.files_of_clusters(), 1);
    killpg(Pid::from_raw(runner.pid()), Signal::SIGKILL).unwrap();
    wait_until("the data directory is gone", || {
        project.files_of_clusters() == 0
    });
}

#[test]
fn java_tests_attach_to_a_container() {
    skip_unless_barnabas!();
    let Some(container) = DevContainer::start() else {
        return;
    };
    let project = project();
    let variables = container.variables();
    let tests = junit(
        "spring",
        &format!("-c GreetingsTest {RESET_TESTS} -c AnnouncerTest"),
    );
    project.expect(
        &format!("{variables}; RUNS=1 {tests}"),
        " 8 tests successful",
    );

    let failures = junit(
        "junit-example",
        "-c 'FailureTest$SharedCluster' -c SettingsTest",
    );
    let output = project.run_failing(&format!("{variables}; {failures}"));
    assert_contains(&output, " 1 tests successful");
    assert_reports(&output, &[("of-shared-cluster", 3)]);
    assert_contains(
        &output,
        "Cannot attach to the cluster of BARNABAS_CONTROL_URL=",
    );
    assert_contains(&output, "--first-node-id");
    let two_clusters = junit("junit-example", "-c TwoClustersTest");
    let output = project.run_failing(&format!("{variables}; {two_clusters}"));
    assert_contains(&output, SECOND_CLUSTER);
    check_refusal_of_a_foreign_port(&project, &junit("junit-example", "-c GreetingsTest"));
}

mod release {
    use super::*;

    /// Maven with a repository among the test tools, so that the user's own gets no jar of a test.
    const MAVEN: &str = r#"mvn -B -ntp -Dmaven.repo.local="$TOOLS/maven-repository""#;

    #[test]
    fn a_spring_application_that_writes_as_it_starts_passes_50_runs() {
        skip_unless_barnabas!();
        let tests = junit("spring", "-c AnnouncerTest");
        project().expect(&format!("RUNS=50 {tests}"), " 50 tests successful");
    }

    #[test]
    fn testng_tests_take_turns() {
        skip_unless_barnabas!();
        let class_path = r#"-cp "classes:./*:$TOOLS/frameworks/*:$TOOLS/junit-example/*""#;
        let output = project().run_failing(&format!(
            r#"javac -proc:none -d classes {class_path} "$SOURCE"/protocol-tests/packages/java/testng/*.java
               {JAVA} {class_path} org.testng.TestNG -usedefaultlisteners false -testclass TurnsTest"#
        ));
        assert_contains(&output, "Total tests run: 4, Passes: 2, Failures: 2");
        assert_reports(&output, &[("of-testng", 2)]);
    }

    /// The first run downloads Quarkus.
    #[test]
    fn maven_runs_the_quarkus_example_and_shows_a_warning() {
        skip_unless_barnabas!();
        let installation = format!(
            r#"{MAVEN} org.apache.maven.plugins:maven-install-plugin:3.2.0:install-file -Dfile="$(echo barnabas-junit-*.jar)""#
        );
        let project = Project::with_package("jar", &installation);
        let output = project.run(&format!(
            r#"cp -r "$SOURCE"/examples/quarkus/{{pom.xml,src}} .
               sed -i 's/builder()/&.option("auto.create.topic.enable", false)/' src/test/java/inbox/KafkaResource.java
               {MAVEN} test 2>&1"#
        ));
        assert_contains(&output, "Tests run: 2, Failures: 0, Errors: 0, Skipped: 0");
        assert_warns_of_the_mistyped_option(&output);
    }
}

mod release_alone {
    use super::*;

    #[test]
    fn the_first_record_comes_sooner_than_with_embedded_kafka() {
        skip_unless_barnabas!();
        let output = project().run(&junit("spring", "-c FirstRecordTest"));
        let [ours, embedded] = ["barnabas", "embedded"].map(|name| {
            let prefix = format!("first record {name} ");
            Vec::from_iter(
                output
                    .lines()
                    .filter_map(|it| it.strip_prefix(&prefix)?.parse::<u32>().ok()),
            )
        });
        println!("note: milliseconds of Barnabas {ours:?}, and of @EmbeddedKafka {embedded:?}");
        let [ours, embedded] = [ours, embedded].map(|it| it[1..6].iter().sum::<u32>());
        // The ratio is about 8, but the two are measured one after the other, on a machine whose
        // speed can change by a factor of two.
        assert!(4 * ours <= embedded, "{ours} and {embedded} ms");
    }
}

mod long {
    use super::*;

    #[test]
    fn an_application_passes_200_tests_beside_two_busy_processes() {
        skip_unless_barnabas!();
        let project = project();
        let _busy = project.keep_two_cores_busy();
        check_spring_application(&project, 200);
    }
}
