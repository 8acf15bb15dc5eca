//! Reads the records and offsets of transactions like a consumer with read_committed.

use std::collections::BTreeSet;
use std::rc::Rc;

use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::client::{Client, succeeded, text};
use super::consumer::{self, COORDINATOR_ERRORS, Isolation, OFFSETS_VERSION};
use super::node::BROKER_PORT;
use super::topics::{PARTITIONS, TOPIC, TRANSACTIONAL_TOPIC};
use super::transactional_producer::group_of;
use super::world::World;
use barnabas_os::sim;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;

/// Follows a partition until the cluster is repaired.
pub(super) async fn run(world: Rc<World>) {
    let mut reader = Reader::new(&world, sim::pick(&[0, 1]));
    reader.client.choose_rack();
    while !world.is_repaired.get() {
        reader.read().await;
        if sim::one_in(10) {
            // Every replica must decide the earlier transactions as their leaders did.
            reader.position = 0;
            reader.client.choose_rack();
        }
    }
}

pub(super) async fn check_atomicity(world: &Rc<World>) {
    let places = read_everything(world).await;
    world.history.borrow().transactions.check_complete(&places);
}

/// Returns the committed transactions of each partition and of the offsets. A transaction that hangs
/// makes this wait for ever.
pub(super) async fn read_everything(world: &Rc<World>) -> Vec<BTreeSet<usize>> {
    let mut places = Vec::new();
    for partition in 0..PARTITIONS {
        let mut reader = Reader::new(world, partition);
        while reader.read().await > reader.position {}
        places.push(reader.committed);
    }
    let with_offsets = Client::new(world).retry(transactions_with_offsets).await;
    world
        .history
        .borrow()
        .transactions
        .check_requested(&with_offsets);
    places.push(with_offsets);
    places
}

struct Reader {
    client: Client,
    partition: i32,
    position: i64,
    committed: BTreeSet<usize>,
}

impl Reader {
    fn new(world: &Rc<World>, partition: i32) -> Self {
        Self {
            client: Client::of_topic(world, TRANSACTIONAL_TOPIC),
            partition,
            position: 0,
            committed: BTreeSet::new(),
        }
    }

    /// Adds the records of one Fetch response to the history; returns the high watermark.
    async fn read(&mut self) -> i64 {
        let partition = self.partition;
        let position = self.position;
        let fetch = async |client: &mut Client| {
            consumer::fetch(client, partition, position, Isolation::ReadCommitted).await
        };
        let response = self.client.retry(fetch).await;
        let mut aborted = response.aborted_transactions.unwrap_or_default();
        let history = &mut self.client.world.history.borrow_mut().transactions;
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.unwrap();
            let offset = batch.header.base_offset;
            let producer = batch.header.producer_id;
            assert_eq!(offset, self.position, "offsets have a gap");
            assert!(
                offset < response.last_stable_offset,
                "a consumer got unstable records"
            );
            self.position = batch.header.next_offset();
            let records = Records::decompress(&batch, u64::MAX).unwrap();
            let record = records.iter().next().unwrap().unwrap();
            let value = record.value.unwrap();
            let abort = aborted
                .iter()
                .position(|it| it.producer_id.0 == producer && it.first_offset <= offset);
            if batch.header.is_control() {
                let marker = ControlRecord::read(record.key.unwrap(), value).unwrap();
                if let (
                    ControlRecord::EndTransaction {
                        committed: false, ..
                    },
                    Some(at),
                ) = (marker, abort)
                {
                    aborted.remove(at);
                }
                continue;
            }
            let number = usize::from_be_bytes(value.try_into().unwrap());
            if abort.is_some() {
                history.saw_aborted(number);
            } else {
                history.saw_committed(number, partition, offset);
                self.committed.insert(number);
            }
        }
        response.high_watermark
    }
}

/// The transactions whose group has an offset. Fails while an offset is pending.
async fn transactions_with_offsets(client: &mut Client) -> Option<BTreeSet<usize>> {
    let coordinator = (consumer::find_coordinator(client).await?, BROKER_PORT);
    let numbers = 0..client.world.history.borrow().transactions.count();
    let topic = OffsetFetchRequestTopics::default()
        .with_name(text(TOPIC))
        .with_partition_indexes(vec![0]);
    let groups = numbers.clone().map(|number| {
        OffsetFetchRequestGroup::default()
            .with_group_id(group_of(number))
            .with_topics(Some(vec![topic.clone()]))
    });
    let request = OffsetFetchRequest::default()
        .with_groups(groups.collect())
        .with_require_stable(true);
    let response = client
        .call_port(coordinator, &request, OFFSETS_VERSION)
        .await?;
    let mut found = BTreeSet::new();
    for (number, group) in numbers.zip(&response.groups) {
        assert_eq!(group.group_id, group_of(number));
        succeeded(group.error_code, COORDINATOR_ERRORS)?;
        let partition = &group.topics[0].partitions[0];
        succeeded(partition.error_code, &[ErrorCode::UnstableOffsetCommit])?;
        found.extend((partition.committed_offset >= 0).then_some(number));
    }
    Some(found)
}
