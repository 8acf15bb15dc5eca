//! Fuzz targets for the files and values of the configuration.

use std::convert::Infallible;

use crate::broker_keys::BROKER_KEYS;
use crate::client_metrics::CLIENT_METRICS_KEYS;
use crate::group::GROUP_KEYS;
use crate::remote_store::StoreLocation;
use crate::topic::TOPIC_KEYS;
use crate::{BrokerConfig, OptionValues, broker, encoding, jaas, listeners, properties};
use crate::{client_metrics, system_properties};
use barnabas_os::fuzz_target;

#[test]
fn configuration() {
    let node = include_bytes!("testdata/described.properties");
    let topic = b"cleanup.policy=compact,delete\nretention.ms=5\ncompression.type=zstd";
    let mut seeds = vec![fuzz_target::join(&[node, topic])];
    // The fuzzer could hardly guess the names of the options.
    for keys in BROKER_KEYS.chunks(8) {
        let lines = keys
            .iter()
            .map(|it| format!("#{}={}\n", it.name, it.default_text().unwrap_or("1")));
        seeds.push([node, String::from_iter(lines).as_bytes()].concat());
    }
    for text in [
        "KAFKA_CFG_LISTENER_NAME_SASL_SSL_A__B___C",
        "a\\u00e9\\ud83d\\ude00\\t\\\n  ${file:/a:b} ${env:c}",
    ] {
        seeds.push(fuzz_target::join(&[node, b"", text.as_bytes()]));
    }
    fuzz_target::run("configuration", &seeds, read_options);
}

/// The input has the file of a node, the options of a topic, and a text from the environment.
fn read_options(input: &[u8]) -> bool {
    let [node, topic, variable] = fuzz_target::split(input);
    read_variable(&String::from_utf8_lossy(variable));
    let node = encoding::decode(node).text;
    let topic = String::from_utf8_lossy(topic);
    properties::broken_continuations(&node);
    if properties::parse(&node).is_err() || properties::parse(&topic).is_err() {
        return false;
    }
    let pairs = properties::parse_pairs(&node);
    let values = properties::last_values(&pairs);
    broker::find_warnings(&values);
    let _ = BrokerConfig::from_properties(&properties::with_single_node_defaults(&pairs));
    let Ok((config, _)) = BrokerConfig::from_properties(&pairs) else {
        return false;
    };
    let _ = config.for_listener("PLAINTEXT", Some("PLAIN"));
    let _ = config.connections_per_address();
    config.super_users();
    config.topic_config(&read_values(&topic)).is_ok()
}

/// Reads a text as the name of a variable, and as its value.
fn read_variable(text: &str) {
    properties::option_of_variable(text);
    let _ = properties::parse_variable_value(text);
    properties::placeholder_providers(text);
    let mut look_up = |_: &str, _: &str, key: &str| Ok::<_, Infallible>(Some(key.to_owned()));
    let _ = properties::replace_placeholders(text, &mut look_up);

    let options = OptionValues::from([("name".to_owned(), format!("-{text}"))]);
    assert_eq!(read_values(&properties::to_text(&options)), options);
}

fn read_values(text: &str) -> OptionValues {
    properties::last_values(&properties::parse_pairs(text))
}

#[test]
fn option_values() {
    let seeds = [
        "by_duration:P1DT2H3M4.5S",
        "0:1,2:3",
        "client_id=a.*,client_software_name=b",
        "PLAINTEXT://[::1]:1,SSL://:2,SASL_SSL://host:3",
        "[::1]:8080",
        "-1.5e3",
        "true",
        "s3://bucket/prefix",
        "abfss://container@account.dfs.core.windows.net/prefix",
    ];
    fuzz_target::run("option_values", &seeds.map(Vec::from), read_value);
}

/// Tries the input as the value of every option, which a client can do with most of them.
fn read_value(input: &[u8]) -> bool {
    let text = &String::from_utf8_lossy(input);
    let mut is_accepted = false;
    let tables = [BROKER_KEYS, TOPIC_KEYS, GROUP_KEYS, CLIENT_METRICS_KEYS];
    for key in tables.into_iter().flatten() {
        // DescribeConfigs returns a value in this form, and tools send it back.
        if let Ok(value) = key.parse(text) {
            is_accepted |= key.parse(&value.to_text()).is_ok();
        }
    }
    read_listeners(text);
    if let Ok(address) = text.parse::<listeners::HttpAddress>() {
        assert!(
            address
                .to_string()
                .parse::<listeners::HttpAddress>()
                .is_ok()
        );
    }
    let _ = StoreLocation::parse(text);
    let _ = client_metrics::parse_match(&[text.to_string()], &client_metrics::is_plausible_pattern);
    is_accepted
}

/// Valid addresses must survive being printed, and a node must accept or refuse them as its own.
fn read_listeners(text: &str) {
    let Ok(endpoints) = listeners::parse_endpoints(text) else {
        return;
    };
    let printed = listeners::print_endpoints(&endpoints);
    let read_again = listeners::parse_endpoints(&printed).unwrap();
    assert_eq!(read_again.len(), endpoints.len());
    let options = [("listeners".to_owned(), printed)];
    if let Ok((config, _)) = BrokerConfig::from_properties(&options) {
        config.endpoints.listeners_without_host();
        for endpoint in &config.endpoints.listeners {
            assert!(config.endpoints.protocol(&endpoint.listener).is_some());
        }
    }
}

#[test]
fn jaas_files() {
    let file =
        br#"KafkaServer { a.Module required user="x\"y" /* c */ key='${a}'; }; // -Da="b c""#;
    let option = br#"a.Module optional user=ann password="\101\n${a}";"#;
    fuzz_target::run("jaas_files", &[file.to_vec(), option.to_vec()], read_jaas);
}

/// Reads the input as a JAAS file, as `sasl.jaas.config`, and as `KAFKA_OPTS`.
fn read_jaas(input: &[u8]) -> bool {
    let text = &String::from_utf8_lossy(input);
    system_properties::has_unused_words(text);
    system_properties::expand(text, &system_properties::parse(text));
    let quoted = format!("M required password={};", jaas::quote(text));
    assert!(jaas::parse_option(&quoted).is_ok(), "{quoted}");
    jaas::parse_file(text).is_ok() | jaas::parse_option(text).is_ok()
}
