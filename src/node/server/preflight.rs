//! Compares the options of a starting node with what its directories hold, and decides whether empty
//! directories may be formatted. Nothing is written here: a refused node leaves every file as it was.

use std::path::{Path, PathBuf};

use thiserror::Error;

use super::membership::{self, DirectoryMarks, likely_cause};
use barnabas_backup::restoring::UNFINISHED_FILE;
use barnabas_base::logging::{info, warn};
use barnabas_config::origin::unexpanded_part;
use barnabas_config::spelling::Misspelling;
use barnabas_config::{BrokerConfig, ConfigError, Membership};
use barnabas_log::dirs::log_dir::{NodeIdentity, identity_mismatch};
use barnabas_log::layout::{META_PROPERTIES, MetaProperties, PARTITION_METADATA};
use barnabas_metadata::record::Record;
use barnabas_os::disk::Disk;
use barnabas_os::random;
use barnabas_quorum::StoredVoters;

const LOGGER: &str = "barnabas::server::preflight";

/// The directory of the metadata log, which exists in only one data directory.
const METADATA_LOG_DIR: &str = "__cluster_metadata-0";

/// Options without which more clients may connect, or make changes. No node starts if one is misspelled.
const ACCESS_OPTIONS: &[&str] = &[
    "listeners",
    "listener.security.protocol.map",
    "controller.listener.names",
    "ssl.client.auth",
    "authorizer.class.name",
    "console.read.only",
];

/// Options without which the node itself deletes records. No node starts if one is misspelled.
const RETENTION_OPTIONS: &[&str] = &[
    "log.cleanup.policy",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "remote.log.storage.read.only",
];

/// Options that decide what is formatted. No node formats a directory if one is misspelled.
const DIRECTORY_OPTIONS: &[&str] = &[
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "auto.format.enable",
];

