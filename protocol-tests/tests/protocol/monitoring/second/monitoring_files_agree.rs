//! Keeps the rules, the dashboard, their page of the manual and the table of metrics consistent.

use std::collections::BTreeSet;

use protocol_tests::installation::tests_dir;
use protocol_tests::prometheus::{RULES, promtool};
use protocol_tests::tools::read_yaml;

use crate::monitoring::dashboard::{DASHBOARD, Dashboard};

const PAGE: &str = include_str!("../../../../../docs/monitor/alerts.md");
const METRIC_TABLE: &str = include_str!("../../../../../src/node/http/metrics/table.rs");
const TESTS_OF_FAULTS: &str = include_str!("alerts_fire_for_their_faults.rs");

#[test]
fn promtool_accepts_the_files_and_the_rules_keep_their_real_times() {
    for line in [
        "check config docker/prometheus/prometheus.yml",
        "check rules --lint-fatal docker/prometheus/alerts.yml",
        "test rules protocol-tests/fixtures/alert-times.yml",
    ] {
        promtool(&line.split(' ').collect::<Vec<_>>()).expect_success();
    }
}

#[test]
fn every_alert_has_a_paragraph_a_row_and_a_test() {
    let mut names = Vec::new();
    for rule in RULES.split("- alert: ").skip(1) {
        let field = |key| rule.lines().find_map(|it| it.trim().strip_prefix(key));
        let name = rule.lines().next().unwrap();
        let severity = field("severity: ").unwrap();
        let delay = field("for: ").map_or_else(|| "none".to_owned(), |it| it.replace('m', " min"));
        let anchor = name.to_lowercase();
        let row = format!("| [{name}](#{anchor}) | {severity} | {delay} |");
        assert!(PAGE.contains(&row), "{row}");
        assert!(TESTS_OF_FAULTS.contains(&format!("\"{name}\"")), "{name}");
        names.push(name);
    }
    let sections = PAGE.split("\n### ").skip(1);
    let sections = sections.filter_map(|it| it.split_once("\n\n"));
    assert_eq!(sections.map(|it| it.0).collect::<Vec<_>>(), names);
    assert_eq!(PAGE.matches("\n| [Barnabas").count(), names.len());
}

#[test]
fn every_metric_that_is_used_is_declared() {
    let is_metric = |word: &&str| {
        let prefixes = ["kafka_", "barnabas_", "process_"];
        prefixes.iter().any(|prefix| word.starts_with(prefix))
    };
    let is_declared = |name: &&str| match name.strip_suffix("_bucket") {
        Some(histogram) => METRIC_TABLE.contains(&format!("Histogram \"{histogram}\"")),
        None => METRIC_TABLE.contains(&format!(" \"{name}\"")),
    };
    for text in [RULES, DASHBOARD, PAGE] {
        let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
        let (known, unknown): (BTreeSet<_>, _) = words.filter(is_metric).partition(is_declared);
        assert!(!known.is_empty() && unknown.is_empty(), "{unknown:?}");
    }
}

#[test]
fn every_query_of_the_dashboard_is_about_the_chosen_cluster() {
    for (title, expression, _) in Dashboard::new(&[("job", "chosen")]).queries() {
        let is_right = expression.contains("job=\"chosen\"") && !expression.contains("vector(");
        assert!(is_right, "{title}: {expression}");
    }
}

#[test]
fn the_profile_monitoring_listens_on_loopback_and_mounts_what_exists() {
    let root = tests_dir().join("..");
    let compose = read_yaml(&root.join("compose.yaml"));
    let services = compose["services"].as_object().unwrap().values();
    let services: Vec<_> = services
        .filter(|it| it["profiles"][0] == "monitoring")
        .collect();
    assert_eq!(services.len(), 5);
    let values = |key: &'static str| {
        let values = services
            .iter()
            .flat_map(move |it| it[key].as_array().unwrap());
        values.map(|it| it.as_str().unwrap().split(':').next().unwrap())
    };
    assert!(values("ports").all(|host| host == "127.0.0.1"));
    for source in values("volumes").filter(|it| it.starts_with("./")) {
        assert!(root.join(source).is_dir(), "{source}");
    }
}
