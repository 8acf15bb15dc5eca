//! The Helm hook that runs before the declared resources or `min.insync.replicas` change.
//!
//! Running brokers would refuse a wrong file only in their logs, so the hook fails instead. The
//! option `min.insync.replicas` of a node has no effect in an existing cluster, so the hook sets the
//! value of the cluster.

use std::path::{Path, PathBuf};

use clap::Args;

use super::installed;
use super::prepare::{self, PrepareArgs};
use barnabas_admin::configs::{ConfigChange, Resource};
use barnabas_admin::declared::file::{self, LocalNode};
use barnabas_admin::{Admin, Mode};
use barnabas_client::Cluster;
use barnabas_config::BrokerConfig;
use barnabas_os::disk::Disk;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::ClientProperties;

const MIN_ISR: &str = "min.insync.replicas";

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    #[command(flatten)]
    pod: PrepareArgs,
    /// The mounted ConfigMap of the installed release.
    #[arg(long, value_name = "DIRECTORY", default_value = installed::DIRECTORY)]
    installed: PathBuf,
}

pub(super) async fn run(args: &UpgradeArgs) -> Result<(), String> {
    let is_installed = installed::read(&args.installed.join("pods"))?.is_some();
    let lacks_secret = |dir: &PathBuf| !Disk.exists(&dir.join("node"));
    if !is_installed && args.pod.passwords.as_ref().is_some_and(lacks_secret) {
        // Argo CD runs the hook before its first sync too, which may be what creates the Secret.
        print_line("The Secret with the passwords does not exist yet, so nothing is checked.");
        return Ok(());
    }
    // The hook lacks the variables and files to which placeholders refer.
    let mut pod = args.pod.clone();
    pod.options.retain(|(_, value)| !value.contains("${"));
    prepare::run(&pod).await?;
    let config = barnabas_settings::load_file(&args.pod.output.join(prepare::SERVER_FILE))?;
    check_resources(&config)?;
    let former = installed::read(&args.installed.join(MIN_ISR))?;
    let wanted = config.min_insync_replicas.to_string();
    if former.is_some_and(|it| it != wanted) {
        let client = args.pod.output.join(prepare::CLIENT_FILE);
        let set = set_min_isr(&client, &wanted).await;
        set.map_err(|why| format!("{MIN_ISR} can change only while the cluster runs: {why}"))?;
        print_line(format_args!("The cluster now has {MIN_ISR}={wanted}."));
    }
    Ok(())
}

fn check_resources(config: &BrokerConfig) -> Result<(), String> {
    let node = LocalNode {
        config,
        refuses_acls: config.authorizer_class_name.trim().is_empty(),
    };
    let read = file::read(Path::new(&config.declared_resources_file), Some(node));
    read.map(drop).map_err(|mistakes| {
        let mistakes = mistakes.join("\n");
        format!(
            "the declared resources have mistakes, so nothing was changed. Each user needs its \
             password in auth.secret before the upgrade.\n{mistakes}"
        )
    })
}

async fn set_min_isr(client_file: &Path, value: &str) -> Result<(), String> {
    let properties = ClientProperties::read(client_file.to_str()).map_err(|it| it.to_string())?;
    let servers = properties.get("bootstrap.servers").unwrap_or_default();
    let options = properties.cluster_options(servers, "barnabas-helm-hook");
    let cluster = Cluster::connect(options.map_err(|it| it.to_string())?).await;
    let mut admin = Admin::new(cluster.map_err(|it| it.with_advice())?);
    let change = ConfigChange::new(Resource::all_brokers(), [(MIN_ISR, Some(value))]);
    let outcomes = admin.alter_configs(&[change], Mode::Execute).await;
    let mut outcomes = outcomes.map_err(|it| it.to_string())?.into_iter();
    outcomes.try_for_each(|it| it.map_err(|refusal| refusal.message_or_default().to_owned()))
}
