//! Tests of the rules that consumer groups have gained in Kafka 4.2 to 4.4.

use super::testkit::{
    format_assignment, group_with_topic, group_with_topic_at, heartbeat_request, join_request,
    topic_id,
};
use crate::group::modern::draft::Replay;
use crate::group::records::GroupRecord;
use crate::group::requests::ConsumerHeartbeat;
use crate::group::scenario::{GroupScenario, arc, secs};
use crate::group::state::consumer::{ConsumerGroup, Member};
use barnabas_config::BrokerConfig;
use barnabas_config::options::EffectiveOptions;
use barnabas_protocol::error::ErrorCode::StaleMemberEpoch;

fn new_group() -> GroupScenario {
    let group = group_with_topic(&[]);
    group.grow_topic("u", 2);
    group
}

fn group_at_level(level: i16) -> GroupScenario {
    let group = group_with_topic_at(level, &[]);
    group.grow_topic("u", 2);
    group
}

fn subscription(member: &str, epoch: i32, topics: &[&str], regex: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        topics: Some(topics.iter().map(|name| arc(name)).collect()),
        regex: Some(arc(regex)),
        ..heartbeat_request(member, epoch)
    }
}

#[test]
fn an_older_epoch_commits_only_what_the_member_has_had_since_then() {
    let mut group = new_group();
    group.joins_consumer("ann", &["t"]);
    let more = subscription("ann", 1, &["t", "u"], "");
    assert_eq!(group.sends_heartbeat(more), "2 = t:0,1,2,3 u:0,1");
    group.reloads();
    assert_eq!(group.commits_partitions("ann", 1, "t:0,3"), Ok(()));
    for (epoch, partitions) in [(1, "u:0"), (1, "t:0 u:0"), (0, "t:0"), (3, "t:0")] {
        let refused = group.commits_partitions("ann", epoch, partitions);
        assert_eq!(refused, Err(StaleMemberEpoch), "{epoch} {partitions}");
    }

    group.joins_consumer("bob", &["u"]);
    assert_eq!(group.consumer_heartbeats("ann", 2), "2 = t:0,1,2,3");
    assert_eq!(group.reports_owned("ann", 2, "t:0,1,2,3"), "3");
    assert_eq!(
        group.commits_partitions("ann", 2, "u:0"),
        Err(StaleMemberEpoch)
    );

    // A partition that returns has had another owner in between.
    group.consumer_heartbeats("bob", -1);
    assert_eq!(group.consumer_heartbeats("ann", 3), "4 = t:0,1,2,3 u:0,1");
    assert_eq!(
        group.commits_partitions("ann", 2, "u:0"),
        Err(StaleMemberEpoch)
    );
    assert_eq!(group.commits_partitions("ann", 1, "t:0"), Ok(()));
}

#[test]
fn an_older_epoch_commits_a_partition_until_it_is_revoked() {
    let mut group = new_group();
    group.joins_consumer("ann", &["t"]);
    group.sends_heartbeat(subscription("ann", 1, &["t", "u"], ""));
    let fewer = subscription("ann", 2, &["u"], "");
    assert_eq!(group.sends_heartbeat(fewer), "2 = u:0,1");
    assert_eq!(group.commits_partitions("ann", 1, "t:0"), Ok(()));
    assert_eq!(group.reports_owned("ann", 2, "u:0,1"), "3");
    assert_eq!(
        group.commits_partitions("ann", 1, "t:0"),
        Err(StaleMemberEpoch)
    );
}

#[test]
fn the_successor_of_a_static_member_has_its_partitions_from_epoch_0() {
    let mut group = new_group();
    let instance = || Some(arc("i"));
    group.sends_heartbeat(ConsumerHeartbeat {
        instance: instance(),
        ..join_request("ann", &["t"])
    });
    group.sends_heartbeat(ConsumerHeartbeat {
        instance: instance(),
        ..heartbeat_request("ann", -2)
    });
    assert_eq!(
        group.commits_partitions("ann", 1, "t:0"),
        Err(StaleMemberEpoch)
    );
    group.sends_heartbeat(ConsumerHeartbeat {
        instance: instance(),
        ..join_request("bob", &["t"])
    });
    assert_eq!(group.commits_partitions("bob", 0, "t:0"), Ok(()));
}

