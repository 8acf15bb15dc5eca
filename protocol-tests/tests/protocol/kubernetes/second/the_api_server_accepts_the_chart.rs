//! The chart on a control plane without machines. One test has all checks, because its start is slow.

use protocol_tests::kubernetes::api::{self, items};
use protocol_tests::kubernetes::{ControlPlane, Shell};
use protocol_tests::wait::wait_until;
use serde_json::json;

use crate::kubernetes::installation::CHART;

/// The release, the number of its pods, and its values.
const FORMS: [(&str, usize, &str); 6] = [
    ("barnabas", 3, ""),
    (
        "barnabas-single",
        1,
        "--set nodes=1,persistence.enabled=false",
    ),
    (
        "barnabas-everything",
        6,
        "--values fixtures/kubernetes/everything.yaml",
    ),
    (
        "barnabas-balanced",
        3,
        "--set external.type=LoadBalancer,external.allowPlaintext=true,auth.secret=users",
    ),
    ("barnabas-repaired", 3, "--set maintenance=true"),
    (
        "barnabas-monitored",
        3,
        "--set monitoring.podMonitor=true,monitoring.labels.release=prometheus \
         --set-file monitoring.rules=docker/prometheus/alerts.yml \
         --set-file monitoring.dashboard=docker/grafana/dashboards/barnabas.json",
    ),
];

#[test]
fn each_form_is_admitted_and_unsafe_changes_are_refused() {
    let Some(shell) = Shell::open() else { return };
    let Some(_plane) = ControlPlane::start(&shell) else {
        return;
    };
    shell.expect_refusal(
        "kubectl run unrestricted --image=none",
        "violates PodSecurity",
    );
    define_monitoring_resources();
    for (name, pods, values) in FORMS {
        shell.ask(&format!("helm install {name} {CHART} {values}"));
        shell.ask(&format!(
            "helm get hooks {name} | kubectl create --filename -"
        ));
        wait_for_pods(&format!("job-name={name}-can-shrink"), 1);
        wait_for_pods(&format!("app.kubernetes.io/name={name}"), pods);
        assert!(api::exists(&format!("pods/{name}-test")));
        if name == "barnabas-everything" {
            wait_for_pods(&format!("barnabas/mirror-of={name}"), 1);
        }
        if name == "barnabas" {
            a_second_eviction_is_refused();
        }
        shell.ask(&format!(
            "helm upgrade {name} {CHART} {values} --set podLabels.upgraded={name}"
        ));
        wait_for_pods(&format!("upgraded={name}"), 1);
    }
    for (values, reason) in [
        ("nodes=5", "set nodes=3"),
        (
            "clusterId=Zk3v0cYbT1qkx8mN5uW2hA",
            "belong to another cluster id",
        ),
        ("tls.secret=tls", "cannot switch it to SSL"),
        ("fullnameOverride=kafka", "set fullnameOverride=barnabas"),
        ("global.storageClass=fast", "ignoreGlobal=true"),
    ] {
        shell.expect_refusal(
            &format!("helm upgrade barnabas {CHART} --set {values}"),
            reason,
        );
    }
    let rendered = format!("helm template barnabas {CHART} --no-hooks --set nodes=5");
    shell.expect_refusal(
        &format!("{rendered} | kubectl apply --filename -"),
        "updates to statefulset spec",
    );
    kept_volumes_need_their_former_values(&shell);
}

fn kept_volumes_need_their_former_values(shell: &Shell) {
    let install = |values| format!("helm install barnabas-kept {CHART} --set {values}");
    let label = "app.kubernetes.io/name=barnabas-kept";
    for _ in 0..2 {
        shell.ask(&install("auth.secret=users,extraBrokers=1"));
        wait_for_pods(label, 4);
        shell.ask("helm uninstall barnabas-kept");
    }
    for values in ["extraBrokers=1", "extraBrokers=1,maintenance=true"] {
        shell.expect_refusal(&install(values), "a cluster with SASL");
    }
    shell.expect_refusal(&install("auth.secret=users"), "the former 4 pods");
    shell.ask(&format!(
        "kubectl delete persistentvolumeclaims --selector {label} --wait=false"
    ));
    shell.ask(&install("nodes=1"));
}

fn wait_for_pods(label: &str, count: usize) {
    wait_until(&format!("{count} pods have {label}"), || {
        items(&api::get(&format!("pods?labelSelector={label}"))["items"]).count() >= count
    });
}

fn a_second_eviction_is_refused() {
    let ready = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    for id in 0..3 {
        api::set_status(&format!("pods/barnabas-{id}"), &ready);
    }
    let evict = |name: &str| {
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
        api::call("POST", &format!("pods/{name}/eviction"), &eviction)
    };
    wait_until("one eviction is allowed", || evict("barnabas-0").is_ok());
    let refusal = evict("barnabas-1").unwrap_err();
    assert!(refusal.contains("disruption budget"), "{refusal}");
}

/// The kinds of the Prometheus operator, without their schemas.
fn define_monitoring_resources() {
    for (kind, plural) in [
        ("PodMonitor", "podmonitors"),
        ("PrometheusRule", "prometheusrules"),
    ] {
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let definition = json!({
            "metadata": {"name": format!("{plural}.monitoring.coreos.com")},
            "spec": {
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [
                    {"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}},
                ],
            },
        });
        api::create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            &definition,
        );
        wait_until(kind, || {
            api::exists(&format!("/apis/monitoring.coreos.com/v1/{plural}"))
        });
    }
}
