//! An object store, as far as tiered storage needs one. Keys are relative to its prefix.
//!
//! - `interface`: the requests and their errors.
//! - `adapter`: passes them to the crate `object_store`.
//! - `errors`: reduces the errors of that crate to a cause without secrets.
//! - `staging`: the unfinished files of a store in a directory.
//! - `s3`: the address of a bucket.
//! - `credentials`: its keys.
//! - `azure`: the same for a container of Azure Blob Storage.
//! - `http`: the connections to both.
//! - `stand_in`: the store of a simulation.

mod adapter;
mod azure;
mod credentials;
mod errors;
mod http;
mod interface;
mod s3;
mod staging;
#[cfg(any(test, feature = "sim"))]
pub mod stand_in;
mod transfers;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;

use self::adapter::Adapter;
pub(crate) use self::interface::COMPLETION_TIMEOUT;
pub use self::interface::{Pace, PartialObject, Store, StoreError, StoreResult, Tag};
pub use self::s3::reset_unusable_options;
use self::transfers::Transfers;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::{StoreLocation, URL_OPTION};
use barnabas_os::disk::Disk;

/// Returns the value of an environment variable that is not empty.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Creates the client of a store, without a request to it. Blocks on disk I/O.
pub fn open(location: &StoreLocation, config: &BrokerConfig) -> Result<Arc<dyn Store>, String> {
    #[cfg(any(test, feature = "sim"))]
    if let Some(store) = stand_in::installed() {
        return Ok(store);
    }
    let variable = |name: &str| std::env::var(name).ok().filter(|it| !it.is_empty());
    let opened = match location {
        StoreLocation::Directory(path) => open_directory(path.as_ref(), config),
        StoreLocation::Bucket { name, prefix } => {
            let in_prefix = |bucket| PrefixStore::new(bucket, prefix.as_str());
            s3::open(name, config, &variable).map(|[bucket, single_deletes]| Adapter {
                inner: Arc::new(in_prefix(bucket)),
                transfers: Transfers::on_several_cores(),
                single_deletes: Some(Box::new(in_prefix(single_deletes))),
                directory: None,
            })
        }
        StoreLocation::Container(container) => {
            azure::open(container, config, &variable).map(|client| Adapter {
                inner: Arc::new(PrefixStore::new(client, container.prefix.as_str())),
                transfers: Transfers::on_several_cores(),
                single_deletes: None,
                directory: None,
            })
        }
    };
    match opened {
        Ok(adapter) => Ok(Arc::new(adapter)),
        Err(why) => Err(format!("{URL_OPTION}={location} cannot be used: {why}")),
    }
}

/// The same for a tool, which must not take a directory that it has just created for an empty
/// store.
pub fn open_existing(
    location: &StoreLocation,
    config: &BrokerConfig,
) -> Result<Arc<dyn Store>, String> {
    match location {
        StoreLocation::Directory(path) if !Disk.exists(path.as_ref()) => Err(format!(
            "{URL_OPTION}={location} cannot be used: the directory does not exist"
        )),
        StoreLocation::Directory(_)
        | StoreLocation::Bucket { .. }
        | StoreLocation::Container(_) => open(location, config),
    }
}

/// Reports the errors of `open` that can be found without a write. Blocks on disk I/O.
pub fn check(location: &StoreLocation, config: &BrokerConfig) -> Result<(), String> {
    let StoreLocation::Directory(path) = location else {
        return open(location, config).map(drop);
    };
    let path = Path::new(path);
    let checked = if path.parent().is_some_and(|it| !Disk.exists(it)) {
        Err("its parent directory does not exist".to_owned())
    } else if Disk.exists(path) {
        return open(location, config).map(drop);
    } else {
        check_outside_logs(path, config)
    };
    checked.map_err(|why| format!("{URL_OPTION}={location} cannot be used: {why}"))
}

fn check_outside_logs(path: &Path, config: &BrokerConfig) -> Result<(), String> {
    let data_dirs = config.data_dirs().into_iter().chain(config.metadata_dir());
    let mut data_dirs = data_dirs.filter_map(|it| real_path(it.as_ref()));
    if real_path(path).is_some_and(|store| data_dirs.any(|it| store.starts_with(it))) {
        return Err("it is inside a log directory".to_owned());
    }
    Ok(())
}

/// Resolves the symbolic links in a path whose last part may not exist yet.
fn real_path(path: &Path) -> Option<PathBuf> {
    if let Ok(real) = Disk.canonical(path) {
        return Some(real);
    }
    let absolute = Disk.absolute(path);
    let parent = Disk.canonical(absolute.parent()?).ok()?;
    Some(parent.join(absolute.file_name()?))
}

/// Only the last part of the path is created: a missing parent is likely a disk that is not
/// mounted.
fn open_directory(path: &Path, config: &BrokerConfig) -> Result<Adapter, String> {
    check_outside_logs(path, config)?;
    if !Disk.exists(path) {
        let created = Disk.create_dir(path);
        let synced = created.and_then(|()| Disk.sync_dir(path.parent().unwrap_or(path)));
        match synced {
            // Another node may have been quicker.
            Err(why) if !Disk.exists(path) => {
                return Err(format!(
                    "it cannot be created; create or mount its parent directory: {why}"
                ));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Disk.list(path).map_err(|why| why.to_string())?;
    // The crate stays with the present target of a symbolic link, and so must our own writes.
    let path = Disk.canonical(path).map_err(|why| why.to_string())?;
    let files = LocalFileSystem::new_with_prefix(&path).map_err(|why| why.to_string())?;
    Ok(Adapter {
        // Without a sync, a power loss would cost the records that have left the log directories.
        inner: Arc::new(files.with_fsync(true).with_automatic_cleanup(true)),
        // The blocking pool reads and writes the files.
        transfers: Transfers::default(),
        single_deletes: None,
        directory: Some(path),
    })
}
