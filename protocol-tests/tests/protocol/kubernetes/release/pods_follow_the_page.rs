//! The procedures of the page, with running pods.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol_tests::kubernetes::api::{self, text};
use protocol_tests::kubernetes::{Kubernetes, NAMESPACE};
use protocol_tests::skip;
use protocol_tests::wait::{pause, wait_until};
use serde_json::{Value, json};

use crate::kubernetes::backlog;
use crate::kubernetes::installation::{
    CHART, DOMAIN, ROLLOUT, UPGRADE, add_backup, addresses, block, certify, install, page,
    wait_until_gone,
};

fn write_orders(cluster: &Kubernetes) {
    cluster.ask(&format!(
        "seq 3 | kcat -b barnabas-0.{DOMAIN}:9092 -P -t orders -p 0 -X enable.idempotence=true"
    ));
}

#[track_caller]
fn expect_orders(cluster: &Kubernetes) {
    let read = "console-consumer --topic orders --partition 0 --offset earliest --max-messages 3";
    assert_eq!(cluster.tool(read), "1\n2\n3\n");
}

fn begin_maintenance(cluster: &Kubernetes) {
    cluster.follow(block("Maintenance", 0));
    let sleeps = |pod: &&Value| {
        pod["spec"]["containers"][0]["command"][0] == "sleep"
            && pod["status"]["phase"] == "Running"
            && pod["metadata"]["deletionTimestamp"].is_null()
    };
    let set = api::get(&format!(
        "/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/barnabas"
    ));
    wait_until("the new pods run", || {
        set["spec"]["replicas"]
            == api::items(&api::get("pods")["items"])
                .filter(sleeps)
                .count()
    });
}

#[test]
fn a_rolling_update_waits_for_a_backlog() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    install(
        &cluster,
        &json!({"stopWaitSeconds": 0, "minReadySeconds": 0}),
    );
    backlog::roll(&cluster, &[2], "");
}

#[test]
fn a_stopping_pod_waits_for_one_that_is_down() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    install(&cluster, &json!({"topics": {"orders": {}}}));
    cluster.agent.hold("barnabas-1");
    cluster.ask("kubectl delete pod barnabas-1");
    wait_until_gone("barnabas-1");
    cluster.ask(page().inline_code("kubectl rollout restart"));
    let is_stopping = || api::get("pods/barnabas-2")["metadata"]["deletionTimestamp"].is_string();
    wait_until("the update begins", is_stopping);
    pause(Duration::from_secs(5));
    write_orders(&cluster);
    assert!(is_stopping());
    cluster.agent.release("barnabas-1");
    cluster.ask(ROLLOUT);
    expect_orders(&cluster);
}

#[test]
fn the_pod_of_a_dead_machine_leaves_the_bootstrap_service() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    install(&cluster, &json!({}));
    // Kubernetes does this when a kubelet stops reporting.
    let not_ready = json!({"conditions": [{"type": "Ready", "status": "False"}]});
    api::set_status("pods/barnabas-1", &not_ready);
    let offered = |service: &str| {
        let endpoints = api::get(&format!("endpoints/{service}"));
        let pods = api::items(&endpoints["subsets"]).flat_map(|it| api::items(&it["addresses"]));
        BTreeSet::from_iter(pods.map(|it| text(&it["targetRef"]["name"]).to_owned()))
    };
    let living = BTreeSet::from(["barnabas-0", "barnabas-2"].map(str::to_owned));
    wait_until("only the living pods are offered", || {
        offered("barnabas-bootstrap") == living
    });
    assert_eq!(offered("barnabas").len(), 3);
    cluster.ask("kcat -L -b barnabas-bootstrap.streams.svc:9092");
}

#[test]
fn new_voters_wait_for_a_late_one_without_restarts() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    cluster.agent.hold("barnabas-2");
    cluster.shell.write("values.yaml", "");
    cluster.ask(UPGRADE);
    // By default, a node gives up after a minute.
    pause(Duration::from_secs(75));
    cluster.agent.release("barnabas-2");
    cluster.ask(ROLLOUT);
    let log = cluster.agent.log("barnabas-0");
    assert!(!log.contains("no active controller responds"), "{log}");
}

