//! Topics are deleted while one of their brokers is down.

use std::fs;

use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::cluster::{Cluster, Roles, create_request_on};
use protocol_tests::log_dirs::names_in;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::delete_topic;
use protocol_tests::wire::Connection;

#[test]
fn a_returning_broker_frees_the_logs_of_deleted_topics_and_no_others() {
    skip_unless_barnabas!();
    let nodes = [(Barnabas, Roles::Both), (Barnabas, Roles::Broker)];
    let mut cluster = Cluster::start(&nodes, &[("log.segment.delete.delay.ms", "0")]);
    let topics = ["gone", "again", "unknown"];
    for topic in topics {
        cluster.create_topic_on(topic, &[&[1, 2]], &[]);
        assert_eq!(
            Connection::open(cluster.node(1)).produce(topic, -1, &[b"a"]),
            0
        );
    }
    cluster.stop(2);
    // No metadata log has ever had this id, as after a restore from an older backup.
    let dir = cluster.node(2).log_dir();
    let other_id = "version: 0\ntopic_id: Xc7bJ2pYRk6uVn0aTq4eHw";
    fs::write(dir.join("unknown-0/partition.metadata"), other_id).unwrap();
    let mut client = Connection::open(cluster.node(1));
    for topic in topics {
        delete_topic(&mut client, topic);
    }
    let again = create_request_on("again", &[&[1, 2]], &[]);
    assert_eq!(client.call(7, &again).topics[0].error_code, 0);
    cluster.restart(2);
    cluster.wait_until_in_sync("again");

    let logs = || {
        let mut names = names_in(&dir);
        names.retain(|name| topics.iter().any(|topic| name.starts_with(topic)));
        names.sort();
        names
    };
    cluster.wait_until("the space is free", || {
        !logs().iter().any(|it| it.ends_with("-delete"))
    });
    let logs = logs();
    let is_expected = matches!(&logs[..], [new, stray]
        if new == "again-0" && stray.starts_with("unknown-0.") && stray.ends_with("-stray"));
    assert!(is_expected, "{logs:?}");
    assert_eq!(
        cluster
            .node(2)
            .output()
            .matches("set aside as stray")
            .count(),
        1
    );
}
