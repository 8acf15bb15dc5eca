//! Tests of files and variables with common mistakes and unusual encodings.

use super::encoding::decode;
use super::origin::*;
use super::{BrokerConfig, properties};

fn file(text: &str) -> Vec<Setting> {
    settings_from_file(&decode(text.as_bytes()), "f").unwrap()
}

fn variable(name: &str, value: &str) -> Setting {
    setting_from_variable(name, value).unwrap().unwrap()
}

fn pairs(settings: &[Setting]) -> Vec<(String, String)> {
    let pair = |setting: &Setting| (setting.name.clone(), setting.value.clone());
    settings.iter().map(pair).collect()
}

/// The error with which a node refuses to start with these options.
fn refusal(settings: &[Setting]) -> String {
    let error = BrokerConfig::from_properties(&pairs(settings)).unwrap_err();
    explain_error(&error, settings)
}

fn choose_directory(text: &str, there: &[(&str, DirectoryState)]) -> (String, Vec<String>) {
    let mut settings = file(text);
    let presence = |path: &str| {
        let found = there.iter().find(|(name, _)| *name == path);
        found.map_or(DirectoryState::Missing, |(_, presence)| *presence)
    };
    let messages = choose_directories(&mut settings, &presence);
    (settings[0].value.clone(), messages)
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (text, expected) in [
        (
            "\nnum.partitions=many",
            "Invalid value many for configuration num.partitions: Not a number of type INT \
             (num.partitions: line 2 of f; a number consists of digits, without units or separators)",
        ),
        (
            "num.partitions=\"3\"",
            "Invalid value \"3\" for configuration num.partitions: Not a number of type INT \
             (num.partitions: line 1 of f, where the quotation marks belong to the value)",
        ),
        (
            "num.partitions=3 # a few",
            "Invalid value 3 # a few for configuration num.partitions: Not a number of type INT \
             (num.partitions: line 1 of f, where the comment belongs to the value: it needs a line of \
             its own)",
        ),
        (
            "node.id=1\nbroker.id=2",
            "You must set `node.id` to the same value as `broker.id` (node.id: line 1 of f; broker.id: \
             line 2 of f)",
        ),
        (
            "create.topic.policy.class.name=com.acme.Policy",
            "Invalid value com.acme.Policy for configuration create.topic.policy.class.name: \
             Class com.acme.Policy could not be found (create.topic.policy.class.name: line 1 of \
             f; no Java class can be loaded: remove the option to start without the class)",
        ),
    ] {
        assert_eq!(refusal(&file(text)), expected, "{text}");
    }
    let invisible = refusal(&file("num.partitions=3\u{a0}"));
    assert!(
        invisible.contains("line 1 of f, where the character U+00A0"),
        "{invisible}"
    );
}

#[test]
fn errors_name_the_variable_that_overrides_the_file() {
    let mut settings = file("num.partitions=3");
    settings.push(variable("KAFKA_NUM_PARTITIONS", "0"));
    let refusal = refusal(&settings);
    assert!(
        refusal.contains("(num.partitions: KAFKA_NUM_PARTITIONS)"),
        "{refusal}"
    );
}

#[test]
fn suspicious_values_cause_warnings() {
    let text = "broker.rack=\"a\"\nssl.key.password=\"secret\"\nbroker.rack=b # east\n\
                num.partitions=3\nbroker.rack=${RACK}";
    assert_eq!(
        value_warnings(&file(text)),
        [
            "broker.rack (line 1 of f): the quotation marks belong to the value",
            "broker.rack (line 3 of f): the comment belongs to the value: it needs a line of its own",
            "broker.rack (line 5 of f): ${...} is not replaced, because no provider in \
             config.providers has a value for it",
        ]
    );
}

#[test]
fn unknown_options_are_named_with_a_similar_known_one() {
    let settings = [
        file("no.such.key=1\nNum.Partitions=2\n\u{a0}log.dirs=/x\nadvertised.host.name=a"),
        vec![
            variable("KAFKA_NODE_IDS", "1"),
            variable("KAFKA_LOG__DIRS", "/y"),
        ],
    ]
    .concat();
    let names: Vec<String> = settings
        .iter()
        .map(|setting| describe_unknown_option(&setting.name, &settings))
        .collect();
    assert_eq!(
        names,
        [
            "no.such.key (line 1 of f)",
            "Num.Partitions (line 2 of f, did you mean num.partitions?)",
            "\\u{a0}log.dirs (line 3 of f, did you mean log.dirs?)",
            "advertised.host.name (line 4 of f, did you mean advertised.listeners?)",
            "node.ids (KAFKA_NODE_IDS, did you mean node.id?)",
            "log_dirs (KAFKA_LOG__DIRS, did you mean log.dirs?)",
        ]
    );
}

