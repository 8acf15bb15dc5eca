//! The backup of a stored cluster, which is in the same store as its tiered topics.

use std::time::Instant;

use crate::broker::{BACKUP_KEY_FILE, Broker};
use crate::cluster::Cluster;
use crate::metrics::MetricsEndpoint;

/// Makes a node save the backup from its next start on. Returns the endpoint that reports its age.
pub fn enable(node: &mut Broker) -> MetricsEndpoint {
    for (name, value) in [
        ("backup.enable", "true"),
        ("backup.key.file", BACKUP_KEY_FILE),
        // Each cut has all metadata, so a shorter interval would make the archive large.
        ("backup.interval.ms", "2000"),
        // A century: no cut may expire.
        ("backup.retention.ms", "3153600000000"),
    ] {
        node.set_option(name, value);
    }
    MetricsEndpoint::enable(node)
}

/// Waits until the backup has all that was written before this call.
pub fn wait_for_cut(cluster: &Cluster, endpoints: &[MetricsEndpoint]) {
    let begun = Instant::now();
    cluster.wait_until("the backup is up to date", || {
        endpoints.iter().any(|endpoint| {
            // Measured before the scrape, so that a slow response cannot make an old cut seem new.
            let waited = begun.elapsed().as_secs_f64();
            endpoint.scrape().value("barnabas_backup_age_seconds") < waited
        })
    });
}
