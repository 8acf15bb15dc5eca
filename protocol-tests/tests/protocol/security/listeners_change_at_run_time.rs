//! A change of listeners takes effect before its response, or is refused.

use std::net::{TcpListener, TcpStream};

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::broker::free_port;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::topics::{BROKER, SET, alter_option, alter_options};
use protocol_tests::wire::{Connection, metadata, str_bytes};
use protocol_tests::{Broker, skip_unless_barnabas};

const INVALID_REQUEST: i16 = 42;
const MAP: &str = "listener.security.protocol.map";
const PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OLD:PLAINTEXT,NEW:SASL_PLAINTEXT";
const MECHANISMS: &str = "listener.name.new.sasl.enabled.mechanisms";
const USERS: (&str, &str) = (
    "listener.name.new.plain.sasl.jaas.config",
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=secret;",
);
const UNSECURED_TOKENS: (&str, &str) = (
    "listener.name.new.oauthbearer.sasl.jaas.config",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
);

fn change(broker: &Broker, options: &[(&str, &str)]) -> i16 {
    let changes: Vec<_> = options.iter().map(|it| (it.0, SET, Some(it.1))).collect();
    alter_options(&mut Connection::open(broker), (BROKER, "1"), &changes)
}

/// The value of `listeners` with the usual listener and one more.
fn with(broker: &Broker, name: &str, port: u16) -> String {
    format!(
        "PLAINTEXT://{},{name}://127.0.0.1:{port}",
        broker.bootstrap()
    )
}

fn is_open(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

fn log_in(port: u16) -> Connection {
    let mut client = Connection::open_to_port(port);
    client.call(
        1,
        &SaslHandshakeRequest::default().with_mechanism(str_bytes("PLAIN")),
    );
    let login = SaslAuthenticateRequest::default().with_auth_bytes("\0ann\0secret".into());
    assert_eq!(client.call(2, &login).error_code, 0);
    client
}

#[test]
fn a_listener_with_logins_replaces_an_open_one_also_after_a_restart() {
    skip_unless_barnabas!();
    let nodes = [(Barnabas, Roles::Broker), (Barnabas, Roles::Controller)];
    let mut cluster = Cluster::prepare(&nodes, &[]);
    let old = free_port();
    let new = free_port();
    let broker = cluster.node_mut(1);
    broker.set_option(MAP, &PROTOCOLS.replace(",NEW:SASL_PLAINTEXT", ""));
    broker.set_option("listeners", &with(broker, "OLD", old));
    broker.set_option(
        "advertised.listeners",
        &format!("PLAINTEXT://{}", broker.bootstrap()),
    );
    cluster.start_all();
    cluster.create_topic("t", 1, 1, &[]);
    let mut stranger = Connection::open_to_port(old);
    stranger.produce("t", 1, &[b"a"]);

    let listeners = with(cluster.node(1), "NEW", new);
    let options = [
        ("listeners", &*listeners),
        (MAP, PROTOCOLS),
        (MECHANISMS, "PLAIN"),
        USERS,
    ];
    let mut controller = Connection::open_to_port(cluster.node(2).controller_port());
    assert_eq!(
        alter_option(
            &mut controller,
            (BROKER, "1"),
            "listeners",
            Some(&listeners)
        ),
        INVALID_REQUEST
    );
    assert_eq!(change(cluster.node(1), &options), 0);
    assert!(!is_open(old));
    stranger.expect_closed("the removal of its listener");
    assert!(
        Connection::open_to_port(new)
            .try_call(12, &metadata("t"))
            .is_err()
    );
    let mut ann = log_in(new);
    assert_eq!(change(cluster.node(1), &[("log.retention.ms", "-1")]), 0);
    ann.produce("t", 1, &[b"b"]);
    let other_password = USERS.1.replace("secret", "other");
    assert_eq!(
        change(cluster.node(1), &[(USERS.0, &other_password)]),
        INVALID_REQUEST
    );

    cluster.stop(1);
    cluster.restart(1);
    cluster.wait_until("the added listener opens", || is_open(new));
    log_in(new);
    assert!(!is_open(old));
    assert_eq!(
        alter_option(&mut cluster.connect(1), (BROKER, "1"), "listeners", None),
        0
    );
    assert!(is_open(old) && !is_open(new));
}

#[test]
fn a_change_that_cannot_take_effect_is_refused() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[(MAP, PROTOCOLS)]);
    let old = with(&broker, "OLD", free_port());
    broker.set_option("listeners", &old);
    broker.set_option("advertised.listeners", &old);
    broker.restart();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let ports = [free_port(), taken.local_addr().unwrap().port()];
    let [added, on_taken_port] = ports.map(|port| format!("{old},NEW://127.0.0.1:{port}"));
    let added = ("listeners", &*added);
    let oauth = (MECHANISMS, "OAUTHBEARER");
    let url = format!("http://{}/keys", taken.local_addr().unwrap());
    let keys =
        |name| format!("listener.name.new.oauthbearer.sasl.oauthbearer.jwks.endpoint.{name}");
    for options in [
        &[("listeners", &*with(&broker, "OLD", free_port()))][..],
        &[("listeners", old.split(',').next().unwrap())],
        &[(MAP, &PROTOCOLS.replace("OLD:PLAINTEXT", "OLD:SSL"))],
        &[("listeners", &on_taken_port), (MECHANISMS, "PLAIN"), USERS],
        &[added, (MECHANISMS, "PLAIN")],
        &[added, oauth, (&keys("url"), &url)],
        &[added, oauth, UNSECURED_TOKENS],
        &[("listener.name.old.connections.max.idle.ms", "1000")],
        &[("listener.name.old.sasl.oauthbearer.expected.isuer", "x")],
        &[
            added,
            (MECHANISMS, "PLAIN"),
            USERS,
            (&keys("token.file"), "token"),
        ],
    ] {
        assert_eq!(change(&broker, options), INVALID_REQUEST, "{options:?}");
    }
    assert_eq!(change(&broker, &[added, (MECHANISMS, "PLAIN"), USERS]), 0);
}

