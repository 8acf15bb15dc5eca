//! Record batches that the quorum writes itself: for a new leader and for changed voters.
//!
//! Kafka's KRAFT_VOTERS record (from kraft.version 1 on) cannot represent joint configurations and
//! learners. So the exact Raft membership is stored in an additional tagged field, which Kafka and
//! its tools ignore. At kraft.version 0, Kafka would prefer a KRAFT_VOTERS record over
//! controller.quorum.voters; there the tagged field is attached to a NoOpRecord.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::members::{Member, Members};
use barnabas_base::Uuid;
use barnabas_metadata::record::{NoOpRecord, Record};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::codec::{self, RawTaggedFields, message};
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::control::{
    ControlRecord, LeaderChange, LeaderChangeVoter, Voter, VoterEndpoint,
};
use barnabas_protocol::records::record::Records;

/// The tag number of the field with the exact Raft membership; Kafka's own tags start at 0.
const MEMBERSHIP_TAG: u32 = 1000;
/// The first bytes of a NoOpRecord: frame version and record type.
const NO_OP_FRAME: [u8; 2] = [1, 20];
/// The maximum size of a decompressed metadata batch. Metadata batches are written uncompressed and
/// below 8 MiB (KafkaRaftClient.MAX_BATCH_SIZE_BYTES).
pub(crate) const INFLATE_MAX: u64 = 64 << 20;

message! {
    /// The exact membership of the Raft group, including joint configurations and learners.
    struct ExactMembership {
        configs: Vec<VoterSet>,
        nodes: Vec<MemberNode>,
    }

    /// One voter set. In a joint configuration, a majority of every set must agree.
    struct VoterSet {
        voters: Vec<i32>,
    }

    /// A voter or learner with its directory id and listeners.
    struct MemberNode {
        id: i32,
        directory: Uuid,
        endpoints: Vec<VoterEndpoint>,
    }
}

/// Creates the LeaderChange batch that starts a leader epoch. openraft does not report which voters
/// granted their vote, so the batch lists all voters. With a `kraft_version`, the batch also
/// contains that version and the voter set.
pub(crate) fn leader_change_batch(
    leader: i32,
    members: &Members,
    kraft_version: Option<i16>,
    now_ms: i64,
) -> Vec<u8> {
    let directory = Uuid::ZERO;
    let voter = |id| LeaderChangeVoter { id, directory };
    let voters: Vec<_> = members.voter_ids().map(voter).collect();
    let change = ControlRecord::LeaderChange(LeaderChange {
        version: 0,
        leader_id: leader,
        granting_voters: voters.clone(),
        voters,
    });
    let mut records = vec![(change.key(), change.value())];
    if let Some(version) = kraft_version.map(ControlRecord::KraftVersion) {
        records.extend([(version.key(), version.value()), voters_record(members)]);
    }
    control_batch(&records, now_ms)
}

/// Creates a batch with one NoOpRecord that contains only tagged fields.
pub(crate) fn no_op_batch(tags: RawTaggedFields, now_ms: i64) -> Vec<u8> {
    // NoOpRecord has the same version at every metadata.version.
    let at = MetadataVersion::OLDEST;
    metadata_batch(&[Record::NoOp(NoOpRecord { tags })], at, now_ms)
}

/// Creates the batch that changes the voters to `members`.
pub(crate) fn membership_batch(members: &Members, kraft_version: i16, now_ms: i64) -> Vec<u8> {
    if kraft_version == 0 {
        return no_op_batch(membership_tags(members), now_ms);
    }
    control_batch(&[voters_record(members)], now_ms)
}

/// Returns the key and value of a KRAFT_VOTERS record that includes the exact Raft membership.
pub(crate) fn voters_record(members: &Members) -> ([u8; 4], Vec<u8>) {
    let record = ControlRecord::Voters(kafka_voters(members));
    let mut value = record.value();
    add_membership_tag(&mut value, members);
    (record.key(), value)
}

