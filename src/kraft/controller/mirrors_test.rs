//! Tests of the links of mirrored topics.

use barnabas_base::{LeaderEpoch, NodeId, TopicId, Uuid};
use barnabas_metadata::announcements::MIRRORS;
use barnabas_metadata::record::FeatureRange;
use barnabas_protocol::error::ErrorCode::{self, InvalidRequest, UnsupportedVersion};
use barnabas_protocol::mirror::LinkAction::{self, Begin, Promote, Resume, Return, Stop};
use barnabas_protocol::mirror::{LinkChange, Source};

use super::requests::AlterMirrors;
use super::testkit::{BrokerProcess, TestCluster, new_cluster, new_topic};

/// A cluster with the topic `t` on one broker.
fn cluster(serves_mirrors: bool) -> TestCluster {
    let mut cluster = new_cluster();
    let mut registration = cluster.registration(1, -1);
    registration
        .features
        .extend(serves_mirrors.then(|| FeatureRange {
            name: MIRRORS.to_owned(),
            min_supported_version: 0,
            max_supported_version: 1,
        }));
    let epoch = cluster.send(registration).unwrap();
    let id = NodeId(1);
    cluster.send_heartbeat(BrokerProcess { id, epoch });
    cluster.create_topic(new_topic("t", 2, 1)).unwrap();
    cluster
}

impl TestCluster {
    fn change_link(&mut self, action: LinkAction, generation: i32) -> Result<(), ErrorCode> {
        let change = LinkChange {
            topic: self.story.machine.image().topics.topic_id("t").unwrap(),
            action,
            source: Source {
                cluster_id: "other".to_owned(),
                topic_id: TopicId(Uuid::ONE),
            },
            generation,
            forks: vec![5, 7],
        };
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
