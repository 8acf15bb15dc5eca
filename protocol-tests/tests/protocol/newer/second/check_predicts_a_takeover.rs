//! `barnabas check` on files, directories and running nodes. Its verdict is that of a start, and it
//! changes nothing.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::log_dirs::{files_below, prepare_with_kafka_data, utf8, with_suffix};
use protocol_tests::process::run;
use protocol_tests::recording_proxy::RecordingProxy;
use protocol_tests::topics::{BROKER, GROUP, alter_option, create_topic};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, KafkaRelease, skip_unless_barnabas};

const SECRET: &str = "do-not-print";

type Options<'a> = &'a [(&'a str, &'a str)];

struct Verdict {
    code: i32,
    text: String,
}

impl Verdict {
    /// Asserts the exit code, and that the output has all of these texts.
    #[track_caller]
    fn expect(&self, code: i32, texts: &[&str]) -> &Self {
        let missing = Vec::from_iter(texts.iter().filter(|it| !self.text.contains(**it)));
        assert!(
            self.code == code && missing.is_empty() && !self.text.contains(SECRET),
            "exit code {}, missing {missing:?}:\n{}",
            self.code,
            self.text
        );
        self
    }
}

fn check(arguments: &[&str]) -> Verdict {
    check_with(Command::new(binary()), arguments)
}

fn check_with(mut command: Command, arguments: &[&str]) -> Verdict {
    without_kafka_variables(&mut command).arg("check");
    let output = run("barnabas check", command.args(arguments), b"", LIMIT);
    Verdict {
        code: output.status.code().unwrap(),
        text: output.all_text(),
    }
}

fn check_file(node: &Broker) -> Verdict {
    check(&["--config", utf8(&node.write_properties())])
}

fn check_brokers(node: &Broker) -> Verdict {
    check(&["--bootstrap-server", &node.bootstrap()])
}

/// The contents of all files of a node, and the times at which they and their directories changed.
fn stored_state(node: &Broker) -> Vec<(PathBuf, Vec<u8>, [SystemTime; 2])> {
    let state = |file: PathBuf| {
        let paths = [&*file, file.parent().unwrap()];
        let times = paths.map(|it| fs::metadata(it).unwrap().modified().unwrap());
        (file.clone(), fs::read(file).unwrap(), times)
    };
    files_below(&node.log_dir())
        .into_iter()
        .map(state)
        .collect()
}

/// Adds a listener with SASL and PLAIN to a node with the settings of Apache Kafka.
fn add_sasl_listener(node: &mut Broker) {
    let clients = format!(
        "PLAINTEXT://{},SASL://127.0.0.1:{}",
        node.bootstrap(),
        free_port()
    );
    let all = format!("{clients},CONTROLLER://{}", node.controller_address());
    node.set_option("listeners", &all);
    node.set_option("advertised.listeners", &clients);
    node.set_option(
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
    );
    node.set_option("listener.name.sasl.sasl.enabled.mechanisms", "PLAIN");
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let entry = format!("{module} required user_ann=\"{SECRET}\";");
    node.set_option("listener.name.sasl.plain.sasl.jaas.config", &entry);
}

#[test]
fn a_running_kafka_can_be_taken_over_until_its_level_is_too_high() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut node = Broker::prepare(&[
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
        ("unstable.feature.versions.enable", "true"),
        (
            "kafka.metrics.reporters",
            "kafka.metrics.KafkaCSVMetricsReporter",
        ),
    ]);
    node.switch_to(BrokerKind::ApacheKafka);
    add_sasl_listener(&mut node);
    node.format_with_kafka_storage(&["--release-version", "4.4-IV2"]);
    let levels = "metadata.version=4.4-IV2, share.version=2, streams.version=1";
    let reporter = "Java virtual machine: kafka.metrics.reporters=kafka.metrics.KafkaCSV";
    check_file(&node).expect(0, &[levels, reporter, "warnings: 1."]);

    node.restart();
    let mut client = Connection::open(&node);
    let timeout = Some("50000");
    let resource = (GROUP, "readers");
    assert_eq!(
        alter_option(
            &mut client,
            resource,
            "consumer.session.timeout.ms",
            timeout
        ),
        0
    );
    create_topic(&mut client, "orders", &[("local.retention.ms", "5000")]);
    let of_topic = "the options of topics (1)";
    let newer = "supports levels after 4.4-IV2";
    let controller = ["--bootstrap-controller", &node.controller_address()];
    check_file(&node).expect(0, &[levels, reporter, "warnings: 1."]);
    check_brokers(&node).expect(0, &[levels, reporter, of_topic, newer, "warnings: 2."]);
    check(&controller).expect(
        0,
        &[levels, reporter, "Where: controller 1", "Blockers: 0,"],
    );

    let update = FeatureUpdateKey::default()
        .with_feature("metadata.version".into())
        .with_max_version_level(34);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    assert_eq!(client.call(2, &request).error_code, 0);
    node.wait_until("both roles have the level", || {
        check_brokers(&node).code != 0 && check(&controller).code != 0
    });
    let lacking = ["lacks metadata.version 34", "--feature metadata.version=33"];
    for verdict in [check_file(&node), check_brokers(&node), check(&controller)] {
        verdict
            .expect(1, &lacking)
            .expect(1, &["Blockers: 1, unchecked: 0"]);
    }
}

