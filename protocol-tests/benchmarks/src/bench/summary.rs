//! The figures that a user will meet, which README and the manual show.

use super::contestant::ContestantKind;
use super::report::{CellReport, rounded};

/// The cell, the key of its figure, and the title of each row. On two cores, Apache Kafka settles only
/// in `side-by-side`.
const ROWS: [(&str, &str, &str); 11] = [
    (
        "side-by-side",
        "java",
        "CPU at 2,000 records a second, Java",
    ),
    (
        "side-by-side",
        "busy_java",
        "CPU at 20,000 records a second, Java",
    ),
    (
        "side-by-side",
        "librdkafka",
        "CPU at 2,000 records a second, librdkafka",
    ),
    (
        "side-by-side",
        "busy_librdkafka",
        "CPU at 20,000 records a second, librdkafka",
    ),
    ("side-by-side", "resident_mib", "resident memory after that"),
    (
        "side-by-side",
        "anonymous_mib",
        "anonymous memory after that",
    ),
    (
        "killed-process",
        "java_ms",
        "pause after a killed process, Java",
    ),
    (
        "killed-process",
        "librdkafka_ms",
        "pause after a killed process, librdkafka",
    ),
    (
        "dead-machine",
        "java_ms",
        "pause after a dead machine, Java",
    ),
    (
        "dead-machine",
        "librdkafka_ms",
        "pause after a dead machine, librdkafka",
    ),
    (
        "start",
        "ms",
        "first start of one node, until a record is read",
    ),
];

/// The keys of the rows that README shows: one each for CPU, memory, failover and start.
const HEADLINES: [(&str, &str); 4] = [
    ("side-by-side", "busy_java"),
    ("side-by-side", "resident_mib"),
    ("killed-process", "java_ms"),
    ("start", "ms"),
];

pub struct Row {
    pub is_headline: bool,
    pub title: &'static str,
    unit: &'static str,
    pub barnabas: f64,
    pub kafka: f64,
}

/// Returns the rows that both brokers have calm samples for, and the cells of the others.
pub fn rows(reports: &[CellReport<'_>]) -> (Vec<Row>, Vec<&'static str>) {
    let mut found = Vec::new();
    let mut missing = Vec::new();
    for (cell, key, title) in ROWS {
        let report = reports
            .iter()
            .find(|it| it.cell.name == cell && it.is_reliable());
        match report.and_then(|it| row(it, key, title)) {
            Some(row) => found.push(row),
            None => missing.push(cell),
        }
    }
    missing.dedup();
    (found, missing)
}

fn row(report: &CellReport<'_>, key: &str, title: &'static str) -> Option<Row> {
    Some(Row {
        is_headline: HEADLINES.contains(&(report.cell.name, key)),
        title,
        unit: report.cell.figures.iter().find(|it| it.key == key)?.unit,
        barnabas: report.figure(ContestantKind::Barnabas, key)?.median,
        kafka: report.figure(ContestantKind::KafkaTuned, key)?.median,
    })
}

pub fn table<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    let lines = rows.into_iter().map(|row| {
        let [ours, theirs] = [row.barnabas, row.kafka].map(|it| with_unit(it, row.unit));
        format!("| {} | {ours} | {theirs} |\n", row.title)
    });
    "| | Barnabas | Apache Kafka 4.4 |\n|---|---|---|\n".to_owned() + &lines.collect::<String>()
}

fn with_unit(value: f64, unit: &str) -> String {
    match unit {
        "ms" if value >= 1000.0 => format!("{} s", rounded(value / 1000.0)),
        _ => format!("{} {unit}", rounded(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::cells::cell_by_name;
    use crate::bench::machine::MachineNoise;
    use crate::bench::rounds::StoredSample;

    #[test]
    fn each_row_is_a_figure_of_a_cell_with_apache_kafka() {
        for (name, key, _) in ROWS {
            let cell = cell_by_name(name).unwrap();
            assert!(cell.figures.iter().any(|it| it.key == key), "{name} {key}");
            assert!(cell.includes(ContestantKind::KafkaTuned, 1), "{name}");
        }
        let is_row = |headline| ROWS.iter().any(|(cell, key, _)| (*cell, *key) == headline);
        assert!(HEADLINES.into_iter().all(is_row));
    }

    #[test]
    fn a_row_needs_samples_of_both_brokers() {
        let sample = |cell: &str, contestant: &str, key: &str, value| StoredSample {
            cell: cell.to_owned(),
            run: 1,
            round: 1,
            contestant: contestant.to_owned(),
            figures: [(key.to_owned(), value)].into(),
            noise: MachineNoise::default(),
            real_time: false,
        };
        let samples = [
            sample("start", "barnabas", "ms", 38.0),
            sample("start", "kafka-tuned", "ms", 10_700.0),
            sample("side-by-side", "barnabas", "java", 0.3),
        ];
        let (found, missing) = rows(&CellReport::for_all_cells(&samples));
        assert!(table(&found).ends_with(
            "|---|\n| first start of one node, until a record is read | 38.0 ms | 10.7 s |\n"
        ));
        assert_eq!(missing[..2], ["side-by-side", "killed-process"]);
        let mut noisy = samples;
        noisy[0].noise.steal = 0.5;
        assert!(rows(&CellReport::for_all_cells(&noisy)).0.is_empty());
    }
}
