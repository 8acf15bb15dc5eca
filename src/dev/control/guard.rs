//! Refuses the requests that a web page can cause. The loopback interface does not keep these out,
//! since the browser runs on the same machine.
//!
//! A browser names a page in `Origin`, except in requests that only read. It marks these with
//! `Sec-Fetch-Site`, but only for HTTPS and loopback. A page can read responses only from its own host,
//! whose name it may point at this machine (DNS rebinding). So `Host` must be something that no owner
//! of a public domain controls.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, HOST, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::error::ApiError;

/// Domains that the public DNS does not have, as in `host.docker.internal`.
const PRIVATE_SUFFIXES: [&str; 2] = [".localhost", ".internal"];
const HOST_BYTES_MAX: usize = 253;

/// The names that the user has given to this machine.
pub(super) type OwnNames = Arc<[String]>;

/// Checks that a text is a host name or an IP address, and removes the brackets around the latter.
pub fn parse_host(text: &str) -> Result<String, &'static str> {
    let bracketed = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    if let Ok(ip) = bracketed.unwrap_or(text).parse::<Ipv6Addr>() {
        return Ok(ip.to_string());
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    match (1..=HOST_BYTES_MAX).contains(&text.len()) && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("write a host name or an IP address, without a port"),
    }
}

/// Passes a request on unless a web page may have sent it.
pub(super) async fn guard(State(names): State<OwnNames>, request: Request, next: Next) -> Response {
    let mut response = match check(&request, &names) {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn check(request: &Request, names: &[String]) -> Result<(), ApiError> {
    let forbidden = |code, message| Err(ApiError::new(StatusCode::FORBIDDEN, code, message));
    if request.headers().contains_key(ORIGIN) {
        let message = "the request has the header Origin, and web pages may not use this API";
        return forbidden("forbidden_origin", message);
    }
    // The value "none" stands for an address that the user has typed.
    let mut sites = request.headers().get_all("sec-fetch-site").iter();
    if sites.any(|site| site != "none") {
        let message = "the header Sec-Fetch-Site shows a web page, which may not use this API";
        return forbidden("forbidden_origin", message);
    }
    let mut hosts = request.headers().get_all(HOST).iter();
    let host = hosts.next().filter(|_| hosts.next().is_none());
    // A target with a host replaces the header (RFC 9112, 3.2.2).
    let target = request.uri().authority();
    let has_allowed_target = target.is_none_or(|it| is_allowed(it.as_str(), names));
    match host.and_then(|it| it.to_str().ok()) {
        Some(host) if is_allowed(host, names) && has_allowed_target => Ok(()),
        Some(_) | None => forbidden(
            "forbidden_host",
            "the header Host must have an IP address, a name without a dot, or a name of \
             --allow-host",
        ),
    }
}

/// The port is ignored, because a container's port is published under another number.
fn is_allowed(authority: &str, names: &[String]) -> bool {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|it| it.is_ascii_digit()) => host,
        Some(_) | None => authority,
    };
    parse_host(&host.to_ascii_lowercase()).is_ok_and(|host| {
        host.parse::<IpAddr>().is_ok()
            || !host.contains('.')
            || PRIVATE_SUFFIXES.iter().any(|it| host.ends_with(it))
            || names.iter().any(|name| name.eq_ignore_ascii_case(&host))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_outside_of_the_public_dns_are_allowed() {
        let names = ["CI.example.com".to_owned()];
        for host in [
            "localhost",
            "LocalHost:9404",
            "127.0.0.1:32771",
            "[::1]",
            "[::1]:9404",
            "my_kafka-1:9404",
            "host.docker.internal:1",
            "ci.example.com:80",
        ] {
            assert!(is_allowed(host, &names), "{host}");
        }
        for host in [
            "",
            ":9404",
            "example.com",
            "example.:9404",
            "localhost.example.com",
            "127.0.0.1.example.com:9404",
            "x.ci.example.com",
            "notlocalhost.com:9404",
            "example.com:80@localhost",
            "localhost:x",
            "[example.com]:1",
        ] {
            assert!(!is_allowed(host, &names), "{host}");
        }
    }
}