/// Options without which records have fewer copies. A member of a cluster does not start if one is
/// set only under a misspelled name.
const REPLICATION_OPTIONS: &[&str] = &[
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

const UNUSED_DIRECTORY: &str = " This node has no data yet, so if the stored id is the mistake, \
    its directories may be removed.";

/// Why a node cannot start with these options on these directories.
#[derive(Debug, Error)]
pub enum Fault {
    #[error(transparent)]
    Membership(#[from] membership::Fault),
    #[error(transparent)]
    Quorum(#[from] barnabas_quorum::Fault),
    #[error("{}", .0.message)]
    Option(ConfigError),
    #[error(transparent)]
    LogDirectory(barnabas_log::fault::Fault),
    #[error("Encountered I/O error in metadata log directory {path}. Cannot continue. ({cause})")]
    MetadataDirectory {
        path: PathBuf,
        cause: barnabas_log::fault::Fault,
    },
    #[error(
        "No `meta.properties` found in {}, where the metadata log should be, but in another log \
         directory: is it not mounted? For a new disk in a cluster, see \"Replace a disk\" in \
         docs/operate/procedures.md",
        .0.display()
    )]
    MissingMetadata(PathBuf),
    #[error("the restore into {} has not finished: run `barnabas restore` again, or empty all data directories", .0.display())]
    UnfinishedRestore(PathBuf),
    #[error(
        "Found unexpected metadata location in data directory `{}` (the configured metadata \
         directory is {}).",
        .0.display(), .1.display()
    )]
    MisplacedMetadata(PathBuf, PathBuf),
    #[error(
        "No readable meta.properties files found: the data directories are empty, and the nodes of a \
         cluster need the same cluster id. Set cluster.id or CLUSTER_ID, or run `barnabas format`.{}",
        likely_cause(.0)
    )]
    NoClusterId(Option<Misspelling>),
    #[error(
        "Invalid cluster.id in: {}/meta.properties. Expected {configured}, but read {stored}. Correct \
         cluster.id, or log.dirs if this is the directory of another cluster.{}",
        .dir.display(), if *.is_unused { UNUSED_DIRECTORY } else { "" }
    )]
    OtherCluster {
        dir: PathBuf,
        configured: String,
        stored: String,
        is_unused: bool,
    },
    #[error("{0}, and {1}: correct the name, or remove the option")]
    Misspelled(Misspelling, &'static str),
    #[error(
        "{option} names no listener with TLS here, and the listener {listener} asks no client for a \
         certificate: write listener.name.{}.ssl.client.auth, or remove the option",
        .listener.to_lowercase()
    )]
    StrayClientAuth { option: String, listener: String },
    #[error(
        "Stored node id {stored} in {} doesn't match the id {configured} from {variable}, which \
         earlier releases ignored. To keep the data, set {variable}={stored}, and use that id for \
         this node in the list of voters, if there is one.",
        .dir.display()
    )]
    IdOfBitnamiVariable {
        dir: PathBuf,
        stored: i32,
        configured: i32,
        variable: String,
    },
    #[error(
        "No `meta.properties` found in {}, and auto.format.enable is false. If the directory should \
         have data, check log.dirs and its mount; if it is new, run `barnabas format`.",
        .0.display()
    )]
    FormattingDisabled(PathBuf),
    #[error(
        "{option} is not set, and a cluster member does not format {} using the default value: \
         set {option}{}",
        .dir.display(), likely_cause(.cause)
    )]
    ImpliedOption {
        option: &'static str,
        dir: PathBuf,
        cause: Option<Misspelling>,
    },
    #[error("{option} has the value {value}, in which {why}; no directory is formatted with it")]
    Unexpanded {
        option: &'static str,
        value: String,
        why: &'static str,
    },
    #[error(
        "{} belongs to a broker whose metadata is in ZooKeeper: a new cluster would not know its \
         topics. Migrate the cluster to KRaft with Apache Kafka first, or set log.dirs to an empty \
         directory.",
        .0.display()
    )]
    ZooKeeperData(PathBuf),
    #[error(
        "The metadata log {} is missing or empty, but {} belongs to a topic, which a new cluster would \
         not know. Put the metadata log back. To start without the topics, move the directories of \
         their partitions away.",
        .0.display(), .1.display()
    )]
    TopicsWithoutMetadata(PathBuf, PathBuf),
    #[error(
        "{option} has the value {value}, which would be formatted as an empty directory, but {} has \
         the data of a node (meta.properties). Name that directory, and separate several by commas. \
         To start without that data, name another directory or run `barnabas format`.",
        .found.display()
    )]
    DataNearby {
        option: &'static str,
        value: String,
        found: PathBuf,
    },
}

/// What a node starts with, once its options and directories agree.
pub(super) struct StartPlan {
    pub(super) membership: Membership,
    /// Whether the options list the voters, without which nodes with empty directories cannot form
    /// a new cluster.
    pub(super) has_static_voters: bool,
    pub(super) identity: NodeIdentity,
    pub(super) log_dirs: Vec<PathBuf>,
    pub(super) metadata_dir: PathBuf,
    /// The directories that will be formatted and have no logs.
    pub(super) empty_dirs: Vec<PathBuf>,
    /// The first records of a new cluster, if `format` has written any.
    pub(super) bootstrap_records: Option<Vec<Record>>,
}