#[test]
fn a_bad_option_stops_at_the_first_pod_and_is_rolled_back() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    cluster
        .shell
        .write("values.yaml", page().blocks_in("yaml")[0]);
    assert!(
        cluster
            .follow(page().blocks_in("sh")[0])
            .contains("\norders\n")
    );
    let before = addresses();
    cluster.ask(&format!(r"{UPGRADE} --set 'config.num\.partitions=many'"));
    wait_until("the log names the option", || {
        cluster.agent.log("barnabas-2").contains("num.partitions")
    });
    write_orders(&cluster);
    cluster.ask("helm rollback barnabas --wait");
    cluster.ask(ROLLOUT);
    assert_eq!(addresses()[..2], before[..2]);
    expect_orders(&cluster);
}

#[test]
fn a_cluster_without_pods_does_not_shrink() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    install(
        &cluster,
        &json!({"nodes": 1, "extraBrokers": 1, "stopWaitSeconds": 1}),
    );
    cluster.ask("kubectl scale statefulset barnabas --replicas=0");
    wait_until_gone("barnabas-1");
    wait_until_gone("barnabas-0");
    cluster.shell.expect_refusal(
        &format!("{UPGRADE} --set extraBrokers=0"),
        "barnabas-can-shrink",
    );
    let log = cluster.agent.log("barnabas-can-shrink");
    assert!(log.contains("no node can confirm"), "{log}");
}

#[test]
fn brokers_learn_their_zone_and_load_balancer() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let values = "zones: {enabled: true}\nexternal: {type: LoadBalancer, allowAnonymous: true}";
    cluster.shell.write("values.yaml", values);
    cluster.ask(UPGRADE);
    wait_until("a pod waits", || {
        cluster
            .agent
            .log("barnabas-0")
            .contains("Waiting for the load balancer")
    });
    let balancers = [
        ("ip", "192.0.2.10"),
        ("hostname", "one.test"),
        ("hostname", "two.test"),
    ];
    for (id, (kind, host)) in balancers.into_iter().enumerate() {
        let status = json!({"loadBalancer": {"ingress": [{kind: host}]}});
        api::set_status(&format!("services/barnabas-external-{id}"), &status);
    }
    cluster.ask(ROLLOUT);
    let mut zones = BTreeSet::new();
    for (id, (_, host)) in balancers.into_iter().enumerate() {
        let brokers = cluster.ask(&format!(
            "kcat -L -m 60 -b barnabas-external-{id}.streams.svc:9094"
        ));
        assert!(
            brokers.contains(&format!("broker {id} at {host}:9094")),
            "{brokers}"
        );
        let pod = api::get(&format!("pods/barnabas-{id}"));
        let machine = api::get(&format!("/api/v1/nodes/{}", text(&pod["spec"]["nodeName"])));
        let zone = text(&machine["metadata"]["labels"]["topology.kubernetes.io/zone"]);
        let options = cluster.tool(&format!("configs --describe --all --broker {id}"));
        assert!(
            options.contains(&format!(" broker.rack={zone} ")),
            "{options}"
        );
        assert!(zones.insert(zone.to_owned()), "two voters are in {zone}");
    }
}

#[test]
fn a_single_node_needs_no_volume() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let values = json!({
        "nodes": 1,
        "persistence": {"enabled": false},
        "registry": {"enabled": true},
        "schemas": {"orders-value": {"schema": "\"long\""}},
        "external": {"type": "NodePort", "allowAnonymous": true},
    });
    install(&cluster, &values);
    cluster.ask("helm test barnabas");
    let subjects = cluster
        .ask("curl --retry 6 --retry-all-errors http://barnabas-http.streams.svc:8081/subjects");
    assert!(subjects.contains("orders-value"), "{subjects}");
    let brokers = cluster.ask("kcat -L -m 60 -b barnabas-external-0.streams.svc:9094");
    assert!(brokers.contains("broker 0 at 192.0.2.1:31092"), "{brokers}");
}

#[test]
fn a_single_node_is_restored_from_its_backup() {
    restore(json!({"nodes": 1}), "0");
}

