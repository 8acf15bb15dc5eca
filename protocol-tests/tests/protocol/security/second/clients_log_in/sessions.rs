//! Sessions end with their token or after `connections.max.reauth.ms`, unless the client logs in
//! again on its connection (KIP-368).

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use protocol_tests::is_barnabas_under_test;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::run_stock_tool;
use protocol_tests::wait::{LIMIT, pause};
use protocol_tests::wire::{Connection, str_bytes};

use super::setup::{Client, Library, Listener, SESSION_MS, Setup};
use super::{JAVA_ERROR, WRONG_SCRAM, kcat};

/// Longer than a session of [`Listener::Brief`], and than a token for a name with `brief-` lasts.
const BEYOND_A_SESSION: Duration = Duration::from_millis(SESSION_MS + 2500);

/// Longer than the first session of this user. The issuer gives librdkafka tokens of up to 10 s.
fn beyond_a_session_of(user: &str) -> Duration {
    match user {
        "brief-Librdkafka" => Duration::from_millis(10_500),
        _ => BEYOND_A_SESSION,
    }
}

#[test]
fn consumers_outlast_their_tokens_and_sessions() {
    let users = ["Java", "Librdkafka", "KafkaPython", "FranzGo", "KafkaJs"];
    let setup = Setup::start(&users, &[]);
    let mut clients = [
        Library::Java,
        Library::Librdkafka,
        Library::KafkaPython,
        Library::FranzGo,
        Library::KafkaJs,
    ]
    .map(|client_library| setup.client(client_library));
    let mut topics = Vec::new();
    let mut waiting = BTreeSet::new();
    for (at, client) in clients.iter_mut().enumerate() {
        let name = format!("{:?}", client.client_library);
        for (listener, mechanism, user) in [
            (Listener::Tls, "OAUTHBEARER", format!("brief-{name}")),
            (Listener::Brief, "SCRAM-SHA-256", name),
        ] {
            let login = format!("{mechanism} {user} {user}-secret");
            topics.push((at, client.start("follow", listener, &login)));
            waiting.insert(user);
        }
    }
    let mut writer = Connection::open(&setup.broker);
    let mut written = Vec::new();
    let mut write = || {
        let value = written.len().to_string();
        for (_, topic) in &topics {
            writer.produce(topic, 1, &[value.as_bytes()]);
        }
        written.push(value);
    };
    write();
    for (at, topic) in &topics {
        clients[*at].wait_for(topic, "read 0");
    }

    // Only the log of Barnabas shows whether a client has kept its connection.
    let began = Instant::now();
    let mut logins = Logins::default();
    while !waiting.is_empty() {
        assert!(
            began.elapsed() < LIMIT,
            "no connection has lasted for {waiting:?}"
        );
        write();
        pause(Duration::from_millis(200));
        for user in logins.renewed_beyond_a_session(setup.broker.process()) {
            waiting.remove(&user);
        }
        if !is_barnabas_under_test() && began.elapsed() > 2 * BEYOND_A_SESSION {
            break;
        }
    }
    write();
    for (at, topic) in &topics {
        clients[*at].wait_for(topic, &format!("read {}", written.len() - 1));
        assert_eq!(clients[*at].values(topic), written, "{topic}");
    }
}

/// The first login of each connection in the log of the broker.
#[derive(Default)]
struct Logins {
    first_by_peer: HashMap<String, Instant>,
    lines_read: usize,
}

impl Logins {
    /// Reads new lines, and returns the users that have logged in again on an old connection.
    fn renewed_beyond_a_session(&mut self, broker: &RunningProgram) -> Vec<String> {
        let lines = broker.lines_from(self.lines_read);
        self.lines_read += lines.len();
        let renewed = |line: &String| {
            let field = |name: &str| line.split(' ').find_map(|it| it.strip_prefix(name));
            let peer = field("peer=").filter(|_| line.contains(" authenticated "))?;
            let first = self
                .first_by_peer
                .entry(peer.to_owned())
                .or_insert_with(Instant::now);
            let user = field("user=")?.trim_matches('"');
            (first.elapsed() > beyond_a_session_of(user)).then(|| user.to_owned())
        };
        lines.iter().filter_map(renewed).collect()
    }
}

/// librdkafka logs in again on a connection only from version 2.2 on, which Debian's kcat lacks.
#[test]
fn a_client_that_does_not_renew_its_session_is_disconnected() {
    let setup = Setup::start(&["alice"], &[]);
    let mut writer = Connection::open(&setup.broker);
    writer.create_topic_with_leaders("t", 1);
    let mut command = kcat(&setup, Listener::Brief, "PLAIN");
    command.args(["-Xsasl.username=alice", "-Xsasl.password=alice-secret"]);
    command.args(["-C", "-t", "t", "-u", "-E", "-d", "broker"]);
    let consumer = RunningProgram::start("kcat", &mut command);
    let is_closed = |line: &str| line.contains("Disconnected") && line.contains("in state UP");
    consumer.wait_for_line(0, is_closed, LIMIT);
    writer.produce("t", 1, &[b"after the session"]);
    consumer.wait_for_line(0, |line| line == "after the session", LIMIT);
}

