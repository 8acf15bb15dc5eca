//! Control records: transaction markers, leader changes, headers and footers of snapshots, and
//! voter sets (org.apache.kafka.common.record.ControlRecordType, KIP-98, KIP-595, KIP-630,
//! KIP-853).
//!
//! The key contains a version and a record type. The value is a struct that begins with its
//! version.

use crate::codec::{self, Field, Malformed, Reader, Writer, message};
use barnabas_base::Uuid;

const ABORT: i16 = 0;
const COMMIT: i16 = 1;
const LEADER_CHANGE: i16 = 2;
const SNAPSHOT_HEADER: i16 = 3;
const SNAPSHOT_FOOTER: i16 = 4;
const KRAFT_VERSION: i16 = 5;
const KRAFT_VOTERS: i16 = 6;

#[derive(Clone, Debug, PartialEq)]
pub enum ControlRecord {
    /// A transaction marker, with the epoch of the transaction coordinator that wrote it.
    EndTransaction {
        committed: bool,
        coordinator_epoch: i32,
    },
    LeaderChange(LeaderChange),
    SnapshotHeader {
        last_contained_log_timestamp: i64,
    },
    SnapshotFooter,
    KraftVersion(i16),
    Voters(Vec<Voter>),
    /// A record type of a later release, which readers must skip.
    Other(i16),
}

message! {
    /// Marks the start of a new leader's epoch in a Raft log.
    pub struct LeaderChange {
        // Version 1 contains directory ids, but Kafka 4.1 writes version 0.
        version: i16,
        leader_id: i32,
        voters: Vec<LeaderChangeVoter>,
        granting_voters: Vec<LeaderChangeVoter>,
    }

    /// A voter in a leader change record.
    pub struct LeaderChangeVoter {
        id: i32,
        [1..] directory: Uuid,
    }

    /// A voter of a Raft log with its endpoints.
    pub struct Voter {
        id: i32,
        directory: Uuid,
        endpoints: Vec<VoterEndpoint>,
        kraft_versions: KraftVersions,
    }

    pub struct VoterEndpoint {
        name: String,
        host: String,
        port: u16,
    }

    /// The levels of the feature kraft.version that a voter supports.
    pub struct KraftVersions {
        min: i16,
        max: i16 = 1,
    }
}

impl Eq for VoterEndpoint {}

impl ControlRecord {
    pub fn key(&self) -> [u8; 4] {
        let kind = match self {
            Self::EndTransaction {
                committed: false, ..
            } => ABORT,
            Self::EndTransaction {
                committed: true, ..
            } => COMMIT,
            Self::LeaderChange(_) => LEADER_CHANGE,
            Self::SnapshotHeader { .. } => SNAPSHOT_HEADER,
            Self::SnapshotFooter => SNAPSHOT_FOOTER,
            Self::KraftVersion(_) => KRAFT_VERSION,
            Self::Voters(_) => KRAFT_VOTERS,
            Self::Other(kind) => *kind,
        };
        let [high, low] = kind.to_be_bytes();
        [0, 0, high, low]
    }

    /// Encodes the value of this record. The value of an unknown type is empty.
    pub fn value(&self) -> Vec<u8> {
        match self {
            Self::EndTransaction {
                coordinator_epoch, ..
            } => [&[0, 0], &coordinator_epoch.to_be_bytes()[..]].concat(),
            Self::LeaderChange(change) => {
                let mut out = Vec::new();
                codec::encode(change, change.version, true, &mut out);
                out
            }
            Self::SnapshotHeader {
                last_contained_log_timestamp,
            } => encode_version_0(Some(last_contained_log_timestamp)),
            Self::SnapshotFooter => encode_version_0(None::<&i16>),
            Self::KraftVersion(version) => encode_version_0(Some(version)),
            Self::Voters(voters) => encode_version_0(Some(voters)),
            Self::Other(_) => Vec::new(),
        }
    }

    /// Decodes a control record from its key and value.
    pub fn read(key: &[u8], value: &[u8]) -> Result<Self, Malformed> {
        let [_, _, high, low, ..] = *key else {
            return Err(Malformed::Short);
        };
        let kind = i16::from_be_bytes([high, low]);
        if !(ABORT..=KRAFT_VOTERS).contains(&kind) {
            return Ok(Self::Other(kind));
        }
        let (version, content) = value.split_first_chunk().ok_or(Malformed::Short)?;
        let version = i16::from_be_bytes(*version);
        let mut content = Reader::new(content, version, true);
        Ok(match kind {
            ABORT | COMMIT => Self::EndTransaction {
                committed: kind == COMMIT,
                coordinator_epoch: Field::read(&mut content)?,
            },
            LEADER_CHANGE => {
                Self::LeaderChange(Field::read(&mut Reader::new(value, version, true))?)
            }
            SNAPSHOT_HEADER => Self::SnapshotHeader {
                last_contained_log_timestamp: Field::read(&mut content)?,
            },
            SNAPSHOT_FOOTER => Self::SnapshotFooter,
            KRAFT_VERSION => Self::KraftVersion(Field::read(&mut content)?),
            _ => Self::Voters(Field::read(&mut content)?),
        })
    }
}

/// Encodes the version 0, the only field of a control record, and an empty tagged section.
fn encode_version_0<T: Field>(field: Option<&T>) -> Vec<u8> {
    let mut out = vec![0, 0];
    let mut writer = Writer::new(&mut out, 0, true);
    if let Some(field) = field {
        field.write(&mut writer);
    }
    writer.tag_count(0);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_record_of_each_type() -> Vec<ControlRecord> {
        let voter = |id| LeaderChangeVoter {
            id,
            directory: Uuid([7; 16]),
        };
        vec![
            ControlRecord::EndTransaction {
                committed: true,
                coordinator_epoch: 5,
            },
            ControlRecord::EndTransaction {
                committed: false,
                coordinator_epoch: 0,
            },
            ControlRecord::LeaderChange(LeaderChange {
                version: 1,
                leader_id: 3,
                voters: vec![voter(1), voter(2)],
                granting_voters: vec![voter(2)],
            }),
            ControlRecord::SnapshotHeader {
                last_contained_log_timestamp: 12,
            },
            ControlRecord::SnapshotFooter,
            ControlRecord::KraftVersion(1),
            ControlRecord::Voters(vec![Voter {
                id: 1,
                directory: Uuid([3; 16]),
                endpoints: vec![VoterEndpoint {
                    name: "CONTROLLER".into(),
                    host: "localhost".into(),
                    port: 65_000,
                }],
                kraft_versions: KraftVersions::default(),
            }]),
        ]
    }

    #[test]
    fn every_control_record_survives_the_round_trip() {
        for record in one_record_of_each_type() {
            let value = record.value();
            assert_eq!(ControlRecord::read(&record.key(), &value), Ok(record));
        }
    }

    #[test]
    fn a_truncated_value_is_refused_but_an_unknown_type_is_accepted() {
        for record in one_record_of_each_type() {
            let value = record.value();
            assert!(ControlRecord::read(&record.key(), &value[..1]).is_err());
        }
        let other = ControlRecord::read(&[0, 0, 0, 99], b"");
        assert_eq!(other, Ok(ControlRecord::Other(99)));
    }

    #[test]
    fn a_marker_has_the_bytes_that_kafka_writes() {
        let marker = ControlRecord::EndTransaction {
            committed: true,
            coordinator_epoch: 5,
        };
        assert_eq!(marker.key(), [0, 0, 0, 1]);
        assert_eq!(marker.value(), [0, 0, 0, 0, 0, 5]);
    }
}
