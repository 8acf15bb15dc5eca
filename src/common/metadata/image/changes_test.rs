//! Random metadata changes: a subscriber that updates only what `Changes` names must always know
//! the current state, whether the changes come from records or from a comparison of two images.

use super::*;
use crate::image::MetadataImage;
use crate::image::brokers::{BrokerRegistration, ControllerRegistration};
use crate::image::configs::DynamicOptions;
use crate::image::features::Features;
use crate::image::quotas::Quotas;
use crate::image::security::{Scram, Tokens};
use crate::image::topics::{Partition, Topic};
use crate::record::{
    AccessControlEntryRecord, ClearElrRecord, ClientQuotaRecord, ConfigRecord,
    DelegationTokenRecord, FeatureLevelRecord, FenceBrokerRecord, NoOpRecord,
    PartitionChangeRecord, PartitionRecord, ProducerIdsRecord, QuotaEntityPart,
    RegisterBrokerRecord, RegisterControllerRecord, RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord, RemoveTopicRecord, RemoveUserScramCredentialRecord, TopicRecord,
    UnfenceBrokerRecord, UnregisterBrokerRecord, UserScramCredentialRecord,
};
use crate::testkit::image_from_records;
use barnabas_base::{DirectoryId, LeaderEpoch, PartitionEpoch, ProducerId, Uuid};
use barnabas_os::random::TestRng;
use barnabas_security::acl::AclIndex;

/// The state that a subscriber keeps.
#[derive(Clone, Debug, Default, PartialEq)]
struct Subscriber {
    topics: BTreeMap<TopicId, Arc<str>>,
    partitions: BTreeMap<(TopicId, i32), Arc<Partition>>,
    configs: BTreeMap<Resource, Arc<DynamicOptions>>,
    brokers: BTreeMap<NodeId, Arc<BrokerRegistration>>,
    controllers: BTreeMap<NodeId, Arc<ControllerRegistration>>,
    features: Features,
    quotas: Quotas,
    next_producer_id: Option<ProducerId>,
    acls: AclIndex,
    scram: Scram,
    tokens: Tokens,
}

/// Sets the value of a key, or removes the key without one.
fn update<K: Ord, V: Clone>(map: &mut BTreeMap<K, V>, key: K, value: Option<&V>) {
    match value {
        Some(value) => map.insert(key, value.clone()),
        None => map.remove(&key),
    };
}

impl Subscriber {
    /// The complete state of an image.
    fn of(image: &MetadataImage) -> Self {
        let configs = image.configs.sorted().into_iter();
        let brokers = image.brokers.sorted().into_iter();
        let controllers = image.controllers.sorted().into_iter();
        let partitions = image.topics.iter().flat_map(|topic| {
            let all = topic.partitions.iter();
            all.map(move |(index, partition)| ((topic.id, *index), partition.clone()))
        });
        let topics = image.topics.iter();
        Self {
            topics: topics.map(|topic| (topic.id, topic.name.clone())).collect(),
            partitions: partitions.collect(),
            configs: configs
                .map(|(key, set)| (key.clone(), set.clone()))
                .collect(),
            brokers: brokers.map(|broker| (broker.id, broker.clone())).collect(),
            controllers: controllers.map(|one| (one.id, one.clone())).collect(),
            features: image.features.clone(),
            quotas: image.quotas.clone(),
            next_producer_id: image.next_producer_id,
            acls: image.acls.clone(),
            scram: image.scram.clone(),
            tokens: image.tokens.clone(),
        }
    }

    fn apply(&mut self, changes: &Changes, image: &MetadataImage) {
        for (id, name) in &changes.removed_topics {
            assert_eq!(self.topics.remove(id).as_ref(), Some(name), "it was there");
            self.partitions.retain(|(topic, _), _| topic != id);
            self.configs.remove(&Resource::topic(&**name));
        }
        for (id, indexes) in &changes.partitions {
            let topic = image.topics.topic_by_id(*id).expect("it is not removed");
            self.topics.insert(*id, topic.name.clone());
            for index in indexes {
                let partition = topic.partitions.get(index);
                update(&mut self.partitions, (*id, *index), partition);
            }
        }
        for resource in &changes.configs {
            let options = image.configs.options_of(resource);
            update(&mut self.configs, resource.clone(), options);
        }
        for id in &changes.brokers {
            update(&mut self.brokers, *id, image.brokers.registration(*id));
        }
        for id in &changes.controllers {
            let controller = image.controllers.registration(*id);
            update(&mut self.controllers, *id, controller);
        }
        if changes.features {
            self.features = image.features.clone();
        }
        if changes.quotas {
            self.quotas = image.quotas.clone();
        }
        if changes.producer_ids {
            self.next_producer_id = image.next_producer_id;
        }
        if changes.acls {
            self.acls = image.acls.clone();
        }
        if changes.scram {
            self.scram = image.scram.clone();
        }
        if changes.tokens {
            self.tokens = image.tokens.clone();
        }
    }
}

