//! Virtual machines for Java programs that bring their own jars.

use std::env::join_paths;
use std::path::PathBuf;
use std::process::Command;

use crate::java::ACCESS_OPTIONS;
use crate::tools::tools_dir;

/// The entry of a class path for all jars in a directory of the tools, such as `older-kafka/2.8`.
#[track_caller]
pub fn jars_of(directory: &str) -> PathBuf {
    let jars = tools_dir().join(directory);
    let part = directory.split('/').next().unwrap_or_default();
    assert!(
        jars.exists(),
        "{} does not exist: run scripts/install-test-tools {part}",
        jars.display()
    );
    jars.join("*")
}

/// A virtual machine that starts quickly. Further options, the class and its arguments follow.
pub fn java_with(class_path: &[PathBuf]) -> Command {
    let logging = tools_dir().join("log4j2-tools.properties");
    let mut java = Command::new("java");
    java.args(ACCESS_OPTIONS);
    java.args(["-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    java.arg(format!("-Dlog4j2.configurationFile={}", logging.display()));
    java.arg("-cp").arg(join_paths(class_path).unwrap());
    java
}
