//! The shop on a secured installation with registry, console and bucket.

use std::fs;
use std::time::Duration;

use protocol_tests::certificates::NewCertificate;
use protocol_tests::kubernetes::{Kubernetes, api};
use protocol_tests::log_dirs::utf8;
use protocol_tests::page::commands_of;
use protocol_tests::shop::{Addresses, Workload};
use protocol_tests::tools::read_yaml;
use protocol_tests::wait::{pause, wait_until};
use serde_json::{Value, json};

use crate::kubernetes::backlog;
use crate::kubernetes::installation::{
    DOMAIN, ROLLOUT, UPGRADE, add_backup, addresses, block, certified_names, certify,
    create_secret, install,
};

const LOGIN: &str = "-X security.protocol=SASL_SSL -X ssl.ca.location=ca.crt \
    -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X sasl.password=password-of-admin";

#[test]
fn while_the_cluster_rolls_grows_and_shrinks() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let mut values = declare_shop(&cluster);
    let Some(_store) = add_backup(&mut values) else {
        return;
    };
    issue_certificate(&cluster);
    install(&cluster, &values);
    cluster.ask("helm test barnabas");
    let mut shop = Workload::start(Addresses {
        brokers: format!("{DOMAIN}:9092"),
        registries: [0, 1, 2]
            .map(|id| format!("https://barnabas-{id}.{DOMAIN}:8081"))
            .join(","),
        authority: utf8(&cluster.shell.home().join("ca.crt")).to_owned(),
    });
    shop.expect_intact("opening");
    log_in_through_the_service(&cluster);

    backlog::roll(&cluster, &[2, 1, 0], LOGIN);
    shop.expect_intact("rolling update");
    let rolled = addresses();

    values["image"] = json!({"tag": "next"});
    values["extraBrokers"] = 1.into();
    install(&cluster, &values);
    cluster.tool("balance --execute");
    shop.expect_intact("growing");

    values["extraBrokers"] = 0.into();
    cluster.shell.write("values.yaml", &values.to_string());
    cluster.shell.expect_refusal(UPGRADE, "barnabas-can-shrink");
    let log = cluster.agent.log("barnabas-can-shrink");
    assert!(
        log.contains("barnabas balance --drain 3 --execute"),
        "{log}"
    );
    cluster.follow(block("Adding and removing brokers", 0));
    shop.expect_intact("shrinking");

    cluster.ask(&format!("{UPGRADE} --set extraBrokers=1 --wait"));
    cluster.tool("balance --execute");
    cluster
        .shell
        .expect_refusal("helm rollback barnabas", "barnabas-can-shrink");
    shop.expect_intact("growing with the former volume");

    let certificate = issue_certificate(&cluster);
    for id in 0..3 {
        for port in [8080, 8081, 9091, 9092, 9093] {
            let line = format!("openssl s_client -connect barnabas-{id}.{DOMAIN}:{port}");
            wait_until(&line, || cluster.run(&line).text().contains(&certificate));
        }
    }
    shop.expect_intact("renewal");
    assert_eq!(addresses(), rolled);
    let local = cluster.tool("get-offsets --topic orders --time earliest-local");
    assert!(
        !local.contains(":0\n"),
        "no order is only in the store: {local}"
    );
}

#[test]
fn while_its_authority_and_its_resources_change() {
    let Some(cluster) = Kubernetes::start() else {
        return;
    };
    let mut values = declare_shop(&cluster);
    let Some(_store) = add_backup(&mut values) else {
        return;
    };
    values["minReadySeconds"] = 5.into();
    values["users"]["guest"] = json!({"acls": [{"topic": "visits", "operations": ["Write"]}]});
    let password = json!({"stringData": {"guest": "password-of-guest"}});
    api::call("PATCH", "secrets/barnabas-users", &password).unwrap();
    issue_certificate(&cluster);
    prepare_next_authority(&cluster);
    cluster.ask("cat ca.crt next/ca.crt >clients.crt");
    install(&cluster, &values);
    let mut shop = Workload::start(Addresses {
        brokers: "barnabas-bootstrap.streams.svc:9092".to_owned(),
        registries: "https://barnabas-http.streams.svc:8081".to_owned(),
        authority: utf8(&cluster.shell.home().join("clients.crt")).to_owned(),
    });
    shop.expect_intact("opening");

    let before = addresses();
    values["topics"]["visits"] = json!({"config": {"retention.ms": "7d"}});
    cluster.shell.write("values.yaml", &values.to_string());
    cluster.shell.expect_refusal(UPGRADE, "barnabas-check");
    let log = cluster.agent.log("barnabas-check");
    assert!(log.contains("Invalid value 7d"), "{log}");
    values["topics"]["visits"] = json!({});
    install(&cluster, &values);
    wait_until("the topic exists", || {
        cluster.tool("topics --list").contains("visits")
    });
    let visit = format!(
        "echo visit | kcat -P -t visits -b {DOMAIN}:9092 {} -X message.timeout.ms=5000",
        LOGIN.replace("admin", "guest")
    );
    cluster.ask(&visit);
    values["users"].as_object_mut().unwrap().remove("guest");
    install(&cluster, &values);
    wait_until("the guest is refused", || {
        cluster.run(&visit).stderr.contains("Authentication failed")
    });
    assert_eq!(addresses(), before);
    shop.expect_intact("new resources");

    store_certificate(&cluster, "next");
    cluster.ask("kubectl rollout restart statefulset barnabas");
    // The first new pod waits until the others present their new certificates.
    for _ in 0..8 {
        pause(Duration::from_secs(20));
        shop.expect_intact("new authority");
    }
    cluster.ask(ROLLOUT);
    assert!(addresses().iter().all(|it| !before.contains(it)));
    shop.expect_intact("rolling restart");
    cluster.ask("helm test barnabas");
}

