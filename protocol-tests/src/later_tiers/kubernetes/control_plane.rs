//! The real programs of a control plane, with RBAC and a namespace that enforces `restricted`.

use serde_json::json;

use super::network::{self, BRIDGE};
use super::{NAMESPACE, Shell, api};
use crate::failure::set_up;
use crate::process::RunningProgram;
use crate::wait::wait_until;

pub(super) const API_PORT: u16 = 6443;

/// The controllers for machines are left out, since they would miss the heartbeats of kubelets.
const CONTROLLERS: &str = "statefulset,job,disruption,endpoint,serviceaccount,garbagecollector,\
    root-ca-cert-publisher,persistentvolume-binder,pvc-protection,deployment,replicaset";
const COMMON: &str =
    "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --kube-api-qps=500";

pub struct ControlPlane {
    programs: Vec<RunningProgram>,
}

impl ControlPlane {
    /// Moves this thread into new namespaces. Returns nothing if the test is skipped.
    pub fn start(shell: &Shell) -> Option<Self> {
        network::isolate(shell)?;
        write_credentials(shell);
        let mut plane = Self {
            programs: Vec::new(),
        };
        plane.add(
            shell,
            "etcd --data-dir=etcd --unsafe-no-fsync --heartbeat-interval=10 --election-timeout=100",
        );
        let server = format!(
            "kube-apiserver --etcd-servers=http://127.0.0.1:2379 --secure-port={API_PORT} \
             --bind-address={BRIDGE} --advertise-address={BRIDGE} --endpoint-reconciler-type=none \
             --tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens \
             --service-account-key-file=api.crt --service-account-signing-key-file=api.key \
             --service-account-issuer=https://{BRIDGE} --service-cluster-ip-range=198.51.100.0/24 \
             --authorization-mode=RBAC --disable-admission-plugins=TaintNodesByCondition"
        );
        plane.add(shell, &server);
        plane.add(shell, &format!("kubectl proxy --port={}", api::PROXY_PORT));
        plane.wait_for("/readyz");
        let manager = format!(
            "kube-controller-manager {COMMON} --controllers={CONTROLLERS} --root-ca-file=ca.crt"
        );
        plane.add(shell, &manager);
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        api::create(
            "/api/v1/namespaces",
            &json!({"metadata": {"name": NAMESPACE, "labels": labels}}),
        );
        plane.wait_for("serviceaccounts/default");
        plane.wait_for("configmaps/kube-root-ca.crt");
        Some(plane)
    }

    /// Adds the scheduler, volumes, and six machines, of which four are in one zone.
    pub(super) fn add_machines(&mut self, shell: &Shell) {
        // A pod can arrive before its volume is bound. If the scheduler misses the binding, it looks
        // at the pod again only after five minutes by default, which is longer than a test waits.
        let retry = "--pod-max-in-unschedulable-pods-duration=5s";
        self.add(shell, &format!("kube-scheduler {COMMON} {retry}"));
        for (number, zone) in ["a", "a", "a", "a", "b", "c"].iter().enumerate() {
            let name = format!("machine-{number}");
            let labels =
                json!({"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone});
            let status = json!({"capacity": {"cpu": "8", "memory": "32Gi", "pods": "100"}});
            let node = json!({"metadata": {"name": name, "labels": labels}, "status": status});
            api::create("/api/v1/nodes", &node);
        }
        for number in 0..8 {
            let name = format!("volume-{number}");
            let spec = json!({
                "capacity": {"storage": "20Gi"},
                "accessModes": ["ReadWriteOnce"],
                "hostPath": {"path": shell.home().join(&name)},
            });
            api::create(
                "/api/v1/persistentvolumes",
                &json!({"metadata": {"name": name}, "spec": spec}),
            );
        }
    }

    fn add(&mut self, shell: &Shell, line: &str) {
        self.programs
            .push(RunningProgram::start(line, &mut shell.command(line)));
    }

    fn wait_for(&self, path: &str) {
        let exists = || {
            for program in &self.programs {
                assert_eq!(program.exit(), None, "{}", program.last_output());
            }
            api::exists(path)
        };
        set_up(|| wait_until(path, exists));
    }
}

fn write_credentials(shell: &Shell) {
    shell.certify(
        "ca",
        "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign",
    );
    shell.certify("api", &format!("subjectAltName=IP:{BRIDGE}"));
    shell.write("tokens", "token-of-the-test,test,1,system:masters\n");
    let config = format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: test\n\
         clusters: [{{name: test, cluster: {{server: 'https://{BRIDGE}:{API_PORT}', certificate-authority: ca.crt}}}}]\n\
         users: [{{name: test, user: {{token: token-of-the-test}}}}]\n\
         contexts: [{{name: test, context: {{cluster: test, user: test, namespace: {NAMESPACE}}}}}]\n"
    );
    shell.write("kubeconfig", &config);
}
