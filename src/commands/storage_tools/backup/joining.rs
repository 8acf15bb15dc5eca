//! `barnabas restore --join`: loads the replicas of a further broker while the restore runs on the
//! first controller. The outage then lasts one download, and not two.

use std::time::Duration;

use super::RestoreArgs;
use super::plan::check_space;
use super::source::Source;
use super::text::{list, print, progress, time, waiting};
use barnabas_backup::restoring::{
    Founding, Job, LoadSource, Patience, Tolerance, check_directories,
};
use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_os::clock;

/// How long `--execute` waits for the restore on the controller to begin. Both commands may be
/// started at once, and that one can first watch the former cluster for a minute.
const WAIT_FOR_JOB: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn join(args: &RestoreArgs) -> Result<(), String> {
    let source = Source::for_cluster(args).await?;
    let config = &source.config;
    check_directories(config)
        .map_err(|why| format!("{why}. If --join has finished here, just start the node"))?;
    let job = find_job(&source, args.execute).await?;
    check_node(config, &job)?;
    print(&format!(
        "Node {} restores the cut of {} for the brokers {}.",
        job.node,
        time(job.cut.time_ms),
        list(&job.brokers)
    ));
    let first = job.node;
    let founding = Founding::of(job).map_err(|why| why.to_string())?;
    check_space(args, &founding, config)?;
    if !args.execute {
        print("Nothing was changed. To load the replicas, repeat the command with --execute.");
        return Ok(());
    }
    let load = LoadSource {
        archive: &source.archive,
        tolerance: Tolerance::default(),
        patience: Patience::Unlimited(&waiting()),
        progress: &progress("Loaded"),
    };
    let next = format!("Start this node after node {first}, once the restore there has finished");
    match founding.join(config, load).await {
        Ok(()) => print(&format!("The replicas of this node are loaded. {next}.")),
        Err(fault) if fault.is_loss() => {
            return Err(format!(
                "{fault}. The restore on node {first} needs --allow-loss, if it does not have that \
                 already. {next}; it then loads the rest by itself."
            ));
        }
        Err(fault) => return Err(fault.to_string()),
    }
    Ok(())
}

async fn find_job(source: &Source<'_>, may_wait: bool) -> Result<Job, String> {
    let deadline = clock::now() + WAIT_FOR_JOB;
    let mut is_announced = false;
    loop {
        let pending = Patience::Brief.retry(|| Job::pending(&source.archive));
        if let Some(job) = pending.await.map_err(|why| why.to_string())? {
            return Ok(job);
        }
        if !may_wait || clock::now() >= deadline {
            return Err(
                "there is no restore to join: run `barnabas restore --execute` on one controller. \
                 If the restored cluster runs already, just start this node"
                    .to_owned(),
            );
        }
        if !std::mem::replace(&mut is_announced, true) {
            print("Waiting for `barnabas restore --execute` on a controller.");
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

fn check_node(config: &BrokerConfig, job: &Job) -> Result<(), String> {
    let node = NodeId(config.node_id);
    if node == job.node {
        return Err(format!(
            "the restore was begun on this node, {node}: continue it without --join"
        ));
    }
    if !config.roles.broker {
        return Err("this node is no broker, and has nothing to load: start it empty".to_owned());
    }
    if !job.brokers.contains(&node) {
        return Err(format!(
            "the restore has only the brokers {}, so this node has nothing to load: start it empty, or repeat \
             the restore with other --brokers",
            list(&job.brokers)
        ));
    }
    match config.given_cluster_id() {
        Some(id) if id != job.cut.cluster_id => Err(format!(
            "this node has cluster.id={id}, but the restored cluster is {}",
            job.cut.cluster_id
        )),
        Some(_) | None => Ok(()),
    }
}