#[test]
fn the_verdict_on_a_file_is_that_of_a_start_and_no_byte_changes() {
    skip_unless_barnabas!();
    let handler = "listener.name.sasl.plain.sasl.server.callback.handler.class";
    let jaas = "listener.name.sasl.plain.sasl.jaas.config";
    let with_tls = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_SSL";
    let own_module = format!("a.Module required key=\"{SECRET}\";");
    let cases: &[(Options<'_>, i32, &str)] = &[
        (&[], 0, "Blockers: 0, unchecked: 0, warnings: 0."),
        (
            &[("metric.reporters", "a.Reporter")],
            0,
            "metric.reporters=a.Reporter",
        ),
        (
            &[("super.users", "User:ann")],
            0,
            "WARNING: super.users is set, but",
        ),
        (&[("sasl.enabled.mechanisms", "GSSAPI")], 0, "warnings: 0."),
        (
            &[("listener.name.sasl.sasl.enabled.mechanisms", "GSSAPI")],
            1,
            "Kerberos",
        ),
        (
            &[("authorizer.class.name", "a.Opa")],
            1,
            "To do: Express its rules as ACLs",
        ),
        (
            &[("create.topic.policy.class.name", "a.Policy")],
            1,
            "Where: line ",
        ),
        (&[(handler, "a.Ldap")], 1, "a.Ldap"),
        (&[(jaas, &own_module)], 1, "a.Module"),
        (&[(jaas, "")], 1, "JAAS configuration"),
        (
            &[
                ("listener.security.protocol.map", with_tls),
                ("ssl.keystore.location", "/no/such"),
            ],
            1,
            "cannot use TLS",
        ),
        (
            &[("authorizer.class.nam", AUTHORIZER.1)],
            1,
            "resembles authorizer.class.name",
        ),
        (
            &[
                ("config.providers", "v"),
                ("config.providers.v.class", "a.Vault"),
            ],
            1,
            "a.Vault",
        ),
        (
            &[("declared.resources.file", "/no/such")],
            1,
            "declared resources",
        ),
        (&[("num.partitions", "many")], 1, "Not a number"),
    ];
    for (options, code, text) in cases {
        let mut node = prepare_with_kafka_data("clean", &[]);
        add_sasl_listener(&mut node);
        for (name, value) in *options {
            node.set_option(name, value);
        }
        let before = stored_state(&node);
        let blockers = format!("Blockers: {code},");
        check_file(&node).expect(*code, &[text, &blockers]);
        assert!(stored_state(&node) == before, "{options:?}");
        node.launch();
        match code {
            0 => node.wait_until_ready(),
            _ => assert_eq!(node.wait_for_exit().0.code(), Some(1), "{options:?}"),
        }
    }
}

#[test]
fn one_run_finds_the_blockers_of_options_and_directories() {
    skip_unless_barnabas!();
    let mut node = prepare_with_kafka_data("crash", &[("principal.builder.class", "a.Names")]);
    add_sasl_listener(&mut node);
    let other_id = format!("controller.quorum.voters=7@{}", node.controller_address());
    let file = node.write_properties();
    let mut arguments = vec![utf8(&file)];
    let kerberos = "listener.name.sasl.sasl.enabled.mechanisms=PLAIN,GSSAPI";
    for option in ["node.id=7", &other_id, kerberos] {
        arguments.extend(["--override", option]);
    }
    let expected = [
        "a.Names",
        "Kerberos",
        "Stored node id 1",
        "Blockers: 3, unchecked: 0",
    ];
    check(&arguments).expect(1, &expected);
}

#[test]
fn a_file_is_checked_without_its_directories_which_are_not_created() {
    skip_unless_barnabas!();
    let cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &[]);
    // A member of a cluster would not start without its data, and a single node would.
    for (node, code) in [(cluster.node(1), 2), (&Broker::prepare(&[]), 0)] {
        check_file(node).expect(code, &["the directory is not formatted"]);
        assert!(!node.log_dir().exists());
    }
}

