//! The TLS settings of listeners. They can be replaced while the node runs: by changed options, and
//! when a file changes, which Kafka notices only when options change.
//!
//! If new settings cannot be used, the old ones stay in place. The exception is old settings that
//! would admit clients which the new ones refuse: the listener is then *closed*, and every
//! handshake fails. Connections keep the settings that they started with.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::CertificateDer;
use rustls::server::ResolvesServerCertUsingSni;

use super::certificate::Certificate;
use super::error::{StoreRole, TlsError};
use super::expiry::CertificateExpiry;
use super::former_trust::NodeHosts;
use super::mapping::{MappingRules, NoMatchingRule};
use super::name::format_name;
use super::outgoing::SharedReloader;
use super::rehearsal::{self, Failure};
use super::reload::{Reloader, Users};
use super::settings::Settings;
use barnabas_base::logging::{info, warn};
use barnabas_config::listeners::SecurityProtocol;
use barnabas_config::roles::Membership;
use barnabas_config::tls::{ClientAuth, Store, TlsOptions};
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::security::tls::listener";

/// The interval at which the files of key stores and trust stores are checked for changes.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The TLS settings of one listener.
pub struct ListenerTls {
    listener: String,
    mapping_rules: MappingRules,
    server_config: RwLock<Arc<rustls::ServerConfig>>,
    /// What the settings were made from. The lock is held while they are replaced.
    loaded: Mutex<Loaded>,
}

struct Loaded {
    reloader: Reloader,
    /// Whether the settings are still those of the configuration file, because the options that
    /// were set at run time have not been applied since the node started.
    is_from_file: bool,
    /// Whether every handshake fails, because stricter options for client certificates cannot be
    /// used.
    is_closed: bool,
    /// The options that could not be used, if a change of their files can make them usable.
    unapplied: Option<TlsOptions>,
}

impl Loaded {
    /// Whether `wanted` requires client certificates while the settings in use do not.
    fn ignores(&self, wanted: ClientAuth) -> bool {
        wanted == ClientAuth::Required && self.reloader.settings().options.client_auth != wanted
    }

    /// Whether the listener still uses the trust store of the configuration file, although options
    /// set at run time have replaced it with `wanted`. The old store may admit clients that were
    /// refused before the restart.
    fn has_replaced_trust(&self, wanted: Result<&Option<Store>, &ConfigError>) -> bool {
        let used = &self.reloader.settings().options;
        self.is_from_file
            && used.client_auth != ClientAuth::None
            && wanted.ok() != Some(&used.trust_store)
    }
}

impl ListenerTls {
    /// Reads the key store and the trust store of a listener, which waits for the disk.
    pub fn load(config: &BrokerConfig, listener: &str) -> Result<Self, TlsError> {
        let options = TlsOptions::of_listener(config, listener)?;
        let mapping_rules = MappingRules::parse(&options.principal_mapping_rules)?;
        let settings = Settings::load_for_listener(options)?;
        Ok(Self {
            listener: listener.to_owned(),
            mapping_rules,
            server_config: RwLock::new(Arc::new(settings.server_config()?)),
            loaded: Mutex::new(Loaded {
                reloader: Reloader::new(listener, Users::Clients, settings),
                is_from_file: true,
                is_closed: false,
                unapplied: None,
            }),
        })
    }

    /// The settings for a new connection.
    pub fn server_config(&self) -> Arc<rustls::ServerConfig> {
        self.server_config.read().clone()
    }

