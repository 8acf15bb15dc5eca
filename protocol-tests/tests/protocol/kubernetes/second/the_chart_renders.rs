//! What `helm template` shows without a cluster.

use std::collections::BTreeSet;

use protocol_tests::broker::binary;
use protocol_tests::kubernetes::Shell;

use crate::kubernetes::installation::CHART;

/// The rendered StatefulSet after the first occurrence of `start`.
fn render(shell: &Shell, arguments: &str, start: &str) -> String {
    let set = shell.ask(&format!(
        "helm template {arguments} {CHART} --show-only templates/statefulset.yaml"
    ));
    set.split_once(start).expect(start).1.to_owned()
}

#[test]
fn the_cluster_id_depends_only_on_release_and_namespace() {
    let Some(shell) = Shell::open() else { return };
    let id = |arguments| {
        render(&shell, arguments, "cluster.id=")
            .split('"')
            .next()
            .unwrap()
            .to_owned()
    };
    let ids = ["one -n a", "two -n a", "one -n b"].map(id);
    // Another formula would lock installed clusters out of their volumes.
    assert_eq!(ids[0], "2e484555901cad5e8dfd5A");
    assert_eq!(
        ids[0],
        id("one -n a --is-upgrade --set extraBrokers=1,image.tag=next,clusterDomain=cluster.local")
    );
    assert_eq!(BTreeSet::from(ids).len(), 3);
}

#[test]
fn further_brokers_leave_the_pod_template_unchanged() {
    let Some(shell) = Shell::open() else { return };
    let values = "one --set auth.secret=a,zones.enabled=true,console.enabled=true,\
        external.type=NodePort,external.allowPlaintext=true";
    let template = |count| {
        render(
            &shell,
            &format!("{values},extraBrokers={count}"),
            "\n  template:",
        )
    };
    assert_eq!(template(0), template(2));
}

#[test]
fn the_tools_present_a_certificate_if_the_nodes_ask_for_one() {
    let Some(shell) = Shell::open() else { return };
    let has_keystore = |values| {
        let arguments = format!("one --set 'tls.secret=a{values}'");
        render(&shell, &arguments, "\n  template:").contains("--client-option=ssl.keystore")
    };
    assert!(has_keystore(",config.ssl\\.client\\.auth=required"));
    assert!(!has_keystore(""));
}

#[test]
fn the_endpoint_goes_to_the_option_of_its_store() {
    let Some(shell) = Shell::open() else { return };
    for (url, store) in [
        ("s3://tier/a", "s3"),
        ("az://tier/a", "azure"),
        ("abfss://tier@shop.dfs.core.windows.net/a", "azure"),
        ("https://shop.blob.core.windows.net/tier/a", "azure"),
    ] {
        let arguments = format!("one --set bucket.url={url},bucket.endpoint=http://store");
        let pod = render(&shell, &arguments, "\n  template:");
        let option = format!("remote.log.storage.{store}.endpoint=http://store");
        assert!(pod.contains(url) && pod.contains(&option), "{pod}");
    }
}

#[test]
fn the_number_of_workers_follows_the_cpu_of_a_pod() {
    let Some(shell) = Shell::open() else { return };
    for (values, workers) in [
        ("nodes=3", "4"),
        ("resources=null", "4"),
        ("resources.requests.cpu=2500m", "5"),
        ("resources.requests.cpu=8", "16"),
        ("resources.limits.cpu=1", "0"),
        ("config.node\\.worker\\.threads=3", "3"),
    ] {
        let arguments = format!("one --set '{values}'");
        let rest = render(&shell, &arguments, "node.worker.threads=");
        assert_eq!(rest.split('"').next(), Some(workers), "{values}");
    }
}

#[test]
fn declared_resources_leave_the_pod_template_unchanged() {
    let Some(shell) = Shell::open() else { return };
    let template = |more| {
        render(
            &shell,
            &format!("one --set auth.secret=a{more}"),
            "\n  template:",
        )
    };
    let declared = ",topics.orders.partitions=3,users.shop.mechanisms={SCRAM-SHA-512}";
    assert_eq!(template(""), template(declared));
}

