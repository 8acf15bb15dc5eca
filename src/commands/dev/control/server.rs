//! The port of the control API and of the console, and the table of the API's routes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state, map_request};
use axum::response::IntoResponse;
use axum::routing::get;

use super::error::ApiError;
use super::json::refuse_fields;
use super::route::Route;
use super::{clock, faults, leaders, leases, nodes, report, requests, reset, sessions, wait};
use crate::cluster::Cluster;
use barnabas_base::logging::{info, warn};
use barnabas_config::listeners::HttpAddress;
use barnabas_http::{Answer, Forbidden, Guard, HttpServer, Pages, Question};
use barnabas_os::net::BoundSocket;
use barnabas_web_console::{ConsolePort, PortSettings};

const LOGGER: &str = "barnabas::console";

const PREFIX: &str = "/test";
/// At this limit, a new connection would replace that of a lease, so it leaves much room for others.
const CONNECTIONS_MAX: usize = 4 * leases::LEASES_MAX;
const OPENAPI: &str = include_str!("../../../../docs/reference/control-api.json");

/// All routes.
fn routes() -> Vec<Route> {
    let document = async || ([(CONTENT_TYPE, "application/json")], OPENAPI);
    let mut routes = vec![Route::new(Method::GET, "/openapi.json", document)];
    routes.extend(faults::routes());
    routes.extend(nodes::routes());
    routes.extend(requests::routes());
    routes.extend(reset::routes());
    routes.extend(clock::routes());
    routes.extend(leaders::routes());
    routes.extend(sessions::routes());
    routes.extend(wait::routes());
    routes.extend(leases::routes());
    routes.extend(report::routes());
    routes
}

/// The port of the control API. It is closed until the cluster is ready.
pub(crate) struct ControlServer {
    socket: BoundSocket,
    address: SocketAddr,
    own_names: Vec<String>,
}

impl ControlServer {
    /// Binds the port without listening on it yet. The `Host` header of a request may be one of
    /// `own_names`, or the host of `given`.
    pub(crate) async fn bind(given: &HttpAddress, mut own_names: Vec<String>) -> io::Result<Self> {
        let socket = HttpServer::bind(given).await?;
        own_names.push(given.host.clone());
        Ok(Self {
            address: socket.local_addr()?,
            socket,
            own_names,
        })
    }

    /// Whether other machines may reach the port.
    pub(crate) fn is_public(&self) -> bool {
        !self.address.ip().is_loopback()
    }

    /// The URL to which the paths of the routes are appended.
    pub(crate) fn url(&self) -> String {
        format!("{}{PREFIX}", self.origin())
    }

    fn origin(&self) -> String {
        if self.address.ip().is_unspecified() {
            format!("http://localhost:{}", self.address.port())
        } else {
            format!("http://{}", self.address)
        }
    }

    /// Returns the routes of the console, and the guard that checks the `Host` and browser headers
    /// of all requests on this port.
    fn console(&self, cluster: &Arc<Cluster>) -> io::Result<(Router, Guard)> {
        let settings = PortSettings::new(cluster.broker_config(), self.address.ip());
        let mut settings = settings.map_err(|why| io::Error::other(why.message))?;
        match settings.check_open() {
            Ok(()) => info!("serving the console at {}/", self.origin()),
            Err(why) => warn!("the page at {}/ is closed, because {why}", self.origin()),
        }
        settings.guard.names.extend(self.own_names.iter().cloned());
        settings.guard.allows_private_names = true;
        let brokers = cluster.clone();
        let guard = settings.guard.clone();
        let source = move || brokers.running_brokers().iter().find_map(|it| it.console());
        let port = ConsolePort::new(settings, Box::new(source));
        let controls = router("").with_state(cluster.clone());
        Ok((port.routes_with(controls), guard))
    }

    pub(crate) fn serve(self, cluster: Arc<Cluster>) -> io::Result<HttpServer> {
        let mut router = router(PREFIX);
        let (console, guard) = self.console(&cluster)?;
        // The health checks always succeed: the port opens only when the cluster is ready, and it
        // still counts as ready while a test stops nodes.
        for question in [Question::Live, Question::Ready] {
            let answer = async move || Answer::unless(question, Vec::new()).to_string();
            router = router.route(question.path(), get(answer));
        }
        let router = router
            .fallback(async || {
                let message =
                    "the control URL ends in /test, and /test/openapi.json lists the paths";
                ApiError::not_found(message)
            })
            .method_not_allowed_fallback(async || {
                let message = "/test/openapi.json lists the methods of each path";
                ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "wrong_method", message)
            })
            .layer(from_fn_with_state(guard, refuse_pages));
        let router = router.with_state(cluster).merge(console);
        HttpServer::serve(self.socket, router, CONNECTIONS_MAX)
    }
}

/// Builds the router of all routes under `prefix`. A route refuses a query unless it reads one, and
/// a body with fields unless its method is POST.
fn router(prefix: &str) -> Router<Arc<Cluster>> {
    let mut router = Router::new();
    for route in routes() {
        let handler = if route.has_query {
            route.handler
        } else {
            route.handler.route_layer(map_request(refuse_query))
        };
        let handler = if route.method == Method::POST {
            handler
        } else {
            handler.route_layer(map_request(refuse_fields))
        };
        router = router.route(&format!("{prefix}{}", route.path), handler);
    }
    router
}

/// Refuses requests that come from a web page, even from that of the console, because this API has
/// no authentication.
async fn refuse_pages(guard: State<Guard>, request: Request, next: Next) -> impl IntoResponse {
    let (head, body) = request.into_parts();
    let response = match guard.check(&head, Pages::None) {
        Ok(()) => Ok(next.run(Request::from_parts(head, body)).await),
        Err(header) => Err(forbidden(header)),
    };
    let no_sniffing = (X_CONTENT_TYPE_OPTIONS, "nosniff");
    ([no_sniffing, (CACHE_CONTROL, "no-store")], response)
}

fn forbidden(header: Forbidden) -> ApiError {
    let message = match header {
        Forbidden::Host => {
            "the header Host must have an IP address, a name without a dot, or a name of \
             --allow-host"
        }
        Forbidden::Origin => {
            "the request has the header Origin, and web pages may not use this API"
        }
        Forbidden::FetchSite => {
            "the header Sec-Fetch-Site shows a web page, which may not use this API"
        }
    };
    ApiError::new(StatusCode::FORBIDDEN, header.code(), message)
}

async fn refuse_query(request: Request) -> Result<Request, ApiError> {
    match request.uri().query() {
        None | Some("") => Ok(request),
        Some(_) => Err(ApiError::invalid("this path takes no query")),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_openapi_document_has_exactly_the_routes() {
        let document: Value = serde_json::from_str(OPENAPI).unwrap();
        let mut described = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            let operations = item.as_object().unwrap().iter();
            for (method, operation) in operations.filter(|(key, _)| *key != "parameters") {
                let mut parameters = operation["parameters"].as_array().into_iter().flatten();
                let has_query = parameters.any(|it| it["in"] == "query");
                described.insert((path.clone(), method.to_uppercase(), has_query));
            }
        }
        let row = |it: Route| (it.path.to_owned(), it.method.to_string(), it.has_query);
        assert_eq!(described, routes().into_iter().map(row).collect());
    }

    #[test]
    fn every_reference_of_the_openapi_document_has_a_target() {
        let document: Value = serde_json::from_str(OPENAPI).unwrap();
        for rest in OPENAPI.split("\"#").skip(1) {
            let pointer = rest.split('"').next().unwrap();
            assert!(document.pointer(pointer).is_some(), "{pointer}");
        }
    }
}
