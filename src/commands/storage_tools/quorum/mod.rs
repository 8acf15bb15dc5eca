//! `barnabas quorum`: compares copies of the metadata, and rebuilds a quorum from one of them.
//!
//! - `records`: the text about the logs on disk that a rebuild would lose
//! - `report`: the text about one copy, and about what another one lacks of it

mod records;
mod report;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};

use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_log::dirs::log_dir::{LockedDir, NodeIdentity};
use barnabas_log::layout::MetaProperties;
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_os::disk::Disk;
use barnabas_quorum::{MetadataCopy, Rebuild};
use barnabas_settings::{StartArgs, parse_override};
use barnabas_tool_support::output::print_failure;

use report::NamedCopy;

#[derive(Debug, Subcommand)]
pub enum QuorumCommand {
    /// Show what each copy of the metadata holds, and what would be lost by choosing it.
    Describe {
        /// The data directories of stopped nodes, or copies with their meta.properties and
        /// __cluster_metadata-0.
        #[arg(required = true, value_name = "DIR")]
        dirs: Vec<PathBuf>,
    },
    /// Rebuild the quorum on a stopped controller from one copy of the metadata, which replaces all
    /// others.
    Rebuild(RebuildArgs),
}

/// The options of the controller are read as by `barnabas start`. Its controller.quorum.voters become
/// the voters.
#[derive(Debug, Args)]
pub struct RebuildArgs {
    /// The properties file of the controller.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set an option; can be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
    /// The directory with the chosen copy, instead of the controller's own.
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// Rebuild. Without this flag the command only shows what would be lost.
    #[arg(long)]
    execute: bool,
    /// The directories with the other copies that still exist.
    #[arg(value_name = "DIR")]
    others: Vec<PathBuf>,
}

/// Runs the command, and returns its exit code.
pub fn run(command: QuorumCommand) -> ExitCode {
    match execute(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => print_failure(&why),
    }
}

/// Runs a subcommand. The error is the message for the operator.
fn execute(command: QuorumCommand) -> Result<(), String> {
    match command {
        QuorumCommand::Describe { dirs } => describe(&dirs),
        QuorumCommand::Rebuild(args) => rebuild(args),
    }
}

fn describe(dirs: &[PathBuf]) -> Result<(), String> {
    let copies = read_existing(dirs)?;
    for copy in &copies {
        print(&report::contents(copy));
    }
    for chosen in copies
        .iter()
        .filter(|it| copies.len() > 1 && !it.is_empty())
    {
        let others = copies.iter().filter(|other| other.dir != chosen.dir);
        print(&report::losses(chosen, others));
    }
    Ok(())
}

fn rebuild(args: RebuildArgs) -> Result<(), String> {
    let config = barnabas_settings::load_config(&StartArgs {
        config: args.config,
        overrides: args.overrides,
        ..StartArgs::default()
    })?;
    if !config.roles.controller {
        return Err(
            "process.roles lacks the role controller: rebuild on a controller, and choose the copy \
             of this broker there with --from"
                .to_owned(),
        );
    }
    let own_dir = data_dir(config.metadata_dir().unwrap_or_default().as_ref());
    if !Disk.exists(&own_dir) {
        let dir = own_dir.display();
        return Err(format!(
            "{dir} does not exist: correct log.dirs, or create the directory for a new disk"
        ));
    }
    let chosen = args
        .from
        .as_deref()
        .map_or_else(|| own_dir.clone(), data_dir);
    let chosen = read_existing(&[chosen])?.remove(0);
    if chosen.is_empty() {
        let dir = chosen.dir.display();
        return Err(format!(
            "{dir} holds no metadata: choose a copy with --from"
        ));
    }
    let mut others = read_existing(&args.others)?;
    if others.iter().all(|other| other.dir != own_dir) {
        others.push(read_copy(own_dir.clone())?);
    }
    others.retain(|other| other.dir != chosen.dir);
    let identity = NodeIdentity {
        cluster_id: common_cluster_id(&config, &chosen, &others)?,
        node_id: config.node_id,
    };
    let rebuild = Rebuild {
        chosen: &chosen.copy,
        replaced: others.iter().map(|other| &other.copy).collect(),
        voters: new_voters(&config, &chosen.copy)?,
    };
    print(&report::contents(&chosen));
    print(&report::losses(&chosen, others.iter()));
    let dirs = log_dirs(&config, others.iter().chain([&chosen]));
    print(&records::losses(&chosen.copy.image, &dirs));
    print(&report::plan(&rebuild, &own_dir));
    if !args.execute {
        print("Nothing was changed. Stop all nodes, and repeat the command with --execute.");
        return Ok(());
    }
    // The lock shows that the node is stopped. An empty directory is formatted.
    let locked = LockedDir::lock(Disk, &own_dir, &identity).map_err(|why| why.to_string())?;
    let former = rebuild.write(Disk, &own_dir, locked.id());
    let former = former.map_err(|why| why.to_string())?;
    print(&format!(
        "The quorum is rebuilt. The former files of this controller are in {}.\nStart this \
         controller first, then all other nodes.",
        former.display()
    ));
    Ok(())
}

