//! A transaction is atomic after a crash at any of its writes, whether Barnabas or Apache Kafka
//! wrote the log directory, and whichever of them recovers it.
//!
//! Each transaction has partitions of its own, also of the internal topics. All run to their end;
//! then the broker is killed, and the logs of each are cut back to another moment.

use std::fs;
use std::path::Path;

use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
use protocol_tests::log_dirs::{files_below, paths_in, utf8, with_suffix};
use protocol_tests::tools::run_dump_log;
use protocol_tests::transactions::TransactionVersion::{self, V1, V2};
use protocol_tests::transactions::{
    TransactionalProducer, id_in_partition, read_committed, stable_offset, wait_for_state,
};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const STATE: &str = "__transaction_state";
const OFFSETS: &str = "__consumer_offsets";
const TOPICS: [&str; 2] = ["a", "b"];

/// The topics to which a producer causes a write before its decision: it gets its id, and then each
/// partition is added and written.
const UNDECIDED_WRITES: [&str; 7] = [STATE, STATE, "a", STATE, "b", STATE, OFFSETS];
/// The markers are written in any order.
const MARKERS: [&str; 3] = ["a", "b", OFFSETS];

/// The number of crashes, and of partitions of each topic.
const PARTITIONS: i32 = 52;
const TIMEOUT_INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
/// All groups commit it for partition 0, which keeps one record. A higher one would be beyond a lost tail.
const OFFSET: i64 = 1;

#[test]
fn barnabas_recovers_its_transactions_and_kafka_dump_log_reads_them() {
    skip_unless_barnabas!();
    let mut broker = check_crashes(Barnabas, Barnabas);
    broker.stop();
    let dump = |options: &[&str], directory: &str, suffix| {
        let mut files = with_suffix(files_below(&broker.log_dir()), suffix);
        files.retain(|file| utf8(file).contains(directory));
        run_dump_log(options, &files)
    };
    let states = dump(&["--transaction-log-decoder"], STATE, ".log");
    for status in 0..=5 {
        assert!(
            states.contains(&format!("\"transactionStatus\":{status}")),
            "{states:.2000}"
        );
    }
    for text in [
        dump(&["--offsets-decoder"], OFFSETS, ".log"),
        dump(&["--deep-iteration"], "", ".log"),
    ] {
        assert!(text.contains("endTxnMarker: COMMIT") && text.contains("endTxnMarker: ABORT"));
        assert!(!text.contains("isvalid: false"));
    }
    assert!(dump(&[], "", ".txnindex").contains("lastStableOffset: "));
    assert!(dump(&[], "", ".snapshot").contains("coordinatorEpoch: "));
    dump(&["--index-sanity-check"], "", "index");
}

/// The directory goes from `writer` to `recoverer` and back. After a crash, the last stable offset
/// must not pass an open transaction, and producers and their pending offsets must be known.
fn check_crashes(writer: BrokerKind, recoverer: BrokerKind) -> Broker {
    let mut broker = Broker::prepare(&[
        ("offsets.topic.num.partitions", &PARTITIONS.to_string()),
        (
            "transaction.state.log.num.partitions",
            &PARTITIONS.to_string(),
        ),
        ("log.index.size.max.bytes", "8192"),
        (TIMEOUT_INTERVAL, "3600000"),
    ]);
    broker.use_kafka_settings();
    let crashes = all_crashes();

    let client = &mut start_as(&mut broker, writer);
    for topic in TOPICS {
        client.create_topic(topic, PARTITIONS);
    }
    let producers: Vec<_> = crashes
        .iter()
        .map(|it| it.run_transaction(client))
        .collect();
    broker.kill();
    for checkpoint in with_suffix(paths_in(&broker.log_dir()), "-offset-checkpoint") {
        fs::remove_file(checkpoint).unwrap();
    }
    for crash in &crashes {
        crash.cut_logs(&broker.log_dir());
    }

    broker.set_option(TIMEOUT_INTERVAL, "100");
    let client = &mut start_as(&mut broker, recoverer);
    for crash in &crashes {
        crash.check_recovered(client);
    }
    broker.stop();

    let client = &mut start_as(&mut broker, writer);
    for (crash, producer) in crashes.iter().zip(producers) {
        crash.check_recovered(client);
        crash.check_next_transaction(client, producer);
    }
    broker
}

fn start_as(broker: &mut Broker, kind: BrokerKind) -> Connection {
    broker.switch_to(kind);
    broker.restart();
    Connection::open(broker)
}

/// A transaction and the moment of its crash.
#[derive(Debug)]
struct Crash {
    partition: i32,
    /// The transactional id, which is also the group.
    id: String,
    version: TransactionVersion,
    fate: Fate,
    /// The topic of each batch that was written before the crash.
    writes: Vec<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Undecided,
    TimedOut,
    Committed,
    Aborted,
}

