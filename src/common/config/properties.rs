//! The sources of options: `server.properties` in the format of `java.util.Properties`, the
//! `KAFKA_*` variables of the official image, the defaults of a single node, and placeholders.

use super::OptionValues;

/// One entry of a properties file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Property {
    /// The line on which the entry begins, counted from 1.
    pub(crate) line: usize,
    pub name: String,
    pub value: String,
}

/// A `\u` that is not followed by four hexadecimal digits. Java rejects the whole file for it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {line}: a backslash before u needs four hexadecimal digits after it: write \\\\ where a \
     backslash is meant"
)]
pub struct MalformedEscape {
    pub(crate) line: usize,
}

/// Parses a properties file like `java.util.Properties`, but returns repeated names repeatedly.
pub fn parse(text: &str) -> Result<Vec<Property>, MalformedEscape> {
    let property = |(line, text): &(usize, String)| {
        let (name, value) = split_property(text).ok_or(MalformedEscape { line: *line })?;
        Ok(Property {
            line: *line,
            name,
            value,
        })
    };
    logical_lines(text).iter().map(property).collect()
}

/// Parses a valid properties file into names and values.
#[cfg(any(test, feature = "sim"))]
#[allow(clippy::unwrap_used, reason = "only tests run this code")]
pub fn parse_pairs(text: &str) -> Vec<(String, String)> {
    let properties = parse(text).unwrap().into_iter();
    properties
        .map(|property| (property.name, property.value))
        .collect()
}

/// The last value of each name.
pub fn last_values(properties: &[(String, String)]) -> OptionValues {
    properties.iter().cloned().collect()
}

/// The text of a file with these options. Names must need no escapes, and values lose leading blanks.
pub fn to_text(options: &OptionValues) -> String {
    String::from_iter(
        options
            .iter()
            .map(|(name, value)| format!("{name}={}\n", escape(value))),
    )
}

pub(crate) fn escape(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('\n', "\\n")
        .replace('\r', "\\r")
}

/// Replaces every `${provider:path:key}` and `${provider:key}` with the result of `look_up` for the
/// provider, the path and the key. Placeholders without a result stay unchanged.
pub fn replace_placeholders<E>(
    text: &str,
    look_up: &mut impl FnMut(&str, &str, &str) -> Result<Option<String>, E>,
) -> Result<String, E> {
    let mut resolved = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        resolved.push_str(before);
        let found = after.split_once('}').and_then(|(inside, tail)| {
            let (provider, place) = inside.split_once(':')?;
            let (path, key) = place.split_once(':').unwrap_or(("", place));
            Some((look_up(provider, path, key).transpose()?, tail))
        });
        match found {
            Some((value, tail)) => {
                resolved.push_str(&value?);
                rest = tail;
            }
            None => {
                resolved.push_str("${");
                rest = after;
            }
        }
    }
    resolved.push_str(rest);
    Ok(resolved)
}

/// The names of the providers in the placeholders of a value.
pub fn placeholder_providers(text: &str) -> Vec<&str> {
    let insides = text.split("${").skip(1);
    let providers = insides.filter_map(|rest| Some(rest.split_once('}')?.0.split_once(':')?.0));
    providers.collect()
}

/// Joins continued lines, drops comments and blank lines, and numbers the results by first line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (at, line) in physical_lines(text).enumerate() {
        let line = line.trim_start_matches(WHITESPACE);
        // A line that contains only a backslash does not continue on the next line.
        let begun = open.take().filter(|(_, part)| !part.is_empty());
        if begun.is_none() && (line.is_empty() || line.starts_with(['#', '!'])) {
            continue;
        }
        let (number, mut whole) = begun.unwrap_or_else(|| (at + 1, String::new()));
        match strip_continuation(line) {
            Some(part) => {
                whole.push_str(part);
                open = Some((number, whole));
            }
            None => {
                whole.push_str(line);
                lines.push((number, whole));
            }
        }
    }
    lines.extend(open.filter(|(_, part)| !part.is_empty()));
    lines
}

/// The numbers of lines that end in whitespace after a backslash. The backslash then escapes the
/// whitespace and does not continue the line, which is easily overlooked.
pub fn broken_continuations(text: &str) -> Vec<usize> {
    let is_broken = |line: &str| {
        let bare = line.trim_end_matches(WHITESPACE);
        let is_comment = line.trim_start_matches(WHITESPACE).starts_with(['#', '!']);
        bare.len() < line.len() && !is_comment && strip_continuation(bare).is_some()
    };
    let lines = physical_lines(text).zip(1..);
    lines
        .filter(|(line, _)| is_broken(line))
        .map(|(_, number)| number)
        .collect()
}

