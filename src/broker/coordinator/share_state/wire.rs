//! The requests to the share coordinator and their responses as Kafka's messages, in both
//! directions. All five APIs carry one group, and an error for each partition.

use std::sync::Arc;

use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    read_share_group_state_response, write_share_group_state_request,
};
use kafka_protocol::protocol::Request as KafkaRequest;

use super::machine::StateMachine;
use super::requests::{
    DeleteState, InitializeState, ReadState, ReadSummary, SharePartitionKey, StateBatch,
    StateSummary, StoredState, WriteState,
};
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::tags::{self, LOST_TAILS};
use barnabas_state_machine::request::Request;

/// The outcome for a partition in a topic.
pub(crate) type Outcome<C> = ((TopicId, i32), Result<<C as StateCall>::Output, Refusal>);

/// A request about one share partition. Several of them make up a message.
pub trait StateCall:
    Request<StateMachine, Response = Result<Self::Output, Refusal>> + Clone + Send + Sync + 'static
{
    type Output: Clone + Send;
    type Message: KafkaRequest<Response: Send + Sync> + Send + Sync;

    /// What the request does, in the words of Kafka's error messages.
    const ACTION: &'static str;
    /// Whether this is WriteShareGroupState, whose durations are measured for the metrics.
    const IS_WRITE: bool;

    fn key(&self) -> &SharePartitionKey;

    /// The message for requests that have the same group.
    fn to_message(calls: &[Self]) -> Self::Message;

    /// The requests in a message. Like Kafka, this finds none if the group id or any list is empty.
    fn from_message(message: &Self::Message) -> Vec<Self>;

    fn to_response(outcomes: Vec<Outcome<Self>>) -> <Self::Message as KafkaRequest>::Response;

    fn from_response(response: <Self::Message as KafkaRequest>::Response) -> Vec<Outcome<Self>>;
}

/// Implements `StateCall` for a request type. The first line names the type with its key field,
/// Kafka's request message, the output and the `ACTION`. Four conversions follow, written like
/// closures. Under `request`, the first builds the call from its key and a partition of the
/// message, and the second fills such a partition from the call. Under `response`, the first builds
/// the output from a partition of the response, and the second fills one from the output.
macro_rules! state_call {
    (
        $call:ident.$key_field:tt as $message:ident -> $output:ty, $action:literal;
        request: |$key:ident, $asked:pat_param| $from_request:expr,
            |$this:pat_param, $asking:pat_param| $to_request:expr;
        response: |$answered:pat_param| $from_response:expr,
            |$value:pat_param, $answering:pat_param| $to_response:expr;
    ) => {
        impl StateCall for $call {
            type Output = $output;
            type Message = $message;

            const ACTION: &'static str = $action;
            const IS_WRITE: bool = $message::KEY == WriteShareGroupStateRequest::KEY;

            fn key(&self) -> &SharePartitionKey {
                &self.$key_field
            }

            fn to_message(calls: &[Self]) -> $message {
                let mut message = $message::default();
                if let Some(first) = calls.first() {
                    message.group_id = first.key().group.to_string().into();
                }
                let mut calls: Vec<&Self> = calls.iter().collect();
                calls.sort_by_key(|call| call.key().topic_id);
                for calls in calls.chunk_by(|a, b| a.key().topic_id == b.key().topic_id) {
                    let topic = push_default(&mut message.topics);
                    topic.topic_id = calls[0].key().topic_id.into();
                    for call in calls {
                        let partition = push_default(&mut topic.partitions);
                        partition.partition = call.key().partition;
                        let $this = *call;
                        let $asking = partition;
                        $to_request;
                    }
                }
                message
            }

            fn from_message(message: &$message) -> Vec<Self> {
                let group = Arc::<str>::from(&*message.group_id);
                let mut calls = Vec::new();
                if group.is_empty() || message.topics.iter().any(|it| it.partitions.is_empty()) {
                    return calls;
                }
                for topic in &message.topics {
                    for partition in &topic.partitions {
                        let $key = SharePartitionKey {
                            group: group.clone(),
                            topic_id: topic.topic_id.into(),
                            partition: partition.partition,
                        };
                        let $asked = partition;
                        calls.push($from_request);
                    }
                }
                calls
            }

            fn to_response(outcomes: Vec<Outcome<Self>>) -> <$message as KafkaRequest>::Response {
                let mut response = <$message as KafkaRequest>::Response::default();
                let mut outcomes = outcomes.into_iter().peekable();
                while let Some(&((topic_id, _), _)) = outcomes.peek() {
                    let topic = push_default(&mut response.results);
                    topic.topic_id = topic_id.into();
                    while let Some(((_, index), result)) = outcomes.next_if(|it| it.0.0 == topic_id)
                    {
                        let partition = push_default(&mut topic.partitions);
                        partition.partition = index;
                        match result {
                            Ok($value) => {
                                let $answering = partition;
                                $to_response;
                            }
                            Err(refusal) => {
                                let message = refusal.message_or_default().to_owned();
                                partition.error_code = refusal.code.code();
                                partition.error_message = Some(message.into());
                            }
                        }
                    }
                }
                response
            }

            fn from_response(response: <$message as KafkaRequest>::Response) -> Vec<Outcome<Self>> {
                let mut outcomes = Vec::new();
                for topic in response.results {
                    for partition in &topic.partitions {
                        let result = match ErrorCode::check(partition.error_code) {
                            Ok(()) => {
                                let $answered = partition;
                                Ok($from_response)
                            }
                            Err(code) => {
                                let message = partition.error_message.as_deref();
                                let message = message.map(|text| text.to_owned().into());
                                Err(Refusal { code, message })
                            }
                        };
                        outcomes.push(((topic.topic_id.into(), partition.partition), result));
                    }
                }
                outcomes
            }
        }
    };
}

