//! Brokers that start together claim a bucket whose server has no conditional writes.

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{paths_in, with_suffix};

use super::minio::{Minio, OWNER, set_bucket_and_keys};
use super::proxy::{Proxy, Trouble};
use super::topic::{SMALL, TIERED};

#[test]
fn a_server_that_ignores_conditions() {
    assert_all_replicas_use_the_bucket(&start_minio!(), Trouble::IgnoreConditions);
}

#[test]
fn a_server_that_refuses_conditions() {
    assert_all_replicas_use_the_bucket(&start_minio!(), Trouble::RefuseConditions);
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