#[test]
fn a_metadata_log_that_grows_during_the_check_is_not_damaged() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[]);
    let mut client = Connection::open(&node);
    let file = node.write_properties();
    let checks = std::thread::spawn(move || {
        for _ in 0..10 {
            check(&["--config", utf8(&file)]).expect(0, &["unchecked: 0"]);
        }
    });
    for value in (1000..).take_while(|_| !checks.is_finished()) {
        let value = value.to_string();
        let code = alter_option(&mut client, (BROKER, ""), "max.connections", Some(&value));
        assert_eq!(code, 0);
    }
    checks.join().unwrap();
}

#[test]
fn a_file_that_lacks_a_directory_of_its_node_gets_a_warning() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[]);
    let [first, second] = ["a", "b"].map(|name| node.directory().join(name));
    node.set_option("log.dirs", &format!("{},{}", utf8(&first), utf8(&second)));
    node.restart();
    check_file(&node).expect(0, &["warnings: 0."]);
    for (only, text) in [(first, "is not in log.dirs"), (second, "has no metadata")] {
        node.set_option("log.dirs", utf8(&only));
        check_file(&node).expect(0, &[text, "warnings: 1."]);
    }
}

#[test]
fn each_file_that_a_start_could_not_write_is_named() {
    skip_unless_barnabas!();
    let mut node = Broker::start_with(&[]);
    let mut client = Connection::open(&node);
    client.create_topic_with_leaders("t", 1);
    client.produce("t", 1, &[b"value"]);
    // A stop would remove the lock file.
    node.kill();
    let check_as_user = || {
        let mut command = Command::new("setpriv");
        // Root ignores the permissions of files only while it has this capability.
        if fs::metadata("/proc/self").unwrap().uid() == 0 {
            command.args(["--bounding-set=-dac_override", "--inh-caps=-dac_override"]);
        }
        command.arg(binary());
        check_with(command, &["--config", utf8(&node.write_properties())])
    };
    let dir = node.log_dir();
    let segment = "t-0/00000000000000000000.log";
    let inside = [".lock", "t-0", segment, "__cluster_metadata-0"].map(|name| dir.join(name));
    for path in inside.iter().chain([&dir]) {
        let before = fs::metadata(path).unwrap().permissions();
        fs::set_permissions(path, fs::Permissions::from_mode(0o555)).unwrap();
        let verdict = check_as_user();
        fs::set_permissions(path, before).unwrap();
        verdict.expect(2, &[&format!("cannot write to {}\n", path.display())]);
    }
    check_as_user().expect(0, &["unchecked: 0"]);
}

#[test]
fn tiered_topics_and_dynamic_options_are_found_with_requests_that_only_describe() {
    skip_unless_barnabas!();
    let mut node = Broker::prepare(&[("remote.log.storage.system.enable", "true")]);
    let port = free_port();
    node.set_option(
        "advertised.listeners",
        &format!("PLAINTEXT://127.0.0.1:{port}"),
    );
    let proxy = RecordingProxy::start(port, node.port()).unwrap();
    node.restart();
    let by_proxy = || check(&["--bootstrap-server", &proxy.bootstrap()]);
    by_proxy().expect(0, &["remote.log.storage.system.enable", "warnings: 1."]);

    let mut client = Connection::open(&node);
    for (topic, is_tiered) in [("archive", "true"), ("local", "false"), ("old", "true")] {
        create_topic(&mut client, topic, &[("remote.storage.enable", is_tiered)]);
    }
    assert_eq!(
        alter_option(&mut client, (BROKER, ""), "metric.reporters", Some("a.Own")),
        0
    );
    let expected = [
        "BLOCKER: tiered storage has no store",
        "Where: topic archive, topic old\n",
        "metric.reporters=a.Own",
        "Blockers: 1, unchecked: 0, warnings: 2.",
    ];
    by_proxy().expect(1, &expected).expect(1, &["topics (3)"]);
    check_file(&node).expect(1, &expected);
    let apis = BTreeSet::from_iter(proxy.exchanges().iter().map(|it| it.api_name()));
    let describing = [
        "ApiVersions",
        "DescribeConfigs",
        "ListConfigResources",
        "Metadata",
    ];
    assert_eq!(Vec::from_iter(apis), describing);
}

