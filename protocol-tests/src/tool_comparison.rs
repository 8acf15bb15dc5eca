//! Compares what Kafka's command-line tools print for the broker under test with what they print for
//! Apache Kafka. The second is read from a [recording](crate::recording).

use crate::recording::{Key, both_sides};
use crate::stock::{StockTools, ToolCall};
use crate::transcript::Transcript;
use crate::{Broker, BrokerKind};

/// One side of a comparison: the tools, and what they have printed so far.
pub struct ToolSession {
    pub tools: StockTools,
    pub transcript: Transcript,
}

impl ToolSession {
    pub fn start() -> Self {
        Self {
            tools: StockTools::start(),
            transcript: Transcript::default(),
        }
    }

    /// Runs the steps, and adds the exit status and the normalized output of each to the transcript.
    #[track_caller]
    pub fn run(
        &mut self,
        broker: &Broker,
        steps: &[ToolCall],
        normalize: impl Fn(&Broker, &str) -> String,
    ) {
        for step in steps {
            let output = self.tools.run(broker, step);
            let [stdout, stderr] = [output.stdout, output.stderr].map(|it| normalize(broker, &it));
            let shown = format!("exit {}\n{stdout}{stderr}", output.status);
            self.transcript.push(step.to_string(), shown);
        }
    }
}

/// The key of a test that runs Kafka's tools on both sides.
pub fn tools_key(test_source: &str) -> Key {
    built_in_tools_key(test_source).with_java()
}

/// The key of a test that runs no Java: its source, and that of the shared steps and masks.
pub fn built_in_tools_key(test_source: &str) -> Key {
    let sources = [
        test_source,
        include_str!("../java/StockTools.java"),
        include_str!("group_steps.rs"),
        include_str!("stock.rs"),
        include_str!("tool_comparison.rs"),
        include_str!("later_tiers/tool_steps.rs"),
    ];
    sources.into_iter().fold(Key::of_kafka(), Key::with_source)
}

/// Returns a single node of this kind that is not started yet.
pub fn prepare_node(kind: BrokerKind, settings: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::prepare(settings);
    broker.switch_to(kind);
    if kind == BrokerKind::ApacheKafka {
        // These nodes are never killed, and one that is fenced after a stall has other epochs.
        broker.set_option("broker.session.timeout.ms", "60000");
    }
    broker
}

/// Runs a scenario on a new single node, and fails unless Apache Kafka has the same transcript.
#[track_caller]
pub fn assert_same_tool_output(
    name: &str,
    test_source: &str,
    settings: &[(&str, &str)],
    scenario: impl Fn(&Broker, &mut ToolSession),
) {
    let [ours, theirs] = tool_output_of_both(name, test_source, settings, scenario);
    ours.assert_same_as(&theirs);
}

/// Returns the transcripts of a scenario on a new node under test and on one of Apache Kafka.
pub fn tool_output_of_both(
    name: &str,
    test_source: &str,
    settings: &[(&str, &str)],
    scenario: impl Fn(&Broker, &mut ToolSession),
) -> [Transcript; 2] {
    let kafka = prepare_node(BrokerKind::ApacheKafka, settings);
    let key = tools_key(test_source).with_options(&[&kafka]);
    both_sides(name, key, |kind| {
        let mut session = ToolSession::start();
        let mut broker = prepare_node(kind, settings);
        if kind == BrokerKind::ApacheKafka {
            session.tools.format(&broker, &[]);
        }
        broker.restart();
        scenario(&broker, &mut session);
        session.transcript
    })
}
