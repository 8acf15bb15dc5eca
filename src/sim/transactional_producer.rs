//! A transactional producer, which commits, aborts, lets transactions time out, and is replaced by a
//! successor in the middle of one. `transaction_history` describes what a transaction writes.

use std::fmt::Debug;
use std::rc::Rc;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, ProducerId, TxnOffsetCommitRequest,
};

use super::client::{Client, succeeded, text};
use super::consumer::{COORDINATOR_ERRORS, CoordinatorKind, find_coordinator_of};
use super::history::Acknowledged;
use super::node::BROKER_PORT;
use super::producer::{PRODUCE_ERRORS, produce_request};
use super::topics::{PARTITIONS, TOPIC, TRANSACTIONAL_TOPIC};
use super::transaction_history::Commit;
use super::world::World;
use barnabas_base::logging::debug;
use barnabas_client::Callable;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_os::{clock, sim};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::build::BatchBuilder;

const LOGGER: &str = "barnabas::sim::transactional_producer";

/// The errors after which a transaction cannot continue: it has timed out, a delayed InitProducerId
/// has fenced it, or a former coordinator has responded.
const FATAL_ERRORS: &[ErrorCode] = &[
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];

/// The API versions that select a transaction version.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Versions {
    produce: i16,
    /// The version of TxnOffsetCommit and EndTxn.
    commit: i16,
}

const VERSION_1: Versions = Versions {
    produce: 11,
    commit: 4,
};
const VERSION_2: Versions = Versions {
    produce: 12,
    commit: 5,
};

/// The last version of AddPartitionsToTxn for clients.
const ADD_VERSION: i16 = 3;

/// Runs transactions until the repaired cluster has committed a new one.
pub(super) async fn run(world: Rc<World>, transactional_id: &'static str) {
    let mut producer = Producer::new(&world, transactional_id, Losses::None);
    let mut has_unused_epoch = false;
    loop {
        if !has_unused_epoch {
            producer.restart().await;
        }
        let is_last = world.is_repaired.get();
        let has_ended = producer
            .transact(is_last || !sim::one_in(3))
            .await
            .is_some();
        if is_last && has_ended {
            return;
        }
        // In version 1, a delayed EndTxn or marker can end a later transaction of the same epoch
        // (KIP-890). Atomicity is therefore only promised with an epoch for each.
        has_unused_epoch = has_ended && producer.versions == VERSION_2;
        world.pause(sim::pick(&[0, 2500])).await;
    }
}

/// The group for which a transaction commits an offset.
pub(super) fn group_of(number: usize) -> GroupId {
    text(&format!("transaction-{number}"))
}

/// Whether the cluster may forget what it has acknowledged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Losses {
    None,
    /// The producer then neither pauses nor gets a successor, so that only a loss can fail it.
    Possible,
}

/// A transactional producer. Each of its steps is repeated until it succeeds, or returns `None`
/// after one of [`FATAL_ERRORS`].
pub(super) struct Producer {
    transactional_id: &'static str,
    versions: Versions,
    id: ProducerId,
    epoch: i16,
    coordinators: Client,
    /// A client for each partition.
    leaders: Vec<Client>,
    /// The sequence of the next transaction in each partition.
    sequence: i32,
    losses: Losses,
}

impl Producer {
    pub(super) fn new(world: &Rc<World>, transactional_id: &'static str, losses: Losses) -> Self {
        let client = || Client::of_topic(world, TRANSACTIONAL_TOPIC);
        Self {
            transactional_id,
            versions: sim::pick(&[VERSION_1, VERSION_2]),
            id: ProducerId(-1),
            epoch: -1,
            coordinators: client(),
            leaders: (0..PARTITIONS).map(|_| client()).collect(),
            sequence: 0,
            losses,
        }
    }

    /// Begins anew with the next epoch.
    pub(super) async fn restart(&mut self) {
        (self.id, self.epoch) = self.init().await;
        self.sequence = 0;
    }

    pub(super) async fn transact(&mut self, commit: bool) -> Option<()> {
        let world = self.coordinators.world.clone();
        let number = world.history.borrow_mut().transactions.begin();
        let set_commit = |it| {
            world
                .history
                .borrow_mut()
                .transactions
                .set_commit(number, it)
        };
        debug!(
            number,
            producer = self.id.0,
            self.epoch,
            commit,
            "a transaction begins"
        );
        if self.versions == VERSION_1 {
            self.add_partitions(number).await?;
        }
        let mut is_zombie = false;
        for partition in 0..PARTITIONS {
            self.produce(number, partition).await?;
            is_zombie |= self.pause_or_start_successor().await;
        }
        self.commit_offset(number).await?;
        is_zombie |= self.pause_or_start_successor().await;
        if commit && !is_zombie {
            set_commit(Commit::Requested);
        }
        self.end(commit).await?;
        if commit {
            assert!(
                !is_zombie,
                "a fenced producer committed transaction {number}"
            );
            set_commit(Commit::Acknowledged);
            let mut history = world.history.borrow_mut();
            history.saw_acknowledged(Acknowledged::Transaction(number));
        }
        (!is_zombie).then_some(())
    }