/// The directories that may have partitions, each with the id of its node: those of the copies, and
/// the data directories of this node.
fn log_dirs<'a>(
    config: &BrokerConfig,
    copies: impl Iterator<Item = &'a NamedCopy>,
) -> BTreeMap<PathBuf, NodeId> {
    let named = copies.filter_map(|it| Some((it.dir.clone(), NodeId(it.meta.as_ref()?.node_id?))));
    let own = config
        .data_dirs()
        .into_iter()
        .map(|it| data_dir(it.as_ref()));
    let own = own
        .filter(|it| Disk.exists(it))
        .map(|it| (it, NodeId(config.node_id)));
    named.chain(own).collect()
}

/// The absolute path of a data directory. `path` may also name the metadata log directory in it.
fn data_dir(path: &Path) -> PathBuf {
    let path = Disk.canonical(path).unwrap_or_else(|_| Disk.absolute(path));
    match path.parent().filter(|_| path.ends_with(log_name())) {
        Some(parent) => parent.to_owned(),
        None => path,
    }
}

fn log_name() -> String {
    format!("{CLUSTER_METADATA_TOPIC}-0")
}

/// Reads the copy of the metadata in each directory, ignoring duplicates. A directory that is
/// missing, or has files but no metadata log, is an error, so that a mistyped path does not pass
/// for an empty copy.
fn read_existing(paths: &[PathBuf]) -> Result<Vec<NamedCopy>, String> {
    let mut copies: Vec<NamedCopy> = Vec::new();
    for dir in paths.iter().map(|path| data_dir(path)) {
        let is_empty = Disk.list(&dir).map(|entries| entries.is_empty());
        let is_empty = is_empty.map_err(|why| format!("{}: {why}", dir.display()))?;
        if !is_empty && !Disk.exists(&dir.join(log_name())) {
            return Err(format!(
                "{} has no {}: name the directory of metadata.log.dir, or else the first of log.dirs",
                dir.display(),
                log_name()
            ));
        }
        if copies.iter().all(|known| known.dir != dir) {
            copies.push(read_copy(dir)?);
        }
    }
    Ok(copies)
}

fn read_copy(dir: PathBuf) -> Result<NamedCopy, String> {
    let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", dir.display());
    Ok(NamedCopy {
        meta: MetaProperties::read(Disk, &dir).map_err(|why| failed(&why))?,
        copy: MetadataCopy::read(Disk, &dir).map_err(|why| failed(&why))?,
        dir,
    })
}

/// The cluster id on which all copies and the option `cluster.id` agree. Fails if they differ, or
/// if none has an id.
fn common_cluster_id(
    config: &BrokerConfig,
    chosen: &NamedCopy,
    others: &[NamedCopy],
) -> Result<String, String> {
    let stored = [chosen].into_iter().chain(others);
    let stored = stored.filter_map(|it| Some((it.dir.display().to_string(), it.cluster_id()?)));
    let given = config.given.get("cluster.id").map(|id| id.trim());
    let given = given.filter(|id| !id.is_empty());
    let mut all = stored.chain(given.map(|id| ("the option cluster.id".to_owned(), id)));
    let (first_place, first) = all.next().ok_or(
        "the cluster id is unknown: copy meta.properties together with the log, or set cluster.id",
    )?;
    match all.find(|(_, id)| *id != first) {
        None => Ok(first.to_owned()),
        Some((place, id)) => Err(format!(
            "{first_place} has the cluster id {first}, but {place} has {id}"
        )),
    }
}

/// The voters of the options, or else those of the copy. They must include this controller.
fn new_voters(config: &BrokerConfig, chosen: &MetadataCopy) -> Result<Vec<NodeId>, String> {
    let mut voters: Vec<NodeId> = config.voters.iter().map(|it| NodeId(it.id)).collect();
    voters.sort_unstable();
    let this_node = NodeId(config.node_id);
    if voters.is_empty() && (chosen.names_voters() || chosen.voters == [this_node]) {
        voters.clone_from(&chosen.voters);
    }
    if voters.contains(&this_node) {
        Ok(voters)
    } else {
        Err(format!(
            "set controller.quorum.voters to the voters of the rebuilt quorum, with node {this_node} \
             among them"
        ))
    }
}

fn print(text: &str) {
    // Writing fails if the reader has closed the pipe.
    let _ = writeln!(std::io::stdout(), "{text}");
}
