//! Measures what connections cost each other: many clients on the same partitions, and independent
//! partitions on several cores.

use std::{io, thread};

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use protocol_tests::load::batch::Batch;
use protocol_tests::load::invalid;
use protocol_tests::load::produce::{self, ProduceLoad};
use protocol_tests::measure::allow_many_files;
use protocol_tests::wait::LIMIT;

use super::{
    CONTROL, Cell, Figure, Measurement, NOT_BARNABAS, ProcessLifetime, measure_cpu_time, throughput,
};
use crate::bench::contestant::Contestant;
use crate::load::partitions::{ManyClients, write_to_each};

pub(super) const CLIENTS: Cell = Cell {
    name: "clients-1000",
    title: "1,000 producers that each write to 128 partitions",
    figures: &[Figure::new(
        "us_per_request",
        "CPU",
        "µs per request of 32 batches",
    )],
    // The control broker accepts one partition in a request.
    excluded: CONTROL,
    written_mib: 200,
    run: measure_many_clients,
    ..Cell::COMMON
};

pub(super) const CORES: Cell = Cell {
    name: "cores",
    title: "`produce-1k` to two partitions on two cores",
    figures: &[
        Figure::new("per_s", "throughput", "requests/s"),
        Figure::new("throughput_ratio", "the same", TIMES_ONE),
        Figure::new("us_per_request", "CPU", "µs per request"),
        Figure::new("cpu_ratio", "the same", TIMES_ONE),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: NOT_BARNABAS,
    written_mib: 400,
    run: measure_cores,
    ..Cell::COMMON
};

const TIMES_ONE: &str = "× that of one on one core";

fn measure_many_clients(contestant: &mut Contestant) -> io::Result<Measurement> {
    allow_many_files()?;
    let (topic, targets) = contestant.new_topic(128)?;
    write_to_each(contestant.port, &targets, LIMIT)?;
    let batch = Batch::new(1 << 10, 4);
    let mut clients = ManyClients::connect(contestant.port, 1000, &targets, 32, &batch);
    let (cpu, done) = measure_cpu_time(contestant, || clients.write())?;
    drop(clients);
    contestant.delete_topic(&topic)?;
    Ok(throughput(cpu, &done))
}

fn measure_cores(contestant: &mut Contestant) -> io::Result<Measurement> {
    let one = produce_on_cores(contestant, 1)?;
    let mut two = produce_on_cores(contestant, 2)?;
    let ratio = |key| two.figure(key) / one.figure(key);
    let ratios = [
        ("throughput_ratio", ratio("per_s")),
        ("cpu_ratio", ratio("us_per_request")),
    ];
    two.figures.extend(ratios);
    Ok(two)
}

/// Starts a broker and produces to one partition for each core. The broker and the load generator
/// share these cores, so both get twice as much of two cores as of one.
fn produce_on_cores(contestant: &mut Contestant, cores: u8) -> io::Result<Measurement> {
    // New threads and processes inherit the cores of their creator, so a thread of its own pins them.
    let pinned = || {
        pin_this_thread(cores.into())?;
        contestant.start()?;
        let (topic, targets) = contestant.new_topic(cores.into())?;
        let load = ProduceLoad::new(contestant.port, targets, Batch::new(1 << 10, 1));
        let load = load.with_requests(120_000, 32);
        let (cpu, done) = measure_cpu_time(contestant, || produce::run(&load))?;
        contestant.delete_topic(&topic)?;
        contestant.kill();
        Ok(throughput(cpu, &done))
    };
    let joined = thread::scope(|scope| scope.spawn(pinned).join());
    joined.unwrap_or_else(|_| Err(invalid("a panic")))
}

fn pin_this_thread(cores: usize) -> io::Result<()> {
    let this_thread = Pid::from_raw(0);
    let allowed = sched_getaffinity(this_thread)?;
    let mut allowed = (0..CpuSet::count()).filter(|core| allowed.is_set(*core) == Ok(true));
    let mut chosen = CpuSet::new();
    for _ in 0..cores {
        chosen.set(allowed.next().ok_or_else(|| invalid("too few cores"))?)?;
    }
    Ok(sched_setaffinity(this_thread, &chosen)?)
}