    /// The principal of a client that presented these certificates. Without a rule that matches the
    /// name in the first one, Kafka closes the connection.
    pub fn principal(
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

    /// The principals of clients that present a certificate of this listener.
    pub fn own_principals(&self) -> Vec<Principal> {
        let own = self.loaded.lock().reloader.settings().own_certificates();
        own.chunks(1)
            .filter_map(|it| self.principal(Some(it)).ok())
            .collect()
    }

    /// The settings for a connection to the listener with this name on another node. It also marks
    /// this listener as one between nodes.
    pub(super) fn client_config(&self) -> Result<Arc<rustls::ClientConfig>, TlsError> {
        let reloader = &mut self.loaded.lock().reloader;
        // A node that has started alone can be joined by others, so this may be the first such use.
        reloader.users = Users::Nodes;
        reloader.client_config()
    }

    /// Marks the listener as one between nodes, and checks that nodes with its settings connect.
    fn serve_nodes(&self) -> Result<(), Failure> {
        let reloader = &mut self.loaded.lock().reloader;
        reloader.users = Users::Nodes;
        let settings = reloader.settings_with_trust()?;
        rehearsal::connect(settings, settings)
    }

    /// Checks whether the listener could use new options, without using them.
    fn check(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        let options = TlsOptions::of_listener(config, &self.listener)?;
        self.loaded.lock().reloader.check(&options)
    }

    /// Applies new options, and reads files that have changed. The first update happens when the
    /// node starts, with the options that were set at run time before the restart. It applies all
    /// of them.
    fn update(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        let mut loaded = self.loaded.lock();
        let options = TlsOptions::of_listener(config, &self.listener).inspect_err(|_| {
            let wanted = ClientAuth::of_listener(config, &self.listener);
            let trust_store = TlsOptions::trust_store_of_listener(config, &self.listener);
            loaded.unapplied = None;
            if loaded.ignores(wanted.unwrap_or(ClientAuth::Required))
                || loaded.has_replaced_trust(trust_store.as_ref())
            {
                self.close(&mut loaded);
            }
        })?;
        self.apply_or_close(&mut loaded, options)
    }

    /// Makes every new handshake fail.
    fn close(&self, loaded: &mut Loaded) {
        // A resolver without certificates makes the server refuse both new and resumed sessions.
        Arc::make_mut(&mut self.server_config.write()).cert_resolver =
            Arc::new(ResolvesServerCertUsingSni::new());
        loaded.is_closed = true;
    }

    /// Applies options. If they cannot be used and the old settings would admit too many clients,
    /// it closes the listener. Otherwise it reopens a closed one.
    fn apply_or_close(&self, loaded: &mut Loaded, options: TlsOptions) -> Result<(), TlsError> {
        let applied = self.apply(&mut loaded.reloader, options.clone(), loaded.is_from_file);
        if loaded.ignores(options.client_auth)
            || loaded.has_replaced_trust(Ok(&options.trust_store))
        {
            self.close(loaded);
            loaded.unapplied = Some(options);
            return applied;
        }
        loaded.is_from_file = false;
        loaded.unapplied = None;
        if loaded.is_closed {
            *self.server_config.write() = Arc::new(loaded.reloader.settings().server_config()?);
            loaded.is_closed = false;
            info!(
                listener = self.listener,
                "the listener accepts connections again"
            );
        }
        applied
    }

    /// Replaces all settings if the options for the handshake have changed, and otherwise only the
    /// changed stores. `is_first` marks the first update after the start, which skips the checks
    /// for compatibility with the old certificates.
    fn apply(
        &self,
        reloader: &mut Reloader,
        options: TlsOptions,
        is_first: bool,
    ) -> Result<(), TlsError> {
        let is_same = if is_first {
            options == reloader.settings().options
        } else {
            options.has_same_handshake(&reloader.settings().options)
        };
        reloader.follow(options.clone());
        if is_same {
            return self.refresh(reloader);
        }
        let mut settings = if is_first {
            Settings::load_for_listener(options)?
        } else {
            reloader.read_all(&options)?
        };
        if reloader.users == Users::Nodes {
            // Later changes are checked against this trust store, so it is read now. If it is
            // unusable, the connections that need it report that.
            let _ = settings.load_trust();
        }
        *self.server_config.write() = Arc::new(settings.server_config()?);
        reloader.replace(settings);
        Ok(())
    }

    /// Reads files that have changed.
    fn reload_changed_files(&self) {
        let mut loaded = self.loaded.lock();
        if let Some(options) = loaded.unapplied.clone() {
            // The error is ignored, because `update` has already reported it.
            let _ = self.apply_or_close(&mut loaded, options);
        } else if !loaded.is_closed
            && let Err(why) = self.refresh(&mut loaded.reloader)
        {
            warn!(
                listener = self.listener,
                "the listener keeps its previous keystore and truststore: {why}"
            );
        }
    }

    /// Reads the stores that have changed, and uses them for new connections.
    fn refresh(&self, reloader: &mut Reloader) -> Result<(), TlsError> {
        if reloader.refresh() {
            *self.server_config.write() = Arc::new(reloader.settings().server_config()?);
        }
        Ok(())
    }
}

/// The listeners of this node that use TLS.
#[derive(Clone, Default)]
pub struct TlsListeners {
    listeners: Arc<RwLock<Vec<Arc<ListenerTls>>>>,
    /// The stores for connections to listeners that this node does not have, by their names.
    outgoing: Arc<Mutex<BTreeMap<String, SharedReloader>>>,
    /// Set once a task watches the files.
    is_watched: Arc<OnceLock<()>>,
}

impl TlsListeners {
    /// Loads the settings of all listeners that use TLS. The error names the listener.
    pub fn load(config: &BrokerConfig) -> Result<Self, (String, TlsError)> {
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
        let all = Self::default();
        *all.listeners.write() = names.map(load).collect::<Result<_, _>>()?;
        Ok(all)
    }

    /// Adds a listener that was loaded with the current options.
    pub fn insert(&self, tls: Arc<ListenerTls>, tasks: &Tasks) {
        tls.loaded.lock().is_from_file = false;
        self.listeners.write().push(tls);
        self.watch_files(tasks);
    }

    pub fn remove(&self, listener: &str) {
        self.listeners.write().retain(|it| it.listener != listener);
    }

    /// A copy of the list, so that its lock is free while stores are read.
    fn all(&self) -> impl Iterator<Item = Arc<ListenerTls>> {
        self.listeners.read().clone().into_iter()
    }

    /// The stores that all connections share to a listener which this node does not have.
    pub(super) fn outgoing(&self, listener: &str) -> SharedReloader {
        let mut outgoing = self.outgoing.lock();
        outgoing.entry(listener.to_uppercase()).or_default().clone()
    }

