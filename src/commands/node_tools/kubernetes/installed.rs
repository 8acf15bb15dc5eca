//! The ConfigMap of the installed release, as a hook mounts it. The checks of the chart compare new
//! values with it, because under `helm template` they cannot read any object.

use std::io::ErrorKind;
use std::path::Path;

use barnabas_os::disk::Disk;

/// Where the hooks mount the ConfigMap. It is empty before the first installation.
pub(super) const DIRECTORY: &str = "/mnt/installed";

/// Returns `None` if the installed release has not recorded this value.
pub(super) fn read(file: &Path) -> Result<Option<String>, String> {
    match Disk.read(file) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned())),
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
        Err(why) => Err(format!("{}: {why}", file.display())),
    }
}

/// Fails if a value that cannot change differs from the installed one.
pub(super) fn check_unchanged(directory: &Path, values: &[(String, String)]) -> Result<(), String> {
    for (name, new) in values {
        let Some(old) = read(&directory.join(name))?.filter(|old| old != new) else {
            continue;
        };
        let remedy = match name.as_str() {
            "protocol" => "Pass the former tls.secret and auth.secret, or see Maintenance in \
                 docs/deploy/kubernetes.md."
                .to_owned(),
            _ => format!("Set {name}={old}."),
        };
        return Err(format!(
            "the installed cluster has {name}={old}, which an update cannot change to {new}. \
             {remedy} If all volumes were deleted, delete the chart's ConfigMap too."
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn only_a_recorded_value_can_differ() {
        let dir = TempDir::new();
        let check = |value: &str| check_unchanged(dir.path(), &[("nodes".into(), value.into())]);
        assert_eq!(check("5"), Ok(()));
        std::fs::write(dir.path().join("nodes"), "3").unwrap();
        assert_eq!(check("3"), Ok(()));
        assert!(check("5").unwrap_err().contains("Set nodes=3."));
    }
}
