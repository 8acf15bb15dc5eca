//! The rate of remote reads, the memory of uploads, and the costs of a new replica and of a start.

use std::process::Command;
use std::time::{Duration, Instant};

use protocol_tests::cluster::Cluster;
use protocol_tests::minio::{
    OWNER, curl_arguments, prepare_broker, set_bucket_and_keys, start_broker,
};
use protocol_tests::process::run;
use protocol_tests::topics::{create_topic, delete_topic, set_option};
use protocol_tests::wait::{LIMIT, pause, wait_until};
use protocol_tests::wire::{Connection, batch, fetch};

use crate::remote_s3::proxy::{ALL, Proxy, Trouble};
use crate::remote_s3::topic::{EARLIEST_LOCAL, LATEST_TIERED, SMALL, TIERED, Topic};

/// A hundred records fill a segment.
const HUNDRED_MB: Topic = Topic {
    name: "tiered",
    value_bytes: 1_000_000,
    segment_bytes: "100500000",
};

#[test]
fn a_consumer_gets_0_7_times_the_rate_of_a_parallel_download() {
    const SEGMENTS: i64 = 10;
    const RANGE_BYTES: usize = 4 << 20;
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    // As in a long replay, the cache is full, and each download replaces an older one. A growing
    // cache would measure the machine: a virtual one can need seconds to provide a new GiB of memory.
    let mut broker = prepare_broker(&proxy.address);
    broker.set_option("remote.log.index.file.cache.total.size.bytes", "200000000");
    broker.restart();
    let mut client = Connection::open(&broker);
    let topic = HUNDRED_MB;
    let end = 100 * SEGMENTS;
    create_topic(&mut client, topic.name, &topic.options(&TIERED));
    topic.write(&mut client, 0..end + 1);
    topic.wait_for_local_start(&mut client, end);
    // The store, the proxy, the broker and the consumer share the cores of this machine. With a
    // shorter delay, their CPU time would decide the rate, and not how well the broker reads ahead.
    proxy.begin(ALL, Trouble::Delay(Duration::from_millis(150)));

    // As many requests at once as `remote.log.reader.threads` allows the broker.
    let mut curl = Command::new("curl");
    curl.args(["--parallel", "--parallel-immediate", "--parallel-max", "10"]);
    let batch_bytes = batch(&[&topic.value(0)]).len();
    let logs = minio
        .objects()
        .into_iter()
        .filter(|it| it.ends_with(".log"));
    let starts = (0..100 * batch_bytes).step_by(RANGE_BYTES);
    let ranges = logs.flat_map(|key| starts.clone().map(move |start| (key.clone(), start)));
    for (number, (key, start)) in ranges.enumerate() {
        curl.args((number > 0).then_some("--next"));
        curl.args(["--range", &format!("{start}-{}", start + RANGE_BYTES - 1)]);
        curl.args(["--output", "/dev/null", "--write-out", "%{size_download}\n"]);
        curl.args(curl_arguments(&proxy.address, &key));
    }
    let mut download = || {
        let began = Instant::now();
        let sizes = run("curl", &mut curl, b"", LIMIT).expect_success().text();
        let bytes: usize = sizes.lines().map(|it| it.parse::<usize>().unwrap()).sum();
        assert_eq!(i64::try_from(bytes / batch_bytes), Ok(end));
        began.elapsed()
    };
    let mut consume = || {
        let began = Instant::now();
        let mut offset = 0;
        while offset < end {
            assert!(began.elapsed() < LIMIT, "the consumer is at {offset}");
            let mut request = fetch(topic.name, offset);
            // The default of clients.
            request.topics[0].partitions[0].partition_max_bytes = 1 << 20;
            let row = client.call(12, &request).responses[0].partitions.remove(0);
            assert_eq!(row.error_code, 0);
            offset += i64::try_from(row.records.unwrap_or_default().len() / batch_bytes).unwrap();
        }
        began.elapsed()
    };
    // The speed of a shared machine changes within seconds. Each round starts at records that have
    // left the cache.
    let mut ratios = [(); 5].map(|()| {
        let download = download();
        let consumer = consume();
        let ratio = download.div_duration_f64(consumer);
        println!("download {download:?}, consumer {consumer:?}, ratio {ratio:.2}");
        ratio
    });
    ratios.sort_by(f64::total_cmp);
    assert!(ratios[2] >= 0.7, "{ratios:.2?}");
}

#[test]
fn uploading_segments_of_1_gib_adds_at_most_64_mib() {
    const RECORDS_IN_SEGMENT: i64 = 1073;
    let minio = start_minio!();
    let mut broker = start_broker(&minio.address());
    let topics = ["first", "second"].map(|name| Topic {
        name,
        value_bytes: 1_000_000,
        segment_bytes: "1073741824",
    });
    let mut client = Connection::open(&broker);
    for topic in topics {
        create_topic(&mut client, topic.name, &topic.options(&TIERED[1..]));
        topic.write(&mut client, 0..RECORDS_IN_SEGMENT + 1);
    }
    // The peak of the new process does not include the writes.
    broker.stop();
    broker.restart();
    let mut client = Connection::open(&broker);
    let before = broker.anonymous_bytes() >> 20;
    for topic in topics {
        set_option(&mut client, topic.name, "remote.storage.enable", "true");
    }
    for topic in topics {
        topic.wait_for_local_start(&mut client, RECORDS_IN_SEGMENT);
    }
    let peak = broker.peak_mib() as u64;
    println!("{before} MiB before the uploads, and at most {peak} MiB");
    assert!(peak <= before + 64);
}

