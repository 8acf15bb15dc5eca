//! The port of the schema registry: the login of its clients, and the headers of its responses.

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::header::{self, HeaderName};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::logins::{Credentials, Logins};
use super::server::{HttpServer, Peer};
use barnabas_authentication::sasl::step::Rejection;
use barnabas_base::logging::warn;
use barnabas_net::activity::{Refused, SCHEMA_REGISTRY};
use barnabas_net::failed_login::Stage;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::BoundSocket;
use barnabas_schema_registry::{Error, Registry, Request, Response};
use barnabas_security::principal::Principal;
use barnabas_security::session::Caller;

const LOGGER: &str = "barnabas::http::registry";

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const CONNECTIONS_MAX: usize = 512;
const TARGET_BYTES_MAX: usize = 8 << 10;
const BODY_BYTES_MAX: usize = 4 << 20;
/// The longest text of a refusal that is recorded for the console.
const REFUSAL_BYTES_MAX: usize = 450;

/// What the port of the registry needs of its node.
pub struct RegistryPort {
    pub registry: Arc<Registry>,
    pub logins: Logins,
    pub log_limit: LogLimit,
}

impl RegistryPort {
    pub fn serve(self, socket: BoundSocket) -> io::Result<HttpServer> {
        let tls = self.logins.tls();
        let router = Router::new().fallback(handle).with_state(Arc::new(self));
        HttpServer::serve_users(socket, router, tls, CONNECTIONS_MAX)
    }

    async fn respond(&self, head: &Parts, body: Body, peer: &Peer) -> Result<Response, Error> {
        let caller = Caller {
            principal: self.log_in(head, peer).await?,
            host: peer.address.ip().to_canonical(),
        };
        let method = if head.method == Method::HEAD {
            "GET"
        } else {
            head.method.as_str()
        };
        // A browser sends JSON to another origin only after a CORS preflight, but sends a form
        // without one. Requiring JSON keeps foreign pages from posting here.
        let is_json = text_of(head, header::CONTENT_TYPE)
            .split(';')
            .next()
            .is_some_and(|it| it.trim().ends_with("json"));
        if method == "POST" && head.headers.contains_key(header::ORIGIN) && !is_json {
            return Err(Error::forbidden(
                "A web page must send the content type application/json",
            ));
        }
        let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
        if target.len() + method.len() > TARGET_BYTES_MAX {
            return Err(Error::bad_request("The URL is too long"));
        }
        let too_large =
            |_| Error::too_large(format_args!("a request has at most {BODY_BYTES_MAX} bytes"));
        let request = Request {
            method: method.to_owned(),
            target: target.to_owned(),
            body: to_bytes(body, BODY_BYTES_MAX).await.map_err(too_large)?,
        };
        let response = self.registry.serve(&caller, &request).await;
        if is_refusal(&response) {
            let refusals = &self.logins.refusals;
            refusals.record(&caller, || describe_refusal(head, &response));
        }
        Ok(response)
    }

    async fn log_in(&self, head: &Parts, peer: &Peer) -> Result<Principal, Error> {
        self.logins.check_listeners().map_err(Error::store)?;
        if !self.logins.takes_credentials() {
            return self
                .logins
                .without_credentials(peer)
                .map_err(Error::unauthorized);
        }
        let (scheme, text) = text_of(head, header::AUTHORIZATION)
            .split_once(' ')
            .unwrap_or_default();
        let credentials = match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(Credentials::Token(text.trim().to_owned())),
            "basic" => basic(text),
            _ => None,
        };
        // A client sends its credentials only after it was asked for them, so a missing header is
        // not reported as a failed login.
        if credentials.is_none() && head.headers.contains_key(header::AUTHORIZATION) {
            let why = Rejection::because("the header Authorization is not valid Basic or Bearer");
            let refusals = &self.logins.refusals;
            refusals.report_failed_login(peer.address, Stage::Sasl(None), &why);
        }
        let missing = || Error::unauthorized("log in with a user and a password, or with a token");
        let checked = self.logins.check(credentials.ok_or_else(missing)?, peer);
        checked.await.map_err(Error::unauthorized)
    }

    fn log_refusal(&self, head: &Parts, peer: &Peer, response: &Response) {
        if is_refusal(response)
            && let Some(line) = self.log_limit.admit()
        {
            let reason = String::from_utf8_lossy(&response.body[..response.body.len().min(400)]);
            let request = format!("{:.20} {:.200}", head.method.as_str(), head.uri.path());
            warn!(peer = %peer.address, request, reason = &*reason, omitted = line.omitted, "the schema registry refuses a request");
        }
    }
}

/// Whether a response is logged and recorded as a refusal. A 404 is part of a client's normal work,
/// and a 401 is reported as a failed login.
fn is_refusal(response: &Response) -> bool {
    !matches!(response.status, 200 | 401 | 404)
}

/// The entry for the console. A long text is cut between words, because names in it are later
/// hidden by ACLs, which cannot match a part of a name.
fn describe_refusal(head: &Parts, response: &Response) -> Refused {
    let method = &head.method;
    let path = head.uri.path();
    let status = response.status;
    let mut text = format!("{method} {path} got {status}: {}", response.error_message());
    if text.len() > REFUSAL_BYTES_MAX {
        let mut spaces = text.match_indices(' ').map(|(at, _)| at);
        let end = spaces.rfind(|at| *at <= REFUSAL_BYTES_MAX);
        text.truncate(end.unwrap_or(0));
    }
    Refused {
        api: Some(SCHEMA_REGISTRY),
        ..Refused::because(&text)
    }
}

fn text_of(head: &Parts, name: HeaderName) -> &str {
    head.headers
        .get(name)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default()
}

/// Decodes the Base64 `user:password` of HTTP Basic authentication.
fn basic(credentials: &str) -> Option<Credentials> {
    let text = String::from_utf8(BASE64_STANDARD.decode(credentials.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some(Credentials::Password(user.to_owned(), password.to_owned()))
}

async fn handle(
    State(port): State<Arc<RegistryPort>>,
    request: axum::extract::Request,
) -> axum::response::Response {
    let (head, body) = request.into_parts();
    let peer = head
        .extensions
        .get::<Peer>()
        .expect("the server adds the peer to each request");
    let response = port
        .respond(&head, body, peer)
        .await
        .unwrap_or_else(Response::from);
    port.registry.count_response(response.status);
    port.log_refusal(&head, peer, &response);
    let mut out = axum::response::Response::new(Body::from(response.body));
    *out.status_mut() =
        StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let accepted = text_of(&head, header::ACCEPT);
    let is_plain = accepted.contains("application/json") && !accepted.contains(CONTENT_TYPE);
    let mut set = |name, value| {
        out.headers_mut()
            .insert(name, HeaderValue::from_static(value))
    };
    set(
        header::CONTENT_TYPE,
        if is_plain {
            "application/json"
        } else {
            CONTENT_TYPE
        },
    );
    set(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    if response.status == 401 && port.logins.takes_credentials() {
        set(
            header::WWW_AUTHENTICATE,
            "Basic realm=\"schema registry\", charset=\"UTF-8\"",
        );
    }
    out
}