#[test]
fn three_nodes_are_restored_from_their_backup() {
    restore(json!({"stopWaitSeconds": 1}), "0,1,2");
}

fn restore(mut values: Value, brokers: &str) {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let Some(_store) = add_backup(&mut values) else {
        return;
    };
    values["config"] = json!({"backup.interval.ms": 1000});
    install(&cluster, &values);
    write_orders(&cluster);
    // The metadata of a cut is newer than its records, so the first cut with a new topic may lack
    // earlier records. A later round begins after that cut, and has them.
    for topic in ["later", "last"] {
        cluster.tool(&format!("topics --create --topic {topic}"));
        let plan = format!(
            "kubectl exec barnabas-0 -- barnabas restore --config /etc/barnabas/server.properties \
             --topic {topic} --as copy"
        );
        wait_until("a cut has the topic", || {
            cluster.run(&plan).status.success()
        });
    }
    cluster.ask("helm uninstall barnabas");
    cluster.ask("kubectl delete persistentvolumeclaims --all");

    begin_maintenance(&cluster);
    let output = cluster.ask(
        block("Backup and restore", 0)
            .replace("0,1,2", brokers)
            .trim(),
    );
    assert!(output.contains("another Kubernetes cluster"), "{output}");
    cluster.follow(block("Maintenance", 1));
    cluster.ask(ROLLOUT);
    expect_orders(&cluster);
    cluster.ask("helm test barnabas");
}

#[test]
fn tls_and_users_are_added_in_maintenance() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    install(&cluster, &json!({"stopWaitSeconds": 1}));
    write_orders(&cluster);
    certify(&cluster);
    cluster.follow(block("TLS and users", 0));
    cluster.shell.write(
        "values.yaml",
        page().section("TLS and users").blocks_in("yaml")[0],
    );
    begin_maintenance(&cluster);
    cluster.follow(block("Maintenance", 1));
    cluster.ask(ROLLOUT);
    expect_orders(&cluster);
    assert!(cluster.tool("acls --list").contains("User:shop"));

    let passwords = json!({"stringData": {"admin": "another"}});
    api::call("PATCH", "secrets/barnabas-users", &passwords).unwrap();
    let kcat = format!(
        "kcat -L -b {DOMAIN}:9092 -X security.protocol=SASL_SSL -X ssl.ca.location=ca.crt \
         -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X sasl.password=another"
    );
    wait_until("the password applies", || {
        cluster.run(&kcat).status.success()
    });
    expect_orders(&cluster);
    cluster.tool("health");
}

#[test]
fn the_guards_hold_without_a_release_of_helm() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    // As Argo CD does it: the hooks first, and then the rest.
    let render = |values: &str| format!("helm template barnabas {CHART} --set nodes=1{values}");
    let run_hooks = |values: &str| {
        cluster.ask("kubectl delete jobs --all --cascade=foreground");
        let hooks =
            "--show-only templates/hook-can-shrink.yaml --show-only templates/hook-check.yaml";
        cluster.ask(&format!(
            "{} {hooks} | kubectl apply --filename -",
            render(values)
        ));
        ["barnabas-can-shrink", "barnabas-check"].map(|job| {
            let path = format!("/apis/batch/v1/namespaces/{NAMESPACE}/jobs/{job}");
            let count = |field: &str| api::get(&path)["status"][field] == 1;
            wait_until(job, || count("succeeded") || count("failed"));
            count("failed").then(|| cluster.agent.log(job))
        })
    };
    assert_eq!(run_hooks(",auth.secret=later"), [None, None]);
    cluster.ask(&format!(
        "{} --no-hooks | kubectl apply --filename -",
        render("")
    ));
    cluster.ask(ROLLOUT);
    let [refusal, _] = run_hooks(",tls.secret=new");
    assert!(refusal.unwrap().contains("cannot change to SSL"));
    let [_, refusal] = run_hooks(r",'topics.orders.config.retention\.ms=7d'");
    assert!(refusal.unwrap().contains("Invalid value 7d"));
}