    /// Returns whether a successor has taken the transactional id, which this producer ignores.
    async fn pause_or_start_successor(&mut self) -> bool {
        match sim::below(20) {
            _ if self.losses == Losses::Possible => {}
            0 => {
                self.init().await;
                return true;
            }
            1..=5 => self.coordinators.world.pause(2500).await,
            _ => {}
        }
        false
    }

    async fn init(&mut self) -> (ProducerId, i16) {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(self.transactional_id)))
            .with_transaction_timeout_ms(match self.losses {
                Losses::None => sim::pick(&[1000, 30_000, 30_000]),
                Losses::Possible => 20_000,
            });
        let response = self
            .call(CoordinatorKind::Transaction, &request, 5, |it| {
                it.error_code
            })
            .await;
        let response = response.expect("a new producer is never fenced");
        // After such an election, a coordinator that cannot ask all logs gives out a new id.
        let image = self.coordinators.world.image();
        let state = image.partition(TRANSACTION_STATE_TOPIC, 0);
        let may_replace_id = state.is_some_and(|it| !it.unclean_elections.is_empty());
        assert!(
            self.epoch < 0
                || (response.producer_id != self.id && may_replace_id)
                || self.losses == Losses::Possible
                || (response.producer_id == self.id && response.producer_epoch > self.epoch),
            "the epoch went back from {} to {response:?}",
            self.epoch
        );
        (response.producer_id, response.producer_epoch)
    }

    async fn add_partitions(&mut self, number: usize) -> Option<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(text(TRANSACTIONAL_TOPIC))
            .with_partitions((0..PARTITIONS).collect());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(self.transactional_id))
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.call(CoordinatorKind::Transaction, &request, ADD_VERSION, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
        .await?;
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(self.transactional_id))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(group_of(number));
        self.call(CoordinatorKind::Transaction, &request, ADD_VERSION, |it| {
            it.error_code
        })
        .await
        .map(drop)
    }

    async fn produce(&mut self, number: usize, partition: i32) -> Option<()> {
        let mut batch = BatchBuilder::new(0)
            .producer(self.id.0, self.epoch, self.sequence)
            .transactional();
        batch.append(clock::wall_ms(), None, Some(&number.to_be_bytes()), &[]);
        let request = produce_request(TRANSACTIONAL_TOPIC, partition, batch)
            .with_acks(-1)
            .with_transactional_id(Some(text(self.transactional_id)));
        let version = self.versions.produce;
        let attempt = async |client: &mut Client| {
            let leader = (client.leader(partition).await?, BROKER_PORT);
            let response = client.call_port(leader, &request, version).await?;
            let code = response.responses[0].partition_responses[0].error_code;
            if self.losses == Losses::Possible && code == ErrorCode::OutOfOrderSequenceNumber.code()
            {
                return Some(false);
            }
            is_success(code, PRODUCE_ERRORS)
        };
        let client = &mut self.leaders[usize::try_from(partition).unwrap()];
        client.retry(attempt).await.then_some(())
    }

    async fn commit_offset(&mut self, number: usize) -> Option<()> {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(1);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(self.transactional_id))
            .with_group_id(group_of(number))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic]);
        self.call(
            CoordinatorKind::Group,
            &request,
            self.versions.commit,
            |it| it.topics[0].partitions[0].error_code,
        )
        .await
        .map(drop)
    }

    async fn end(&mut self, commit: bool) -> Option<()> {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(self.transactional_id))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let response = self
            .call(
                CoordinatorKind::Transaction,
                &request,
                self.versions.commit,
                |it| it.error_code,
            )
            .await?;
        if self.versions == VERSION_2 {
            self.id = response.producer_id;
            self.epoch = response.producer_epoch;
        } else {
            self.sequence += 1;
        }
        Some(())
    }

    async fn call<R: Callable<Response: Debug>>(
        &mut self,
        kind: CoordinatorKind,
        request: &R,
        version: i16,
        error_code: fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let attempt = async |client: &mut Client| {
            let coordinator = (find_coordinator_of(client, kind).await?, BROKER_PORT);
            let response = client.call_port(coordinator, request, version).await?;
            Some(is_success(error_code(&response), COORDINATOR_ERRORS)?.then_some(response))
        };
        self.coordinators.retry(attempt).await
    }
}

/// Returns false for a fatal error, and `None` for one after which the request is repeated.
#[track_caller]
fn is_success(code: i16, retriable: &[ErrorCode]) -> Option<bool> {
    if let Some(error) = FATAL_ERRORS.iter().find(|it| it.code() == code) {
        debug!(?error, "a transaction fails");
        return Some(false);
    }
    succeeded(
        code,
        &[retriable, &[ErrorCode::ConcurrentTransactions]].concat(),
    )
    .map(|()| true)
}
