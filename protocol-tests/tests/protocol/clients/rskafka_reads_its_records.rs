//! rskafka, the stock client that cargo brings, writes, administers and reads the records of
//! `python/story.py`.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_tests::cluster::Cluster;
use protocol_tests::wait::LIMIT;
use protocol_tests::{Broker, wire};
use rskafka::chrono::{DateTime, Utc};
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder};
use rskafka::record::Record;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

const RECORDS: i64 = 30;
const FIRST_TIME: i64 = 1_700_000_000_000;
const CODECS: [Compression; 2] = [Compression::NoCompression, Compression::Snappy];
const LIMIT_MS: i32 = 60_000;

/// The topic of each codec.
pub(super) const TOPICS: [&str; 2] = ["rskafka-none", "rskafka-snappy"];

/// The records have old timestamps, so retention would delete them during a slow run.
pub(super) const KEEP_OLD_RECORDS: (&str, &str) = ("log.retention.ms", "-1");

type Outcome = Result<(), Error>;

#[test]
fn on_one_node_and_after_a_kill() {
    let mut broker = Broker::start_with(&[KEEP_OLD_RECORDS]);
    write_with_rskafka(&broker);
    read_with_rskafka(&broker, &TOPICS);
    broker.kill();
    broker.restart();
    read_with_rskafka(&broker, &TOPICS);
}

#[test]
fn on_three_nodes_and_after_the_stop_of_the_leader() {
    let mut cluster = Cluster::start_combined(3, &[KEEP_OLD_RECORDS]);
    for topic in TOPICS {
        cluster.create_topic_on(topic, &[&[1, 2, 3], &[2, 3, 1]], &[]);
    }
    with_client(cluster.node(3), write);
    cluster.stop(1);
    for topic in TOPICS {
        cluster.wait_for_partitions(topic, |states| states[0].leader > 1);
        // rskafka does not wait for the high watermark of a new leader.
        let mut leader = cluster.connect(cluster.leader(topic, 0));
        cluster.wait_until("the new leader has committed the records", || {
            let response = leader.call(12, &wire::fetch(topic, 0));
            response.responses[0].partitions[0].high_watermark == RECORDS
        });
    }
    read_with_rskafka(cluster.node(3), &TOPICS);
}

pub(super) fn write_with_rskafka(broker: &Broker) {
    with_client(broker, async |client| {
        let controller = client.controller_client()?;
        for topic in TOPICS {
            controller.create_topic(topic, 2, 1, LIMIT_MS).await?;
        }
        write(client).await?;
        administer(client).await
    });
}

pub(super) fn read_with_rskafka(broker: &Broker, topics: &[&str]) {
    with_client(broker, async |client| read(client, topics).await);
}

fn with_client(broker: &Broker, work: impl AsyncFnOnce(&Client) -> Outcome) {
    let mut builder = ClientBuilder::new(vec![broker.bootstrap()]);
    if !broker.client_variables().is_empty() {
        builder = builder.tls_config(tls_config(broker));
    }
    let work = async { work(&builder.build().await?).await };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let outcome = runtime.block_on(async { tokio::time::timeout(LIMIT, work).await });
    outcome.expect("rskafka ends in time").unwrap();
}

fn tls_config(broker: &Broker) -> Arc<ClientConfig> {
    let [authority, own] = ["ca.pem", "client.pem"].map(|it| broker.tls_directory().join(it));
    let certificate = |file| CertificateDer::from_pem_file(file).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate(&authority)).unwrap();
    let key = PrivateKeyDer::from_pem_file(&own).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate(&own)], key);
    Arc::new(config.unwrap())
}

fn record(topic: &str, number: i64) -> Record {
    let times = usize::try_from(number * 7 % 40 + 1).expect("a small number");
    let text = format!("{topic} {number} ünï ").repeat(times).into_bytes();
    let key = format!("key {number}").into_bytes();
    let (key, value) = match number % 10 {
        5 => (Some(key), None),
        6 => (Some(key), Some(Vec::new())),
        7 => (None, Some(text)),
        _ => (Some(key), Some(text)),
    };
    Record {
        key,
        value,
        headers: BTreeMap::from([("h".to_owned(), number.to_string().into_bytes())]),
        timestamp: time(FIRST_TIME + 1000 * number),
    }
}

