//! All records of the metadata log and their encoding (the schemas in Kafka's `metadata` module).
//!
//! A record value starts with three unsigned varints: the frame version 1, the record type and the
//! record version. The fields follow in the flexible encoding. All record versions can be read;
//! metadata.version determines the written version.

use std::sync::Arc;

use bytes::Bytes;

use barnabas_base::{
    DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicId, Uuid, varint,
};
use barnabas_protocol::codec::{
    self, Field, Malformed, RawTaggedFields, Reader, SecretBytes, Writer, message,
};
use barnabas_protocol::inspect::{Content, Inspect};

use super::version::{METADATA_VERSION, MetadataVersion};

const FRAME_VERSION: u32 = 1;

/// The value of `leader` in a [`PartitionChangeRecord`] that does not change the leader.
pub const NO_LEADER_CHANGE: NodeId = NodeId(-2);
/// The leader id of a partition without a leader.
pub const NO_LEADER: NodeId = NodeId(-1);

/// Declares `Record` from rows of record type, variant, body and supported versions.
macro_rules! records {
    ($($kind:literal $variant:ident($body:ident) 0..=$last:literal;)*) => {
        /// A record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Record {
            $(#[doc = concat!("Kind ", $kind, ".")] $variant($body),)*
        }

        impl Record {
            /// The record type: the `apiKey` in Kafka's schema.
            pub const fn kind(&self) -> u32 {
                match self { $(Self::$variant(_) => $kind,)* }
            }

            /// The fields of the record.
            pub fn body(&self) -> &dyn Inspect {
                match self { $(Self::$variant(body) => body,)* }
            }

            fn read_body(kind: u32, version: i16, input: &[u8]) -> Result<Self, Malformed> {
                match kind {
                    $($kind if (0..=$last).contains(&version) => {
                        codec::decode(input, version, true).map(Self::$variant)
                    })*
                    _ => Err(Malformed::Unknown),
                }
            }

            fn write_body(&self, version: i16, out: &mut Vec<u8>) {
                match self { $(Self::$variant(body) => codec::encode(body, version, true, out),)* }
            }
        }

        impl RecordType {
            /// Whether this release can decode such a record.
            pub fn is_known(self) -> bool {
                self.frame == FRAME_VERSION && match self.kind {
                    $($kind => (0..=$last).contains(&self.version),)*
                    _ => false,
                }
            }
        }

        $(impl From<$body> for Record {
            fn from(body: $body) -> Self {
                Self::$variant(body)
            }
        })*
    };
}

records! {
    0 RegisterBroker(RegisterBrokerRecord) 0..=4;
    1 UnregisterBroker(UnregisterBrokerRecord) 0..=0;
    2 Topic(TopicRecord) 0..=0;
    3 Partition(PartitionRecord) 0..=2;
    4 Config(ConfigRecord) 0..=0;
    5 PartitionChange(PartitionChangeRecord) 0..=2;
    7 FenceBroker(FenceBrokerRecord) 0..=0;
    8 UnfenceBroker(UnfenceBrokerRecord) 0..=0;
    9 RemoveTopic(RemoveTopicRecord) 0..=0;
    10 DelegationToken(DelegationTokenRecord) 0..=0;
    11 UserScramCredential(UserScramCredentialRecord) 0..=0;
    12 FeatureLevel(FeatureLevelRecord) 0..=0;
    14 ClientQuota(ClientQuotaRecord) 0..=0;
    15 ProducerIds(ProducerIdsRecord) 0..=0;
    17 BrokerRegistrationChange(BrokerRegistrationChangeRecord) 0..=3;
    18 AccessControlEntry(AccessControlEntryRecord) 0..=0;
    19 RemoveAccessControlEntry(RemoveAccessControlEntryRecord) 0..=0;
    20 NoOp(NoOpRecord) 0..=0;
    21 ZkMigrationState(ZkMigrationStateRecord) 0..=0;
    22 RemoveUserScramCredential(RemoveUserScramCredentialRecord) 0..=0;
    23 BeginTransaction(BeginTransactionRecord) 0..=0;
    24 EndTransaction(EndTransactionRecord) 0..=0;
    25 AbortTransaction(AbortTransactionRecord) 0..=0;
    26 RemoveDelegationToken(RemoveDelegationTokenRecord) 0..=0;
    27 RegisterController(RegisterControllerRecord) 0..=0;
    28 ClearElr(ClearElrRecord) 0..=0;
    29 UnregisterController(UnregisterControllerRecord) 0..=0;
}

