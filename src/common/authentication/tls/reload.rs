//! Replaces the stores of a listener, or of the connections to one, while the node runs.
//!
//! The key store and the trust store are replaced independently, so that an unusable key store does
//! not keep a removed authority trusted. A refused store is tried again at every refresh, because
//! the cause may be the ownership of its file or a trust store that changes later. It is logged
//! only once.

use std::sync::Arc;

use rustls::ClientConfig;

use super::error::{StoreRole, TlsError};
use super::identity::{self, IncompatibleStore};
use super::settings::Settings;
use super::{rehearsal, source};
use barnabas_base::logging::{info, warn};
use barnabas_config::tls::TlsOptions;
use barnabas_os::disk::FileVersion;

const LOGGER: &str = "barnabas::security::tls::reload";

/// Trust comes first, since a new key may need a new authority.
const ROLES: [StoreRole; 2] = [StoreRole::Trust, StoreRole::Key];

/// What the settings are used for, which decides the conditions for new stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Users {
    /// A listener for clients.
    Clients,
    /// A listener for other nodes, and the connections to theirs.
    Nodes,
    /// The connections to a listener that this node does not have itself.
    Outgoing,
}

/// The settings in use, and the options that they should follow.
pub(super) struct Reloader {
    listener: String,
    pub(super) users: Users,
    settings: Settings,
    /// The latest options. Their stores differ from those in `settings` while a change is refused.
    wanted: TlsOptions,
    /// The last refusal of each store that was logged, in the order of [`ROLES`].
    reported: [Option<(Option<FileVersion>, String)>; 2],
    client_config: Option<Arc<ClientConfig>>,
}

impl Reloader {
    pub(super) fn new(listener: &str, users: Users, settings: Settings) -> Self {
        Self {
            listener: listener.to_owned(),
            users,
            wanted: settings.options.clone(),
            settings,
            reported: Default::default(),
            client_config: None,
        }
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The settings with the trust store, which is read now if nothing has needed it before.
    pub(super) fn settings_with_trust(&mut self) -> Result<&Settings, TlsError> {
        self.settings.load_trust()?;
        Ok(&self.settings)
    }

    /// The settings for a connection to another node.
    pub(super) fn client_config(&mut self) -> Result<Arc<ClientConfig>, TlsError> {
        let config = match self.client_config.take() {
            Some(config) => config,
            None => Arc::new(self.settings_with_trust()?.client_config()?),
        };
        Ok(self.client_config.insert(config).clone())
    }

    /// Checks whether the stores in new options could be used. Files that changed under the same
    /// options are not read, as in Kafka: they must not prevent other changes.
    pub(super) fn check(&self, options: &TlsOptions) -> Result<(), TlsError> {
        if !options.has_same_handshake(&self.wanted) {
            return self.read_all(options).map(drop);
        }
        let mut changed = ROLES.to_vec();
        changed.retain(|role| role.store(options) != role.store(&self.wanted));
        if !changed.is_empty() {
            self.read(&changed, options)?;
        }
        Ok(())
    }

    /// Sets the options whose stores the next `refresh` reads.
    pub(super) fn follow(&mut self, options: TlsOptions) {
        self.wanted = options;
    }

    /// Reads the stores whose options or files have changed. Returns whether one was replaced.
    pub(super) fn refresh(&mut self) -> bool {
        let mut has_changed = false;
        for (at, role) in ROLES.into_iter().enumerate() {
            if self.settings.is_current(role, &self.wanted) {
                self.reported[at] = None;
                continue;
            }
            let listener = &self.listener;
            match self.read(&[role], &self.wanted) {
                Ok(settings) => {
                    info!(listener, "new connections use the changed {role}");
                    if role == StoreRole::Key {
                        settings.warn_if_out_of_date();
                    }
                    self.settings = settings;
                    self.client_config = None;
                    self.reported[at] = None;
                    has_changed = true;
                }
                Err(why) => {
                    let file = source::file_version(role.store(&self.wanted));
                    let refusal = Some((file, why.to_string()));
                    if self.reported[at] != refusal {
                        warn!(
                            listener,
                            "the changed {role} is not used, the previous one stays: {why}"
                        );
                    }
                    self.reported[at] = refusal;
                }
            }
        }
        has_changed
    }

    /// Loads all settings anew, for a change beyond the stores. Fails unless they may replace the
    /// current ones.
    pub(super) fn read_all(&self, options: &TlsOptions) -> Result<Settings, TlsError> {
        let old = &self.settings;
        let mut new = Settings::load_for_listener(options.clone())?;
        if self.users == Users::Nodes {
            new.load_trust()?;
        }
        new.server_config()?;
        identity::check_compatible(old.identities(), new.identities(), &old.options)?;
        self.check_other_nodes(&new)?;
        Ok(new)
    }

    /// The settings with these stores read anew, if they may replace the current ones.
    fn read(&self, roles: &[StoreRole], options: &TlsOptions) -> Result<Settings, TlsError> {
        let old = &self.settings;
        let mut new = self.settings.clone();
        let is_listener = self.users != Users::Outgoing;
        for role in roles {
            match (role, role.store(&old.options), role.store(options)) {
                (StoreRole::Key, _, None) if is_listener => {
                    return Err(IncompatibleStore::NoKeyStore.into());
                }
                (StoreRole::Trust, None, Some(_)) if is_listener => {
                    return Err(IncompatibleStore::NewTrustStore.into());
                }
                _ => new.read(*role, options)?,
            }
        }
        if is_listener {
            identity::check_compatible(old.identities(), new.identities(), &old.options)?;
        }
        self.check_other_nodes(&new)?;
        Ok(new)
    }

    /// Checks with in-memory handshakes that nodes can still connect during a rolling change, when
    /// some have the current settings and some the new ones.
    ///
    /// The check is skipped if the current settings refuse each other. Then either the nodes have
    /// different stores, or the certificate has expired and any renewal helps.
    fn check_other_nodes(&self, new: &Settings) -> Result<(), TlsError> {
        let old = &self.settings;
        let clients_and_servers = match self.users {
            Users::Clients => return Ok(()),
            Users::Nodes => &[(new, new), (old, new), (new, old)][..],
            Users::Outgoing => &[(new, old)][..],
        };
        if rehearsal::connect(old, old).is_err() {
            return Ok(());
        }
        let mut pairs = clients_and_servers.iter();
        pairs.try_for_each(|(client, server)| {
            rehearsal::connect(client, server).map_err(|why| TlsError::SplitsNodes(why.cause))
        })
    }
}