/// The lines as an editor counts them. CR LF is a single line end.
pub(super) fn physical_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest.take()?;
        let Some((line, _)) = text.split_once(['\n', '\r']) else {
            return Some(text);
        };
        let end = text.get(line.len()..).unwrap_or_default();
        let after = end.strip_prefix("\r\n").or_else(|| end.get(1..));
        rest = after;
        Some(line)
    })
}

/// Removes the backslash at the end of a continued line; `None` if the line is not continued.
fn strip_continuation(line: &str) -> Option<&str> {
    let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
    (backslashes % 2 == 1).then(|| &line[..line.len() - 1])
}

/// Splits a line at the first `=`, `:` or whitespace; `None` if an escape is malformed.
fn split_property(line: &str) -> Option<(String, String)> {
    let mut escaped = false;
    let mut end = line.len();
    for (at, c) in line.char_indices() {
        if !escaped && (c == '=' || c == ':' || WHITESPACE.contains(&c)) {
            end = at;
            break;
        }
        escaped = c == '\\' && !escaped;
    }
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start_matches(WHITESPACE);
    let rest = rest
        .strip_prefix(['=', ':'])
        .unwrap_or(rest)
        .trim_start_matches(WHITESPACE);
    Some((unescape(key)?, unescape(rest)?))
}

fn unescape(text: &str) -> Option<String> {
    // Characters above U+FFFF are written as two escapes, which only UTF-16 can combine.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            units.extend(c.encode_utf16(&mut [0; 2]).iter());
            continue;
        }
        let Some(escaped) = rest.next() else { break };
        match escaped {
            'u' => {
                units.push(parse_code_unit(rest.as_str().get(..4)?)?);
                rest.nth(3);
            }
            't' => units.push(u16::from(b'\t')),
            'n' => units.push(u16::from(b'\n')),
            'r' => units.push(u16::from(b'\r')),
            'f' => units.push(0xc),
            plain => units.extend(plain.encode_utf16(&mut [0; 2]).iter()),
        }
    }
    Some(String::from_utf16_lossy(&units))
}

fn parse_code_unit(digits: &str) -> Option<u16> {
    // `from_str_radix` would also accept a sign.
    let all_digits = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    all_digits.then(|| u16::from_str_radix(digits, 16).ok())?
}

const WHITESPACE: [char; 3] = [' ', '\t', '\u{c}'];

/// Variables of the official image that begin with `KAFKA_` but do not set an option.
const NON_OPTION_VARIABLES: [&str; 14] = [
    "KAFKA_HOME",
    "KAFKA_VERSION",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_JMX_HOSTNAME",
    CREATE_TOPICS,
    CREATE_TOPICS_SEPARATOR,
];

/// The variables with which the image wurstmeister/kafka creates topics.
pub const CREATE_TOPICS: &str = "KAFKA_CREATE_TOPICS";
pub const CREATE_TOPICS_SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

/// The option that an environment variable sets: one `_` stands for a dot, two for `_`, three for
/// `-` (the rule of `kafka.docker.KafkaDockerWrapper`).
pub fn option_of_variable(name: &str) -> Option<String> {
    let rest = name.strip_prefix("KAFKA_")?;
    if NON_OPTION_VARIABLES.contains(&name) {
        return None;
    }
    if let Some(option) = option_of_bitnami_variable(rest) {
        return Some(option);
    }
    // Bitnami's image keeps the underscore in the names of these two listeners.
    let of_bitnami = name.strip_prefix(BITNAMI_PREFIX).map(|rest| {
        let rest = rest.replace("NAME_SASL_SSL_", "NAME_SASL__SSL_");
        rest.replace("NAME_SASL_PLAINTEXT_", "NAME_SASL__PLAINTEXT_")
    });
    let rest = of_bitnami.as_deref().unwrap_or(rest);
    Some(
        rest.to_lowercase()
            .replace('_', ".")
            .replace("...", "-")
            .replace("..", "_"),
    )
}

/// Whether this variable wins over another one for the same option. The `KAFKA_CFG_*` variables do,
/// because Bitnami's image reads only these, so they are the ones that an operator has tested.
pub fn takes_precedence(variable: &str) -> bool {
    variable.starts_with(BITNAMI_PREFIX)
}

/// Parses the value of an environment variable, which has Java's escapes as in the official image.
/// A value with line breaks stays one value; the image would read further options from it.
pub(crate) fn parse_variable_value(text: &str) -> Result<String, MalformedEscape> {
    let mut properties = parse(&format!("variable={text}"))?;
    match (properties.pop(), properties.is_empty()) {
        (Some(only), true) => Ok(only.value),
        _ => Ok(text.to_owned()),
    }
}

