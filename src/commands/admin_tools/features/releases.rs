//! The levels of features in a release, and their dependencies. `storage` prints them too.

use barnabas_metadata::releases::FEATURES;
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_tool_support::output::print_line;

/// Prints the level of each feature in a release, by default in that of a new cluster.
pub fn print_levels(release: Option<&str>) -> Result<(), String> {
    let name_of = |version: MetadataVersion| version.name().unwrap_or_default();
    let [oldest, newest] = [MetadataVersion::OLDEST, MetadataVersion::NEWEST].map(name_of);
    let name = release.unwrap_or_else(|| name_of(MetadataVersion::DEFAULT));
    let Some(version) = MetadataVersion::from_name(name) else {
        return Err(format!(
            "Unknown release version '{name}'. Supported versions are: {oldest} to {newest}"
        ));
    };
    print_line(format_args!("{METADATA_VERSION}={} ({name})", version.0));
    for feature in &FEATURES {
        let level = feature.default_level(version);
        print_line(format_args!("{}={level}", feature.name));
    }
    Ok(())
}

/// Prints the dependencies of a feature's level. `unknown_level` supplies the error for an invalid
/// level, because each tool words it differently.
pub fn print_dependencies(
    name: &str,
    level: i16,
    unknown_level: impl FnOnce() -> String,
) -> Result<(), String> {
    if name == METADATA_VERSION {
        let Some(release) = MetadataVersion(level).name() else {
            return Err(format!("Unknown {METADATA_VERSION} {level}"));
        };
        print_line(format!("{name}={level} ({release}) has no dependencies."));
        return Ok(());
    }
    let Some(feature) = FEATURES.iter().find(|feature| feature.name == name) else {
        return Err(format!("Unknown feature: {name}"));
    };
    if !(0..=feature.newest).contains(&level) {
        return Err(unknown_level());
    }
    print_line(match feature.dependency(level) {
        None => format!("{name}={level} has no dependencies."),
        Some((needed, version)) => {
            let needed_level = version.0;
            let release = version.name().unwrap_or_default();
            format!("{name}={level} requires:\n    {needed}={needed_level} ({release})")
        }
    });
    Ok(())
}
