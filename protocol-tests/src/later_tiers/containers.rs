//! Containers of the image under test. Tests that use them are skipped where no container engine
//! runs; `scripts/test` starts one if it can.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;
use std::time::Duration;

use crate::broker::{binary, is_barnabas_under_test};
use crate::failure::{report_panics, set_up};
use crate::installation::RUN_DIRECTORY;
use crate::process::{Output, RunningProgram, last_lines, run};
use crate::skip;

const LIMIT: Duration = Duration::from_secs(180);

/// Some modules of Testcontainers compare the tag with versions of `confluentinc/cp-kafka`, whose
/// images run without ZooKeeper from 8.0.0 on.
const IMAGE: &str = "barnabas-under-test:8.1.0";

/// The image with the binary under test, or `BARNABAS_IMAGE`. Returns nothing and skips the test if
/// no container engine runs.
pub fn image_under_test() -> Option<&'static str> {
    static MADE: Once = Once::new();
    if !is_barnabas_under_test() {
        skip("it is about the image of Barnabas only");
        return None;
    }
    let info = Command::new("docker").arg("info").output();
    if !info.is_ok_and(|output| output.status.success()) {
        skip("no container engine runs");
        return None;
    }
    MADE.call_once(|| set_up(make_image_once_in_a_run));
    Some(IMAGE)
}

/// The tests of one run of `scripts/test` are separate processes, and use the same image.
fn make_image_once_in_a_run() {
    let Some(directory) = std::env::var_os(RUN_DIRECTORY).map(PathBuf::from) else {
        return make_image();
    };
    let lock = File::create(directory.join("image.lock")).expect("it can be created");
    lock.lock().expect("a file can be locked");
    let done = directory.join("image.done");
    if !done.exists() {
        make_image();
        File::create(done).expect("it can be created");
    }
}

fn make_image() {
    if let Ok(given) = std::env::var("BARNABAS_IMAGE") {
        docker(&["tag", &given, IMAGE]).expect_success();
        return;
    }
    let previous = docker(&["images", "--quiet", IMAGE]).text();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/image");
    let mut command = Command::new(script);
    command.arg("--binary").arg(binary()).args(["--tag", IMAGE]);
    run("scripts/image", &mut command, b"", LIMIT).expect_success();
    // Otherwise each run would leave an image without a name.
    let nameless = docker(&["images", "--quiet", "--filter=dangling=true"]).text();
    if nameless.lines().any(|id| id == previous.trim()) {
        docker(&["rmi", previous.trim()]);
    }
}

/// Runs a command of the container engine to its end.
#[track_caller]
pub fn docker(arguments: &[&str]) -> Output {
    run("docker", Command::new("docker").args(arguments), b"", LIMIT)
}

/// A container that is removed with its anonymous volumes when dropped.
pub struct Container {
    id: String,
}

impl Container {
    /// Starts a container with these options of `docker run`, the image and its arguments.
    #[track_caller]
    pub fn start(arguments: &[&str]) -> Self {
        let arguments = [&["run", "--detach"], arguments].concat();
        let output = set_up(|| docker(&arguments)).expect_success();
        Self {
            id: output.text().trim().to_owned(),
        }
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    /// Follows the log from its start.
    pub fn log(&self) -> RunningProgram {
        let mut command = Command::new("docker");
        command.args(["logs", "--follow", &self.id]);
        RunningProgram::start("docker logs", &mut command)
    }

    /// Waits until the broker accepts requests.
    #[track_caller]
    pub fn wait_until_started(&self) {
        let started = |line: &str| line.contains("Kafka Server started");
        set_up(|| self.log().wait_for_line(0, started, LIMIT));
    }

    /// Runs a command in the container.
    #[track_caller]
    pub fn exec(&self, command: &[&str]) -> Output {
        docker(&[&["exec", &self.id], command].concat())
    }

    /// Returns a value of `docker inspect`, such as `{{.State.Running}}`.
    #[track_caller]
    pub fn inspect(&self, format: &str) -> String {
        let output = docker(&["inspect", "--format", format, &self.id]).expect_success();
        output.text().trim().to_owned()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if let Ok(log) = Command::new("docker").args(["logs", &self.id]).output() {
            let log = [log.stdout, log.stderr].concat();
            let log = String::from_utf8_lossy(&log);
            report_panics(&log);
            if std::thread::panicking() {
                let last = last_lines(&Vec::from_iter(log.lines().map(str::to_owned)));
                eprintln!("--- last output of a container ---\n{last}\n---");
            }
        }
        // The container may have ended and removed itself.
        let _ = Command::new("docker")
            .args(["rm", "--force", "--volumes", &self.id])
            .output();
    }
}
