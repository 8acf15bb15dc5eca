//! Admits the requests to the port of the console, and makes their responses.
//!
//! A *call* is a `POST /api/NAME` of the page. The *controls* are the routes of `barnabas dev` that
//! act on its cluster, for example to start a broker.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::any;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::files;
use super::other_nodes::OtherSession;
use super::sessions::Sessions;
use super::settings::PortSettings;
use super::unsent::Unsent;
use crate::brokers::unavailable;
use crate::calls::{CALLS, Effect};
use crate::console::Console;
use crate::failure::{Answer, Failure};
use crate::values::parse;
use barnabas_base::logging::{info, warn};
use barnabas_http::{Credentials, Forbidden, HttpServer, Pages, Peer, SESSION_HEADER};
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::BoundSocket;
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::principal::Principal;
use barnabas_security::session::Caller;

const LOGGER: &str = "barnabas::console";

const CONNECTIONS_MAX: usize = 128;
/// The largest body of a call. A record of Kafka's default size limit fits in Base64. The body is
/// read only after the login has been checked.
const CALL_BYTES_MAX: usize = 2 << 20;
const LOGIN_BYTES_MAX: usize = 32 << 10;
const JSON: &str = "application/json";

/// The security headers of every response.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Returns the console of a broker that runs. Under `barnabas dev` it changes, and may be missing.
pub type ConsoleSource = Box<dyn Fn() -> Option<Arc<Console>> + Send + Sync>;

/// The HTTP side of a console: its settings, its sessions, and the console that executes calls.
pub struct ConsolePort {
    settings: PortSettings,
    source: ConsoleSource,
    pub(super) sessions: Sessions,
    unsent: Unsent,
    log_limit: LogLimit,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a user with a password, or a token"
)]
enum Login {
    Password { user: String, password: String },
    Token { token: String },
}

impl ConsolePort {
    pub fn new(settings: PortSettings, source: ConsoleSource) -> Arc<Self> {
        Arc::new(Self {
            settings,
            source,
            sessions: Sessions::default(),
            unsent: Unsent::new(),
            log_limit: LogLimit::default(),
        })
    }

    /// Opens a port that has only the console of one node.
    pub fn serve(
        settings: PortSettings,
        console: Arc<Console>,
        socket: BoundSocket,
    ) -> io::Result<HttpServer> {
        let tls = console.logins.tls();
        let node = console.shared.brokers.node();
        let port = Self::new(settings, Box::new(move || Some(console.clone())));
        if let Ok(node) = node {
            node.console_sessions
                .get_or_init(|| Arc::<Self>::downgrade(&port));
        }
        let router = Router::new().fallback(handle).with_state(port);
        HttpServer::serve_users(socket, router, tls, CONNECTIONS_MAX)
    }

    /// The routes of the console on a port that has others too. The page gets `controls` under
    /// `/api/controls`.
    pub fn routes_with(self: Arc<Self>, controls: Router) -> Router {
        let controls = controls.layer(from_fn_with_state(self.clone(), handle_control));
        let mut router = Router::new();
        for base in BTreeSet::from(["", &self.settings.base_path]) {
            let paths = ["", "/", "/page/{*file}", "/api/{call}"].map(|it| format!("{base}{it}"));
            for path in paths.iter().filter(|it| !it.is_empty()) {
                router = router.route(path, any(handle).with_state(self.clone()));
            }
            router = router.nest(&format!("{base}/api/controls"), controls.clone());
        }
        router
    }

    /// Serves a file of the page, one of the calls about sessions, or a call of `CALLS`.
    async fn respond(&self, head: &Parts, body: Body) -> Result<Response, Failure> {
        let not_found = || {
            Failure::new(
                "not_found",
                "The console has nothing here. Its page is at /, and at the path in console.base.path.",
            )
        };
        let path = self.own_path(head.uri.path());
        let Some(name) = path.strip_prefix("/api/") else {
            self.check_page(head, Pages::All)?;
            let file = files::find(path, &self.settings.base_path)
                .filter(|_| [Method::GET, Method::HEAD].contains(&head.method));
            let (content_type, bytes) = file.ok_or_else(|| not_found().with_status(404))?;
            return Ok(response(content_type, bytes.into()));
        };
        self.check_call(head)?;
        if head.method != Method::POST {
            return Err(Failure::invalid("A call needs the method POST.").with_status(405));
        }
        let answer = match name {
            "session" => self.describe_session(head).await?.to_string(),
            "login" => self.log_in(head, body).await?.to_string(),
            "logout" => {
                self.sessions.close(session_id(head));
                if let Some(session) =
                    self.other_session((self.source)().as_deref(), session_id(head))
                {
                    session.end().await?;
                }
                "{}".to_owned()
            }
            _ => {
                let call = CALLS.iter().find(|it| it.name == name);
                let call = call.ok_or_else(|| not_found().with_status(404))?;
                let console = self.console()?;
                let caller = self.caller(head, Some(&console)).await?;
                self.check_effect(call.effect)?;
                console
                    .execute(call, caller, read(body, CALL_BYTES_MAX).await?)
                    .await?
            }
        };
        Ok(response(JSON, self.unsent.admit(answer)?.into()))
    }