/// The three numbers with which the value of a record starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordType {
    frame: u32,
    pub(crate) kind: u32,
    pub(crate) version: u32,
}

impl RecordType {
    /// The type of the record with this value; `None` if the value is malformed.
    pub fn of(mut value: &[u8]) -> Option<Self> {
        Self::take(&mut value)
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Some(Self {
            frame: varint::take_unsigned(input)?,
            kind: varint::take_unsigned(input)?,
            version: varint::take_unsigned(input)?,
        })
    }

    /// Whether this is a FeatureLevelRecord, or the start or an end of a metadata transaction.
    pub(crate) fn affects_levels(self) -> bool {
        matches!(self.kind, 12 | 23..=25)
    }
}

impl Record {
    /// Decodes the value of a metadata record.
    pub fn decode(value: &[u8]) -> Result<Self, Malformed> {
        Self::decode_with_version(value).map(|(record, _)| record)
    }

    /// Decodes the value of a metadata record, and returns the record version with it.
    pub fn decode_with_version(value: &[u8]) -> Result<(Self, i16), Malformed> {
        let mut input = value;
        let found = RecordType::take(&mut input).ok_or(Malformed::Varint)?;
        if found.frame != FRAME_VERSION {
            return Err(Malformed::Unknown);
        }
        let version = i16::try_from(found.version).map_err(|_| Malformed::Unknown)?;
        Ok((Self::read_body(found.kind, version, input)?, version))
    }

    /// Encodes the record in the version that belongs to this metadata.version.
    pub fn encode(&self, at: MetadataVersion) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode_version(self.version_at(at), &mut out);
        out
    }

    /// The metadata.version that this record finalizes; `None` for all other records.
    pub fn metadata_version(&self) -> Option<MetadataVersion> {
        let Self::FeatureLevel(level) = self else {
            return None;
        };
        (level.name == METADATA_VERSION).then_some(MetadataVersion(level.feature_level))
    }

    /// Returns the record without the fields that do not exist at this metadata.version.
    pub fn without_newer_fields(self, at: MetadataVersion) -> Self {
        if at >= MetadataVersion::ELIGIBLE_LEADER_REPLICAS {
            // The controller sets the fields of later levels only from those levels on.
            return self;
        }
        Self::decode(&self.encode(at)).unwrap_or(self)
    }

    /// The record version that a controller writes at this metadata.version.
    pub fn version_at(&self, at: MetadataVersion) -> i16 {
        match self {
            Self::RegisterBroker(_) if at < MetadataVersion::MIGRATION => 1,
            Self::RegisterBroker(_) if at < MetadataVersion::DIRECTORIES => 2,
            Self::RegisterBroker(_) if at < MetadataVersion::CORDONED_DIRECTORIES => 3,
            Self::RegisterBroker(_) => 4,
            Self::Partition(_) | Self::PartitionChange(_) => {
                i16::from(at >= MetadataVersion::DIRECTORIES)
                    + i16::from(at >= MetadataVersion::ELIGIBLE_LEADER_REPLICAS)
            }
            // Like Kafka, write the lowest version that has all fields in use.
            Self::BrokerRegistrationChange(change) => {
                if change.cordoned_log_dirs.is_some() && at >= MetadataVersion::CORDONED_DIRECTORIES
                {
                    3
                } else if !change.log_dirs.is_empty() && at >= MetadataVersion::DIRECTORIES {
                    2
                } else {
                    i16::from(change.in_controlled_shutdown != 0)
                }
            }
            Self::UnregisterBroker(_)
            | Self::Topic(_)
            | Self::Config(_)
            | Self::FenceBroker(_)
            | Self::UnfenceBroker(_)
            | Self::RemoveTopic(_)
            | Self::DelegationToken(_)
            | Self::UserScramCredential(_)
            | Self::FeatureLevel(_)
            | Self::ClientQuota(_)
            | Self::ProducerIds(_)
            | Self::AccessControlEntry(_)
            | Self::RemoveAccessControlEntry(_)
            | Self::NoOp(_)
            | Self::ZkMigrationState(_)
            | Self::RemoveUserScramCredential(_)
            | Self::BeginTransaction(_)
            | Self::EndTransaction(_)
            | Self::AbortTransaction(_)
            | Self::RemoveDelegationToken(_)
            | Self::RegisterController(_)
            | Self::ClearElr(_)
            | Self::UnregisterController(_) => 0,
        }
    }

    fn encode_version(&self, version: i16, out: &mut Vec<u8>) {
        varint::put_unsigned(out, FRAME_VERSION);
        varint::put_unsigned(out, self.kind());
        varint::put_unsigned(out, version.cast_unsigned().into());
        self.write_body(version, out);
    }
}

