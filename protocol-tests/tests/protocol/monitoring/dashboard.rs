//! Reads the queries of the dashboard, and replaces their variables as Grafana does.

use protocol_tests::prometheus::JOB;
use serde_json::Value;

pub(super) const DASHBOARD: &str =
    include_str!("../../../../docker/grafana/dashboards/barnabas.json");

/// The dashboard, with "All" chosen for each variable that has no other value.
pub(super) struct Dashboard {
    json: Value,
    values: Vec<(String, String)>,
}

impl Dashboard {
    pub(super) fn new(chosen: &[(&str, &str)]) -> Self {
        let json: Value = serde_json::from_str(DASHBOARD).unwrap();
        let fixed = [("job", JOB), ("__rate_interval", "5m")];
        let variables = json["templating"]["list"].as_array().unwrap().iter();
        let all = variables.filter_map(|it| Some((it["name"].as_str()?, it["allValue"].as_str()?)));
        let values = chosen.iter().copied().chain(fixed).chain(all);
        let values = values.map(|(name, value)| (format!("${name}"), value.to_owned()));
        let values = values.collect();
        Self { json, values }
    }

    /// The title of its panel, the expression and the legend of each query.
    pub(super) fn queries(&self) -> Vec<(&str, String, &str)> {
        let mut queries = Vec::new();
        for panel in self.json["panels"].as_array().unwrap() {
            for target in panel["targets"].as_array().into_iter().flatten() {
                let title = panel["title"].as_str().unwrap();
                let legend = target["legendFormat"].as_str().unwrap();
                queries.push((title, self.expand(&target["expr"]), legend));
            }
        }
        queries
    }

    /// The first query of a panel.
    #[track_caller]
    pub(super) fn query(&self, title: &str) -> String {
        let query = self.queries().into_iter().find(|it| it.0 == title);
        query.expect("a panel has this title").1
    }

    /// An expression whose series have the choices of a variable as their only label.
    #[track_caller]
    pub(super) fn choices(&self, name: &str) -> String {
        let mut variables = self.json["templating"]["list"].as_array().unwrap().iter();
        let query = self.expand(&variables.find(|it| it["name"] == name).unwrap()["query"]);
        let arguments = query.strip_prefix("label_values(").unwrap();
        let (selector, label) = arguments.trim_end_matches(')').rsplit_once(',').unwrap();
        format!("group by ({label}) ({selector})")
    }

    fn expand(&self, query: &Value) -> String {
        let query = query.as_str().unwrap().to_owned();
        self.values
            .iter()
            .fold(query, |query, (name, value)| query.replace(name, value))
    }
}
