//! The stand-in for the kubelets of all machines. It gives each scheduled pod a thread and an address
//! that no pod had before. Only the real controllers decide which pod stops when.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::Value;

use super::api::{self, items, text};
use super::network;
use super::pod::Pod;
use crate::process::{Output, TOOL_LIMIT, last_lines, run};
use crate::wait::pause;

pub(super) const INTERVAL: Duration = Duration::from_millis(200);

pub struct Agent {
    state: Arc<State>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    /// All pods that have run, oldest first.
    pods: Mutex<Vec<Arc<Pod>>>,
    held: Mutex<BTreeSet<String>>,
    is_ending: AtomicBool,
}

impl Agent {
    pub(super) fn start(home: &Path) -> Self {
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        let home = home.to_owned();
        let thread = Some(thread::spawn(move || shared.watch(&home)));
        Self { state, thread }
    }

    /// Keeps the next pod with this name pending, as a slow download of its image would.
    pub fn hold(&self, name: &str) {
        self.state.held.lock().unwrap().insert(name.to_owned());
    }

    pub fn release(&self, name: &str) {
        self.state.held.lock().unwrap().remove(name);
    }

    /// The output of the newest pod whose name begins with this text.
    pub fn log(&self, name: &str) -> String {
        let log = self
            .newest(name)
            .map(|it| it.log.lock().unwrap().join("\n"));
        log.unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn exec(&self, name: &str, line: &str) -> Output {
        let words = Vec::from_iter(line.split_whitespace());
        let mut command = self.newest(name).expect(name).sandbox.exec(&words);
        run(line, &mut command, b"", TOOL_LIMIT)
    }

    fn newest(&self, name: &str) -> Option<Arc<Pod>> {
        let pods = self.state.pods.lock().unwrap();
        pods.iter().rfind(|it| it.name().starts_with(name)).cloned()
    }
}

impl State {
    fn watch(&self, home: &Path) {
        thread::scope(|scope| {
            while !self.is_ending.load(Relaxed) {
                for object in items(&api::get("pods")["items"]) {
                    let metadata = &object["metadata"];
                    let is_held = self.held.lock().unwrap().contains(text(&metadata["name"]));
                    let mut pods = self.pods.lock().unwrap();
                    if let Some(pod) = pods.iter().find(|it| *it.uid() == metadata["uid"]) {
                        pod.is_deleted
                            .store(metadata["deletionTimestamp"].is_string(), Relaxed);
                    } else if object["spec"]["nodeName"].is_string() && !is_held {
                        let address = format!("192.0.2.{}", 100 + pods.len());
                        let pod = Arc::new(Pod::new(object, &address, home));
                        pods.push(Arc::clone(&pod));
                        scope.spawn(move || pod.run(&self.is_ending));
                    }
                }
                network::publish_names(home);
                pause(INTERVAL);
            }
        });
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.state.is_ending.store(true, Relaxed);
        let result = self.thread.take().unwrap().join();
        if !thread::panicking() {
            return result.expect("all pods could be run");
        }
        for pod in self.state.pods.lock().iter().flat_map(|it| it.iter()) {
            eprintln!(
                "--- {} ---\n{}",
                pod.name(),
                last_lines(&pod.log.lock().unwrap())
            );
        }
        print_warnings();
    }
}

/// Prints what the control plane has objected to, which explains a pod that has never run.
fn print_warnings() {
    let events = api::call("GET", "events", &Value::Null).unwrap_or_default();
    for event in items(&events["items"]).filter(|it| it["type"] == "Warning") {
        eprintln!("{}: {}", event["involvedObject"]["name"], event["message"]);
    }
}
