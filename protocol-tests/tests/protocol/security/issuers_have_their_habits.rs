//! Requests for keys and tokens, against scripted servers that behave like known issuers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Instant;
use std::{fs, thread};

use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol_tests::broker::free_port;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::utf8;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, skip_unless_barnabas};

/// A response with the key `one`, and a token of that key that expires in 2286.
const KEYS: &str = concat!(
    "200 OK\r\n\r\n",
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"one","#,
    r#""x":"xm7D3S1yUd7bFCcahvIgVhsKphCopPnciZ83CZKNjxU"}]}"#
);
const TOKEN: &str = "eyJhbGciOiJFZERTQSIsImtpZCI6Im9uZSJ9.\
    eyJzdWIiOiJhbm4iLCJpYXQiOjEsImV4cCI6OTk5OTk5OTk5OX0.\
    lZ4bQTTcBNq2V3-d5I8eUY1WZv6svVuILZDuNG0O_F1ZjXm8ubnAy9seHuyhNXy6okpJ3jCYo5GtNN_ox2WCCQ";

/// An HTTP server on loopback.
struct Server {
    port: u16,
    /// The requests so far, in lower case.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// `respond` returns a response from its status on.
    fn start(mut respond: impl FnMut(&str) -> String + Send + 'static) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self {
            port: socket.local_addr().unwrap().port(),
            requests: Arc::default(),
        };
        let requests = server.requests.clone();
        thread::spawn(move || {
            for mut stream in socket.incoming().flatten() {
                let mut reader = BufReader::new(&stream);
                let mut request = String::new();
                while reader.read_line(&mut request).is_ok_and(|bytes| bytes > 2) {}
                request.make_ascii_lowercase();
                let length = request
                    .lines()
                    .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
                let _ = reader
                    .take(length.unwrap_or(0))
                    .read_to_string(&mut request);
                let response = format!("HTTP/1.1 {}", respond(&request));
                requests.lock().unwrap().push(request);
                let _ = stream.write_all(response.as_bytes());
            }
        });
        server
    }

    fn redirecting_to(url: String) -> Self {
        Self::start(move |_| format!("307 Moved\r\nLocation: {url}\r\n\r\n"))
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}/", self.port)
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

fn prepare(keys: &Server) -> Broker {
    Broker::prepare(&[
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &keys.url()),
    ])
}

/// Starts the broker, and returns the line that it logs about its first request.
fn start(broker: &mut Broker) -> String {
    broker.restart();
    broker.wait_for_log("the keys that verify tokens")
}

fn accepts(broker: &Broker, token: &str) -> bool {
    let mut client = Connection::open(broker);
    client.call(
        1,
        &SaslHandshakeRequest::default().with_mechanism(str_bytes("OAUTHBEARER")),
    );
    let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
    let response = client.call(
        2,
        &SaslAuthenticateRequest::default().with_auth_bytes(message.into()),
    );
    response.error_code == 0 && response.auth_bytes.is_empty()
}

fn set_bearer_token(broker: &mut Broker) {
    let file = broker.directory().join("token");
    fs::write(&file, "of-the-pod\n").unwrap();
    broker.set_option("sasl.oauthbearer.jwks.endpoint.token.file", utf8(&file));
}

#[test]
fn kubernetes_gets_its_media_type_and_a_bearer_token() {
    skip_unless_barnabas!();
    let keys = Server::start(|request| {
        let needed = [
            "application/jwk-set+json",
            "authorization: bearer of-the-pod\r\n",
        ];
        if needed.iter().all(|it| request.contains(it)) {
            KEYS.to_owned()
        } else {
            "406 Not Acceptable\r\n\r\n".to_owned()
        }
    });
    let mut broker = prepare(&keys);
    set_bearer_token(&mut broker);
    let line = start(&mut broker);
    assert!(accepts(&broker, TOKEN), "{line}");
}

