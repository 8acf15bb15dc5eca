//! Details on which the tests of clients rely, because they compare whole responses.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeConfigsRequest};
use protocol_tests::Broker;
use protocol_tests::quotas::set_quota;
use protocol_tests::wire::{Connection, str_bytes};

#[test]
fn documentation_is_null_unless_it_is_requested() {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    let topic = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(str_bytes("t"))
        .with_configuration_keys(None);
    let described = client.call(
        4,
        &DescribeConfigsRequest::default().with_resources(vec![topic]),
    );
    assert_eq!(described.results[0].configs[0].documentation, None);
}

#[test]
fn the_quota_of_requests_precedes_that_of_producers() {
    let broker = Broker::start();
    let keys = ["request_percentage", "producer_byte_rate"];
    for key in keys {
        set_quota(&broker, &[("client-id", Some("c"))], key, Some(100.0));
    }
    let described = Connection::open(&broker).call(1, &DescribeClientQuotasRequest::default());
    let values = &described.entries.unwrap()[0].values;
    assert_eq!(Vec::from_iter(values.iter().map(|it| &*it.key)), keys);
}