state_call! {
    InitializeState.key as InitializeShareGroupStateRequest -> (), "initialize share group state";
    request: |key, it| Self { key, state_epoch: it.state_epoch, start_offset: it.start_offset },
        |call, it| {
            it.state_epoch = call.state_epoch;
            it.start_offset = call.start_offset;
        };
    response: |_| (), |(), _| {};
}

state_call! {
    ReadState.key as ReadShareGroupStateRequest -> StoredState, "read share group state";
    request: |key, it| Self {
            key,
            leader_epoch: LeaderEpoch(it.leader_epoch),
            lost_tails: tags::read(&it.unknown_tagged_fields, LOST_TAILS).unwrap_or_default(),
        },
        |call, it| {
            it.leader_epoch = call.leader_epoch.0;
            if !call.lost_tails.is_empty() {
                it.unknown_tagged_fields.insert(LOST_TAILS, tags::encode(&call.lost_tails));
            }
        };
    response: |it| StoredState {
            state_epoch: it.state_epoch,
            start_offset: it.start_offset,
            batches: it.state_batches.iter().map(from_read_batch).collect(),
        },
        |state, it| {
            it.state_epoch = state.state_epoch;
            it.start_offset = state.start_offset;
            it.state_batches = state.batches.iter().map(to_read_batch).collect();
        };
}

state_call! {
    WriteState.key as WriteShareGroupStateRequest -> (), "write share group state";
    request: |key, it| Self {
            key,
            state_epoch: it.state_epoch,
            leader_epoch: LeaderEpoch(it.leader_epoch),
            start_offset: it.start_offset,
            delivery_complete_count: it.delivery_complete_count,
            batches: it.state_batches.iter().map(from_written_batch).collect(),
        },
        |call, it| {
            it.state_epoch = call.state_epoch;
            it.leader_epoch = call.leader_epoch.0;
            it.start_offset = call.start_offset;
            it.delivery_complete_count = call.delivery_complete_count;
            it.state_batches = call.batches.iter().map(to_written_batch).collect();
        };
    response: |_| (), |(), _| {};
}

state_call! {
    DeleteState.0 as DeleteShareGroupStateRequest -> (), "delete share group state";
    request: |key, _| Self(key), |_, _| {};
    response: |_| (), |(), _| {};
}

state_call! {
    ReadSummary.0 as ReadShareGroupStateSummaryRequest -> StateSummary,
        "read share group state summary";
    request: |key, _| Self(key), |_, _| {};
    response: |it| StateSummary {
            state_epoch: it.state_epoch,
            leader_epoch: LeaderEpoch(it.leader_epoch),
            start_offset: it.start_offset,
            delivery_complete_count: it.delivery_complete_count,
        },
        |summary, it| {
            it.state_epoch = summary.state_epoch;
            it.leader_epoch = summary.leader_epoch.0;
            it.start_offset = summary.start_offset;
            it.delivery_complete_count = summary.delivery_complete_count;
        };
}

fn push_default<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push_mut(T::default())
}

fn from_read_batch(batch: &read_share_group_state_response::StateBatch) -> StateBatch {
    StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}

fn to_read_batch(batch: &StateBatch) -> read_share_group_state_response::StateBatch {
    read_share_group_state_response::StateBatch::default()
        .with_first_offset(batch.first_offset)
        .with_last_offset(batch.last_offset)
        .with_delivery_state(batch.delivery_state)
        .with_delivery_count(batch.delivery_count)
}

fn from_written_batch(batch: &write_share_group_state_request::StateBatch) -> StateBatch {
    StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}

fn to_written_batch(batch: &StateBatch) -> write_share_group_state_request::StateBatch {
    write_share_group_state_request::StateBatch::default()
        .with_first_offset(batch.first_offset)
        .with_last_offset(batch.last_offset)
        .with_delivery_state(batch.delivery_state)
        .with_delivery_count(batch.delivery_count)
}
