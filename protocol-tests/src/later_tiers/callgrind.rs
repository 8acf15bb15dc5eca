//! Counts the instructions and allocations of a broker with valgrind's callgrind, which do not
//! depend on other load on the machine.

use std::fs;
use std::io;
use std::process::Command;

use crate::Broker;
use crate::load::batch::Batch;
use crate::load::frames::TopicIdPartition;
use crate::load::produce::{self, ProduceLoad};
use crate::process::run;
use crate::tools::LIMIT;
use crate::wire::Connection;

/// Instructions and allocations of all threads of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ExecutionCounts {
    pub instructions: f64,
    pub allocations: f64,
}

impl ExecutionCounts {
    /// The cost of one of so many requests.
    pub fn per_request(self, requests: u64) -> Self {
        let requests = requests as f64;
        Self {
            instructions: self.instructions / requests,
            allocations: self.allocations / requests,
        }
    }
}

/// Starts a stopped broker and runs `work` twice. Only the second run is counted, and slowed down.
pub fn count_warm_run(
    broker: &mut Broker,
    work: impl Fn() -> io::Result<()>,
) -> io::Result<ExecutionCounts> {
    start_under_callgrind(broker);
    count_second_run(&[broker], work)?;
    stop_and_read_counts(broker)
}

/// Runs `work` twice. Nodes from [`start_under_callgrind`] count during the second run.
pub fn count_second_run(
    nodes: &[&Broker],
    mut work: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    for state in ["on", "off"] {
        work()?;
        for node in nodes {
            let mut command = Command::new("vgdb");
            command.arg(format!("--pid={}", node.process().pid()));
            command.args(["instrumentation", state]);
            run("vgdb", &mut command, b"", LIMIT).expect_success();
        }
    }
    Ok(())
}

/// The cost of a Produce of 1 KiB to a new topic on a running broker, which is stopped afterwards.
pub fn cost_of_produce(broker: &mut Broker, topic: &str) -> ExecutionCounts {
    const REQUESTS: u64 = 2000;
    let topic = Connection::open(broker).create_topic(topic, 1);
    broker.stop();
    let partition = 0;
    let target = vec![TopicIdPartition { topic, partition }];
    let mut load = ProduceLoad::new(broker.port(), target, Batch::new(1024, 1));
    load.depth = 16;
    load.requests = REQUESTS;
    let counts = count_warm_run(broker, || produce::run(&load).map(drop)).expect("the load runs");
    counts.per_request(REQUESTS)
}

/// Starts a stopped broker, which counts nothing yet.
pub fn start_under_callgrind(broker: &mut Broker) {
    let profile = broker.directory().join(PROFILE);
    broker.run_under(&[
        "valgrind",
        "--tool=callgrind",
        "--compress-strings=no",
        "--compress-pos=no",
        "--instr-atstart=no",
        &format!("--callgrind-out-file={}", profile.display()),
    ]);
    broker.restart();
}

/// Stops a broker, at which callgrind writes its counts. A stripped binary shows no allocations.
pub fn stop_and_read_counts(broker: &mut Broker) -> io::Result<ExecutionCounts> {
    broker.stop();
    let profile = broker.directory().join(PROFILE);
    parse_profile(&fs::read_to_string(&profile)?)
        .ok_or_else(|| io::Error::other(format!("no totals in {}", profile.display())))
}

/// Reads callgrind's format: `fn=` begins a function, `cfn=` names a function that it calls,
/// `calls=` has the number of those calls.
fn parse_profile(profile: &str) -> Option<ExecutionCounts> {
    let mut caller_allocates = false;
    let mut callee_allocates = false;
    let mut allocations = 0;
    let mut instructions = None;
    for line in profile.lines() {
        if let Some(name) = line.strip_prefix("fn=") {
            caller_allocates = name.starts_with(ALLOCATOR) || name.contains(CACHING_ALLOCATOR);
        } else if let Some(name) = line.strip_prefix("cfn=") {
            let function = name.strip_prefix(ALLOCATOR).unwrap_or_default();
            callee_allocates = name.contains(CACHING_ALLOCATOR)
                || ["malloc", "zalloc", "realloc"]
                    .iter()
                    .any(|verb| function.starts_with(verb));
        } else if let Some(calls) = line.strip_prefix("calls=") {
            if callee_allocates && !caller_allocates {
                allocations += calls.split(' ').next()?.parse::<u64>().ok()?;
            }
        } else if let Some(total) = line.strip_prefix("totals: ") {
            instructions = total.trim().parse::<u64>().ok();
        }
    }
    Some(ExecutionCounts {
        instructions: instructions? as f64,
        allocations: allocations as f64,
    })
}

const PROFILE: &str = "callgrind.out";

/// The prefix of the names of mimalloc's functions.
const ALLOCATOR: &str = "mi_";
/// A part of the name of the function that calls mimalloc only if it has no freed block.
const CACHING_ALLOCATOR: &str = "GlobalAlloc>::alloc";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_within_the_allocator_are_not_counted_as_allocations() {
        let profile = "\
events: Ir
fn=serve
12 400
cfn=mi_malloc_aligned
calls=7 0
12 70
cfn=<Allocator as GlobalAlloc>::alloc
calls=3 0
12 9
cfn=mi_free
calls=7 0
12 30
fn=mi_malloc_aligned
1 20
cfn=mi_malloc
calls=7 0
1 50
fn=<Allocator as GlobalAlloc>::alloc
cfn=mi_malloc
calls=1 0
1 5
totals: 500
";
        let expected = ExecutionCounts {
            instructions: 500.0,
            allocations: 10.0,
        };
        assert_eq!(parse_profile(profile), Some(expected));
        assert_eq!(parse_profile("events: Ir\n"), None);
    }
}
