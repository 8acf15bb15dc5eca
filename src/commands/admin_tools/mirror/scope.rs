//! The topics whose ACLs and subjects are copied, and those whose are left alone.

use std::collections::BTreeSet;

use barnabas_admin::Admin;
use barnabas_client::{Cluster, ClusterOptions, Target};
use barnabas_mirror::CopiedTopics;
use barnabas_protocol::mirror::LinkState;

/// The problems that one round names.
const NAMED_PROBLEMS_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Scope {
    pub(super) copied: BTreeSet<String>,
    pub(super) promoted: BTreeSet<String>,
    /// The copies whose source was deleted.
    pub(super) lost: BTreeSet<String>,
}

/// Asks the target which topics are promoted.
pub(super) struct ScopeReader(Admin);

impl Scope {
    /// Whether the applications have moved, so that the source's state no longer counts.
    pub(super) fn is_move_over(&self) -> bool {
        self.copied.is_empty() && !self.promoted.is_empty()
    }
}

impl ScopeReader {
    pub(super) async fn connect(target: ClusterOptions) -> Result<Self, String> {
        connect("the target", target).await.map(Self)
    }

    /// `topics` may still have some that were promoted a moment ago.
    pub(super) async fn read(&mut self, topics: CopiedTopics) -> Result<Scope, String> {
        let CopiedTopics { mut copied, lost } = topics;
        let links = self.0.describe_mirrors(Target::Any).await;
        let mut links = links.map_err(|why| format!("the target: {why}"))?;
        links.retain(|it| it.link.state == LinkState::Promoted);
        let promoted = BTreeSet::from_iter(links.into_iter().map(|it| it.name));
        copied.retain(|it| !promoted.contains(it));
        Ok(Scope {
            copied,
            promoted,
            lost,
        })
    }
}

pub(super) async fn connect(side: &str, options: ClusterOptions) -> Result<Admin, String> {
    let servers = options.bootstrap_servers.clone();
    let cluster = Box::pin(Cluster::connect(options)).await;
    let cluster = cluster.map_err(|why| format!("{side} at {servers} cannot be reached: {why}"))?;
    Ok(Admin::new(cluster))
}

pub(super) async fn cluster_id(side: &str, admin: &mut Admin) -> Result<Option<String>, String> {
    let metadata = admin.metadata(Some(&[])).await;
    let metadata = metadata.map_err(|why| format!("{side}: {why}"))?;
    Ok(metadata.cluster_id)
}

/// Fails with one line for each of the first problems.
pub(super) fn fail_on(mut problems: Vec<String>) -> Result<(), String> {
    if problems.is_empty() {
        return Ok(());
    }
    let omitted = problems.len().saturating_sub(NAMED_PROBLEMS_MAX);
    if omitted > 0 {
        problems.truncate(NAMED_PROBLEMS_MAX);
        problems.push(format!("there are {omitted} more problems"));
    }
    Err(problems.join("\n"))
}
