//! `barnabas setup`: writes the configuration of a container from mounted files and KAFKA_*
//! variables, with the arguments and the rules of `kafka.docker.KafkaDockerWrapper`.
//!
//! Formatting the data directories, the second task of that class, is left to the start of the node.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use barnabas_config::properties;
use barnabas_os::disk::Disk;
use barnabas_tool_support::output::print_failure;

const SERVER_PROPERTIES: &str = "server.properties";

/// The variables with which Bitnami's image sets the data directories.
const BITNAMI_DIRECTORIES: [&str; 3] = [
    "KAFKA_CFG_LOG_DIRS",
    "KAFKA_CFG_LOG_DIR",
    "KAFKA_CFG_METADATA_LOG_DIR",
];

#[derive(Debug, Args)]
pub struct SetupArgs {
    /// The directory of the server.properties that applies if nothing else is configured.
    #[arg(long, short = 'D', value_name = "DIRECTORY")]
    default_configs_dir: PathBuf,
    /// The directory that may contain the user's server.properties.
    #[arg(long, short = 'M', value_name = "DIRECTORY")]
    mounted_configs_dir: PathBuf,
    /// The directory to which the final server.properties is written.
    #[arg(long, short = 'F', value_name = "DIRECTORY")]
    final_configs_dir: PathBuf,
}

/// Runs the command, and returns its exit code.
pub fn run(args: &SetupArgs) -> ExitCode {
    match write_configuration(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => print_failure(&format!("error while preparing configs: {why}")),
    }
}

/// Writes `server.properties` to the final directory.
fn write_configuration(args: &SetupArgs) -> Result<(), String> {
    let mounted = read_if_present(&args.mounted_configs_dir)?;
    let options: Vec<(String, String)> = barnabas_settings::variables()
        .into_iter()
        // These variables are not written to the file. The node reads them itself, and must still
        // see the directories that they replace.
        .filter(|(name, _)| !BITNAMI_DIRECTORIES.contains(&name.as_str()))
        .filter_map(|(name, value)| Some((properties::option_of_variable(&name)?, value)))
        .collect();
    // A set of variables without the roles of the node adds to the default configuration. Kafka's
    // image would stop, because the option is missing.
    let is_complete = options.iter().any(|(name, _)| name == "process.roles");
    let base = match mounted {
        Some(mounted) => mounted,
        None if is_complete => Vec::new(),
        None => read_if_present(&args.default_configs_dir)?.unwrap_or_default(),
    };
    let file = args.final_configs_dir.join(SERVER_PROPERTIES);
    let written = Disk.overwrite_without_sync(&file, &append_options(base, &options));
    written.map_err(|why| format!("{}: {why}", file.display()))
}

fn read_if_present(directory: &Path) -> Result<Option<Vec<u8>>, String> {
    let file = directory.join(SERVER_PROPERTIES);
    if !Disk.exists(&file) {
        return Ok(None);
    }
    let content = Disk.read(&file);
    content
        .map(Some)
        .map_err(|why| format!("{}: {why}", file.display()))
}

/// Appends a line for each option. The last line of an option is the effective one.
fn append_options(mut file: Vec<u8>, options: &[(String, String)]) -> Vec<u8> {
    if !options.is_empty() {
        file.push(b'\n');
    }
    for (name, value) in options {
        file.extend_from_slice(format!("{name}={value}\n").as_bytes());
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_replace_options_of_a_file_without_a_final_line_break() {
        let options = [("num.partitions".to_owned(), "3".to_owned())];
        let file = append_options(b"num.partitions=1".to_vec(), &options);
        assert_eq!(file, b"num.partitions=1\nnum.partitions=3\n");
        assert_eq!(append_options(b"a=1".to_vec(), &[]), b"a=1");
    }
}
