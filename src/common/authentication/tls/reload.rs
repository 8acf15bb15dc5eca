//! Replaces the stores of a listener, or of the connections to one, while the node runs.
//!
//! The key store and the trust store are replaced independently, so that an unusable key store does
//! not keep a removed authority trusted. A refused store is tried again at every refresh, because
//! the cause may be the ownership of its file or a trust store that changes later. It is logged
//! only once.
//!
//! Between nodes, both stores may also change together to a new authority. The other nodes get their
//! files earlier or later, so such a change has two stages, each of which lasts longer than that:
//!
//! | stage | the node presents | it trusts |
//! |---|---|---|
//! | `KeyHeldBack` | its old certificate | the new authority, and for nodes the old one |
//! | `FormerTrustKept` | its new certificate | the same |
//! | afterwards | its new certificate | the new authority |
//!
//! Two nodes are at most one stage apart, so each trusts what the other presents. A node that
//! restarts has only the new files, and connects to the others once they have left the first stage.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::ClientConfig;

use super::error::{StoreRole, TlsError};
use super::former_trust::NodeHosts;
use super::identity::{self, IncompatibleStore};
use super::settings::Settings;
use super::{rehearsal, source};
use barnabas_base::logging::{error, info, warn};
use barnabas_config::tls::TlsOptions;
use barnabas_os::clock;
use barnabas_os::disk::FileVersion;

const LOGGER: &str = "barnabas::security::tls::reload";

/// Trust comes first, since a new key may need a new authority.
const ROLES: [StoreRole; 2] = [StoreRole::Trust, StoreRole::Key];

/// The length of each stage of a change of the authority. Nodes may get their files two minutes
/// apart, and each takes up to ten seconds to notice them.
pub(super) const STAGE_TIME: Duration = Duration::from_secs(140);

/// The stage of a change of the authority, with the time at which it ends.
#[derive(Debug, Clone, Copy)]
enum AuthorityChange {
    /// This lasts beyond its time while the new key store is refused.
    KeyHeldBack(Instant),
    FormerTrustKept(Instant),
}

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
    authority_change: Option<AuthorityChange>,
    pub(super) node_hosts: Option<NodeHosts>,
    /// Whether the log says that the certificate in use has expired.
    is_expiry_logged: bool,
}

impl Reloader {
    pub(super) fn new(listener: &str, users: Users, settings: Settings) -> Self {
        Self {
            listener: listener.to_owned(),
            users,
            wanted: settings.options.clone(),
            is_expiry_logged: settings.has_expired(),
            settings,
            reported: Default::default(),
            client_config: None,
            authority_change: None,
            node_hosts: None,
        }
    }

    /// Begins anew with settings that were loaded as a whole.
    pub(super) fn replace(&mut self, settings: Settings) {
        *self = Self {
            node_hosts: self.node_hosts.take(),
            ..Self::new(&self.listener, self.users, settings)
        };
    }