#[test]
fn a_redirect_to_another_server_is_followed_only_without_credentials() {
    skip_unless_barnabas!();
    let keys = Server::start(|_| KEYS.to_owned());
    let mut broker = prepare(&Server::redirecting_to(keys.url()));
    let line = start(&mut broker);
    assert!(accepts(&broker, TOKEN), "{line}");

    for (scheme, expected) in [("http", "another server"), ("https", "another protocol")] {
        let mut broker = prepare(&Server::redirecting_to(keys.url().replace("http", scheme)));
        set_bearer_token(&mut broker);
        let line = start(&mut broker);
        assert!(line.contains(expected), "{line}");
    }
    assert_eq!(keys.requests().len(), 1);
}

#[test]
fn a_proxy_comes_from_system_properties_and_not_from_variables() {
    skip_unless_barnabas!();
    let [keys, proxy] = [(); 2].map(|()| Server::start(|_| KEYS.to_owned()));
    let properties = format!(
        "-Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort={} -Dhttp.nonProxyHosts=",
        proxy.port
    );
    for (properties, counts) in [("", [1, 0]), (&properties, [1, 1])] {
        let mut broker = prepare(&keys);
        broker.set_env("http_proxy", &format!("http://127.0.0.1:{}", free_port()));
        broker.set_env("KAFKA_OPTS", properties);
        start(&mut broker);
        assert!(accepts(&broker, TOKEN));
        assert_eq!([&keys, &proxy].map(|it| it.requests().len()), counts);
    }
    assert!(proxy.requests()[0].starts_with(&format!("get {} ", keys.url())));
}

#[test]
fn a_proxy_for_https_is_asked_for_a_tunnel_and_gets_no_credentials() {
    skip_unless_barnabas!();
    let [keys, proxy] = [(); 2].map(|()| Server::start(|_| "403 No\r\n\r\n".to_owned()));
    let mut broker = prepare(&keys);
    broker.set_option(
        "sasl.oauthbearer.jwks.endpoint.url",
        &keys.url().replace("http", "https"),
    );
    set_bearer_token(&mut broker);
    let authority = tests_dir().join("../src/common/authentication/tls/testdata/chains/root.pem");
    broker.set_env("SSL_CERT_FILE", authority.to_str().unwrap());
    let properties = format!(
        "-Dhttps.proxyHost=127.0.0.1 -Dhttps.proxyPort={} -Dhttp.nonProxyHosts=",
        proxy.port
    );
    broker.set_env("KAFKA_OPTS", &properties);
    assert!(start(&mut broker).contains("through the proxy"));
    let request = &proxy.requests()[0];
    assert!(
        request.starts_with(&format!("connect 127.0.0.1:{} ", keys.port)),
        "{request}"
    );
    assert!(!request.contains("of-the-pod") && keys.requests().is_empty());
}

#[test]
fn wrong_signatures_cause_no_requests() {
    skip_unless_barnabas!();
    let keys = Server::start(|_| KEYS.to_owned());
    let began = Instant::now();
    let mut broker = prepare(&keys);
    start(&mut broker);
    let (signed, _) = TOKEN.rsplit_once('.').unwrap();
    for _ in 0..10 {
        assert!(!accepts(&broker, &format!("{signed}.AAAA")));
    }
    assert!(keys.requests().len() as u64 <= 1 + began.elapsed().as_secs() / 60);
}

#[test]
fn no_login_ends_the_pause_that_an_issuer_asks_for() {
    skip_unless_barnabas!();
    let keys = Server::start(|_| "429 Slow Down\r\nRetry-After: 300\r\n\r\n".to_owned());
    let mut broker = prepare(&keys);
    start(&mut broker);
    assert!(!accepts(&broker, TOKEN));
    assert_eq!(keys.requests().len(), 1);
}

