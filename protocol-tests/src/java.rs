//! Commands that start a Java virtual machine with Apache Kafka's jars.
//!
//! Starts of virtual machines take most of the CPU time of the tests. So the programs of
//! `protocol-tests/java` are compiled once, and classes are mapped from the class-data archive that
//! `scripts/install-test-tools` makes of each release.

use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::KafkaRelease;
use crate::installation::tools_dir;
use crate::log_dirs::paths_in;
use crate::process::{TOOL_LIMIT, run};

const BROKER_LOGGING: &str = "log4j2-broker.properties";
const TOOL_LOGGING: &str = "log4j2-tools.properties";

/// Kafka's codecs load native libraries and use `sun.misc.Unsafe`. Without these options, Java adds
/// a warning about each to the output of a tool.
pub(crate) const ACCESS_OPTIONS: [&str; 2] = [
    "--enable-native-access=ALL-UNNAMED",
    "--sun-misc-unsafe-memory-access=allow",
];

/// Runs a class with no other tuning than these options. Measurements use it, so that Kafka starts as
/// it does for its users.
pub fn java(logging_config: &str, options: &[&str], class: &str, arguments: &[&str]) -> Command {
    let mut command = virtual_machine(KafkaRelease::selected(), logging_config, options, None);
    command.arg(class).args(arguments);
    command
}

/// Runs Kafka's broker with these options, or else with options for a quick start.
pub(crate) fn broker(release: KafkaRelease, options: Option<&[&str]>, config: &Path) -> Command {
    let mut command = match options {
        Some(options) => virtual_machine(release, BROKER_LOGGING, options, None),
        None => quick_machine(release, BROKER_LOGGING, &["-Xms256m", "-Xmx512m"], None),
    };
    command.arg("kafka.Kafka").arg(config);
    command
}

/// Runs a class of Kafka's tools.
pub(crate) fn tool(release: KafkaRelease, class: &str, arguments: &[&str]) -> Command {
    let mut command = quick_machine(release, TOOL_LOGGING, &["-Xmx256m"], None);
    command.arg(class).args(arguments);
    command
}

/// Runs a program of `protocol-tests/java`, given by its path there. Those in `4.4/` need the classes
/// of that release.
pub fn program(file: &str, arguments: &[&str]) -> Command {
    let release = KafkaRelease::selected();
    let classes = compiled_programs(release, file);
    let mut command = quick_machine(release, TOOL_LOGGING, &["-Xmx256m"], Some(&classes));
    command.envs(crate::timeouts::client_variables());
    let class = Path::new(file).file_stem().expect("the name of a file");
    command.arg(class).args(arguments);
    command
}

/// A virtual machine that starts quickly rather than runs quickly.
fn quick_machine(
    release: KafkaRelease,
    logging_config: &str,
    heap: &[&str],
    classes: Option<&Path>,
) -> Command {
    let mut command = virtual_machine(release, logging_config, heap, classes);
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    let archive = tools_dir().join(match release {
        KafkaRelease::V4_1 => "class-data/kafka.jsa",
        KafkaRelease::V4_4 => "class-data-4.4/kafka.jsa",
    });
    command.arg(format!("-XX:SharedArchiveFile={}", archive.display()));
    // An archive that does not fit is ignored, and must not add a warning to a tool's output.
    command.args(["-Xshare:auto", "-Xlog:cds*=off,aot*=off"]);
    command
}

fn virtual_machine(
    release: KafkaRelease,
    logging_config: &str,
    options: &[&str],
    classes: Option<&Path>,
) -> Command {
    let logging = tools_dir().join(logging_config);
    // The archive is valid for class paths that begin with the jars.
    let mut class_path = release.jars().join("*").into_os_string();
    if let Some(classes) = classes {
        class_path = libraries_of_programs(release);
        class_path.push(":");
        class_path.push(classes);
    }
    let mut command = Command::new("java");
    command
        .args(ACCESS_OPTIONS)
        .args(options)
        .arg(format!("-Dlog4j2.configurationFile={}", logging.display()))
        .arg("-cp")
        .arg(class_path);
    command
}

/// The jars of a release, followed by Kafka Streams for 4.4, and otherwise by Avro.
fn libraries_of_programs(release: KafkaRelease) -> OsString {
    let mut class_path = release.jars().join("*").into_os_string();
    if release == KafkaRelease::V4_4 {
        class_path.push(":");
        class_path.push(tools_dir().join("streams-4.4/*"));
    } else {
        class_path.push(":");
        class_path.push(tools_dir().join("avro/*"));
    }
    class_path
}

/// Returns the directory with the classes of all programs, or for a release other than the baseline
/// with those of `file`. Its name is a hash of their sources and of the jars, so the first test
/// after a change compiles them.
fn compiled_programs(release: KafkaRelease, file: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("java");
    let mut sources = match release {
        KafkaRelease::V4_1 => paths_in(&directory),
        KafkaRelease::V4_4 => vec![directory.join(file)],
    };
    sources.retain(|path| path.extension().is_some_and(|it| it == "java"));
    let mut hasher = DefaultHasher::new();
    for input in sources
        .iter()
        .chain([&release.jars().with_added_extension("done")])
    {
        fs::read(input).expect("it can be read").hash(&mut hasher);
    }
    let parent = tools_dir().join("java");
    let classes = parent.join(format!("{:016x}", hasher.finish()));
    if classes.exists() {
        return classes;
    }
    fs::create_dir_all(&parent).expect("the directory of the tools can be written to");
    let lock = File::create(parent.join(".lock")).expect("the directory can be written to");
    lock.lock().expect("a file can be locked");
    if !classes.exists() {
        let unfinished = tempfile::tempdir_in(&parent).expect("a temporary directory");
        let mut javac = Command::new("javac");
        javac.args(["-proc:none", "-J-XX:TieredStopAtLevel=1", "-cp"]);
        javac.arg(libraries_of_programs(release));
        javac.arg("-d").arg(unfinished.path());
        for source in &sources {
            let text = fs::read_to_string(source).expect("it can be read");
            let copy = unfinished.path().join(source.file_name().expect("a file"));
            fs::write(&copy, release.rename_classes(&text)).expect("it can be written");
            javac.arg(copy);
        }
        run("javac", &mut javac, b"", TOOL_LIMIT).expect_success();
        fs::rename(unfinished.keep(), &classes).expect("the directory can be renamed");
    }
    classes
}