#[test]
fn a_node_sizes_its_limits_for_the_requested_memory() {
    let Some(shell) = Shell::open() else { return };
    let memory = |values| {
        let set = render(&shell, &format!("one --set '{values}'"), "\n  template:");
        let (_, rest) = set.split_once("node.memory.bytes=")?;
        rest.split('"').next().map(str::to_owned)
    };
    for (values, bytes) in [
        ("nodes=3", Some("1073741824")),
        ("resources.requests.memory=1.5Gi", Some("1610612736")),
        ("resources.requests.memory=500M", Some("500000000")),
        ("resources.requests.memory=4000000000", Some("4000000000")),
        ("resources.limits.memory=2Gi", None),
        ("resources=null", None),
    ] {
        assert_eq!(memory(values).as_deref(), bytes, "{values}");
    }
}

#[test]
fn the_values_of_other_charts_have_their_effect() {
    let Some(shell) = Shell::open() else { return };
    let digest = format!("sha256:{}", "0".repeat(64));
    let with_digest = format!("image.digest={digest},image.tag=v1");
    let pinned = format!("\"barnabas:v1@{digest}\"");
    for (values, text, count) in [
        ("fullnameOverride=kafka", "\n  name: kafka-bootstrap\n", 1),
        (
            "clusterDomain=k.test",
            "://one-barnabas-$(NODE_ID).one-barnabas.default.svc.k.test:9092",
            2,
        ),
        // The nodes, two hooks and the test.
        ("podLabels.team=shop", "\"team\":\"shop\"", 4),
        (
            "podAnnotations.mesh=on,hooks.podAnnotations.mesh=off",
            "\"mesh\":\"off\"",
            3,
        ),
        ("affinity.nodeAffinity.a=b", "\"nodeAffinity\"", 4),
        (&with_digest, &pinned, 9),
        (
            "global.imageRegistry=mirror,image.repository=a.test/b",
            "\"mirror/b:",
            9,
        ),
        ("global.storageClass=fast", "storageClassName: \"fast\"", 1),
        (
            "global.storageClass=fast,ignoreGlobal=true",
            "storageClassName",
            0,
        ),
        (
            "tls.secret=a,tls.trust.configMap=b",
            "ssl.truststore.location=/mnt/tls",
            0,
        ),
        ("networkPolicy.enabled=true", "port: 9404 }]", 2),
        (
            "networkPolicy.enabled=true,networkPolicy.monitoring=null",
            "port: 9404 }]",
            2,
        ),
    ] {
        let all = shell.ask(&format!("helm template one {CHART} --set '{values}'"));
        assert_eq!(all.matches(text).count(), count, "{values}");
    }
}

#[test]
fn optional_values_may_be_left_empty() {
    let Some(shell) = Shell::open() else { return };
    let values =
        "auth.secret=a,console.enabled=true,external.type=NodePort,external.allowPlaintext=true";
    let pods = |more| {
        render(
            &shell,
            &format!("one --set {values}{more}"),
            "\n  template:",
        )
    };
    assert_eq!(
        pods(
            ",console.hosts=null,console.allowAnonymous=null,external.host=null,config=null,\
            users=null,podLabels=null,podAnnotations=null,monitoring.labels=null,bucket.url=null,\
            mirror=null"
        ),
        pods("")
    );
}

