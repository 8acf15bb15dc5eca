//! While the bucket fails, produce and local reads go on, nothing is deleted, no wrong byte is served,
//! and the log names the cause. Afterwards the broker catches up without a restart.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol_tests::Broker;
use protocol_tests::link::Link;
use protocol_tests::minio::{Minio, OWNER, start_broker};
use protocol_tests::topics::{create_topic, delete_topic, set_option};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, FOR_EVER_MS, fetch};

use crate::remote_s3::proxy::{ALL, Proxy, READS_OF_RECORDS, SECOND_PARTS, Trouble};
use crate::remote_s3::topic::{EARLIEST_LOCAL, LARGE, LATEST_TIERED, SMALL, TIERED, Topic};

const NOT_COPIED: &str = "segments cannot be copied to remote storage";
const NOT_READ: &str = "records cannot be read from remote storage";
const UNKNOWN_SERVER_ERROR: i16 = -1;

#[test]
fn a_consumer_advances_although_the_bucket_is_slower_than_any_fetch_waits() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    proxy.begin(ALL, Trouble::Delay(Duration::from_millis(1200)));
    SMALL.read(&mut node.client, 0..25);
    proxy.wait_for_hit();
}

#[test]
fn a_bucket_that_is_away() {
    let minio = start_minio!();
    let link = Link::to(&minio.address());
    let mut node = Node::start(&minio, &link.address(), SMALL);
    link.cut();
    node.write_a_segment();
    node.expect_no_remote_record();
    node.expect_log(NOT_COPIED, "Connection refused");
    node.expect_log(NOT_READ, "Connection refused");
    node.expect_nothing_deleted();
    link.restore();
    node.expect_recovery();
}

#[test]
fn a_bucket_that_throttles() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    proxy.begin(ALL, Trouble::Refuse(503, "SlowDown"));
    node.write_a_segment();
    node.expect_no_remote_record();
    node.expect_log(NOT_COPIED, "503 SlowDown");
    node.expect_log(NOT_READ, "503 SlowDown");
    node.expect_nothing_deleted();
    proxy.mend();
    node.expect_recovery();
}

#[test]
fn a_bucket_that_fills_up_during_an_upload() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, LARGE);
    proxy.begin(SECOND_PARTS, Trouble::Refuse(507, "XMinioStorageFull"));
    node.write_a_segment();
    node.expect_log(NOT_COPIED, "507 XMinioStorageFull");
    node.expect_nothing_deleted();
    LARGE.read(&mut node.client, 0..20);
    proxy.mend();
    node.expect_recovery();
}

#[test]
fn an_upload_whose_last_response_is_lost() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, LARGE);
    let completions = |it: &str| it.starts_with("POST ") && it.contains("uploadId=");
    proxy.begin(completions, Trouble::LoseResponse);
    node.write_a_segment();
    node.expect_log(NOT_COPIED, "connection closed");
    node.expect_nothing_deleted();
    proxy.mend();
    node.expect_recovery();
}

#[test]
fn responses_that_break_off() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    proxy.begin(READS_OF_RECORDS, Trouble::BreakOff);
    node.expect_no_remote_record();
    node.expect_log(NOT_READ, "end of file before message length reached");
    node.expect_nothing_deleted();
    node.write_a_segment();
    proxy.mend();
    node.expect_recovery();
}

#[test]
fn responses_with_a_wrong_byte() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    proxy.begin(READS_OF_RECORDS, Trouble::FlipByte);
    wait_until("the fetch fails", || {
        let (error_code, next) = SMALL.read_once(&mut node.client, 0);
        assert_eq!(next, 0);
        assert!(
            [0, UNKNOWN_SERVER_ERROR].contains(&error_code),
            "{error_code}"
        );
        error_code != 0
    });
    node.expect_log(NOT_READ, "the checksum of a chunk is wrong");
    node.expect_nothing_deleted();
    node.write_a_segment();
    proxy.mend();
    wait_until("the fetch succeeds", || {
        SMALL.read_once(&mut node.client, 0).1 > 0
    });
    node.expect_recovery();
}

#[test]
fn only_a_rewritten_object_is_read_back_and_a_damaged_one_is_copied_again() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let broker = start_broker(&proxy.address);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, LARGE.name, &LARGE.options(&TIERED[..1]));
    LARGE.write(&mut client, 0..25);
    wait_until("two segments are copied", || {
        LARGE.look_up(&mut client, LATEST_TIERED).offset == 19
    });
    let mut keys = minio.objects().into_iter();
    let damaged = keys.find(|it| it.ends_with(".log")).unwrap();
    minio.damage(&damaged);
    set_option(&mut client, LARGE.name, "local.retention.bytes", "1");
    LARGE.wait_for_local_start(&mut client, 20);
    let mut reads = proxy.take_requests();
    reads.retain(|it| READS_OF_RECORDS(it));
    assert!(reads.iter().all(|it| it.contains(&damaged)), "{reads:?}");
    LARGE.read(&mut client, 0..25);
}