/// Reads the directories of a node and checks its options against them.
pub(super) fn check(config: &BrokerConfig) -> Result<StartPlan, Fault> {
    let log_dirs: Vec<PathBuf> = config.data_dirs().iter().map(|it| absolute(it)).collect();
    let metadata_dir = absolute(&config.metadata_dir().unwrap_or_default());
    if let Some(dir) = log_dirs
        .iter()
        .chain([&metadata_dir])
        .find(|it| Disk.exists(&it.join(UNFINISHED_FILE)))
    {
        return Err(Fault::UnfinishedRestore(dir.clone()));
    }
    let found = FoundDirectories::read(&log_dirs, &metadata_dir)?;
    found.check_id_of_bitnami_variable(config)?;
    found.check_identities(config.node_id)?;
    if found.is_readable(&metadata_dir) {
        barnabas_quorum::check_stored_levels(Disk, &metadata_dir)?;
    }
    let expected = membership::expected_voters(config);
    let stored = StoredVoters::read(Disk, &metadata_dir, expected.as_ref())?;
    let bootstrap_records = if found.is_readable(&metadata_dir) {
        barnabas_quorum::read_bootstrap_records(Disk, &metadata_dir)?
    } else {
        None
    };
    let marks = DirectoryMarks {
        was_formatted: bootstrap_records.is_some(),
        was_controller: barnabas_quorum::is_log_of_controller(Disk, &metadata_dir),
    };
    let membership = membership::decide(config, &stored, marks)?;
    if stored == StoredVoters::EmptyLog && membership == Membership::Alone {
        found.check_no_zookeeper_data()?;
        found.check_no_topics(&metadata_dir)?;
    }
    check_spelling(config, membership, &found)?;
    check_client_auth(config)?;
    config.check_cordoned_dirs().map_err(Fault::Option)?;
    check_formatting(config, membership, &found)?;
    let identity = NodeIdentity {
        cluster_id: choose_cluster_id(
            config,
            membership,
            &found,
            stored == StoredVoters::EmptyLog,
        )?,
        node_id: config.node_id,
    };
    if membership != Membership::Alone {
        warn_of_defaults(config);
    }
    Ok(StartPlan {
        membership,
        has_static_voters: !config.voters.is_empty(),
        identity,
        log_dirs,
        metadata_dir,
        empty_dirs: found
            .unformatted
            .into_iter()
            .filter(|dir| !has_logs(dir))
            .collect(),
        bootstrap_records,
    })
}

/// The data directories by their `meta.properties`. Unreadable log directories are in neither list.
#[derive(Default)]
struct FoundDirectories {
    formatted: Vec<(PathBuf, MetaProperties)>,
    unformatted: Vec<PathBuf>,
}

impl FoundDirectories {
    /// If any directory is formatted, the metadata directory must be as well: an empty one is
    /// probably a disk that is not mounted, and a new cluster would not know the existing partitions.
    fn read(log_dirs: &[PathBuf], metadata_dir: &Path) -> Result<Self, Fault> {
        let mut sorted = log_dirs.to_vec();
        sorted.push(metadata_dir.to_owned());
        sorted.sort_unstable();
        sorted.dedup();
        let mut found = Self::default();
        for path in sorted {
            match MetaProperties::read(Disk, &path) {
                Ok(Some(properties)) => found.formatted.push((path, properties)),
                // A failed disk is not an empty one; opening it reports the cause.
                Ok(None) if Disk.file_len(&path.join(META_PROPERTIES)).is_err() => {}
                Ok(None) => found.unformatted.push(path),
                Err(cause) if path == metadata_dir => {
                    return Err(Fault::MetadataDirectory { path, cause });
                }
                // `LogDirs::open` reports this fault.
                Err(_) => {}
            }
        }
        let is_empty = found.unformatted.iter().any(|path| path == metadata_dir)
            && !Disk.exists(&metadata_dir.join(METADATA_LOG_DIR));
        if is_empty && found.cluster_id().is_some() {
            return Err(Fault::MissingMetadata(metadata_dir.to_owned()));
        }
        for path in log_dirs.iter().filter(|path| *path != metadata_dir) {
            let other = path.join(METADATA_LOG_DIR);
            if Disk.exists(&other) {
                return Err(Fault::MisplacedMetadata(other, metadata_dir.to_owned()));
            }
        }
        Ok(found)
    }

    /// Whether `dir` is one of the data directories that could be read, formatted or not.
    fn is_readable(&self, dir: &Path) -> bool {
        let formatted = self.formatted.iter().map(|(path, _)| path);
        formatted.chain(&self.unformatted).any(|path| path == dir)
    }