    /// Removes `console.base.path` from a path. A proxy may keep the base path, remove it, or
    /// replace it with a second slash.
    fn own_path<'a>(&self, path: &'a str) -> &'a str {
        let rest = path
            .strip_prefix(&self.settings.base_path)
            .filter(|it| it.is_empty() || it.starts_with('/'));
        let path = rest.unwrap_or(path);
        path.strip_prefix('/')
            .filter(|it| it.starts_with('/'))
            .unwrap_or(path)
    }

    /// Refuses a request with an unknown `Host`, or from a web page that `pages` excludes.
    fn check_page(&self, head: &Parts, pages: Pages) -> Result<(), Failure> {
        self.settings.guard.check(head, pages).map_err(|header| {
            let message = match header {
                Forbidden::Host => {
                    "The console does not know this host name. Use an IP address, or add the name \
                     to console.allowed.hosts. A proxy must pass on the header Host."
                }
                Forbidden::Origin | Forbidden::FetchSite => {
                    "The request comes from another web page. If that is this console behind a proxy, add \
                     its host name to console.allowed.hosts."
                }
            };
            Failure::new(header.code(), message).with_status(403)
        })
    }

    /// Refuses a call unless it comes from the console's own page, is JSON, and the port may be
    /// used.
    fn check_call(&self, head: &Parts) -> Result<(), Failure> {
        self.check_page(head, Pages::Own)?;
        let content_type = head.headers.get(header::CONTENT_TYPE);
        let essence = content_type.and_then(|it| it.to_str().ok()?.split(';').next());
        let is_json = essence.is_some_and(|it| it.trim().eq_ignore_ascii_case(JSON));
        if head.method != Method::GET && !is_json {
            let message = "A call needs the content type application/json.";
            return Err(Failure::invalid(message).with_status(415));
        }
        self.settings.check_open().map_err(Failure::closed)
    }

    fn check_effect(&self, effect: Effect) -> Result<(), Failure> {
        if self.settings.is_read_only && effect == Effect::Changes {
            Err(Failure::new(
                "read_only",
                "The console is read-only (console.read.only).",
            ))
        } else {
            Ok(())
        }
    }

    /// The controls can delete all data, so they need the permission that changes ACLs. While no
    /// broker runs, the last decision for the session holds, so that its user can start one.
    async fn admit_control(&self, head: &Parts) -> Result<(), Failure> {
        self.check_call(head)?;
        let console = (self.source)();
        let caller = self.caller(head, console.as_deref()).await?;
        self.check_effect(if head.method == Method::GET {
            Effect::Reads
        } else {
            Effect::Changes
        })?;
        let decision = console.map(|it| may_control(&it, caller)).transpose()?;
        let of_session = self.sessions.may_control(session_id(head), decision);
        if decision.unwrap_or(of_session || !self.settings.needs_login) {
            Ok(())
        } else {
            Err(Failure::new(
                "CLUSTER_AUTHORIZATION_FAILED",
                "The controls need the permission Alter on the cluster.",
            ))
        }
    }

    /// The session `id` if another node has opened it. Never under `barnabas dev`, where one port
    /// has the sessions of all nodes.
    fn other_session<'a>(
        &self,
        console: Option<&'a Console>,
        id: &'a str,
    ) -> Option<OtherSession<'a>> {
        OtherSession::new(console?, id).filter(|_| !self.settings.has_controls)
    }

    pub(super) fn console(&self) -> Result<Arc<Console>, Failure> {
        let none = || unavailable("No broker runs. Start one under Controls.").into();
        (self.source)().ok_or_else(none)
    }

    /// Identifies the user of a request: by certificate, by session, or as ANONYMOUS if no login is
    /// needed. `console` is `None` while no broker of `barnabas dev` runs.
    async fn caller(&self, head: &Parts, console: Option<&Console>) -> Result<Caller, Failure> {
        let peer = peer(head);
        let logins = console.map(|it| &it.logins);
        let checked = console.map_or(Ok(()), Console::check_logins);
        checked.map_err(Failure::closed)?;
        let principal = match logins {
            Some(it) if !it.takes_credentials() => it
                .without_credentials(peer)
                .map_err(Failure::login_needed)?,
            None if !self.settings.needs_login => Principal::ANONYMOUS,
            Some(_) | None => {
                let id = session_id(head);
                match self.other_session(console, id) {
                    Some(session) => session.check().await?,
                    None => self
                        .sessions
                        .check(id, logins)
                        .await
                        .map_err(Failure::login_needed)?,
                }
            }
        };
        let host = peer.address.ip().to_canonical();
        Ok(Caller { principal, host })
    }

    /// Answers the call `session`: who is logged in, how to log in, and what this console offers.
    async fn describe_session(&self, head: &Parts) -> Answer {
        let console = (self.source)();
        let (caller, refusal) = match self.caller(head, console.as_deref()).await {
            Err(failure) if failure.code != "login_needed" => return Err(failure),
            Err(failure) => (None, Some(failure.message)),
            Ok(caller) => (Some(caller), None),
        };
        let login = match (self.settings.needs_login, &console) {
            (false, _) => "none",
            (true, Some(it)) if !it.logins.takes_credentials() => "certificate",
            (true, _) => "password",
        };
        let takes_tokens = console.as_ref().is_some_and(|it| it.logins.takes_tokens());
        let user = caller.as_ref().map(|it| it.principal.to_string());
        let ctx = console
            .zip(caller)
            .and_then(|(console, caller)| console.context(caller).ok());
        let has_registry = match &ctx {
            Some(ctx) => ctx.registry().await.is_some(),
            None => false,
        };
        Ok(json!({
            "login": login,
            "takesTokens": takes_tokens,
            "readOnly": self.settings.is_read_only,
            "hasControls": self.settings.has_controls,
            "hasRegistry": has_registry,
            "hasMirrors": ctx.as_ref().is_some_and(|it| it.sees_mirrors()),
            "node": ctx.as_ref().map(|it| it.node.node_id.0),
            "clusterId": ctx.as_ref().map(|it| &it.node.cluster_id),
            "version": if user.is_some() { env!("CARGO_PKG_VERSION") } else { "" },
            "user": user,
            "refusal": refusal,
        }))
    }

    async fn log_in(&self, head: &Parts, body: Body) -> Answer {
        // The reason for a malformed call could quote the password.
        let malformed = |_| {
            Failure::invalid("A login has a user with a password, or a token.").with_status(400)
        };
        let credentials = match parse(&read(body, LOGIN_BYTES_MAX).await?).map_err(malformed)? {
            Login::Password { user, password } => Credentials::Password(user, password),
            Login::Token { token } => Credentials::Token(token),
        };
        let checked = self
            .console()?
            .logins
            .check(credentials.clone(), peer(head))
            .await;
        let principal = checked.map_err(|why| {
            Failure::new("login_failed", format_args!("The login has failed: {why}."))
        })?;
        info!(peer = %peer(head).address, principal = principal.to_string(), "a user has logged in at the console");
        let node = self.console()?.shared.brokers.node()?.node_id;
        let id = self
            .sessions
            .open(node, principal.clone(), (credentials, peer(head).clone()));
        let host = peer(head).address.ip().to_canonical();
        let decision = may_control(&*self.console()?, Caller { principal, host });
        self.sessions.may_control(&id, decision.ok());
        Ok(json!({"session": id}))
    }

    /// Builds the response for a failure. Those with the status 200 or 404 are not logged: the page
    /// shows them to its user, and a broker logs its own refusals.
    fn refuse(&self, head: &Parts, failure: &Failure) -> Response {
        if !matches!(failure.status, 200 | 404)
            && let Some(line) = self.log_limit.admit()
        {
            let request = format!("{:.20} {:.200}", head.method.as_str(), head.uri.path());
            warn!(peer = %peer(head).address, request, reason = failure.message, omitted = line.omitted, "the console refuses a request");
        }
        let accepted = head
            .headers
            .get(header::ACCEPT)
            .and_then(|it| it.to_str().ok());
        let mut response = if accepted.is_some_and(|it| it.contains("text/html")) {
            response("text/plain; charset=utf-8", failure.message.clone().into())
        } else {
            response(JSON, failure.to_json().to_string().into())
        };
        *response.status_mut() =
            StatusCode::from_u16(failure.status).unwrap_or(StatusCode::BAD_REQUEST);
        response
    }
}

