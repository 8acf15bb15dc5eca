//! The fuzz target for what the console does with a request before a login. hyper has parsed that
//! request already.

use std::net::Ipv4Addr;
use std::sync::LazyLock;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONTENT_SECURITY_POLICY, HOST};
use axum::routing::any;
use futures_util::FutureExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::routes::{ConsolePort, handle};
use super::settings::PortSettings;
use barnabas_config::{BrokerConfig, properties};
use barnabas_http::Peer;
use barnabas_os::fuzz_target;
use barnabas_security::principal::Principal;

/// It has no broker that could accept a login.
static WITH_LOGIN: LazyLock<Router> = LazyLock::new(|| routes(|it| it.needs_login = true));
static READ_ONLY: LazyLock<Router> = LazyLock::new(|| {
    routes(|it| {
        it.is_read_only = true;
        it.guard.allows_private_names = true;
    })
});

/// The routes of a console with one control, which needs the login, and may only be read.
fn routes(change: fn(&mut PortSettings)) -> Router {
    let options = "console.base.path=/kafka\nconsole.allowed.hosts=proxy.example";
    let (config, _) = BrokerConfig::from_properties(&properties::parse_pairs(options)).unwrap();
    let mut settings = PortSettings::new(&config, Ipv4Addr::LOCALHOST.into()).unwrap();
    change(&mut settings);
    let needs_login = settings.needs_login;
    let control = any(async move |request: Request| {
        assert!(!needs_login && request.method() == "GET");
    });
    let port = ConsolePort::new(settings, Box::new(|| None));
    let routes = port
        .clone()
        .routes_with(Router::new().route("/reset", control));
    routes.fallback(any(handle).with_state(port))
}

#[test]
fn console_requests() {
    let call = "host: [::1]:1\ncontent-type: application/json\nsec-fetch-site: same-origin";
    let proxied = format!("{call}\norigin: https://proxy.example\nbarnabas-session: a");
    let seeds: [[&str; 4]; 9] = [
        ["GET", "/kafka/", "host: localhost\naccept: text/html", ""],
        ["HEAD", "//page/index.html", "host: proxy.example:80", ""],
        ["GET", "/page/main.js", "host: a.internal", ""],
        ["GET", "/api/controls/reset", call, ""],
        ["POST", "/kafka/api/controls/reset", call, ""],
        [
            "POST",
            "/api/topics",
            &format!("{call}\nauthorization: Bearer a"),
            "{}",
        ],
        ["POST", "/api/session", &proxied, ""],
        ["POST", "/kafka/api/logout", call, ""],
        [
            "POST",
            "/api/login",
            call,
            r#"{"user":"ann","password":"p"}"#,
        ],
    ];
    let seeds = seeds.map(|parts| fuzz_target::join(&parts.map(str::as_bytes)));
    fuzz_target::run("console_requests", &seeds, |it| {
        send(&WITH_LOGIN, it) | send(&READ_ONLY, it)
    });
}

/// The input has the method, the target, one header on each line, and the body. It counts as
/// accepted if it gets the status 200, which the usual failures of a call have too.
fn send(routes: &Router, input: &[u8]) -> bool {
    let [method, target, headers, body] = fuzz_target::split(input);
    let peer = Peer {
        address: (Ipv4Addr::LOCALHOST, 1).into(),
        principal: Principal::ANONYMOUS,
    };
    let mut request = Request::builder().method(method).uri(target);
    for line in String::from_utf8_lossy(headers).lines() {
        let (name, value) = line.split_once(": ").unwrap_or((line, ""));
        request = request.header(name, value);
    }
    let Ok(request) = request.extension(peer).body(Body::from(body.to_vec())) else {
        return false;
    };
    let call = request.uri().path().split_once("/api/");
    let needs_broker = call.is_some_and(|(_, name)| !["session", "logout"].contains(&name));
    let host_count = request.headers().get_all(HOST).iter().count();
    let response = TowerToHyperService::new(routes.clone()).call(request);
    let response = response.now_or_never().unwrap().unwrap();
    assert!(response.headers().contains_key(CONTENT_SECURITY_POLICY));
    if !response.status().is_success() {
        return false;
    }
    assert_eq!(host_count, 1);
    let body = to_bytes(response.into_body(), usize::MAX);
    let body = body.now_or_never().unwrap().unwrap();
    // A browser that asks for HTML gets a failure as plain text.
    let json = serde_json::from_slice::<serde_json::Value>(&body).ok();
    assert!(!needs_broker || json.is_none_or(|it| it.get("error").is_some()));
    true
}
