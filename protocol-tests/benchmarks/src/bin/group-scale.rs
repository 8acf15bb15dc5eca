//! Prints how long members of a large group have no partitions in a rebalance
//! (`scripts/group-scale`).

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use protocol_tests::BrokerKind;
use protocol_tests::group_scale::{self, GroupSize};
use protocol_tests::measure::cpu_time;

struct Plan {
    size: GroupSize,
    protocols: Vec<String>,
    brokers: Vec<BrokerKind>,
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match parse_arguments(&arguments) {
        Ok(plan) => {
            for kind in &plan.brokers {
                for protocol in &plan.protocols {
                    measure(*kind, protocol, plan.size);
                }
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("group-scale: {error}");
            ExitCode::from(2)
        }
    }
}

fn parse_arguments(arguments: &[String]) -> Result<Plan, String> {
    let mut plan = Plan {
        size: GroupSize {
            members: 100,
            partitions: 1000,
            session_timeout: Duration::from_secs(10),
        },
        protocols: ["eager", "cooperative", "consumer"]
            .map(str::to_owned)
            .into(),
        brokers: vec![BrokerKind::Barnabas],
    };
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        let value = words.next();
        let value = value.ok_or_else(|| format!("{word} needs a value"))?;
        let number = || value.parse().map_err(|_| format!("not a number: {value}"));
        match word.as_str() {
            "--members" => plan.size.members = number()?,
            "--partitions" => plan.size.partitions = number()?,
            "--session-ms" => plan.size.session_timeout = Duration::from_millis(number()? as u64),
            "--protocols" => plan.protocols = value.split(',').map(str::to_owned).collect(),
            "--brokers" => {
                let kinds = value.split(',').map(broker_kind);
                plan.brokers = kinds.collect::<Result<_, _>>()?;
            }
            other => return Err(format!("unknown option: {other}")),
        }
    }
    Ok(plan)
}

fn broker_kind(name: &str) -> Result<BrokerKind, String> {
    match name {
        "barnabas" => Ok(BrokerKind::Barnabas),
        "apache-kafka" => Ok(BrokerKind::ApacheKafka),
        other => Err(format!(
            "unknown broker {other}, expected barnabas or apache-kafka"
        )),
    }
}

fn measure(kind: BrokerKind, protocol: &str, size: GroupSize) {
    let broker = group_scale::start_broker(kind, size, &[]);
    let pid = broker.process().pid();
    let cpu = || cpu_time(pid).unwrap_or_default();
    let mut before = cpu();
    group_scale::run(&broker, protocol, size, |seen| {
        let after = cpu();
        let spent = after.saturating_sub(before).as_millis();
        before = after;
        println!(
            "{kind:?} {protocol} {}: {}, broker CPU {spent}",
            seen.step,
            format_times(&seen.numbers)
        );
    });
}

fn format_times(numbers: &BTreeMap<String, u64>) -> String {
    let number = |name| numbers.get(name).copied().unwrap_or(0);
    format!(
        "settled after {} ms, {} partitions moved, the longest without an owner {} ms, \
         in the mean {} ms, nothing owned for {} ms, owned twice {}",
        number("settled"),
        number("moved"),
        number("longest"),
        number("mean"),
        number("stopped"),
        number("twice"),
    )
}
