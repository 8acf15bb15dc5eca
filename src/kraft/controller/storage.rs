//! Limits the memory of options, ACLs, quotas and users, which every node keeps.
//!
//! Entries are divided into three *kinds*, each with its own limit. The limits are small fractions
//! of the node's memory, since a node holds a snapshot up to three times while it writes or loads
//! it.
//!
//! One user should not be able to use up a limit. Records do not say who has stored them, so the
//! additions of each user are counted in memory, and only once a kind is half full. From then on, a
//! user may add only as many bytes as remain free afterwards.

use std::collections::BTreeMap;

use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_metadata::record::{ConfigRecord, Record};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The memory of an entry, apart from its texts.
const ENTRY_BYTES: usize = 192;
/// Each image in use has its own copies of the names of users and of the entities of quotas.
const NAME_COPIES: usize = 8;

/// Each kind has a limit of its own, so that tenants cannot keep an operator from setting an ACL.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    GroupOptions,
    TopicOptions,
    /// ACLs, quotas, SCRAM users, and the options of brokers and of client metrics.
    OfCluster,
}

impl Kind {
    const ALL: [Self; 3] = [Self::GroupOptions, Self::TopicOptions, Self::OfCluster];

    fn bytes_max(self, node_bytes: usize) -> usize {
        match self {
            Self::GroupOptions => node_bytes / 32,
            Self::TopicOptions | Self::OfCluster => node_bytes / 16,
        }
    }

    fn refusal(self) -> Refusal {
        let what = match self {
            Self::GroupOptions => "The options of groups",
            Self::TopicOptions => "The options of topics",
            Self::OfCluster => "ACLs, quotas, users and the options of brokers",
        };
        let way_out = "Delete some, or raise node.memory.bytes.";
        let message = format!("{what} take too much of the controller's memory. {way_out}");
        Refusal::new(ErrorCode::PolicyViolation, message)
    }
}

/// The estimated memory of the stored entries. The arrays are indexed by `Kind`.
#[derive(Default)]
pub(super) struct StoredSettings {
    /// An upper bound of the bytes of each kind; `None` until a request has added something.
    bytes: Option<[usize; 3]>,
    /// Whether `bytes` may be too high. They are counted again only before a refusal.
    is_outdated: bool,
    /// The bytes that each user has added to each kind since that kind became half full.
    added: [BTreeMap<String, usize>; 3],
}

impl StoredSettings {
    /// Notes a record that may have freed memory.
    pub(super) fn track(&mut self, record: &Record) {
        self.is_outdated |= matches!(
            record,
            Record::Config(_)
                | Record::RemoveTopic(_)
                | Record::ClientQuota(_)
                | Record::RemoveAccessControlEntry(_)
                | Record::UserScramCredential(_)
                | Record::RemoveUserScramCredential(_)
        );
    }

    /// Adds the records of a request by `user` to the counts, or refuses the request if they would
    /// exceed a limit. Records that only remove entries are always accepted.
    pub(super) fn admit(
        &mut self,
        (image, node_bytes): (&MetadataImage, usize),
        user: &str,
        records: &[Record],
    ) -> Result<(), Refusal> {
        let growth = sum_by_kind(records, image);
        if growth == [0; 3] {
            return Ok(());
        }
        let find_full = |this: &Self, bytes: [usize; 3]| {
            Kind::ALL.into_iter().find(|kind| {
                let at = *kind as usize;
                let most = kind.bytes_max(node_bytes);
                let after = bytes[at] + growth[at];
                let own = this.added[at].get(user).unwrap_or(&0) + growth[at];
                // As many bytes must stay free as this user has added above half of the limit.
                growth[at] > 0 && after + own.min(after.saturating_sub(most / 2)) > most
            })
        };
        // Counting the whole image is expensive, so reuse the upper bound unless it is outdated and
        // would lead to a refusal.
        let known = self
            .bytes
            .filter(|it| !self.is_outdated || find_full(self, *it).is_none());
        let bytes = known.unwrap_or_else(|| {
            self.is_outdated = false;
            sum_by_kind(&image.setting_records(), &MetadataImage::default())
        });
        self.bytes = Some(bytes);
        if let Some(full) = find_full(self, bytes) {
            return Err(full.refusal());
        }
        for kind in Kind::ALL {
            let at = kind as usize;
            if bytes[at] <= kind.bytes_max(node_bytes) / 2 {
                self.added[at].clear();
            } else if growth[at] > 0 {
                *self.added[at].entry(user.to_owned()).or_default() += growth[at];
            }
        }
        self.bytes = Some(std::array::from_fn(|at| bytes[at] + growth[at]));
        self.is_outdated = true;
        Ok(())
    }
}

