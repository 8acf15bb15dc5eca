//! Kubernetes for the tests of the Helm chart: a real control plane, and a stand-in for the kubelet.
//!
//! - `shell`: the directory and the variables with which helm and kubectl run
//! - `network`: the namespaces that contain everything, and the names of services
//! - `control_plane`, `api`: etcd, API server, controller manager and scheduler, and requests to them
//! - `agent`, `pod`: the stand-in, which finds scheduled pods and takes each through its life
//! - `sandbox`, `volumes`: what a container sees

mod agent;
pub mod api;
mod control_plane;
mod network;
mod pod;
mod sandbox;
mod shell;
mod volumes;

use std::time::Instant;

pub use self::agent::Agent;
pub use self::control_plane::ControlPlane;
pub use self::network::expose_to_pods;
pub use self::shell::Shell;
use crate::page::commands_of;
use crate::process::Output;

/// The default namespace of the shell, and the only one whose pods run.
pub const NAMESPACE: &str = "streams";

/// A cluster that runs pods. Its fields are dropped in this order.
pub struct Kubernetes {
    pub agent: Agent,
    _control_plane: ControlPlane,
    pub shell: Shell,
}

impl Kubernetes {
    /// Returns nothing if the test is skipped.
    pub fn start() -> Option<Self> {
        let shell = Shell::open()?;
        let mut control_plane = ControlPlane::start(&shell)?;
        control_plane.add_machines(&shell);
        Some(Self {
            agent: Agent::start(shell.home()),
            _control_plane: control_plane,
            shell,
        })
    }

    /// Runs a command line. `kubectl exec` needs a kubelet, so the stand-in takes it.
    #[track_caller]
    pub fn run(&self, line: &str) -> Output {
        match line
            .strip_prefix("kubectl exec ")
            .and_then(|it| it.split_once(" -- "))
        {
            Some((pod, command)) => {
                // The names of a deployment's pods begin with its own.
                let pod = pod.trim_start_matches("deployment/");
                self.agent.exec(pod, &command.replace("\\\n", " "))
            }
            None => self.shell.run(line),
        }
    }

    /// Returns the output of a command line that must succeed.
    #[track_caller]
    pub fn ask(&self, line: &str) -> String {
        let start = Instant::now();
        let output = self.run(line).expect_success();
        println!("{:.1?}: {line}", start.elapsed());
        output.text()
    }

    /// Runs a block of the manual, and returns its output.
    pub fn follow(&self, block: &'static str) -> String {
        commands_of(block).map(|line| self.ask(line)).collect()
    }

    /// Runs a built-in tool in the first pod.
    #[track_caller]
    pub fn tool(&self, arguments: &str) -> String {
        self.ask(&format!("kubectl exec barnabas-0 -- barnabas {arguments}"))
    }
}
