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
use tokio::sync::Semaphore;

use super::server::{HttpServer, Peer, Settings};
use barnabas_authentication::sasl::step::Rejection;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::logging::warn;
use barnabas_config::options::Options;
use barnabas_config::registry::RegistryListener;
use barnabas_net::authenticate::Authentication;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::BoundSocket;
use barnabas_os::{clock, tasks};
use barnabas_registry::{Caller, Error, Registry, Request, Response};
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::http::registry";

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const CONNECTIONS_MAX: usize = 512;
/// A signed token can be several kilobytes long.
const HEAD_BYTES_MAX: usize = 32 << 10;
const TARGET_BYTES_MAX: usize = 8 << 10;
const BODY_BYTES_MAX: usize = 4 << 20;
/// The check of a password takes milliseconds of a processor, and anyone can ask for one.
static PASSWORD_CHECKS: Semaphore = Semaphore::const_new(2);

/// What the port of the registry needs of its node.
pub struct RegistryPort {
    pub registry: Arc<Registry>,
    pub options: Arc<Options>,
    pub listener: RegistryListener,
    pub tls: TlsListeners,
    /// Set if the listener uses SASL.
    pub sasl: Option<Authentication>,
    pub log_limit: LogLimit,
}

impl RegistryPort {
    pub fn serve(self, socket: BoundSocket) -> io::Result<HttpServer> {
        let settings = Settings {
            shares_sockets: false,
            keeps_alive: true,
            connections_max: CONNECTIONS_MAX,
            head_bytes_max: HEAD_BYTES_MAX,
            tls: (self.listener.protocol.uses_tls())
                .then(|| (self.tls.clone(), self.listener.name.clone())),
        };
        HttpServer::listen(
            socket,
            Router::new().fallback(handle).with_state(Arc::new(self)),
            settings,
        )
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
        // A browser sends JSON to another origin only after asking, but a form without.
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
        Ok(self.registry.serve(&caller, &request).await)
    }

    async fn log_in(&self, head: &Parts, peer: &Peer) -> Result<Principal, Error> {
        // Listeners can be added and changed while the node runs, and may then secure it.
        let current = self.options.current().config.registry_listener();
        let is_secured = current.as_ref().is_ok_and(|it| it.needs_login);
        if current.is_err() || (is_secured && !self.listener.needs_login) {
            return Err(Error::store(
                "the listeners of the broker have changed; put them in its file, and restart it",
            ));
        }
        let Some(Authentication { sasl, stored }) = &self.sasl else {
            return match self.listener.needs_login && peer.principal == Principal::ANONYMOUS {
                true => Err(Error::unauthorized("a client certificate is needed")),
                false => Ok(peer.principal.clone()),
            };
        };
        let (scheme, credentials) = text_of(head, header::AUTHORIZATION)
            .split_once(' ')
            .unwrap_or_default();
        let checked = if scheme.eq_ignore_ascii_case("Bearer") {
            sasl.check_token(credentials.trim()).await
        } else if let Some((name, password)) =
            basic(credentials).filter(|_| scheme.eq_ignore_ascii_case("Basic"))
        {
            let (sasl, stored, turn) = (
                sasl.clone(),
                stored.clone(),
                PASSWORD_CHECKS.acquire().await,
            );
            let check = move || (sasl.check_password(&*stored, &name, &password), drop(turn)).0;
            tasks::spawn_blocking(check)
                .await
                .unwrap_or_else(|_| Err(Rejection::default()))
        } else {
            return Err(Error::unauthorized(
                "log in with a user and a password, or with a token",
            ));
        };
        let Rejection { user, cause, .. } = match checked {
            Ok(identity) => return Ok(identity.principal),
            Err(rejection) => rejection,
        };
        if let Some(line) = self.log_limit.admit() {
            warn!(peer = %peer.address, user, cause = &*cause, omitted = line.omitted, "a login at the schema registry has failed");
        }
        clock::sleep(sasl.failure_delay).await;
        Err(Error::unauthorized("the credentials are invalid"))
    }

    /// Clients ask for what does not exist, and try without a login, in their normal work.
    fn log_refusal(&self, head: &Parts, peer: &Peer, response: &Response) {
        if !matches!(response.status, 200 | 401 | 404)
            && let Some(line) = self.log_limit.admit()
        {
            let reason = String::from_utf8_lossy(&response.body[..response.body.len().min(400)]);
            let request = format!("{:.20} {:.200}", head.method.as_str(), head.uri.path());
            warn!(peer = %peer.address, request, reason = &*reason, omitted = line.omitted, "the schema registry refuses a request");
        }
    }
}

fn text_of(head: &Parts, name: HeaderName) -> &str {
    head.headers
        .get(name)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default()
}

fn basic(credentials: &str) -> Option<(String, String)> {
    let text = String::from_utf8(BASE64_STANDARD.decode(credentials.trim()).ok()?).ok()?;
    text.split_once(':')
        .map(|it| (it.0.to_owned(), it.1.to_owned()))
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
    if response.status == 401 && port.sasl.is_some() {
        set(
            header::WWW_AUTHENTICATE,
            "Basic realm=\"schema registry\", charset=\"UTF-8\"",
        );
    }
    out
}