/// Fails if `part` names something that `all` does not name.
fn assert_covered(part: &Changes, all: &Changes) {
    for (topic, indexes) in &part.partitions {
        let covered = all.partitions.get(topic);
        assert!(covered.is_some_and(|covered| indexes.is_subset(covered)));
    }
    assert_eq!(part.removed_topics, all.removed_topics);
    assert!(part.configs.is_subset(&all.configs));
    assert!(part.brokers.is_subset(&all.brokers));
    assert!(part.controllers.is_subset(&all.controllers));
    let flags = |it: &Changes| {
        let features = it.features;
        let quotas = it.quotas;
        [
            features,
            quotas,
            it.producer_ids,
            it.acls,
            it.scram,
            it.tokens,
        ]
    };
    let mut pairs = flags(part).into_iter().zip(flags(all));
    assert!(pairs.all(|(part, all)| all || !part));
}

fn random_topic<'a>(rng: &mut TestRng, image: &'a MetadataImage) -> Option<&'a Arc<Topic>> {
    let topics = image.topics.sorted();
    let index = rng.next_below(topics.len());
    topics.get(index).copied()
}

fn random_broker<'a>(
    rng: &mut TestRng,
    image: &'a MetadataImage,
) -> Option<&'a Arc<BrokerRegistration>> {
    let brokers = image.brokers.sorted();
    let index = rng.next_below(brokers.len());
    brokers.get(index).copied()
}

/// A record that is valid after those in the image; `None` if the image has nothing to change.
fn random_record(rng: &mut TestRng, image: &MetadataImage) -> Option<Record> {
    let small = |rng: &mut TestRng| i32::try_from(rng.next_below(4)).unwrap();
    let id = |rng: &mut TestRng| Uuid([u8::try_from(rng.next_below(4)).unwrap() + 1; 16]);
    let node = NodeId(small(rng));
    let name = ["a", "b", "c", "d"][rng.next_below(4)];
    Some(match rng.next_below(24) {
        0..3 => {
            if image.topics.topic_id(name).is_some() {
                return None;
            }
            let topic_id = TopicId(Uuid(u128::from(rng.next_u64()).to_be_bytes()));
            let name = name.into();
            TopicRecord { name, topic_id }.into()
        }
        3 => {
            let topic_id = random_topic(rng, image)?.id;
            RemoveTopicRecord { topic_id }.into()
        }
        4..7 => {
            let partition = PartitionRecord {
                partition_id: small(rng),
                topic_id: random_topic(rng, image)?.id,
                replicas: vec![node],
                isr: vec![node],
                leader: node,
                leader_epoch: LeaderEpoch(0),
                partition_epoch: PartitionEpoch(0),
                directories: vec![DirectoryId::UNASSIGNED],
                last_known_elr: rng.chance_one_in(3).then(|| vec![node]),
                ..PartitionRecord::default()
            };
            partition.into()
        }
        7..10 => {
            let topic = random_topic(rng, image)?;
            let change = PartitionChangeRecord {
                partition_id: *topic.partitions.first_key_value()?.0,
                topic_id: topic.id,
                replicas: rng.chance_one_in(2).then(|| vec![node]),
                leader: node,
                ..PartitionChangeRecord::default()
            };
            change.into()
        }
        10 => {
            let topic_name = name.to_owned();
            ClearElrRecord { topic_name }.into()
        }
        11..14 => {
            let kind = match rng.next_below(3) {
                0 => ResourceType::Topic,
                1 => ResourceType::Broker,
                _ => ResourceType::Group,
            };
            if kind == ResourceType::Topic && image.topics.topic_id(name).is_none() {
                return None;
            }
            let config = ConfigRecord {
                resource_type: kind.code(),
                resource_name: name.to_owned(),
                name: "option".to_owned(),
                value: (!rng.chance_one_in(3)).then(|| small(rng).to_string()),
            };
            config.into()
        }
        14 => {
            let broker = RegisterBrokerRecord {
                broker_id: node,
                broker_epoch: small(rng).into(),
                ..RegisterBrokerRecord::default()
            };
            broker.into()
        }
        15 => {
            let broker = random_broker(rng, image)?;
            let id = broker.id;
            let epoch = broker.epoch;
            match rng.next_below(3) {
                0 => FenceBrokerRecord { id, epoch }.into(),
                1 => UnfenceBrokerRecord { id, epoch }.into(),
                _ => UnregisterBrokerRecord {
                    broker_id: id,
                    broker_epoch: epoch,
                }
                .into(),
            }
        }
        16 => {
            let controller = RegisterControllerRecord {
                controller_id: node,
                incarnation_id: id(rng),
                ..RegisterControllerRecord::default()
            };
            controller.into()
        }
        17 => {
            let feature = FeatureLevelRecord {
                name: "group.version".to_owned(),
                feature_level: i16::try_from(rng.next_below(2)).unwrap(),
            };
            feature.into()
        }
        18 => {
            let quota = ClientQuotaRecord {
                entity: vec![QuotaEntityPart {
                    entity_type: "user".to_owned(),
                    entity_name: Some(name.to_owned()),
                }],
                key: "producer_byte_rate".to_owned(),
                value: small(rng).into(),
                remove: rng.chance_one_in(2),
            };
            quota.into()
        }
        19 => {
            let ids = ProducerIdsRecord {
                next_producer_id: ProducerId(small(rng).into()),
                ..ProducerIdsRecord::default()
            };
            ids.into()
        }
        20 if rng.chance_one_in(2) => RemoveAccessControlEntryRecord { id: id(rng) }.into(),
        20 => {
            let entry = AccessControlEntryRecord {
                id: id(rng),
                resource_name: name.to_owned(),
                ..AccessControlEntryRecord::default()
            };
            entry.into()
        }
        21 => {
            let name = name.to_owned();
            let mechanism = 1;
            if rng.chance_one_in(2) {
                RemoveUserScramCredentialRecord { name, mechanism }.into()
            } else {
                let credential = UserScramCredentialRecord {
                    name,
                    mechanism,
                    iterations: small(rng),
                    ..UserScramCredentialRecord::default()
                };
                credential.into()
            }
        }
        22 => {
            let token_id = name.to_owned();
            if rng.chance_one_in(2) {
                RemoveDelegationTokenRecord { token_id }.into()
            } else {
                let token = DelegationTokenRecord {
                    token_id,
                    max_timestamp: small(rng).into(),
                    ..DelegationTokenRecord::default()
                };
                token.into()
            }
        }
        _ => NoOpRecord::default().into(),
    })
}

