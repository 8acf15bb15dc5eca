//! The SCRAM users and delegation tokens of the metadata, for logins.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;

use barnabas_authentication::sasl::credentials::{
    DelegationToken, ScramCredential, StoredCredentials,
};
use barnabas_authentication::sasl::login::{Login, ScramUser};
use barnabas_config::bitnami_users::BitnamiUsers;
use barnabas_config::options::Options;
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::security::Scram;
use barnabas_metadata::record::{Record, UserScramCredentialRecord};
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_os::disk::Disk;
use barnabas_quorum::{MetadataCopy, PublishedImage};
use barnabas_security::scram::{DEFAULT_ITERATIONS, Keys, Mechanism, new_salt};
use barnabas_security::token;

/// Looks up SCRAM users and delegation tokens in the current metadata.
pub(super) struct MetadataCredentials {
    pub(super) metadata: watch::Receiver<PublishedImage>,
    pub(super) options: Arc<Options>,
    pub(super) cluster_id: String,
    /// The users that count until the quorum has committed newer metadata.
    pub(super) before_election: Option<Arc<UsersOnDisk>>,
}

/// The users that a voter has stored when it starts.
///
/// Voters must log in at each other before they can commit anything, so with SCRAM a quorum of
/// Apache Kafka never forms (KAFKA-15513). Here these users count until a leader commits more.
pub(super) struct UsersOnDisk {
    users: Scram,
    committed_offset: i64,
}

impl UsersOnDisk {
    /// Reads the metadata log; without metadata in it, the users are those of the first records.
    /// The node's `own` login counts too, since the disk may lack its user or its current password.
    pub(super) fn read(
        dir: &Path,
        first_records: &[Record],
        own: Option<&Login>,
    ) -> Result<Self, barnabas_quorum::Fault> {
        let mut copy = MetadataCopy::read(Disk, dir)?;
        let own = own.and_then(Login::scram_user);
        let own = own.map(|it| user_record(it.mechanism, it.name, it.password));
        let added = if is_bootstrapped(&copy.image) {
            &[]
        } else {
            first_records
        };
        for record in added
            .iter()
            .chain(&own)
            .filter(|it| matches!(it, Record::UserScramCredential(_)))
        {
            // Replaying a credential cannot fail, since it depends on no other record.
            let _ = copy.image.replay(record);
        }
        Ok(Self {
            users: copy.image.scram,
            committed_offset: copy.committed_offset,
        })
    }
}

impl MetadataCredentials {
    /// The current SCRAM users, or those from disk while the published metadata is no newer.
    fn users(&self) -> Scram {
        let published = self.metadata.borrow();
        let on_disk = self.before_election.as_ref().filter(|on_disk| {
            published.end_offset <= on_disk.committed_offset || !is_bootstrapped(&published.image)
        });
        on_disk
            .map_or(&published.image.scram, |it| &it.users)
            .clone()
    }
}

impl StoredCredentials for MetadataCredentials {
    fn user(&self, mechanism: Mechanism, name: &str) -> Option<ScramCredential> {
        self.users().get(mechanism as i8, name).map(credential)
    }

    fn any_user(&self, mechanism: Mechanism) -> Option<ScramCredential> {
        self.users().first(mechanism as i8).map(credential)
    }

    fn token(&self, id: &str) -> Option<DelegationToken> {
        let secret = token::secret(self.options.startup_config())?.reveal();
        let image = self.metadata.borrow().image.clone();
        let record = image.tokens.get(id)?;
        Some(DelegationToken {
            owner: record.owner.parse().ok()?,
            expiry_ms: record.expiration_timestamp.min(record.max_timestamp),
            hmac: token::hmac(secret, id),
        })
    }

    fn cluster_id(&self) -> &str {
        &self.cluster_id
    }
}

/// The SCRAM users that Bitnami's variables give to a new cluster.
pub(super) fn first_users(config: &BrokerConfig) -> Result<Vec<Record>, ConfigError> {
    let users = BitnamiUsers::of(config)?;
    let mut wanted = Vec::new();
    for mechanism in &config.sasl_enabled_mechanisms {
        wanted.extend(users.clients.iter().map(|user| (mechanism, *user)));
    }
    for (mechanism, user) in [
        (
            &config.sasl_mechanism_inter_broker_protocol,
            users.inter_broker,
        ),
        (&config.sasl_mechanism_controller_protocol, users.controller),
    ] {
        wanted.extend(user.map(|user| (mechanism, user)));
    }
    let records = wanted
        .into_iter()
        .filter_map(|(mechanism, (name, password))| {
            Some(user_record(
                Mechanism::from_name(mechanism)?,
                name,
                password,
            ))
        });
    Ok(records.collect())
}

/// Adds the SCRAM user of a voter to the first records of a new cluster, unless they have it. The
/// voters would otherwise elect a leader with that user, and refuse each other afterwards.
pub(super) fn add_own_user(first_records: &mut Vec<Record>, own: Option<&Login>) {
    let Some(ScramUser {
        mechanism,
        name,
        password,
    }) = own.and_then(Login::scram_user)
    else {
        return;
    };
    let is_own = |record: &Record| matches!(record, Record::UserScramCredential(it) if it.name == name && it.mechanism == mechanism as i8);
    let version = first_records.iter().find_map(Record::metadata_version);
    if version >= Some(MetadataVersion::SCRAM) && !first_records.iter().any(is_own) {
        first_records.push(user_record(mechanism, name, password));
    }
}

/// The metadata record of a SCRAM user with this password and a new salt.
fn user_record(mechanism: Mechanism, name: &str, password: &str) -> Record {
    let salt = new_salt();
    let keys = mechanism.keys(&mechanism.salt_password(password, &salt, DEFAULT_ITERATIONS));
    Record::from(UserScramCredentialRecord {
        name: name.to_owned(),
        mechanism: mechanism as i8,
        salt: salt.into(),
        stored_key: keys.stored.into(),
        server_key: keys.server.into(),
        iterations: DEFAULT_ITERATIONS.get().cast_signed(),
    })
}

fn is_bootstrapped(image: &MetadataImage) -> bool {
    image.features.feature_level(METADATA_VERSION) > 0
}

fn credential(record: &UserScramCredentialRecord) -> ScramCredential {
    ScramCredential {
        salt: record.salt.to_vec(),
        iterations: record.iterations.unsigned_abs(),
        keys: Keys {
            stored: record.stored_key.to_vec(),
            server: record.server_key.to_vec(),
        },
    }
}
