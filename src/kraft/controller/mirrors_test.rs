//! Tests of the links of mirrored topics.

use barnabas_base::{LeaderEpoch, TopicId, Uuid};
use barnabas_metadata::announcements::MIRRORS;
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_protocol::error::ErrorCode::{self, InvalidRequest, UnsupportedVersion};
use barnabas_protocol::mirror::LinkAction::{self, Begin, Promote, Resume, Return, Stop};
use barnabas_protocol::mirror::{LinkChange, Source};

use super::configs::config_record;
use super::requests::{AlterMirrors, CreatePartitions, NewPartitions};
use super::testkit::{TestCluster, assert_refused, new_cluster, new_topic};

/// A cluster with the topic `t` on one broker.
fn cluster(serves_mirrors: bool) -> TestCluster {
    let mut cluster = new_cluster();
    if serves_mirrors {
        cluster.start_broker_serving(1, MIRRORS);
    } else {
        cluster.start_broker(1, -1);
    }
    cluster.create_topic(new_topic("t", 2, 1)).unwrap();
    cluster
}

impl TestCluster {
    fn link_change(&self, action: LinkAction, generation: i32) -> LinkChange {
        LinkChange {
            topic: self.story.machine.image().topics.topic_id("t").unwrap(),
            action,
            source: Source {
                cluster_id: "other".to_owned(),
                topic_id: TopicId(Uuid::ONE),
            },
            generation,
            forks: vec![5, 7],
        }
    }

    fn change_link(&mut self, action: LinkAction, generation: i32) -> Result<(), ErrorCode> {
        let change = self.link_change(action, generation);
        let mut results = self.send(AlterMirrors(vec![change])).unwrap();
        results.remove(0).map_err(|it| it.code)
    }
}

#[test]
fn each_step_raises_the_leader_epochs_once_however_often_it_is_repeated() {
    let mut cluster = cluster(true);
    for (epoch, action) in (1..).zip([Begin, Stop, Resume, Stop, Promote]) {
        for _ in 0..2 {
            assert_eq!(cluster.change_link(action, 1), Ok(()));
            assert_eq!(cluster.partition("t", 1).leader_epoch, LeaderEpoch(epoch));
        }
    }
    assert!(cluster.partition("t", 0).unclean_elections.is_empty());
}

#[test]
fn no_step_is_skipped_and_no_mirror_closes_a_promoted_topic() {
    let mut cluster = cluster(true);
    assert_eq!(cluster.change_link(Stop, 1), Err(InvalidRequest));
    assert_eq!(cluster.change_link(Begin, 2), Err(InvalidRequest));
    cluster.change_link(Begin, 1).unwrap();
    assert_eq!(cluster.change_link(Promote, 1), Err(InvalidRequest));
    assert_eq!(cluster.change_link(Return, 3), Err(InvalidRequest));
    cluster.change_link(Stop, 1).unwrap();
    cluster.change_link(Promote, 1).unwrap();
    for action in [Begin, Resume, Stop] {
        assert_eq!(cluster.change_link(action, 1), Err(InvalidRequest));
    }
}

#[test]
fn only_the_side_that_was_promoted_earlier_gives_way() {
    let mut cluster = cluster(true);
    for action in [Return, Stop, Promote] {
        cluster.change_link(action, 2).unwrap();
    }
    assert_eq!(cluster.partition("t", 0).unclean_elections.len(), 1);
    assert_eq!(cluster.change_link(Return, 2), Err(InvalidRequest));
    assert_eq!(cluster.change_link(Return, 4), Ok(()));
}

#[test]
fn a_broker_of_another_release_prevents_a_link() {
    assert_eq!(
        cluster(false).change_link(Begin, 1),
        Err(UnsupportedVersion)
    );
}

#[test]
fn a_broker_of_another_release_can_join_only_after_the_promotion() {
    let mut cluster = cluster(true);
    for action in [Begin, Stop] {
        cluster.change_link(action, 1).unwrap();
        let refusal = cluster.send(cluster.registration(2, -1)).unwrap_err();
        assert_eq!(refusal.code, UnsupportedVersion);
        assert!(refusal.message_or_default().contains("mirrored topic t"));
    }
    cluster.change_link(Promote, 1).unwrap();
    assert!(cluster.send(cluster.registration(2, -1)).is_ok());
}

