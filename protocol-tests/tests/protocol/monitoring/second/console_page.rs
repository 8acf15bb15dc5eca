//! The page of the console in headless Chromium. The steps are in `node/console-*`.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use protocol_tests::broker::{BrokerKind, free_port};
use protocol_tests::browser::start_browser;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::dev::DevCluster;
use protocol_tests::installation::tests_dir;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::registry::Registry;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::wait::LIMIT;
use protocol_tests::{share, skip_unless_barnabas, streams};

#[test]
fn a_browser_logs_in_reads_schemas_and_uses_the_controls() {
    skip_unless_barnabas!();
    let (_directory, secured) = start_with_logins(2, RESOURCES);
    let read_only = DevCluster::start_with(1, &["--override=console.read.only=true"]);
    read_only.create_topic_on("orders", &[1]);
    let mut client = read_only.connect(1);
    let _member = share::Member::join(&mut client, "queue", &["orders"]);
    assert_eq!(streams::join(&mut client, "application", "orders"), 0);

    let urls = [
        console_url(&secured),
        Registry::of_dev(&secured).url(),
        console_url(&read_only),
    ];
    let urls = urls.each_ref().map(String::as_str);
    expect_success(&start_browser("console-dev.js", &secured.broker(1), &urls));
}

#[test]
fn a_browser_shows_and_resets_partitions_without_an_offset() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(1, &[]);
    dev.connect(1).create_topic_with_leaders("backlog", 3);
    let browser = start_browser("console-lag.js", &dev.broker(1), &[&console_url(&dev)]);
    expect_success(&browser);
}

#[test]
fn a_browser_starts_from_samples_changes_subjects_and_audits_hosts() {
    skip_unless_barnabas!();
    let (_directory, dev) = start_with_logins(1, &RESOURCES.replace("replicas: 2", "replicas: 1"));
    let urls = [console_url(&dev), Registry::of_dev(&dev).url()];
    let urls = urls.each_ref().map(String::as_str);
    expect_success(&start_browser("console-subjects.js", &dev.broker(1), &urls));
}

#[test]
fn a_browser_finds_a_hot_key_and_tiny_batches() {
    const RESOURCES: &str = "
topics:
  orders: {partitions: 4}
  salaries: {partitions: 1}
users:
  admin: {password: admin-secret}
  reader:
    password: reader-secret
    acls:
      - {topic: orders, operations: [Read]}
      - {topic: salaries, operations: [Describe]}
";
    skip_unless_barnabas!();
    let (_directory, dev) = start_with_logins(1, RESOURCES);
    let browser = start_browser("console-analysis.js", &dev.broker(1), &[&console_url(&dev)]);
    expect_success(&browser);
}

#[test]
fn the_modules_without_a_browser_pass_their_stories() {
    let stories = tests_dir().join("node/console-stories.mjs");
    run("node", Command::new("node").arg(stories), b"", LIMIT).expect_success();
}

const RESOURCES: &str = "
topics:
  orders: {partitions: 1, replicas: 2}
  salaries: {partitions: 1, replicas: 2}
users:
  admin: {password: admin-secret}
  reader:
    password: reader-secret
    acls:
      - {topic: orders, operations: [Read, Describe]}
";

/// Starts `barnabas dev` with a registry, SCRAM and the super user `admin`. The directory has the
/// file of the declared resources.
pub(super) fn start_with_logins(nodes: u16, resources: &str) -> (TempDir, DevCluster) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("resources.yaml");
    fs::write(&file, resources).unwrap();
    let arguments = [
        &format!("--resources={}", file.display()),
        "--registry=127.0.0.1:0",
        "--override=listener.security.protocol.map=CLIENT:SASL_PLAINTEXT",
        "--override=sasl.enabled.mechanisms=SCRAM-SHA-512",
        "--override=super.users=User:ANONYMOUS;User:admin",
    ];
    let cluster = DevCluster::start_with(nodes, &arguments);
    (directory, cluster)
}

pub(super) fn console_url(cluster: &DevCluster) -> String {
    const START: &str = "serving the console at ";
    let line = cluster
        .process
        .wait_for_line(0, |it| it.contains(START), LIMIT);
    let (_, rest) = line.split_once(START).unwrap();
    rest.split(' ').next().unwrap().to_owned()
}

/// Each slow action prints a line, so the time limit applies to an action and not to their sum.
#[track_caller]
fn wait_for_steps(browser: &RunningProgram, last: &str) {
    let mut next = 0;
    while browser.wait_for_line(next, |_| true, LIMIT) != last {
        next += 1;
    }
}

#[track_caller]
pub(crate) fn expect_success(browser: &RunningProgram) {
    wait_for_steps(browser, "all steps have passed");
    assert!(browser.wait_for_exit(LIMIT).success());
    println!("{}", browser.output());
}

mod release {
    use super::*;

    #[test]
    fn a_browser_does_the_ten_tasks_also_with_a_node_killed() {
        skip_unless_barnabas!();
        let options = [
            SHORT_SESSION,
            ("offsets.topic.replication.factor", "3"),
            ("offsets.topic.num.partitions", "3"),
            ("group.initial.rebalance.delay.ms", "0"),
        ];
        let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &options);
        let urls = [1, 2, 3].map(|id| {
            let address = format!("127.0.0.1:{}", free_port());
            cluster.node_mut(id).set_option("console.address", &address);
            format!("http://{address}/")
        });
        cluster.start_all();
        let url = |id: i32| urls[id as usize - 1].as_str();

        // Each round uses the console of another node, and no election delays the second one.
        let controller = cluster.active_controller();
        let killed = controller % 3 + 1;
        let third = killed % 3 + 1;
        let arguments = [url(controller), url(third), &killed.to_string()];
        let mut browser = start_browser("console-tasks.js", cluster.node(third), &arguments);
        wait_for_steps(&browser, "waiting for the kill");
        cluster.kill(killed);
        browser.write_line("killed");
        expect_success(&browser);
    }
}
