//! Fuzz targets for the files and values of the configuration.

use std::convert::Infallible;

use crate::{BrokerConfig, OptionValues, broker, jaas, properties, system_properties};
use barnabas_os::fuzz_target;

#[test]
fn configuration() {
    let node = include_bytes!("testdata/described.properties");
    let topic = b"cleanup.policy=compact,delete\nretention.ms=5\ncompression.type=zstd";
    let mut seeds = vec![fuzz_target::join(&[node, topic])];
    // The fuzzer could hardly guess the names of the options.
    for keys in crate::broker_keys::BROKER_KEYS.chunks(8) {
        let lines = keys
            .iter()
            .map(|it| format!("#{}={}\n", it.name, it.default_text().unwrap_or("1")));
        seeds.push([node, String::from_iter(lines).as_bytes()].concat());
    }
    fuzz_target::run("configuration", &seeds, read_options);
}

/// The input has the file of a node, and the options of a topic.
fn read_options(input: &[u8]) -> bool {
    let [node, topic] = fuzz_target::split(input).map(String::from_utf8_lossy);
    properties::broken_continuations(&node);
    if properties::parse(&node).is_err() || properties::parse(&topic).is_err() {
        return false;
    }
    let pairs = properties::parse_pairs(&node);
    let values = properties::last_values(&pairs);
    broker::find_warnings(&values);
    let Ok((config, _)) = BrokerConfig::from_properties(&pairs) else {
        return false;
    };
    let _ = config.for_listener("PLAINTEXT", Some("PLAIN"));
    let _ = config.connections_per_address();
    config.super_users();
    config.topic_config(&read_values(&topic)).is_ok()
}

fn read_values(text: &str) -> OptionValues {
    properties::last_values(&properties::parse_pairs(text))
}

#[test]
fn jaas_and_placeholders() {
    let file = br#"KafkaServer { a.Module required user="x\"y" /* c */ key='${file:/a:b}'; }; // -Da="b c""#;
    fuzz_target::run("jaas_and_placeholders", &[file.to_vec()], read_jaas);
}

fn read_jaas(input: &[u8]) -> bool {
    let text = &String::from_utf8_lossy(input);
    system_properties::parse(text);
    properties::placeholder_providers(text);
    properties::option_of_variable(text);
    let mut look_up = |_: &str, _: &str, key: &str| Ok::<_, Infallible>(Some(key.to_owned()));
    let _ = properties::replace_placeholders(text, &mut look_up);
    let quoted = format!("S {{ M required password={}; }};", jaas::quote(text));
    assert!(jaas::parse_file(&quoted).is_ok(), "{quoted}");
    jaas::parse_file(text).is_ok()
}
