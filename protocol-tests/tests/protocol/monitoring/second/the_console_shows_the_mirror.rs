//! Chromium shows a mirror. The steps are in `node/console-mirror.js`.

use protocol_tests::browser::start_browser;
use protocol_tests::console::Console;
use protocol_tests::metrics::commit;
use protocol_tests::mirror::Sites;
use protocol_tests::topics::delete_topic;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use super::console_page::expect_success;

#[test]
fn with_a_healthy_a_stopped_and_a_promoted_copy() {
    skip_unless_barnabas!();
    let small = [("offsets.topic.num.partitions", "1")];
    let source = Broker::start_with(&small);
    let (target, console) = Console::start(&small);
    let mut client = Connection::open(&source);
    for topic in ["orders", "deleted", "moved"] {
        client.create_topic(topic, 1);
        client.produce(topic, -1, &[b"one", b"two"]);
    }
    commit(&mut client, "billing", "orders", 1);
    let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
    let _mirror = sites.start("--topics .*");
    sites.expect("promote --topics moved --allow-loss --execute", 0, &[]);
    delete_topic(&mut client, "deleted");
    let url = format!("http://{}/", console.address);
    let browser = start_browser("console-mirror.js", &target, &[&url]);
    expect_success(&browser);
}
