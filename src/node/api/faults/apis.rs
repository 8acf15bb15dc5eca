//! Implements `Injectable` for most APIs: which parts a request has, and where an injected error
//! goes in its response. A part is a partition, topic, group or transaction that a request names.
//! `Refuse` builds the errors, so they have the same fields as the broker's own errors.

// The imports by name replace the requests that `barnabas_protocol` declares itself.
use kafka_protocol::messages::*;

use super::injection::{
    Failure, Injectable, Injection, Keep, divide, merge_topics, refuse_parts, retain_partitions,
    topic_part,
};
use super::selection::Field::{self, Group, Partition, Topic};
use super::selection::{Part, PartKinds};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Refuse;
use barnabas_api_data::produce;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest;
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;

const TRANSACTION: Field = Field::TransactionalId;

/// Implements `Injectable` for requests that fail as a whole. If a request has a part, its row
/// lists the fields of that part and a closure that builds it.
macro_rules! whole {
    ($($request:ident $([$($field:expr),+] |$it:ident| $part:expr)?;)+) => { $(
        impl Injectable for $request { $(
            const PARTS: PartKinds = &[&[$($field),+]];

            fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
                let $it = &*self;
                keep($part);
            }
        )? }
    )+ };
}

whole! {
    AddOffsetsToTxnRequest [TRANSACTION, Group]
        |it| Part::of_transaction(&it.transactional_id).with_group(&it.group_id);
    AddRaftVoterRequest;
    AlterClientQuotasRequest;
    AlterUserScramCredentialsRequest;
    ApiVersionsRequest;
    ConsumerGroupHeartbeatRequest [Group] |it| Part::of_group(&it.group_id);
    CreateAclsRequest;
    CreateDelegationTokenRequest;
    DeleteAclsRequest;
    DescribeAclsRequest;
    DescribeClientQuotasRequest;
    DescribeClusterRequest;
    DescribeDelegationTokenRequest;
    DescribeLogDirsRequest;
    DescribeQuorumRequest;
    DescribeUserScramCredentialsRequest;
    EndTxnRequest [TRANSACTION] |it| Part::of_transaction(&it.transactional_id);
    ExpireDelegationTokenRequest;
    GetTelemetrySubscriptionsRequest;
    HeartbeatRequest [Group] |it| Part::of_group(&it.group_id);
    InitProducerIdRequest [TRANSACTION] |it| transaction_part(it.transactional_id.as_ref());
    JoinGroupRequest [Group] |it| Part::of_group(&it.group_id);
    LeaveGroupRequest [Group] |it| Part::of_group(&it.group_id);
    ListConfigResourcesRequest;
    ListGroupsRequest;
    ListPartitionReassignmentsRequest;
    ListTransactionsRequest;
    PushTelemetryRequest;
    RemoveRaftVoterRequest;
    RenewDelegationTokenRequest;
    ShareGroupHeartbeatRequest [Group] |it| Part::of_group(&it.group_id);
    StreamsGroupHeartbeatRequest [Group] |it| Part::of_group(&it.group_id);
    StreamsGroupTopologyDescriptionUpdateRequest [Group] |it| Part::of_group(&it.group_id);
    SyncGroupRequest [Group] |it| Part::of_group(&it.group_id);
    UnregisterBrokerRequest;
    UnregisterControllerRequest;
    UpdateFeaturesRequest;
}

/// Implements `Injectable` for requests with a list whose items have one result each. A row has the
/// kinds of parts, the list in the request, the list in the response, and the part of an item.
macro_rules! by_item {
    ($($request:ident $kinds:expr, $list:ident => $results:ident, $part:expr;)+) => { $(
        impl Injectable for $request {
            const PARTS: PartKinds = $kinds;

            fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
                retain_items(&mut self.$list, $part, keep);
            }

            fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
                refuse_parts(self, ctx, failure, |served, refused| {
                    served.$results.extend(refused.$results)
                })
            }
        }
    )+ };
}

const TOPICS_OR_GROUPS: PartKinds = &[&[Topic], &[Group]];

