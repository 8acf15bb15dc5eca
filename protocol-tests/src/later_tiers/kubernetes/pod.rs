//! The life of a pod with one main container: init containers, probes, restarts, preStop and SIGTERM.
//! A failed liveness probe or a stop that hangs fails the test.

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::agent::INTERVAL;
use super::api::{self, items, text};
use super::network::BRIDGE;
use super::sandbox::Sandbox;
use crate::http;
use crate::process::{RunningProgram, run};
use crate::wait::{LIMIT, poll};

/// A kubelet's first delay before it restarts a container.
const BACKOFF: Duration = Duration::from_secs(10);

pub(super) struct Pod {
    pub(super) sandbox: Sandbox,
    pub(super) log: Mutex<Vec<String>>,
    pub(super) is_deleted: AtomicBool,
}

impl Pod {
    pub(super) fn new(object: &Value, address: &str, home: &Path) -> Self {
        let mut object = object.clone();
        object["status"] = json!({"podIP": address, "hostIP": BRIDGE});
        Self {
            sandbox: Sandbox::create(object, home),
            log: Mutex::default(),
            is_deleted: AtomicBool::new(false),
        }
    }

    pub(super) fn name(&self) -> &str {
        text(&self.sandbox.pod["metadata"]["name"])
    }

    pub(super) fn uid(&self) -> &Value {
        &self.sandbox.pod["metadata"]["uid"]
    }

    /// Returns when the pod has ended, or the test.
    pub(super) fn run(&self, is_ending: &AtomicBool) {
        let spec = &self.sandbox.pod["spec"];
        let must_stop = || (self.is_deleted.load(Relaxed) || is_ending.load(Relaxed)).then_some(());
        self.report("Pending", false);
        let mut containers = items(&spec["initContainers"]).chain(items(&spec["containers"]));
        let has_succeeded = containers.all(|container| {
            loop {
                let is_success = self.run_container(container, is_ending);
                let is_done = spec["restartPolicy"] == "Never"
                    || (is_success && *container != spec["containers"][0]);
                if is_done || poll(BACKOFF, must_stop).is_some() {
                    return is_success;
                }
                println!(
                    "{} restarts its container {}",
                    self.name(),
                    container["name"]
                );
            }
        });
        self.sandbox.disconnect();
        self.report(if has_succeeded { "Succeeded" } else { "Failed" }, false);
        if self.is_deleted.load(Relaxed) {
            // A controller may have removed the finished pod already.
            let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid()}});
            let _ = api::call("DELETE", &format!("pods/{}", self.name()), &options);
        }
    }

    fn run_container(&self, container: &Value, is_ending: &AtomicBool) -> bool {
        let is_main = *container == self.sandbox.pod["spec"]["containers"][0];
        let phase = if is_main { "Running" } else { "Pending" };
        let program = RunningProgram::start_node(self.name(), &mut self.sandbox.start(container));
        let mut readiness = Probe::new(&container["readinessProbe"], false);
        let mut liveness = Probe::new(&container["livenessProbe"], true);
        let mut reported = None;
        let earlier_lines = self.log.lock().unwrap().len();
        let copy_log = || {
            let mut log = self.log.lock().unwrap();
            let lines = program.lines_from(log.len() - earlier_lines);
            log.extend(lines);
        };
        while poll(INTERVAL, || program.exit()).is_none() {
            copy_log();
            if is_ending.load(Relaxed) {
                return false;
            }
            if self.is_deleted.load(Relaxed) {
                self.stop(container, &program);
                break;
            }
            self.sandbox.volumes.refresh();
            assert!(
                liveness.passes(&self.sandbox.pod),
                "{} is not live",
                self.name()
            );
            let is_ready = is_main && readiness.passes(&self.sandbox.pod);
            if reported.replace(is_ready) != Some(is_ready) {
                self.report(phase, is_ready);
            }
        }
        let status = program.wait_for_exit(LIMIT);
        copy_log();
        self.report(phase, false);
        status.success()
    }

    fn stop(&self, container: &Value, program: &RunningProgram) {
        let grace = seconds(&self.sandbox.pod["spec"]["terminationGracePeriodSeconds"]).max(LIMIT);
        let hook =
            Vec::from_iter(items(&container["lifecycle"]["preStop"]["exec"]["command"]).map(text));
        let start = Instant::now();
        if !hook.is_empty() {
            let output = run("preStop", &mut self.sandbox.exec(&hook), b"", grace).all_text();
            println!(
                "{:.1?}: preStop of {}: {}",
                start.elapsed(),
                self.name(),
                output.trim()
            );
        }
        program.signal(Signal::SIGTERM);
        program.wait_for_exit(grace.saturating_sub(start.elapsed()));
    }

    fn report(&self, phase: &str, is_ready: bool) {
        let mut status = self.sandbox.pod["status"].clone();
        status["phase"] = phase.into();
        let now = run(
            "date",
            Command::new("date").args(["-u", "+%FT%TZ"]),
            b"",
            LIMIT,
        )
        .text();
        let value = if is_ready { "True" } else { "False" };
        status["conditions"] =
            json!([{"type": "Ready", "status": value, "lastTransitionTime": now.trim()}]);
        api::set_status(&format!("pods/{}", self.name()), &status);
    }
}

struct Probe<'a> {
    spec: &'a Value,
    due: Instant,
    failures: u64,
    is_passing: bool,
}

impl<'a> Probe<'a> {
    fn new(spec: &'a Value, is_passing: bool) -> Self {
        Self {
            spec,
            due: Instant::now(),
            failures: 0,
            is_passing: is_passing || spec.is_null(),
        }
    }

    fn passes(&mut self, pod: &Value) -> bool {
        if !self.spec.is_null() && Instant::now() >= self.due {
            self.due = Instant::now() + seconds(&self.spec["periodSeconds"]);
            let request = &self.spec["httpGet"];
            let mut ports = items(&pod["spec"]["containers"][0]["ports"]);
            let port = ports.find(|it| it["name"] == request["port"]).unwrap();
            let address = format!(
                "{}:{}",
                text(&pod["status"]["podIP"]),
                port["containerPort"]
            );
            if http::get(&address, text(&request["path"])).is_ok_and(|it| it.status < 400) {
                self.failures = 0;
                self.is_passing = true;
            } else {
                self.failures += 1;
                self.is_passing &= self.spec["failureThreshold"] != self.failures;
            }
        }
        self.is_passing
    }
}

fn seconds(value: &Value) -> Duration {
    Duration::from_secs(value.as_u64().unwrap())
}
