//! Tests of configs, features and producer ids.

use barnabas_base::{NodeId, ProducerId};
use barnabas_config::share::DEAD_LETTER_TOPIC;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::record::ProducerIdsRecord;
use barnabas_protocol::error::ErrorCode::{
    BrokerIdNotRegistered, InvalidConfig, InvalidRequest, InvalidUpdateVersion, StaleBrokerEpoch,
    UnknownServerError, UnknownTopicOrPartition,
};
use barnabas_protocol::error::Refusal;

use super::configs::{DUPLICATE_CONFIG, DUPLICATE_RESOURCE};
use super::requests::{
    AllocateProducerIds, AlterConfigs, ConfigChange, ConfigOp, FeatureUpdate,
    IncrementalAlterConfigs, ProducerIdBlock, UpdateFeatures, UpgradeType,
};
use super::testkit::{
    TestCluster, assert_refused, cluster_with_brokers, cluster_with_settings, config, new_topic,
};

#[test]
fn each_producer_id_block_is_allocated_only_once() {
    let (mut cluster, [one]) = cluster_with_brokers([1]);
    let request = AllocateProducerIds {
        broker_id: one.id,
        broker_epoch: one.epoch,
    };
    let block = |first| ProducerIdBlock {
        first: ProducerId(first),
        len: 1000,
    };
    assert_eq!(cluster.send(request.clone()), Ok(block(0)));
    cluster.story.reloads();
    assert_eq!(cluster.send(request.clone()), Ok(block(1000)));
    let stale = AllocateProducerIds {
        broker_epoch: -1,
        ..request
    };
    assert_eq!(cluster.send(stale).unwrap_err().code, StaleBrokerEpoch);
    cluster.check_reload();
}

#[test]
fn producer_ids_never_wrap_around() {
    let (mut cluster, [one]) = cluster_with_brokers([1]);
    let last_block = ProducerId(i64::MAX - 1000);
    let used = ProducerIdsRecord {
        broker_id: one.id,
        broker_epoch: one.epoch,
        next_producer_id: last_block,
    };
    cluster.story.appends(vec![used.into()]);
    let request = AllocateProducerIds {
        broker_id: one.id,
        broker_epoch: one.epoch,
    };
    assert_eq!(cluster.send(request.clone()).unwrap().first, last_block);
    assert_eq!(cluster.send(request).unwrap_err().code, UnknownServerError);
}

#[test]
fn a_resource_with_ambiguous_changes_fails_alone() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let group = |name| Resource::new(ResourceType::Group, name);
    let set = |name: &str, value: Option<&str>| ConfigChange {
        name: name.to_owned(),
        op: ConfigOp::Set,
        value: value.map(str::to_owned),
    };
    let retention = set("retention.ms", Some("1"));
    let policy = set("cleanup.policy", Some("delete"));
    let repeated = vec![retention.clone(), policy.clone(), retention.clone()];
    let request = IncrementalAlterConfigs {
        resources: vec![
            (group("twice"), vec![retention.clone()]),
            (group("repeated"), repeated),
            (group("null"), vec![set("retention.ms", None)]),
            (group("twice"), vec![policy.clone()]),
            (group("valid"), vec![retention, policy]),
        ],
        validate_only: false,
        is_forwarded: true,
    };
    let invalid = |message: &'static str| Err(Refusal::new(InvalidRequest, message));
    let null = "Null value not supported for : retention.ms";
    let expected = [
        (group("twice"), invalid(DUPLICATE_RESOURCE)),
        (group("repeated"), invalid(DUPLICATE_CONFIG)),
        (group("null"), invalid(null)),
        (group("valid"), Ok(())),
    ];
    assert_eq!(cluster.send(request).unwrap(), expected);
    assert_eq!(cluster.story.take_records().len(), 2);

    let request = AlterConfigs {
        resources: vec![(group("valid"), vec![("retention.ms".to_owned(), None)])],
        validate_only: false,
        is_forwarded: true,
    };
    assert_eq!(cluster.send(request).unwrap()[0].1, invalid(null));
    assert_eq!(cluster.story.take_records(), []);
}

#[test]
fn a_value_must_fit_into_a_record_and_its_broker_must_be_registered() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let mut set = |broker: &str, bytes| {
        let broker = Resource::new(ResourceType::Broker, broker);
        let result = cluster.set_config(broker, "retention.ms", Some(&"1".repeat(bytes)));
        result.map_err(|it| it.code)
    };
    assert_eq!(set("1", 32_767), Ok(()));
    assert_eq!(set("1", 32_768), Err(InvalidConfig));
    assert_eq!(set("2", 1), Err(BrokerIdNotRegistered));
    cluster.check_reload();
}

