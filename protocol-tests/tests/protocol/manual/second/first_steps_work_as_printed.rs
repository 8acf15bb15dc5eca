//! The commands of README, the tutorial and the first programs, with their output. They run in a
//! network of their own, so that they can keep their ports.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use protocol_tests::broker::binary;
use protocol_tests::failure::set_up;
use protocol_tests::installation::tests_dir;
use protocol_tests::page::{Page, Step};
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::{skip, skip_unless_barnabas};
use tempfile::TempDir;

const NAMESPACES: [&str; 5] = [
    "--map-root-user",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
];
const END_OF_STEP: &str = "end of a step";

/// The directory in which a reader types the commands.
struct Reader {
    directory: TempDir,
    path: String,
}

impl Reader {
    /// Has the programs of the system, but no `barnabas`. Skips the test if namespaces are forbidden.
    fn new() -> Option<Self> {
        let mut unshare = Command::new("unshare");
        let tried = run("unshare", unshare.args(NAMESPACES).arg("true"), b"", LIMIT);
        if !tried.status.success() {
            skip(&format!("namespaces cannot be made here: {}", tried.stderr));
            return None;
        }
        let mut path: Vec<_> = std::env::split_paths(&std::env::var_os("PATH").unwrap()).collect();
        path.retain(|directory| !directory.join("barnabas").exists());
        let path = std::env::join_paths(path).unwrap().into_string().unwrap();
        let directory = tempfile::tempdir().unwrap();
        Some(Self { directory, path })
    }

    /// Puts the binary into a directory, and returns that.
    fn put_binary(&self, directory: &str) -> PathBuf {
        let directory = self.directory.path().join(directory);
        fs::create_dir_all(&directory).unwrap();
        symlink(binary(), directory.join("barnabas")).unwrap();
        directory
    }

    fn with_installed_binary() -> Option<Self> {
        let mut reader = Self::new()?;
        reader.path += &format!(":{}", reader.put_binary("bin").display());
        Some(reader)
    }

    /// Runs `server` in a first terminal until it has printed `ready`, and the steps in a second one.
    #[track_caller]
    fn follow(&self, (server, ready): (&str, &str), directory: &str, steps: &[Step]) {
        let mut script = format!(
            "PATH=$PATH:/usr/sbin ip link set lo up\n( {server}\n) >first-terminal 2>&1 &\n\
             until grep -qs '{ready}' first-terminal; do kill -0 $!; sleep 0.05; done\n\
             cd {directory}\nexec 2>&1\n"
        );
        for step in steps {
            script += &format!("{}echo '{END_OF_STEP}'\n", step.commands);
        }
        let mut shell = Command::new("unshare");
        shell.args(NAMESPACES).arg("--mount-proc");
        shell.args(["bash", "--norc", "-euo", "pipefail", "-c", &script]);
        shell.env_clear().env("PATH", &self.path);
        shell.env("TMPDIR", self.directory.path());
        let output = run("the page", shell.current_dir(&self.directory), b"", LIMIT);
        let output = output.expect_success().text();
        assert_eq!(output.matches(END_OF_STEP).count(), steps.len());
        for (step, printed) in steps.iter().zip(output.split(END_OF_STEP)) {
            assert_eq!(lines(printed), lines(step.output), "{}", step.commands);
        }
    }
}

/// The lines of an output, without what the tutorial leaves open: the order of partitions and of
/// replicas, and which of the brokers 1 and 3 leads.
fn lines(output: &str) -> Vec<String> {
    let sort_list = |word: &str| {
        let mut items = Vec::from_iter(word.split(','));
        items.sort_unstable();
        items.join(",")
    };
    let words = |line: &str| Vec::from_iter(line.split_whitespace().map(sort_list)).join(" ");
    let output = output.replace("Leader: 3", "Leader: 1");
    let mut lines = Vec::from_iter(output.lines().map(words).filter(|it| !it.is_empty()));
    lines.sort();
    lines
}

#[test]
fn in_the_readme() {
    skip_unless_barnabas!();
    let Some(reader) = Reader::new() else { return };
    let page = Page::read("../README.md");
    let steps = page.steps();
    let (start, test) = steps[0].commands.split_once('\n').unwrap();
    assert!(test.starts_with("cargo test "));
    // The binary under test stands for the build, which takes minutes.
    reader.put_binary("target/release");
    let start = start.replace("cargo run --release ", "target/release/barnabas ");
    let first_record = page.section("A first record").steps();
    reader.follow((&start, "Kafka Server started"), ".", &first_record);
    assert!(reader.directory.path().join("barnabas-data").is_dir());
}

#[test]
fn in_the_tutorial() {
    skip_unless_barnabas!();
    let Some(reader) = Reader::with_installed_binary() else {
        return;
    };
    let steps = Page::read("start/tutorial.md").steps();
    reader.follow((steps[0].commands, "CONTROL_URL="), ".", &steps[1..]);
}

/// Follows the section of a language, whose program is this file below `examples/first`.
#[track_caller]
fn run_first_program(heading: &str, language: &str, file: &str) {
    skip_unless_barnabas!();
    let Some(reader) = Reader::with_installed_binary() else {
        return;
    };
    let page = Page::read("develop/clients.md");
    let examples = tests_dir().join("../examples/first");
    let program = fs::read_to_string(examples.join(file)).unwrap();
    assert_eq!(page.section(heading).blocks_in(language), [program]);

    let copy = reader.directory.path().join("examples");
    fs::create_dir(&copy).unwrap();
    let mut cp = Command::new("cp");
    run("cp", cp.arg("-r").arg(examples).arg(copy), b"", LIMIT).expect_success();
    let steps = page.section(heading).steps();
    // The installation needs the network of the machine, and its settings for registries.
    let mut shell = Command::new("bash");
    let script = format!("{}echo; pwd", steps[0].commands);
    shell.args(["--norc", "-ec", &script]);
    shell
        .env("PATH", &reader.path)
        .current_dir(&reader.directory);
    let output = set_up(|| run(heading, &mut shell, b"", 4 * LIMIT).expect_success()).text();
    let server = (page.steps()[0].commands, "Kafka Server started");
    reader.follow(server, output.lines().last().unwrap(), &steps[1..]);
}

#[test]
fn in_python() {
    run_first_program("Python", "python", "python/first.py");
}

mod release {
    use super::*;

    #[test]
    fn in_java() {
        run_first_program("Java", "java", "java/First.java");
    }

    #[test]
    fn in_go() {
        run_first_program("Go", "go", "go/first.go");
    }

    #[test]
    fn in_node() {
        run_first_program("Node.js", "js", "node/first.js");
    }
}
