//! The command line of the benchmark, which `scripts/bench` builds and runs.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{fs, io};

use benchmarks::bench::cells::{self, ALL};
use benchmarks::bench::contestant::{ContestantKind, Programs};
use benchmarks::bench::report::{self, CellReport};
use benchmarks::bench::rounds::{self, BenchmarkPlan};
use benchmarks::bench::{chart, summary};
use benchmarks::load::control;

const HELP: &str = "\
bench run --out DIR [--barnabas FILE] [--release FILE] [--earlier FILE] [--cells A,B] [--contestants A,B] [--rounds N]
    measures, and adds the raw results to DIR; the other binaries are compared in the same rounds
bench report DIR [PAGE [FRONT_PAGE]]
    writes README.md with all figures, and the chart, to DIR; puts the summary with the chart into PAGE, and its
    table into FRONT_PAGE
bench cells
    lists all cells
bench control PORT DIR [PORT,PORT... PARTITIONS]
    runs the control broker; with the ports of all nodes, in a cluster that has the topic of the cell orders
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match &words[..] {
        ["run", options @ ..] => parse_options(options).and_then(|plan| run_benchmark(&plan)),
        ["report", dir, pages @ ..] if pages.len() <= 2 => write_report(Path::new(dir), pages),
        ["cells"] => {
            for cell in ALL {
                println!("{:<24} {}", cell.name, cell.title);
            }
            Ok(())
        }
        ["control", port, dir] => port
            .parse()
            .map_err(io::Error::other)
            .and_then(|port| control::serve(port, Path::new(dir))),
        ["control", port, dir, ports, partitions] => {
            serve_orders(port, Path::new(dir), ports, partitions)
        }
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

fn serve_orders(port: &str, directory: &Path, ports: &str, partitions: &str) -> io::Result<()> {
    let number = |text: &str| text.parse::<u16>().map_err(io::Error::other);
    let ports = ports
        .split(',')
        .map(number)
        .collect::<io::Result<Vec<_>>>()?;
    control::serve_orders(number(port)?, directory, &ports, number(partitions)?.into())
}

fn parse_options(options: &[&str]) -> io::Result<BenchmarkPlan> {
    let bench = std::env::current_exe()?;
    let mut plan = BenchmarkPlan {
        cells: ALL.iter().collect(),
        contestants: Vec::new(),
        rounds: 3,
        programs: Programs {
            barnabas: bench.with_file_name("barnabas"),
            release: None,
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
            "--release" => plan.programs.release = Some(value.into()),
            "--earlier" => plan.programs.earlier = Some(value.into()),
            "--rounds" => {
                let rounds = value.parse().ok().filter(|rounds| *rounds > 0);
                plan.rounds =
                    rounds.ok_or_else(|| io::Error::other("--rounds needs a number above 0"))?;
            }
            "--cells" => {
                let names = ALL.iter().map(|cell| cell.name).collect();
                plan.cells = parse_list(value, cells::cell_by_name, names)?;
            }
            "--contestants" => {
                let names = ContestantKind::ALL.map(ContestantKind::name).to_vec();
                plan.contestants = parse_list(value, ContestantKind::by_name, names)?;
            }
            other => return Err(io::Error::other(format!("unknown option: {other}"))),
        }
    }
    if plan.contestants.is_empty() {
        plan.contestants = ContestantKind::ALL.to_vec();
        plan.contestants.retain(|it| *it != ContestantKind::Kafka);
    }
    for optional in [ContestantKind::Release, ContestantKind::Earlier] {
        if plan.programs.build_of(optional).is_none() {
            plan.contestants.retain(|it| *it != optional);
        }
    }
    if plan.contestants.is_empty() {
        return Err(io::Error::other(
            "these contestants need --release FILE or --earlier FILE",
        ));
    }
    let mut builds = plan
        .contestants
        .iter()
        .filter_map(|kind| plan.programs.build_of(*kind));
    if let Some(missing) = builds.find(|path| !path.is_file()) {
        return Err(io::Error::other(format!(
            "{} is no file",
            missing.display()
        )));
    }
    if plan.out.as_os_str().is_empty() {
        return Err(io::Error::other("--out DIR is required"));
    }
    Ok(plan)
}

fn parse_list<T>(
    list: &str,
    find: impl Fn(&str) -> Option<T>,
    names: Vec<&str>,
) -> io::Result<Vec<T>> {
    let unknown = |name| io::Error::other(format!("{name} is none of {}", names.join(", ")));
    list.split(',')
        .map(|name| find(name).ok_or_else(|| unknown(name)))
        .collect()
}

fn run_benchmark(plan: &BenchmarkPlan) -> io::Result<()> {
    fs::create_dir_all(&plan.out)?;
    for kind in &plan.contestants {
        if let Some(build) = plan.programs.build_of(*kind) {
            check_same_build(&plan.out.join(format!("{}.txt", kind.name())), build)?;
        }
    }
    fs::write(plan.out.join("machine.txt"), describe_run(plan))?;
    rounds::run(plan)
}

/// The samples of a directory are pooled, so they must be of one build. `note` describes it.
fn check_same_build(note: &Path, build: &Path) -> io::Result<()> {
    let sum = protocol_tests::recording::checksum(&fs::read(build)?);
    let text = format!("{}\n{sum:016x}\n", version_of(build));
    match fs::read_to_string(note) {
        Ok(measured) if measured != text => Err(io::Error::other(format!(
            "{} describes another build than {}: name a new directory with BENCH_OUT",
            note.display(),
            build.display()
        ))),
        Ok(_) => Ok(()),
        Err(_) => fs::write(note, text),
    }
}

/// Describes the builds and the machine, which absolute figures depend on.
fn describe_run(plan: &BenchmarkPlan) -> String {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name));
        let value = line.and_then(|line| line.split_once(':'));
        value.map_or_else(String::new, |(_, value)| value.trim().to_owned())
    };
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let version = version_of(&plan.programs.barnabas);
    let text = format!("- Rounds: {}\n- Barnabas: `{version}`\n", plan.rounds);
    text + &format!(
        "- Java: `{}`\n- Machine: {cores} cores of {}, {} of memory, Linux {}, TCP with {}\n",
        version_of(Path::new("java")),
        field(&read("/proc/cpuinfo"), "model name"),
        field(&read("/proc/meminfo"), "MemTotal"),
        read("/proc/sys/kernel/osrelease").trim(),
        benchmarks::bench::machine::congestion_control(),
    )
}

