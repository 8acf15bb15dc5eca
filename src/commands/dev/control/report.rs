//! `/report` is the text that the test packages print for a failed test. It has names, offsets and
//! error codes, but no content of a record, because it ends up in the logs of builds.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Method;

use super::faults;
use super::route::Route;
use crate::cluster::Cluster;
use crate::pending::Pending;
use crate::report::{groups, limit_lines, refusals, remarks, topics};
use barnabas_os::clock;

/// The longest wait for the nodes. The hooks of Jest and Vitest have 5 s by default.
const TIME_MAX: Duration = Duration::from_secs(3);
const FAULTS_MAX: usize = 10;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::new(Method::GET, "/report", report)]
}

async fn report(State(cluster): State<Arc<Cluster>>) -> String {
    let (topics, groups) = tokio::join!(
        in_time(topics::lines(&cluster)),
        in_time(groups::lines(&cluster))
    );
    let faults = limit_lines(faults::report_lines(&cluster), FAULTS_MAX);
    let sections = [
        ("Ignored options", cluster.warnings.clone()),
        ("Topics", or_none(topics)),
        ("Groups", or_none(groups)),
        ("Refused requests", refusals::lines(&cluster)),
        ("Faults that are still set", faults),
        ("Remarks", remarks::lines(&cluster)),
    ];
    let mut text = "Report of Barnabas\n".to_owned();
    for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
        text += &format!("{title}:\n");
        for line in lines {
            text += &format!("  {}\n", line.replace(char::is_control, " "));
        }
    }
    text
}

/// The lines of a section, or one line on why they are missing.
async fn in_time(lines: impl Future<Output = Result<Vec<String>, Pending>>) -> Vec<String> {
    match clock::timeout(TIME_MAX, Box::pin(lines)).await {
        Ok(Ok(lines)) => lines,
        Ok(Err(pending)) => vec![format!("unknown, because {}", pending.reason)],
        Err(_) => vec!["unknown, because a node has not answered in time".to_owned()],
    }
}

fn or_none(mut lines: Vec<String>) -> Vec<String> {
    if lines.is_empty() {
        lines.push("none".to_owned());
    }
    lines
}
