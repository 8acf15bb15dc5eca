//! `storage format`: writes the files that a node finds at its first start
//! (org.apache.kafka.metadata.storage.Formatter).

use std::path::Path;

use super::commands::RELEASE_VERSION;
use super::output::print_line;
use super::scram;
use barnabas_base::logging::warn;
use barnabas_base::{DirectoryId, Uuid};
use barnabas_config::BrokerConfig;
use barnabas_config::origin::unexpanded_part;
use barnabas_log::layout::MetaProperties;
use barnabas_metadata::bootstrap::feature_records;
use barnabas_metadata::image::features::{KRAFT_VERSION, SHARE_VERSION, STREAMS_VERSION};
use barnabas_metadata::releases::FEATURES;
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_os::disk::Disk;
use barnabas_os::random;
use barnabas_protocol::records::control::{Voter, VoterEndpoint};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::subcommands::Call;

const LOGGER: &str = "barnabas::cli::storage::format";

/// The directory of the metadata log in the metadata directory.
const METADATA_LOG_DIR: &str = "__cluster_metadata-0";

/// The levels of all features in the new cluster. The metadata.version comes first.
type Levels = Vec<(&'static str, i16)>;

/// Formats the directories in the options of the node.
pub(super) fn run(config: &BrokerConfig, call: &Call) -> Result<(), String> {
    let release = call.value(RELEASE_VERSION.long).map(parse_release);
    let release = release.transpose()?;
    let given = call.values("--feature").into_iter().map(parse_level);
    let given = given.collect::<Result<Vec<_>, _>>()?;
    let voters = initial_voters(config, call)?;
    let has_static_voters = !config.voters.is_empty();
    let (version, levels) = feature_levels(release, &given, has_static_voters)?;
    let mut records = feature_records(&levels);
    records.extend(scram::credential_records(
        &call.values("--add-scram"),
        version,
    )?);
    let cluster_id = call.value("--cluster-id").unwrap_or_default();
    let empty = unformatted_directories(config, cluster_id, call.has("--ignore-formatted"))?;
    if empty.is_empty() {
        print_line("All of the log directories are already formatted.");
        return Ok(());
    }

    let mut paths = empty.iter();
    if let Some((path, why)) = paths.find_map(|path| Some((path, unexpanded_part(path)?))) {
        return Err(format!("The directory {path} is not formatted: {why}."));
    }

    let metadata_dir = config.metadata_dir();
    for directory in empty {
        let holds_metadata = metadata_dir.as_ref() == Some(&directory);
        let own_voter = voters.iter().find(|voter| voter.id == config.node_id);
        let (kind, id) = match (holds_metadata, own_voter) {
            (true, Some(voter)) => ("dynamic metadata voter directory", Some(voter.directory)),
            (true, None) if !voters.is_empty() => ("dynamic metadata directory", None),
            (true, None) => ("metadata directory", None),
            (false, _) => ("data directory", None),
        };
        let release = version.name().unwrap_or_default();
        print_line(&format!(
            "Formatting {kind} {directory} with {METADATA_VERSION} {release}."
        ));
        let path = Path::new(&directory);
        let failed = |why: &dyn std::fmt::Display| {
            format!("Error while writing meta.properties file {directory}: {why}")
        };
        Disk.create_dir_all(path).map_err(|why| failed(&why))?;
        barnabas_quorum::write_bootstrap_records(Disk, path, version, &records)
            .map_err(|why| failed(&why))?;
        if holds_metadata && !voters.is_empty() {
            barnabas_quorum::write_initial_voters(Disk, &path.join(METADATA_LOG_DIR), &voters)
                .map_err(|why| failed(&why))?;
        }
        // A directory with this file counts as formatted, so the file is written last.
        let properties = MetaProperties {
            cluster_id: Some(cluster_id.to_owned()),
            node_id: Some(config.node_id),
            directory_id: Some(DirectoryId(id.unwrap_or_else(random::random_uuid))),
        };
        properties.write(Disk, path).map_err(|why| failed(&why))?;
    }
    let is_chosen = |name: &str| [METADATA_VERSION, STREAMS_VERSION].contains(&name);
    let has_default_level = release.is_none() && !given.iter().any(|it| is_chosen(it.0));
    if has_default_level && founds_cluster_with_others(config, call, &voters) {
        warn!(
            "Streams groups are off, so that nodes of Kafka 4.1 can join. Once the cluster runs, \
             this command turns them on: barnabas features --bootstrap-server HOST:PORT upgrade \
             --feature {STREAMS_VERSION}=1"
        );
    }
    Ok(())
}

/// Whether this node's feature levels become those of a new cluster with other nodes. A node that
/// is alone turns streams groups on by itself.
fn founds_cluster_with_others(config: &BrokerConfig, call: &Call, voters: &[Voter]) -> bool {
    let has_others = !config.roles.broker || voters.len() > 1 || config.voters.len() > 1;
    config.roles.controller && has_others && !call.has("--no-initial-controllers")
}

fn parse_release(name: &str) -> Result<MetadataVersion, String> {
    MetadataVersion::from_name(name).ok_or_else(|| {
        illegal_argument(format!(
            "Version {name} is not a valid version. The minimum \
             version is {} and the maximum version is {}",
            MetadataVersion::OLDEST.name().unwrap_or_default(),
            MetadataVersion::NEWEST.name().unwrap_or_default()
        ))
    })
}

fn parse_level(text: &str) -> Result<(&str, i16), String> {
    let invalid =
        |why: String| runtime_error(format!("Can't parse feature=level string {text}: {why}"));
    let (name, level) = text
        .split_once('=')
        .ok_or_else(|| invalid("equals sign not found.".to_owned()))?;
    let level = level.trim();
    match level.parse() {
        Ok(parsed) => Ok((name.trim(), parsed)),
        Err(_) => Err(invalid(format!("unable to parse {level} as a short."))),
    }
}

/// The voters that the arguments name. The list is empty if the options of the node name the
/// voters, or if the node joins an existing cluster.
fn initial_voters(config: &BrokerConfig, call: &Call) -> Result<Vec<Voter>, String> {
    let listed = call.value("--initial-controllers");
    let is_standalone = call.has("--standalone");
    if !config.voters.is_empty() {
        return if listed.is_some() || is_standalone {
            Err(
                "You cannot specify controller.quorum.voters and format the node with \
                 --initial-controllers or --standalone. If you want to use dynamic quorum, please \
                 remove controller.quorum.voters and specify controller.quorum.bootstrap.servers \
                 instead."
                    .to_owned(),
            )
        } else {
            Ok(Vec::new())
        };
    }
    let listener = config.endpoints.controller_names.first();
    let listener = listener.map_or("CONTROLLER", String::as_str);
    if let Some(list) = listed {
        return parse_voters(list, listener).map_err(illegal_argument);
    }
    if is_standalone {
        return standalone_voter(config).map(|voter| vec![voter]);
    }
    // Without a listener for controllers, which Kafka requires, the node is the only voter.
    let has_listener = !config.endpoints.controller_names.is_empty();
    if !call.has("--no-initial-controllers") && config.roles.controller && has_listener {
        return Err(
            "Because controller.quorum.voters is not set on this controller, you must specify one \
             of the following: --standalone, --initial-controllers, or --no-initial-controllers."
                .to_owned(),
        );
    }
    Ok(Vec::new())
}

fn standalone_voter(config: &BrokerConfig) -> Result<Voter, String> {
    if !config.roles.controller {
        return Err("You can only use --standalone on a controller.".to_owned());
    }
    let Some(endpoint) = config.endpoints.advertised_controllers.first() else {
        return Err(runtime_error("No controller listeners found."));
    };
    let host = match endpoint.host.as_str() {
        "" => "localhost",
        host => host,
    };
    let directory = random::random_uuid();
    let address = (host, endpoint.port);
    Ok(voter(
        config.node_id,
        directory,
        &endpoint.listener,
        address,
    ))
}

fn voter(id: i32, directory: Uuid, listener: &str, (host, port): (&str, u16)) -> Voter {
    Voter {
        id,
        directory,
        endpoints: vec![VoterEndpoint {
            name: listener.to_owned(),
            host: host.to_owned(),
            port,
        }],
        ..Voter::default()
    }
}

/// Parses `id@host:port:directory-id`, separated by commas (org.apache.kafka.raft.DynamicVoters).
fn parse_voters(list: &str, listener: &str) -> Result<Vec<Voter>, String> {
    let parts = list.trim().split(',').filter(|part| !part.is_empty());
    let mut voters = Vec::new();
    for part in parts {
        let parsed = parse_voter(part.trim(), listener)?;
        let id = parsed.id;
        if voters.iter().any(|known: &Voter| known.id == id) {
            return Err(format!("Node id {id} was specified more than once."));
        }
        voters.push(parsed);
    }
    voters.sort_by_key(|voter| voter.id);
    if voters.is_empty() {
        Err("No voters given.".to_owned())
    } else {
        Ok(voters)
    }
}

fn parse_voter(text: &str, listener: &str) -> Result<Voter, String> {
    let (id, address) = text
        .split_once('@')
        .ok_or("No @ found in dynamic voter string.")?;
    let id = id.parse().ok().filter(|id| *id >= 0);
    let id = id.ok_or("Failed to parse node id in dynamic voter string.")?;
    let (host, rest) = match address.strip_prefix('[') {
        Some(address) => address
            .split_once("]:")
            .ok_or("Hostname began with left bracket, but no right bracket was found.")?,
        None => address
            .split_once(':')
            .ok_or("No colon following hostname could be found.")?,
    };
    let (port, directory) = rest
        .split_once(':')
        .ok_or("No colon following port could be found.")?;
    let port = port.parse();
    let port = port.map_err(|_| "Failed to parse port in dynamic voter string.")?;
    let directory = directory.parse();
    let directory =
        directory.map_err(|_| "Failed to parse directory ID in dynamic voter string.")?;
    Ok(voter(id, directory, listener, (host, port)))
}

/// The metadata.version and the levels of all features, with defaults for those not given.
fn feature_levels(
    release: Option<MetadataVersion>,
    given: &[(&str, i16)],
    has_static_voters: bool,
) -> Result<(MetadataVersion, Levels), String> {
    let level_of = |name: &str| {
        let mut given = given.iter().rev();
        given.find(|(known, _)| *known == name).map(|one| one.1)
    };
    let version = match (release, level_of(METADATA_VERSION)) {
        (Some(_), Some(_)) => {
            return Err(format!(
                "Use --release-version instead of --feature {METADATA_VERSION}=X to avoid ambiguity."
            ));
        }
        (None, Some(level)) if MetadataVersion(level).name().is_none() => {
            return Err(illegal_argument(format!(
                "No MetadataVersion with feature level {level}. \
                 Valid feature levels are from {} to {}.",
                MetadataVersion::OLDEST.0,
                MetadataVersion::NEWEST.0
            )));
        }
        (None, Some(level)) => MetadataVersion(level),
        (release, None) => release.unwrap_or(MetadataVersion::DEFAULT),
    };

    let mut names: Vec<&str> = FEATURES.iter().map(|feature| feature.name).collect();
    names.sort_unstable();
    let mut unknown = given.iter().map(|(name, _)| *name);
    if let Some(name) = unknown.find(|name| *name != METADATA_VERSION && !names.contains(name)) {
        let names = names.join(", ");
        return Err(format!(
            "Unsupported feature: {name}. Supported features are: {names}"
        ));
    }
    check_kraft_version(level_of(KRAFT_VERSION), has_static_voters)?;

    let has_default_release = release.is_none() && level_of(METADATA_VERSION).is_none();
    let mut levels = vec![(METADATA_VERSION, version.0)];
    for feature in &FEATURES {
        let name = feature.name;
        let default = if name == SHARE_VERSION && has_default_release {
            // Share groups are on by default, as in a cluster that formats itself. Kafka 4.1
            // supports this level.
            1
        } else {
            feature.default_level(version)
        };
        let level = level_of(name).unwrap_or(default);
        if !(0..=feature.newest).contains(&level) {
            return Err(illegal_argument(format!(
                "No feature:{name} with feature level {level}"
            )));
        }
        if let Some((needed, least)) = feature.dependency(level).filter(|one| version < one.1) {
            return Err(illegal_argument(format!(
                "{name} could not be set to {level} because it \
                 depends on {needed} level {}",
                least.0
            )));
        }
        // The level of `kraft.version` is stored in the snapshot with the voters instead.
        if name != KRAFT_VERSION {
            levels.push((name, level));
        }
    }
    Ok((version, levels))
}

/// The level of kraft.version must fit to the way in which the voters are chosen.
fn check_kraft_version(level: Option<i16>, has_static_voters: bool) -> Result<(), String> {
    const ARGUMENTS: &str = "one of the flags --standalone, --initial-controllers, or --no-initial-controllers is used.";
    match level {
        Some(0) if !has_static_voters => Err(format!(
            "Cannot set kraft.version to 0 if controller.quorum.voters is empty and {ARGUMENTS} For \
             dynamic controllers support, try removing the --feature flag for kraft.version."
        )),
        Some(level) if level != 0 && has_static_voters => Err(format!(
            "Cannot set kraft.version to {level} unless controller.quorum.voters is empty and \
             {ARGUMENTS} For dynamic controllers support, try using one of --standalone, \
             --initial-controllers, or --no-initial-controllers and removing \
             controller.quorum.voters."
        )),
        Some(_) | None => Ok(()),
    }
}

/// The directories to format. Fails if one belongs to another cluster or node, or if one is
/// formatted and that is not ignored.
fn unformatted_directories(
    config: &BrokerConfig,
    cluster_id: &str,
    ignores_formatted: bool,
) -> Result<Vec<String>, String> {
    let mut formatted = Vec::new();
    let mut empty = Vec::new();
    for directory in directories(config) {
        let properties = MetaProperties::read(Disk, Path::new(&directory));
        let Some(properties) = properties.map_err(|why| why.to_string())? else {
            empty.push(directory);
            continue;
        };
        let file = format!("{directory}/meta.properties");
        let cluster = properties.cluster_id;
        let node = properties.node_id;
        if let Some(cluster) = cluster.filter(|cluster| cluster != cluster_id) {
            return Err(runtime_error(format!(
                "Invalid cluster.id in: {file}. Expected {cluster_id}, \
                 but read {cluster}"
            )));
        }
        if let Some(node) = node.filter(|node| *node != config.node_id) {
            return Err(runtime_error(format!(
                "Stored node id {node} doesn't match previous node id {} \
                 in {file}. If you moved your data, make sure your configured node id matches. If you \
                 intend to create a new node, you should remove all data in your data directories.",
                config.node_id
            )));
        }
        formatted.push(directory);
    }
    match formatted.first() {
        Some(directory) if !ignores_formatted => Err(format!(
            "Log directory {directory} is already formatted. Use --ignore-formatted to ignore this \
             directory and format the others."
        )),
        Some(_) | None => Ok(empty),
    }
}

/// The log directories and the metadata directory, sorted.
pub(super) fn directories(config: &BrokerConfig) -> Vec<String> {
    let mut directories = config.data_dirs();
    directories.extend(config.metadata_dir());
    directories.sort_unstable();
    directories.dedup();
    directories
}

/// Formats a message as Kafka's tool prints an `IllegalArgumentException`.
fn illegal_argument(message: impl Into<String>) -> String {
    Exception::illegal_argument(message).to_string()
}

/// Formats a message as Kafka's tool prints a `RuntimeException`.
fn runtime_error(message: impl Into<String>) -> String {
    Exception::new("java.lang.RuntimeException", message).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_parsed_with_their_directories() {
        let id = "AAAAAAAAAAAAAAAAAAAAAQ";
        let list = format!("2@[::1]:9093:{id},1@a:9094:{id}");
        let voters = parse_voters(&list, "C").unwrap();
        let found = voters
            .iter()
            .map(|voter| (voter.id, voter.endpoints[0].host.as_str()));
        assert_eq!(found.collect::<Vec<_>>(), [(1, "a"), (2, "::1")]);
        assert_eq!(voters[0].directory, Uuid::ONE);
        for bad in [
            "",
            "1",
            "x@a:1:b",
            "1@a",
            "1@a:1",
            "1@a:1:b",
            &format!("{list},{list}"),
        ] {
            assert!(parse_voters(bad, "C").is_err(), "{bad}");
        }
    }

    #[test]
    fn features_have_the_levels_of_the_release() {
        let levels = |release, given| feature_levels(release, given, true);
        let (version, all) = levels(Some(MetadataVersion(21)), &[]).unwrap();
        assert_eq!(version, MetadataVersion(21));
        assert!(all[1..].iter().all(|(_, level)| *level == 0));
        let (_, all) = levels(None, &[("group.version", 0)]).unwrap();
        assert!(all.contains(&("group.version", 0)) && all.contains(&("transaction.version", 2)));
        assert!(levels(Some(MetadataVersion(21)), &[("metadata.version", 21)]).is_err());
        assert!(levels(None, &[("kraft.version", 1)]).is_err());
    }
}