/// The options of a node without a file: those of the official image, but with a listener that only
/// this machine can reach, and with data in the working directory. The controller needs no
/// listener, because no other node connects to it. Replication factors are not among them, since a
/// node without a file may also be a member of a cluster.
pub(crate) fn single_node_defaults() -> Vec<(String, String)> {
    let pair = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    SINGLE_NODE_DEFAULTS.iter().map(pair).collect()
}

/// Adds [`single_node_defaults`] for options that are not given. If any option about addresses is
/// given, no default of such an option is added, because they depend on each other.
pub fn with_single_node_defaults(given: &[(String, String)]) -> Vec<(String, String)> {
    let names = |name: &str| given.iter().any(|(given, _)| given == name);
    let own_addresses = ADDRESS_OPTIONS.iter().any(|name| names(name));
    let own_id = names("broker.id");
    let mut all = single_node_defaults();
    all.retain(|(name, _)| !(own_addresses && ADDRESS_OPTIONS.contains(&name.as_str())));
    all.retain(|(name, _)| !(own_id && name == "node.id"));
    all.retain(|(name, _)| !(names("log.dir") && name == "log.dirs"));
    all.extend_from_slice(given);
    all
}

/// Whether the configuration files of Kafka set the option to this value.
pub(super) fn is_image_default(name: &str, value: &str) -> bool {
    SINGLE_NODE_DEFAULTS.contains(&(name, value))
}

/// The data directory of a node without a file.
pub const DEFAULT_DATA_DIR: &str = "barnabas-data";

const SINGLE_NODE_DEFAULTS: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("listeners", "PLAINTEXT://localhost:9092"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("num.network.threads", "3"),
    ("num.io.threads", "8"),
    ("socket.send.buffer.bytes", "102400"),
    ("socket.receive.buffer.bytes", "102400"),
    ("socket.request.max.bytes", "104857600"),
    ("log.dirs", DEFAULT_DATA_DIR),
    ("num.partitions", "1"),
    ("num.recovery.threads.per.data.dir", "1"),
    ("log.retention.hours", "168"),
    ("log.segment.bytes", "1073741824"),
    ("log.retention.check.interval.ms", "300000"),
];

const ADDRESS_OPTIONS: &[&str] = &[
    "listeners",
    "advertised.listeners",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
    "listener.security.protocol.map",
    "controller.listener.names",
    "process.roles",
];

