//! Turns the stored samples into a table and a verdict for each goal.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::cells::{self, Cell, Figure};
use super::contestant::ContestantKind;
use super::rounds::StoredSample;
use super::statistics::{Estimate, median};

/// The maximum fraction of time that the hypervisor may take in a round that counts.
const STEAL_MAX: f64 = 0.05;
/// The maximum fraction of time for other processes and kernel threads in a round that counts.
const OTHERS_MAX: f64 = 0.25;
/// The maximum deviation of the control broker from its median in a round that counts.
const CONTROL_OFF_MAX: f64 = 0.25;
/// The minimum number of counted rounds for a verdict.
const ROUNDS_MIN: usize = 3;

/// The samples of a cell: those of calm rounds, or of all rounds if too few were calm.
pub struct CellReport<'a> {
    pub cell: &'static Cell,
    rounds: Vec<BTreeMap<&'a str, &'a StoredSample>>,
    pub calm: usize,
    pub noisy: usize,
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
        let mut rounds = BTreeMap::<(u64, u64), BTreeMap<&str, &StoredSample>>::new();
        for sample in samples.iter().filter(|sample| sample.cell == cell.name) {
            let round = rounds.entry((sample.run, sample.round)).or_default();
            round.insert(&sample.contestant, sample);
        }
        let rounds: Vec<_> = rounds.into_values().collect();
        let control = control_median(cell, &rounds);
        let (calm, noisy): (Vec<_>, Vec<_>) = rounds
            .into_iter()
            .partition(|round| is_calm(cell, round, control));
        let mut sheet = Self {
            cell,
            calm: calm.len(),
            noisy: noisy.len(),
            rounds: calm,
        };
        if !sheet.has_enough_rounds() {
            sheet.rounds.extend(noisy);
        }
        sheet
    }

    pub fn figure(&self, kind: ContestantKind, key: &str) -> Option<Estimate> {
        let figures = self
            .rounds
            .iter()
            .filter_map(|round| figure_value(round, kind, key));
        Estimate::from_samples(&figures.collect::<Vec<_>>())
    }

    /// Returns the ratio of Barnabas to another contestant, computed within each round.
    pub fn ratio(&self, other: ContestantKind, key: &str) -> Option<Estimate> {
        let ratios = self.rounds.iter().filter_map(|round| {
            let ours = figure_value(round, ContestantKind::Barnabas, key)?;
            let theirs = figure_value(round, other, key)?;
            (theirs > 0.0).then_some(ours / theirs)
        });
        Estimate::from_samples(&ratios.collect::<Vec<_>>())
    }

    /// Returns whether there are enough calm rounds for a verdict; exact counts need only one.
    fn has_enough_rounds(&self) -> bool {
        self.cell.is_unaffected_by_noise || (self.calm >= ROUNDS_MIN && self.calm >= self.noisy)
    }

    /// Returns the text of each goal of a figure, and whether the goal is met.
    fn check_goals(&self, figure: &Figure) -> Vec<(String, bool)> {
        let goal = figure.goal;
        let ours = self.figure(ContestantKind::Barnabas, figure.key);
        let to = |kind| self.ratio(kind, figure.key);
        let mut verdicts = Vec::new();
        let mut add = |words: String, value: Option<f64>, most: f64| {
            if let Some(value) = value {
                verdicts.push((words, value <= most));
            }
        };
        if let Some(most) = goal.max_control_ratio {
            let ratio = to(ContestantKind::Control).map(|ratio| ratio.median);
            add(format!("≤ {most} × control"), ratio, most);
        }
        if let Some(most) = goal.max_tuned_ratio {
            let ratio = to(ContestantKind::KafkaTuned).map(|ratio| ratio.median);
            add(format!("≤ {most} × tuned"), ratio, most);
        }
        if let Some(most) = goal.max_value {
            let value = ours.map(|ours| ours.median);
            add(format!("≤ {most} {}", figure.unit), value, most);
        }
        if goal.not_below_tuned
            && let Some(ratio) = to(ContestantKind::KafkaTuned)
        {
            verdicts.push(("≥ 1 × tuned".to_owned(), ratio.high >= 1.0));
        }
        verdicts
    }
}

fn figure_value(
    round: &BTreeMap<&str, &StoredSample>,
    kind: ContestantKind,
    key: &str,
) -> Option<f64> {
    round.get(kind.name())?.figures.get(key).copied()
}

