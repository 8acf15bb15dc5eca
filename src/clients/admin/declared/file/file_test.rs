//! Files as people write and save them, and files that are meant to do harm.

use std::fs;
use std::path::Path;

use super::{LocalNode, read};
use crate::declared::plan::Plan;
use crate::declared::resources::Resources;
use crate::declared::state::ClusterState;
use barnabas_config::BrokerConfig;
use barnabas_config::properties::with_single_node_defaults;
use barnabas_os::testkit::TempDir;
use barnabas_security::fuzz;

const SAMPLE: &str = "\
# The shop
topics:
  orders: {partitions: 6, replicas: 1, config: {cleanup.policy: compact}}
  audit:
    config:
      retention.ms: 604800000
      preallocate: true
users:
  zoë:
    password: sécret
    mechanisms: SCRAM-SHA-512
    acls:
      - {topic: orders, operations: [Read, describe_configs]}
      - {group: billing-, prefixed: true, operations: Read, host: '::1', deny: True}
quotas:
  - {user: <default>, client_id: shop, producer_byte_rate: 1024}
";

pub(crate) fn lone_node() -> BrokerConfig {
    BrokerConfig::from_properties(&with_single_node_defaults(&[]))
        .unwrap()
        .0
}

/// Each topic as `name partitions replicas option=value`, with 0 for a default.
pub(crate) fn describe_topics(resources: &Resources) -> Vec<String> {
    let topics = resources.topics.iter().map(|topic| {
        let counts = [topic.partitions, topic.replicas].map(|it| it.unwrap_or(0).to_string());
        let options = topic
            .options
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        Vec::from_iter(
            [topic.name.clone()]
                .into_iter()
                .chain(counts)
                .chain(options),
        )
        .join(" ")
    });
    topics.collect()
}

pub(crate) fn parse(text: &str) -> Result<Resources, Vec<String>> {
    super::parse(text, Path::new("f"), None, &super::read_text)
}

fn read_bytes(bytes: &[u8]) -> Result<Resources, Vec<String>> {
    let dir = TempDir::new();
    fs::write(dir.path().join("f"), bytes).unwrap();
    read(&dir.path().join("f"), None)
}

fn changes(resources: &Resources) -> Vec<String> {
    let plan = Plan::new(resources, &ClusterState::default());
    plan.changes.iter().map(ToString::to_string).collect()
}

fn password(resources: &Resources) -> &str {
    resources.users[0].password.as_ref().unwrap().reveal()
}

#[track_caller]
fn assert_mistakes(mistakes: &[String], expected: &[(usize, &str)]) {
    assert_eq!(mistakes.len(), expected.len(), "{mistakes:#?}");
    for (mistake, (line, cause)) in mistakes.iter().zip(expected) {
        let fits = mistake.starts_with(&format!("line {line} of ")) && mistake.contains(cause);
        assert!(fits, "line {line} and '{cause}' are not in: {mistake}");
    }
}

#[track_caller]
fn assert_refused(text: &str, line: usize, cause: &str) {
    assert_mistakes(&parse(text).unwrap_err(), &[(line, cause)]);
}

#[test]
fn a_file_is_read_alike_however_it_is_saved() {
    let expected = [
        "create topic orders partitions=6 replicas=1 cleanup.policy=compact",
        "create topic audit preallocate=true retention.ms=604800000",
        "create password of zoë for SCRAM-SHA-512",
        "change quota of user <default> with client-id shop: producer_byte_rate (not set) -> 1024",
        "create ACL DENY User:zoë READ on GROUP prefix billing- from 0:0:0:0:0:0:0:1",
        "create ACL ALLOW User:zoë READ on TOPIC orders",
        "create ACL ALLOW User:zoë DESCRIBE_CONFIGS on TOPIC orders",
    ];
    let windows = format!("\u{feff}{}", SAMPLE.replace('\n', "\r\n"));
    let texts = [
        SAMPLE.to_owned(),
        SAMPLE.trim_end().to_owned(),
        SAMPLE.replace('\n', "\r"),
        SAMPLE.replace('\n', " \t\n\n"),
        SAMPLE.replace(": ", ":\t"),
        SAMPLE.replace("6,", "'6',").replace("true", "\"true\""),
        format!("%YAML 1.1\n---\n{SAMPLE}...\n---\n# the end\n"),
        windows.clone(),
    ];
    let encoded: [Vec<u8>; 3] = [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        SAMPLE.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        SAMPLE.chars().map(|it| u8::try_from(it).unwrap()).collect(),
    ];
    for (number, bytes) in texts
        .map(String::into_bytes)
        .iter()
        .chain(&encoded)
        .enumerate()
    {
        let resources = read_bytes(bytes).unwrap_or_else(|why| panic!("{number}: {why:?}"));
        assert_eq!(changes(&resources), expected, "{number}");
        assert_eq!(password(&resources), "sécret", "{number}");
    }
}

