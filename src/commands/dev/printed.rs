//! The lines `NAME=VALUE` from which scripts and the test packages read the addresses of a cluster,
//! on standard output and in the control API.

use super::cluster::Cluster;

/// A line for each warning.
pub(super) fn warning_lines(warnings: &[String]) -> String {
    let line = |it: &String| format!("WARNING={}\n", it.replace(char::is_control, " "));
    warnings.iter().map(line).collect()
}

/// The lines with the addresses. A client of the control API has its URL already.
pub(super) fn address_lines(cluster: &Cluster, control_url: Option<&str>) -> String {
    let mut lines = format!("BOOTSTRAP_SERVERS={}\n", cluster.bootstrap_servers());
    if let Some(url) = control_url {
        lines += &format!("CONTROL_URL={url}\n");
    }
    if let Some(url) = cluster.registry_url() {
        lines += &format!("SCHEMA_REGISTRY_URL={url}\n");
    }
    lines
}