pub(super) async fn handle(State(port): State<Arc<ConsolePort>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let response = Box::pin(port.respond(&head, body)).await;
    protect(response.unwrap_or_else(|failure| port.refuse(&head, &failure)))
}

async fn handle_control(
    State(port): State<Arc<ConsolePort>>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    protect(match Box::pin(port.admit_control(&head)).await {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(failure) => port.refuse(&head, &failure),
    })
}

/// Whether a user may use the controls, which needs Alter on the cluster.
fn may_control(console: &Console, caller: Caller) -> Result<bool, Failure> {
    Ok(console
        .context(caller)?
        .permissions
        .allow(Operation::Alter, Resource::Cluster))
}

fn peer(head: &Parts) -> &Peer {
    head.extensions
        .get()
        .expect("the server adds the peer to each request")
}

/// The session id of a request; empty without one. The page sends it in its own header, since a
/// proxy with a login may need `Authorization`. Pages of earlier releases send it there.
fn session_id(head: &Parts) -> &str {
    let text = |name: &str| head.headers.get(name)?.to_str().ok();
    text(SESSION_HEADER)
        .or_else(|| text("authorization")?.strip_prefix("Bearer "))
        .unwrap_or_default()
}

async fn read(body: Body, bytes_max: usize) -> Result<Bytes, Failure> {
    let message = format!(
        "The call is incomplete, or has more than {} KiB.",
        bytes_max >> 10
    );
    to_bytes(body, bytes_max)
        .await
        .map_err(|_| Failure::invalid(message).with_status(413))
}

fn response(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Adds the security headers to a response.
fn protect(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response.headers_mut().insert(
            HeaderName::from_static(name),
            HeaderValue::from_static(value),
        );
    }
    response
}
