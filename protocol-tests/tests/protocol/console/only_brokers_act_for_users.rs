//! The private API with which a console has another broker execute a request as a user.

use bytes::Buf;

use protocol_tests::acls::{self, AUTHORIZER, acl};
use protocol_tests::broker::{Broker, free_port};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::{Connection, frame, metadata, raw_frame};

const KEY: i16 = 16964;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const INVALID_REQUEST: i16 = 42;

/// Asks broker 1 to execute a request as the user root. Returns the error code.
fn execute_as_root(client: &mut Connection, request: &[u8]) -> i16 {
    let mut body = 1_i32.to_be_bytes().to_vec();
    for text in ["User", "root", "127.0.0.1"] {
        body.extend((text.len() as u64).to_be_bytes());
        body.extend(text.bytes());
    }
    body.extend([0, 0]);
    body.extend(&request[4..]);
    client.send(&raw_frame(KEY, 0, false, &body)).unwrap();
    client.receive().unwrap().unwrap().slice(4..).get_i16()
}

#[test]
fn the_sender_needs_the_permissions_and_the_listener_of_a_broker() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[AUTHORIZER, acls::ALLOW_EVERYONE, ("node.id", "1")]);
    let (own, other) = (broker.bootstrap(), free_port());
    let listeners = format!("PLAINTEXT://{own},OTHER://127.0.0.1:{other}");
    broker.set_option("listeners", &listeners);
    broker.set_option("advertised.listeners", &listeners);
    broker.set_option("inter.broker.listener.name", "PLAINTEXT");
    broker.set_option(
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT",
    );
    broker.restart();
    let (mut client, request) = (Connection::open(&broker), frame(9, 1, &metadata("t")));
    assert_eq!(execute_as_root(&mut client, &request), 0);
    assert_eq!(
        execute_as_root(&mut Connection::open_to_port(other), &request),
        INVALID_REQUEST
    );
    let create_token = raw_frame(38, 1, false, &[0; 12]);
    assert_eq!(execute_as_root(&mut client, &create_token), INVALID_REQUEST);

    acls::create(&mut client, [acl("Allow Alter Cluster")]);
    assert_eq!(
        execute_as_root(&mut client, &request),
        CLUSTER_AUTHORIZATION_FAILED
    );
    acls::create(&mut client, [acl("Allow ClusterAction Cluster")]);
    assert_eq!(execute_as_root(&mut client, &request), 0);
    acls::create(&mut client, [acl("Allow Describe Cluster")]);
    acls::delete(&mut client, acl("Allow Alter Cluster"));
    assert_eq!(
        execute_as_root(&mut client, &request),
        CLUSTER_AUTHORIZATION_FAILED
    );
}
