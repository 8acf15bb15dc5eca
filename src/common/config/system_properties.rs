//! The system properties of Java that the variable `KAFKA_OPTS` sets with `-Dname=value`.

use super::raw_options::RawOptions;

/// The variable with options for the Java virtual machine of Kafka's scripts.
pub const VARIABLE: &str = "KAFKA_OPTS";

/// A second such variable, which is meant for JMX.
pub const JMX_VARIABLE: &str = "KAFKA_JMX_OPTS";

/// The path of the file with JAAS sections.
pub const JAAS_FILE: &str = "java.security.auth.login.config";

/// The URLs from which keys and tokens may be fetched, separated by commas.
pub const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// The properties for the certificates that HTTPS trusts, each with the option of the same meaning.
pub const TRUST_STORE: [(&str, &str); 3] = [
    ("javax.net.ssl.trustStore", "ssl.truststore.location"),
    (
        "javax.net.ssl.trustStorePassword",
        "ssl.truststore.password",
    ),
    ("javax.net.ssl.trustStoreType", "ssl.truststore.type"),
];

/// The properties for the proxies of requests to an issuer of tokens.
const PROXIES: [&str; 5] = [
    "http.proxyHost",
    "http.proxyPort",
    "https.proxyHost",
    "https.proxyPort",
    "http.nonProxyHosts",
];

/// The properties in the value of the variable, which Kafka's scripts split at white space.
pub fn parse(value: &str) -> RawOptions {
    RawOptions(value.split_whitespace().filter_map(property).collect())
}

/// Whether the value of the variable has other words than the properties above.
pub fn has_unused_words(value: &str) -> bool {
    let is_used = |name: &str| {
        [JAAS_FILE, ALLOWED_URLS].contains(&name)
            || PROXIES.contains(&name)
            || TRUST_STORE.iter().any(|it| it.0 == name)
    };
    let mut words = value.split_whitespace();
    words.any(|word| property(word).is_none_or(|(name, _)| !is_used(&name)))
}

/// Replaces each `${name}` in a value of a JAAS file, as Java does. `None` if one is not set.
pub(crate) fn expand(text: &str, properties: &RawOptions) -> Option<String> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        expanded.push_str(before);
        expanded.push_str(properties.get(name)?);
        rest = after;
    }
    Some(expanded + rest)
}

fn property(word: &str) -> Option<(String, String)> {
    // The list form of a compose file leaves the quotes in the value.
    let quotes = ['"', '\''];
    let (name, value) = word
        .trim_start_matches(quotes)
        .strip_prefix("-D")?
        .split_once('=')?;
    Some((name.to_owned(), value.trim_matches(quotes).to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_found_among_other_options() {
        let value = "\"-Xmx1G -Dsecret=a=b\n -Djava.security.auth.login.config=/etc/jaas.conf\"";
        let properties = parse(value);
        assert_eq!(properties[JAAS_FILE], "/etc/jaas.conf");
        assert_eq!(expand("<${secret}>${", &properties).unwrap(), "<a=b>${");
        assert_eq!(expand("${other}", &properties), None);
        assert!(has_unused_words(value));
        assert!(!has_unused_words("-Djava.security.auth.login.config=x"));
    }
}
