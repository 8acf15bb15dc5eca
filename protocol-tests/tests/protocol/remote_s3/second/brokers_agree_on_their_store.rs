//! The writes of the owner object have conditions, which some servers lack.

use protocol_tests::broker::CLUSTER_ID;
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::minio::{Minio, OWNER, prepare_broker, set_bucket_and_keys, start_broker};
use protocol_tests::topics::create_topic;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, metadata};

use crate::remote_s3::proxy::{Proxy, Trouble};
use crate::remote_s3::topic::{SMALL, TIERED};
use crate::tiered::expect_of;

#[test]
fn a_late_mark_does_not_undo_a_take_over() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let [mut former, mut next] = [&proxy.address, &minio.address()].map(|address| {
        let mut node = prepare_broker(address);
        node.set_env("CLUSTER_ID", CLUSTER_ID);
        node
    });
    former.restart();
    SMALL.create_and_fill(&mut Connection::open(&former));
    former.stop();
    proxy.begin(|it| it.starts_with("PUT "), Trouble::Postpone);
    former.restart();
    proxy.wait_for_hit();

    next.restart();
    create_topic(&mut Connection::open(&next), "t", &TIERED);
    next.wait_for_log("is only read");
    // Without this topic, a take-over writes no token, and the first cluster to check gets the store.
    let list = metadata("__remote_log_metadata");
    next.wait_until("the list of segments exists", || {
        Connection::open(&next).call(12, &list).topics[0].error_code == 0
    });
    expect_of(&next, "tiered take-over --execute", 0, &["cluster owns"]);
    proxy.mend();
    former.wait_for_log("is only read");
    expect_of(&next, "tiered compare", 0, &[]);
}

#[test]
fn marks_are_renewed_however_a_server_refuses_their_condition() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = start_broker(&proxy.address);
    SMALL.create_and_fill(&mut Connection::open(&node));
    for status in [400, 412, 501] {
        node.stop();
        proxy.begin(|it| it.contains(OWNER), Trouble::RefuseConditions(status));
        let owner = minio.text_of(OWNER);
        node.restart();
        wait_until(&format!("the mark is renewed after {status}"), || {
            minio.text_of(OWNER) != owner
        });
    }
}

#[test]
fn a_server_that_ignores_conditions() {
    assert_all_replicas_use_the_bucket(&start_minio!(), Trouble::IgnoreConditions);
}

#[test]
fn a_server_that_refuses_conditions() {
    assert_all_replicas_use_the_bucket(&start_minio!(), Trouble::RefuseConditions(501));
}

fn assert_all_replicas_use_the_bucket(minio: &Minio, trouble: Trouble) {
    let proxy = Proxy::to(minio);
    proxy.begin(|line| line.contains(OWNER), trouble);
    let mut cluster = Cluster::prepare_three_brokers(&[
        ("remote.log.storage.system.enable", "true"),
        ("log.segment.delete.delay.ms", "0"),
    ]);
    for id in cluster.brokers() {
        set_bucket_and_keys(cluster.node_mut(id), &proxy.address);
    }
    cluster.start_all();
    cluster.create_topic_on(SMALL.name, &[&[1, 2, 3]], &SMALL.options(&TIERED));
    SMALL.write(&mut cluster.connect(1), 0..25);
    for id in cluster.brokers() {
        let log = cluster.node(id).log_dir().join(format!("{}-0", SMALL.name));
        cluster.wait_until("each replica deletes its copied segments", || {
            with_suffix(paths_in(&log), ".log").len() == 1
        });
    }
    SMALL.read(&mut cluster.connect(1), 0..25);
}