#[test]
fn an_empty_file_declares_nothing() {
    for text in [
        "",
        "\u{feff}",
        "\r\n",
        "# later\n",
        "---\n",
        "{}",
        "topics:\nusers:\nquotas:",
    ] {
        assert!(
            changes(&read_bytes(text.as_bytes()).unwrap()).is_empty(),
            "{text:?}"
        );
    }
}

#[test]
fn a_scalar_is_the_text_that_was_written() {
    for text in [
        "007",
        "1e3",
        "no",
        "true",
        "0x1F",
        "1.10",
        "12:30",
        "1_000",
        "2024-01-02",
    ] {
        let file = format!("users:\n  ann:\n    password: {text}\n");
        assert_eq!(password(&parse(&file).unwrap()), text);
    }
    let topics = parse("topics: {007: {partitions: 010}, no: , null: ~, 1e3: {}}").unwrap();
    assert_eq!(
        describe_topics(&topics),
        ["007 10 0", "no 0 0", "null 0 0", "1e3 0 0"]
    );
    assert_refused(
        "topics: {a: {partitions: 1e3}}",
        1,
        "a whole number from 1 to 9900",
    );
    assert_refused(
        "topics: {a: {config: {retention.ms: 1e3}}}",
        1,
        "Not a number",
    );
    assert_refused(
        "topics: {a: {config: {preallocate: no}}}",
        1,
        "true or false",
    );
    assert_refused(
        "users: {a: {acls: [{topic: a, operations: All, deny: yes}]}}",
        1,
        "true or",
    );
}

#[test]
fn aliases_and_merge_keys_repeat_values() {
    let file = "
x-compact: &compact {cleanup.policy: [compact, delete], segment.ms: 5}
topics:
  a: &a {partitions: 2, config: *compact}
  b: {config: {segment.ms: 7, <<: *compact}, <<: [{partitions: 3}, *a]}
";
    let expected = [
        "a 2 0 cleanup.policy=compact,delete segment.ms=5",
        "b 3 0 cleanup.policy=compact,delete segment.ms=7",
    ];
    assert_eq!(describe_topics(&parse(file).unwrap()), expected);
}

#[test]
fn every_mistake_is_named_with_its_line() {
    let file = "\
topics:
  a b:
  __consumer_offsets:
  a.b: {partitions: 0}
  a_b:
    replica: 1
    replicas: 3
    config:
      retention: 1
      segment.bytes: 5
  c: {config: {min.compaction.lag.ms: 9, max.compaction.lag.ms: 8}}
  c:
users:
  User:ann: {password_env: BARNABAS_UNSET_PASSWORD}
  bob:
    password_file: missing
    mechanisms: [PLAIN]
    acls:
      - {topic: 'orders-*', operations: Read}
      - {group: g, operations: [Write]}
      - {topic: a, group: g, operations: Read}
      - {cluster: false, operations: All}
      - {topic: a, operations: Read, host: localhost}
      - {topic: a}
      - {topic: a, operations: Read}
quotas:
  - {user: ann, producer_byte_rate: 0}
  - {user: ann, request_percentage: 5}
  - {ip: example.org, connection_creation_rate: 1}
  - {producer_byte_rate: 1}
acls: []
";
    let node = LocalNode {
        config: &lone_node(),
        refuses_acls: true,
    };
    let expected = [
        (2, "Topic name is invalid"),
        (3, "internal topic"),
        (4, "partitions must be"),
        (5, "collides with a.b"),
        (6, "'replica' is unknown"),
        (7, "3 replicas need 3 brokers"),
        (9, "Unknown topic config name: retention"),
        (10, "Invalid value 5 for configuration segment.bytes"),
        (11, "conflict topic config"),
        (12, "the same key is on line 11"),
        (14, "without 'User:'"),
        (14, "password_env is not set"),
        (16, "password_file cannot be read"),
        (17, "must list SCRAM-SHA-256"),
        (19, "prefixed: true"),
        (20, "'Write' is not among"),
        (21, "exactly one of"),
        (22, "cluster: true"),
        (23, "one IP address"),
        (24, "needs operations"),
        (25, "no authorizer"),
        (27, "producer_byte_rate"),
        (28, "the same entity is on line 27"),
        (29, "one IP address"),
        (30, "needs user, client_id or ip"),
        (31, "'acls' is unknown"),
    ];
    for text in [file.to_owned(), file.replace('\n', "\r\n")] {
        let mistakes =
            super::parse(&text, Path::new("f"), Some(node), &super::read_text).unwrap_err();
        assert_mistakes(&mistakes, &expected);
    }
}

