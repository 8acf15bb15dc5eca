//! The TLS settings of listeners. They can be replaced while the node runs: by changed options, and
//! when a file changes, which Kafka notices only when options change.
//!
//! New settings that cannot be used leave the old ones in place. Connections keep the settings that
//! they started with.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::CertificateDer;
use tracing::{info, warn};

use super::certificate::Certificate;
use super::error::TlsError;
use super::identity::{self, Identity, IncompatibleStore};
use super::mapping::{MappingRules, NoMatchingRule};
use super::name::format_name;
use super::settings;
use crate::config::BrokerConfig;
use crate::config::listeners::SecurityProtocol;
use crate::config::tls::TlsOptions;
use crate::os::clock;
use crate::os::disk::{Disk, FileVersion};
use crate::os::tasks::{self, Tasks};
use crate::security::principal::Principal;

/// The interval at which the files of key stores and trust stores are checked for changes.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The TLS settings of one listener.
pub(crate) struct ListenerTls {
    listener: String,
    mapping_rules: MappingRules,
    server_config: RwLock<Arc<rustls::ServerConfig>>,
    /// What the settings were made from. The lock is held while they are replaced.
    loaded: Mutex<Loaded>,
}

struct Loaded {
    options: TlsOptions,
    /// Whether the options are only those of the configuration file, at the start of the node.
    is_from_file: bool,
    files: FileVersions,
    identities: Vec<Identity>,
}

/// The versions of the key store and of the trust store. A missing file has none.
pub(super) type FileVersions = [Option<FileVersion>; 2];

impl ListenerTls {
    /// Reads the key store and the trust store of a listener, which waits for the disk.
    pub(crate) fn load(config: &BrokerConfig, listener: &str) -> Result<Self, TlsError> {
        let options = TlsOptions::of_listener(config, listener)?;
        let mapping_rules = MappingRules::parse(&options.principal_mapping_rules)?;
        let (mut loaded, server_config) = read(options)?;
        loaded.is_from_file = true;
        Ok(Self {
            listener: listener.to_owned(),
            mapping_rules,
            server_config: RwLock::new(server_config),
            loaded: Mutex::new(loaded),
        })
    }

    /// The settings for a new connection.
    pub(crate) fn server_config(&self) -> Arc<rustls::ServerConfig> {
        self.server_config.read().clone()
    }

    /// The principal of a client that presented these certificates. Without a rule that matches the
    /// name in the first one, Kafka closes the connection.
    pub(crate) fn principal(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
    ) -> Result<Principal, NoMatchingRule> {
        let Some(certificate) = certificates.and_then(<[_]>::first) else {
            return Ok(Principal::ANONYMOUS);
        };
        let name = Certificate::parse(certificate)
            .and_then(|parsed| format_name(parsed.subject, ","))
            .unwrap_or_default();
        Ok(Principal::user(self.mapping_rules.apply(&name)?))
    }

    /// Checks whether the listener could use new options, without using them. Files that changed
    /// under the same options are not read, as in Kafka: they must not prevent other changes.
    fn check(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        let loaded = self.loaded.lock();
        let options = self.next_options(&loaded, config)?;
        if options != loaded.options {
            self.read_if_changed(&loaded, options)?;
        }
        Ok(())
    }

    /// Uses new options, and reads files that have changed. The first update comes at the start of
    /// the node, with the options that were set at run time before: all of them apply.
    fn update(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        let mut loaded = self.loaded.lock();
        if std::mem::take(&mut loaded.is_from_file) {
            let options = TlsOptions::of_listener(config, &self.listener)?;
            if options != loaded.options {
                let (new, server_config) = read(options)?;
                *loaded = new;
                *self.server_config.write() = server_config;
            }
            return Ok(());
        }
        let options = self.next_options(&loaded, config)?;
        self.replace_if_changed(&mut loaded, options)
    }

    /// Reads files that have changed.
    fn reload_changed_files(&self) {
        let mut loaded = self.loaded.lock();
        let options = loaded.options.clone();
        if let Err(why) = self.replace_if_changed(&mut loaded, options) {
            warn!(
                listener = self.listener,
                "the changed keystore or truststore is not used, the previous one stays: {why}"
            );
        }
    }

    fn replace_if_changed(&self, loaded: &mut Loaded, options: TlsOptions) -> Result<(), TlsError> {
        let changed = self.read_if_changed(loaded, options).inspect_err(|_| {
            // Files that cannot be used are reported once.
            loaded.files = file_versions(&loaded.options);
        })?;
        if let Some((new, server_config)) = changed {
            *loaded = new;
            *self.server_config.write() = server_config;
            info!(
                listener = self.listener,
                "new connections use the changed keystore and truststore"
            );
        }
        Ok(())
    }

