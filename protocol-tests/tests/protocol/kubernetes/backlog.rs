//! A rolling update in which brokers return with a backlog that lasts until the test ends it.

use std::time::Duration;

use protocol_tests::http;
use protocol_tests::kubernetes::Kubernetes;
use protocol_tests::wait::{pause, wait_until};

use super::installation::{DOMAIN, ROLLOUT, UPGRADE, addresses, wait_until_gone};

const RATE: &str = "follower.replication.throttled.rate";

/// Each write has this many records of 100 kB, which take a follower ten fetches.
const RECORDS: usize = 100;

/// Long enough for a wrong probe to pass, and for the next pod to stop.
const BACKLOG_TIME: Duration = Duration::from_secs(4);

/// `slow` lists brokers in the order of the update, and `login` has options of kcat.
pub(super) fn roll(cluster: &Kubernetes, slow: &[u8], login: &str) {
    let kcat = format!("kcat -b {DOMAIN}:9092 -t backlog {login}");
    let write = || {
        // The client retries a refused write, so only its log shows the refusal.
        let line = format!(
            "seq -f %0100000g {RECORDS} | {kcat} -P -d msg -X enable.idempotence=true -X message.timeout.ms=60000"
        );
        let output = cluster.run(&line);
        let refusal = output
            .stderr
            .lines()
            .find(|it| it.contains("in-sync replicas"));
        assert_eq!(refusal, None);
        output.expect_success();
    };
    cluster
        .tool("topics --create --topic backlog --config follower.replication.throttled.replicas=*");
    for id in slow {
        cluster.tool(&format!(
            "configs --alter --broker {id} --add-config {RATE}=1"
        ));
        cluster.agent.hold(&format!("barnabas-{id}"));
    }
    let before = addresses();
    cluster.ask(&format!("{UPGRADE} --set image.tag=next"));
    for id in slow {
        let name = format!("barnabas-{id}");
        wait_until_gone(&name);
        write();
        cluster.agent.release(&name);
        let passes = |path| {
            http::get(&format!("{name}.{DOMAIN}:9404"), path).is_ok_and(|it| it.status == 200)
        };
        wait_until(&format!("{name} serves clients"), || passes("/readyz"));
        pause(BACKLOG_TIME);
        write();
        assert!(!passes("/readyz?synced"), "{name} has no backlog");
        cluster.tool(&format!(
            "configs --alter --broker {id} --delete-config {RATE}"
        ));
    }
    cluster.ask(ROLLOUT);
    assert!(addresses().iter().all(|it| !before.contains(it)));
    let offsets = cluster.ask(&format!("{kcat} -C -e -f '%o\\n'"));
    assert_eq!(offsets.lines().count(), 2 * RECORDS * slow.len());
}
