//! Measures consumer groups that commit offsets.

use std::io;
use std::time::Duration;

use protocol_tests::load::commits::{CommitSchedule, CommittingGroups};

use super::latency::P99;
use super::{CONTROL, Cell, Figure, Measurement, latency_figures, measure_cpu_time};
use crate::bench::contestant::Contestant;

pub(super) const COMMITS: Cell = Cell {
    name: "commits",
    title: "1,000 classic groups that commit once a second",
    figures: &[
        Figure::new("us_per_commit", "CPU", "µs per commit"),
        Figure::new("us_at_once", "the same without pauses", "µs per commit"),
        P99,
    ],
    real_time: true,
    // The control broker has no group coordinator.
    excluded: CONTROL,
    run: measure_commits,
    ..Cell::COMMON
};

const GROUPS: usize = 1000;

/// The number of commits of each group, including the first, which is a warm-up.
const TIMES: u32 = 2;

/// The number of commits of each group in the measurement without pauses.
const AT_ONCE: u32 = 20;

fn measure_commits(contestant: &mut Contestant) -> io::Result<Measurement> {
    let (topic, _) = contestant.new_topic(1)?;
    let mut groups = CommittingGroups::join(contestant.port, GROUPS, &topic)?;
    let schedule = CommitSchedule {
        times: TIMES,
        interval: Duration::from_secs(1),
    };
    let (cpu, latencies) = measure_cpu_time(contestant, || groups.commit(schedule))?;
    let (at_once, ()) = measure_cpu_time(contestant, || groups.commit_without_pause(AT_ONCE))?;
    groups.leave()?;
    contestant.delete_topic(&topic)?;
    let each =
        |cpu: Duration, times: u32| cpu.as_secs_f64() * 1e6 / (GROUPS as f64 * f64::from(times));
    let mut figures = latency_figures(&latencies);
    figures.push(("us_per_commit", each(cpu, TIMES)));
    figures.push(("us_at_once", each(at_once, AT_ONCE)));
    Ok(Measurement { cpu, figures })
}