fn all_crashes() -> Vec<Crash> {
    let mut moments = vec![(Fate::TimedOut, UNDECIDED_WRITES.to_vec())];
    for count in 1..=UNDECIDED_WRITES.len() {
        moments.push((Fate::Undecided, UNDECIDED_WRITES[..count].to_vec()));
    }
    let prepared = [&UNDECIDED_WRITES[..], &[STATE]].concat();
    for fate in [Fate::Committed, Fate::Aborted] {
        for subset in 0..1 << MARKERS.len() {
            let marked = (0..MARKERS.len())
                .filter(|at| subset & (1 << at) != 0)
                .map(|at| MARKERS[at]);
            moments.push((fate, prepared.iter().copied().chain(marked).collect()));
        }
        moments.push((fate, [&prepared[..], &MARKERS, &[STATE]].concat()));
    }
    let all = moments
        .into_iter()
        .flat_map(|moment| [(V1, moment.clone()), (V2, moment)]);
    let crashes = (0..)
        .zip(all)
        .map(|(partition, (version, (fate, writes)))| Crash {
            partition,
            id: id_in_partition("writer", partition, PARTITIONS),
            version,
            fate,
            writes,
        });
    crashes.collect()
}

impl Crash {
    /// Returns the producer as it was before its decision.
    fn run_transaction(&self, client: &mut Connection) -> TransactionalProducer {
        let timeout_ms = if self.fate == Fate::TimedOut {
            1
        } else {
            900_000
        };
        let mut producer =
            TransactionalProducer::init_with_timeout(client, &self.id, self.version, timeout_ms);
        for topic in TOPICS {
            producer.send(client, topic, self.partition, "first");
        }
        producer.send_offset(client, &self.id, "a", OFFSET);
        let epoch = producer.epoch;
        let commit = self.fate != Fate::Aborted;
        producer.end(client, commit);
        wait_for_state(
            client,
            &self.id,
            if commit {
                "CompleteCommit"
            } else {
                "CompleteAbort"
            },
        );
        producer.epoch = epoch;
        producer
    }

    /// Each log keeps the beginning of its next batch, as after a write that was interrupted.
    fn cut_logs(&self, log_dir: &Path) {
        for (topic, batch_count) in [(STATE, 6), ("a", 2), ("b", 2), (OFFSETS, 2)] {
            let directory = log_dir.join(format!("{topic}-{}", self.partition));
            let path = directory.join("00000000000000000000.log");
            let log = fs::read(&path).unwrap();
            let positions = batch_positions(&log);
            assert_eq!(positions.len(), batch_count, "{topic} of {self:?}");
            let kept = self.writes.iter().filter(|it| **it == topic).count();
            if let Some(position) = positions.get(kept) {
                fs::write(&path, &log[..position + 30]).unwrap();
            }
            // An abort is indexed after its marker is written.
            for index in with_suffix(paths_in(&directory), ".txnindex") {
                fs::remove_file(index).unwrap();
            }
        }
    }

    fn check_recovered(&self, client: &mut Connection) {
        let (state, values, offset) = match self.fate {
            Fate::Undecided if self.writes == [STATE] => ("Empty", &[][..], -1),
            Fate::Undecided => ("Ongoing", &[][..], -1),
            Fate::TimedOut | Fate::Aborted => ("CompleteAbort", &[][..], -1),
            Fate::Committed => ("CompleteCommit", &["first"][..], OFFSET),
        };
        wait_for_state(client, &self.id, state);
        let is_open = |topic| self.fate == Fate::Undecided && self.writes.contains(&topic);
        for topic in TOPICS {
            let read = read_committed(client, topic, self.partition);
            assert_eq!(read.values, values, "{topic} of {self:?}");
            assert_eq!(read.is_blocked, is_open(topic), "{topic} of {self:?}");
        }
        let expected = (!is_open(OFFSETS)).then_some(offset);
        assert_eq!(stable_offset(client, &self.id, "a"), expected, "{self:?}");
    }

    /// A producer that has written everything sends or repeats its commit, as Flink does after a
    /// restart. Its successor aborts whatever is still open.
    fn check_next_transaction(&self, client: &mut Connection, mut producer: TransactionalProducer) {
        let is_written = self.fate == Fate::Undecided && self.writes == UNDECIDED_WRITES;
        let (values, offset) = if is_written || self.fate == Fate::Committed {
            producer.commit(client);
            (&["first", "next"][..], OFFSET)
        } else {
            (&["next"][..], -1)
        };
        let mut successor = TransactionalProducer::init(client, &self.id, self.version);
        assert!(
            successor.id == producer.id && successor.epoch > producer.epoch,
            "{self:?}"
        );
        for topic in TOPICS {
            successor.send(client, topic, self.partition, "next");
        }
        successor.commit(client);
        wait_for_state(client, &self.id, "CompleteCommit");
        for topic in TOPICS {
            assert_eq!(
                read_committed(client, topic, self.partition).values,
                values,
                "{topic} of {self:?}"
            );
        }
        assert_eq!(
            stable_offset(client, &self.id, "a"),
            Some(offset),
            "{self:?}"
        );
    }
}

fn batch_positions(log: &[u8]) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut at = 0;
    while let Some(length) = log.get(at + 8..at + 12) {
        positions.push(at);
        at += 12 + u32::from_be_bytes(length.try_into().unwrap()) as usize;
    }
    positions
}

mod release {
    use super::*;

    #[test]
    fn apache_kafka_recovers_the_transactions_of_barnabas() {
        skip_unless_barnabas!();
        check_crashes(Barnabas, ApacheKafka);
    }

    #[test]
    fn barnabas_recovers_the_transactions_of_apache_kafka() {
        check_crashes(ApacheKafka, BrokerKind::from_env());
    }
}