#[test]
fn the_domain_and_the_minimum_of_replicas_change_in_an_update() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let mut values = json!({"topics": {"orders": {}}, "minReadySeconds": 0});
    install(&cluster, &values);
    write_orders(&cluster);
    values["clusterDomain"] = "cluster.local".into();
    values["config"] = json!({"min.insync.replicas": 1});
    install(&cluster, &values);
    cluster.ask(ROLLOUT);
    let brokers = cluster.ask(&format!("kcat -L -b barnabas-0.{DOMAIN}:9092"));
    let advertised = format!("broker 2 at barnabas-2.{DOMAIN}.cluster.local:9092");
    assert!(brokers.contains(&advertised), "{brokers}");
    let topic = cluster.tool("topics --describe --topic orders");
    assert!(topic.contains("min.insync.replicas=1"), "{topic}");
    expect_orders(&cluster);
}

#[test]
fn a_release_of_the_first_chart_upgrades_with_its_data_and_revokes_its_users() {
    if std::env::var_os("BARNABAS_FIRST_CHART_BIN").is_none() {
        return skip("BARNABAS_FIRST_CHART_BIN names no binary of Barnabas 0.6.0");
    }
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let repository = env!("CARGO_MANIFEST_DIR");
    cluster.ask(&format!(
        "mkdir first && git -C '{repository}' archive 866849bb packaging/helm | tar -xC first"
    ));
    certify(&cluster);
    cluster.follow(block("TLS and users", 0));
    let values = page().section("TLS and users").blocks_in("yaml")[0];
    let more = "topics: {orders: {}}\nminReadySeconds: 0\n";
    cluster
        .shell
        .write("values.yaml", &format!("{values}{more}"));
    cluster.ask(&format!(
        "helm install barnabas first/{CHART} --values values.yaml --wait"
    ));
    cluster.ask(&format!(
        "seq 3 | kcat -b barnabas-0.{DOMAIN}:9092 -P -t orders -p 0 -X security.protocol=SASL_SSL \
         -X ssl.ca.location=ca.crt -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=shop \
         -X sasl.password=$(kubectl get secret barnabas-users -o jsonpath={{.data.shop}} | base64 -d)"
    ));
    assert!(cluster.tool("--version").contains(" 0.6.0"));

    cluster.ask(&format!("{UPGRADE} --wait"));
    cluster.ask(ROLLOUT);
    expect_orders(&cluster);
    let metrics = format!("curl --silent http://barnabas-2.{DOMAIN}:9404/metrics");
    wait_until("the users are adopted", || {
        let text = cluster.ask(&metrics);
        text.contains("\nbarnabas_declared_resources_unapplied 0")
    });
    cluster.ask(&format!("{UPGRADE} --set users=null"));
    wait_until("the user is revoked", || {
        let users = cluster.tool("configs --describe --entity-type users");
        !users.contains("shop") && !cluster.tool("acls --list").contains("shop")
    });
    expect_orders(&cluster);
}

#[test]
fn the_chart_adopts_the_manifest_of_the_previous_release() {
    if std::env::var_os("BARNABAS_PREVIOUS_BIN").is_none() {
        return skip("BARNABAS_PREVIOUS_BIN names no binary of the previous release");
    }
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    cluster.ask("kubectl apply --filename fixtures/kubernetes/manifest-0.5.0.yaml");
    cluster.ask(
        "kubectl wait statefulset/barnabas --for=jsonpath={.status.readyReplicas}=3 --timeout=3m",
    );
    write_orders(&cluster);
    let before = addresses();
    cluster.shell.write("values.yaml", "");
    cluster.shell.expect_refusal(
        &format!("{UPGRADE} --take-ownership"),
        "set clusterId=Zk3v0cYbT1qkx8mN5uW2hA",
    );
    cluster
        .shell
        .write("values.yaml", "clusterId: Zk3v0cYbT1qkx8mN5uW2hA");
    cluster.shell.expect_refusal(
        &format!("{UPGRADE} --take-ownership --set nodes=1"),
        "set nodes=3",
    );
    cluster.follow(block("Without Helm", 0));
    assert!(addresses().iter().all(|it| !before.contains(it)));
    expect_orders(&cluster);
    cluster.ask("helm test barnabas");
}