/// The bytes that the records would add to `image`, for each kind.
fn sum_by_kind(records: &[Record], image: &MetadataImage) -> [usize; 3] {
    let mut sums = [0; 3];
    for (kind, bytes) in records.iter().filter_map(|it| growth_of(it, image)) {
        sums[kind as usize] += bytes;
    }
    sums
}

/// The kind of a record and the bytes that it would add to `image`. Partitions are not counted,
/// because they are checked before their records are built. Tokens have a limit of their own.
fn growth_of(record: &Record, image: &MetadataImage) -> Option<(Kind, usize)> {
    let texts = if let Record::Config(it) = record {
        return growth_of_option(it, image);
    } else if let Record::AccessControlEntry(it) = record {
        it.resource_name.len() + it.principal.len() + it.host.len()
    } else if let Record::ClientQuota(it) = record {
        let parts = it.entity.iter();
        let entity = parts.map(|part| (part.entity_type.clone(), part.entity_name.clone()));
        let entity: QuotaEntity = entity.collect();
        let is_new = !it.remove && image.quotas.value(&entity, &it.key).is_none();
        is_new.then(|| NAME_COPIES * entity.values().flatten().map(String::len).sum::<usize>())?
    } else if let Record::UserScramCredential(it) = record {
        if let Some(former) = image.scram.get(it.mechanism, &it.name) {
            let growth = it.salt.len().saturating_sub(former.salt.len());
            return Some((Kind::OfCluster, growth));
        }
        NAME_COPIES * it.name.len() + it.salt.len()
    } else {
        return None;
    };
    Some((Kind::OfCluster, ENTRY_BYTES + texts))
}

fn growth_of_option(record: &ConfigRecord, image: &MetadataImage) -> Option<(Kind, usize)> {
    let name = &record.resource_name;
    let value = record.value.as_ref()?;
    let resource = Resource::new(ResourceType::from_code(record.resource_type)?, name);
    let kind = match resource.kind {
        ResourceType::Group => Kind::GroupOptions,
        ResourceType::Topic if image.is_own_topic(name) => return None,
        ResourceType::Topic => Kind::TopicOptions,
        ResourceType::Broker | ResourceType::BrokerLogger | ResourceType::ClientMetrics => {
            Kind::OfCluster
        }
    };
    let bytes = match image.configs.option_value(&resource, &record.name) {
        Some(former) => value.len().saturating_sub(former.len()),
        None => ENTRY_BYTES + name.len() + record.name.len() + value.len(),
    };
    Some((kind, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its groups may have 40 options of 200 bytes each.
    const NODE_BYTES: usize = 32 * 40 * 200;

    #[derive(Default)]
    struct Cluster(StoredSettings, MetadataImage);

    impl Cluster {
        fn set(&mut self, user: &str, kind: ResourceType, id: usize, value: Option<&str>) -> bool {
            let records = [Record::Config(ConfigRecord {
                resource_type: kind.code(),
                resource_name: format!("{id:04}"),
                name: "ms".to_owned(),
                value: value.map(str::to_owned),
            })];
            let admitted = self.0.admit((&self.1, NODE_BYTES), user, &records);
            if admitted.is_ok() {
                self.1.replay(&records[0]).unwrap();
                self.0.track(&records[0]);
            }
            admitted.is_ok()
        }

        fn fill_groups(&mut self, user: &str, from: usize) -> usize {
            let stored = |id: &usize| self.set(user, ResourceType::Group, *id, Some("10"));
            (from..100).take_while(stored).count()
        }
    }

    #[test]
    fn a_user_leaves_room_for_others_and_for_other_kinds() {
        let mut cluster = Cluster::default();
        assert_eq!(cluster.fill_groups("ann", 0), 30);
        assert_eq!(cluster.fill_groups("bob", 30), 5);
        assert!(cluster.set("ann", ResourceType::Topic, 0, Some("10")));
        assert!(cluster.set("ann", ResourceType::Group, 0, Some("20")));
    }

    #[test]
    fn deletions_make_room_and_a_new_controller_counts_what_exists() {
        let mut cluster = Cluster::default();
        cluster.fill_groups("ann", 0);
        assert!((0..30).all(|id| cluster.set("ann", ResourceType::Group, id, None)));
        assert_eq!(cluster.fill_groups("ann", 0), 30);
        cluster.0 = StoredSettings::default();
        assert_eq!(cluster.fill_groups("ann", 30), 5);
    }
}
