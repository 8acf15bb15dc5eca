//! Where the facts about ownership are kept: the owner record in the store, the records of fencing
//! tokens in `__remote_log_metadata`, and a broker's fingerprint on its disk.

use std::path::Path;

use bytes::Bytes;

use super::clusters::{Clusters, Fingerprint, Wait};
use super::record::{FencingToken, OWNER_BYTES_MAX, OWNER_KEY, Owner, Usage};
use crate::fault::Fault;
use crate::list::record::{
    self, ListRecord, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataUpdateRecord,
    TopicIdPartitionEntry,
};
use crate::list::state::ListState;
use crate::objects::{self, MANIFEST, Objects, damaged};
use crate::store::StoreError;
use barnabas_base::murmur2::murmur2;
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_config::BrokerConfig;
use barnabas_log::layout::{META_PROPERTIES, MetaProperties};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_os::disk::Disk;

/// The partition of `__remote_log_metadata` with the records of fencing tokens.
pub const TOKEN_PARTITION: i32 = 0;
/// The custom metadata of such a record, before the address of its writer.
const TOKEN_PREFIX: &str = "barnabas: mark of ";

impl Owner {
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

    /// Claims a store, and returns the owner that it has afterwards. That may be another cluster.
    pub(super) async fn claim(&self, objects: &Objects) -> Result<Self, Fault> {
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

    /// Replaces the record that was read. Returns `false` if another writer has changed it since,
    /// or is doing so. It never creates the object: an empty mount point would then pass for the
    /// store, and records that are copied there would leave the disks.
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

    /// Gives the store to a restored cluster that has this token, which fences the former owner.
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
}

impl Fingerprint {
    /// The fingerprint of the broker with this metadata directory and advertised host. Blocks on
    /// disk I/O.
    pub fn find(metadata_dir: &Path, host: &str) -> Result<Self, String> {
        let file = metadata_dir.join(META_PROPERTIES);
        let files = Disk.file_identity(&file);
        let files = files.map_err(|why| format!("{} cannot be read: {why}", file.display()))?;
        let properties = MetaProperties::read(Disk, metadata_dir).map_err(|it| it.to_string())?;
        let directory = properties.and_then(|it| it.directory_id);
        Ok(Self {
            directory: directory.map_or(0, |it| murmur2(&it.0.0)),
            files: murmur2(&files.to_be_bytes()),
            host: murmur2(host.as_bytes()),
        })
    }
}

impl Wait {
    /// The present time, and the delay of this configuration.
    pub fn now(config: &BrokerConfig) -> Self {
        Self {
            now_ms: clock::wall_ms(),
            delay_ms: config.remote_log_storage_move_delay_ms,
        }
    }
}

/// What the record of a fencing token contains.
pub(crate) struct TokenRecord<'a> {
    pub(crate) id: Uuid,
    /// The address of the broker that wrote it, or an empty string for an operator's command.
    pub(crate) writer: &'a str,
}

/// The record of a fencing token. It has the form of an update to a segment that does not exist, so
/// every reader of the topic ignores it.
pub fn token_record(topic_id: TopicId, id: Uuid, broker: NodeId, address: &str) -> ListRecord {
    ListRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry {
            topic_id_partition: TopicIdPartitionEntry {
                name: REMOTE_LOG_METADATA_TOPIC.to_owned(),
                id: topic_id,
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

/// Returns `None` for any other record than that of a fencing token.
pub(crate) fn parse_token(record: &ListRecord) -> Option<TokenRecord<'_>> {
    let ListRecord::Update(update) = record else {
        return None;
    };
    let text = str::from_utf8(update.custom_metadata.as_deref()?).ok()?;
    Some(TokenRecord {
        id: update.remote_log_segment_id.id,
        writer: text.strip_prefix(TOKEN_PREFIX)?,
    })
}

/// Whether a store has a segment that is newer than all that `__remote_log_metadata` has for its
/// partition. This stands in for the token if the owner record has none. `list` must be read after
/// `keys`. Leftovers of older segments and of unknown topics prove nothing, since the owner can
/// leave those behind too.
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

    use super::*;
    use crate::store;
    use crate::testkit::segment;
    use barnabas_config::remote_store::StoreLocation;
    use barnabas_os::testkit::TempDir;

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
    async fn a_token_makes_no_store_of_an_empty_mount_point() {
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
    fn a_token_changes_no_segment() {
        let record = token_record(TopicId(Uuid::ONE), Uuid([2; 16]), NodeId(1), "host:1");
        let decoded = ListRecord::decode(&record.encode()).unwrap();
        let token = parse_token(&decoded).unwrap();
        assert_eq!(token.id, Uuid([2; 16]));
        assert_eq!(token.writer, "host:1");
        let mut state = ListState::default();
        state.apply(&decoded, 0);
        assert_eq!(state, ListState::default());
    }

    #[test]
    fn only_newer_segments_show_that_a_store_without_a_token_is_ahead() {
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
