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
use super::text::{list, losses, print, progress, time, waiting};
use barnabas_backup::Fault;
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::{
    Damage, Founding, Job, Layout, LoadSource, Order, Patience, check_directories, unfinished_job,
};
use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_os::{clock, net};

pub(super) async fn restore(args: &RestoreArgs) -> Result<(), String> {
    let mut source = Source::for_cluster(args).await?;
    let unfinished = unfinished_job(&source.config);
    // The original of a rehearsal goes on saving cuts, which must not make the download begin again.
    if let Some(job) = &unfinished
        && (job.is_rehearsal && args.rehearse && args.source.at.is_none())
        && let Some(begun) = job.source().filter(|it| source.catalog.cuts.contains(it))
    {
        source.catalog.cuts.retain(|it| *it <= begun);
    }
    let cut = source.choose().await?;
    print(&source.describe(&cut));
    let pending = Patience::Brief.retry(|| Job::pending(&source.archive));
    let pending = pending.await.map_err(|why| why.to_string())?;
    let is_replaced =
        |job: &Job| !args.rehearse && pending.as_ref().is_some_and(|it| it.id != job.id);
    let unfinished = unfinished.filter(|it| !is_replaced(it));
    let founding = plan_or_resume(args, &source, &cut, unfinished).await?;
    let advice = plan::print_plan(&source, &cut, &founding, args.rehearse).await;
    let config = &source.config;
    let obstacle = async {
        check_other_restore(args, &source, pending.as_ref())?;
        check_node(&source, &founding, args.rehearse).await?;
        plan::check_space(args, &founding, config)
    };
    let obstacle = obstacle.await;
    if !args.execute {
        if let Err(why) = obstacle {
            print(&format!("Before --execute: {why}."));
        }
        print(&source.conclude(&cut).await?);
        return Ok(());
    }
    obstacle?;
    let mut holes = None;
    let execute = async {
        let mut damage = source.check_segments(&cut, Patience::Brief).await?;
        holes = describe_holes(&damage);
        let load = LoadSource {
            archive: &source.archive,
            tolerance: source.tolerance(),
            patience: Patience::Unlimited(&waiting()),
            progress: &progress("Loaded"),
        };
        damage.extend(founding.execute(config, load).await?);
        Ok(damage)
    };
    let losses = match execute.await {
        Ok(damage) => losses(&damage),
        Err(fault) => return Err(source.explain(fault, cut.name()).await),
    };
    for text in losses.iter().chain(&holes) {
        print(text);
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
            "The cluster is restored on this node. Start it first, and then all other nodes, with cluster.id={}, and with \
             data directories that are empty or loaded with --join. The first election needs all voters. {next}",
            founding.cut.cluster_id
        )
    });
    Ok(())
}

/// What to do about lost remote segments. The cluster still lists them, and cannot read past one.
fn describe_holes(segments: &Damage) -> Option<String> {
    let ranges = segments.ranges.iter();
    let ends =
        Vec::from_iter(ranges.map(|it| format!("{} before offset {}", it.partition, it.end)));
    (!ends.is_empty()).then(|| {
        format!(
            "Consumers get an error at a lost remote segment, and must seek past it: {}. `barnabas backup verify` \
             fails until the object is back or its offsets are deleted.",
            ends.join(", ")
        )
    })
}

/// Continues the job that was interrupted on this node if it is what the arguments ask for, and
/// otherwise plans a new one.
async fn plan_or_resume(
    args: &RestoreArgs,
    source: &Source<'_>,
    cut: &Cut,
    unfinished: Option<Job>,
) -> Result<Founding, String> {
    let config = &source.config;
    let order = Order {
        cut: cut.clone(),
        layout: layout(args, config, cut)?,
        cluster_id: config.given_cluster_id().map(str::to_owned),
        node: NodeId(config.node_id),
        is_rehearsal: args.rehearse,
    };
    // The other brokers learn from the store what was left out.
    if args.rehearse && args.allow_loss && order.layout.brokers != [order.node] {
        return Err(
            "a rehearsal with --allow-loss works only on one node that is the only broker"
                .to_owned(),
        );
    }
    let founding = match unfinished {
        Some(job) if order.is_met_by(&job, &source.catalog) => {
            print(&format!(
                "This continues the restore that began at {}.",
                time(job.begun_ms)
            ));
            Founding::of(job)
        }
        other => {
            if other.is_some() {
                print(
                    "The unfinished restore on this node has another cut or other options, or was replaced. This one begins again.",
                );
            }
            Founding::plan(&source.archive, &source.catalog, order).await
        }
    };
    founding.map_err(|why| why.to_string())
}

/// Fails if another node has begun a restore whose cluster has not started yet. Both would found a
/// quorum, and the two would refuse each other.
fn check_other_restore(
    args: &RestoreArgs,
    source: &Source<'_>,
    pending: Option<&Job>,
) -> Result<(), String> {
    if args.rehearse {
        return Ok(());
    }
    if let Some(job) = pending.filter(|it| it.node.0 != source.config.node_id && !args.replace) {
        return Err(Fault::OtherRestore(job.node).to_string());
    }
    if source
        .catalog
        .cuts
        .last()
        .is_some_and(|it| it.is_founding())
    {
        print(
            "An earlier restore has not started yet. If it succeeded, just start its node; this one would replace it.",
        );
    }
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
