//! A transactional producer of raw requests, which a test can stop between any two of them, and
//! requests that show the outcome of transactions.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    OffsetFetchRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;
use kafka_protocol::records::{Record, RecordBatchDecoder};

use crate::wait::{LIMIT, poll};
use crate::wire::{
    Connection, encode_batch, fetch, group_id, produce, record, str_bytes, topic_name,
};

/// Key types of FindCoordinator.
pub const GROUP: i8 = 0;
pub const TRANSACTION: i8 = 1;

/// The errors of partitions and coordinators that are not ready yet, and CONCURRENT_TRANSACTIONS.
const RETRIABLE: [i16; 8] = [3, 6, 7, 14, 15, 16, 19, 51];

/// The protocol of a producer (KIP-890).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionVersion {
    /// The producer adds partitions to its transaction.
    V1,
    /// Brokers add the partitions, and each transaction has an epoch of its own.
    V2,
}

/// The state of a producer. Its methods need a connection to the responsible broker, and fail the
/// test after any error that is not retriable.
pub struct TransactionalProducer {
    pub transactional_id: TransactionalId,
    pub id: ProducerId,
    pub epoch: i16,
    version: TransactionVersion,
    sequences: HashMap<(String, i32), i32>,
}

impl TransactionalProducer {
    /// Fences earlier producers with this id. Transactions time out after 15 minutes.
    #[track_caller]
    pub fn init(client: &mut Connection, id: &str, version: TransactionVersion) -> Self {
        Self::init_with_timeout(client, id, version, 900_000)
    }

    #[track_caller]
    pub fn init_with_timeout(
        client: &mut Connection,
        id: &str,
        version: TransactionVersion,
        timeout_ms: i32,
    ) -> Self {
        find_coordinator(client, TRANSACTION, id);
        let response = call_ok(client, 4, &init_request(id, timeout_ms), |it| it.error_code);
        Self {
            transactional_id: str_bytes(id).into(),
            id: response.producer_id,
            epoch: response.producer_epoch,
            version,
            sequences: HashMap::new(),
        }
    }

    /// Takes the place of the producer of an open transaction, in order to end it.
    pub fn of_open_transaction(open: &TransactionState, version: TransactionVersion) -> Self {
        Self {
            transactional_id: open.transactional_id.clone(),
            id: open.producer_id,
            epoch: open.producer_epoch,
            version,
            sequences: HashMap::new(),
        }
    }

    /// Writes a record with the key `key` in the current transaction.
    #[track_caller]
    pub fn send(&mut self, client: &mut Connection, topic: &str, partition: i32, value: &str) {
        if self.version == TransactionVersion::V1 {
            assert_eq!(self.add_partition(client, topic, partition), 0);
        }
        self.send_without_adding(client, topic, partition, value);
    }

    /// Sends only the AddPartitionsToTxn request of [`Self::send`], and returns its error code.
    pub fn add_partition(&self, client: &mut Connection, topic: &str, partition: i32) -> i16 {
        let added = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id.clone())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![added]);
        let error_code = |response: &AddPartitionsToTxnResponse| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        error_code(&call_with_retries(client, 3, &request, error_code))
    }

    /// Sends only the Produce request of [`Self::send`].
    #[track_caller]
    pub fn send_without_adding(
        &mut self,
        client: &mut Connection,
        topic: &str,
        partition: i32,
        value: &str,
    ) {
        let sequence = self
            .sequences
            .entry((topic.to_owned(), partition))
            .or_default();
        let record = Record {
            transactional: true,
            producer_id: self.id.0,
            producer_epoch: self.epoch,
            sequence: *sequence,
            key: Some(Bytes::from_static(b"key")),
            ..record(0, value.as_bytes())
        };
        *sequence += 1;
        let mut request = produce(topic, -1, &[]);
        request.transactional_id = Some(self.transactional_id.clone());
        let data = &mut request.topic_data[0].partition_data[0];
        data.index = partition;
        data.records = Some(encode_batch(&[record]));
        call_ok(client, self.api_version(12), &request, |it| {
            it.responses[0].partition_responses[0].error_code
        });
    }

    /// Commits an offset of partition 0 in the current transaction.
    #[track_caller]
    pub fn send_offset(&self, client: &mut Connection, group: &str, topic: &str, offset: i64) {
        find_coordinator(client, GROUP, group);
        if self.version == TransactionVersion::V1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id.clone())
                .with_producer_id(self.id)
                .with_producer_epoch(self.epoch)
                .with_group_id(group_id(group));
            call_ok(client, 3, &request, |it| it.error_code);
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(group_id(group))
            .with_topics(vec![topic]);
        call_ok(client, self.api_version(5), &request, |it| {
            it.topics[0].partitions[0].error_code
        });
    }

    /// Commits the transaction. Its markers may follow later.
    #[track_caller]
    pub fn commit(&mut self, client: &mut Connection) {
        self.end(client, true);
    }

    #[track_caller]
    pub fn abort(&mut self, client: &mut Connection) {
        self.end(client, false);
    }

    pub fn end_request(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit)
    }

    #[track_caller]
    pub fn end(&mut self, client: &mut Connection, commit: bool) {
        let request = self.end_request(commit);
        let response = call_ok(client, self.api_version(5), &request, |it| it.error_code);
        if self.version == TransactionVersion::V2 {
            self.id = response.producer_id;
            self.epoch = response.producer_epoch;
            self.sequences.clear();
        }
    }

    fn api_version(&self, first_of_v2: i16) -> i16 {
        first_of_v2 - i16::from(self.version == TransactionVersion::V1)
    }
}