#[test]
fn a_client_that_does_not_renew_its_token_is_disconnected() {
    protocol_tests::skip_unless_barnabas!();
    let setup = Setup::start(&["alice"], &[]);
    let mut aiokafka = setup.client(Library::Aiokafka);
    let topic = aiokafka.start(
        "follow",
        Listener::Clear,
        "OAUTHBEARER brief-ann brief-ann-secret",
    );
    let line = setup.broker.wait_for_log("the session has expired");
    assert!(line.contains("brief-ann"), "{line}");
    Connection::open(&setup.broker).produce(&topic, 1, &[b"with the next token"]);
    aiokafka.wait_for(&topic, "read with the next token");
}

#[test]
fn a_deleted_user_stays_connected_until_its_next_login() {
    let users = ["ann", "bob", "cyd", "dan", "eve"];
    let setup = Setup::start(&users, &[]);
    let mut java = setup.client(Library::Java);
    // On a busy machine a session can expire before it is renewed, and the next login is a first one.
    let has_failed_at_renewal = |user: &&str| {
        let error = delete_while_connected(&setup, &mut java, user);
        assert!(error.contains(JAVA_ERROR), "{error}");
        error.contains("failed during re-authentication due to invalid credentials")
    };
    assert!(users.iter().any(has_failed_at_renewal));
}

/// Returns the error of a consumer whose session is limited.
fn delete_while_connected(setup: &Setup, java: &mut Client<'_>, user: &str) -> String {
    let login = format!("SCRAM-SHA-256 {user} {user}-secret");
    let mut admin = Connection::open(&setup.broker);
    let [unlimited, limited] = [Listener::Clear, Listener::Brief].map(|listener| {
        let topic = java.start("follow", listener, &login);
        admin.produce(&topic, 1, &[b"before"]);
        java.wait_for(&topic, "read before");
        topic
    });
    let deletion = ScramCredentialDeletion::default()
        .with_name(str_bytes(user))
        .with_mechanism(1);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    assert_eq!(admin.call(0, &request).results[0].error_code, 0);
    if !is_barnabas_under_test() {
        // Kafka responds before its broker has the change.
        java.wait_for(&limited, "failed ");
    }
    java.expect_error(Listener::Clear, &login, &[JAVA_ERROR, WRONG_SCRAM]);
    let error = java.wait_for(&limited, "failed ");
    admin.produce(&unlimited, 1, &[b"after"]);
    java.wait_for(&unlimited, "read after");
    error
}

#[test]
fn a_delegation_token_acts_as_its_owner_until_it_expires() {
    let options = [
        ("delegation.token.secret.key", "the key of all tokens"),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS;User:alice"),
    ];
    let setup = Setup::start(&["alice", "bob"], &options);
    let tool = |credentials: &str, arguments: &[&str]| {
        let entry = format!("scram.ScramLoginModule required {credentials}");
        let file = setup.properties(Listener::Tls, &entry, "sasl.mechanism=SCRAM-SHA-512");
        let address = setup.address(Listener::Tls);
        let common = [
            "--bootstrap-server",
            &address,
            "--command-config",
            file.to_str().unwrap(),
        ];
        run_stock_tool(
            "kafka-delegation-tokens",
            &[&common[..], arguments].concat(),
            b"",
        )
    };
    let alice = "username=alice password=\"alice-secret\"";
    let create = ["--create", "--max-life-time-period", "-1"];
    let create_for = |owner: &str| {
        let arguments = [&create[..], &["--owner-principal", owner]].concat();
        let table = tool(alice, &arguments).expect_success().text();
        let row = table
            .lines()
            .find(|line| line.contains(owner))
            .expect(&table);
        let words: Vec<_> = row.split_whitespace().collect();
        (words[0].to_owned(), words[1].to_owned())
    };
    let (id, hmac) = create_for("User:alice");
    let (bobs_id, bobs_hmac) = create_for("User:bob");

    let mut java = setup.client(Library::Java);
    let mut go = setup.client(Library::FranzGo);
    let login = format!("DELEGATION {id} {hmac}");
    java.expect_success(Listener::Clear, &login);
    go.expect_success(Listener::Tls, &login);
    // Alice has requested this token, but only its owner counts, who has no permission.
    java.expect_error(
        Listener::Clear,
        &format!("DELEGATION {bobs_id} {bobs_hmac}"),
        &["AuthorizationException"],
    );
    let refused = [JAVA_ERROR, WRONG_SCRAM];
    java.expect_error(
        Listener::Clear,
        &format!("DELEGATION {id} {bobs_hmac}"),
        &refused,
    );
    java.expect_error(
        Listener::Clear,
        &format!("SCRAM-SHA-256 {id} {hmac}"),
        &refused,
    );

    let by_token = tool(
        &format!("username=\"{id}\" password=\"{hmac}\" tokenauth=true"),
        &create,
    );
    let text = by_token.all_text();
    assert!(
        !by_token.status.success() && text.contains("Delegation Token requests are not allowed"),
        "{text}"
    );

    // A period of 1 ms keeps the expired token in the metadata, and Kafka then accepts its login.
    let period = if is_barnabas_under_test() { "1" } else { "-1" };
    tool(
        alice,
        &["--expire", "--hmac", &hmac, "--expiry-time-period", period],
    )
    .expect_success();
    java.expect_error(Listener::Clear, &login, &refused);
}
