//! The jar.

use protocol_tests::skip_unless_barnabas;

use super::project::Project;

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
        r#"java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$TMPDIR" -cp "classes:./*:$TOOLS/{jars}/*" \
             org.junit.platform.console.ConsoleLauncher execute --details summary {selection}"#
    )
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

mod release_alone {
    use super::*;

    #[test]
    fn an_application_passes_200_tests_beside_two_busy_processes() {
        skip_unless_barnabas!();
        let project = project();
        let _busy = project.keep_two_cores_busy();
        check_spring_application(&project, 200);
    }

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
        println!("milliseconds of Barnabas {ours:?}, and of @EmbeddedKafka {embedded:?}");
        let [ours, embedded] = [ours, embedded].map(|it| it[1..6].iter().sum::<u32>());
        assert!(10 * ours <= embedded);
    }
}
