//! The steps of the page that several tests take.

use std::net::ToSocketAddrs;

use protocol_tests::kubernetes::{Kubernetes, api, expose_to_pods};
use protocol_tests::minio::{KEY, Minio, SECRET};
use protocol_tests::page::Page;
use protocol_tests::skip;
use protocol_tests::wait::wait_until;
use serde_json::{Value, json};

pub(super) const CHART: &str = "packaging/helm/barnabas";
pub(super) const DOMAIN: &str = "barnabas.streams.svc";
pub(super) const ROLLOUT: &str = "kubectl rollout status statefulset barnabas";
pub(super) const UPGRADE: &str =
    "helm upgrade --install barnabas packaging/helm/barnabas --values values.yaml";

pub(super) fn page() -> Page {
    Page::read("deploy/kubernetes.md")
}

pub(super) fn block(heading: &str, index: usize) -> &'static str {
    page().section(heading).blocks_in("sh")[index]
}

pub(super) fn install(cluster: &Kubernetes, values: &Value) {
    cluster.shell.write("values.yaml", &values.to_string());
    cluster.ask(&format!("{UPGRADE} --wait"));
    // A single node can be ready before that.
    wait_until("the first pod has its name", || has_name("barnabas-0"));
}

/// Each new pod has another address.
pub(super) fn addresses() -> [Value; 3] {
    [0, 1, 2].map(|id| api::get(&format!("pods/barnabas-{id}"))["status"]["podIP"].take())
}

/// Waits until a held pod has no name. Before that, a new client could try its dead address.
pub(super) fn wait_until_gone(pod: &str) {
    wait_until(&format!("{pod} is gone"), || !has_name(pod));
}

fn has_name(pod: &str) -> bool {
    format!("{pod}.{DOMAIN}:0").to_socket_addrs().is_ok()
}

/// Writes `tls.key` and `tls.crt`.
pub(super) fn certify(cluster: &Kubernetes) {
    cluster.shell.certify("tls", &certified_names());
}

/// The extension with the names that the page demands.
pub(super) fn certified_names() -> String {
    let services = "DNS:barnabas-bootstrap.streams.svc,DNS:barnabas-http.streams.svc";
    format!("subjectAltName=DNS:{DOMAIN},DNS:*.{DOMAIN},{services}")
}

pub(super) fn create_secret(name: &str, data: &Value) {
    api::create(
        "secrets",
        &json!({"metadata": {"name": name}, "stringData": data}),
    );
}

/// Starts MinIO, and adds the values for a backup to it. Returns nothing if the test is skipped.
pub(super) fn add_backup(values: &mut Value) -> Option<Minio> {
    let Some(store) = Minio::start() else {
        skip("MinIO is not installed");
        return None;
    };
    create_secret(
        "s3-keys",
        &json!({"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}),
    );
    create_secret(
        "backup-key",
        &json!({"key": include_str!("../../../fixtures/backup-key.txt")}),
    );
    let endpoint = format!("http://{}", expose_to_pods(store.address()));
    values["bucket"] = json!({"url": "s3://tier/chart", "endpoint": endpoint, "secret": "s3-keys"});
    values["backup"] = json!({"secret": "backup-key"});
    Some(store)
}
