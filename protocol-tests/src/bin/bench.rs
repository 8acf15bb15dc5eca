//! The command line of the benchmark, which `scripts/bench` builds and runs.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use protocol_tests::bench::cells::{self, ALL};
use protocol_tests::bench::chart;
use protocol_tests::bench::contestant::{ContestantKind, Programs};
use protocol_tests::bench::report::{self, CellReport};
use protocol_tests::bench::rounds::{self, BenchmarkPlan};
use protocol_tests::load::control;

const HELP: &str = "\
bench run --out DIR [--barnabas FILE] [--earlier FILE] [--cells A,B] [--contestants A,B] [--rounds N]
    measures, and adds the raw results to DIR; an earlier binary is compared in the same rounds
bench report DIR
    writes README.md and the charts from the raw results and notes.md in DIR
bench cells
    lists all cells
bench control PORT DIR
    runs the control broker
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match &words[..] {
        ["run", options @ ..] => parse_options(options).and_then(|plan| run_benchmark(&plan)),
        ["report", dir] => write_report(Path::new(dir)),
        ["cells"] => {
            for cell in ALL {
                println!("{:<14} {}", cell.name, cell.title);
            }
            Ok(())
        }
        ["control", port, dir] => port
            .parse()
            .map_err(io::Error::other)
            .and_then(|port| control::serve(port, Path::new(dir))),
        _ => {
            eprint!("{HELP}");
            return ExitCode::from(2);
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}

fn parse_options(options: &[&str]) -> io::Result<BenchmarkPlan> {
    let bench = std::env::current_exe()?;
    let mut plan = BenchmarkPlan {
        cells: ALL.iter().collect(),
        contestants: Vec::new(),
        rounds: None,
        programs: Programs {
            barnabas: bench.with_file_name("barnabas"),
            earlier: None,
            bench,
        },
        out: PathBuf::new(),
    };
    let mut words = options.iter();
    while let Some(word) = words.next() {
        let value = words
            .next()
            .ok_or_else(|| io::Error::other(format!("{word} needs a value")))?;
        match *word {
            "--out" => plan.out = value.into(),
            "--barnabas" => plan.programs.barnabas = value.into(),
            "--earlier" => plan.programs.earlier = Some(value.into()),
            "--rounds" => plan.rounds = Some(value.parse().map_err(io::Error::other)?),
            "--cells" => plan.cells = parse_list(value, cells::cell_by_name)?,
            "--contestants" => plan.contestants = parse_list(value, ContestantKind::by_name)?,
            other => return Err(io::Error::other(format!("unknown option: {other}"))),
        }
    }
    if plan.contestants.is_empty() {
        plan.contestants = ContestantKind::ALL.to_vec();
    }
    if plan.programs.earlier.is_none() {
        let is_known = |kind: &ContestantKind| *kind != ContestantKind::Earlier;
        plan.contestants.retain(is_known);
    }
    if plan.out.as_os_str().is_empty() {
        return Err(io::Error::other("--out DIR is required"));
    }
    Ok(plan)
}

fn parse_list<T>(list: &str, find: impl Fn(&str) -> Option<T>) -> io::Result<Vec<T>> {
    list.split(',')
        .map(|name| find(name).ok_or_else(|| io::Error::other(format!("unknown name: {name}"))))
        .collect()
}

fn run_benchmark(plan: &BenchmarkPlan) -> io::Result<()> {
    fs::create_dir_all(&plan.out)?;
    fs::write(plan.out.join("machine.txt"), describe_machine())?;
    rounds::run(plan)
}

/// Describes the machine, which absolute figures depend on.
fn describe_machine() -> String {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name));
        let value = line.and_then(|line| line.split_once(':'));
        value.map_or_else(String::new, |(_, value)| value.trim().to_owned())
    };
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let java = Command::new("java").arg("-version").output();
    let java = java.map_or_else(
        |_| String::new(),
        |output| {
            let printed = String::from_utf8_lossy(&output.stderr).into_owned();
            printed.lines().next().unwrap_or_default().to_owned()
        },
    );
    format!(
        "{cores} x {}\nmemory {}\nLinux {}TCP congestion control {}\n{java}\n",
        field(&read("/proc/cpuinfo"), "model name"),
        field(&read("/proc/meminfo"), "MemTotal"),
        read("/proc/sys/kernel/osrelease"),
        protocol_tests::bench::measure::congestion_control(),
    )
}

fn write_report(directory: &Path) -> io::Result<()> {
    let samples = rounds::read_samples(directory)?;
    let text = |name: &str| fs::read_to_string(directory.join(name)).unwrap_or_default();
    let page = report::markdown_page(&samples, &text("machine.txt"), &text("notes.md"));
    fs::write(directory.join("README.md"), page)?;
    let sheets = CellReport::for_all_cells(&samples);
    fs::write(directory.join("cost.svg"), chart::cost_chart(&sheets))?;
    fs::write(directory.join("latency.svg"), chart::latency_chart(&sheets))?;
    let missing = report::cells_without_samples(&samples);
    if !missing.is_empty() {
        eprintln!("cells without samples: {}", missing.join(", "));
    }
    Ok(())
}