#[test]
fn a_bucket_that_hangs_holds_back_no_local_partition() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    let local = Topic {
        name: "local",
        ..SMALL
    };
    create_topic(&mut node.client, local.name, &[]);
    local.write(&mut node.client, 0..1);
    proxy.begin(ALL, Trouble::Hang);
    node.write_a_segment();
    node.expect_no_remote_record();

    // A fetch that waited for its remote partition would exceed the time limit of the connection.
    let mut request = fetch(SMALL.name, 0).with_max_wait_ms(FOR_EVER_MS);
    request.topics.extend(fetch(local.name, 0).topics);
    let response = node.client.call(12, &request);
    let ends = [(SMALL, 0), (local, 1)].map(|(topic, at)| {
        let partition = &response.responses[at].partitions[0];
        assert_eq!(partition.error_code, 0);
        topic.check(0, partition.records.clone().unwrap_or_default())
    });
    assert_eq!(ends, [0, 1]);

    node.expect_nothing_deleted();
    proxy.mend();
    node.expect_recovery();
}

#[test]
fn a_broker_stops_and_starts_while_the_bucket_hangs() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    proxy.begin(ALL, Trouble::Hang);
    node.write_a_segment();
    proxy.wait_for_hit();
    node.broker.stop();
    node.broker.restart();
    node.client = Connection::open(&node.broker);
    node.expect_log("cannot be used yet", "it has not responded within 3 s");
    SMALL.read(&mut node.client, 20..35);
    node.expect_no_remote_record();
    node.expect_nothing_deleted();
    proxy.mend();
    node.expect_recovery();
}

#[test]
fn the_objects_of_a_deleted_topic_go_when_the_bucket_allows_it() {
    let minio = start_minio!();
    let proxy = Proxy::to(&minio);
    let mut node = Node::start(&minio, &proxy.address, SMALL);
    proxy.begin(
        |it| it.contains("?delete"),
        Trouble::Refuse(403, "AccessDenied"),
    );
    delete_topic(&mut node.client, SMALL.name);
    node.expect_log("objects cannot be deleted", "403 AccessDenied");
    assert_eq!(minio.objects(), node.first_objects);
    node.broker.kill();
    proxy.mend();
    node.broker.restart();
    wait_until("only the owner is left", || {
        minio.objects().into_iter().eq([OWNER])
    });
}

/// A broker with two segments that are only in the bucket, and five local records.
struct Node<'a> {
    minio: &'a Minio,
    broker: Broker,
    client: Connection,
    topic: Topic,
    first_objects: BTreeSet<String>,
}

impl<'a> Node<'a> {
    fn start(minio: &'a Minio, address: &str, topic: Topic) -> Self {
        let broker = start_broker(address);
        let mut client = Connection::open(&broker);
        topic.create_and_fill(&mut client);
        Self {
            minio,
            broker,
            client,
            topic,
            first_objects: minio.objects(),
        }
    }

    fn write_a_segment(&mut self) {
        self.topic.write(&mut self.client, 25..35);
        self.topic.read(&mut self.client, 25..35);
    }

    /// An error code could make a consumer give up, or reset its position.
    #[track_caller]
    fn expect_no_remote_record(&mut self) {
        assert_eq!(self.topic.read_once(&mut self.client, 0), (0, 0));
    }

    #[track_caller]
    fn expect_log(&self, consequence: &str, cause: &str) {
        self.expect_log_within(LIMIT, consequence, cause);
    }

    #[track_caller]
    fn expect_log_within(&self, limit: Duration, consequence: &str, cause: &str) {
        let is_wanted = |line: &str| line.contains(consequence) && line.contains(cause);
        self.broker.process().wait_for_line(0, is_wanted, limit);
    }

    #[track_caller]
    fn expect_nothing_deleted(&mut self) {
        assert_eq!(self.client.start_offset(self.topic.name), 0);
        let local_start = self.topic.look_up(&mut self.client, EARLIEST_LOCAL);
        assert_eq!(local_start.offset, 20);
        assert!(self.minio.objects().is_superset(&self.first_objects));
    }

    #[track_caller]
    fn expect_recovery(&mut self) {
        self.topic.wait_for_local_start(&mut self.client, 30);
        self.topic.read(&mut self.client, 0..35);
        wait_until("the failed uploads have left no object", || {
            self.minio.objects().len() == self.first_objects.len() + 3
        });
        assert_eq!(self.minio.unfinished_uploads(), BTreeSet::new());
    }
}

mod release {
    use super::*;

    #[test]
    fn requests_that_hang_are_given_up() {
        let minio = start_minio!();
        let proxy = Proxy::to(&minio);
        let mut node = Node::start(&minio, &proxy.address, SMALL);
        proxy.begin(ALL, Trouble::Hang);
        node.write_a_segment();
        node.expect_no_remote_record();
        // An upload may have to wait until the renewal of the mark has timed out.
        node.expect_log_within(2 * LIMIT, NOT_COPIED, "timed out");
        node.expect_log(NOT_READ, "timed out");
        node.expect_nothing_deleted();
        // The held connections stay open, so only the time limits of the broker can end them.
        proxy.begin(|_| false, Trouble::Hang);
        node.expect_recovery();
    }
}