    /// Looks for the formatted directory that an unformatted entry of `log.dirs` was probably meant
    /// to name. That is a directory up to two levels below it, or one of several paths that are
    /// joined by something other than commas.
    fn data_near(&self, value: &str) -> Option<PathBuf> {
        let dir = Some(absolute(value)).filter(|it| self.unformatted.contains(it))?;
        let parts = value.split([';', ':', ' ', '\t']);
        let parts = parts.map(|it| it.trim_matches(['"', '\'', '[', ']']));
        let parts = parts.filter(|it| !it.is_empty()).map(absolute);
        let children = subdirectories(&dir);
        let grandchildren = children.iter().flat_map(|it| subdirectories(it));
        let mut near = parts.chain(children.iter().cloned()).chain(grandchildren);
        near.find(|it| !self.is_readable(it) && Disk.exists(&it.join(META_PROPERTIES)))
    }

    /// Fails if the directories have logs of topics although the metadata log is empty. A node that
    /// is alone has no other copy of its metadata.
    fn check_no_topics(&self, metadata_dir: &Path) -> Result<(), Fault> {
        let mut logs = self
            .formatted
            .iter()
            .flat_map(|(dir, _)| partition_dirs(dir));
        match logs.find(|it| Disk.exists(&it.join(PARTITION_METADATA))) {
            Some(log) => Err(Fault::TopicsWithoutMetadata(
                metadata_dir.join(METADATA_LOG_DIR),
                log,
            )),
            None => Ok(()),
        }
    }

    fn has_partitions(&self) -> bool {
        self.formatted.iter().any(|(dir, _)| has_partitions(dir))
    }

    /// The first directory that has a cluster id, and that id.
    fn cluster_id(&self) -> Option<(&PathBuf, &String)> {
        let mut formatted = self.formatted.iter();
        formatted.find_map(|(path, found)| Some((path, found.cluster_id.as_ref()?)))
    }

    /// Fails if one of Bitnami's variables gives another node id than the stored one. This has its
    /// own message, because earlier releases ignored these variables, and Kafka's advice to remove
    /// the data would be wrong after an upgrade.
    fn check_id_of_bitnami_variable(&self, config: &BrokerConfig) -> Result<(), Fault> {
        let variables = &config.bitnami_variables;
        let variable = variables.get("node.id");
        let Some(variable) = variable.or_else(|| variables.get("broker.id")) else {
            return Ok(());
        };
        for (dir, found) in &self.formatted {
            if let Some(stored) = found.node_id.filter(|id| *id != config.node_id) {
                return Err(Fault::IdOfBitnamiVariable {
                    dir: dir.clone(),
                    stored,
                    configured: config.node_id,
                    variable: variable.clone(),
                });
            }
        }
        Ok(())
    }

    /// Fails unless all formatted directories belong to this node and to one cluster.
    fn check_identities(&self, node_id: i32) -> Result<(), Fault> {
        let cluster_id = self.cluster_id().map(|(_, id)| id.clone());
        let identity = NodeIdentity {
            cluster_id: cluster_id.unwrap_or_default(),
            node_id,
        };
        for (path, found) in &self.formatted {
            if let Some(message) = identity_mismatch(found, path, &identity) {
                let path = path.clone();
                let fault = barnabas_log::fault::Fault::Foreign { path, message };
                return Err(Fault::LogDirectory(fault));
            }
        }
        Ok(())
    }

    /// Only brokers with ZooKeeper write version 0 of `meta.properties`.
    fn check_no_zookeeper_data(&self) -> Result<(), Fault> {
        for (path, _) in &self.formatted {
            let bytes = Disk.read(&path.join(META_PROPERTIES)).unwrap_or_default();
            let text = String::from_utf8_lossy(&bytes);
            if text.lines().any(|line| line.trim() == "version=0") {
                return Err(Fault::ZooKeeperData(path.clone()));
            }
        }
        Ok(())
    }
}

