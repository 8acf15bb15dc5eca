//! A broker that is killed repeatedly while three producers send keeps every acknowledged record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use protocol_tests::tools::{run_python_script, start_python_script};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, SeededRandom};

const KILLS: usize = 22;
const TOPICS: [&str; 3] = ["acks-one", "acks-all", "idempotent"];
const LIMIT: Duration = Duration::from_secs(120);

/// A topic name and a partition index.
type TopicPartition = (String, i32);

/// The number in each record, by offset.
type NumbersByOffset = BTreeMap<i64, i64>;

#[test]
fn acknowledged_records_survive_repeated_kills() {
    let mut random = SeededRandom::with_printed_seed("kills");
    // With small segments, some kills happen while a new segment is created.
    let mut broker = Broker::start_with(&[("log.segment.bytes", "1048576")]);
    let codec = random.one_of(&["none", "lz4", "zstd", "snappy", "gzip"]);
    println!("the codec is {codec}");
    let mut producers = start_python_script("busy_producers.py", &broker, &[codec]);

    let began = Instant::now();
    let mut parsed_lines = 0;
    let mut last_acked = BTreeMap::new();
    for kill in 0..KILLS {
        // Acknowledgements count once all producers are busy: an idempotent one reconnects late.
        let from = producers.line_count();
        let wanted = random.number_between(1, 3000);
        let mut acks = 0;
        let mut quiet = BTreeSet::from(TOPICS);
        producers.wait_for_line(
            from,
            |line| {
                assert!(!line.starts_with("failed "), "{line}");
                if let Some(acked) = line.strip_prefix("acked ") {
                    quiet.retain(|topic| !acked.starts_with(topic));
                    acks += usize::from(quiet.is_empty());
                }
                acks >= wanted
            },
            LIMIT,
        );
        println!("{:>6.1} s: kill {kill}", began.elapsed().as_secs_f64());
        broker.kill();
        let lines = producers.lines_from(parsed_lines);
        parsed_lines += lines.len();
        for (partition, records) in parse_records("acked", lines) {
            let last = last_acked.entry(partition).or_insert(-1);
            *last = records.into_keys().fold(*last, i64::max);
        }
        if random.number_below(4) == 0 {
            // Kill the broker again during the recovery from the last kill.
            broker.launch();
            broker.process().wait_for_line(0, |_| true, LIMIT);
            broker.kill();
        }
        broker.restart();
        let mut connection = Connection::open(&broker);
        for ((topic, partition), &last) in &last_acked {
            let end = connection.end_offset(topic, *partition);
            assert!(
                end > last,
                "kill {kill}: {topic}-{partition} ends at {end}, but offset {last} was acknowledged"
            );
        }
    }

    producers.write_line("stop");
    let exit = producers.wait_for_exit(LIMIT);
    let lines = producers.lines();
    assert!(
        exit.success(),
        "the producers ended with {exit}:\n{}",
        producers.last_output()
    );
    assert_eq!(lines.iter().find(|line| line.starts_with("failed ")), None);

    let kept = parse_records(
        "record",
        run_python_script("read_numbers.py", &broker, &TOPICS).lines(),
    );
    let acked = parse_records("acked", &lines);
    assert_eq!(
        acked.len(),
        6,
        "all six partitions were written to: {:?}",
        acked.keys()
    );
    let total: usize = acked.values().map(BTreeMap::len).sum();
    println!("{total} acknowledged records over {KILLS} kills");
    for (partition, acked) in &acked {
        let kept = &kept[partition];
        for (offset, number) in acked {
            let got = kept.get(offset);
            assert_eq!(
                got,
                Some(number),
                "{partition:?}: offset {offset} was acknowledged for record {number}"
            );
        }
    }
    check_every_sent_record_is_stored(&lines, &kept);
    check_idempotent_records_are_unique_and_in_order(&lines, &kept);
}

fn check_every_sent_record_is_stored(
    lines: &[String],
    kept: &BTreeMap<TopicPartition, NumbersByOffset>,
) {
    for (partition, sent) in sent_counts(lines) {
        let mut numbers: Vec<i64> = kept[&partition].values().copied().collect();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!(
            numbers,
            Vec::from_iter(0..sent),
            "{partition:?}: every record that was sent is stored"
        );
    }
}

fn check_idempotent_records_are_unique_and_in_order(
    lines: &[String],
    kept: &BTreeMap<TopicPartition, NumbersByOffset>,
) {
    for (partition, sent) in sent_counts(lines) {
        if partition.0 == "idempotent" {
            let numbers: Vec<i64> = kept[&partition].values().copied().collect();
            for (place, number) in numbers.iter().enumerate() {
                assert_eq!(
                    usize::try_from(*number),
                    Ok(place),
                    "{partition:?}: the record at place {place}"
                );
            }
            assert_eq!(
                numbers.len(),
                usize::try_from(sent).unwrap(),
                "{partition:?}"
            );
        }
    }
}

/// Parses lines of the form `WORD TOPIC PARTITION OFFSET NUMBER` that begin with `word`.
fn parse_records<S: AsRef<str>>(
    word: &str,
    lines: impl IntoIterator<Item = S>,
) -> BTreeMap<TopicPartition, NumbersByOffset> {
    let mut all = BTreeMap::<TopicPartition, NumbersByOffset>::new();
    for line in lines {
        let line = line.as_ref();
        let fields: Vec<&str> = line.split(' ').collect();
        let [first, topic, partition, offset, number] = fields[..] else {
            continue;
        };
        if first != word {
            continue;
        }
        let place = (topic.to_owned(), partition.parse().unwrap());
        let offset = offset.parse().unwrap();
        let number = number.parse().unwrap();
        assert!(offset >= 0, "an acknowledgement without an offset: {line}");
        let other = all.entry(place).or_default().insert(offset, number);
        assert_eq!(other, None, "two records have the same offset: {line}");
    }
    all
}

fn sent_counts(lines: &[String]) -> Vec<(TopicPartition, i64)> {
    let rows: Vec<(TopicPartition, i64)> = lines
        .iter()
        .filter_map(|line| line.strip_prefix("sent "))
        .map(|row| {
            let fields: Vec<&str> = row.split(' ').collect();
            (
                (fields[0].to_owned(), fields[1].parse().unwrap()),
                fields[2].parse().unwrap(),
            )
        })
        .collect();
    assert_eq!(
        rows.len(),
        6,
        "the number of records sent is printed for each partition"
    );
    rows
}
