//! Generates the manual's list of all metrics from their table.

use std::fmt::Write;

use super::table::METRICS;

const INTRODUCTION: &str = "\
# List of metrics

`barnabas metrics` prints this page. [Metrics](../monitor/metrics.md) explains how to scrape a node, which node
reports what, and the caps on series.
";

/// The page `docs/reference/metrics.md`.
pub fn metrics_as_markdown() -> String {
    let mut page = INTRODUCTION.to_owned();
    for section in METRICS.chunk_by(|a, b| a.section == b.section) {
        let _ = write!(page, "\n## {}\n\n", section[0].section);
        page.push_str("| name | type | labels | value |\n|---|---|---|---|\n");
        for metric in section {
            let name = metric.name;
            let kind = metric.kind.name();
            let labels = metric.labels.join(", ");
            let _ = writeln!(page, "| `{name}` | {kind} | {labels} | {} |", metric.help());
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::metrics::table::Kind;

    #[test]
    fn the_committed_page_is_what_the_binary_prints() {
        let page = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docs/reference/metrics.md"
        );
        assert!(
            std::fs::read_to_string(page).unwrap_or_default() == metrics_as_markdown(),
            "docs/reference/metrics.md is out of date: barnabas metrics > docs/reference/metrics.md"
        );
    }

    #[test]
    fn names_are_unique_and_only_counters_end_with_total() {
        let mut names = BTreeSet::new();
        for metric in METRICS {
            assert!(names.insert(metric.name), "{}", metric.name);
            let is_counter = metric.kind == Kind::Counter;
            assert_eq!(
                metric.name.ends_with("_total"),
                is_counter,
                "{}",
                metric.name
            );
        }
    }
}
