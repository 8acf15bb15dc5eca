//! The owner record: the object that names the cluster to which a store belongs, and its JSON.
//!
//! The record also gives the store an id, which `__remote_log_metadata` repeats for each segment.
//! So a broker whose URL leads elsewhere, such as to a directory that is not shared, never relies
//! on a copy that it cannot read.

use bytes::Bytes;
use serde_json::{Value, json};

use super::clusters::Clusters;
use barnabas_base::murmur2::murmur2;
use barnabas_base::{TopicId, Uuid};

/// The key of the owner record in the store.
pub const OWNER_KEY: &str = "barnabas/owner";
/// All releases read only so many bytes of the record.
pub(super) const OWNER_BYTES_MAX: u64 = 4096;

/// The owner record of a store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Owner {
    pub cluster_id: String,
    pub store_id: Uuid,
    pub usage: Usage,
    pub clusters: Clusters,
    /// The object as it was read. It is replaced only if it still has these bytes.
    pub(super) stored: Bytes,
}

/// Whether the owner relies on the store. In JSON this is the field `mark`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Usage {
    /// The record is from a release without fencing tokens, or was written by hand.
    Unknown,
    /// The owner has no `__remote_log_metadata`, so it relies on nothing in the store.
    Unused,
    InUse(FencingToken),
}

/// Identifies a record in a cluster's `__remote_log_metadata`. Its id is random, so no other
/// cluster has that record, except a copy that was made after it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FencingToken {
    pub topic_id: TopicId,
    pub offset: i64,
    pub id: Uuid,
    /// Only shown to operators. No decision depends on it.
    pub written_ms: i64,
}

impl Usage {
    /// The fencing token, if the record has one.
    pub fn token(self) -> Option<FencingToken> {
        match self {
            Self::InUse(token) => Some(token),
            Self::Unknown | Self::Unused => None,
        }
    }
}

impl FencingToken {
    /// Whether this token can replace the current one of a cluster whose topic has this id. It must
    /// not be older, or a copy of the cluster that the current one has fenced could have it.
    pub(super) fn can_follow(self, current: Option<Self>, topic_id: TopicId) -> bool {
        let is_newer = |it: Self| it.topic_id == topic_id && it.offset > self.offset;
        self.topic_id == topic_id && !current.is_some_and(is_newer)
    }

    pub(super) fn parse(fields: &Value) -> Option<Self> {
        Some(Self {
            topic_id: TopicId(parse_id(&fields["list_id"])?),
            offset: fields["offset"]
                .as_i64()
                .filter(|it| (0..i64::MAX).contains(it))?,
            id: parse_id(&fields["id"])?,
            written_ms: fields["written_at_ms"].as_i64()?,
        })
    }

    pub(super) fn to_json(self) -> Value {
        json!({
            "list_id": self.topic_id.to_string(),
            "offset": self.offset,
            "id": self.id.to_string(),
            "written_at_ms": self.written_ms,
        })
    }
}

impl Owner {
    pub(super) fn new(cluster_id: &str, store_id: Uuid, usage: Usage) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            store_id,
            usage,
            clusters: Clusters::default(),
            stored: Bytes::new(),
        }
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let fields: Value = serde_json::from_slice(bytes).ok()?;
        let usage = match fields.get("mark") {
            None => Usage::Unknown,
            Some(Value::Null) => Usage::Unused,
            Some(token) => Usage::InUse(FencingToken::parse(token)?),
        };
        Some(Self {
            cluster_id: fields["cluster_id"].as_str()?.to_owned(),
            store_id: parse_id(&fields["store_id"])?,
            usage,
            clusters: Clusters::parse(&fields)?,
            stored: Bytes::copy_from_slice(bytes),
        })
    }

    pub(crate) fn to_json(&self) -> String {
        let mut fields =
            json!({"cluster_id": self.cluster_id, "store_id": self.store_id.to_string()});
        match self.usage {
            Usage::Unknown => {}
            Usage::Unused => fields["mark"] = Value::Null,
            Usage::InUse(token) => fields["mark"] = token.to_json(),
        }
        self.clusters.add_to(&mut fields);
        fields.to_string()
    }

    /// The last tokens of the clusters that use the store.
    pub fn tokens(&self) -> impl Iterator<Item = FencingToken> {
        let of_other = self.clusters.other.as_ref().map(|it| it.token);
        self.usage.token().into_iter().chain(of_other)
    }
}

fn parse_id(value: &Value) -> Option<Uuid> {
    value.as_str()?.parse().ok()
}

/// The id of a new store in a bucket. Some servers ignore the condition of a write, so brokers that
/// claim a bucket together must all write the same bytes.
pub(super) fn id_of_bucket(cluster_id: &str, endpoint: &str, url: &str) -> Uuid {
    let mut id = [0; 16];
    for (number, word) in id.as_chunks_mut::<4>().0.iter_mut().enumerate() {
        let text = format!("{number} {cluster_id} {endpoint} {url}");
        *word = murmur2(text.as_bytes()).to_be_bytes();
    }
    Uuid(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_usage_is_read_back() {
        let token = FencingToken {
            topic_id: TopicId(Uuid([1; 16])),
            offset: 7,
            id: Uuid([2; 16]),
            written_ms: 9,
        };
        for usage in [Usage::Unknown, Usage::Unused, Usage::InUse(token)] {
            let json = Owner::new("c", Uuid::ONE, usage).to_json();
            let read = Owner::parse(json.as_bytes()).unwrap();
            assert_eq!((read.usage, read.to_json()), (usage, json));
        }
    }
}
