//! Tests of the changes that the log of administrative changes gets for a client's request.

use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::announcements::MIRRORS;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_protocol::mirror::{LinkAction, LinkChange, Source};
use barnabas_security::acl::Acl;
use barnabas_security::audit::{Change, Requester};
use barnabas_security::principal::Principal;
use barnabas_security::session::{ListenerKind, Session};
use barnabas_state_machine::request::Request;

use super::Controller;
use super::configs::config_record;
use super::requests::{
    AlterClientQuotas, AlterCredentials, AlterMirrors, AlterReassignments, Audited, CreateAcls,
    CreatePartitions, CreateTopics, CredentialChange, DeleteTopics, ElectLeaders, Election,
    FeatureUpdate, NewCredential, NewPartitions, QuotaAlteration, Reassignment, TopicNameOrId,
    UnregisterBroker, UpdateFeatures, UpgradeType, WriteRecords,
};
use super::testkit::{
    TestCluster, cluster_with_brokers, new_cluster, new_topic, node_ids, topic_on_brokers,
};

impl TestCluster {
    /// Sends the request of a client, and returns the changes that are logged for it.
    fn audit(&mut self, request: impl Request<Controller>) -> Vec<Change> {
        let principal = Principal::user("ann".to_owned());
        let session = Session::without_connection("PLAINTEXT", ListenerKind::Broker, principal);
        let audited = Audited {
            requester: Requester::new(&session, None, "Test"),
            request: Box::new(request.into_event()),
        };
        self.send(audited).unwrap();
        self.story.take_effects().remove(0).changes
    }

    fn audit_option(&mut self, of: &Resource, name: &str, value: Option<&str>) -> Vec<Change> {
        let records = vec![config_record(of, name, value.map(str::to_owned)).into()];
        self.audit(WriteRecords { records })
    }
}

fn replacement(action: &'static str, resource: &str, old: &str, new: &str) -> Change {
    let change = Change::new(action, resource);
    change.with_old(Some(old)).with_new(Some(new))
}

#[test]
fn a_topic_is_logged_with_its_partitions_from_creation_to_deletion() {
    let (mut cluster, _) = cluster_with_brokers([1, 2]);
    let creation = |validate_only| CreateTopics {
        topics: vec![new_topic("t", 3, 2)],
        validate_only,
        quota: Default::default(),
    };
    assert_eq!(cluster.audit(creation(true)), []);
    let changes = cluster.audit(creation(false));
    let id = cluster.story.machine.image().topics.topic_id("t").unwrap();
    let new = format!("id {id}, partitions 3, replication factor 2");
    let created = Change::new("created a topic", "t").routine();
    assert_eq!(changes, [created.with_new(Some(new))]);
    assert_eq!(cluster.audit(creation(false)), [], "the topic exists");

    let growth = CreatePartitions {
        topics: vec![NewPartitions {
            name: "t".to_owned(),
            count: 5,
            assignments: None,
        }],
        validate_only: false,
        quota: Default::default(),
    };
    let added = replacement("added partitions", "t", "3", "5");
    assert_eq!(cluster.audit(growth), [added]);

    let deletion = DeleteTopics {
        topics: vec![TopicNameOrId {
            name: None,
            topic_id: Some(id),
        }],
        quota: Default::default(),
    };
    let old = format!("id {id}, partitions 5");
    let deleted = Change::new("deleted a topic", "t").with_old(Some(old));
    assert_eq!(cluster.audit(deletion), [deleted]);
}

#[test]
fn the_partitions_that_a_mirror_rewrites_do_not_count_as_added() {
    let mut cluster = new_cluster();
    cluster.start_broker_serving(1, MIRRORS);
    let topic = cluster.create_topic(new_topic("t", 2, 1)).unwrap().topic_id;
    let request = |action| {
        AlterMirrors(vec![LinkChange {
            topic,
            action,
            source: Source {
                cluster_id: "other".to_owned(),
                topic_id: TopicId(Uuid::ONE),
            },
            generation: 1,
            forks: Vec::new(),
        }])
    };
    let action = "changed the mirror of a topic";
    let begun = Change::new(action, "t").with_new(Some("copying"));
    let changes = cluster.audit(request(LinkAction::Begin));
    assert_eq!(changes, [begun.with_key("other")]);
    let stopped = replacement(action, "t", "copying", "stopped");
    let changes = cluster.audit(request(LinkAction::Stop));
    assert_eq!(changes, [stopped.with_key("other")]);
}

#[test]
fn options_are_logged_with_their_values_unless_they_may_be_passwords() {
    let (mut cluster, _) = cluster_with_brokers([1]);
    cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    let broker = Resource::new(ResourceType::Broker, "1");
    let group = Resource::new(ResourceType::Group, "g");
    let metrics = Resource::new(ResourceType::ClientMetrics, "m");
    let all = Resource::all_brokers();
    let hidden = ["[hidden]"; 2];
    for (resource, label, name, [first, second]) in [
        (&Resource::topic("t"), "topic t", "unknown", ["1", "2"]),
        (&group, "group g", "unknown", ["1", "2"]),
        (&metrics, "client metrics m", "unknown", ["1", "2"]),
        (&all, "all brokers", "log.retention.ms", ["1", "2"]),
        (&broker, "broker 1", "log.retention.ms", ["1", "2"]),
        (&broker, "broker 1", "ssl.key.password", hidden),
        (&broker, "broker 1", "unknown", hidden),
    ] {
        let mut set_to = |value| cluster.audit_option(resource, name, value);
        let set = Change::new("set an option", label).with_key(name);
        assert_eq!(set_to(Some("1")), [set.with_new(Some(first))]);
        let replaced = replacement("set an option", label, first, second);
        assert_eq!(set_to(Some("2")), [replaced.with_key(name)]);
        let deleted = Change::new("deleted an option", label).with_key(name);
        assert_eq!(set_to(None), [deleted.with_old(Some(second))]);
        assert_eq!(set_to(None), []);
    }
}

