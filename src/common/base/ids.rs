//! Ids and epochs. Each has a type of its own, so that they cannot be mixed up.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// The id of a broker or controller; -1 in requests and records means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub i32);

/// The leader epoch of a partition, which increases with every new leader; -1 if unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LeaderEpoch(pub i32);

/// The partition epoch, which increases with every change of the partition's metadata record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionEpoch(pub i32);

/// The id of an idempotent or transactional producer; -1 if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProducerId(pub i64);

/// Prints each of these types like its only field.
macro_rules! display_as_field {
    ($($id:ty),*) => {$(
        impl fmt::Display for $id {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

display_as_field!(NodeId, LeaderEpoch, TopicId, DirectoryId);

impl NodeId {
    /// Formats ids as Kafka's tools do: `1,2,3`.
    pub fn list(ids: &[Self]) -> String {
        let ids: Vec<String> = ids.iter().map(Self::to_string).collect();
        ids.join(",")
    }
}

/// A 16-byte id, printed as 22 characters of URL-safe base64 (org.apache.kafka.common.Uuid).
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// The id that means "none".
    pub const ZERO: Self = Self([0; 16]);
    /// The topic id of `__cluster_metadata` (Uuid.METADATA_TOPIC_ID).
    pub const ONE: Self = Self([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

    /// Creates a version 4 id from random bytes; `None` if its text would begin with a dash, which
    /// command lines take for an option (Uuid.randomUuid).
    pub fn from_random(mut bytes: [u8; 16]) -> Option<Self> {
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        let id = Self(bytes);
        (!id.to_string().starts_with('-')).then_some(id)
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error for an id that is not 22 characters of URL-safe base64.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("an id is 22 characters of URL-safe base64, this is not: {0:?}")]
pub struct BadUuid(String);

impl FromStr for Uuid {
    type Err = BadUuid;

    fn from_str(text: &str) -> Result<Self, BadUuid> {
        URL_SAFE_NO_PAD
            .decode(text)
            .ok()
            .and_then(|bytes| bytes.try_into().ok())
            .map(Self)
            .ok_or_else(|| BadUuid(text.to_owned()))
    }
}

impl From<uuid::Uuid> for Uuid {
    fn from(id: uuid::Uuid) -> Self {
        Self(id.into_bytes())
    }
}

impl From<Uuid> for uuid::Uuid {
    fn from(id: Uuid) -> Self {
        Self::from_bytes(id.0)
    }
}

/// The id of a topic. A topic that is deleted and created again gets another id (KIP-516).
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
pub struct TopicId(pub Uuid);

impl From<uuid::Uuid> for TopicId {
    fn from(id: uuid::Uuid) -> Self {
        Self(id.into())
    }
}

impl From<TopicId> for uuid::Uuid {
    fn from(id: TopicId) -> Self {
        id.0.into()
    }
}

/// The id of a log directory (KIP-858).
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct DirectoryId(pub Uuid);

impl DirectoryId {
    /// The id while no directory is chosen yet (DirectoryId.UNASSIGNED).
    pub const UNASSIGNED: Self = Self(Uuid::ONE);
    /// The id of a replica from a release without directory ids (DirectoryId.MIGRATING).
    pub const MIGRATING: Self = Self(Uuid::ZERO);

    /// Whether the id is reserved and cannot belong to a directory (DirectoryId.reserved).
    pub fn is_reserved(&self) -> bool {
        let Self(Uuid([leading @ .., last])) = self;
        *leading == [0; 15] && *last < 100
    }
}

impl TopicId {
    /// The id if there is no topic, or if only its name is known (Uuid.ZERO_UUID).
    pub const ZERO: Self = Self(Uuid::ZERO);
}

/// A partition by topic name and index, printed like its directory, as `topic-0`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: Arc<str>,
    pub partition: i32,
}

impl TopicPartition {
    /// Creates the name of partition `partition` of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self {
            topic: topic.into(),
            partition,
        }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl LeaderEpoch {
    /// The amount by which a rebuild of the controller quorum raises all leader epochs. It is
    /// larger than the lead that an unknown, newer copy of the metadata can have.
    pub const REBUILD_GAP: i32 = 100_000;

    /// Whether a rebuild of the quorum lies between an earlier epoch and this one.
    pub fn is_rebuilt_since(self, earlier: Self) -> bool {
        self.0.saturating_sub(earlier.0) > Self::REBUILD_GAP / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_printed_and_parsed_as_in_kafka() {
        assert_eq!(Uuid::ONE.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAQ".parse(), Ok(Uuid::ONE));
        assert!("AAAAAAAAAAAAAAAAAAAAA".parse::<Uuid>().is_err());
        assert!("notauuid".parse::<Uuid>().is_err());
    }

    #[test]
    fn a_random_id_never_begins_with_a_dash() {
        let id = Uuid::from_random([7; 16]).unwrap();
        assert_eq!(id.0[6] >> 4, 4);
        assert_eq!(Uuid::from_random([0xfb; 16]), None);
    }
}
