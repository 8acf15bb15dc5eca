//! Rebalances of a consumer group with many members, all run by `go/scale.go`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tools::start_go_client;
use crate::{Broker, BrokerKind};

/// The time limit for one rebalance; the Go program gives up earlier.
const LIMIT: Duration = Duration::from_secs(240);

/// The steps of a run, in this order.
pub const STEPS: [&str; 4] = ["together", "joins", "leaves", "dies"];

#[derive(Clone, Copy, Debug)]
pub struct GroupSize {
    pub members: usize,
    pub partitions: usize,
    pub session_timeout: Duration,
}

/// Starts a broker with the same session timeout for both group protocols.
#[track_caller]
pub fn start_broker(kind: BrokerKind, size: GroupSize, settings: &[(&str, &str)]) -> Broker {
    let timeout = size.session_timeout.as_millis().to_string();
    let timeouts = [
        ("group.consumer.min.session.timeout.ms", timeout.as_str()),
        ("group.consumer.session.timeout.ms", &timeout),
    ];
    Broker::start_kind(kind, &[&timeouts, settings].concat())
}

/// The measurements of one step, as `go/scale.go` prints them; times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepTimes {
    pub step: String,
    pub numbers: BTreeMap<String, u64>,
}

impl StepTimes {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let step = words.next().filter(|word| STEPS.contains(word))?;
        let mut numbers = BTreeMap::new();
        while let Some(name) = words.next() {
            numbers.insert(name.to_owned(), words.next()?.parse().ok()?);
        }
        Some(Self {
            step: step.to_owned(),
            numbers,
        })
    }
}

/// Runs a group of the protocol `eager`, `cooperative` or `consumer` through all steps.
#[track_caller]
pub fn run(broker: &Broker, protocol: &str, size: GroupSize, mut on_step: impl FnMut(StepTimes)) {
    let arguments = [
        "scale".to_owned(),
        protocol.to_owned(),
        size.members.to_string(),
        size.partitions.to_string(),
        size.session_timeout.as_millis().to_string(),
    ];
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let program = start_go_client(broker, &arguments);
    for step in STEPS {
        let line = program.wait_for_line(0, |line| line.starts_with(step), LIMIT);
        on_step(StepTimes::parse(&line).unwrap_or_else(|| panic!("{line:?}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_measurements_is_parsed() {
        let seen = StepTimes::parse("joins settled 120 moved 9 longest 30").unwrap();
        assert_eq!((&*seen.step, seen.numbers["moved"]), ("joins", 9));
        assert_eq!(StepTimes::parse("hello"), None);
        assert_eq!(StepTimes::parse("joins settled soon"), None);
    }
}