#[test]
fn configs_are_changed_and_validated_like_in_kafka() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    cluster.story.take_records();
    let t = || Resource::topic("t");
    cluster.set_config(t(), "retention.ms", Some("5")).unwrap();
    cluster.set_config(t(), "retention.ms", Some("5")).unwrap();
    assert_eq!(cluster.story.take_records().len(), 1);
    cluster
        .set_config(t(), "min.insync.replicas", Some("1"))
        .unwrap();
    assert_eq!(cluster.story.take_records().len(), 2);
    let append = |name: &str, op| ConfigChange {
        name: name.to_owned(),
        op,
        value: Some("compact".to_owned()),
    };
    cluster
        .change_config(t(), append("cleanup.policy", ConfigOp::Append))
        .unwrap();
    let value = |cluster: &TestCluster, name: &str| {
        let configs = &cluster.story.machine.image().configs;
        configs.option_value(&t(), name).map(str::to_owned)
    };
    assert_eq!(
        value(&cluster, "cleanup.policy").as_deref(),
        Some("delete,compact")
    );
    cluster
        .change_config(t(), append("cleanup.policy", ConfigOp::Subtract))
        .unwrap();
    assert_eq!(value(&cluster, "cleanup.policy").as_deref(), Some("delete"));
    assert_refused(
        cluster.change_config(t(), append("retention.ms", ConfigOp::Append)),
        InvalidConfig,
        "Can't APPEND to key retention.ms because its type is not LIST.",
    );
    assert_refused(
        cluster.set_config(Resource::topic("no.such"), "retention.ms", Some("1")),
        UnknownTopicOrPartition,
        "The topic 'no.such' does not exist.",
    );
    let broker = Resource::new(ResourceType::Broker, "1");
    let min_isr = "min.insync.replicas";
    assert_refused(
        cluster.set_config(broker, min_isr, Some("1")),
        InvalidConfig,
        "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
    );
    assert_refused(
        cluster.set_config(Resource::all_brokers(), min_isr, None),
        InvalidConfig,
        "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
    );
    let request = AlterConfigs {
        is_forwarded: true,
        resources: vec![(t(), vec![config("retention.ms", "7")])],
        validate_only: false,
    };
    cluster.send(request).unwrap().remove(0).1.unwrap();
    assert_eq!(value(&cluster, "retention.ms").as_deref(), Some("7"));
    assert_eq!(value(&cluster, min_isr), None);
    cluster.check_reload();
}

#[test]
fn invalid_feature_updates_get_the_error_messages_of_kafka() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let mut update = |name: &str, level, kind| {
        let updates = vec![FeatureUpdate {
            name: name.to_owned(),
            level,
            kind,
        }];
        cluster.send(UpdateFeatures {
            updates,
            validate_only: false,
            other_voters: Vec::new(),
            has_identified_voters: true,
        })
    };
    use UpgradeType::{SafeDowngrade, Unknown, UnsafeDowngrade, Upgrade};
    let cases = [
        (
            ("no.such", 1, Upgrade),
            "Invalid update version 1 for feature no.such. Local controller 100 does not support \
             this feature.",
        ),
        (
            ("group.version", 9, Upgrade),
            "Invalid update version 9 for feature group.version. Local controller 100 only \
             supports versions 0-1",
        ),
        (
            ("group.version", 0, Upgrade),
            "Invalid update version 0 for feature group.version. Can't downgrade the version of \
             this feature without setting the upgrade type to either safe or unsafe downgrade.",
        ),
        (
            ("group.version", 1, Unknown),
            "Invalid update version 1 for feature group.version. The controller does not support \
             the given upgrade type.",
        ),
        (
            ("metadata.version", 20, UnsafeDowngrade),
            "Invalid metadata.version 20. Unsafe metadata downgrade is not supported in this \
             version.",
        ),
    ];
    for ((name, level, kind), message) in cases {
        let prefix =
            "The update failed for all features since the following feature had an error: ";
        let message = format!("{prefix}{message}");
        assert_refused(update(name, level, kind), InvalidUpdateVersion, &message);
    }
    assert_eq!(update("metadata.version", 27, Upgrade), Ok(()));
    assert_eq!(update("share.version", 2, Upgrade), Ok(()));
    assert_eq!(update("group.version", 0, SafeDowngrade), Ok(()));
    let features = &cluster.story.machine.image().features;
    assert_eq!(features.feature_level("share.version"), 2);
    assert_eq!(features.feature_level("group.version"), 0);
    cluster.check_reload();
}

fn share_level(cluster: &TestCluster) -> i16 {
    let features = &cluster.story.machine.image().features;
    features.feature_level("share.version")
}

fn update_share_level(
    cluster: &mut TestCluster,
    level: i16,
    kind: UpgradeType,
) -> Result<(), Refusal> {
    let name = "share.version".to_owned();
    cluster.send(UpdateFeatures {
        updates: vec![FeatureUpdate { name, level, kind }],
        validate_only: false,
        other_voters: Vec::new(),
        has_identified_voters: true,
    })
}

#[test]
fn a_dead_letter_topic_raises_the_level_of_share_groups_only_on_a_node_that_is_alone() {
    // The only voter at the start, the number of other brokers, the level before and after.
    for (is_only_voter, others, before, after) in [
        (true, 0, 1, 2),
        (true, 0, 0, 0),
        (true, 1, 1, 1),
        (false, 0, 1, 1),
    ] {
        let mut cluster = cluster_with_settings(|it| {
            it.node_id = NodeId(1);
            it.started_as_only_voter = is_only_voter;
        });
        for id in 1..=1 + others {
            cluster.start_broker(id, -1);
        }
        update_share_level(&mut cluster, before, UpgradeType::SafeDowngrade).unwrap();
        let group = Resource::new(ResourceType::Group, "g");
        let option = DEAD_LETTER_TOPIC;
        cluster.set_config(group.clone(), option, Some("")).unwrap();
        assert_eq!(share_level(&cluster), before);
        cluster.set_config(group, option, Some("dlq.g")).unwrap();
        assert_eq!(share_level(&cluster), after);
        cluster.check_reload();
    }
}

#[test]
fn a_broker_of_an_earlier_release_keeps_the_level_of_share_groups_from_rising() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let mut earlier = cluster.registration(2, -1);
    let mut features = earlier.features.iter_mut();
    let share = features.find(|it| it.name == "share.version").unwrap();
    share.max_supported_version = 1;
    cluster.send(earlier).unwrap();
    let refusal = update_share_level(&mut cluster, 2, UpgradeType::Upgrade).unwrap_err();
    assert!(
        refusal
            .message_or_default()
            .ends_with("Broker 2 only supports versions 0-1")
    );
}