    /// The options after a change. Only key stores and trust stores can change at run time.
    fn next_options(&self, loaded: &Loaded, config: &BrokerConfig) -> Result<TlsOptions, TlsError> {
        let next = TlsOptions::of_listener(config, &self.listener)?;
        Ok(TlsOptions {
            key_store: next.key_store,
            trust_store: next.trust_store,
            ..loaded.options.clone()
        })
    }

    fn read_if_changed(
        &self,
        loaded: &Loaded,
        options: TlsOptions,
    ) -> Result<Option<(Loaded, Arc<rustls::ServerConfig>)>, TlsError> {
        if options == loaded.options && file_versions(&options) == loaded.files {
            return Ok(None);
        }
        if options.key_store.is_none() {
            return Err(IncompatibleStore::NoKeyStore.into());
        }
        if loaded.options.trust_store.is_none() && options.trust_store.is_some() {
            return Err(IncompatibleStore::NewTrustStore.into());
        }
        let (new, server_config) = read(options)?;
        identity::check_compatible(&loaded.identities, &new.identities, &new.options)?;
        Ok(Some((new, server_config)))
    }
}

fn read(options: TlsOptions) -> Result<(Loaded, Arc<rustls::ServerConfig>), TlsError> {
    // A file that changes while it is read is read again later.
    let files = file_versions(&options);
    let (server_config, identities) = settings::server_config(&options)?;
    let loaded = Loaded {
        options,
        is_from_file: false,
        files,
        identities,
    };
    Ok((loaded, Arc::new(server_config)))
}

pub(super) fn file_versions(options: &TlsOptions) -> FileVersions {
    [&options.key_store, &options.trust_store].map(|store| {
        let path = store.as_ref()?.source.path()?;
        Disk.file_version(Path::new(path)).ok()
    })
}

/// The listeners of this node that use TLS.
#[derive(Clone, Default)]
pub(crate) struct TlsListeners(Arc<[Arc<ListenerTls>]>);

impl TlsListeners {
    /// Loads the settings of all listeners that use TLS. The error names the listener.
    pub(crate) fn load(config: &BrokerConfig) -> Result<Self, (String, TlsError)> {
        let endpoints = &config.endpoints;
        let names = endpoints.listeners.iter().chain(&endpoints.controllers);
        let names = names.map(|endpoint| endpoint.listener.as_str());
        let names = names.filter(|name| {
            endpoints
                .protocol(name)
                .is_some_and(SecurityProtocol::uses_tls)
        });
        let load = |name: &str| {
            let loaded = ListenerTls::load(config, name);
            loaded
                .map(Arc::new)
                .map_err(|error| (name.to_owned(), error))
        };
        Ok(Self(names.map(load).collect::<Result<_, _>>()?))
    }

    /// The settings of a listener; `None` if it does not use TLS.
    pub(crate) fn get(&self, listener: &str) -> Option<Arc<ListenerTls>> {
        self.0.iter().find(|tls| tls.listener == listener).cloned()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks whether all listeners could use new options. This waits for the disk.
    pub(crate) fn check(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        self.0.iter().try_for_each(|tls| tls.check(config))
    }

    /// Uses new options where they are valid, and reads files that have changed. This waits for the
    /// disk.
    pub(crate) fn update(&self, config: &BrokerConfig) {
        for tls in self.0.iter() {
            if let Err(why) = tls.update(config) {
                warn!(
                    listener = tls.listener,
                    "the changed options for TLS are not used, the previous ones stay: {why}"
                );
            }
        }
    }

    /// Reads files again when they change. Without listeners that use TLS, no task starts.
    pub(crate) fn watch_files(&self, tasks: &Tasks) {
        if self.is_empty() {
            return;
        }
        let (listeners, group) = (self.clone(), tasks.clone());
        tasks.spawn("certificates", async move {
            loop {
                tokio::select! {
                    biased;
                    () = group.stopped() => return,
                    () = clock::sleep(FILE_CHECK_INTERVAL) => {}
                }
                let listeners = listeners.clone();
                let reload = move || {
                    listeners
                        .0
                        .iter()
                        .for_each(|tls| tls.reload_changed_files())
                };
                // A panic is logged by its thread, and the previous settings stay.
                let _ = tasks::spawn_blocking(reload).await;
            }
        });
    }
}

#[cfg(test)]
#[path = "listener_test.rs"]
mod tests;
