//! Turns the stored samples into a table and a verdict for each goal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use protocol_tests::measure::median;

use super::cells::{self, Cell, Figure, Goal, RELEASE_RATIO_MAX};
use super::contestant::ContestantKind;
use super::rounds::StoredSample;
use super::statistics::Estimate;
use super::warm_up::COMPILER_PERCENT;

/// The maximum fraction of time that the hypervisor may take in a round that counts.
const STEAL_MAX: f64 = 0.05;
/// The maximum fraction of time for other processes and kernel threads in a round that counts.
const OTHERS_MAX: f64 = 0.25;
/// The maximum deviation of the control broker from its median in a round that counts.
const CONTROL_OFF_MAX: f64 = 0.25;

/// The name of the chart, beside the page that shows it.
pub const CHART_FILE: &str = "benchmarks.svg";

/// The lines of a page between which the results stand.
const BEGIN: &str = "<!-- results of scripts/bench publish: begin -->\n";
const END: &str = "<!-- results of scripts/bench publish: end -->";

/// The samples of a round, by the name of the contestant.
type Round<'a> = BTreeMap<&'a str, &'a StoredSample>;

/// The samples of a cell.
pub struct CellReport<'a> {
    pub cell: &'static Cell,
    rounds: Vec<Round<'a>>,
    /// The rounds that count: the calm ones if they are the majority, otherwise all.
    counted: Vec<Round<'a>>,
    is_noisy: bool,
}

impl<'a> CellReport<'a> {
    /// Groups the samples by cell, in the order of the table.
    pub fn for_all_cells(samples: &'a [StoredSample]) -> Vec<Self> {
        cells::ALL
            .iter()
            .map(|cell| Self::for_cell(cell, samples))
            .filter(|sheet| !sheet.rounds.is_empty())
            .collect()
    }

    fn for_cell(cell: &'static Cell, samples: &'a [StoredSample]) -> Self {
        let mut rounds = BTreeMap::<(u64, u64), Round<'_>>::new();
        for sample in samples.iter().filter(|sample| sample.cell == cell.name) {
            let round = rounds.entry((sample.run, sample.round)).or_default();
            round.insert(&sample.contestant, sample);
        }
        let rounds: Vec<_> = rounds.into_values().collect();
        let control = control_median(cell, &rounds);
        let mut calm = rounds.clone();
        calm.retain(|round| is_calm(cell, round, control));
        let is_noisy = 2 * calm.len() <= rounds.len();
        Self {
            cell,
            counted: if is_noisy { rounds.clone() } else { calm },
            rounds,
            is_noisy,
        }
    }

    /// Returns a figure of a contestant. The only round of a contestant counts even if it is noisy.
    pub fn figure(&self, kind: ContestantKind, key: &str) -> Option<Estimate> {
        [&self.counted, &self.rounds].iter().find_map(|rounds| {
            let values = rounds.iter().filter_map(|it| figure_value(it, kind, key));
            Estimate::from_samples(&values.collect::<Vec<_>>())
        })
    }

    /// Returns the ratio of two contestants within each round. In a round without the second one,
    /// its median takes its place.
    fn ratio(&self, kind: ContestantKind, other: ContestantKind, key: &str) -> Option<Estimate> {
        let usual = self.figure(other, key)?.median;
        let ratios = self.counted.iter().filter_map(|round| {
            let divisor = figure_value(round, other, key).unwrap_or(usual);
            let value = figure_value(round, kind, key)?;
            (divisor > 0.0).then_some(value / divisor)
        });
        Estimate::from_samples(&ratios.collect::<Vec<_>>())
    }

    /// Whether most rounds were calm, and no sample has failed.
    pub(super) fn is_reliable(&self) -> bool {
        let mut samples = self.rounds.iter().flat_map(BTreeMap::values);
        !self.is_noisy && samples.all(|it| !it.figures.is_empty())
    }

    fn samples_of(&self, kind: ContestantKind) -> impl Iterator<Item = &StoredSample> {
        let rounds = self.rounds.iter();
        rounds.filter_map(move |round| round.get(kind.name()).copied())
    }

    /// The median of a figure, or why there is none.
    fn value_text(&self, kind: ContestantKind, key: &str) -> String {
        let has_failed = self.samples_of(kind).any(|it| it.figures.is_empty());
        match (self.figure(kind, key), has_failed) {
            (Some(value), false) => rounded(value.median),
            (Some(value), true) => format!("{}, then **failed**", rounded(value.median)),
            (None, true) => "**failed**".to_owned(),
            (None, false) => String::new(),
        }
    }