/// Adds the exact Raft membership as a tagged field to the value of a control record. The value
/// must end with an empty tag section.
pub(crate) fn add_membership_tag(value: &mut Vec<u8>, members: &Members) {
    let empty = value.pop();
    debug_assert_eq!(empty, Some(0), "the record must not have tagged fields yet");
    codec::encode(&membership_tags(members), 0, true, value);
}

/// Reads the exact Raft membership from the tagged field of a control record; `value` is the
/// encoded form of `record`.
pub(crate) fn read_membership_tag(record: &ControlRecord, value: &[u8]) -> Option<Members> {
    // The value is the plain record up to its empty tag section, followed by the tagged field.
    let plain = record.value();
    let (_, plain) = plain.split_last()?;
    let tags = value.strip_prefix(plain)?;
    membership_in_tags(&codec::decode::<RawTaggedFields>(tags, 0, true).ok()?)
}

pub(crate) fn membership_tags(members: &Members) -> RawTaggedFields {
    let mut exact = Vec::new();
    codec::encode(&ExactMembership::from(members), 0, true, &mut exact);
    RawTaggedFields(vec![(MEMBERSHIP_TAG, Bytes::from(exact))])
}

/// Creates a batch of metadata records for this metadata.version, without offset and leader epoch.
pub(crate) fn metadata_batch(
    records: &[Record],
    metadata_version: MetadataVersion,
    now_ms: i64,
) -> Vec<u8> {
    let mut batch = BatchBuilder::new(0);
    for record in records {
        batch.append(now_ms, None, Some(&record.encode(metadata_version)), &[]);
    }
    batch.build().expect("needs no compression")
}

pub(crate) fn control_batch(records: &[([u8; 4], Vec<u8>)], now_ms: i64) -> Vec<u8> {
    let mut batch = BatchBuilder::new(0).control();
    for (key, value) in records {
        batch.append(now_ms, Some(key), Some(value), &[]);
    }
    batch.build().expect("needs no compression")
}

/// Sets the base offset and leader epoch of an encoded batch, which its checksum does not cover.
pub(crate) fn set_offset_and_epoch(batch: &mut [u8], base_offset: i64, epoch: i32) {
    // The base offset is in bytes 0 to 7. The leader epoch follows the 4 bytes of the length.
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch[12..16].copy_from_slice(&epoch.to_be_bytes());
}

/// The voters that a batch records, if it changes them.
pub(crate) fn membership_in(batch: &Batch<'_>) -> Option<Members> {
    // Only a batch with a single record can contain the NoOpRecord with the membership.
    if !batch.header.is_control() && batch.header.records_count != 1 {
        return None;
    }
    let records = Records::decompress(batch, INFLATE_MAX).ok()?;
    records.iter().flatten().find_map(|record| {
        let value = record.value?;
        match record.key {
            Some(key) if batch.header.is_control() => membership_in_control_record(key, value),
            Some(_) => None,
            None => membership_in_no_op(value),
        }
    })
}

/// Returns the control records of a batch; empty for a batch of metadata records.
pub(crate) fn control_records(batch: &Batch<'_>) -> Vec<ControlRecord> {
    if !batch.header.is_control() {
        return Vec::new();
    }
    let Ok(records) = Records::decompress(batch, INFLATE_MAX) else {
        return Vec::new();
    };
    let records = records.iter().flatten();
    let read = records.filter_map(|record| ControlRecord::read(record.key?, record.value?).ok());
    read.collect()
}

/// Converts the voters to the entries of Kafka's KRAFT_VOTERS record.
pub(crate) fn kafka_voters(members: &Members) -> Vec<Voter> {
    let voter = |id: i32| {
        let member = members.get_node(&id).cloned().unwrap_or_default();
        Voter {
            id,
            directory: member.directory,
            endpoints: member.endpoints,
            ..Voter::default()
        }
    };
    members.voter_ids().map(voter).collect()
}

