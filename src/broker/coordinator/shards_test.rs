#![expect(unreachable_pub, reason = "`define_requests!` needs public requests")]

use std::time::Instant;

use super::super::testkit::{NODE_ID, TestGroupNode, new_topic_records, topic_id};
use super::*;
use crate::entry::{JournalEntry, StoredRecord};
use barnabas_protocol::codec::Malformed;
use barnabas_state_machine::Now;
use barnabas_state_machine::handle::WeakHandle;
use barnabas_state_machine::request::define_requests;
use barnabas_state_machine::{Outcome, RequestId};

/// Counts how often each name was used: the smallest state machine that needs its own topic.
#[derive(Default)]
struct Counter {
    counts: BTreeMap<Vec<u8>, u8>,
    is_loaded: bool,
    /// Whether the replay of a record panics.
    is_faulty: bool,
}

const COUNTS_TOPIC: &str = "counts";

/// The name and its new count.
#[derive(Clone, Debug, PartialEq)]
struct Counted(Vec<u8>, u8);

#[derive(Clone, Debug)]
pub struct Count {
    name: &'static str,
}

/// Sets a count to 0.
#[derive(Clone, Debug)]
pub struct Reset {
    name: &'static str,
}

define_requests! {
    Count -> u8;
    Reset -> ();
}

impl StoredRecord for Counted {
    fn key(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn value(&self) -> Option<Vec<u8>> {
        Some(vec![self.1])
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, Malformed> {
        let value = value.and_then(|value| value.first());
        value.map_or(Err(Malformed::Short), |count| {
            Ok(Some(Self(key.to_vec(), *count)))
        })
    }
}

impl Machine for Counter {
    type Event = Event;
    type Record = JournalEntry<Counted>;
    type Response = Answer;
    type Effect = ();

    fn handle(&mut self, _: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        assert!(self.is_loaded);
        let (name, count, answer) = match event {
            Event::Count(Count { name }) => {
                let count = self
                    .counts
                    .get(name.as_bytes())
                    .map_or(1, |count| count + 1);
                (name, count, Answer::Count(count))
            }
            Event::Reset(Reset { name }) => (name, 0, Answer::Reset(())),
        };
        Outcome {
            records: vec![JournalEntry::Record(Counted(name.into(), count))],
            responses: vec![(request_id, answer)],
            ..Outcome::default()
        }
    }

    fn replay(&mut self, entry: &Self::Record) {
        assert!(!self.is_faulty);
        if let JournalEntry::Record(Counted(name, count)) = entry {
            self.counts.insert(name.clone(), *count);
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        None
    }

    fn expire_timer(&mut self, _: Now) -> Outcome<Self> {
        Outcome::default()
    }
}

impl Hosted for Counter {
    type Stored = Counted;
    type EffectContext = ();

    const TOPIC: &'static str = COUNTS_TOPIC;
    const CONTENT: &'static str = "counts";

    fn finish_loading(&mut self, _: Now) {
        self.is_loaded = true;
    }

    fn perform((): (), _: &WeakHandle<Self>, (): &()) {}

    fn log_late_change(change: &Event) {
        panic!("{change:?} is late");
    }
}

/// A node with a topic of two partitions for the counts.
fn start_node() -> TestGroupNode {
    let mut node = TestGroupNode::start(&[]);
    let records = new_topic_records(COUNTS_TOPIC, topic_id(5), 2);
    let (image, changes) = node.apply_metadata(&records);
    node.replicas.apply_metadata_changes(&image, &changes);
    node
}

fn new_shards(node: &TestGroupNode) -> Shards<Counter> {
    let image = Arc::new(node.image.clone());
    Shards {
        effect_context: (),
        node: NODE_ID,
        options: ShardOptions {
            compression: Compression::default(),
            load_buffer_bytes: 100,
            commit_timeout: Duration::from_secs(5),
        },
        replicas: node.replicas.clone(),
        image: Box::new(move || image.clone()),
        new_machine: Box::new(|_| Counter::default()),
        tasks: node.tasks.clone(),
        shards: Mutex::default(),
    }
}

#[test]
fn keys_map_to_the_same_partitions_as_in_kafka() {
    // The values of `String.hashCode` are 0, 98629247, Integer.MIN_VALUE and 347379084.
    assert_eq!(partition_of("", 50), 0);
    assert_eq!(partition_of("group", 50), 47);
    assert_eq!(partition_of("polygenelubricants", 50), 0);
    assert_eq!(partition_of("grüße \u{1f600}", 7), 3);
}

#[tokio::test]
async fn any_state_machine_is_kept_in_the_partitions_of_its_topic() {
    let node = start_node();
    let shards = new_shards(&node);
    let names = ["a", "b"];
    assert_ne!(partition_of("a", 2), partition_of("b", 2));
    for name in names {
        assert_eq!(shards.send(name, Count { name }).await, Ok(1));
        assert_eq!(shards.send(name, Count { name }).await, Ok(2));
    }
    // The next coordinator loads the counts from the log.
    let shards = new_shards(&node);
    shards.start(&node.image);
    let name = "a";
    shards.change_all(&Event::Reset(Reset { name })).await;
    let retried = shards.send(name, Count { name }).await;
    assert_eq!(retried, Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(shards.send("a", Count { name: "a" }).await, Ok(1));
    let count_b = loop {
        match shards.send("b", Count { name: "b" }).await {
            Err(ErrorCode::CoordinatorLoadInProgress) => {}
            counted => break counted,
        }
    };
    assert_eq!(count_b, Ok(3));
}

#[tokio::test]
async fn a_partition_that_cannot_be_loaded_is_left_out_and_gets_its_changes_once_it_can() {
    let node = start_node();
    for name in ["a", "b"] {
        assert_eq!(new_shards(&node).send(name, Count { name }).await, Ok(1));
    }
    let mut shards = new_shards(&node);
    shards.new_machine = Box::new(|partition| Counter {
        is_faulty: partition.name.partition == partition_of("a", 2),
        ..Counter::default()
    });
    let name = "a";
    let refused = shards.send(name, Count { name }).await;
    assert_eq!(refused, Err(ErrorCode::NotCoordinator));
    let everywhere = Count { name: "c" };
    assert_eq!(shards.send_to_all(&everywhere).await, Ok(vec![1]));
    assert_eq!(shards.send_to_running(&everywhere).await, (vec![2], 1));
    let states = [("loading", 0), ("active", 1), ("failed", 1)];
    assert_eq!(shards.count_by_state(), states);

    shards.change_all(&Event::Reset(Reset { name })).await;
    shards.new_machine = Box::new(|_| Counter::default());
    let waited = shards.send(name, Count { name }).await;
    assert_eq!(waited, Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(shards.send(name, Count { name }).await, Ok(1));
}