    fn goal_text(&self, figure: &Figure) -> String {
        let barnabas = ContestantKind::Barnabas;
        let key = figure.key;
        match figure.goal {
            None => String::new(),
            Some(Goal::AtMost(most)) => {
                format!("≤ {most}: {}", verdict(self.figure(barnabas, key), most))
            }
            Some(Goal::TimesControl(most)) => {
                let ratio = self.ratio(barnabas, ContestantKind::Control, key);
                format!("≤ {most} × control: {}", verdict(ratio, most))
            }
            Some(Goal::TimesKafka(most)) => {
                let ratio = self.ratio(barnabas, ContestantKind::KafkaTuned, key);
                format!("≤ {most} × Kafka: {}", verdict(ratio, most))
            }
        }
    }

    fn release_text(&self, key: &str) -> String {
        match self.ratio(ContestantKind::Release, ContestantKind::Barnabas, key) {
            Some(ratio) => {
                let verdict = verdict(Some(ratio), RELEASE_RATIO_MAX);
                format!("{}: {verdict}", rounded(ratio.median))
            }
            None => self.value_text(ContestantKind::Release, key),
        }
    }

    fn title_text(&self) -> String {
        let mut samples = self.rounds.iter().flat_map(BTreeMap::values);
        let lacks_priority = self.cell.real_time && samples.all(|it| !it.real_time);
        let mut text = format!("`{}`: {}", self.cell.name, self.cell.title);
        for (applies, remark) in [
            (self.is_noisy, "noisy"),
            (lacks_priority, "normal priority"),
        ] {
            if applies {
                let _ = write!(text, " (*{remark}*)");
            }
        }
        text
    }
}

/// Says whether the median is within a limit, and adds the interval if that contains the limit.
fn verdict(value: Option<Estimate>, most: f64) -> String {
    let Some(value) = value else {
        return "not measured".to_owned();
    };
    let word = if value.median <= most {
        "met"
    } else {
        "**missed**"
    };
    if (value.low..value.high).contains(&most) {
        format!("{word} ({}–{})", rounded(value.low), rounded(value.high))
    } else {
        word.to_owned()
    }
}

fn figure_value(round: &Round<'_>, kind: ContestantKind, key: &str) -> Option<f64> {
    round.get(kind.name())?.figures.get(key).copied()
}