    /// A copy of these stores, so that the lock of their list is free while they are read.
    fn all_outgoing(&self) -> impl Iterator<Item = (String, SharedReloader)> {
        self.outgoing.lock().clone().into_iter()
    }

    /// Sets how the listeners recognize the certificates of nodes while the authority changes.
    pub fn set_node_hosts(&self, hosts: &NodeHosts) {
        for tls in self.all() {
            tls.loaded.lock().reloader.node_hosts = Some(hosts.clone());
        }
    }

    /// Checks that the listeners between nodes accept their own certificates. The error names the
    /// listener.
    ///
    /// Other nodes may have other stores, so a failure is only a warning. The exception is a voter
    /// whose certificate lacks a required key usage, which does not start. It is both client and
    /// server of the other voters, and no trust store can make up for the missing usage.
    pub fn check_between_nodes(
        &self,
        config: &BrokerConfig,
        membership: Membership,
    ) -> Result<(), (String, TlsError)> {
        if membership != Membership::Member {
            return Ok(());
        }
        let endpoints = &config.endpoints;
        let of_voters = endpoints.controller_names.first();
        let of_brokers = Some(&endpoints.inter_broker);
        for (name, is_of_voters) in [(of_voters, true), (of_brokers, false)] {
            let Some(tls) = name.and_then(|name| self.get(&name.to_uppercase())) else {
                continue;
            };
            let Err(failure) = tls.serve_nodes() else {
                continue;
            };
            let why = TlsError::RefusesItself(failure.cause);
            if is_of_voters && failure.is_wrong_usage {
                return Err((tls.listener.clone(), why));
            }
            warn!(listener = tls.listener, "{why}");
        }
        Ok(())
    }

    /// The settings of a listener; `None` if it does not use TLS.
    pub fn get(&self, listener: &str) -> Option<Arc<ListenerTls>> {
        self.all().find(|tls| tls.listener == listener)
    }

    pub fn is_empty(&self) -> bool {
        self.listeners.read().is_empty()
    }

    /// Each listener with the certificates that it uses. This may wait for a store that is being read.
    pub fn expiries(&self) -> impl Iterator<Item = (String, Vec<CertificateExpiry>)> {
        self.all().map(|tls| {
            (
                tls.listener.clone(),
                tls.loaded.lock().reloader.settings().expiries(),
            )
        })
    }

    /// Each listener and store, and whether its last change is refused. This may wait for a store
    /// that is being read.
    pub fn refusals(&self) -> Vec<(String, StoreRole, bool)> {
        let mut all = Vec::new();
        let mut add = |listener: &str, reloader: &Reloader| {
            let refusals = reloader.refusals();
            all.extend(refusals.map(|(role, is_refused)| (listener.to_owned(), role, is_refused)));
        };
        for tls in self.all() {
            add(&tls.listener, &tls.loaded.lock().reloader);
        }
        for (listener, reloader) in self.all_outgoing() {
            reloader.lock().iter().for_each(|it| add(&listener, it));
        }
        all
    }

    /// Checks whether all listeners could use new options. This waits for the disk.
    pub fn check(&self, config: &BrokerConfig) -> Result<(), TlsError> {
        let own = config
            .endpoints
            .listeners
            .iter()
            .chain(&config.endpoints.controllers);
        own.filter_map(|it| self.get(&it.listener))
            .try_for_each(|tls| tls.check(config))
    }

    /// Uses new options where they are valid, and reads files that have changed. This waits for the
    /// disk.
    pub fn update(&self, config: &BrokerConfig) {
        for tls in self.all() {
            if let Err(why) = tls.update(config) {
                let consequence = if tls.loaded.lock().is_closed {
                    "so the listener refuses all clients"
                } else {
                    "the previous ones stay"
                };
                warn!(
                    listener = tls.listener,
                    "the changed options for TLS are not used, {consequence}: {why}"
                );
            }
        }
    }

    fn reload_changed_files(&self) {
        self.all().for_each(|tls| tls.reload_changed_files());
        // A change of the authority is timed from when it is noticed, so that cannot wait for the
        // next connection.
        for (_, reloader) in self.all_outgoing() {
            reloader.lock().as_mut().map(Reloader::refresh);
        }
    }

    /// Reads files again when they change. If the node does not use TLS, no task starts.
    pub fn watch_files(&self, tasks: &Tasks) {
        let uses_tls = !self.is_empty() || !self.outgoing.lock().is_empty();
        if !uses_tls || self.is_watched.set(()).is_err() {
            return;
        }
        let listeners = self.clone();
        let group = tasks.clone();
        tasks.spawn("certificates", async move {
            loop {
                tokio::select! {
                    biased;
                    () = group.stopped() => return,
                    () = clock::sleep(FILE_CHECK_INTERVAL) => {}
                }
                let listeners = listeners.clone();
                let reload = move || listeners.reload_changed_files();
                // A panic is logged by its thread, and the previous settings stay.
                let _ = tasks::spawn_blocking(reload).await;
            }
        });
    }
}

#[cfg(test)]
#[path = "listener_test.rs"]
mod tests;

#[cfg(test)]
#[path = "nodes_test.rs"]
mod nodes_tests;