/// Moves the passwords of the shop's users to a Secret, and returns the values.
fn declare_shop(cluster: &Kubernetes) -> Value {
    let read = |file| read_yaml(&cluster.shell.home().join("fixtures/shop").join(file));
    let topics = read("topics.yaml");
    let mut users = read("users.yaml");
    let mut passwords =
        json!({"node": "a \"node's\" \\ $(password);\n", "admin": "password-of-admin\n"});
    for (name, user) in users["users"].as_object_mut().unwrap() {
        passwords[name] = user.as_object_mut().unwrap().remove("password").unwrap();
    }
    create_secret("barnabas-users", &passwords);
    json!({
        // Only the readiness probe protects the update.
        "stopWaitSeconds": 0,
        "tls": {"secret": "barnabas-tls"},
        "auth": {"secret": "barnabas-users"},
        "registry": {"enabled": true},
        "console": {"enabled": true},
        "topics": topics["topics"],
        "groups": topics["groups"],
        "users": users["users"],
        "quotas": [{"user": "checkout", "producer_byte_rate": 10_000_000}],
        "config": {
            "remote.log.manager.task.interval.ms": 500,
            "log.initial.task.delay.ms": 1000,
            "log.retention.check.interval.ms": 1000,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3,
            "share.coordinator.state.topic.num.partitions": 3,
            "rlmm.config.remote.log.metadata.topic.num.partitions": 3,
        },
    })
}

/// Creates or renews the Secret, and returns its certificate.
fn issue_certificate(cluster: &Kubernetes) -> String {
    certify(cluster);
    store_certificate(cluster, ".");
    fs::read_to_string(cluster.shell.home().join("tls.crt")).unwrap()
}

/// Writes the files of a directory to the Secret.
fn store_certificate(cluster: &Kubernetes, directory: &str) {
    let create = commands_of(block("TLS and users", 0)).next().unwrap();
    cluster.ask(&format!(
        "cd {directory} && {create} --dry-run=client --output=yaml | kubectl apply --filename -"
    ));
}

/// Creates the directory `next` with a new CA and its certificate. As under cert-manager, the CA has
/// the name of the former one.
fn prepare_next_authority(cluster: &Kubernetes) {
    let directory = cluster.shell.home().join("next");
    fs::create_dir(&directory).unwrap();
    let authority = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign";
    for (name, issuer, extensions) in [
        ("ca", None, authority),
        ("tls", Some("ca"), &certified_names()),
    ] {
        let certificate = NewCertificate {
            name,
            common_name: name,
            issuer,
            extensions,
            days: 365,
        };
        certificate.write(&directory);
    }
}

fn log_in_through_the_service(cluster: &Kubernetes) {
    let curl = "curl --silent --show-error --cacert ca.crt https://barnabas-http.streams.svc";
    let user = json!({"user": "shipping", "password": "password-of-shipping"});
    let login = cluster.ask(&format!("{curl}:8080/api/login --json '{user}'"));
    assert!(login.contains("\"session\""), "{login}");
    let subjects = cluster.ask(&format!(
        "{curl}:8081/subjects --user shipping:password-of-shipping"
    ));
    assert!(subjects.contains("orders-value"), "{subjects}");
    cluster
        .shell
        .expect_refusal(&format!("{curl}:8081/subjects --fail"), "401");
}
