//! Refuses the requests that a foreign web page can cause. Loopback does not keep these out, since the
//! browser runs on the same machine.
//!
//! | a foreign page could | so a request needs |
//! |---|---|
//! | point its own name at this port, and read the responses (DNS rebinding) | a `Host` that it cannot own |
//! | send a request without reading the response | no foreign `Origin` or `Sec-Fetch-Site` |
//! | send a form from a browser without these headers | the content type of JSON, which the handlers check |

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::http::HeaderValue;
use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;

/// Domains that the public DNS does not have, as in `host.docker.internal`.
const PRIVATE_SUFFIXES: [&str; 2] = [".localhost", ".internal"];
/// The header in which the page of the console sends its session. A browser lets no other origin send it.
pub const SESSION_HEADER: &str = "barnabas-session";
const HOST_BYTES_MAX: usize = 253;

/// Checks the `Host`, `Origin` and `Sec-Fetch-Site` headers of the requests to one port.
#[derive(Clone)]
pub struct Guard {
    /// The host names that a request may have, besides `localhost` and IP addresses.
    pub names: Vec<String>,
    /// Whether names outside of the public DNS pass too, such as those of containers. A neighbour in
    /// the local network could own one, so only `barnabas dev` allows them.
    pub allows_private_names: bool,
}

/// The web pages that may request a path.
#[derive(Clone, Copy, PartialEq)]
pub enum Pages {
    None,
    Own,
    /// For files that are the same on each node, and change nothing.
    All,
}

/// The header for which a request is refused.
#[derive(Clone, Copy)]
pub enum Forbidden {
    Host,
    Origin,
    FetchSite,
}

impl Guard {
    /// Fails if the request names a host that is not allowed, or comes from a web page that `pages`
    /// excludes.
    pub fn check(&self, head: &Parts, pages: Pages) -> Result<(), Forbidden> {
        let mut hosts = head.headers.get_all(HOST).iter().map(text);
        let host = hosts.next().unwrap_or_default();
        // A target with a host replaces the header (RFC 9112, 3.2.2).
        let has_two = hosts.next().is_some() || head.uri.authority().is_some_and(|it| it != host);
        if has_two || !self.allows(host) {
            return Err(Forbidden::Host);
        }
        if pages == Pages::All {
            return Ok(());
        }
        // The scheme may differ behind a proxy that ends TLS.
        let is_own = |origin| {
            let (scheme, rest) = text(origin).split_once("://").unwrap_or_default();
            matches!(scheme, "http" | "https")
                && (rest.eq_ignore_ascii_case(host) || self.is_behind_proxy(head, rest, host))
        };
        let mut origins = head.headers.get_all(ORIGIN).iter();
        if origins.any(|it| pages == Pages::None || !is_own(it)) {
            return Err(Forbidden::Origin);
        }
        // The value "none" stands for an address that the user has typed.
        let mut sites = head.headers.get_all("sec-fetch-site").iter();
        let is_allowed =
            sites.all(|site| site == "none" || (pages == Pages::Own && site == "same-origin"));
        is_allowed.then_some(()).ok_or(Forbidden::FetchSite)
    }

    /// Whether a request whose `origin` differs from its `host` comes from the console's own page
    /// through a proxy. Many proxies replace `Host`, or drop its port. `SESSION_HEADER` shows that
    /// the request has stayed within its origin. That origin must also have a name that an attacker
    /// cannot point at the proxy.
    fn is_behind_proxy(&self, head: &Parts, origin: &str, host: &str) -> bool {
        // Any other allowed host counts only if the browser reports `same-origin`. A proxy that
        // answers CORS preflights could otherwise let a page at any IP address send the header.
        let is_attested = head
            .headers
            .get("sec-fetch-site")
            .is_some_and(|it| it == "same-origin");
        let name = without_port(origin);
        let has_other_port =
            name.eq_ignore_ascii_case(without_port(host)) && name.len() < host.len();
        head.headers.contains_key(SESSION_HEADER)
            && (name.eq_ignore_ascii_case(host)
                || (self.has_name(name) && !has_other_port)
                || (is_attested && self.allows(origin)))
    }

    fn has_name(&self, host: &str) -> bool {
        !host.is_empty() && self.names.iter().any(|it| it.eq_ignore_ascii_case(host))
    }

    /// Whether a host is an IP address or an allowed name. The port is ignored, because a
    /// container's port is published under another number.
    fn allows(&self, authority: &str) -> bool {
        let host = without_port(authority).to_ascii_lowercase();
        let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let is_private =
            !host.contains('.') || PRIVATE_SUFFIXES.iter().any(|it| host.ends_with(it));
        bracketed.is_some_and(|it| it.parse::<Ipv6Addr>().is_ok())
            || host.parse::<Ipv4Addr>().is_ok()
            || host == "localhost"
            || self.has_name(&host)
            || (self.allows_private_names && is_private && parse_host(&host).is_ok())
    }
}

impl Forbidden {
    /// The member `error` of the response.
    pub fn code(self) -> &'static str {
        match self {
            Self::Host => "forbidden_host",
            Self::Origin | Self::FetchSite => "forbidden_origin",
        }
    }
}

/// Checks that a text is a host name or an IP address, and removes the brackets around the latter.
pub fn parse_host(text: &str) -> Result<String, &'static str> {
    let bracketed = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    if let Ok(ip) = bracketed.unwrap_or(text).parse::<Ipv6Addr>() {
        return Ok(ip.to_string());
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    if (1..=HOST_BYTES_MAX).contains(&text.len()) && text.chars().all(is_plain) {
        Ok(text.to_owned())
    } else {
        Err("write a host name or an IP address, without a port")
    }
}

/// The host in a name that may have a scheme, a port and a path, as people copy it from a browser.
pub fn host_of_url(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |it| it.1);
    without_port(rest.split('/').next().unwrap_or_default())
}

fn without_port(authority: &str) -> &str {
    let with_port = authority
        .rsplit_once(':')
        .filter(|it| it.1.parse::<u16>().is_ok());
    with_port.map_or(authority, |it| it.0)
}

fn text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_outside_of_the_public_dns_are_allowed() {
        let guard = Guard {
            names: vec!["CI.example.com".to_owned()],
            allows_private_names: true,
        };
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
            assert!(guard.allows(host), "{host}");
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
            assert!(!guard.allows(host), "{host}");
        }
    }
}
