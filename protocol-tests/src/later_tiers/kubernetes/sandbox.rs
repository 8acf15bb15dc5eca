//! Runs a container's commands as the pod's user, without capabilities, in the pod's network and on a
//! read-only root. The "image" is the machine's `/usr` and the binary under test.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::api::{items, text};
use super::control_plane::API_PORT;
use super::network::{self, BRIDGE};
use super::volumes::{self, Volumes};
use crate::broker::binary;
use crate::process::RunningProgram;

/// The image of the manifest in `fixtures/kubernetes`.
const PREVIOUS_IMAGE: &str = "barnabas:0.5.0";
/// The image of the first release of the chart.
const FIRST_CHART_IMAGE: &str = "barnabas:0.6.0";

pub(super) struct Sandbox {
    pub(super) pod: Value,
    pub(super) volumes: Volumes,
    root: PathBuf,
    network: RunningProgram,
}

impl Sandbox {
    pub(super) fn create(pod: Value, home: &Path) -> Self {
        let directory = home.join(text(&pod["metadata"]["uid"]));
        let root = directory.join("root");
        for name in ["usr", "proc", "dev", "etc", "opt"] {
            fs::create_dir_all(root.join(name)).unwrap();
        }
        for name in ["bin", "lib", "lib64"] {
            symlink(format!("usr/{name}"), root.join(name)).unwrap();
        }
        for name in ["dev/null", "dev/urandom", "opt/barnabas"] {
            fs::write(root.join(name), "").unwrap();
        }
        fs::write(root.join("etc/nsswitch.conf"), "hosts: files\n").unwrap();
        fs::hard_link(home.join("hosts"), root.join("etc/hosts")).unwrap();
        Self {
            volumes: Volumes::create(&pod, directory),
            network: network::attach(text(&pod["status"]["podIP"])),
            root,
            pod,
        }
    }

    /// Gives up the address, so that packets to it get no response.
    pub(super) fn disconnect(&self) {
        self.network.signal(Signal::SIGKILL);
    }

    pub(super) fn start(&self, container: &Value) -> Command {
        let mut command = self.enter(container);
        let variables = self.variables(container);
        let words = items(&container["command"]).chain(items(&container["args"]));
        command.args(words.map(|it| expand(text(it), &variables)));
        command
    }

    /// A further command in the main container.
    pub(super) fn exec(&self, words: &[&str]) -> Command {
        let mut command = self.enter(&self.pod["spec"]["containers"][0]);
        command.args(words);
        command
    }

    fn enter(&self, container: &Value) -> Command {
        let named_by = |variable| PathBuf::from(std::env::var_os(variable).expect(variable));
        let program = match text(&container["image"]) {
            PREVIOUS_IMAGE => named_by("BARNABAS_PREVIOUS_BIN"),
            FIRST_CHART_IMAGE => named_by("BARNABAS_FIRST_CHART_BIN"),
            _ => binary(),
        };
        let root = self.root.display();
        let bind = |source: &Path, target: &str, mode: &str| {
            format!(
                "mount --bind -o {mode} '{}' '{root}{target}'\n",
                source.display()
            )
        };
        let mut script = bind(&self.root, "", "ro") + &bind(&program, "/opt/barnabas", "ro");
        for path in ["/usr", "/proc", "/dev/null", "/dev/urandom"] {
            script += &bind(Path::new(path), path, "ro");
        }
        for mount in items(&container["volumeMounts"]) {
            let target = text(&mount["mountPath"]);
            fs::create_dir_all(format!("{root}{target}")).unwrap();
            let mode = if mount["readOnly"] == true {
                "ro"
            } else {
                "rw"
            };
            script += &bind(&self.volumes.path(mount), target, mode);
        }
        let context = &self.pod["spec"]["securityContext"];
        script += &format!(
            "exec unshare --root='{root}' setpriv --reuid={} --regid={} --clear-groups \
             --no-new-privs --bounding-set=-all --pdeathsig=KILL env -i \"$@\"",
            context["runAsUser"], context["fsGroup"]
        );
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", self.network.pid()));
        command.args(["unshare", "--mount", "sh", "-ec", &script, "sandbox"]);
        command.args(
            self.variables(container)
                .iter()
                .map(|(name, value)| format!("{name}={value}")),
        );
        command
    }

    fn variables(&self, container: &Value) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::from([
            ("PATH".into(), "/opt:/usr/bin".into()),
            ("KUBERNETES_SERVICE_HOST".into(), BRIDGE.into()),
            ("KUBERNETES_SERVICE_PORT".into(), API_PORT.to_string()),
        ]);
        for source in items(&container["envFrom"]) {
            variables.extend(volumes::secret(&source["secretRef"]["name"]));
        }
        for entry in items(&container["env"]) {
            let value = match entry["value"].as_str() {
                Some(value) => expand(value, &variables),
                None => volumes::field(&self.pod, &entry["valueFrom"]),
            };
            variables.insert(text(&entry["name"]).to_owned(), value);
        }
        variables
    }
}

/// Replaces `$(NAME)` by a variable, and `$$` by `$`.
fn expand(word: &str, variables: &BTreeMap<String, String>) -> String {
    let parts = word.split("$$").map(|part| {
        variables
            .iter()
            .fold(part.to_owned(), |part, (name, value)| {
                part.replace(&format!("$({name})"), value)
            })
    });
    Vec::from_iter(parts).join("$")
}