#[test]
fn what_could_never_take_effect_is_a_mistake() {
    let replicas = ["0:1"; 9000].join(",");
    let option = format!("leader.replication.throttled.replicas: '{replicas}'");
    let file = format!("topics: {{a: {{config: {{{option}}}}}}}");
    assert_refused(&file, 1, "longer than 32767 bytes");

    let file = "users: {ann: {acls: [{user: bob, operations: CreateTokens, deny: true}]}}";
    assert_refused(file, 1, "such as 'User:bob'");
    assert!(parse(&file.replace("bob", "User:bob")).is_ok());

    let mut config = lone_node();
    config.default_replication_factor = 3;
    let node = LocalNode {
        config: &config,
        refuses_acls: false,
    };
    let file = "topics:\n  a: {replicas: 1}\n  b:\n";
    let mistakes = super::parse(file, Path::new("f"), Some(node), &super::read_text).unwrap_err();
    assert_mistakes(&mistakes, &[(3, "default.replication.factor applies")]);
}

#[test]
fn a_wrong_shape_is_refused_with_its_cause() {
    assert_refused("topics:\n\ta: {}\n", 2, "indented with a tab");
    assert_refused(
        "topics:\n  a:\n  \tpartitions: 2\n",
        3,
        "indented with a tab",
    );
    assert_refused(
        "topics:\n  a:\n    replicas: 1\n\tpartitions: 2\n",
        4,
        "with a tab",
    );
    assert_refused(
        "topics:\n\u{a0}\u{a0}a:\n",
        2,
        r"'\u{a0}\u{a0}a' is unknown",
    );
    assert_refused(
        "topics:\n  a:\n---\ntopics:\n  b:\n",
        4,
        "a second document",
    );
    assert_refused("topics:\n  a:\u{a0}{}\n  b: {}\n", 2, "no-break space");
    assert_refused("topics:\n  - name: a\n", 1, "is a list here");
    assert_refused("topics:\n  a:\n    partitions:3\n", 2, "with the space");
    assert_refused("topics:\n  a:\n    partitions:\n", 3, "has no value");
    assert_refused("topics: {a: {}\nusers:\n", 2, "invalid YAML");
    assert_refused("topics: &a {b: *a}", 1, "an alias refers");
    assert_refused("*topics", 1, "unknown anchor");
    assert_refused("users:\n  a: {acls: [{topic: *}]}\n", 2, "needs quotes");
    assert_refused("topics:\n\t# later\n  @a:\n", 3, "needs quotes");
    assert_refused("{\n\t\"topics\": @\n}", 2, "column 12");
    assert_refused("{\"topics\": @}", 1, "column 12");
}

#[test]
fn the_name_of_a_variable_is_no_password() {
    let file = |password: &str| format!("users:\n  ann:\n    password: {password}\n");
    for password in ["$ANN_PASSWORD", "${ann}", "$(ANN)"] {
        assert_refused(&file(password), 3, "use password_env");
    }
    for password in ["$ecret", "$2A", "A$B"] {
        assert!(parse(&file(password)).is_ok(), "{password}");
    }
}

#[test]
fn a_password_is_never_shown() {
    let users = [
        "{password: ab,hunter2}",
        "{password:hunter2}",
        "{password_env: hunter2}",
        "{password_file: hunter2}",
        "{password: '${hunter2}'}",
        "{pasword: hunter2}",
        "hunter2",
        "{password: *hunter2}",
        "{password: &hunter2}",
        "{password: !hunter2 x}",
        "{password: @hunter2}",
        "{password: [hunter2]}",
        "{password: \"hunter2\\n\"}",
        "{password: 'hunter2}",
        "{password: hunter2, password_env: HOME}",
        "{password: hunter2, password: hunter2}",
        "{acls: [{topic: a, operations: All, password:hunter2}]}",
    ];
    for user in users {
        let mistakes = parse(&format!("users:\n  ann: {user}\n"))
            .unwrap_err()
            .concat();
        assert!(
            !mistakes.contains("hunter") && !mistakes.contains('@'),
            "{mistakes}"
        );
    }
    let resources = parse("users: {ann: {password: hunter2}}").unwrap();
    let plan = Plan::new(&resources, &ClusterState::default());
    assert!(!format!("{resources:?} {plan:?} {:?}", changes(&resources)).contains("hunter"));
}