/// The prefix with which Bitnami's image sets any option.
pub(super) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The option that one of Bitnami's own variables sets, by the variable's name without `KAFKA_`.
pub(super) fn option_of_bitnami_variable(name: &str) -> Option<String> {
    match name {
        "KRAFT_CLUSTER_ID" => Some("cluster.id".to_owned()),
        "TLS_CLIENT_AUTH" => Some("ssl.client.auth".to_owned()),
        _ => {
            let listener = name.strip_prefix("TLS_")?.strip_suffix("_CLIENT_AUTH")?;
            let listener = listener.to_lowercase();
            Some(format!("listener.name.{listener}.ssl.client.auth"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse_pairs(text)
    }

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn separators_are_equals_colon_or_blanks() {
        let text = "a=1\nb: 2\nc 3\nd = 4 \n  e\t:\t5\nf\ng==7\nh=\n";
        let expected = [
            pair("a", "1"),
            pair("b", "2"),
            pair("c", "3"),
            pair("d", "4 "),
            pair("e", "5"),
            pair("f", ""),
            pair("g", "=7"),
            pair("h", ""),
        ];
        assert_eq!(pairs(text), expected);
    }

    #[test]
    fn comments_and_blank_lines_are_dropped() {
        assert_eq!(pairs("# a=1\n ! b=2\n\n\r\nc=3#4\r\n"), [pair("c", "3#4")]);
    }

    #[test]
    fn a_backslash_continues_the_line_and_two_do_not() {
        assert_eq!(
            pairs("a=1,\\\n   2,\\\n#3\nb=x\\\\\nc=y"),
            [pair("a", "1,2,#3"), pair("b", "x\\"), pair("c", "y")]
        );
        assert_eq!(pairs("a=1\\"), [pair("a", "1")]);
    }

    #[test]
    fn a_windows_line_end_is_one_line_end() {
        let text = "log.dirs=/a,\\\r\n  /b\r\nnode.id=1\r\n";
        assert_eq!(
            pairs(text),
            [pair("log.dirs", "/a,/b"), pair("node.id", "1")]
        );
        let text = "a=1,\\\r2\rb=3";
        assert_eq!(pairs(text), [pair("a", "1,2"), pair("b", "3")]);
        // Two line ends enclose an empty line, which ends a continued line.
        assert_eq!(pairs("a=1\\\n\nb=2"), [pair("a", "1"), pair("b", "2")]);
        assert_eq!(pairs("\\\n# a=1\nb=2\n\\"), [pair("b", "2")]);
    }

    #[test]
    fn properties_have_the_number_of_their_first_line() {
        let text = "# one\r\n\r\na=1\\\r\n  2\r\nb=3";
        let lines: Vec<_> = parse(text)
            .unwrap()
            .iter()
            .map(|property| property.line)
            .collect();
        assert_eq!(lines, [3, 5]);
    }

    #[test]
    fn whitespace_after_a_final_backslash_is_detected() {
        let text = "log.dirs=/a,\\ \n  /b\n# c\\ \na=1\\\\ \nb=2\\\n 3";
        assert_eq!(broken_continuations(text), [1]);
        assert_eq!(pairs(text)[..2], [pair("log.dirs", "/a, "), pair("/b", "")]);
    }

    #[test]
    fn errors_for_malformed_escapes_name_the_line() {
        for text in [r"a=C:\users", r"a=\u12", r"a=\u+123", r"\uxyzw=1"] {
            let refused = parse(&format!("b=1\n{text}\n"));
            assert_eq!(refused, Err(MalformedEscape { line: 2 }), "{text}");
        }
    }

    #[test]
    fn the_value_of_a_variable_has_javas_escapes() {
        for (text, value) in [
            (r"CN=(.*?)\\.com", r"CN=(.*?)\.com"),
            ("  3 ", "3 "),
            ("PLAINTEXT://:1\n", "PLAINTEXT://:1"),
            ("A://:1,\\\n  B://:2", "A://:1,B://:2"),
            ("A://:1,\nB://:2", "A://:1,\nB://:2"),
            ("", ""),
        ] {
            assert_eq!(parse_variable_value(text).unwrap(), value, "{text:?}");
        }
        assert!(parse_variable_value(r"\users").is_err());
    }

    #[test]
    fn escapes_are_resolved_in_keys_and_values() {
        let text = r"a\:b\=c\ d=\u00e9\t\q\\n\uD83D\uDE00";
        assert_eq!(pairs(text), [pair("a:b=c d", "é\tq\\n😀")]);
    }

    #[test]
    fn placeholders_are_replaced_by_values_of_providers() {
        let mut look_up = |provider: &str, path: &str, key: &str| match (provider, path, key) {
            ("env", "", "ID") => Ok(Some("7".to_owned())),
            ("file", "/etc/secrets", "pw") => Ok(Some("secret".to_owned())),
            ("file", ..) => Err("unreadable"),
            _ => Ok(None),
        };
        for (text, resolved) in [
            ("${env:ID}", "7"),
            ("a${env:ID}b${file:/etc/secrets:pw}", "a7bsecret"),
            ("${env:UNSET} ${env:ID}", "${env:UNSET} 7"),
            ("${vault:x:y}", "${vault:x:y}"),
            ("$ {env:ID} ${env:ID", "$ {env:ID} ${env:ID"),
        ] {
            assert_eq!(replace_placeholders(text, &mut look_up).unwrap(), resolved);
        }
    }

    #[test]
    fn environment_variables_set_options() {
        for (name, option) in [
            ("KAFKA_NODE_ID", Some("node.id")),
            (
                "KAFKA_LISTENER_NAME_EXT___1_SSL_KEY",
                Some("listener.name.ext-1.ssl.key"),
            ),
            ("KAFKA_A__B", Some("a_b")),
            ("KAFKA_JMX_PORT", Some("jmx.port")),
            ("KAFKA_CFG_LOG_DIRS", Some("log.dirs")),
            ("KAFKA_KRAFT_CLUSTER_ID", Some("cluster.id")),
            ("KAFKA_TLS_CLIENT_AUTH", Some("ssl.client.auth")),
            (
                "KAFKA_TLS_IN_CLIENT_AUTH",
                Some("listener.name.in.ssl.client.auth"),
            ),
            ("KAFKA_OPTS", None),
            ("CLUSTER_ID", None),
        ] {
            assert_eq!(option_of_variable(name).as_deref(), option, "{name}");
        }
    }

    #[test]
    fn a_given_address_removes_all_default_addresses() {
        let all = with_single_node_defaults(&[pair("listeners", "IN://:1")]);
        assert!(!all.iter().any(|(name, _)| name == "advertised.listeners"));
        assert!(all.contains(&pair("node.id", "1")));
    }
}
