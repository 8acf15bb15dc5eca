//! Runs the rounds of the benchmark and stores each sample as a line of JSON.
//!
//! The order of the contestants is reversed from round to round, so that gradual changes of the
//! machine affect all alike. A sample that fails is stored without figures, and the run goes on.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use protocol_tests::{KafkaRelease, measure};
use serde_json::{Value, json};

use super::cells::{Cell, Measurement, ProcessLifetime, WarmUp, side_by_side};
use super::contestant::{Contestant, ContestantKind, Programs};
use super::machine;
use super::machine::{MachineNoise, NoiseMeter, RealTimePriority};
use super::warm_up::{COMPILER_PERCENT, measure_compiler_share, repeat_until_settled};

/// The time limits for the warm-up of Apache Kafka after its start, and with the load of each cell.
const FIRST_WARM_UP_LIMIT: Duration = Duration::from_secs(60);
const CELL_WARM_UP_LIMIT: Duration = Duration::from_secs(8);

/// The cells, contestants and programs of a benchmark run.
pub struct BenchmarkPlan {
    pub cells: Vec<&'static Cell>,
    pub contestants: Vec<ContestantKind>,
    pub rounds: u64,
    pub programs: Programs,
    /// The directory for the raw results.
    pub out: PathBuf,
}

/// The result of one contestant's turn at a cell.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredSample {
    pub cell: String,
    /// The start time of the benchmark run. Samples of the same run and round are compared.
    pub run: u64,
    pub round: u64,
    pub contestant: String,
    /// Empty if the sample has failed.
    pub figures: BTreeMap<String, f64>,
    pub noise: MachineNoise,
    pub real_time: bool,
}

impl StoredSample {
    fn fill_in(&mut self, taken: Measurement, noise: MachineNoise) {
        let figures = taken.figures.into_iter();
        self.figures = figures.map(|(key, it)| (key.to_owned(), it)).collect();
        self.noise = noise;
    }

    fn to_json(&self) -> Value {
        json!({
            "cell": self.cell,
            "run": self.run,
            "round": self.round,
            "contestant": self.contestant,
            "figures": self.figures,
            "steal": round_to_four_digits(self.noise.steal),
            "others": round_to_four_digits(self.noise.others),
            "load": self.noise.load,
            "real_time": self.real_time,
            "congestion": machine::congestion_control(),
        })
    }

    pub fn from_json(line: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(line).ok()?;
        let number = |key: &str| value[key].as_f64();
        let figures = value["figures"].as_object()?;
        Some(Self {
            cell: value["cell"].as_str()?.to_owned(),
            run: value["run"].as_u64()?,
            round: value["round"].as_u64()?,
            contestant: value["contestant"].as_str()?.to_owned(),
            figures: figures
                .iter()
                .filter_map(|(key, figure)| Some((key.clone(), figure.as_f64()?)))
                .collect(),
            noise: MachineNoise {
                steal: number("steal")?,
                others: number("others")?,
                load: number("load")?,
            },
            real_time: value["real_time"].as_bool()?,
        })
    }
}

impl fmt::Display for StoredSample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {} {:<12}", self.cell, self.round, self.contestant)?;
        for (key, figure) in &self.figures {
            write!(out, " {key} {figure:.3},")?;
        }
        let others = self.noise.others * 100.0;
        let steal = self.noise.steal * 100.0;
        write!(out, " others {others:.0} %, steal {steal:.1} %")
    }
}

fn round_to_four_digits(part: f64) -> f64 {
    (part * 1e4).round() / 1e4
}

/// Runs all rounds of the plan and prints the progress to standard error.
pub fn run(plan: &BenchmarkPlan) -> io::Result<()> {
    fs::create_dir_all(&plan.out)?;
    let directory = tempfile::Builder::new()
        .prefix("barnabas-bench-")
        .tempdir()?;
    let run = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |now| now.as_secs());
    let mut runner = RoundRunner {
        plan,
        directory: directory.path(),
        run,
        running: Vec::new(),
    };
    KafkaRelease::V4_4.select();
    // The shared processes start only once for each warm-up, since their cells come first.
    let lives = [
        ProcessLifetime::Shared,
        ProcessLifetime::PerSample,
        ProcessLifetime::PerRound,
    ];
    for (life, warm_up) in lives
        .into_iter()
        .flat_map(|life| WarmUp::ALL.map(|it| (life, it)))
    {
        for cell in plan
            .cells
            .iter()
            .filter(|it| (it.life, it.warm_up) == (life, warm_up))
        {
            let began = Instant::now();
            runner.run_cell(cell)?;
            eprintln!("{} took {:.0?}", cell.name, began.elapsed());
        }
        for mut contestant in runner.running.drain(..) {
            contestant.remove()?;
        }
    }
    eprintln!("all samples are stored; the data directories are being removed");
    directory.close()
}

