//! The registry between the restarts of docs/secure/security.md.

use std::net::TcpStream;

use serde_json::Value;

use protocol_tests::broker::free_port;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::users::create_user;
use protocol_tests::wire::Connection;

use super::logins_and_acls_apply::broker_with_further_listener;

#[test]
fn the_open_port_serves_beside_the_secured_one_until_the_last_open_listener_closes() {
    skip_unless_barnabas!();
    let mut broker = broker_with_further_listener("SASL_PLAINTEXT");
    broker.set_option("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512");
    let secured = Registry::enable(&mut broker);
    let open = Registry {
        address: format!("127.0.0.1:{}", free_port()),
        headers: String::new(),
    };
    broker.set_option("schema.registry.anonymous.address", &open.address);
    broker.restart();
    secured.wait_until_open();
    open.wait_until_open();
    assert_eq!(open.register("orders-value", r#""int""#), 1);
    let line = broker.wait_for_log("registered a schema");
    assert!(line.contains("User:ANONYMOUS"), "{line}");
    assert_eq!(secured.code("GET /schemas/ids/1", &Value::Null), 401);
    create_user(&mut Connection::open(&broker), "admin", "secret");
    let admin = secured.with_header("Authorization: Basic YWRtaW46c2VjcmV0");
    assert_eq!(admin.get("/schemas/ids/1")["schema"], "\"int\"");

    broker.stop();
    broker.set_option(
        "listener.security.protocol.map",
        "PLAINTEXT:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    );
    broker.set_option("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512");
    broker.set_option(
        "listener.name.plaintext.scram-sha-512.sasl.jaas.config",
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="secret";"#,
    );
    broker.restart();
    broker.wait_for_log("all listeners require authentication");
    secured.wait_until_open();
    assert!(TcpStream::connect(&open.address).is_err());
}
