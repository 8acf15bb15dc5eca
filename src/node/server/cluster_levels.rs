//! Asks the controllers for the finalized feature levels of their cluster, such as
//! `metadata.version`, before a starting node writes to its directories, whose copy of the metadata
//! may be missing or outdated.
//!
//! The start goes on if no controller responds. The quorum then finds an unsupported level before it
//! copies a record.

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::preflight::StartPlan;
use barnabas_client::{HostAndPort, NodeConnector};
use barnabas_config::BrokerConfig;
use barnabas_metadata::support::check_levels;
use barnabas_os::clock;
use barnabas_quorum::Fault;

/// How long a start waits while no controller responds.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if the cluster has finalized a level that this release lacks.
pub(super) async fn check(
    config: &BrokerConfig,
    plan: &StartPlan,
    connector: NodeConnector,
) -> Result<(), Fault> {
    if plan.membership.is_only_voter() {
        return Ok(());
    }
    // The levels are in the ApiVersions response, which needs no SASL login.
    let connector = connector.with_login(None);
    let voters = config.voters.iter().filter(|it| it.id != config.node_id);
    let voters = voters.map(|it| (it.host.as_str(), it.port));
    let addresses = voters.chain(config.bootstrap_controllers());
    let mut answers: FuturesUnordered<_> = addresses.map(|it| ask(&connector, it)).collect();
    // A controller that lags behind may report a level that has been lowered since. A refusal is
    // therefore stored with its metadata offset, and an answer with a higher offset replaces it.
    let mut refusal: Option<(i64, Fault)> = None;
    while let Some(answer) = answers.next().await {
        let newest = refusal.as_ref().map_or(-1, |(offset, _)| *offset);
        match answer.filter(|(offset, _)| *offset > newest) {
            Some((_, Ok(()))) => return Ok(()),
            Some((offset, Err(fault))) => refusal = Some((offset, fault)),
            None => {}
        }
    }
    refusal.map_or(Ok(()), |(_, fault)| Err(fault))
}

/// The offset of a controller's metadata, and the verdict on its levels; `None` without levels.
async fn ask(
    connector: &NodeConnector,
    (host, port): (&str, u16),
) -> Option<(i64, Result<(), Fault>)> {
    let connecting = connector.connect(host, port, "barnabas-levels", TIMEOUT);
    let connection = clock::timeout(TIMEOUT, connecting).await.ok()?.ok()?;
    connection.finalized_levels().next()?;
    let verdict = check_levels(connection.finalized_levels()).map_err(|cause| {
        let host = host.to_owned();
        Fault::unsupported_cluster(&HostAndPort { host, port }, cause)
    });
    Some((connection.api_versions().finalized_features_epoch, verdict))
}