struct RoundRunner<'a> {
    plan: &'a BenchmarkPlan,
    directory: &'a Path,
    run: u64,
    /// The shared processes, which are suspended between samples.
    running: Vec<Contestant>,
}

impl RoundRunner<'_> {
    fn run_cell(&mut self, cell: &'static Cell) -> io::Result<()> {
        let mut order = self.plan.contestants.clone();
        for round in 1..=cell.rounds(self.plan.rounds) {
            if cell.life == ProcessLifetime::PerRound {
                self.run_side_by_side(cell, round)?;
                continue;
            }
            for kind in order.clone() {
                if !cell.includes(kind, round) {
                    continue;
                }
                let mut sample = self.empty_sample(cell, round, kind);
                match self.take_sample(cell, kind, &mut sample) {
                    Ok(()) => eprintln!("{sample}"),
                    Err(error) => {
                        eprintln!("{} {round} {} FAILED: {error}", cell.name, kind.name());
                        // Each further attempt could take as long as a time limit.
                        order.retain(|other| *other != kind);
                    }
                }
                self.store_sample(&sample)?;
            }
            order.reverse();
        }
        Ok(())
    }

    fn run_side_by_side(&self, cell: &Cell, round: u64) -> io::Result<()> {
        let mut kinds = self.plan.contestants.clone();
        kinds.retain(|it| cell.includes(*it, round));
        if kinds.is_empty() {
            return Ok(());
        }
        let mut samples =
            Vec::from_iter(kinds.iter().map(|it| self.empty_sample(cell, round, *it)));
        let taken = catch_panic(|| {
            let meter = NoiseMeter::start()?;
            let all = side_by_side::measure(&kinds, round, &self.plan.programs)?;
            let noise = meter.finish(all.iter().map(|it| it.cpu).sum())?;
            for (sample, taken) in samples.iter_mut().zip(all) {
                sample.fill_in(taken, noise);
                eprintln!("{sample}");
            }
            Ok(())
        });
        if let Err(error) = taken {
            eprintln!("{} {round} FAILED: {error}", cell.name);
        }
        samples.iter().try_for_each(|it| self.store_sample(it))
    }

    fn empty_sample(&self, cell: &Cell, round: u64, kind: ContestantKind) -> StoredSample {
        StoredSample {
            cell: cell.name.to_owned(),
            run: self.run,
            round,
            contestant: kind.name().to_owned(),
            figures: BTreeMap::new(),
            noise: MachineNoise::default(),
            real_time: false,
        }
    }

    fn take_sample(
        &mut self,
        cell: &Cell,
        kind: ContestantKind,
        sample: &mut StoredSample,
    ) -> io::Result<()> {
        if cell.life == ProcessLifetime::PerSample {
            let mut contestant = Contestant::new(kind, &self.plan.programs, self.directory)?;
            let taken = catch_panic(|| measure_sample(cell, &mut contestant, sample));
            let removed = contestant.remove();
            return taken.and(removed);
        }
        let mut contestant = match self.running.iter().position(|one| one.kind == kind) {
            Some(at) => self.running.swap_remove(at),
            None => Contestant::new(kind, &self.plan.programs, self.directory)?
                .suspended_between_samples(),
        };
        let taken = catch_panic(|| {
            self.start_or_resume(cell, &mut contestant)?;
            if sample.round == 1 && kind.is_java() && !cell.is_unaffected_by_noise {
                repeat_until_settled(&[contestant.pid()], CELL_WARM_UP_LIMIT, || {
                    (cell.run)(&mut contestant).map(drop)
                })?;
            }
            measure_sample(cell, &mut contestant, sample)
        });
        if contestant.is_alive() {
            contestant.suspend();
            self.running.push(contestant);
        } else {
            contestant.remove()?;
        }
        taken
    }

    fn start_or_resume(&self, cell: &Cell, contestant: &mut Contestant) -> io::Result<()> {
        if contestant.is_alive() {
            contestant.resume();
            return Ok(());
        }
        eprintln!("starting {}", contestant.kind.name());
        let uses_tls = self.plan.cells.iter().any(|cell| cell.uses_tls);
        if uses_tls && contestant.kind != ContestantKind::Control {
            contestant.use_tls();
        }
        contestant.start()?;
        repeat_until_settled(&[contestant.pid()], FIRST_WARM_UP_LIMIT, || {
            cell.warm_up.run(contestant)
        })
    }

    fn store_sample(&self, sample: &StoredSample) -> io::Result<()> {
        let path = self.plan.out.join(format!("{}.jsonl", sample.cell));
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        writeln!(file, "{}", sample.to_json())
    }
}