/// Converts the entries of Kafka's KRAFT_VOTERS record to a Raft membership.
pub(crate) fn membership_from_voters(voters: &[Voter]) -> Members {
    let ids: BTreeSet<i32> = voters.iter().map(|voter| voter.id).collect();
    let node = |voter: &Voter| {
        (
            voter.id,
            Member::new(voter.directory, voter.endpoints.clone()),
        )
    };
    let nodes: BTreeMap<_, _> = voters.iter().map(node).collect();
    Members::new(vec![ids], nodes).expect("each id has its node")
}

/// Returns the Raft membership in a KRAFT_VOTERS control record; `None` for other control records.
pub(crate) fn membership_in_control_record(key: &[u8], value: &[u8]) -> Option<Members> {
    let record = ControlRecord::read(key, value).ok()?;
    let ControlRecord::Voters(voters) = &record else {
        return None;
    };
    read_membership_tag(&record, value).or_else(|| Some(membership_from_voters(voters)))
}

fn membership_in_no_op(value: &[u8]) -> Option<Members> {
    // Most single records have another type, so check the type before decoding.
    if !value.starts_with(&NO_OP_FRAME) {
        return None;
    }
    let Record::NoOp(record) = Record::decode(value).ok()? else {
        return None;
    };
    membership_in_tags(&record.tags)
}

pub(crate) fn membership_in_tags(tags: &RawTaggedFields) -> Option<Members> {
    let (_, bytes) = tags.0.iter().find(|(tag, _)| *tag == MEMBERSHIP_TAG)?;
    let exact: ExactMembership = codec::decode(bytes, 0, true).ok()?;
    Some(exact.into())
}

impl From<&Members> for ExactMembership {
    fn from(members: &Members) -> Self {
        let configs = members.get_joint_config().iter().map(|config| VoterSet {
            voters: config.iter().copied().collect(),
        });
        let nodes = members.nodes().map(|(id, member)| MemberNode {
            id: *id,
            directory: member.directory,
            endpoints: member.endpoints.clone(),
        });
        Self {
            configs: configs.collect(),
            nodes: nodes.collect(),
        }
    }
}

impl From<ExactMembership> for Members {
    fn from(exact: ExactMembership) -> Self {
        let voters = |config: VoterSet| BTreeSet::from_iter(config.voters);
        let configs = Vec::from_iter(exact.configs.into_iter().map(voters));
        let node = |node: MemberNode| (node.id, Member::new(node.directory, node.endpoints));
        let mut nodes: BTreeMap<_, _> = exact.nodes.into_iter().map(node).collect();
        for id in configs.iter().flatten() {
            nodes.entry(*id).or_default();
        }
        Self::new(configs, nodes).expect("each id has its node")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joint() -> Members {
        let endpoint = VoterEndpoint {
            name: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
        };
        let member = Member::new(Uuid::ONE, vec![endpoint]);
        let nodes: BTreeMap<i32, Member> = (1..=4).map(|id| (id, member.clone())).collect();
        Members::new(vec![[1].into(), [1, 2, 3].into()], nodes).unwrap()
    }

    #[test]
    fn the_exact_membership_survives_at_either_kraft_version() {
        for kraft_version in [0, 1] {
            let bytes = membership_batch(&joint(), kraft_version, 5);
            let batch = Batch::parse(&bytes).unwrap();
            assert_eq!(batch.header.is_control(), kraft_version == 1);
            assert_eq!(membership_in(&batch), Some(joint()));
        }
    }

    #[test]
    fn kafkas_voters_record_is_read_as_membership() {
        let record = ControlRecord::Voters(kafka_voters(&joint()));
        let bytes = control_batch(&[(record.key(), record.value())], 5);
        let members = membership_in(&Batch::parse(&bytes).unwrap()).unwrap();
        assert_eq!(members.voter_ids().collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(members.get_node(&2), joint().get_node(&2));
    }

    #[test]
    fn other_batches_contain_no_membership() {
        let bytes = leader_change_batch(1, &joint(), None, 5);
        assert_eq!(membership_in(&Batch::parse(&bytes).unwrap()), None);
        let bytes = no_op_batch(RawTaggedFields::default(), 5);
        assert_eq!(membership_in(&Batch::parse(&bytes).unwrap()), None);
    }
}