message! {
    /// A listener of a broker or controller.
    pub struct Endpoint {
        name: String,
        host: String,
        port: u16,
        security_protocol: i16,
    }

    /// The levels of a feature that a node supports.
    pub struct FeatureRange {
        name: String,
        min_supported_version: i16,
        max_supported_version: i16,
    }

    /// A broker registration, which replaces an earlier one of the same broker.
    pub struct RegisterBrokerRecord {
        broker_id: NodeId = NodeId(0),
        [2..] is_migrating_zk_broker: bool,
        incarnation_id: Uuid,
        broker_epoch: i64,
        end_points: Vec<Endpoint>,
        features: Vec<FeatureRange>,
        rack: Option<String>,
        fenced: bool = true,
        [1..] in_controlled_shutdown: bool,
    } tagged {
        [3..] 0 log_dirs: Vec<DirectoryId>,
        [4..] 1 cordoned_log_dirs: Option<Vec<DirectoryId>>,
    }

    /// The removal of a broker registration.
    pub struct UnregisterBrokerRecord {
        broker_id: NodeId = NodeId(0),
        broker_epoch: i64,
    }

    /// A new topic; the records of its partitions follow.
    pub struct TopicRecord {
        name: Arc<str> = "".into(),
        topic_id: TopicId = TopicId(Uuid::ZERO),
    }

    /// The complete state of a partition.
    pub struct PartitionRecord {
        partition_id: i32 = -1,
        topic_id: TopicId = TopicId(Uuid::ZERO),
        replicas: Vec<NodeId>,
        isr: Vec<NodeId>,
        removing_replicas: Vec<NodeId>,
        adding_replicas: Vec<NodeId>,
        leader: NodeId = NO_LEADER,
        leader_epoch: LeaderEpoch = LeaderEpoch(-1),
        partition_epoch: PartitionEpoch = PartitionEpoch(-1),
        [1..] directories: Vec<DirectoryId>,
    } tagged {
        0 leader_recovery_state: i8 = 0,
        [2..] 1 eligible_leader_replicas: Option<Vec<NodeId>>,
        [2..] 2 last_known_elr: Option<Vec<NodeId>>,
        // Apache Kafka and earlier releases lack this field and skip it.
        1000 unclean_elections: Vec<UncleanElection>,
    }

    /// An election whose leader may have lacked committed records. An unclean one is not among them if
    /// its leader has proved the opposite.
    #[derive(Copy, Eq)]
    pub struct UncleanElection {
        leader_epoch: LeaderEpoch = LeaderEpoch(-1),
        timestamp: i64,
    }

    /// A dynamic option of a resource; a null value removes the option.
    pub struct ConfigRecord {
        resource_type: i8,
        resource_name: String,
        name: String,
        value: Option<String>,
    }

    /// A change of a partition's state; absent fields keep their value.
    pub struct PartitionChangeRecord {
        partition_id: i32 = -1,
        topic_id: TopicId = TopicId(Uuid::ZERO),
    } tagged {
        0 isr: Option<Vec<NodeId>>,
        1 leader: NodeId = NO_LEADER_CHANGE,
        2 replicas: Option<Vec<NodeId>>,
        3 removing_replicas: Option<Vec<NodeId>>,
        4 adding_replicas: Option<Vec<NodeId>>,
        5 leader_recovery_state: i8 = -1,
        [2..] 6 eligible_leader_replicas: Option<Vec<NodeId>>,
        [2..] 7 last_known_elr: Option<Vec<NodeId>>,
        [1..] 8 directories: Option<Vec<DirectoryId>>,
        // Apache Kafka and earlier releases lack this field and skip it.
        1000 unclean_election_timestamp: i64 = -1,
    }

    /// The fencing of a broker, as written by old releases.
    pub struct FenceBrokerRecord {
        id: NodeId = NodeId(0),
        epoch: i64,
    }

    /// The unfencing of a broker, as written by old releases.
    pub struct UnfenceBrokerRecord {
        id: NodeId = NodeId(0),
        epoch: i64,
    }

    /// The removal of a topic, its partitions and its options.
    pub struct RemoveTopicRecord {
        topic_id: TopicId = TopicId(Uuid::ZERO),
    }

    /// A new or renewed delegation token.
    pub struct DelegationTokenRecord {
        owner: String,
        requester: String,
        renewers: Vec<String>,
        issue_timestamp: i64,
        max_timestamp: i64,
        expiration_timestamp: i64,
        token_id: String,
    }

    /// A user's SCRAM credential for one mechanism.
    pub struct UserScramCredentialRecord {
        name: String,
        mechanism: i8,
        salt: Bytes,
        stored_key: SecretBytes,
        server_key: SecretBytes,
        iterations: i32,
    }

    /// The finalized level of a feature; level 0 disables the feature.
    pub struct FeatureLevelRecord {
        name: String,
        feature_level: i16,
    }

    /// One part of the entity that a client quota applies to; a null name means the default entity.
    pub struct QuotaEntityPart {
        entity_type: String,
        entity_name: Option<String>,
    }

    /// A client quota of an entity, or its removal.
    pub struct ClientQuotaRecord {
        entity: Vec<QuotaEntityPart>,
        key: String,
        value: f64,
        remove: bool,
    }

    /// An allocation of producer ids: all ids below `next_producer_id` are in use.
    pub struct ProducerIdsRecord {
        broker_id: NodeId = NodeId(0),
        broker_epoch: i64 = -1,
        next_producer_id: ProducerId = ProducerId(0),
    }

    /// A change of a broker registration; fields that have their default keep their value.
    pub struct BrokerRegistrationChangeRecord {
        broker_id: NodeId = NodeId(0),
        broker_epoch: i64,
    } tagged {
        0 fenced: i8 = 0,
        [1..] 1 in_controlled_shutdown: i8 = 0,
        [2..] 2 log_dirs: Vec<DirectoryId>,
        [3..] 3 cordoned_log_dirs: Option<Vec<DirectoryId>>,
    }

    /// A new access control entry.
    pub struct AccessControlEntryRecord {
        id: Uuid,
        resource_type: i8,
        resource_name: String,
        pattern_type: i8,
        principal: String,
        host: String,
        operation: i8,
        permission_type: i8,
    }

    /// The removal of an access control entry.
    pub struct RemoveAccessControlEntryRecord {
        id: Uuid,
    }
}