/// Checks the names of the options as a start on formatted directories does.
pub(super) fn check_names(config: &BrokerConfig, membership: Membership) -> Result<(), Fault> {
    check_spelling(config, membership, &FoundDirectories::default())?;
    check_client_auth(config)
}

/// Refuses the misspellings that would admit clients or lose records. All others are only logged.
///
/// Options that passed at a node's first start must pass at every later one, whatever the node has
/// stored since. Otherwise a mistake would go unnoticed at the installation, and end an unattended
/// restart months later.
fn check_spelling(
    config: &BrokerConfig,
    membership: Membership,
    found: &FoundDirectories,
) -> Result<(), Fault> {
    let refuse = |options: &[&str], stake| match config.find_misspelling(options) {
        Some(misspelling) => Err(Fault::Misspelled(misspelling, stake)),
        None => Ok(()),
    };
    let is_formatting = !found.unformatted.is_empty();
    // A single node can gain voters while it runs, with the options that it has started with.
    let has_started_alone = !is_formatting && membership::presume(config) == Membership::Alone;
    let is_member = membership != Membership::Alone && !has_started_alone;
    refuse(
        ACCESS_OPTIONS,
        "without it more clients could connect or make changes",
    )?;
    if is_member || is_formatting {
        let stake = "without it the node could start on the wrong directory";
        refuse(DIRECTORY_OPTIONS, stake)?;
    }
    if is_member {
        let mut unset = REPLICATION_OPTIONS.to_vec();
        unset.retain(|option| !config.is_set(option));
        refuse(&unset, "without it records could be lost")?;
    }
    refuse(RETENTION_OPTIONS, "without it records would be deleted")
}

/// Checks each `listener.name.NAME.ssl.client.auth` that names no TLS listener of this node. The
/// start is refused if the name may be a typo for a TLS listener that now asks for no certificate.
/// If there is no such listener, or the name is exactly that of a listener without TLS, the option
/// only gets a warning.
fn check_client_auth(config: &BrokerConfig) -> Result<(), Fault> {
    for option in config.stray_client_auth_options() {
        let named = option.strip_prefix("listener.name.");
        let named = named.and_then(|it| it.strip_suffix(".ssl.client.auth"));
        let is_exact = named.is_some_and(|it| it == it.to_lowercase() && config.has_listener(it));
        if !is_exact && let Some(listener) = config.tls_listeners_without_client_auth().next() {
            return Err(Fault::StrayClientAuth {
                option: option.to_owned(),
                listener: listener.to_owned(),
            });
        }
        warn!("{option} has no effect: it names no listener of this node with TLS");
    }
    Ok(())
}

/// Fails if an empty directory must not be formatted: its path looks like a mistake,
/// `auto.format.enable` is false, or a member of a cluster would use the default of `log.dirs` or
/// `node.id`.
fn check_formatting(
    config: &BrokerConfig,
    membership: Membership,
    found: &FoundDirectories,
) -> Result<(), Fault> {
    let of_logs = config.data_dirs().into_iter().map(|dir| ("log.dirs", dir));
    let of_metadata = config.metadata_log_dir.clone();
    for (option, value) in of_logs.chain(of_metadata.map(|dir| ("metadata.log.dir", dir))) {
        if let Some(found) = found.data_near(&value) {
            return Err(Fault::DataNearby {
                option,
                value,
                found,
            });
        }
        let Some(why) = unexpanded_part(&value) else {
            continue;
        };
        if found.unformatted.contains(&absolute(&value)) {
            return Err(Fault::Unexpanded { option, value, why });
        }
        warn!(
            "{option} has the value {value}, in which {why}; a directory of that name has the data"
        );
    }
    let Some(dir) = found.unformatted.first().cloned() else {
        return Ok(());
    };
    if !config.auto_format_enable {
        return Err(Fault::FormattingDisabled(dir));
    }
    // A controller stores nothing but the metadata.
    let needs_log_dirs = config.roles.broker || config.metadata_log_dir.is_none();
    let is_needed = |option: &&str| match *option {
        "log.dirs" => needs_log_dirs,
        option => option == "node.id",
    };
    match config.implied.iter().copied().find(is_needed) {
        Some(option) if membership != Membership::Alone => Err(Fault::ImpliedOption {
            option,
            dir,
            cause: config.find_misspelling(&[option]),
        }),
        Some(_) | None => Ok(()),
    }
}

