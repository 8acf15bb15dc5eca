//! Decides which unlisted objects may be deleted, and deletes them. An object is unlisted if
//! `__remote_log_metadata` has no current record of its segment.
//!
//! An unlisted object of an existing topic may be the only copy of its records, for example after
//! `__remote_log_metadata` was lost. It is deleted only if that topic has recorded the deletion of
//! its segment, and the log starts after the segment.

use super::cluster::Logs;
use super::report::{Deletion, Presence, Report};
use barnabas_tiered_storage::objects::{MANIFEST, Objects};

/// Plans the deletion, and carries it out if `execute` is set. Fails if the report has problems.
pub(super) async fn run(
    report: &Report,
    logs: &Logs,
    objects: &Objects,
    execute: bool,
) -> Result<Deletion, String> {
    if !report.problems.is_empty() {
        return Err("nothing is deleted, because of the problems above".to_owned());
    }
    let mut deletion = plan(report, logs);
    if execute {
        let keys = deletion.keys.iter().cloned();
        // Manifests go first, so that none describes a segment whose records are gone.
        let (manifests, others) = keys.partition(|it| it.ends_with(MANIFEST));
        for keys in [manifests, others] {
            let deleted = objects.delete(keys).await;
            deleted.map_err(|why| format!("the deletion failed, and may be incomplete: {why}"))?;
        }
        deletion.is_executed = true;
    }
    Ok(deletion)
}

fn plan(report: &Report, logs: &Logs) -> Deletion {
    let mut deletion = Deletion::default();
    for topic in &report.topics {
        for object in &topic.compared.unlisted {
            let log = logs.get(&(topic.id, object.partition));
            let start = log.and_then(|it| Some(it.bounds.as_ref().ok()?.start));
            let may_go = match (topic.presence, object.forgotten_end, start) {
                (Presence::Unknown, _, _) => true,
                (Presence::Exists, Some(end), Some(start)) => end <= start,
                _ => false,
            };
            if may_go {
                deletion.keys.push(object.key.clone());
                deletion.bytes += object.size;
            } else {
                deletion.kept += 1;
            }
        }
    }
    deletion
}