#[test]
fn a_password_file_lies_beside_the_file_and_may_end_with_a_line_break() {
    let dir = TempDir::new();
    fs::write(
        dir.path().join("f"),
        "users: {ann: {password_file: secret}}",
    )
    .unwrap();
    fs::write(dir.path().join("secret"), "\u{feff} two words\r\n").unwrap();
    assert_eq!(
        password(&read(&dir.path().join("f"), None).unwrap()),
        " two words"
    );
}

#[test]
fn huge_and_deep_files_are_refused() {
    let huge = read_bytes(&vec![b'#'; (2 << 20) + 1]).unwrap_err();
    assert!(huge[0].ends_with("is larger than 2048 KiB"), "{huge:?}");
    assert!(read(Path::new("/dev/zero"), None).unwrap_err()[0].ends_with("not a regular file"));
    for opening in ["[", "{a: ", "- ", "? "] {
        assert_refused(&opening.repeat(100_000), 1, "nested more than 32 levels");
    }
    let chain = |count: usize, aliases: usize| {
        let link = |n| {
            format!(
                "x-{n}: &a{n} [{}]\n",
                format!("*a{},", n - 1).repeat(aliases)
            )
        };
        format!("x-0: &a0 ha\n{}", String::from_iter((1..count).map(link)))
    };
    assert_refused(&chain(10, 10), 7, "more than 300000 keys and values");
    let long = chain(4, 10).replace("ha", &"ha".repeat(5000));
    assert_refused(&long, 4, "more than 8 MiB");
    assert_refused(&chain(10_000, 1), 33, "nested more than 32 levels");

    let acl = |n| format!("{{topic: t{n}, operations: [Read, Write, Alter, Delete]}},");
    let acls = String::from_iter((0..50).map(acl));
    let users = String::from_iter((0..600).map(|n| format!("  u{n}: *user\n")));
    let file = format!("x-user: &user {{acls: [{acls}]}}\nusers:\n{users}");
    assert_refused(&file, 503, "more than 100000 ACLs");
    let many = String::from_iter((0..1000).map(|n| format!("{n}{}: 1\n", "a".repeat(900))));
    assert!(parse(&many).unwrap_err().concat().len() < 10_000);
}

/// A parser that reached the end of these files would name the `@` there.
#[test]
fn a_long_value_is_refused_before_its_end_is_read() {
    let items = "a,".repeat(35_000);
    let cases = [
        ("[".repeat(40), "nested more than 32 levels"),
        ("[".to_owned(), "does not end within"),
        ("'".to_owned(), "does not end within"),
        ("['\n    #',".to_owned(), "does not end within"),
        ("a".to_owned(), "does not end within"),
    ];
    for (opening, cause) in cases {
        let file = format!("topics:\nquotas:\n  - {opening}{items}\n    @");
        assert_refused(&file, 3, cause);
    }
}

#[test]
fn long_comments_and_long_files_of_json_are_read() {
    let comments = "  # orders: {partitions: 6}\n".repeat(4000);
    let file = format!("topics:\n{comments}  audit:\n");
    assert_eq!(describe_topics(&parse(&file).unwrap()), ["audit 0 0"]);
    let topics = (0..3000).map(|n| format!("\t\t\"t{n}\": {{\"partitions\": 6}}"));
    let topics = Vec::from_iter(topics).join(",\n");
    let file = format!("{{\n\t\"topics\": {{\n{topics}\n\t}}\n}}\n");
    assert_eq!(parse(&file).unwrap().topics.len(), 3000);
}

#[test]
fn fuzz_files_are_read_or_refused_in_one_line_each() {
    const WORDS: &str = "&a *a <<: ! | > % @ ' \" # : - ? , [ ] { } ~ \\ --- \t \r \n \x1b";
    fuzz::run(1000, |random| {
        let words = Vec::from_iter(WORDS.split(' '));
        let text = fuzz::mutate_text(random, SAMPLE, &words);
        let lines = parse(&text).map_or_else(|mistakes| mistakes, |it| changes(&it));
        assert!(!lines.concat().contains(char::is_control), "{lines:?}");
    });
}

#[test]
fn the_mistakes_of_groups_are_named() {
    for (group, why) in [
        (
            "a: {config: {retention.ms: 1}}",
            "Unknown group config name",
        ),
        (
            "a: {share.auto.offset.reset: earliest}",
            "a group has config",
        ),
        ("a: {config: {share.delivery.count.limit: 1}}", "at least 2"),
        ("'a*': {}", "has no '*'"),
    ] {
        assert_refused(&format!("groups:\n  {group}"), 2, why);
    }
}
