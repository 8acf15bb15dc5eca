//! `barnabas console-share-consumer` with a lost acknowledgement, a silent leader and a full disk.

use std::process::Command;

use kafka_protocol::messages::ShareGroupDescribeRequest;
use protocol_tests::broker::binary;
use protocol_tests::dev::DevCluster;
use protocol_tests::process::run;
use protocol_tests::share::{EARLIEST, set_group_options};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::group_id;
use serde_json::json;

#[test]
fn a_job_that_may_come_again_is_reported_and_the_member_leaves() {
    skip_unless_barnabas!();
    let cluster = DevCluster::start(1);
    let mut client = cluster.connect(1);
    client.create_topic("jobs", 1);
    client.produce("jobs", -1, &[b"job"]);
    set_group_options(&mut client, "workers", &[EARLIEST]);
    let take_job = |redirection: &str| {
        let script = format!(
            "exec \"$0\" console-share-consumer --bootstrap-server {} --topic jobs \
             --group workers --max-messages 1 {redirection}",
            cluster.bootstrap
        );
        let mut shell = Command::new("bash");
        run(
            "the tool",
            shell.args(["-c", &script]).arg(binary()),
            b"",
            LIMIT,
        )
    };

    assert_eq!(take_job(">/dev/full").status.code(), Some(1));
    for (effect, value) in [("disconnect", json!("before")), ("delay_ms", json!(60_000))] {
        let rule = json!({"match": {"api": "ShareAcknowledge"}, "count": 1, effect: value});
        cluster.post("/faults", rule);
        let output = take_job("");
        assert_eq!(output.text(), "job\n");
        assert_eq!(output.status.code(), Some(1));
        assert!(
            output.stderr.contains("may be delivered again"),
            "{}",
            output.stderr
        );
    }
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id("workers")]);
    assert_eq!(client.call(1, &describe).groups[0].members, []);
}

#[test]
fn an_acknowledgement_that_is_lost_in_mid_run_is_reported() {
    skip_unless_barnabas!();
    let cluster = DevCluster::start(1);
    let mut client = cluster.connect(1);
    client.create_topic("jobs", 1);
    client.produce("jobs", -1, &[b"first"]);
    set_group_options(&mut client, "workers", &[EARLIEST]);
    // Only the first fetch gets this far without the acknowledgement, since it waits for the job.
    let rule =
        json!({"match": {"api": "ShareFetch"}, "skip": 1, "count": 1, "disconnect": "before"});
    cluster.post("/faults", rule);
    let mut tool = Command::new(binary());
    tool.args("console-share-consumer --topic jobs --group workers --max-messages 2".split(' '));
    tool.args([
        "--bootstrap-server",
        &cluster.bootstrap,
        "--command-property",
        "fetch.max.wait.ms=20000",
    ]);
    let output = run("the tool", &mut tool, b"", LIMIT);
    assert_eq!(
        (&*output.text(), output.status.code()),
        ("first\nfirst\n", Some(1))
    );
}
