//! The object that names the cluster to which a store belongs (rule 6).
//!
//! It also gives the store an id, which each segment in the list repeats. So a broker whose URL leads
//! to another place, such as a directory that is not shared, relies on no copy that it lacks.
//!
//! A configuration can repeat the id of a cluster, and a copy of its disks repeats everything. So the
//! object also has a *mark*: the random id of a recent record in the owner's list. No other list has
//! that record, except a copy that was made after it.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::fault::Fault;
use crate::list::record::{
    self, ListRecord, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataUpdateRecord,
    TopicIdPartitionEntry,
};
use crate::list::state::ListState;
use crate::objects::{self, MANIFEST, Objects, damaged};
use crate::owner::Clusters;
use crate::store::StoreError;
use barnabas_base::murmur2::murmur2;
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::clock;

pub const OWNER_KEY: &str = "barnabas/owner";
pub(crate) const OWNER_BYTES_MAX: u64 = 4096;
/// The partition of the list with the records of marks.
pub const TOKEN_PARTITION: i32 = 0;
/// The custom metadata of such a record, before the address of its broker.
const TOKEN_PREFIX: &str = "barnabas: mark of ";

/// Why a cluster only reads from a store that names it, and the way out.
pub const BEHIND: &str = "it was last written by another cluster with the same id, or by this one after \
    the backup from which it was restored. If that cluster is gone for good, run `barnabas tiered \
    take-over`. Otherwise give this one a prefix or a directory of its own";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub cluster_id: String,
    pub store_id: Uuid,
    pub usage: Usage,
    pub clusters: Clusters,
    /// The object as it was read, which is the condition of its replacement.
    stored: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The object is from a release without marks, or was written by hand.
    Unknown,
    /// The owner has no list, so it relies on nothing in the store.
    Unused,
    InUse(FencingToken),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FencingToken {
    /// The id of the topic with the list, and the offset of the record in it.
    pub topic_id: TopicId,
    pub offset: i64,
    pub id: Uuid,
    pub written_ms: i64,
}

impl Usage {
    pub fn token(self) -> Option<FencingToken> {
        match self {
            Self::InUse(token) => Some(token),
            Self::Unknown | Self::Unused => None,
        }
    }
}

impl FencingToken {
    pub(crate) fn parse(fields: &Value) -> Option<Self> {
        Some(Self {
            topic_id: TopicId(parse_id(&fields["list_id"])?),
            offset: fields["offset"]
                .as_i64()
                .filter(|it| (0..i64::MAX).contains(it))?,
            id: parse_id(&fields["id"])?,
            written_ms: fields["written_at_ms"].as_i64()?,
        })
    }

    pub(crate) fn to_json(self) -> Value {
        json!({
            "list_id": self.topic_id.to_string(),
            "offset": self.offset,
            "id": self.id.to_string(),
            "written_at_ms": self.written_ms,
        })
    }
}