#[test]
fn records_and_snapshots_tell_subscribers_the_same() {
    for seed in 0..60 {
        let mut rng = TestRng(seed);
        let mut image = MetadataImage::default();
        for step in 0..40 {
            let before = image.clone();
            let mut tracked = Changes::default();
            for _ in 0..rng.next_below(12) {
                if let Some(record) = random_record(&mut rng, &image) {
                    image.replay_and_track(&record, &mut tracked).unwrap();
                }
            }
            tracked.forget_unseen_topics(&before);
            let snapshot = image_from_records(&image.records());
            let compared = Changes::between(&before, &snapshot);

            let place = format!("seed {seed}, step {step}");
            let expected = Subscriber::of(&image);
            for changes in [&tracked, &compared] {
                let mut subscriber = Subscriber::of(&before);
                subscriber.apply(changes, &image);
                assert_eq!(subscriber, expected, "{place}: {changes:?}");
            }
            // A comparison names nothing that the records did not touch.
            assert_covered(&compared, &tracked);
            assert!(Changes::between(&image, &snapshot).is_empty(), "{place}");
        }
    }
}

#[test]
fn a_topic_that_a_snapshot_replaces_is_removed_and_created() {
    let topic = |n: u8| {
        let name = "t".into();
        let topic_id = TopicId(Uuid([n; 16]));
        Record::from(TopicRecord { name, topic_id })
    };
    let option = ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: "t".to_owned(),
        name: "retention.ms".to_owned(),
        value: Some("1".to_owned()),
    };
    let before = image_from_records(&[topic(1), option.clone().into()]);
    let after = image_from_records(&[topic(2), option.into()]);
    let changes = Changes::between(&before, &after);
    assert!(changes.removed_topics.keys().eq([&TopicId(Uuid([1; 16]))]));
    assert!(changes.partitions.keys().eq([&TopicId(Uuid([2; 16]))]));
    assert!(changes.configs.iter().eq([&Resource::topic("t")]));
}