#[test]
fn variables_in_lower_case_are_detected() {
    assert_eq!(
        option_of_lower_case_variable("kafka_num_partitions"),
        Some("num.partitions")
    );
    assert_eq!(
        option_of_lower_case_variable("Kafka_Log_Dirs"),
        Some("log.dirs")
    );
    for other in ["KAFKA_NUM_PARTITIONS", "kafka_home", "MY_NODE_ID", "kafka"] {
        assert_eq!(option_of_lower_case_variable(other), None, "{other}");
    }
}

#[test]
fn an_existing_directory_decides_how_its_name_is_decoded() {
    let text = "log.dirs=/data/données";
    let utf8 = "/data/données";
    let java = "/data/donnÃ©es";
    for (there, chosen) in [
        (vec![], utf8),
        (vec![(utf8, DirectoryState::Exists)], utf8),
        (vec![(java, DirectoryState::Exists)], java),
        (
            vec![
                (utf8, DirectoryState::Exists),
                (java, DirectoryState::Exists),
            ],
            utf8,
        ),
        (
            vec![
                (utf8, DirectoryState::Exists),
                (java, DirectoryState::Formatted),
            ],
            java,
        ),
    ] {
        let (directory, messages) = choose_directory(text, &there);
        assert_eq!(directory, chosen, "{there:?}");
        let message = &messages[0];
        assert!(message.contains(utf8) || chosen == utf8, "{message}");
        assert!(
            message.contains("(line 1 of f)") && message.contains(java),
            "{message}"
        );
    }
    // Java and this broker read an escape in the same way.
    let (directory, messages) = choose_directory(
        "log.dirs=/data/donn\\u00e9es",
        &[(java, DirectoryState::Exists)],
    );
    assert_eq!((directory.as_str(), messages.len()), (utf8, 0));
}

#[test]
fn quotation_marks_around_directories_are_removed() {
    for (text, chosen) in [
        ("log.dirs=\"/a\"", "/a"),
        ("log.dirs=\"/a,/b\"", "/a,/b"),
        ("log.dirs='/a', '/b' # disks", "/a,/b"),
    ] {
        assert_eq!(choose_directory(text, &[]).0, chosen);
    }
    let (directory, messages) =
        choose_directory("log.dirs=\"/a\"", &[("\"/a\"", DirectoryState::Formatted)]);
    assert_eq!(directory, "\"/a\"");
    assert!(messages[0].contains("/a holds no data"), "{messages:?}");
    assert_eq!(
        choose_directory("log.dirs=/a, /b", &[]),
        ("/a, /b".to_owned(), Vec::new())
    );
}

#[test]
fn listeners_are_derived_if_the_default_cannot_serve_the_advertised_ones() {
    let derived = |settings: &[Setting]| derive_listeners(settings).map(|setting| setting.value);
    let both = "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092";
    let advertised = variable("KAFKA_ADVERTISED_LISTENERS", both);
    assert_eq!(
        derived(std::slice::from_ref(&advertised)).as_deref(),
        Some("PLAINTEXT://:29092,PLAINTEXT_HOST://:9092")
    );
    let own = variable("KAFKA_LISTENERS", "PLAINTEXT://:1");
    assert_eq!(derived(&[own, advertised]), None);
    // A container may map the advertised port to the default port.
    assert_eq!(
        derived(&[variable(
            "KAFKA_ADVERTISED_LISTENERS",
            "PLAINTEXT://h:19092"
        )]),
        None
    );
    // Kafka derives no listeners from an option in a file.
    assert_eq!(
        derived(&file(&format!("advertised.listeners={both}"))),
        None
    );
}

#[test]
fn files_in_windows_format_are_parsed() {
    let text = "\u{feff}process.roles=broker,controller\r\nlog.dirs=/a,\\\r\n  /b\r\n";
    let settings = file(text);
    let expected = properties::parse_pairs("process.roles=broker,controller\nlog.dirs=/a,/b\n");
    assert_eq!(pairs(&settings), expected);
}