impl Owner {
    pub(crate) fn new(cluster_id: &str, store_id: Uuid, usage: Usage) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            store_id,
            usage,
            clusters: Clusters::default(),
            stored: Bytes::new(),
        }
    }

    /// Returns `None` for a store that no cluster has claimed.
    pub async fn read(objects: &Objects) -> Result<Option<Self>, Fault> {
        let bytes = match objects.get(OWNER_KEY, 0..OWNER_BYTES_MAX).await {
            Err(Fault::Store {
                source: StoreError::Missing,
                ..
            }) => return Ok(None),
            bytes => bytes?,
        };
        let invalid = || damaged(OWNER_KEY, "it is no JSON with cluster_id and store_id");
        Self::parse(&bytes).map(Some).ok_or_else(invalid)
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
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

    /// Claims a store, and returns the owner that it has afterwards. That may be another cluster.
    pub(crate) async fn claim(&self, objects: &Objects) -> Result<Self, Fault> {
        // After an error the object may exist all the same, or another broker may have been first.
        let _ = objects.create(OWNER_KEY, self.to_json().into()).await;
        if let Some(owner) = Self::read(objects).await? {
            return Ok(owner);
        }
        // Some stores refuse conditional writes.
        objects.put(OWNER_KEY, self.to_json().into()).await?;
        let owner = Self::read(objects).await?;
        owner.ok_or_else(|| damaged(OWNER_KEY, "it vanishes after its write"))
    }

    /// Changes the owner that was read. Returns `false` if another writer has changed it since, or is
    /// doing so. It never creates the object: an empty mount point would then pass for the store, and
    /// records that are copied there would leave the disks.
    pub async fn replace(
        &self,
        objects: &Objects,
        usage: Usage,
        clusters: Clusters,
    ) -> Result<bool, Fault> {
        let next = Self {
            clusters,
            ..Self::new(&self.cluster_id, self.store_id, usage)
        };
        let replaced = objects.replace(OWNER_KEY, self.stored.clone(), next.to_json().into());
        match replaced.await {
            Err(Fault::Store {
                source: StoreError::Changed,
                ..
            }) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Gives the store to a restored cluster, whose list has this mark. The former owner is behind then.
    pub async fn hand_over(
        objects: &Objects,
        cluster_id: &str,
        store_id: Uuid,
        token: FencingToken,
    ) -> Result<(), Fault> {
        let next = Self::new(cluster_id, store_id, Usage::InUse(token))
            .to_json()
            .into();
        match Self::read(objects).await {
            Ok(Some(former)) => objects.replace(OWNER_KEY, former.stored, next).await,
            Err(fault) if !fault.is_loss() => Err(fault),
            Ok(None) | Err(_) => objects.put(OWNER_KEY, next).await.map(drop),
        }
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

    /// The last marks of the clusters that use the store.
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
pub(crate) fn id_of_bucket(cluster_id: &str, endpoint: &str, url: &str) -> Uuid {
    let mut id = [0; 16];
    for (number, word) in id.as_chunks_mut::<4>().0.iter_mut().enumerate() {
        let text = format!("{number} {cluster_id} {endpoint} {url}");
        *word = murmur2(text.as_bytes()).to_be_bytes();
    }
    Uuid(id)
}

/// The record of a mark. It updates a segment that does not exist, which every reader ignores.
pub fn token_record(list: TopicId, id: Uuid, broker: NodeId, address: &str) -> ListRecord {
    ListRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry {
            topic_id_partition: TopicIdPartitionEntry {
                name: REMOTE_LOG_METADATA_TOPIC.to_owned(),
                id: list,
                partition: TOKEN_PARTITION,
            },
            id,
        },
        broker_id: broker,
        event_timestamp_ms: clock::wall_ms(),
        custom_metadata: Some(Bytes::from(format!("{TOKEN_PREFIX}{address}"))),
        remote_log_segment_state: record::COPY_FINISHED,
    })
}

/// The id of a mark and the address of its broker, if this is such a record.
pub(crate) fn parse_token(record: &ListRecord) -> Option<(Uuid, &str)> {
    let ListRecord::Update(update) = record else {
        return None;
    };
    let text = str::from_utf8(update.custom_metadata.as_deref()?).ok()?;
    let address = text.strip_prefix(TOKEN_PREFIX)?;
    Some((update.remote_log_segment_id.id, address))
}

/// Whether a store without a mark has a segment that is newer than all in a list, which was read
/// after the store. Leftovers of older segments and of unknown topics prove nothing.
pub(crate) fn is_ahead_of<'a>(
    keys: impl IntoIterator<Item = &'a String>,
    list: &[&ListState],
    has_topic: impl Fn(TopicId) -> bool,
) -> bool {
    let is_new_cluster = list.iter().all(|it| it.next_offset == 0);
    let manifests = keys.into_iter().filter(|it| it.ends_with(MANIFEST));
    let mut segments = manifests.filter_map(|it| objects::parse_key(it));
    segments.any(|found| {
        let key = found.partition.key();
        match list.iter().find_map(|it| it.partitions.get(&key)) {
            Some(listed) => {
                found.start >= listed.deleted_below
                    && listed.all().all(|it| it.offsets.end <= found.start)
            }
            None => is_new_cluster || has_topic(key.0),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::store;
    use crate::testkit::segment;
    use barnabas_config::BrokerConfig;
    use barnabas_config::remote_store::StoreLocation;
    use barnabas_os::disk::Disk;
    use barnabas_os::testkit::TempDir;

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

    /// A claimed store in `parent`, and its owner.
    async fn claimed_directory(parent: &Path) -> (Objects, Owner) {
        let location = StoreLocation::Directory(parent.join("store").display().to_string());
        let (config, _) = BrokerConfig::from_properties(&[]).unwrap();
        let objects = Objects(store::open(&location, &config).unwrap());
        let owner = Owner::new("c", Uuid::ONE, Usage::Unknown);
        let owner = owner.claim(&objects).await.unwrap();
        (objects, owner)
    }

    #[tokio::test]
    async fn a_mark_makes_no_store_of_an_empty_mount_point() {
        let parent = TempDir::new();
        let (objects, owner) = claimed_directory(parent.path()).await;
        let mount_point = parent.path().join("store");
        fs::rename(&mount_point, parent.path().join("away")).unwrap();
        fs::create_dir(&mount_point).unwrap();
        let replaced = owner.replace(&objects, Usage::Unused, Clusters::default());
        assert!(replaced.await.is_err());
        assert_eq!(Disk.list(&mount_point).unwrap(), []);
    }

    #[test]
    fn a_mark_changes_no_segment() {
        let record = token_record(TopicId(Uuid::ONE), Uuid([2; 16]), NodeId(1), "host:1");
        let decoded = ListRecord::decode(&record.encode()).unwrap();
        assert_eq!(parse_token(&decoded), Some((Uuid([2; 16]), "host:1")));
        let mut state = ListState::default();
        state.apply(&decoded, 0);
        assert_eq!(state, ListState::default());
    }

    #[test]
    fn only_newer_segments_show_that_a_store_without_a_mark_is_ahead() {
        let [listed, other] = [1, 2].map(|id| TopicIdPartitionEntry {
            name: "t".to_owned(),
            id: TopicId(Uuid([id; 16])),
            partition: 0,
        });
        let mut list = ListState::default();
        let is_ahead = |list: &ListState, partition, start, has_topic| {
            let keys = objects::keys(partition, &segment(9, start..start + 1, &[]));
            is_ahead_of(&keys, &[list], |_| has_topic)
        };
        assert!(is_ahead(&list, &other, 0, false));

        let started = segment(1, 0..10, &[]).to_record(&listed, record::COPY_STARTED);
        list.apply(&ListRecord::Segment(started), 0);
        list.next_offset = 1;
        assert!(!is_ahead(&list, &listed, 9, true));
        assert!(is_ahead(&list, &listed, 10, true));
        assert!(!is_ahead(&list, &other, 0, false));
        assert!(is_ahead(&list, &other, 0, true));
    }
}