/// A record without effect, which only advances the committed offset. It may contain tagged fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NoOpRecord {
    /// The tagged fields, which are preserved here and ignored by Kafka.
    pub tags: RawTaggedFields,
}

impl Inspect for NoOpRecord {
    fn content(&self, _: i16) -> Content<'_> {
        Content::of_struct("NoOpRecord", &[])
    }
}

impl Field for NoOpRecord {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        RawTaggedFields::read(reader).map(|tags| Self { tags })
    }

    fn write(&self, writer: &mut Writer<'_>) {
        self.tags.write(writer);
    }
}

message! {
    /// The state of a migration from ZooKeeper; without effect in this release.
    pub struct ZkMigrationStateRecord {
        zk_migration_state: i8,
    }

    /// The removal of a user's SCRAM credential for one mechanism.
    pub struct RemoveUserScramCredentialRecord {
        name: String,
        mechanism: i8,
    }

    /// The start of a metadata transaction: the following records take effect together or not at
    /// all (KIP-868).
    pub struct BeginTransactionRecord {
    } tagged {
        0 name: Option<String>,
    }

    /// The end of a metadata transaction, at which its records take effect.
    pub struct EndTransactionRecord {}

    /// The abort of a metadata transaction, whose records never take effect.
    pub struct AbortTransactionRecord {
    } tagged {
        0 reason: Option<String>,
    }

    /// The removal of a delegation token.
    pub struct RemoveDelegationTokenRecord {
        token_id: String,
    }

    /// The registration of a controller.
    pub struct RegisterControllerRecord {
        controller_id: NodeId = NodeId(0),
        incarnation_id: Uuid,
        zk_migration_ready: bool,
        end_points: Vec<Endpoint>,
        features: Vec<FeatureRange>,
    }

    /// The removal of all eligible leader replicas of a topic; an empty name means all topics.
    pub struct ClearElrRecord {
        topic_name: String,
    }

    /// The removal of a controller's registration.
    pub struct UnregisterControllerRecord {
        controller_id: NodeId = NodeId(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::decode_hex;

    /// Records encoded by Kafka 4.1.2: name, record type, version and body in hex.
    const SAMPLES: &str = include_str!("testdata/records.txt");

    struct Sample {
        kind: u32,
        version: i16,
        body: Vec<u8>,
    }

    fn kafka_samples() -> impl Iterator<Item = Sample> {
        SAMPLES.lines().map(|line| {
            let mut words = line.split(' ').skip(1);
            let kind = words.next().unwrap().parse().unwrap();
            let version = words.next().unwrap().parse().unwrap();
            let body = decode_hex(words.next().unwrap());
            Sample {
                kind,
                version,
                body,
            }
        })
    }

    #[test]
    fn every_record_of_kafka_is_read_and_written_byte_for_byte() {
        let mut seen = std::collections::BTreeSet::new();
        for Sample {
            kind,
            version,
            body,
        } in kafka_samples()
        {
            let record = Record::read_body(kind, version, &body).unwrap();
            assert_eq!(record.kind(), kind);
            let mut out = Vec::new();
            record.write_body(version, &mut out);
            assert_eq!(out, body, "{record:?} version {version}");
            seen.insert(kind);
        }
        assert_eq!(seen.len(), 26);
    }

    #[test]
    fn a_framed_value_is_read_back() {
        for Sample {
            kind,
            version,
            body,
        } in kafka_samples()
        {
            let record = Record::read_body(kind, version, &body).unwrap();
            let mut value = Vec::new();
            record.encode_version(version, &mut value);
            assert_eq!(Record::decode(&value).as_ref(), Ok(&record));
            for end in 0..value.len() {
                assert!(Record::decode(&value[..end]).is_err());
            }
        }
        let end = Record::from(EndTransactionRecord::default());
        assert_eq!(end.encode(MetadataVersion::NEWEST), [1, 24, 0, 0]);
        assert_eq!(Record::decode(&[2, 24, 0, 0]), Err(Malformed::Unknown));
        assert_eq!(Record::decode(&[1, 6, 0, 0]), Err(Malformed::Unknown));
        assert_eq!(Record::decode(&[1, 24, 1, 0]), Err(Malformed::Unknown));
    }

    #[test]
    fn decoding_a_corrupt_record_never_panics() {
        for Sample {
            kind,
            version,
            body,
        } in kafka_samples()
        {
            for at in 0..body.len() {
                for damage in [0x00, 0x7f, 0x80, 0xff] {
                    let mut body = body.clone();
                    body[at] = damage;
                    let _ = Record::read_body(kind, version, &body);
                }
            }
        }
    }

    #[test]
    fn a_registration_change_uses_the_oldest_possible_version() {
        let mut change = BrokerRegistrationChangeRecord {
            fenced: 1,
            ..Default::default()
        };
        let version = |change: &BrokerRegistrationChangeRecord| {
            Record::from(change.clone()).version_at(MetadataVersion::NEWEST)
        };
        assert_eq!(version(&change), 0);
        change.in_controlled_shutdown = 1;
        assert_eq!(version(&change), 1);
        change.log_dirs.push(DirectoryId::UNASSIGNED);
        assert_eq!(version(&change), 2);
        change.cordoned_log_dirs = Some(Vec::new());
        assert_eq!(version(&change), 3);
    }

    #[test]
    fn record_versions_depend_on_the_metadata_version() {
        let broker = Record::from(RegisterBrokerRecord {
            log_dirs: vec![DirectoryId::UNASSIGNED],
            ..Default::default()
        });
        let partition = Record::from(PartitionRecord {
            directories: vec![DirectoryId::UNASSIGNED],
            eligible_leader_replicas: Some(vec![NodeId(1)]),
            ..Default::default()
        });
        let change = Record::from(PartitionChangeRecord {
            directories: Some(vec![DirectoryId::UNASSIGNED]),
            ..Default::default()
        });
        // MetadataVersion.registerBrokerRecordVersion, .partitionRecordVersion,
        // .partitionChangeRecordVersion.
        for (level, versions) in [
            (7, [1, 0, 0]),
            (8, [2, 0, 0]),
            (16, [2, 0, 0]),
            (17, [3, 1, 1]),
            (22, [3, 1, 1]),
            (23, [3, 2, 2]),
            (29, [3, 2, 2]),
            (30, [4, 2, 2]),
        ] {
            let at = MetadataVersion(level);
            for (record, version) in [&broker, &partition, &change].into_iter().zip(versions) {
                let value = record.encode(at);
                assert_eq!(i16::from(value[2]), version, "{record:?} at {level}");
                let limited = record.clone().without_newer_fields(at);
                assert_eq!(Record::decode(&value), Ok(limited), "at {level}");
            }
        }
    }
}
