//! The pods of `packaging/kubernetes.yaml` as processes on this machine. Each gets the command, the
//! variables and the probes of the manifest, with loopback addresses in place of names and ports.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::broker::{binary, free_port};
use protocol_tests::health::HttpServer;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::tools::read_yaml;
use protocol_tests::wait::LIMIT;
use serde_json::Value;
use tempfile::TempDir;

use crate::installation::source;

const NAMESPACE: &str = "streams";

struct Manifest {
    /// The objects by their kind.
    objects: BTreeMap<String, Value>,
    /// The port on this machine for the index of a pod and a port of its container.
    ports: BTreeMap<(u64, u64), u16>,
    volumes: TempDir,
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn items(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

impl Manifest {
    fn read() -> Self {
        let volumes = tempfile::tempdir().unwrap();
        let all = fs::read_to_string(source("packaging/kubernetes.yaml")).unwrap();
        let objects = all.split("\n---\n").map(|document| {
            let file = volumes.path().join("document.yaml");
            fs::write(&file, document).unwrap();
            let object = read_yaml(&file);
            (text(&object["kind"]).to_owned(), object)
        });
        let mut manifest = Self {
            objects: objects.collect(),
            ports: BTreeMap::new(),
            volumes,
        };
        let pods = 0..manifest.set()["replicas"].as_u64().unwrap();
        let ports = items(&manifest.container()["ports"]).iter();
        let ports = ports.map(|it| it["containerPort"].as_u64().unwrap());
        let pairs = pods.flat_map(|pod| ports.clone().map(move |port| (pod, port)));
        manifest.ports = pairs.map(|pair| (pair, free_port())).collect();
        manifest
    }

    fn set(&self) -> &Value {
        &self.objects["StatefulSet"]["spec"]
    }

    fn container(&self) -> &Value {
        &self.set()["template"]["spec"]["containers"][0]
    }

    fn pod_name(&self, pod: u64) -> String {
        let set = text(&self.objects["StatefulSet"]["metadata"]["name"]);
        format!("{set}-{pod}")
    }

    fn address(&self, pod: u64, port: u64) -> String {
        format!("127.0.0.1:{}", self.ports[&(pod, port)])
    }

    /// The variables of a pod as the kubelet computes them.
    fn variables(&self, pod: u64) -> BTreeMap<&str, String> {
        let mut variables = BTreeMap::<&str, String>::new();
        for entry in items(&self.container()["env"]) {
            let mut value = match entry["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => self.pod_name(pod),
                Some("metadata.namespace") => NAMESPACE.to_owned(),
                Some("metadata.labels['apps.kubernetes.io/pod-index']") => pod.to_string(),
                Some(other) => panic!("unknown field {other}"),
                None => text(&entry["value"]).to_owned(),
            };
            for (name, earlier) in &variables {
                value = value.replace(&format!("$({name})"), earlier);
            }
            variables.insert(text(&entry["name"]), value);
        }
        variables
    }

    /// Replaces the addresses and the volume in the value of a variable.
    fn localize(&self, pod: u64, value: &str) -> String {
        let mount = text(&self.container()["volumeMounts"][0]["mountPath"]);
        if let Some(rest) = value.strip_prefix(mount) {
            return format!("{}/{pod}{rest}", utf8(self.volumes.path()));
        }
        assert!(!value.starts_with('/'), "{value} is not on the volume");
        let item = |item: &str| {
            let Some((rest, port)) = item.rsplit_once(':') else {
                return item.to_owned();
            };
            let (prefix, host) = rest.split_at(rest.rfind(['/', '@']).map_or(0, |at| at + 1));
            let service = text(&self.set()["serviceName"]);
            let name = |it: &u64| format!("{}.{service}.{NAMESPACE}.svc", self.pod_name(*it));
            let mut pods = self.ports.keys().map(|(it, _)| *it);
            let target = pods.find(|it| name(it) == host || (host.is_empty() && *it == pod));
            let target = target.unwrap_or_else(|| panic!("{host} is no pod"));
            format!("{prefix}{}", self.address(target, port.parse().unwrap()))
        };
        value.split(',').map(item).collect::<Vec<_>>().join(",")
    }

    fn start(&self, pod: u64) -> RunningProgram {
        let words: Vec<_> = items(&self.container()["command"])
            .iter()
            .map(text)
            .collect();
        assert_eq!(words[0], "barnabas");
        let mut command = Command::new(binary());
        command.args(&words[1..]).env_clear();
        for (name, value) in self.variables(pod) {
            command.env(name, self.localize(pod, &value));
        }
        let name = self.pod_name(pod);
        RunningProgram::start(&name, command.current_dir(self.volumes.path()))
    }

    /// Waits until a probe gets a response that begins with this text.
    #[track_caller]
    fn wait_for_probe(&self, pod: u64, probe: &str, response: &str) {
        let request = &self.container()[probe]["httpGet"];
        let mut ports = items(&self.container()["ports"]).iter();
        let port = ports.find(|it| it["name"] == request["port"]).unwrap();
        let address = self.address(pod, port["containerPort"].as_u64().unwrap());
        HttpServer { address }.wait_for(text(&request["path"]), response);
    }

    #[track_caller]
    fn kcat(&self, pod: u64, arguments: &[&str], input: &[u8]) -> String {
        let port = self.objects["Service"]["spec"]["ports"][0]["port"].as_u64();
        let mut kcat = Command::new("kcat");
        kcat.args(["-b", &self.address(pod, port.unwrap()), "-t", "greetings"]);
        let output = run("kcat", kcat.args(arguments), input, LIMIT);
        output.expect_success().text()
    }
}

#[test]
fn the_objects_refer_to_each_other_and_let_all_pods_start() {
    let manifest = Manifest::read();
    let set = manifest.set();
    let service = &manifest.objects["Service"];
    assert_eq!(set["serviceName"], service["metadata"]["name"]);
    assert_eq!(service["spec"]["clusterIP"], "None");
    assert_eq!(service["spec"]["publishNotReadyAddresses"], true);
    assert_eq!(set["podManagementPolicy"], "Parallel");
    let labels = &set["template"]["metadata"]["labels"];
    let budget = &manifest.objects["PodDisruptionBudget"]["spec"];
    assert_eq!(&service["spec"]["selector"], labels);
    assert_eq!(&budget["selector"]["matchLabels"], labels);
    assert_eq!(&set["selector"]["matchLabels"], labels);
    let claim = &set["volumeClaimTemplates"][0]["metadata"]["name"];
    assert_eq!(&manifest.container()["volumeMounts"][0]["name"], claim);
}

#[test]
fn three_pods_become_ready_and_outlast_the_loss_of_one() {
    skip_unless_barnabas!();
    let manifest = Manifest::read();
    let mut pods = vec![manifest.start(0)];
    manifest.wait_for_probe(0, "livenessProbe", "200 ");
    manifest.wait_for_probe(0, "readinessProbe", "503 ");
    pods.extend([1, 2].map(|pod| manifest.start(pod)));
    for pod in 0..3 {
        manifest.wait_for_probe(pod, "readinessProbe", "200 ready");
    }
    manifest.kcat(0, &["-P"], b"hello\n");
    let described = manifest.kcat(0, &["-L"], b"");
    let replicas = described.split("replicas: ").nth(1).unwrap();
    assert_eq!(replicas.split(", ").next().unwrap().len(), "0,1,2".len());

    pods[0].signal(Signal::SIGTERM);
    assert!(pods[0].wait_for_exit(LIMIT).success());
    manifest.kcat(1, &["-P"], b"again\n");
    pods[0] = manifest.start(0);
    manifest.wait_for_probe(0, "readinessProbe", "200 ready");
    assert_eq!(manifest.kcat(0, &["-C", "-c2"], b""), "hello\nagain\n");
}