#[test]
fn a_tiered_topic_passes_unless_a_plug_in_has_its_records() {
    skip_unless_barnabas!();
    let store = tempfile::tempdir().unwrap();
    let mut node = Broker::start_with(&[
        (
            "remote.log.storage.url",
            &format!("file://{}", utf8(store.path())),
        ),
        ("remote.log.manager.task.interval.ms", "100"),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ]);
    let mut client = Connection::open(&node);
    create_topic(
        &mut client,
        "t",
        &[
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
        ],
    );
    client.produce("t", -1, &[b"remote"]);
    node.wait_until("the record has left the disk", || {
        client.local_start_offset("t") == 1
    });
    let passed = ["Blockers: 0, unchecked: 0, warnings: 0."];
    check_brokers(&node).expect(0, &passed);
    node.stop();
    check_file(&node).expect(0, &passed);

    // A log that Apache Kafka has tiered lacks only the mark.
    for mark in with_suffix(files_below(&node.log_dir()), "tiered") {
        fs::remove_file(mark).unwrap();
    }
    check_file(&node).expect(
        1,
        &["BLOCKER: tiered storage with a plug-in", "Where: topic t\n"],
    );
    node.launch();
    assert!(
        node.wait_for_exit()
            .1
            .contains("in the format of a plug-in")
    );
}

#[test]
fn a_store_that_would_prevent_the_start_is_a_blocker_and_none_is_created() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    node.stop();
    let inside = |path: &str| format!("file://{}", utf8(&node.directory().join(path)));
    let file = node.write_properties();
    for (url, code, expected) in [
        (inside("store"), 0, "Blockers: 0"),
        (
            inside("unmounted/store"),
            1,
            "its parent directory does not exist",
        ),
        (
            format!("file://{}/store", utf8(&node.log_dir())),
            1,
            "inside a log directory",
        ),
        (
            format!("s3://key:{SECRET}@bucket"),
            1,
            "BLOCKER: remote.log.storage.url is invalid",
        ),
        (
            "s3://bucket".to_owned(),
            1,
            "there are no keys for the bucket",
        ),
    ] {
        let mut command = Command::new(binary());
        let option = format!("remote.log.storage.url={url}");
        command.env_clear();
        check_with(command, &["--config", utf8(&file), "--override", &option])
            .expect(code, &[expected]);
    }
    assert!(!node.directory().join("store").exists());
}

#[test]
fn what_the_user_may_not_read_makes_the_check_incomplete() {
    skip_unless_barnabas!();
    let node = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let mut client = Connection::open(&node);
    create_topic(&mut client, "hidden", &[]);
    check_brokers(&node).expect(0, &["topics (1)"]);
    // The topic now is missing in Metadata.
    acls::create(&mut client, [acl("Deny All Topic hidden")]);
    check_brokers(&node).expect(2, &["TOPIC_AUTHORIZATION_FAILED", "Where: hidden"]);
    acls::create(&mut client, [acl("Deny All Cluster kafka-cluster")]);
    check_brokers(&node).expect(2, &["CLUSTER_AUTHORIZATION_FAILED", "is incomplete"]);
}

#[test]
fn every_node_is_checked_and_a_missing_one_is_named() {
    skip_unless_barnabas!();
    let roles = [Roles::Controller, Roles::Broker, Roles::Broker];
    let nodes = roles.map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, QUICK_FAILOVER);
    cluster
        .node_mut(1)
        .set_option("security.providers", "a.Provider");
    cluster
        .node_mut(3)
        .set_option("replica.selector.class", "a.Near");
    cluster.start_all();
    cluster.create_topic("orders", 1, 2, &[]);
    let broker = cluster.node(2).bootstrap();
    let controller = cluster.controller_bootstrap();
    let both = [
        "--bootstrap-server",
        &broker,
        "--bootstrap-controller",
        &controller,
    ];
    let expected = [
        "brokers 2, 3",
        "Where: broker 3\n",
        "Where: controller 1\n",
        "warnings: 2.",
    ];
    check(&both).expect(0, &expected);
    for swapped in [[both[0], both[3]], [both[2], both[1]]] {
        check(&swapped).expect(2, &["To do: Name brokers with --bootstrap-server"]);
    }
    cluster.stop(3);
    check(&both).expect(2, &["UNCHECKED", "Where: broker 3\n"]);
}

#[test]
fn wrong_arguments_give_no_verdict() {
    skip_unless_barnabas!();
    let node = Broker::prepare(&[]);
    let client = node.directory().join("client.properties");
    fs::write(&client, "default.api.timeout.ms=1").unwrap();
    let stopped = node.bootstrap();
    for (arguments, text) in [
        (&[][..], "Usage"),
        (&["a", "--config", "b"], "cannot be used with"),
        (&["--config", "/no/such"], "UNCHECKED: /no/such"),
        (&["--config", utf8(&client)], "the file describes no node"),
        (&["--bootstrap-server", "no-port"], "is not host:port"),
        (
            &[
                "--bootstrap-server",
                &stopped,
                "--command-config",
                "/no/such",
            ],
            "--command-config",
        ),
        (
            &[
                "--bootstrap-server",
                &stopped,
                "--command-config",
                utf8(&client),
            ],
            "is incomplete",
        ),
    ] {
        check(arguments).expect(2, &[text]);
    }
}