#[test]
fn a_reassignment_is_told_apart_from_its_replacement_and_its_cancellation() {
    let (mut cluster, _) = cluster_with_brokers([1, 2, 3]);
    cluster.create_topic(topic_on_brokers("t", [1])).unwrap();
    for (replicas, action, old, new) in [
        (Some(node_ids([2])), "reassigned a partition", "1", "2"),
        (Some(node_ids([2, 3])), "reassigned a partition", "1", "2,3"),
    ] {
        let change = replacement(action, "t-0", old, new).routine();
        assert_eq!(cluster.audit(reassignment("t", replicas)), [change]);
    }
    cluster.create_topic(topic_on_brokers("u", [1])).unwrap();
    cluster.reassign("u", Some(node_ids([2]))).unwrap();
    let cancelled = replacement("cancelled a reassignment", "u-0", "2", "1").routine();
    assert_eq!(cluster.audit(reassignment("u", None)), [cancelled]);
}

fn reassignment(topic: &str, replicas: Option<Vec<NodeId>>) -> AlterReassignments {
    let reassignment = Reassignment {
        partition: 0,
        replicas,
    };
    AlterReassignments {
        topics: vec![(topic.to_owned(), vec![reassignment])],
        allow_replication_factor_change: true,
    }
}

#[test]
fn an_election_is_logged_only_if_the_client_has_asked_for_it() {
    let (mut cluster, _) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    cluster.reassign("t", Some(node_ids([2, 1]))).unwrap();
    let election = ElectLeaders {
        election: Election::Preferred,
        partitions: None,
        waited: Default::default(),
    };
    let elected = replacement("elected a leader", "t-0", "1", "2").routine();
    assert_eq!(cluster.audit(election), [elected]);

    let broker_id = NodeId(2);
    let changes = cluster.audit(UnregisterBroker { broker_id });
    assert_eq!(changes, [Change::new("unregistered a broker", 2)]);
    assert_eq!(cluster.partition("t", 0).leader, NodeId(1));
}

#[test]
fn acls_and_features_are_logged() {
    let mut cluster = new_cluster();
    let acls = vec![Acl::parse("ALLOW User:bob * READ TOPIC LITERAL t")];
    let created = Change::new("created an ACL", "TOPIC:LITERAL:t");
    let created = created.with_key("ALLOW READ for User:bob from *");
    assert_eq!(cluster.audit(CreateAcls { acls }), [created]);

    let downgrade = UpdateFeatures {
        updates: vec![FeatureUpdate {
            name: "group.version".to_owned(),
            level: 0,
            kind: UpgradeType::SafeDowngrade,
        }],
        validate_only: false,
        other_voters: Vec::new(),
        has_identified_voters: true,
    };
    let lowered = replacement("set the level of a feature", "group.version", "1", "0");
    assert_eq!(cluster.audit(downgrade), [lowered]);
}

#[test]
fn a_password_is_logged_with_its_user_and_mechanism_only() {
    let mut cluster = new_cluster();
    let credential = NewCredential {
        iterations: 4096,
        salt: "salt".into(),
        salted_password: b"a salted password".to_vec().into(),
    };
    for (credential, action) in [
        (Some(credential), "set the password of a user"),
        (None, "deleted the password of a user"),
    ] {
        let changes = vec![CredentialChange {
            user: "bob".to_owned(),
            mechanism: 2,
            credential,
        }];
        let expected = Change::new(action, "bob").with_key("SCRAM-SHA-512");
        assert_eq!(cluster.audit(AlterCredentials { changes }), [expected]);
    }
}

#[test]
fn a_quota_is_logged_with_its_entity_and_both_values() {
    let mut cluster = new_cluster();
    let key = "producer_byte_rate";
    let request = |value| {
        let user = ("user".to_owned(), Some("bob".to_owned()));
        let client = ("client-id".to_owned(), None);
        AlterClientQuotas {
            alterations: vec![QuotaAlteration {
                entity: [client, user].into_iter().collect(),
                has_unknown_host: false,
                changes: vec![(key.to_owned(), value)],
            }],
            validate_only: false,
        }
    };
    let entity = "default client-id, user bob";
    cluster.audit(request(Some(10.0)));
    let raised = replacement("set a quota", entity, "10", "20").with_key(key);
    assert_eq!(cluster.audit(request(Some(20.0))), [raised]);
    let deleted = Change::new("deleted a quota", entity).with_key(key);
    assert_eq!(cluster.audit(request(None)), [deleted.with_old(Some(20))]);
}