/// Asserts that a change is refused with this message, and that nothing is written.
fn assert_invalid(cluster: &mut TestCluster, change: LinkChange, message: &str) {
    cluster.story.take_records();
    let mut results = cluster.send(AlterMirrors(vec![change])).unwrap();
    assert_refused(results.remove(0), InvalidRequest, message);
    assert_eq!(cluster.story.take_records(), []);
}

#[test]
fn a_return_needs_a_fork_for_each_partition() {
    let mut cluster = cluster(true);
    let change = cluster.link_change(Return, 2);
    let with_forks = |forks| LinkChange {
        forks,
        ..change.clone()
    };
    for forks in [vec![5], vec![5, 7, 9], vec![5, -1]] {
        let message = "each partition needs the offset of its fork";
        assert_invalid(&mut cluster, with_forks(forks), message);
    }
    let results = cluster.send(AlterMirrors(vec![with_forks(vec![0, 0])]));
    assert_eq!(results.unwrap(), [Ok(())]);
}

#[test]
fn a_topic_that_the_brokers_write_to_cannot_be_mirrored() {
    let mut cluster = cluster(true);
    let offsets = cluster.create_topic(new_topic(GROUP_METADATA_TOPIC, 1, 1));
    let mut change = cluster.link_change(Begin, 1);
    change.topic = offsets.unwrap().topic_id;
    assert_invalid(&mut cluster, change, "the topic belongs to the brokers");

    // These two options mark a topic that is being restored.
    for (name, value) in [("max.message.bytes", 0), ("retention.ms", i64::MAX - 1)] {
        let option = config_record(&Resource::topic("t"), name, Some(value.to_string()));
        cluster.story.appends(vec![option.into()]);
    }
    let change = cluster.link_change(Begin, 1);
    let message = "the topic is being restored from the backup";
    assert_invalid(&mut cluster, change, message);
}

#[test]
fn a_request_changes_a_link_once_and_limits_the_id_of_its_source() {
    let mut cluster = cluster(true);
    let mut change = cluster.link_change(Begin, 1);
    change.source.cluster_id = "c".repeat(256);
    let message = "the id of the source's cluster is too long";
    assert_invalid(&mut cluster, change.clone(), message);

    change.source.cluster_id.pop();
    let mut results = cluster.send(AlterMirrors(vec![change; 2])).unwrap();
    let message = "the request names the topic twice";
    assert_refused(results.remove(1), InvalidRequest, message);
    assert_eq!(results, [Ok(())]);
    assert_eq!(cluster.partition("t", 0).partition_epoch.0, 1);
    cluster.check_reload();
}

#[test]
fn no_link_changes_if_the_partitions_of_all_topics_exceed_the_limit_of_a_request() {
    let mut cluster = cluster(true);
    let large = cluster.create_topic(new_topic("large", 9998, 1)).unwrap();
    let first = cluster.link_change(Begin, 1);
    let second = LinkChange {
        topic: large.topic_id,
        ..cluster.link_change(Begin, 1)
    };
    let refused = cluster.send(AlterMirrors(vec![first, second]));
    assert_eq!(refused.unwrap_err().code, ErrorCode::PolicyViolation);
    assert_eq!(cluster.story.machine.image().mirror_links().count(), 0);
}

#[test]
fn a_topic_with_more_partitions_than_a_request_has_records_can_be_promoted() {
    let mut cluster = cluster(true);
    let large = cluster.create_topic(new_topic("large", 9999, 1)).unwrap();
    let growth = CreatePartitions {
        topics: vec![NewPartitions {
            name: "large".to_owned(),
            count: 10_001,
            assignments: None,
        }],
        validate_only: false,
        quota: Default::default(),
    };
    cluster.send(growth).unwrap().remove(0).1.unwrap();
    for action in [Begin, Stop, Promote] {
        let change = LinkChange {
            topic: large.topic_id,
            ..cluster.link_change(action, 1)
        };
        assert_eq!(cluster.send(AlterMirrors(vec![change])), Ok(vec![Ok(())]));
    }
    let last = cluster.partition("large", 10_000);
    assert_eq!(last.leader_epoch, LeaderEpoch(3));
}