    /// Each store, and whether its last change is refused.
    pub(super) fn refusals(&self) -> impl Iterator<Item = (StoreRole, bool)> {
        let is_refused = self.reported.iter().map(Option::is_some);
        ROLES.into_iter().zip(is_refused)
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

    /// Reads the stores whose options or files have changed. Returns whether the settings have.
    pub(super) fn refresh(&mut self) -> bool {
        let now = clock::now();
        let mut has_changed = self.begin_authority_change(now);
        for (at, role) in ROLES.into_iter().enumerate() {
            let is_held_back = role == StoreRole::Key
                && matches!(self.authority_change, Some(AuthorityChange::KeyHeldBack(end)) if now < end);
            if is_held_back || self.settings.is_current(role, &self.wanted) {
                self.reported[at] = None;
            } else {
                has_changed |= self.replace_store(at, role);
            }
        }
        has_changed |= self.advance_authority_change(now);
        if has_changed {
            self.client_config = None;
        }
        self.log_expiry();
        has_changed
    }

    /// Reads the store at this place in [`ROLES`], and returns whether it is used.
    fn replace_store(&mut self, at: usize, role: StoreRole) -> bool {
        let listener = &self.listener;
        match self.read(&[role], &self.wanted) {
            Ok(settings) => {
                info!(listener, "new connections use the changed {role}");
                if role == StoreRole::Key {
                    settings.warn_if_out_of_date();
                    self.is_expiry_logged = settings.has_expired();
                }
                self.settings = settings;
                self.reported[at] = None;
                true
            }
            Err(why) => {
                let file = source::file_version(role.store(&self.wanted));
                let refusal = Some((file, why.to_string()));
                if self.reported[at] != refusal {
                    let remedy = why.remedy();
                    warn!(
                        listener,
                        "the changed {role} is not used, the previous one stays: {why}{remedy}"
                    );
                }
                self.reported[at] = refusal;
                false
            }
        }
    }

    /// Enters the first stage if the files have a new authority, and returns whether they do.
    fn begin_authority_change(&mut self, now: Instant) -> bool {
        if !self.has_new_authority() {
            return false;
        }
        let mut settings = self.settings.clone();
        if settings.read(StoreRole::Trust, &self.wanted).is_err() {
            return false;
        }
        let hosts = self.node_hosts.as_ref().map(|hosts| hosts());
        settings.keep_trust_of(&self.settings, hosts.unwrap_or_default());
        self.settings = settings;
        self.authority_change = Some(AuthorityChange::KeyHeldBack(now + STAGE_TIME));
        info!(
            listener = self.listener,
            seconds = STAGE_TIME.as_secs(),
            "new connections use the changed truststore; a changed keystore follows once the other \
             nodes have had the time to get their files"
        );
        true
    }

    /// Whether the changed files fit each other, but not those that other nodes may still have.
    fn has_new_authority(&self) -> bool {
        let old = &self.settings;
        if self.users == Users::Clients || old.is_current(StoreRole::Trust, &self.wanted) {
            return false;
        }
        if rehearsal::connect(old, old).is_err() {
            // A node that only connects may have no certificate of a server to try. Its servers
            // keep their old ones during the first stage, so it must go on trusting these.
            return self.users == Users::Outgoing;
        }
        if old.is_current(StoreRole::Key, &self.wanted) {
            return false;
        }
        let Ok(mut new) = self.read_for_this_node(&ROLES, &self.wanted) else {
            return false;
        };
        new.forget_former_trust();
        let connects = |client, server| rehearsal::connect(client, server).is_ok();
        connects(&new, &new) && !(connects(old, &new) && connects(&new, old))
    }

    /// Ends a stage whose time is over. Returns whether that has changed the settings.
    fn advance_authority_change(&mut self, now: Instant) -> bool {
        match self.authority_change {
            Some(AuthorityChange::KeyHeldBack(end))
                if now >= end && self.settings.is_current(StoreRole::Key, &self.wanted) =>
            {
                self.authority_change = Some(AuthorityChange::FormerTrustKept(now + STAGE_TIME));
                false
            }
            Some(AuthorityChange::FormerTrustKept(end)) if now >= end => {
                self.authority_change = None;
                self.settings.forget_former_trust();
                info!(
                    listener = self.listener,
                    "the former truststore no longer admits other nodes"
                );
                true
            }
            Some(_) | None => false,
        }
    }

    fn log_expiry(&mut self) {
        if !self.is_expiry_logged && self.settings.has_expired() {
            self.is_expiry_logged = true;
            error!(
                listener = self.listener,
                "the certificate of the keystore has expired, so new connections fail; renew it \
                 before any node restarts"
            );
        }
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
        let new = self.read_for_this_node(roles, options)?;
        self.check_other_nodes(&new)?;
        Ok(new)
    }

    /// The same without regard to other nodes.
    fn read_for_this_node(
        &self,
        roles: &[StoreRole],
        options: &TlsOptions,
    ) -> Result<Settings, TlsError> {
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
        // A file is taken without anybody asking for it, so it must not end a working service. A
        // change of the options is taken as in Kafka.
        let is_same_store = options.key_store == old.options.key_store;
        if is_same_store && new.has_expired() && !old.has_expired() {
            return Err(TlsError::Expired);
        }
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
