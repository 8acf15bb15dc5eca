//! The requests for different partitions run together, as far as the options allow.

use std::thread;
use std::time::Duration;

use protocol_tests::minio::{prepare_broker, start_broker};
use protocol_tests::topics::set_option;
use protocol_tests::wait::{pause, poll};
use protocol_tests::wire::{Connection, list_offsets};

use crate::remote_operations::{create_wide_topic, tier_wide_topic};
use crate::remote_s3::proxy::{Proxy, READS_OF_RECORDS, Trouble};

const PARTITIONS: i32 = 24;

#[test]
fn searches_by_time_run_together_and_read_nothing_ahead() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let broker = start_broker(&proxy.address);
    create_wide_topic(&broker, PARTITIONS, 2, 1000);
    tier_wide_topic(&broker, PARTITIONS, 2);
    proxy.begin(READS_OF_RECORDS, Trouble::Postpone);
    // Partition 0 asks for its end, which needs no search.
    let mut request = list_offsets("t", 0, -1);
    let search = |index| list_offsets("t", index, 0).topics[0].partitions.remove(0);
    request.topics[0]
        .partitions
        .extend((1..PARTITIONS).map(search));
    let mut client = Connection::open(&broker);
    let response = thread::spawn(move || client.call(9, &request));
    expect_held_requests(&proxy, 10);
    let rows = response.join().unwrap().topics.remove(0).partitions;
    let found = Vec::from_iter(rows.iter().map(|it| (it.partition_index, it.offset)));
    let expected = (0..PARTITIONS).map(|it| (it, if it == 0 { 21 } else { 0 }));
    assert_eq!(found, Vec::from_iter(expected));
    let requests = proxy.take_requests();
    assert_eq!(
        requests.iter().filter(|it| READS_OF_RECORDS(it)).count(),
        rows.len() - 1
    );
}

#[test]
fn uploads_follow_their_option_as_far_as_the_memory_allows() {
    for (memory_mib, expected) in [(2048_u64, 20), (256, 5)] {
        let minio = start_minio!();
        let proxy = Proxy::to(&minio);
        let mut broker = prepare_broker(&proxy.address);
        broker.set_option("remote.log.manager.copier.thread.pool.size", "20");
        broker.set_option("node.memory.bytes", &(memory_mib << 20).to_string());
        broker.restart();
        create_wide_topic(&broker, PARTITIONS, 1, 1000);
        proxy.begin(|it| it.contains(".log "), Trouble::Postpone);
        set_option(
            &mut Connection::open(&broker),
            "t",
            "remote.storage.enable",
            "true",
        );
        expect_held_requests(&proxy, expected);
    }
}

/// Checks that exactly so many requests arrive without a response, and then lets them pass.
fn expect_held_requests(proxy: &Proxy, count: usize) {
    // Later on, the repetitions of requests that have timed out would count too.
    poll(Duration::from_secs(20), || {
        (proxy.hits() >= count).then_some(())
    });
    pause(Duration::from_millis(300));
    assert_eq!(proxy.hits(), count);
    proxy.mend();
}
