//! Command lines with odd spellings leave a cluster in the same state with Kafka's tools and with ours.

use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER};
use protocol_tests::built_in_tools::{run_built_in_steps, sort_lines};
use protocol_tests::random::SeededRandom;
use protocol_tests::recording::Recording;
use protocol_tests::stock::{StockTools, ToolCall, mask_after, step_with_input};
use protocol_tests::tool_comparison::built_in_tools_key;
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

use crate::tools::output;

/// `T` is an existing topic and `N` a new one, each only for this line.
const LINES: [&str; 9] = [
    "kafka-topics --create --topic N --partitions 3 --config retention.ms=-1 --config segment.ms=7",
    "kafka-topics --alter --topic T --partitions 4",
    "kafka-topics --delete --topic T --if-exists",
    "kafka-configs --alter --entity-type topics --entity-name T --add-config retention.ms=5",
    "kafka-configs --alter --user T --add-config producer_byte_rate=1000",
    "kafka-acls --add --allow-principal User:ann --operation Read --operation Write --topic N",
    "kafka-acls --remove --force --allow-principal User:ann --topic T",
    "kafka-consumer-groups --reset-offsets --group T --topic T --to-earliest --execute",
    "kafka-console-producer --topic T --sync --command-property acks=1",
];
const LINES_COUNT: usize = 108;

/// Writes each option in one of the ways that people and scripts do.
fn odd_call(number: usize, random: &mut SeededRandom) -> ToolCall {
    let line = LINES[number % LINES.len()];
    let line = line
        .replace(" T", &format!(" t{number}"))
        .replace(" N", &format!(" n{number}"));
    let (tool, options) = line.split_once(" --").expect("it has options");
    let mut words = Vec::new();
    for option in options.split(" --") {
        let (name, value) = option.split_once(' ').unwrap_or((option, ""));
        let dashes = random.one_of(&["--", "-"]);
        let written = match (random.number_below(24), value) {
            (0, _) => format!("{dashes}{} {value}", &name[..name.len() - 1]),
            (1, _) => format!("{dashes}{option} {dashes}{option}"),
            (2, "") => format!("{dashes}{name}=false"),
            (2, _) => format!("{dashes}{option} {dashes}{option}0"),
            (3 | 4, _) => format!("{dashes}{option} {}", random.one_of(&["stray", "-", "All"])),
            (5, _) => format!("{dashes}{option} --"),
            (6..12, "") | (12.., _) => format!("{dashes}{option}"),
            (6..12, _) => format!("{dashes}{name}={value}"),
        };
        words.insert(random.number_below(words.len() + 1), written);
    }
    let line = format!(
        "{tool} --bootstrap-server {{bootstrap}} {}",
        words.join(" ")
    );
    step_with_input(&line, "record\n")
}

fn state_after(steps: &[ToolCall], mut run: impl FnMut(&Broker, &ToolCall)) -> Transcript {
    let super_user = ("super.users", "User:ANONYMOUS");
    let broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE, super_user]);
    let mut client = Connection::open(&broker);
    for (number, step) in steps.iter().enumerate() {
        client.create_topic(&format!("t{number}"), 1);
        if step.to_string().contains("remov") {
            let all = acls::acl(&format!("Allow All Topic t{number}"));
            let of_user = |user: &'static str| all.clone().with_principal(user.into());
            acls::create(&mut client, ["User:ann", "User:bob"].map(of_user));
        }
        run(&broker, step);
    }
    let mut state = Transcript::default();
    state.push(
        "the calls",
        steps.iter().map(|it| format!("{it}\n")).collect::<String>(),
    );
    for line in [
        "topics --describe --exclude-internal",
        "configs --describe --entity-type users",
        "acls --list",
        "consumer-groups --describe --all-groups",
        "get-offsets --exclude-internal-topics",
    ] {
        let text = output(
            &broker.bootstrap(),
            &format!("{line} --bootstrap-server {}", broker.bootstrap()),
        );
        let text = if line.starts_with("acls") {
            text
        } else {
            sort_lines(&text)
        };
        state.push(line, mask_after(&text, "TopicId: "));
    }
    state
}

#[test]
fn dashes_abbreviations_repeats_and_stray_words() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut random = SeededRandom::from_seed(49);
    let steps: Vec<_> = (0..LINES_COUNT)
        .map(|number| odd_call(number, &mut random))
        .collect();
    let ours = state_after(&steps, |broker, step| {
        drop(run_built_in_steps(broker, std::slice::from_ref(step)))
    });
    let key = built_in_tools_key(include_str!("command_lines_have_the_effect_of_kafka.rs"));
    Recording::new("odd-command-lines", key).assert_same_as_tools(&ours, || {
        let mut tools = StockTools::start();
        state_after(&steps, |broker, step| drop(tools.run(broker, step)))
    });
}
