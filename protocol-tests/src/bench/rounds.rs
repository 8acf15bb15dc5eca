//! Runs the rounds of the benchmark and stores each sample as a line of JSON.
//!
//! The order of the contestants is reversed from round to round, so that gradual changes of the
//! machine affect all alike. The first round of a cell is a warm-up and is not stored.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::cells::{self, Cell, ProcessLifetime};
use super::contestant::{Contestant, ContestantKind, Programs};
use super::measure::{self, MachineNoise, NoiseMeter, RealTimePriority};

/// The memory to touch before each sample, which is more than most cells write to files.
const TOUCHED: u64 = 3 << 29;

/// The cells, contestants and programs of a benchmark run.
pub struct BenchmarkPlan {
    pub cells: Vec<&'static Cell>,
    pub contestants: Vec<ContestantKind>,
    /// The number of rounds of every cell; `None` means the default of each cell.
    pub rounds: Option<usize>,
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
    pub figures: BTreeMap<String, f64>,
    pub noise: MachineNoise,
    pub real_time: bool,
}

impl StoredSample {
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
            "congestion": measure::congestion_control(),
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
    let mut field = RoundRunner {
        plan,
        directory: directory.path(),
        run,
        running: Vec::new(),
    };
    for cell in &plan.cells {
        match cell.life {
            ProcessLifetime::Shared => field.start_contestants()?,
            ProcessLifetime::PerSample => field.stop_contestants()?,
        }
        for round in 0..=plan.rounds.unwrap_or(cell.daily_rounds) {
            field.run_round(cell, round as u64)?;
        }
    }
    field.stop_contestants()
}

struct RoundRunner<'a> {
    plan: &'a BenchmarkPlan,
    directory: &'a Path,
    run: u64,
    running: Vec<Contestant>,
}

impl RoundRunner<'_> {
    fn start_contestants(&mut self) -> io::Result<()> {
        if !self.running.is_empty() {
            return Ok(());
        }
        for kind in &self.plan.contestants {
            eprintln!("starting {}", kind.name());
            let contestant = Contestant::new(*kind, &self.plan.programs, self.directory)?;
            let mut contestant = contestant.suspended_between_samples();
            let uses_tls = self.plan.cells.iter().any(|cell| cell.uses_tls);
            if uses_tls && *kind != ContestantKind::Control {
                contestant.use_tls();
            }
            contestant.start()?;
            eprintln!("warming {}", kind.name());
            let span = if kind.is_java() { 15 } else { 1 };
            cells::warm_up(&mut contestant, Duration::from_secs(span))?;
            contestant.suspend();
            self.running.push(contestant);
        }
        Ok(())
    }

    fn stop_contestants(&mut self) -> io::Result<()> {
        self.running
            .drain(..)
            .try_for_each(|mut contestant| contestant.remove())
    }

    /// Lets every contestant take one sample. Samples of round 0 are not stored.
    fn run_round(&mut self, cell: &'static Cell, round: u64) -> io::Result<()> {
        // A contestant that starts for each sample needs no warm-up round.
        if round == 0 && cell.life == ProcessLifetime::PerSample {
            return Ok(());
        }
        let mut order: Vec<ContestantKind> = self.plan.contestants.clone();
        if round % 2 == 1 {
            order.reverse();
        }
        for kind in order {
            if cell.excluded.contains(&kind) {
                continue;
            }
            let sample = self.take_sample(cell, round, kind)?;
            let figures: Vec<String> = sample
                .figures
                .iter()
                .map(|(key, figure)| format!("{key} {figure:.3}"))
                .collect();
            eprintln!(
                "{} {round} {:<12} {} (others {:.0} %, steal {:.1} %)",
                cell.name,
                kind.name(),
                figures.join(", "),
                sample.noise.others * 100.0,
                sample.noise.steal * 100.0
            );
            if round > 0 {
                self.store_sample(&sample)?;
            }
        }
        Ok(())
    }

    fn take_sample(
        &mut self,
        cell: &'static Cell,
        round: u64,
        kind: ContestantKind,
    ) -> io::Result<StoredSample> {
        let shared = self.running.iter_mut().find(|one| one.kind == kind);
        let mut own;
        let contestant = match shared {
            Some(contestant) => contestant,
            None => {
                own = Contestant::new(kind, &self.plan.programs, self.directory)?;
                &mut own
            }
        };
        if cell.life == ProcessLifetime::Shared {
            contestant.resume();
        }
        measure::prefault(TOUCHED)?;
        let real_time = cell
            .real_time
            .then(|| RealTimePriority::for_process(contestant.pid()));
        let watch = NoiseMeter::start()?;
        let taken = (cell.run)(contestant);
        let granted = real_time
            .as_ref()
            .is_some_and(|real_time| real_time.granted);
        drop(real_time);
        let taken = taken?;
        let noise = watch.finish(taken.cpu)?;
        match cell.life {
            ProcessLifetime::Shared => contestant.suspend(),
            ProcessLifetime::PerSample => contestant.remove()?,
        }
        Ok(StoredSample {
            cell: cell.name.to_owned(),
            run: self.run,
            round,
            contestant: kind.name().to_owned(),
            figures: taken
                .figures
                .into_iter()
                .map(|(key, figure)| (key.to_owned(), figure))
                .collect(),
            noise,
            real_time: granted,
        })
    }

    fn store_sample(&self, sample: &StoredSample) -> io::Result<()> {
        let path = self.plan.out.join(format!("{}.jsonl", sample.cell));
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        writeln!(file, "{}", sample.to_json())
    }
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