#[test]
fn a_new_replica_needs_0_15_times_the_time_if_95_percent_are_remote() {
    const RECORDS: i64 = 4000;
    let minio = start_minio!();
    let mut cluster = Cluster::prepare_three_brokers(&[
        // The controller has no store, but checks the options of topics.
        ("remote.log.storage.system.enable", "true"),
        ("log.segment.delete.delay.ms", "0"),
    ]);
    for id in cluster.brokers() {
        set_bucket_and_keys(cluster.node_mut(id), &minio.address());
    }
    cluster.start_all();
    let mut client = cluster.connect(1);
    let tiered = Topic {
        segment_bytes: "201000000",
        ..HUNDRED_MB
    };
    let twin = Topic {
        name: "twin",
        ..tiered
    };
    let [remote, local] = [
        (tiered, &TIERED[..], RECORDS / 100 * 95),
        (twin, &[][..], 0),
    ]
    .map(|(topic, options, local_start)| {
        cluster.create_topic_on(topic.name, &[&[1]], &topic.options(options));
        topic.write(&mut client, 0..RECORDS);
        topic.wait_for_local_start(&mut client, local_start);
        let began = Instant::now();
        cluster.move_partition(topic.name, &[1, 2]);
        cluster.wait_for_isr(topic.name, &[1, 2]);
        let time = began.elapsed();
        delete_topic(&mut client, topic.name);
        wait_until("the bucket is empty", || minio.objects().len() == 1);
        time
    });
    let ratio = remote.div_duration_f64(local);
    println!("in sync after {remote:?} instead of {local:?}, ratio {ratio:.2}");
    assert!(ratio <= 0.15);
}

#[test]
fn a_start_with_100_000_remote_segments_asks_for_none_of_them() {
    const SEGMENTS: i64 = 100_000;
    const LIST: &str = "__remote_log_metadata";
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut broker = start_broker(&proxy.address);
    let mut client = Connection::open(&broker);
    // The records of one real segment are the pattern for the invented ones.
    create_topic(&mut client, SMALL.name, &SMALL.options(&TIERED));
    for _ in 0..SEGMENTS / 1000 - 1 {
        client.produce(SMALL.name, -1, &[&b""[..]; 1000]);
    }
    SMALL.write(&mut client, SEGMENTS - 1000..SEGMENTS - 989);
    client.produce(SMALL.name, -1, &[&b""[..]; 989]);
    wait_until("all closed segments have left the disk", || {
        SMALL.look_up(&mut client, EARLIEST_LOCAL).offset > SEGMENTS - 1000
    });
    let mut pattern = client.fetch(LIST, 0);
    pattern.retain(|it| !String::from_utf8_lossy(&it.1).contains("barnabas: mark of"));
    for first in (0..SEGMENTS).step_by(1000) {
        let offsets = first..first + 1000;
        let records = offsets.flat_map(|it| invent_segment(&pattern[0].1, &pattern[1].1, it));
        let records: Vec<_> = records.collect();
        client.produce(LIST, -1, &Vec::from_iter(records.iter().map(Vec::as_slice)));
    }
    broker.stop();
    proxy.take_requests();

    let began = Instant::now();
    broker.restart();
    let started = began.elapsed();
    let mut client = Connection::open(&broker);
    // Only the last invented segment has this offset.
    wait_until("the whole list is loaded", || {
        SMALL.look_up(&mut client, LATEST_TIERED).offset == SEGMENTS - 1
    });
    println!(
        "started after {started:?}, list loaded after {:?}",
        began.elapsed()
    );
    pause(Duration::from_secs(1));
    let mut requests = proxy.take_requests();
    assert!(!requests.is_empty(), "the owner is read");
    requests.retain(|it| !it.contains(OWNER));
    assert_eq!(requests, [""; 0]);
}

/// Turns the two records of a real segment into those of a segment with only this offset.
fn invent_segment(started: &[u8], finished: &[u8], offset: i64) -> [Vec<u8>; 2] {
    // The frame, the name of the topic, its id, the partition and no tagged fields.
    let id_at = 3 + 1 + SMALL.name.len() + 16 + 4 + 1;
    let start_at = id_at + 16 + 1;
    // The two offsets, the broker, two timestamps, the number of epochs and the first epoch.
    let epoch_start_at = start_at + 16 + 4 + 16 + 1 + 4;
    let [mut started, mut finished] = [started, finished].map(<[u8]>::to_vec);
    finished[id_at..id_at + 8].copy_from_slice(&offset.to_be_bytes());
    for at in [id_at, start_at, start_at + 8, epoch_start_at] {
        started[at..at + 8].copy_from_slice(&offset.to_be_bytes());
    }
    [started, finished]
}
