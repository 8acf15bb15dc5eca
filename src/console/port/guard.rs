//! Refuses the requests that another web page can cause. Loopback does not keep these out, since the
//! browser runs on the same machine.
//!
//! | a foreign page could | so a request needs |
//! |---|---|
//! | point its own name at this port, and read the responses (DNS rebinding) | a `Host` that it cannot own |
//! | send a request without reading the response | the own `Origin` or none, and no foreign `Sec-Fetch-Site` |
//! | send a form from a browser without these headers | the content type of JSON |

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method};

use crate::failure::Failure;

/// Checks a request for a file, to which other pages may link.
pub(super) fn check_origin(head: &Parts, names: &[String]) -> Result<(), Failure> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let host = hosts
        .next()
        .filter(|_| hosts.next().is_none())
        .map_or("", text);
    // A target with a host replaces the header (RFC 9112, 3.2.2).
    let has_same_target = head.uri.authority().is_none_or(|it| it == host);
    if !is_allowed(host, names) || !has_same_target {
        let message = "The console does not know this host name. Use an IP address, or add the name to \
            console.allowed.hosts.";
        return Err(forbidden("forbidden_host", message));
    }
    // The scheme may differ behind a proxy that ends TLS.
    let is_own = |origin| {
        let origin = text(origin).split_once("://");
        origin.is_some_and(|it| matches!(it.0, "http" | "https") && it.1.eq_ignore_ascii_case(host))
    };
    match head.headers.get_all(ORIGIN).iter().all(is_own) {
        true => Ok(()),
        false => Err(foreign_page()),
    }
}

/// Checks a call.
pub(super) fn check_call(head: &Parts, names: &[String]) -> Result<(), Failure> {
    check_origin(head, names)?;
    // The value "none" stands for an address that the user has typed.
    let mut sites = head.headers.get_all("sec-fetch-site").iter();
    if sites.any(|it| it != "same-origin" && it != "none") {
        return Err(foreign_page());
    }
    let content_type = head.headers.get(CONTENT_TYPE).map_or("", text);
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    match head.method == Method::GET || essence.eq_ignore_ascii_case("application/json") {
        true => Ok(()),
        false => Err(
            Failure::invalid("A call needs the content type application/json.").with_status(415),
        ),
    }
}

fn foreign_page() -> Failure {
    let message = "The request comes from another web page. A proxy must pass on the header Host.";
    forbidden("forbidden_origin", message)
}

fn forbidden(code: &'static str, message: &str) -> Failure {
    Failure::new(code, message).with_status(403)
}

fn text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or_default()
}

/// The port is ignored, because a container's port is published under another number.
fn is_allowed(authority: &str, names: &[String]) -> bool {
    let with_port = authority
        .rsplit_once(':')
        .filter(|it| it.1.parse::<u16>().is_ok());
    let host = with_port.map_or(authority, |it| it.0);
    let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    bracketed.is_some_and(|it| it.parse::<Ipv6Addr>().is_ok())
        || host.parse::<Ipv4Addr>().is_ok()
        || host.eq_ignore_ascii_case("localhost")
        || (!host.is_empty() && names.iter().any(|it| it.eq_ignore_ascii_case(host)))
}
