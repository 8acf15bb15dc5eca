//! The set-up calls of the harness, on which all other tests of clusters rely.

use std::time::Duration;

use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::cluster::Cluster;
use protocol_tests::features::set_feature;
use protocol_tests::quotas::set_quota;
use protocol_tests::topics::{TOPIC, delete_topic, describe_request, set_option};
use protocol_tests::users::create_user;
use protocol_tests::wire::api_versions;

#[test]
fn a_distant_broker_shows_each_change_when_its_call_returns() {
    let mut cluster = Cluster::prepare_three_brokers(&[AUTHORIZER, ALLOW_EVERYONE]);
    cluster.use_links();
    cluster.start_all();
    cluster.link(2, 4).set_delay(Duration::from_millis(100));
    // No call may wait for this broker.
    cluster.freeze(3);
    let [near, distant] = &mut [1, 2].map(|id| cluster.connect(id));

    near.create_topic("t", 1);
    assert!(cluster.partitions_at(2, "t").is_some());

    set_option(near, "t", "retention.ms", "01234567");
    let options = distant
        .call(4, &describe_request((TOPIC, "t")))
        .results
        .remove(0)
        .configs;
    assert!(
        options
            .iter()
            .any(|it| it.value.as_deref() == Some("1234567"))
    );

    delete_topic(near, "t");
    assert_eq!(cluster.partitions_at(2, "t"), None);

    acls::create(near, [acl("Deny Read Topic t")]);
    assert_eq!(acls::count(distant), Ok(1));
    acls::delete(near, acl("Deny Read Topic t"));
    assert_eq!(acls::count(distant), Ok(0));

    create_user(near, "ann", "secret");
    let users = distant.call(0, &DescribeUserScramCredentialsRequest::default());
    assert_eq!(users.results.len(), 1);

    set_quota(
        cluster.node(1),
        &[("user", Some("ann"))],
        "producer_byte_rate",
        Some(1.0),
    );
    let quotas = distant.call(1, &DescribeClientQuotasRequest::default());
    assert_eq!(quotas.entries.unwrap().len(), 1);

    set_feature(near, "transaction.version", 1);
    let features = distant.call(4, &api_versions()).finalized_features;
    let feature = features
        .iter()
        .find(|it| &*it.name == "transaction.version");
    assert_eq!(feature.unwrap().max_version_level, 1);
}