#[test]
fn a_stored_map_does_not_open_a_listener_that_the_file_secures() {
    skip_unless_barnabas!();
    let open = PROTOCOLS.replace("NEW:SASL_", "NEW:");
    let mut broker = Broker::prepare(&[(MAP, &open)]);
    let port = free_port();
    broker.set_option("listeners", &with(&broker, "NEW", port));
    broker.set_option(
        "advertised.listeners",
        &format!("PLAINTEXT://{}", broker.bootstrap()),
    );
    broker.restart();
    assert_eq!(change(&broker, &[(MAP, &format!("{open},MORE:SSL"))]), 0);
    broker.stop();
    for (name, value) in [(MAP, PROTOCOLS), (MECHANISMS, "PLAIN"), USERS] {
        broker.set_option(name, value);
    }
    broker.restart();
    broker.wait_for_log("ignoring an option");
    assert!(!is_open(port));
    let deleted = alter_option(&mut Connection::open(&broker), (BROKER, "1"), MAP, None);
    assert_eq!(deleted, 0);
    broker.wait_until("the listener opens", || is_open(port));
    log_in(port);
}

#[test]
fn a_newer_file_neither_opens_a_removed_listener_nor_voids_other_options() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[(MAP, &format!("{PROTOCOLS},LATER:PLAINTEXT"))]);
    let usual = format!("PLAINTEXT://{}", broker.bootstrap());
    let old = free_port();
    let later = free_port();
    broker.set_option("listeners", &with(&broker, "OLD", old));
    broker.set_option("advertised.listeners", &usual);
    broker.restart();
    assert_eq!(
        change(
            &broker,
            &[("listeners", &usual), ("message.max.bytes", "500")]
        ),
        0
    );
    broker.stop();
    let advertised = with(&broker, "LATER", later);
    broker.set_option("listeners", &format!("{advertised},OLD://127.0.0.1:{old}"));
    broker.set_option("advertised.listeners", &advertised);
    broker.restart();
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    assert!(is_open(later) && !is_open(old));
    assert_eq!(client.try_produce("t", &[0; 1000]), 10, "MESSAGE_TOO_LARGE");
    broker.stop();
    broker.set_properties(&format!(
        "node.id=1\nlog.dirs={}\nlisteners={advertised}\n{MAP}={PROTOCOLS},LATER:PLAINTEXT",
        utf8(&broker.log_dir())
    ));
    broker.restart();
    broker.wait_for_log("file, which takes precedence");
    assert!(
        is_open(later),
        "without advertised.listeners, it is advertised too"
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::built_in_tools::run_built_in_tool;
    use protocol_tests::certificates;

    use super::*;

    fn connects(port: u16, properties: &str) -> bool {
        let address = format!("127.0.0.1:{port}");
        let arguments = [
            "cluster-id",
            "--bootstrap-server",
            &address,
            "--config",
            properties,
        ];
        run_built_in_tool("cluster", &arguments, b"").status == "0"
    }

    #[test]
    fn an_added_listener_has_tls_and_follows_its_options() {
        skip_unless_barnabas!();
        let broker = Broker::start();
        let port = free_port();
        certificates::create(&broker.tls_directory());
        let file = |name| utf8(&broker.tls_directory().join(name)).to_owned();
        let options = [
            ("listeners", &*with(&broker, "SSL", port)),
            (MAP, "PLAINTEXT:PLAINTEXT,SSL:SSL"),
            ("listener.name.ssl.ssl.keystore.type", "PEM"),
            (
                "listener.name.ssl.ssl.keystore.location",
                &file("server.pem"),
            ),
            ("listener.name.ssl.ssl.truststore.type", "PEM"),
            ("listener.name.ssl.ssl.truststore.location", &file("ca.pem")),
        ];
        assert_eq!(change(&broker, &options), 0);
        let connects = |properties| connects(port, &file(properties));
        assert!(connects("anonymous.properties"));
        for name in [
            "typo.ssl.client.auth",
            "SSL.ssl.client.auth",
            "ssl.ssl.client.aut",
        ] {
            assert_eq!(
                change(&broker, &[(&format!("listener.name.{name}"), "required")]),
                INVALID_REQUEST
            );
        }
        assert_eq!(change(&broker, &[("ssl.client.auth", "required")]), 0);
        assert!(connects("client.properties") && !connects("anonymous.properties"));
    }

    #[test]
    fn required_certificates_without_their_trust_store_close_a_listener() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[(MAP, "PLAINTEXT:PLAINTEXT,SSL:SSL")]);
        let port = free_port();
        let directory = broker.tls_directory();
        certificates::create(&directory);
        let file = |name| utf8(&directory.join(name)).to_owned();
        broker.set_option("listeners", &with(&broker, "SSL", port));
        broker.set_option("ssl.keystore.type", "PEM");
        broker.set_option("ssl.keystore.location", &file("server.pem"));
        broker.restart();
        let store = file("clients.pem");
        std::fs::copy(file("ca.pem"), &store).unwrap();
        let options = [
            ("listener.name.ssl.ssl.client.auth", "required"),
            ("listener.name.ssl.ssl.truststore.type", "PEM"),
            ("listener.name.ssl.ssl.truststore.location", &store),
        ];
        assert_eq!(change(&broker, &options), 0);
        broker.stop();
        std::fs::remove_file(&store).unwrap();
        broker.restart();
        Connection::open(&broker).check_api_versions();
        assert!(!connects(port, &file("anonymous.properties")));
        std::fs::copy(file("ca.pem"), &store).unwrap();
        broker.wait_for_log("accepts connections again");
        assert!(
            connects(port, &file("client.properties"))
                && !connects(port, &file("anonymous.properties"))
        );
    }
}