#[test]
fn a_record_without_usable_epochs_allows_only_the_epoch_of_its_member() {
    let mut member = Member::new(arc("ann"));
    member.epoch = 5;
    member.assigned.insert(topic_id("t"), [0, 1].into());
    for (epochs, first) in [(None, 5), (Some(vec![2]), 5), (Some(vec![2, 3]), 2)] {
        let mut record = member.assignment_record(&arc("g"));
        if let GroupRecord::ConsumerGroupCurrentMemberAssignment(_, Some(value)) = &mut record {
            value.assigned_partitions[0].assignment_epochs = epochs;
        }
        let mut group = ConsumerGroup::new(arc("g"));
        group.replay(&record);
        let owns_since = |epoch| group.members["ann"].owns_since(topic_id("t"), 0, epoch);
        assert!(owns_since(first) && !owns_since(first - 1));
    }
}

#[test]
fn the_first_member_gets_epoch_2_from_the_level_of_kafka_4_3() {
    for (level, joined) in [(29, "1 = u:0,1"), (30, "2 = u:0,1")] {
        assert_eq!(group_at_level(level).joins_consumer("ann", &["u"]), joined);
    }
    assert_eq!(group_at_level(30).joins_consumer("ann", &[]), "1 = ");
}

#[test]
fn a_group_gets_at_most_one_assignment_in_an_interval() {
    let mut group = group_at_level(30);
    group.joins_consumer("ann", &["t"]);
    assert_eq!(group.joins_consumer("bob", &["u"]), "2 = ");
    group.reloads();
    assert_eq!(group.consumer_heartbeats("bob", 2), "2");
    assert_eq!(group.state_and_epoch(), "Assigning 3");
    group.sleeps(secs(1));
    assert_eq!(group.consumer_heartbeats("bob", 2), "3 = u:0,1");

    // The first member of an empty group does not wait.
    group.consumer_heartbeats("ann", -1);
    group.consumer_heartbeats("bob", -1);
    assert_eq!(group.joins_consumer("cid", &["u"]), "6 = u:0,1");
}

#[test]
fn an_interval_that_is_set_holds_at_every_level() {
    let broker = [("group.consumer.assignment.interval.ms", "5000")];
    for (level, options, own, joined) in [
        (27, &[][..], None, "2 = u:0,1"),
        (27, &broker, None, "1 = "),
        (27, &[], Some("5000"), "1 = "),
        (33, &broker, Some("0"), "3 = u:0,1"),
    ] {
        let mut group = group_with_topic_at(level, options);
        group.grow_topic("u", 2);
        if let Some(ms) = own {
            group.set_group_config("consumer.assignment.interval.ms", ms);
        }
        group.joins_consumer("ann", &["t"]);
        assert_eq!(group.joins_consumer("bob", &["u"]), joined);
    }
}

#[test]
fn the_interval_of_the_broker_changes_at_run_time() {
    let mut group = group_with_topic_at(27, &[]);
    group.grow_topic("u", 2);
    let changed = (
        "group.consumer.assignment.interval.ms".to_owned(),
        "5000".to_owned(),
    );
    group
        .scenario
        .machine
        .settings
        .options
        .replace(EffectiveOptions {
            layers: Default::default(),
            config: BrokerConfig::from_properties(&[changed]).unwrap().0,
        });
    group.joins_consumer("ann", &["t"]);
    assert_eq!(group.joins_consumer("bob", &["u"]), "1 = ");
}