fn control_median(cell: &Cell, rounds: &[BTreeMap<&str, &StoredSample>]) -> Option<f64> {
    let key = cell.figures.first()?.key;
    let values: Vec<f64> = rounds
        .iter()
        .filter_map(|round| figure_value(round, ContestantKind::Control, key))
        .collect();
    (!values.is_empty()).then(|| median(values))
}

fn is_calm(cell: &Cell, round: &BTreeMap<&str, &StoredSample>, control: Option<f64>) -> bool {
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

/// Returns the page with all results. `notes` has a Markdown section for each cell name.
pub fn markdown_page(samples: &[StoredSample], machine: &str, notes: &str) -> String {
    let sheets = CellReport::for_all_cells(samples);
    let notes = sections(notes);
    let mut markdown_page = String::new();
    markdown_page += notes.get("").map_or("", |words| words);
    markdown_page += "\n\n## The table\n\n";
    markdown_page += &results_table(&sheets);
    markdown_page += &earlier_build_table(&sheets);
    markdown_page += "\n`×` is the median of ratios within rounds, with its 90 % interval (bootstrap). A round is \
             not counted when the hypervisor kept more than 5 % of the time, others had more than a \
             quarter of the machine (unless they are the load), or the control broker was more than a quarter \
             off its own median, unless noise changes nothing; with fewer than three rounds left, or more left out than counted, there is no \
             verdict and the row is of all rounds.\n\n\
             ![cost in relation to Kafka](cost.svg)\n\n![latency](latency.svg)\n\n## What bounds each cell\n";
    for sheet in &sheets {
        let cell = sheet.cell;
        let words = notes.get(cell.name).map_or("", |words| words);
        let _ = write!(
            markdown_page,
            "\n### {}\n\n{}",
            cell.title,
            rounds_summary(sheet)
        );
        if !words.is_empty() {
            let _ = write!(markdown_page, "\n\n{words}");
        }
        markdown_page.push('\n');
    }
    let _ = write!(
        markdown_page,
        "\n## The machine\n\n```\n{}\n```\n",
        machine.trim()
    );
    markdown_page
}

fn rounds_summary(report: &CellReport<'_>) -> String {
    let real_time = report
        .rounds
        .iter()
        .flat_map(BTreeMap::values)
        .all(|sample| sample.real_time);
    let priority = match (report.cell.real_time, real_time) {
        (true, true) => ", broker and generator at a real-time priority",
        (true, false) => ", at normal priority: another was not allowed",
        (false, _) => "",
    };
    format!(
        "`{}`: {} calm rounds, {} noisy ones{}{priority}.",
        report.cell.name,
        report.calm,
        report.noisy,
        if report.has_enough_rounds() {
            ""
        } else {
            "; too few to judge by, so that the table shows all of them"
        }
    )
}

fn results_table(reports: &[CellReport<'_>]) -> String {
    let mut table = String::from(
        "| cell | figure | Barnabas | Kafka, tuned | Kafka, as shipped | control | × control | × Kafka tuned | goal |\n\
         |---|---|---|---|---|---|---|---|---|\n",
    );
    for sheet in reports {
        for figure in sheet.cell.figures {
            let Some(ours) = sheet.figure(ContestantKind::Barnabas, figure.key) else {
                continue;
            };
            let of = |kind| match sheet.figure(kind, figure.key) {
                Some(estimate) => rounded(estimate.median),
                None => "–".to_owned(),
            };
            let to = |kind| match sheet.ratio(kind, figure.key) {
                Some(ratio) => format_interval(&ratio),
                None => "–".to_owned(),
            };
            let title = match figure.title {
                "" => figure.unit.to_owned(),
                title => format!("{title}, {}", figure.unit),
            };
            let _ = writeln!(
                table,
                "| {} | {title} | **{}** | {} | {} | {} | {} | {} | {} |",
                sheet.cell.title,
                rounded(ours.median),
                of(ContestantKind::KafkaTuned),
                of(ContestantKind::Kafka),
                of(ContestantKind::Control),
                to(ContestantKind::Control),
                to(ContestantKind::KafkaTuned),
                goals_summary(sheet, figure)
            );
        }
    }
    table
}

/// The comparison with an earlier build; empty if none took part.
fn earlier_build_table(reports: &[CellReport<'_>]) -> String {
    let mut rows = String::new();
    for report in reports {
        for figure in report.cell.figures {
            let figures = [ContestantKind::Barnabas, ContestantKind::Earlier]
                .map(|kind| report.figure(kind, figure.key));
            let ratio = report.ratio(ContestantKind::Earlier, figure.key);
            if let ([Some(now), Some(earlier)], Some(ratio)) = (figures, ratio) {
                let _ = writeln!(
                    rows,
                    "| {} | {} {} | {} | {} | {} |",
                    report.cell.title,
                    figure.title,
                    figure.unit,
                    rounded(now.median),
                    rounded(earlier.median),
                    format_interval(&ratio)
                );
            }
        }
    }
    match rows.is_empty() {
        true => rows,
        false => format!(
            "\n| cell | figure | this build | earlier build | × earlier |\n|---|---|---|---|---|\n{rows}"
        ),
    }
}

fn goals_summary(report: &CellReport<'_>, figure: &Figure) -> String {
    let goals = report.check_goals(figure);
    if goals.is_empty() {
        return "–".to_owned();
    }
    let judged = report.has_enough_rounds();
    let words: Vec<String> = goals
        .into_iter()
        .map(|(words, met)| match (judged, met) {
            (false, _) => format!("{words}: no verdict"),
            (true, true) => format!("{words}: met"),
            (true, false) => format!("{words}: **missed**"),
        })
        .collect();
    words.join("; ")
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

fn format_interval(ratio: &Estimate) -> String {
    format!(
        "{} ({}–{})",
        rounded(ratio.median),
        rounded(ratio.low),
        rounded(ratio.high)
    )
}

/// Splits a Markdown text at its `##` headings; the text before the first has the key "".
fn sections(text: &str) -> BTreeMap<String, String> {
    let mut sections = BTreeMap::<String, String>::new();
    let mut name = String::new();
    for line in text.lines() {
        if let Some(heading) = line.strip_prefix("## ") {
            name = heading.trim().to_owned();
        } else {
            let section = sections.entry(name.clone()).or_default();
            section.push_str(line);
            section.push('\n');
        }
    }
    for section in sections.values_mut() {
        *section = section.trim().to_owned();
    }
    sections
}

pub fn cells_without_samples(samples: &[StoredSample]) -> Vec<&'static str> {
    let have: BTreeSet<&str> = samples.iter().map(|sample| sample.cell.as_str()).collect();
    let names = cells::ALL.iter().map(|cell| cell.name);
    names.filter(|name| !have.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::measure::MachineNoise;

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

    #[test]
    fn ratios_are_taken_within_rounds() {
        let samples = rounds(&[(1.0, 0.9, 0.0), (1.2, 1.1, 0.0), (1.1, 1.0, 0.0)]);
        let sheets = CellReport::for_all_cells(&samples);
        let ratio = sheets[0]
            .ratio(ContestantKind::Control, "s_per_gb")
            .unwrap();
        assert!((ratio.median - 1.1).abs() < 0.001);
        let page = markdown_page(
            &samples,
            "a machine",
            "# Head\n\n## produce-16k\nThe kernel.\n",
        );
        assert!(page.starts_with("# Head"));
        assert!(page.contains("≤ 1.3 × control: met; ≤ 0.3 × tuned: met"));
        assert!(page.contains("3 calm rounds, 0 noisy ones.\n\nThe kernel."));
    }

    #[test]
    fn a_missed_goal_is_reported() {
        let samples = rounds(&[(1.5, 1.0, 0.0), (1.6, 1.0, 0.0), (1.5, 1.0, 0.0)]);
        let page = markdown_page(&samples, "", "");
        assert!(page.contains("≤ 1.3 × control: **missed**"));
    }

    #[test]
    fn noisy_rounds_give_no_verdict() {
        let busy = rounds(&[(1.0, 1.0, 0.5), (1.0, 1.0, 0.5), (1.0, 1.0, 0.0)]);
        assert_eq!(CellReport::for_all_cells(&busy)[0].noisy, 2);
        assert!(markdown_page(&busy, "", "").contains("≤ 1.3 × control: no verdict"));
        let unsteady = rounds(&[(1.0, 1.0, 0.0), (1.0, 1.0, 0.0), (1.0, 2.0, 0.0)]);
        assert_eq!(CellReport::for_all_cells(&unsteady)[0].noisy, 1);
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