by_item! {
    AlterConfigsRequest TOPICS_OR_GROUPS, resources => responses,
        |it| resource_part(it.resource_type, &it.resource_name);
    ConsumerGroupDescribeRequest &[&[Group]], group_ids => groups, |it| Part::of_group(it);
    CreatePartitionsRequest &[&[Topic]], topics => results, |it| Part::of_topic(&it.name);
    CreateTopicsRequest &[&[Topic]], topics => topics, |it| Part::of_topic(&it.name);
    DeleteGroupsRequest &[&[Group]], groups_names => results, |it| Part::of_group(it);
    DescribeConfigsRequest TOPICS_OR_GROUPS, resources => results,
        |it| resource_part(it.resource_type, &it.resource_name);
    DescribeGroupsRequest &[&[Group]], groups => groups, |it| Part::of_group(it);
    DescribeTransactionsRequest &[&[TRANSACTION]], transactional_ids => transaction_states,
        |it| Part::of_transaction(it);
    IncrementalAlterConfigsRequest TOPICS_OR_GROUPS, resources => responses,
        |it| resource_part(it.resource_type, &it.resource_name);
    ShareGroupDescribeRequest &[&[Group]], group_ids => groups, |it| Part::of_group(it);
    StreamsGroupDescribeRequest &[&[Group]], group_ids => groups, |it| Part::of_group(it);
}

/// Implements `Injectable` for requests with `topics` whose partitions have one result each. A row
/// has the fields and the part that all topics share, such as a group; the fields with a topic's
/// name and perhaps its id; the field with its partitions; and the index of a partition.
macro_rules! by_partition {
    (@id $topic:ident) => { uuid::Uuid::nil() };
    (@id $topic:ident $id:ident) => { $topic.$id.into() };
    ($($request:ident [$($field:expr),*] |$it:pat_param| $above:expr,
       $name:ident $(or $id:ident)?, $partitions:ident $index:expr;)+) => { $(
        impl Injectable for $request {
            const PARTS: PartKinds = &[&[$($field,)* Topic, Partition]];

            fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
                let $it = &*self;
                let above = $above;
                self.topics.retain_mut(|topic| {
                    let part = topic_part(ctx, &above, by_partition!(@id topic $($id)?), &topic.$name);
                    retain_partitions(part, &mut topic.$partitions, $index, keep)
                });
            }

            fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
                refuse_parts(self, ctx, failure, |served, mut refused| {
                    merge_topics(
                        &mut served.topics,
                        std::mem::take(&mut refused.topics),
                        |topic| (topic.$name.clone(), $(topic.$id)?),
                        |topic| &mut topic.partitions,
                    )
                })
            }
        }
    )+ };
}

by_partition! {
    DeleteRecordsRequest [] |_| Part::default(), name, partitions |it| it.partition_index;
    DescribeProducersRequest [] |_| Part::default(), name, partition_indexes |index| *index;
    ListOffsetsRequest [] |_| Part::default(), name, partitions |it| it.partition_index;
    OffsetCommitRequest [Group] |it| Part::of_group(&it.group_id),
        name or topic_id, partitions |it| it.partition_index;
    OffsetForLeaderEpochRequest [] |_| Part::default(), topic, partitions |it| it.partition;
    TxnOffsetCommitRequest [TRANSACTION, Group]
        |it| Part::of_transaction(&it.transactional_id).with_group(&it.group_id),
        name or topic_id, partitions |it| it.partition_index;
}

impl Injectable for ProduceRequest {
    const PARTS: PartKinds = &[&[TRANSACTION, Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        let above = transaction_part(self.transactional_id.as_ref());
        self.topic_data.retain_mut(|topic| {
            let part = topic_part(ctx, &above, topic.topic_id, &topic.name);
            retain_partitions(part, &mut topic.partition_data, |it| it.index, keep)
        });
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        // The connection records the failed batches, so that later ones cannot overtake them.
        let (failed, _) = divide(self.clone(), ctx, failure);
        produce::record_refusal(ctx, &failed, failure.code);
        refuse_parts(self, ctx, failure, |served, refused| {
            merge_topics(
                &mut served.0.responses,
                refused.0.responses,
                |topic| (topic.name.clone(), topic.topic_id),
                |topic| &mut topic.partition_responses,
            )
        })
    }
}

/// Only brokers send the versions with `transactions`.
impl Injectable for AddPartitionsToTxnRequest {
    const PARTS: PartKinds = &[&[TRANSACTION, Topic, Partition]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        let above = Part::of_transaction(&self.v3_and_below_transactional_id);
        self.v3_and_below_topics.retain_mut(|topic| {
            let part = above.with_topic(&topic.name);
            retain_partitions(part, &mut topic.partitions, |index| *index, keep)
        });
    }