fn version_of(program: &Path) -> String {
    let output = Command::new(program).arg("--version").output();
    let printed = output.map(|output| output.stdout).unwrap_or_default();
    let printed = String::from_utf8_lossy(&printed);
    printed.lines().next().unwrap_or_default().to_owned()
}

fn with_path(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::other(format!("{}: {error}", path.display()))
}

fn write_report(directory: &Path, pages: &[&str]) -> io::Result<()> {
    let samples = rounds::read_samples(directory).map_err(with_path(directory))?;
    if samples.is_empty() {
        return Err(with_path(directory)(io::Error::other("no samples")));
    }
    let reports = CellReport::for_all_cells(&samples);
    let description = fs::read_to_string(directory.join("machine.txt")).unwrap_or_default();
    let (rows, lacking) = summary::rows(&reports);
    let chart = chart::cost_chart(&rows);
    let table = summary::table(&rows);
    let all = report::results(&report::table(&reports), &description);
    fs::write(directory.join("README.md"), all)?;
    fs::write(directory.join(report::CHART_FILE), &chart)?;
    if let Some(page) = pages.first() {
        if !lacking.is_empty() {
            let cells = lacking.join(", ");
            return Err(io::Error::other(format!(
                "the summary needs calm samples of Barnabas and Kafka in {cells}"
            )));
        }
        fs::write(Path::new(page).with_file_name(report::CHART_FILE), chart)?;
    }
    // The manual names releases, and no commits.
    let lines = description
        .lines()
        .map(|it| match it.split_once(" (commit ") {
            Some((release, _)) => format!("{release}`\n"),
            None => format!("{it}\n"),
        });
    let results = [
        report::results(&table, &lines.collect::<String>()),
        summary::table(rows.iter().filter(|row| row.is_headline)),
    ];
    for (page, results) in pages.iter().map(Path::new).zip(results) {
        let text = fs::read_to_string(page).map_err(with_path(page))?;
        let no_place = || io::Error::other(format!("{} has no markers", page.display()));
        fs::write(
            page,
            report::replace_results(&text, &results).ok_or_else(no_place)?,
        )?;
    }
    for failed in samples.iter().filter(|sample| sample.figures.is_empty()) {
        eprintln!("failed: {} of {}", failed.cell, failed.contestant);
    }
    let missing = report::cells_without_samples(&samples);
    if !missing.is_empty() {
        eprintln!("cells without samples: {}", missing.join(", "));
    }
    Ok(())
}
