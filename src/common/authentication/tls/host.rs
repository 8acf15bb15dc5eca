//! Whether a certificate is issued for a host, by the rules of Java's `HostnameChecker`.

use std::net::IpAddr;

use rustls::pki_types::ServerName;

use super::certificate::{AlternativeName, Certificate};
use super::distrust::Distrust;

/// The number of names that an error lists.
const LISTED_NAMES_MAX: usize = 10;

/// Checks that a certificate names the host.
pub(super) fn check(certificate: &Certificate<'_>, host: &ServerName<'_>) -> Result<(), Distrust> {
    let alternatives = certificate.alternative_names();
    let addresses = alternatives.iter().filter_map(AlternativeName::address);
    let hosts = alternatives.iter().filter_map(AlternativeName::host);
    let hosts = hosts.chain(common_name_as_host(certificate));
    let is_named = match host {
        ServerName::DnsName(host) => hosts.clone().any(|name| matches(name, host.as_ref())),
        ServerName::IpAddress(host) => addresses.clone().any(|it| it == IpAddr::from(*host)),
        _ => false,
    };
    if is_named {
        return Ok(());
    }
    let names = hosts.map(|name| name.escape_debug().to_string());
    let names = names.chain(addresses.map(|address| address.to_string()));
    let names: Vec<_> = names.take(LISTED_NAMES_MAX).collect();
    Err(Distrust::WrongHost {
        host: host.to_str().into_owned(),
        names: if names.is_empty() {
            "no host".to_owned()
        } else {
            names.join(", ")
        },
    })
}

/// The common name, if it stands for a host because no alternative name does.
pub(super) fn common_name_as_host<'a>(certificate: &Certificate<'a>) -> Option<&'a str> {
    let names = certificate.alternative_names();
    let has_host = names.iter().any(|it| it.kind == AlternativeName::DNS_NAME);
    let name = certificate.common_name().filter(|_| !has_host);
    name.filter(|name| name.parse::<IpAddr>().is_err())
}

/// Whether a name has the syntax of a host name, unlike `Jane Doe`.
pub(super) fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    })
}

/// Whether `host` matches a name in a certificate. A `*` in the first of several labels matches any
/// characters within that label.
pub(super) fn matches(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    match (name.split_once('.'), host.split_once('.')) {
        (Some((pattern, domain)), Some((label, parent))) => {
            domain == parent && matches_label(pattern, label)
        }
        _ => name == host,
    }
}

/// Matches one label against a pattern with any number of `*` wildcards.
fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((first, after)) = pattern.split_once('*') else {
        return pattern == label;
    };
    let (middle, last) = after.rsplit_once('*').unwrap_or(("", after));
    let rest = label.strip_prefix(first).and_then(|rest| {
        let mut parts = middle.split('*');
        parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    });
    rest.is_some_and(|rest| rest.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_stand_for_parts_of_the_first_label() {
        for (name, host) in [
            ("*.kafka-headless", "kafka-0.kafka-headless"),
            ("kafka-*.acme.test", "Kafka-0.ACME.test."),
            ("*-0.acme.test", "kafka-0.acme.test"),
            ("k*f*-*.acme.test", "kafka-0.acme.test"),
            ("kafka*.acme.test", "kafka.acme.test"),
            ("LOCALHOST", "localhost"),
        ] {
            assert!(matches(name, host), "{name} {host}");
        }
        for (name, host) in [
            ("*", "localhost"),
            ("*.", "localhost"),
            ("local*", "localhost"),
            ("*.acme.test", "acme.test"),
            ("*.acme.test", "a.b.acme.test"),
            ("*.*.test", "a.acme.test"),
            ("a.*.test", "a.acme.test"),
            ("kafka-*.acme.test", "my-kafka-0.acme.test"),
            ("ab*ba.test", "aba.test"),
            ("kafka.test", "kafka-0.test"),
        ] {
            assert!(!matches(name, host), "{name} {host}");
        }
    }
}