    /// Kafka adds all partitions or none.
    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        let (failed, rest) = divide(self, ctx, failure);
        let mut response = failed.refuse(ctx.version, &failure.refusal());
        if let Some(rest) = rest {
            let rest = rest.refuse(ctx.version, &ErrorCode::OperationNotAttempted.into());
            merge_topics(
                &mut response.results_by_topic_v3_and_below,
                rest.results_by_topic_v3_and_below,
                |topic| topic.name.clone(),
                |topic| &mut topic.results_by_partition,
            );
        }
        Injection::Whole(response)
    }
}

impl Injectable for FindCoordinatorRequest {
    const PARTS: PartKinds = &[&[Group], &[TRANSACTION]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        let part = match self.key_type {
            0 => Part::of_group,
            1 => Part::of_transaction,
            _ => |_: &str| Part::default(),
        };
        match ctx.version {
            ..4 => drop(keep(part(&self.key))),
            4.. => self.coordinator_keys.retain(|key| keep(part(key))),
        }
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        refuse_parts(self, ctx, failure, |served, refused| {
            served.coordinators.extend(refused.coordinators)
        })
    }
}

impl Injectable for DeleteTopicsRequest {
    const PARTS: PartKinds = &[&[Topic]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        self.topic_names.retain(|name| keep(Part::of_topic(name)));
        self.topics.retain(|topic| {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            keep(topic_part(ctx, &Part::default(), topic.topic_id, name))
        });
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        refuse_parts(self, ctx, failure, |served, refused| {
            served.responses.extend(refused.responses)
        })
    }
}

impl Injectable for AlterReplicaLogDirsRequest {
    const PARTS: PartKinds = &[&[Topic, Partition]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        for dir in &mut self.dirs {
            dir.topics.retain_mut(|topic| {
                let part = Part::of_topic(&topic.name);
                retain_partitions(part, &mut topic.partitions, |index| *index, keep)
            });
        }
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        refuse_parts(self, ctx, failure, |served, refused| {
            merge_topics(
                &mut served.results,
                refused.results,
                |topic| topic.topic_name.clone(),
                |topic| &mut topic.partitions,
            )
        })
    }
}

impl Injectable for ElectLeadersRequest {
    const PARTS: PartKinds = &[&[Topic, Partition]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        if let Some(topics) = &mut self.topic_partitions {
            topics.retain_mut(|topic| {
                let part = Part::of_topic(&topic.topic);
                retain_partitions(part, &mut topic.partitions, |index| *index, keep)
            });
        }
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if !failure.is_for_partitions() || self.topic_partitions.is_none() {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let mut injection = refuse_parts(self, ctx, failure, |served, refused| {
            merge_topics(
                &mut served.replica_election_results,
                refused.replica_election_results,
                |topic| topic.topic.clone(),
                |topic| &mut topic.partition_result,
            )
        });
        if let Injection::Whole(response) = &mut injection {
            response.error_code = 0;
        }
        injection
    }
}

impl Injectable for AlterPartitionReassignmentsRequest {
    const PARTS: PartKinds = &[&[Topic, Partition]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        self.topics.retain_mut(|topic| {
            let part = Part::of_topic(&topic.name);
            retain_partitions(part, &mut topic.partitions, |it| it.partition_index, keep)
        });
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if !failure.is_for_partitions() || self.topics.is_empty() {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let mut injection = refuse_parts(self, ctx, failure, |served, refused| {
            merge_topics(
                &mut served.responses,
                refused.responses,
                |topic| topic.name.clone(),
                |topic| &mut topic.partitions,
            )
        });
        if let Injection::Whole(response) = &mut injection {
            response.error_code = 0;
        }
        injection
    }
}

fn retain_items<T>(items: &mut Vec<T>, part: fn(&T) -> Part, keep: Keep<'_>) {
    items.retain(|item| keep(part(item)));
}

fn transaction_part(id: Option<&TransactionalId>) -> Part {
    id.map(|id| Part::of_transaction(id)).unwrap_or_default()
}

fn resource_part(kind: i8, name: &str) -> Part {
    match ResourceType::from_code(kind) {
        Some(ResourceType::Topic) => Part::of_topic(name),
        Some(ResourceType::Group) => Part::of_group(name),
        Some(_) | None => Part::default(),
    }
}