#[test]
fn the_mirror_adds_only_its_deployment() {
    let Some(shell) = Shell::open() else { return };
    let render = |values: &str| shell.ask(&format!("helm template one {CHART} {values}"));
    shell.write(
        "mirror.yaml",
        r"mirror: { source: 'old:9092', topics: [a, 'b\..*$'], arguments: [--groups=$(c)] }",
    );
    let without = render("");
    let with = render("--values mirror.yaml");
    let deployment = render("--values mirror.yaml --show-only templates/mirror.yaml");
    assert!(!without.contains("mirror"));
    let objects = |text: &str| text.matches("\n# Source: ").count();
    assert_eq!(objects(&with), objects(&without) + 1);
    assert!(without.split("---\n").all(|it| with.contains(it.trim())));
    for text in [r#""--topics=a,b\\..*$$""#, "=$$(c)", "replicas: 1"] {
        assert!(deployment.contains(text), "{text}: {deployment}");
    }
    // The services and the disruption budget select the pods with this label.
    let pod = deployment.split_once("\n  template:").unwrap().1;
    assert!(!pod.contains("app.kubernetes.io/name"), "{pod}");
    assert!(render("--values mirror.yaml --set maintenance=true").contains("replicas: 0"));
}

#[test]
fn the_chart_has_the_version_of_the_binary() {
    let Some(shell) = Shell::open() else { return };
    let output = shell.ask(&format!("'{}' --version", binary().display()));
    let version = output.split_whitespace().nth(1).unwrap();
    let chart = shell.ask(&format!("helm show chart {CHART}"));
    for key in ["version", "appVersion"] {
        assert!(
            chart.contains(&format!("\n{key}: {version}\n")),
            "{output}{chart}"
        );
    }
}

#[test]
fn wrong_values_are_refused_with_their_reason() {
    let Some(shell) = Shell::open() else { return };
    let cases = "\
        replicas=3 'replicas' not allowed
        nodes=2 /nodes
        nodes=null missing property 'nodes'
        auth=null missing property 'auth'
        auth.secret=null missing property 'secret'
        tls.secret=null missing property 'secret'
        backup.secret=null missing property 'secret'
        stopWaitSeconds=null missing property 'stopWaitSeconds'
        nodes=1,persistence.enabled=null missing property 'enabled'
        extraBrokers=-1 /extraBrokers
        clusterId=short /clusterId
        auth.secret=a,users.shop.password=b 'password' not allowed
        config.listeners=a config cannot set listeners
        persistence.enabled=false only for a single pod
        external.type=NodePort would let anyone read
        auth.secret=a,tls.secret=b,external.type=NodePort set external.host
        auth.secret=a,external.type=LoadBalancer,external.host=b needs {id}
        auth.secret=a,external.type=NodePort,external.loadBalancerSourceRanges={b} use a firewall
        users.shop.mechanisms={b} users need auth.secret
        auth.secret=a,users.admin.mechanisms={b} super users
        schemas.orders.schema=a need registry.enabled
        backup.secret=a needs bucket.url
        bucket.url=file:///var/lib/barnabas/backup needs its own volume
        bucket.url=file:///b2,extraVolumeMounts[0].name=b,extraVolumeMounts[0].mountPath=/b needs its own volume
        auth.secret=a,external.type=NodePort unencrypted
        auth.secret=a,config.listener\\.name\\.client\\.sasl\\.enabled\\.mechanisms=PLAIN log in with SCRAM
        config.sasl\\.enabled\\.mechanisms=SCRAM-SHA-512 no client has to log in
        tls.trust.configMap=a needs tls.secret
        podLabels.app\\.kubernetes\\.io/name=a selects the nodes
        external.host=a needs external.type
        zones.enabled=true,config.broker\\.rack=a remove it from config
        topics.orders.replicas=4 more replicas than
        nodes=1,config.default\\.replication\\.factor=3,topics.orders.partitions=1 more replicas than
        topics.orders.config.remote\\.storage\\.enable=true needs bucket.url
        mirror.source=old:9092 needs mirror.topics
        mirror.source=old,mirror.topics={a} /mirror/source
        monitoring.rules=alerts.yml use --set-file";
    for (values, reason) in cases.lines().map(|it| it.trim().split_once(' ').unwrap()) {
        shell.expect_refusal(
            &format!("helm template one {CHART} --set '{values}'"),
            reason,
        );
    }
    shell.expect_refusal(
        &format!("helm template one.two {CHART}"),
        "cannot name the services",
    );
}