fn control_median(cell: &Cell, rounds: &[Round<'_>]) -> Option<f64> {
    let key = cell.figures.first()?.key;
    let values: Vec<f64> = rounds
        .iter()
        .filter_map(|round| figure_value(round, ContestantKind::Control, key))
        .collect();
    (!values.is_empty()).then(|| median(values))
}

fn is_calm(cell: &Cell, round: &Round<'_>, control: Option<f64>) -> bool {
    if cell.is_unaffected_by_noise {
        return true;
    }
    let quiet = round.values().all(|sample| {
        sample.noise.steal <= STEAL_MAX
            && (cell.uses_other_processes || sample.noise.others <= OTHERS_MAX)
    });
    let of_control = cell
        .figures
        .first()
        .and_then(|figure| figure_value(round, ContestantKind::Control, figure.key));
    let steady = match (of_control, control) {
        (Some(value), Some(median)) => (value / median - 1.0).abs() <= CONTROL_OFF_MAX,
        _ => true,
    };
    quiet && steady
}

/// Returns results in Markdown: a table, the chart and the description of the run.
pub fn results(table: &str, description: &str) -> String {
    format!(
        "{table}\n![Barnabas in relation to Apache Kafka]({CHART_FILE})\n\n{}\n",
        description.trim()
    )
}

/// Returns a page with other results between its markers; nothing if it lacks them.
pub fn replace_results(page: &str, results: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{results}\n{END}{after}"))
}

/// A column of the table.
#[derive(Clone, Copy)]
enum Column {
    Cell,
    Figure,
    Value(ContestantKind),
    /// The figure of Barnabas divided by that of a contestant.
    Ratio(ContestantKind),
    Goal,
    Release,
    /// The share of the compiler in the CPU time of Apache Kafka.
    Compiler,
}

const COLUMNS: [Column; 13] = [
    Column::Cell,
    Column::Figure,
    Column::Value(ContestantKind::Barnabas),
    Column::Value(ContestantKind::Earlier),
    Column::Value(ContestantKind::KafkaTuned),
    Column::Value(ContestantKind::Kafka),
    Column::Value(ContestantKind::Control),
    Column::Ratio(ContestantKind::Earlier),
    Column::Ratio(ContestantKind::KafkaTuned),
    Column::Ratio(ContestantKind::Control),
    Column::Goal,
    Column::Release,
    Column::Compiler,
];

impl Column {
    fn heading(self) -> String {
        match self {
            Self::Cell => "cell".to_owned(),
            Self::Figure => "figure".to_owned(),
            Self::Value(kind) => kind.title().to_owned(),
            Self::Ratio(kind) => format!("× {}", kind.title()),
            Self::Goal => "goal".to_owned(),
            Self::Release => format!("`--release`, goal ≤ {RELEASE_RATIO_MAX} ×"),
            Self::Compiler => "JIT, %".to_owned(),
        }
    }

    fn text(self, report: &CellReport<'_>, figure: &Figure) -> String {
        let is_first = figure.key == report.cell.figures[0].key;
        let text = match self {
            Self::Cell => is_first.then(|| report.title_text()),
            Self::Figure => Some(format!("{}, {}", figure.title, figure.unit)),
            Self::Value(kind) => Some(report.value_text(kind, figure.key)),
            Self::Ratio(kind) => report
                .ratio(ContestantKind::Barnabas, kind, figure.key)
                .map(|ratio| rounded(ratio.median)),
            Self::Goal => Some(report.goal_text(figure)),
            Self::Release => is_first.then(|| report.release_text(figure.key)),
            Self::Compiler => report
                .figure(ContestantKind::KafkaTuned, COMPILER_PERCENT)
                .filter(|_| is_first)
                .map(|percent| format!("{:.0}", percent.median)),
        };
        text.unwrap_or_default()
    }
}

/// Returns the table with a row for each figure, without empty columns.
pub fn table(reports: &[CellReport<'_>]) -> String {
    let rows = reports.iter().flat_map(|report| {
        let row = move |figure| COLUMNS.map(|column| column.text(report, figure));
        report.cell.figures.iter().map(row)
    });
    let rows: Vec<_> = rows.collect();
    let is_used = |at: &usize| rows.iter().any(|row| !row[*at].is_empty());
    let used: Vec<_> = (0..COLUMNS.len()).filter(is_used).collect();
    let head = [
        COLUMNS.map(Column::heading),
        COLUMNS.map(|_| "---".to_owned()),
    ];
    let line = |row: &[String; COLUMNS.len()]| {
        let texts: Vec<_> = used.iter().map(|at| row[*at].as_str()).collect();
        format!("| {} |\n", texts.join(" | "))
    };
    head.iter().chain(&rows).map(line).collect()
}

/// Formats a number with three significant digits.
pub(super) fn rounded(value: f64) -> String {
    let size = value.abs();
    if size >= 1000.0 {
        with_thousands_separators(&format!("{value:.0}"))
    } else if size >= 100.0 {
        format!("{value:.0}")
    } else if size >= 10.0 {
        format!("{value:.1}")
    } else if size >= 0.1 {
        format!("{value:.2}")
    } else {
        format!("{value:.3}")
    }
}

fn with_thousands_separators(digits: &str) -> String {
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

pub fn cells_without_samples(samples: &[StoredSample]) -> Vec<&'static str> {
    let have: BTreeSet<&str> = samples.iter().map(|sample| sample.cell.as_str()).collect();
    let names = cells::ALL.iter().map(|cell| cell.name);
    names.filter(|name| !have.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::machine::MachineNoise;

    fn sample(round: u64, contestant: ContestantKind, cost: f64, others: f64) -> StoredSample {
        StoredSample {
            cell: "produce-16k".to_owned(),
            run: 1,
            round,
            contestant: contestant.name().to_owned(),
            figures: [("s_per_gb".to_owned(), cost)].into(),
            noise: MachineNoise {
                steal: 0.0,
                others,
                load: 1.0,
            },
            real_time: false,
        }
    }

    fn rounds(costs: &[(f64, f64, f64)]) -> Vec<StoredSample> {
        let mut samples = Vec::new();
        for (round, (ours, control, others)) in (1..).zip(costs) {
            samples.push(sample(round, ContestantKind::Barnabas, *ours, *others));
            samples.push(sample(round, ContestantKind::Control, *control, *others));
            samples.push(sample(round, ContestantKind::KafkaTuned, 4.0, *others));
        }
        samples
    }

    fn table_of(samples: &[StoredSample]) -> String {
        table(&CellReport::for_all_cells(samples))
    }

    #[test]
    fn ratios_are_taken_within_rounds() {
        let samples = rounds(&[(0.9, 0.9, 0.0), (1.1, 1.0, 0.0), (1.05, 1.05, 0.0)]);
        assert_eq!(
            table_of(&samples),
            "| cell | figure | Barnabas | Kafka | control | × Kafka | × control | goal |\n\
             | --- | --- | --- | --- | --- | --- | --- | --- |\n\
             | `produce-16k`: the same of 16 KiB, 5 in flight | CPU, s per GB \
             | 1.05 | 4.00 | 1.00 | 0.26 | 1.00 | ≤ 1.1 × control: met |\n"
        );
    }

    #[test]
    fn a_missed_goal_is_reported() {
        let clear = rounds(&[(1.5, 1.0, 0.0), (1.6, 1.0, 0.0), (1.5, 1.0, 0.0)]);
        assert!(table_of(&clear).contains("≤ 1.1 × control: **missed** |"));
        let close = rounds(&[(1.0, 1.0, 0.0), (1.2, 1.0, 0.0), (1.3, 1.0, 0.0)]);
        assert!(table_of(&close).contains("≤ 1.1 × control: **missed** (1.00–1.30) |"));
    }

    #[test]
    fn the_release_build_is_a_ratio_to_the_measured_one() {
        let mut samples = rounds(&[(2.0, 2.0, 0.0)]);
        samples.push(sample(1, ContestantKind::Release, 2.4, 0.0));
        assert!(table_of(&samples).ends_with("| 1.20: **missed** |\n"));
    }

    #[test]
    fn noisy_rounds_count_only_without_a_calm_majority() {
        let busy = rounds(&[(3.0, 1.0, 0.5), (3.0, 1.0, 0.5), (1.0, 1.0, 0.0)]);
        assert!(table_of(&busy).contains("(*noisy*) | CPU, s per GB | 3.00 |"));
        let unsteady = rounds(&[(1.0, 1.0, 0.0), (2.0, 1.0, 0.0), (9.0, 2.0, 0.0)]);
        assert!(table_of(&unsteady).contains("flight | CPU, s per GB | 1.50 |"));
    }

    #[test]
    fn the_only_round_of_a_contestant_counts_although_it_is_noisy() {
        let mut samples = rounds(&[(1.0, 1.0, 0.5), (1.0, 1.0, 0.0), (1.0, 1.0, 0.0)]);
        samples.push(sample(1, ContestantKind::Earlier, 2.0, 0.5));
        assert!(table_of(&samples).contains("| 1.00 | 2.00 | 4.00 | 1.00 | 0.50 |"));
    }

    #[test]
    fn a_failed_sample_is_shown() {
        let mut samples = rounds(&[(1.0, 1.0, 0.0)]);
        samples[0].figures.clear();
        let table = table_of(&samples);
        assert!(table.contains("| **failed** | 4.00 | 1.00 | ≤ 1.1 × control: not measured |"));
    }

    #[test]
    fn new_results_replace_the_old_ones_of_the_page() {
        let page = include_str!("../../../../docs/reference/benchmarks.md");
        let first = replace_results(page, "the first run\n").unwrap();
        let second = replace_results(&first, "the second run\n").unwrap();
        assert_eq!(second, first.replace("the first run", "the second run"));
        assert!(second.starts_with("# Benchmarks") && second.contains("the second run"));
        assert_eq!(replace_results("# Another page", ""), None);
    }

    #[test]
    fn numbers_have_three_digits_that_matter() {
        let numbers = [0.0123, 0.456, 7.891, 45.67, 812.4, 1_012_345.0].map(rounded);
        assert_eq!(
            numbers,
            ["0.012", "0.46", "7.89", "45.7", "812", "1,012,345"]
        );
    }

    #[test]
    fn cells_without_samples_are_missing() {
        let missing = cells_without_samples(&rounds(&[(1.0, 1.0, 0.0)]));
        assert!(missing.contains(&"fetch-1m") && !missing.contains(&"produce-16k"));
    }
}