#[test]
fn a_member_loses_an_unsubscribed_topic_before_the_next_assignment() {
    let mut group = group_at_level(30);
    group.joins_consumer("ann", &["t", "u"]);
    assert_eq!(
        group.sends_heartbeat(subscription("ann", 2, &["u"], "")),
        "2 = u:0,1"
    );
    assert_eq!(
        group.sends_heartbeat(subscription("ann", 2, &[], "")),
        "2 = "
    );
    assert_eq!(group.reports_owned("ann", 2, "u:0"), "2");
    assert_eq!(group.reports_owned("ann", 2, ""), "2");
    group.sleeps(secs(1));
    assert_eq!(group.consumer_heartbeats("ann", 2), "4");
}

#[test]
fn the_partitions_of_a_member_whose_new_expression_matches_nothing_go_to_others() {
    let mut group = new_group();
    let join = ConsumerHeartbeat {
        regex: Some(arc("u")),
        ..join_request("ann", &[])
    };
    group.sends_heartbeat(join);
    group.resolves_regexes();
    assert_eq!(group.joins_consumer("bob", &["u"]), "3 = u:1");
    assert_eq!(group.consumer_heartbeats("ann", 1), "3 = u:0");
    group.sleeps(secs(2));
    assert_eq!(
        group.sends_heartbeat(subscription("ann", 3, &[], "x")),
        "3 = "
    );
    group.reports_owned("ann", 3, "");
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("bob", 3), "4 = u:0,1");
}

#[test]
fn a_member_that_drops_its_expression_loses_the_matching_topics() {
    let mut group = new_group();
    group.sends_heartbeat(ConsumerHeartbeat {
        regex: Some(arc("u")),
        ..join_request("ann", &["t"])
    });
    group.resolves_regexes();
    assert_eq!(group.consumer_heartbeats("ann", 1), "2 = t:0,1,2,3 u:0,1");
    let by_name = subscription("ann", 2, &["t"], "");
    assert_eq!(group.sends_heartbeat(by_name), "2 = t:0,1,2,3");
    assert_eq!(group.reports_owned("ann", 2, "t:0,1,2,3"), "3");
}

#[test]
fn a_member_does_not_wait_for_partitions_that_it_has_revoked_itself() {
    let mut group = new_group();
    group.joins_consumer("ann", &["t"]);
    group.joins_consumer("bob", &["t"]);
    assert_eq!(group.consumer_heartbeats("ann", 1), "1 = t:0,1");
    group.consumer_heartbeats("bob", -1);
    assert_eq!(group.reports_owned("ann", 1, "t:0,1"), "3 = t:0,1,2,3");
}

#[test]
fn a_member_that_must_revoke_a_second_time_stays_in_its_epoch() {
    let mut group = new_group();
    group.joins_consumer("ann", &["t"]);
    group.joins_consumer("bob", &["t"]);
    assert_eq!(group.consumer_heartbeats("ann", 1), "1 = t:0,1");
    group.joins_consumer("cat", &["t"]);
    group.joins_consumer("dan", &["t"]);
    assert_eq!(group.reports_owned("ann", 1, "t:0,1"), "1 = t:0");
    assert_eq!(group.reports_owned("ann", 1, "t:0"), "4");
}

#[test]
fn another_preferred_assignor_starts_a_rebalance() {
    for (assignor, state) in [("uniform", "Stable 1"), ("range", "Stable 2")] {
        let mut group = new_group();
        group.joins_consumer("ann", &["t"]);
        group.sends_heartbeat(ConsumerHeartbeat {
            assignor: Some(arc(assignor)),
            ..heartbeat_request("ann", 1)
        });
        assert_eq!(group.state_and_epoch(), state);
    }
}

#[test]
fn a_description_has_the_partitions_that_await_revocation() {
    let mut group = new_group();
    group.joins_consumer("ann", &["t"]);
    group.joins_consumer("bob", &["t"]);
    assert_eq!(group.consumer_heartbeats("ann", 1), "1 = t:0,1");
    let members = group.consumer_group_description().unwrap().members;
    assert_eq!(format_assignment(&members[0].assigned), "t:0,1,2,3");
}
