//! Chooses the proxy for a request by Java's system properties (`DefaultProxySelector`).

use reqwest::Url;

use barnabas_base::logging::warn;
use barnabas_config::OptionValues;

const LOGGER: &str = "barnabas::security::sasl::oauth::proxies";

/// These hosts need no proxy, unless `http.nonProxyHosts` is set and empty.
const LOCAL_HOSTS: &str = "localhost|127.*|[::1]|0.0.0.0|[::]";

/// The proxy for one scheme, with its exceptions.
#[derive(Clone)]
pub(super) struct Proxies {
    proxy: Option<Url>,
    /// The hosts that need no proxy: patterns separated by `|`, each of which may begin or end with
    /// `*`.
    direct_hosts: String,
}

impl Proxies {
    pub(super) fn read(properties: &OptionValues, scheme: &str) -> Self {
        let get = |name: &str| properties.get(name).filter(|it| !it.is_empty());
        let default_port = if scheme == "https" { "443" } else { "80" };
        let port = get(&format!("{scheme}.proxyPort")).map_or(default_port, String::as_str);
        let proxy = get(&format!("{scheme}.proxyHost")).and_then(|host| {
            let url = if host.contains(':') && !host.starts_with('[') {
                format!("http://[{host}]:{port}")
            } else {
                format!("http://{host}:{port}")
            };
            let parsed = Url::parse(&url);
            parsed
                .inspect_err(|error| warn!(%error, "{scheme}.proxyHost is ignored"))
                .ok()
        });
        if proxy.is_none() && get("socksProxyHost").is_some() {
            warn!("requests to the issuer of tokens ignore socksProxyHost: set {scheme}.proxyHost");
        }
        let direct_hosts = match properties.get("http.nonProxyHosts").map(String::as_str) {
            Some("") => String::new(),
            listed => format!(
                "{}|{LOCAL_HOSTS}",
                listed.unwrap_or_default().to_lowercase()
            ),
        };
        Self {
            proxy,
            direct_hosts,
        }
    }

    pub(super) fn for_host(&self, host: &str) -> Option<Url> {
        let is_direct = self.direct_hosts.split('|').any(|pattern| {
            let text = pattern.trim_matches('*');
            match (pattern.starts_with('*'), pattern.ends_with('*')) {
                (true, true) => host.contains(text),
                (true, false) => host.ends_with(text),
                (false, true) => host.starts_with(text),
                (false, false) => host == text,
            }
        });
        self.proxy.clone().filter(|_| !is_direct)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_config::system_properties;

    #[test]
    fn a_proxy_serves_its_scheme_except_for_listed_and_local_hosts() {
        let listed = "-Dhttp.nonProxyHosts=*.Example|10.*";
        for (more, scheme, host, expected) in [
            ("", "https", "a.example", Some("http://proxy:443/")),
            ("-Dhttps.proxyPort=1", "https", "a", Some("http://proxy:1/")),
            ("", "http", "a.example", None),
            (listed, "https", "a.example", None),
            (listed, "https", "10.0.0.1", None),
            (listed, "https", "localhost", None),
            (
                "-Dhttp.nonProxyHosts=",
                "https",
                "localhost",
                Some("http://proxy:443/"),
            ),
        ] {
            let properties = system_properties::parse(&format!("-Dhttps.proxyHost=proxy {more}"));
            let proxy = Proxies::read(&properties, scheme).for_host(host);
            assert_eq!(proxy.as_ref().map(Url::as_str), expected, "{more} {host}");
        }
    }
}
