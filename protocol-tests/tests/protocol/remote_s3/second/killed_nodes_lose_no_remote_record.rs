//! Leaders are killed in the middle of uploads, and clients read the same as from an untiered twin.

use std::ops::Range;

use protocol_tests::BrokerKind;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::minio::{OWNER, set_bucket_and_keys};
use protocol_tests::tools::{read_with_kcat, run_tool};
use protocol_tests::topics::delete_topic;
use protocol_tests::wire::{produce_in_sequence, topic_name};

use crate::remote_s3::proxy::{Filter, Proxy, SECOND_PARTS, Trouble};
use crate::remote_s3::topic::{EARLIEST_LOCAL, LARGE, TIERED, Topic};

const TWIN: Topic = Topic {
    name: "twin",
    ..LARGE
};

const MANIFESTS: Filter = |it| it.starts_with("PUT ") && it.contains(".manifest ");

#[test]
fn java_and_librdkafka_read_what_an_untiered_twin_has() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], QUICK_FAILOVER);
    for id in cluster.ids() {
        set_bucket_and_keys(cluster.node_mut(id), &proxy.address);
    }
    cluster.start_all();
    cluster.create_topic(LARGE.name, 1, 3, &LARGE.options(&TIERED));
    cluster.create_topic(TWIN.name, 1, 3, &TWIN.options(&[]));

    for (step, offsets) in [(SECOND_PARTS, 0..11), (MANIFESTS, 11..21)] {
        let next = offsets.end;
        proxy.begin(step, Trouble::Hang);
        write_to_both(&cluster, offsets);
        proxy.wait_for_hit();
        let leader = cluster.leader(LARGE.name, 0);
        cluster.kill(leader);
        proxy.mend();
        let mut successor = cluster.connect(cluster.leader(LARGE.name, 0));
        LARGE.wait_for_local_start(&mut successor, next - 1);
        LARGE.read(&mut successor, 0..next);
        cluster.restart(leader);
        cluster.wait_until_in_sync(LARGE.name);
    }

    let mut leader = cluster.connect(cluster.leader(LARGE.name, 0));
    assert_eq!(LARGE.look_up(&mut leader, EARLIEST_LOCAL).offset, 20);
    let expected: Vec<_> = (0..21)
        .map(|offset| line(offset, &LARGE.value(offset)))
        .collect();
    let expected = expected.concat();
    let by_librdkafka = [LARGE, TWIN].map(|topic| {
        let read = read_with_kcat(cluster.any_broker(), topic.name, LINE_OF_KCAT);
        String::from_utf8(read).unwrap()
    });
    let by_java = [LARGE, TWIN].map(|topic| {
        let arguments = format!(
            "--topic {} --partition 0 --offset earliest --max-messages 21 \
             --property print.timestamp=true --property print.offset=true",
            topic.name
        );
        let arguments: Vec<_> = arguments.split(' ').collect();
        run_tool(cluster.any_broker(), "kafka-console-consumer", &arguments)
    });
    for (client, [tiered, twin]) in [("librdkafka", by_librdkafka), ("Java", by_java)] {
        assert!(tiered == twin, "{client} reads other records from the twin");
        let lines = tiered.split_inclusive('\n');
        let without_times: String = lines.map(|it| it.split_once('\t').unwrap().1).collect();
        assert!(without_times == expected, "{client} reads {tiered:.100}");
    }

    delete_topic(&mut leader, LARGE.name);
    cluster.wait_until("only the owner is left", || {
        minio.objects().into_iter().eq([OWNER])
    });
}

/// The format of kafka-console-consumer.
const LINE_OF_KCAT: &str = "CreateTime:%T\tOffset:%o\t%s\n";

fn line(offset: i64, value: &[u8]) -> String {
    format!("Offset:{offset}\t{}\n", str::from_utf8(value).unwrap())
}

/// The producer is idempotent, so a repetition leaves both topics equal.
fn write_to_both(cluster: &Cluster, offsets: Range<i64>) {
    for offset in offsets {
        let sequence = (7, offset.try_into().unwrap());
        let mut request = produce_in_sequence(LARGE.name, sequence, &LARGE.value(offset));
        for topic in [LARGE.name, TWIN.name] {
            request.topic_data[0].name = topic_name(topic);
            cluster.wait_until("the record is acknowledged", || {
                let response = cluster.try_call(cluster.leader(topic, 0), 9, &request);
                response.is_some_and(|it| it.responses[0].partition_responses[0].error_code == 0)
            });
        }
    }
}