fn time(ms: i64) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(ms).expect("a time of our century")
}

async fn partition(client: &Client, topic: &str, index: i32) -> Result<PartitionClient, Error> {
    // Apache Kafka answers before its broker has heard of a new topic.
    client
        .partition_client(topic, index, UnknownTopicHandling::Retry)
        .await
}

async fn write(client: &Client) -> Outcome {
    for (topic, compression) in TOPICS.into_iter().zip(CODECS) {
        let first = partition(client, topic, 0).await?;
        let records = (0..RECORDS).map(|number| record(topic, number));
        let offsets = first.produce(records.collect(), compression).await?;
        let wanted: Vec<i64> = (0..RECORDS).collect();
        assert_eq!(offsets, wanted, "{topic}: offsets of deliveries");
        look_up(client, &first, topic).await?;
    }
    Ok(())
}

async fn look_up(client: &Client, first: &PartitionClient, topic: &str) -> Outcome {
    let second = partition(client, topic, 1).await?;
    let by_time = |ms: i64| OffsetAt::Timestamp(time(ms));
    for (at, wanted) in [
        (OffsetAt::Earliest, 0),
        (OffsetAt::Latest, RECORDS),
        (by_time(0), 0),
        (by_time(FIRST_TIME + 4_500), 5),
        (by_time(FIRST_TIME + 29_000), 29),
        (by_time(FIRST_TIME + 29_001), -1),
    ] {
        let found = first.get_offset(at).await?;
        assert_eq!(found, wanted, "{topic}: the offset at {at:?}");
    }
    let end = second.get_offset(OffsetAt::Latest).await?;
    assert_eq!(end, 0, "{topic}: the end of its second partition");
    Ok(())
}

async fn administer(client: &Client) -> Outcome {
    let controller = client.controller_client()?;
    let topic = "rskafka-changed";
    controller.create_topic(topic, 3, 1, LIMIT_MS).await?;
    let twice = controller.create_topic(topic, 1, 1, LIMIT_MS).await;
    refused(
        twice,
        ProtocolError::TopicAlreadyExists,
        "a second creation",
    );
    let last = partition(client, topic, 2).await?;
    let records = (0..RECORDS).map(|number| record(topic, number));
    last.produce(records.collect(), Compression::Snappy).await?;
    last.delete_records(7, LIMIT_MS).await?;
    let start = last.get_offset(OffsetAt::Earliest).await?;
    assert_eq!(start, 7, "{topic}: its start after records were deleted");
    let topics = client.list_topics().await?;
    let found = topics.iter().find(|found| found.name == topic);
    let partitions = found.map(|found| found.partitions.len());
    assert_eq!(partitions, Some(3), "{topic}: its partitions as listed");
    controller.delete_topic(topic, LIMIT_MS).await?;
    let twice = controller.delete_topic(topic, LIMIT_MS).await;
    refused(
        twice,
        ProtocolError::UnknownTopicOrPartition,
        "a second deletion",
    );
    Ok(())
}

async fn read(client: &Client, topics: &[&str]) -> Outcome {
    for topic in topics {
        let first = partition(client, topic, 0).await?;
        // The second time from within a batch.
        for from in [0, 17] {
            let mut next = from;
            while next < RECORDS {
                let (records, end) = first.fetch_records(next, 1..1_000_000, 5_000).await?;
                assert_eq!(end, RECORDS, "{topic}: its high watermark");
                assert!(!records.is_empty(), "{topic}: nothing at {next}");
                for got in records {
                    assert_eq!(got.offset, next, "{topic}: an offset");
                    assert_eq!(got.record, record(topic, next), "{topic}: a record");
                    next += 1;
                }
            }
        }
    }
    Ok(())
}

fn refused(outcome: Outcome, wanted: ProtocolError, what: &str) {
    match outcome {
        Err(Error::ServerError { protocol_error, .. }) if protocol_error == wanted => {}
        other => panic!("{what}: {other:?} in place of {wanted:?}"),
    }
}