/// The helpers that the benchmark shares with the tests panic when a broker misbehaves.
fn catch_panic(work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    result.unwrap_or_else(|_| Err(io::Error::other("see the panic above")))
}

/// Runs a cell once, and fills the sample in.
fn measure_sample(
    cell: &Cell,
    contestant: &mut Contestant,
    sample: &mut StoredSample,
) -> io::Result<()> {
    measure::prefault((cell.written_mib << 20) * 3 / 2)?;
    let priority = cell
        .real_time
        .then(|| RealTimePriority::for_process(contestant.pid()));
    let meter = NoiseMeter::start()?;
    let taken = match cell.life {
        ProcessLifetime::Shared => run_on_shared(cell, contestant)?,
        ProcessLifetime::PerSample | ProcessLifetime::PerRound => (cell.run)(contestant)?,
    };
    let noise = meter.finish(taken.cpu)?;
    sample.real_time = priority.is_some_and(|priority| priority.granted);
    sample.fill_in(taken, noise);
    Ok(())
}

/// Adds the share of the compiler, and counts all CPU time of the process: its preparation of a
/// sample is no noise.
fn run_on_shared(cell: &Cell, contestant: &mut Contestant) -> io::Result<Measurement> {
    let pid = contestant.pid();
    let before = measure::cpu_time(pid)?;
    let (percent, mut taken) = measure_compiler_share(&[pid], || (cell.run)(contestant))?;
    taken.cpu = measure::cpu_time(pid)? - before;
    if contestant.kind.is_java() {
        taken.figures.push((COMPILER_PERCENT, percent));
    }
    Ok(taken)
}

pub fn read_samples(directory: &Path) -> io::Result<Vec<StoredSample>> {
    let mut samples = Vec::new();
    let mut paths: Vec<PathBuf> = fs::read_dir(directory)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<_>>()?;
    paths.sort();
    for path in paths {
        if path
            .extension()
            .is_some_and(|extension| extension == "jsonl")
        {
            let text = fs::read_to_string(&path)?;
            samples.extend(text.lines().filter_map(StoredSample::from_json));
        }
    }
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::cells;

    #[test]
    fn a_failing_contestant_leaves_one_gap_in_each_cell() {
        let out = tempfile::tempdir().unwrap();
        let missing = out.path().join("missing");
        let cells = ["start", "fetch-1m"].map(|name| cells::cell_by_name(name).unwrap());
        run(&BenchmarkPlan {
            cells: cells.to_vec(),
            contestants: vec![ContestantKind::Barnabas],
            rounds: 3,
            programs: Programs {
                barnabas: missing.clone(),
                release: None,
                earlier: None,
                bench: missing,
            },
            out: out.path().to_owned(),
        })
        .unwrap();
        let samples = read_samples(out.path()).unwrap();
        let gaps = samples.iter().map(|it| (&*it.cell, it.figures.is_empty()));
        assert!(gaps.eq([("fetch-1m", true), ("start", true)]));
    }

    #[test]
    fn a_sample_is_read_as_it_was_written() {
        let sample = StoredSample {
            cell: "produce-16k".to_owned(),
            run: 1_700_000_000,
            round: 3,
            contestant: "control".to_owned(),
            figures: [("cpu".to_owned(), 0.25)].into(),
            noise: MachineNoise {
                steal: 0.01,
                others: 0.125,
                load: 1.5,
            },
            real_time: true,
        };
        let line = sample.to_json().to_string();
        assert_eq!(StoredSample::from_json(&line), Some(sample));
        assert_eq!(StoredSample::from_json("{}"), None);
    }
}
