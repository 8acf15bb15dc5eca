//! Restores the whole cluster, beginning with the controller on which the command runs.
//!
//! A cut is one restore point of the backup: the metadata and the extent of each log at one time. A
//! `Founding` is the plan for creating a new cluster from a cut. A rehearsal creates a cluster that
//! never writes to the store.

use std::collections::BTreeSet;

use super::RestoreArgs;
use super::former_cluster::{PROBE_TIMEOUT, check_stopped};
use super::plan;
use super::source::Source;
use super::text::{list, print, progress};
use barnabas_backup::Fault;
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::{Founding, Layout, check_directories};
use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_os::{clock, net, random};

pub(super) async fn restore(args: &RestoreArgs) -> Result<(), String> {
    let mut source = Source::open(&args.source, None).await?;
    let cut = source.choose().await?;
    print(&source.describe(&cut));
    let config = &source.config;
    let layout = layout(args, config, &cut)?;
    let cluster_id = match config.given_cluster_id() {
        Some(id) => id.to_owned(),
        None if args.rehearse => random::random_uuid().to_string(),
        None => cut.cluster_id.clone(),
    };
    let founding = Founding::plan(
        &source.archive,
        &source.catalog,
        cut.clone(),
        layout,
        cluster_id,
        args.rehearse,
    );
    let founding = founding.await.map_err(|why| why.to_string())?;
    let advice = plan::print_plan(&source, &cut, &founding, args.rehearse).await;
    if !args.rehearse
        && source
            .catalog
            .cuts
            .last()
            .is_some_and(|it| it.is_founding())
    {
        print(
            "An earlier restore has not started yet. If it succeeded, just start its node; this one would replace it.",
        );
    }
    let obstacle = check_node(&source, &founding, args.rehearse).await;
    let obstacle = obstacle.and_then(|()| plan::check_space(args, &founding, config));
    if !args.execute {
        if let Err(why) = obstacle {
            print(&format!("Before --execute: {why}."));
        }
        print(&source.conclude(&cut).await?);
        return Ok(());
    }
    obstacle?;
    let execute = async {
        source.check_small_segments(&cut).await?;
        founding
            .execute(&source.archive, config.clone(), &progress("Loaded"))
            .await
    };
    if let Err(fault) = execute.await {
        return Err(source.explain(fault, cut.name()).await);
    }
    let Layout {
        voters, brokers, ..
    } = &founding.layout;
    let next = if args.rehearse {
        "This rehearsal has no backup, so keep real applications away from it.".to_owned()
    } else {
        format!("Then restart the applications. {advice}")
    };
    print(&if voters.len() == 1 && voters == brokers {
        format!("The cluster is restored. Start the node. {next}")
    } else {
        format!(
            "The cluster is restored on this node. Start it first, and then all other nodes, with empty data directories and \
             cluster.id={}. The first election needs all voters. {next}",
            founding.cut.cluster_id
        )
    });
    Ok(())
}

/// Derives the voters and the brokers of the new cluster from the arguments and this node's
/// options.
fn layout(args: &RestoreArgs, config: &BrokerConfig, cut: &Cut) -> Result<Layout, String> {
    if !config.roles.controller {
        return Err("process.roles lacks the role controller: restore on one controller, and start the brokers empty".to_owned());
    }
    if config.voters.is_empty() && config.controller_quorum_bootstrap_servers.len() > 1 {
        return Err("a restored quorum has static voters: name all controllers in controller.quorum.voters, on every node".to_owned());
    }
    let sorted = |ids: Vec<i32>| Vec::from_iter(BTreeSet::from_iter(ids).into_iter().map(NodeId));
    let voters = sorted(
        config
            .voters
            .iter()
            .map(|it| it.id)
            .chain([config.node_id])
            .collect(),
    );
    let brokers = if !args.brokers.is_empty() {
        sorted(args.brokers.clone())
    } else if config.roles.broker {
        voters.clone()
    } else {
        Layout::brokers_of(&cut.image().map_err(|why| why.to_string())?)
    };
    if brokers.contains(&NodeId(config.node_id)) != config.roles.broker || brokers.is_empty() {
        return Err(format!(
            "the brokers {} do not fit process.roles of node {}: name all brokers with --brokers",
            list(&brokers),
            config.node_id
        ));
    }
    Ok(Layout {
        voters,
        brokers,
        default_replicas: config.default_replication_factor.try_into().unwrap_or(1),
    })
}

/// Fails if this node's options or directories do not allow the restore, or if another voter or the
/// former cluster still runs. The restored metadata replaces that of all voters, so none of them
/// may belong to a running cluster.
async fn check_node(
    source: &Source<'_>,
    Founding { image, cut, .. }: &Founding,
    is_rehearsal: bool,
) -> Result<(), String> {
    let config = &source.config;
    if config.remote_log_storage_read_only && !is_rehearsal {
        return Err("remote.log.storage.read.only is true, but a restored cluster takes the store over: add --rehearse, or remove the option".to_owned());
    }
    if config.roles.broker && !config.backup_enable && !is_rehearsal {
        return Err(Fault::SwitchedOff.to_string());
    }
    if image.acls.iter().next().is_some() && config.authorizer_class_name.trim().is_empty() {
        return Err("the backup has ACLs, but without authorizer.class.name the cluster would be open to all: set it on every \
                    node. If that is what you want, set it only for this command, with --override".to_owned());
    }
    for voter in config.voters.iter().filter(|it| it.id != config.node_id) {
        if let Ok(Ok(_)) =
            clock::timeout(PROBE_TIMEOUT, net::connect(&voter.host, voter.port)).await
        {
            return Err(format!(
                "voter {} runs at {}:{}, and would lose its metadata. A cluster that has lost only this node needs no \
                 restore: start the node empty. A rehearsal needs other controller.quorum.voters. Only if the whole \
                 cluster is to be replaced, stop all its nodes and empty their data directories",
                voter.id, voter.host, voter.port
            ));
        }
    }
    if !is_rehearsal {
        check_stopped(source, &cut.writer).await?;
    }
    // This comes last, since its advice would be wrong for the directories of a running node.
    check_directories(config)
        .map(drop)
        .map_err(|why| why.to_string())
}