#[test]
fn metrics_show_whether_a_listener_has_keys() {
    skip_unless_barnabas!();
    for (response, count) in [("503 Down\r\n\r\n", 0.0), (KEYS, 1.0)] {
        let mut broker = prepare(&Server::start(move |_| response.to_owned()));
        let metrics = MetricsEndpoint::enable(&mut broker);
        start(&mut broker);
        let series = |suffix| format!(r#"barnabas_oauth_keys{suffix}{{listener="PLAINTEXT"}}"#);
        broker.wait_until("the attempt is counted", || {
            let scrape = metrics.scrape();
            let has_age = scrape.0.contains_key(&series("_age_seconds"));
            let has_failed = scrape.0.get(&series("_failed_reads")) > Some(&0.0);
            scrape.0.get(&series("")) == Some(&count)
                && has_age == (count > 0.0)
                && has_failed != has_age
        });
    }
}

#[test]
fn a_tool_sends_an_audience_outlasts_a_failure_and_shows_a_refusal() {
    skip_unless_barnabas!();
    let mut broker = prepare(&Server::start(|_| KEYS.to_owned()));
    start(&mut broker);
    let mut count = 0;
    let issuer = Server::start(move |_| {
        count += 1;
        match count {
            1 => "503 Down\r\n\r\n".to_owned(),
            2 => format!("200 OK\r\n\r\n{{\"access_token\":\"{TOKEN}\"}}"),
            _ => "401 No\r\n\r\n{\"error_description\":\"the secret has expired\"}".to_owned(),
        }
    });
    let file = broker.directory().join("client.properties");
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    let properties = format!(
        r#"security.protocol=SASL_PLAINTEXT
        sasl.mechanism=OAUTHBEARER
        sasl.login.retry.backoff.max.ms=600000
        sasl.oauthbearer.token.endpoint.url={}
        sasl.jaas.config={module} required clientId=a clientSecret=b scope="x&audience=y";"#,
        issuer.url()
    );
    fs::write(&file, properties).unwrap();
    let arguments = [
        "--bootstrap-server",
        &broker.bootstrap(),
        "--command-config",
        utf8(&file),
        "--list",
    ];
    run_built_in_tool("topics", &arguments, b"").expect_success();
    assert!(issuer.requests()[1].ends_with("&scope=x&audience=y"));
    let refused = run_built_in_tool("topics", &arguments, b"");
    let text = refused.stdout + &refused.stderr;
    assert!(text.contains("the secret has expired"), "{text}");
}

#[test]
fn a_mistake_in_the_option_for_keys_opens_no_listener() {
    skip_unless_barnabas!();
    for (name, advice) in [
        ("sasl.oauthbearer.jwks.endpoint.uri", "resembles"),
        (
            "listener.name.PLAINTEXT.sasl.oauthbearer.jwks.endpoint.url",
            "in lower case",
        ),
        ("sasl.oauthbearer.expected.issuer", "without keys"),
        (
            "listener.name.client.sasl.oauthbearer.jwks.endpoint.url",
            "does not set",
        ),
        (
            "listener.name.plaintext.oauth.sasl.oauthbearer.jwks.endpoint.url",
            "does not set",
        ),
        (
            "listener.name.plaintext.oauthbearer.jwks.endpoint.url",
            "does not set",
        ),
        (
            "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
            "does not set",
        ),
        (
            "listener.name.other.sasl.oauthbearer.jwks.endpoint.url",
            "does not set",
        ),
        (
            "listener.name.unused.sasl.oauthbearer.jwks.endpoint.url",
            "does not set",
        ),
        ("sasl.oauth.jwks.url", "does not set"),
        ("sasl.oauthbearer.issuer", "does not set"),
    ] {
        let mut broker = Broker::prepare(&[
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,OTHER:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,UNUSED:SASL_SSL",
            ),
            ("listeners", "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.1:0"),
            ("listener.name.other.sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            (
                "listener.name.plaintext.oauthbearer.sasl.jaas.config",
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
            ),
            ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
            (name, "https://localhost/keys"),
        ]);
        broker.launch();
        let (status, output) = broker.wait_for_exit();
        assert!(!status.success() && output.contains(advice), "{output}");
    }
}