/// The cluster id of a formatted directory, else that of `cluster.id` or of the variable
/// `CLUSTER_ID`. The only voter can also create one.
fn choose_cluster_id(
    config: &BrokerConfig,
    membership: Membership,
    found: &FoundDirectories,
    has_empty_log: bool,
) -> Result<String, Fault> {
    let option = config.given.get("cluster.id");
    let given = config.given_cluster_id().map(str::to_owned);
    match (found.cluster_id(), given) {
        (Some((dir, stored)), Some(configured)) if *stored != configured => {
            // The container image gives `CLUSTER_ID` a default, so only the option `cluster.id`
            // counts as a contradiction.
            if option.is_some() && membership != Membership::Alone {
                return Err(Fault::OtherCluster {
                    dir: dir.clone(),
                    configured,
                    stored: stored.clone(),
                    is_unused: has_empty_log && !found.has_partitions(),
                });
            }
            let dir = dir.display();
            warn!("the cluster id {configured} is ignored: {dir} belongs to the cluster {stored}");
            Ok(stored.clone())
        }
        (Some((_, stored)), _) => Ok(stored.clone()),
        (None, Some(value)) => match unexpanded_part(&value) {
            Some(why) => Err(Fault::Unexpanded {
                option: "cluster.id",
                value,
                why,
            }),
            None => Ok(value),
        },
        (None, None) if membership.is_only_voter() => Ok(random::random_uuid().to_string()),
        (None, None) => Err(Fault::NoClusterId(config.find_misspelling(&["cluster.id"]))),
    }
}

/// Names the defaults of a single node that a member of a cluster runs with.
fn warn_of_defaults(config: &BrokerConfig) {
    for &option in &config.implied {
        let value = match option {
            "log.dirs" if !config.roles.broker && config.metadata_log_dir.is_some() => continue,
            "log.dirs" => config.data_dirs().join(","),
            _ => config.value_text(option).unwrap_or_default(),
        };
        warn!("{option} is not set, so this member of a cluster uses {value}");
    }
    for option in ["default.replication.factor", "min.insync.replicas"] {
        if !config.given.contains_key(option) {
            info!("{option} is not set in the options of this node; its default is 1");
        }
    }
}

/// Whether a directory has the log of a topic, or the metadata log.
fn has_logs(dir: &Path) -> bool {
    has_partitions(dir) || Disk.exists(&dir.join(METADATA_LOG_DIR))
}

/// Whether a directory has the log of a topic; the metadata log does not count.
pub(super) fn has_partitions(dir: &Path) -> bool {
    !partition_dirs(dir).is_empty()
}

/// The entries of `dir` whose names have the form `topic-N`, without the metadata log.
fn partition_dirs(dir: &Path) -> Vec<PathBuf> {
    let is_log = |name: &str| {
        name.rsplit_once('-')
            .is_some_and(|(_, it)| it.parse::<u32>().is_ok())
    };
    let entries = Disk.list(dir).unwrap_or_default();
    let logs = entries
        .iter()
        .filter(|it| it.name != METADATA_LOG_DIR && is_log(&it.name));
    logs.map(|it| dir.join(&it.name)).collect()
}

fn subdirectories(dir: &Path) -> Vec<PathBuf> {
    let entries = Disk.list(dir).unwrap_or_default().into_iter();
    entries
        .filter(|it| it.is_dir)
        .map(|it| dir.join(it.name))
        .collect()
}

fn absolute(path: &str) -> PathBuf {
    Disk.absolute(path.as_ref())
}