pub fn init_request(transactional_id: &str, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(str_bytes(transactional_id).into()))
        .with_transaction_timeout_ms(timeout_ms)
}

/// Returns the node id of a coordinator. The first call creates the topic of its key type.
#[track_caller]
pub fn find_coordinator(client: &mut Connection, key_type: i8, key: &str) -> i32 {
    let request = FindCoordinatorRequest::default()
        .with_key_type(key_type)
        .with_coordinator_keys(vec![str_bytes(key)]);
    let response = call_ok(client, 6, &request, |it| it.coordinators[0].error_code);
    response.coordinators[0].node_id.0
}

/// Returns an id of a group or producer that Kafka assigns to this partition of its internal topic.
pub fn id_in_partition(prefix: &str, partition: i32, partition_count: i32) -> String {
    let java_hash = |id: &str| {
        id.encode_utf16().fold(0_i32, |hash, unit| {
            hash.wrapping_mul(31).wrapping_add(unit.into())
        })
    };
    let mut ids = (0..10_000).map(|number| format!("{prefix}-{number}"));
    ids.find(|id| java_hash(id).checked_abs().unwrap_or(0) % partition_count == partition)
        .expect("the partition exists")
}

pub fn describe_transaction(client: &mut Connection, id: &str) -> TransactionState {
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![str_bytes(id).into()]);
    let mut response = call_with_retries(client, 0, &request, |it| {
        it.transaction_states[0].error_code
    });
    response.transaction_states.remove(0)
}

/// Waits until a transactional id is in a state, such as `CompleteCommit`.
#[track_caller]
pub fn wait_for_state(client: &mut Connection, id: &str, state: &str) {
    let found = retry(
        || describe_transaction(client, id),
        |it| &*it.transaction_state == state,
    );
    assert_eq!(&*found.transaction_state, state, "{found:?}");
}

/// The committed offset of partition 0, or -1; `None` while a transaction has a pending one.
#[track_caller]
pub fn stable_offset(client: &mut Connection, group: &str, topic: &str) -> Option<i64> {
    const UNSTABLE_OFFSET_COMMIT: i16 = 88;
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(group))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let response = call_ok(client, 7, &request, |it| it.error_code);
    let row = &response.topics[0].partitions[0];
    assert!(
        matches!(row.error_code, 0 | UNSTABLE_OFFSET_COMMIT),
        "{row:?}"
    );
    (row.error_code == 0).then_some(row.committed_offset)
}

/// What a consumer with `isolation.level=read_committed` gets from a partition.
#[derive(Debug)]
pub struct CommittedRecords {
    pub values: Vec<String>,
    /// Whether an open transaction holds records back.
    pub is_blocked: bool,
}

/// Reads a partition of one segment.
#[track_caller]
pub fn read_committed(client: &mut Connection, topic: &str, partition: i32) -> CommittedRecords {
    let mut request = fetch(topic, 0).with_isolation_level(1).with_max_wait_ms(0);
    request.topics[0].partitions[0].partition = partition;
    let mut response = call_ok(client, 12, &request, |it| {
        it.responses[0].partitions[0].error_code
    });
    let row = response.responses[0].partitions.remove(0);
    let aborted = row.aborted_transactions.unwrap_or_default();
    let batches = RecordBatchDecoder::decode_all(&mut row.records.unwrap_or_default());
    let mut values = Vec::new();
    let mut aborting = BTreeSet::new();
    for record in batches
        .expect("whole batches")
        .into_iter()
        .flat_map(|it| it.records)
    {
        let beginning = aborted.iter().filter(|it| it.first_offset == record.offset);
        aborting.extend(beginning.map(|it| it.producer_id.0));
        if record.control {
            aborting.remove(&record.producer_id);
        } else if !aborting.contains(&record.producer_id) {
            values.push(String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned());
        }
    }
    CommittedRecords {
        values,
        is_blocked: row.last_stable_offset < row.high_watermark,
    }
}

#[track_caller]
fn call_ok<R: Request>(
    client: &mut Connection,
    version: i16,
    request: &R,
    error_code: impl Fn(&R::Response) -> i16,
) -> R::Response {
    let response = call_with_retries(client, version, request, &error_code);
    assert_eq!(error_code(&response), 0, "{}", std::any::type_name::<R>());
    response
}

fn call_with_retries<R: Request>(
    client: &mut Connection,
    version: i16,
    request: &R,
    error_code: impl Fn(&R::Response) -> i16,
) -> R::Response {
    retry(
        || client.call(version, request),
        |it| !RETRIABLE.contains(&error_code(it)),
    )
}

/// Returns the first final result, or the last one at the time limit.
fn retry<T>(mut attempt: impl FnMut() -> T, is_final: impl Fn(&T) -> bool) -> T {
    poll(LIMIT, || Some(attempt()).filter(&is_final)).unwrap_or_else(attempt)
}
