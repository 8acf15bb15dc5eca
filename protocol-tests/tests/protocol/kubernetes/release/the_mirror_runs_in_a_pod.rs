//! The section of the page about the mirror, between two releases of the chart that need logins.

use protocol_tests::kubernetes::{Kubernetes, NAMESPACE};
use protocol_tests::page::commands_of;
use protocol_tests::wait::wait_until;
use serde_json::json;

use crate::kubernetes::installation::{
    CHART, UPGRADE, block, certify, create_secret, install, page,
};

const SOURCE_HOST: &str = "old-0.old.streams.svc";

#[test]
fn topics_are_copied_and_promoted() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let with_source = |text: &str| text.replace("old.example.com", SOURCE_HOST);
    let write = "producer-perf-test --topic payments.eu --num-records 3 --record-size 9 \
        --throughput -1";
    create_secret("old-users", &json!({"node": "n1", "admin": "old-secret"}));
    cluster.ask(&format!(
        "helm install old {CHART} --wait --set fullnameOverride=old,nodes=1,auth.secret=old-users \
         --set registry.enabled=true"
    ));
    cluster.ask("kubectl exec old-0 -- barnabas topics --create --topic payments.eu");
    cluster.ask(&format!("kubectl exec old-0 -- barnabas {write}"));

    certify(&cluster);
    cluster.follow(block("TLS and users", 0));
    let secured = json!({
        "nodes": 1,
        "registry": {"enabled": true},
        "tls": {"secret": "barnabas-tls"},
        "auth": {"secret": "barnabas-users"},
    });
    install(&cluster, &secured);
    cluster.shell.write(
        "old.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"admin\" password=\"old-secret\";\nbasic.auth.user.info=admin:old-secret\n",
    );
    cluster.follow(block("The mirror", 0));
    let values = with_source(page().section("The mirror").blocks_in("yaml")[0]);
    cluster
        .shell
        .write("mirror.yaml", &values.replace("NAMESPACE", NAMESPACE));
    cluster.ask(&format!("{UPGRADE} --values mirror.yaml --wait"));
    let end = || {
        cluster
            .run("kubectl exec barnabas-0 -- barnabas get-offsets --topic payments.eu")
            .text()
    };
    wait_until("the records are copied", || {
        end().contains("payments.eu:0:3\n")
    });

    for command in commands_of(block("The mirror", 1)) {
        let output = cluster.ask(&with_source(command));
        assert!(output.contains("payments.eu"), "{output}");
    }
    let log = cluster.agent.log("barnabas-mirror");
    assert!(!log.contains("unknown"), "{log}");
    cluster.tool(write);
    assert!(end().contains("payments.eu:0:6\n"));
}
