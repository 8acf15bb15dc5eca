//! Registrations of brokers and controllers: endpoints, features, fencing and log directories.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use crate::record::{
    BrokerRegistrationChangeRecord, Endpoint, FeatureRange, Record, RegisterBrokerRecord,
    RegisterControllerRecord,
};
use barnabas_base::{DirectoryId, NodeId, Uuid};

use super::changed_keys::changed_keys;
use super::error::ReplayError;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Brokers(Arc<HashMap<NodeId, Arc<BrokerRegistration>>>);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Controllers(Arc<HashMap<NodeId, Arc<ControllerRegistration>>>);

/// The registration of a broker, including its fencing state.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerRegistration {
    pub id: NodeId,
    /// The broker epoch: the offset of the record that registered the current broker process.
    pub epoch: i64,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: BTreeMap<String, SupportedLevels>,
    pub rack: Option<String>,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    pub(crate) is_migrating_zk_broker: bool,
    /// The ids of the broker's online log directories, sorted.
    pub directories: Vec<DirectoryId>,
    /// The log directories that take no new replicas, sorted; `None` until a heartbeat reports them.
    pub cordoned_directories: Option<Vec<DirectoryId>>,
}

/// The registration of a controller.
#[derive(Clone, Debug, PartialEq)]
pub struct ControllerRegistration {
    pub id: NodeId,
    pub incarnation_id: Uuid,
    pub(crate) zk_migration_ready: bool,
    pub endpoints: Vec<Endpoint>,
    pub features: BTreeMap<String, SupportedLevels>,
}

/// The levels of a feature that a node supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedLevels {
    pub min: i16,
    pub max: i16,
}

impl SupportedLevels {
    /// Creates the field of a registration record that contains these levels.
    pub fn to_range(self, name: &str) -> FeatureRange {
        FeatureRange {
            name: name.to_owned(),
            min_supported_version: self.min,
            max_supported_version: self.max,
        }
    }
}

impl BrokerRegistration {
    /// Returns whether the broker may be a leader or in an ISR: not fenced and not shutting down.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// The endpoint of the listener with this name.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|e| e.name == listener)
    }

    /// Returns whether the log directory is online. Directories that are not yet known count as
    /// online (org.apache.kafka.common.DirectoryId.isOnline).
    pub fn has_online_directory(&self, directory: DirectoryId) -> bool {
        directory == DirectoryId::UNASSIGNED
            || directory == DirectoryId::MIGRATING
            || (directory != LOST
                && directory != EMPTY
                && (self.directories.is_empty() || self.directories.contains(&directory)))
    }

    /// Whether every online log directory is cordoned, so that the broker gets no new replicas.
    pub fn is_cordoned(&self) -> bool {
        let cordoned = self.cordoned_directories.as_deref().unwrap_or_default();
        !self.directories.is_empty() && self.directories.iter().all(|it| cordoned.contains(it))
    }

    /// The log directory of a new replica; unassigned if the broker must choose between several.
    pub fn default_directory(&self) -> DirectoryId {
        match self.directories[..] {
            [] => DirectoryId::MIGRATING,
            [only] => only,
            _ => DirectoryId::UNASSIGNED,
        }
    }
}

/// The directory id of a replica whose log directory is offline (DirectoryId.LOST).
pub const LOST: DirectoryId = DirectoryId(Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]));

/// The directory id of a replica that has lost its log, on a broker that could create an empty one.
/// Apache Kafka takes it for an offline directory.
pub const EMPTY: DirectoryId = DirectoryId(Uuid(*b"barnabas-no-log!"));

impl Brokers {
    /// The brokers whose registrations differ from those of an earlier image.
    pub(crate) fn changed_since(&self, before: &Self) -> BTreeSet<NodeId> {
        changed_keys(&before.0, &self.0)
    }

    /// The registration of the broker with this id.
    pub fn registration(&self, id: NodeId) -> Option<&Arc<BrokerRegistration>> {
        self.0.get(&id)
    }

    /// All registrations, sorted by id.
    pub fn sorted(&self) -> Vec<&Arc<BrokerRegistration>> {
        let mut brokers: Vec<_> = self.0.values().collect();
        brokers.sort_by_key(|broker| broker.id);
        brokers
    }

    /// Returns whether a broker is registered, not fenced and not in controlled shutdown.
    pub fn is_active(&self, id: NodeId) -> bool {
        self.0.get(&id).is_some_and(|broker| broker.is_active())
    }

    pub(super) fn register(&mut self, record: &RegisterBrokerRecord) {
        let registration = BrokerRegistration {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            endpoints: record.end_points.clone(),
            features: supported_levels(&record.features),
            rack: record.rack.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            directories: sorted_ids(&record.log_dirs),
            cordoned_directories: record.cordoned_log_dirs.as_deref().map(sorted_ids),
        };
        Arc::make_mut(&mut self.0).insert(record.broker_id, Arc::new(registration));
    }

    pub(super) fn unregister(&mut self, id: NodeId, epoch: i64) -> Result<(), ReplayError> {
        self.registration_mut(id, epoch)?;
        Arc::make_mut(&mut self.0).remove(&id);
        Ok(())
    }

    pub(super) fn set_fenced(
        &mut self,
        id: NodeId,
        epoch: i64,
        fenced: bool,
    ) -> Result<(), ReplayError> {
        self.registration_mut(id, epoch)?.fenced = fenced;
        Ok(())
    }

    pub(super) fn change(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
    ) -> Result<(), ReplayError> {
        let broker = self.registration_mut(record.broker_id, record.broker_epoch)?;
        let fenced = match record.fenced {
            0 => broker.fenced,
            1 => true,
            -1 => false,
            code => return Err(ReplayError::InvalidCode(code, "fencing change")),
        };
        match record.in_controlled_shutdown {
            0 => {}
            1 => broker.in_controlled_shutdown = true,
            code => return Err(ReplayError::InvalidCode(code, "shutdown change")),
        }
        broker.fenced = fenced;
        if !record.log_dirs.is_empty() {
            broker.directories = sorted_ids(&record.log_dirs);
        }
        if let Some(cordoned) = &record.cordoned_log_dirs {
            broker.cordoned_directories = Some(sorted_ids(cordoned));
        }
        Ok(())
    }

    pub(super) fn append_records(&self, out: &mut Vec<Record>) {
        for broker in self.sorted() {
            out.push(Record::RegisterBroker(RegisterBrokerRecord {
                broker_id: broker.id,
                is_migrating_zk_broker: broker.is_migrating_zk_broker,
                incarnation_id: broker.incarnation_id,
                broker_epoch: broker.epoch,
                end_points: broker.endpoints.clone(),
                features: feature_ranges(&broker.features),
                rack: broker.rack.clone(),
                fenced: broker.fenced,
                in_controlled_shutdown: broker.in_controlled_shutdown,
                log_dirs: broker.directories.clone(),
                cordoned_log_dirs: broker.cordoned_directories.clone(),
            }));
        }
    }

    fn registration_mut(
        &mut self,
        id: NodeId,
        epoch: i64,
    ) -> Result<&mut BrokerRegistration, ReplayError> {
        let broker = Arc::make_mut(&mut self.0).get_mut(&id);
        let broker = broker.filter(|broker| broker.epoch == epoch);
        let broker = broker.ok_or(ReplayError::UnknownBroker(id, epoch))?;
        Ok(Arc::make_mut(broker))
    }
}

impl Controllers {
    /// The controllers whose registrations differ from those of an earlier image.
    pub(crate) fn changed_since(&self, before: &Self) -> BTreeSet<NodeId> {
        changed_keys(&before.0, &self.0)
    }

    /// The registration of a controller.
    pub fn registration(&self, id: NodeId) -> Option<&Arc<ControllerRegistration>> {
        self.0.get(&id)
    }

    /// All registrations, sorted by id.
    pub fn sorted(&self) -> Vec<&Arc<ControllerRegistration>> {
        let mut controllers: Vec<_> = self.0.values().collect();
        controllers.sort_by_key(|controller| controller.id);
        controllers
    }

    pub(super) fn register(&mut self, record: &RegisterControllerRecord) {
        let registration = ControllerRegistration {
            id: record.controller_id,
            incarnation_id: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            endpoints: record.end_points.clone(),
            features: supported_levels(&record.features),
        };
        Arc::make_mut(&mut self.0).insert(record.controller_id, Arc::new(registration));
    }

    pub(super) fn unregister(&mut self, id: NodeId) -> Result<(), ReplayError> {
        let removed = Arc::make_mut(&mut self.0).remove(&id);
        removed.map(drop).ok_or(ReplayError::UnknownController(id))
    }

    pub(super) fn append_records(&self, out: &mut Vec<Record>) {
        for controller in self.sorted() {
            out.push(Record::RegisterController(RegisterControllerRecord {
                controller_id: controller.id,
                incarnation_id: controller.incarnation_id,
                zk_migration_ready: controller.zk_migration_ready,
                end_points: controller.endpoints.clone(),
                features: feature_ranges(&controller.features),
            }));
        }
    }
}

fn sorted_ids(directories: &[DirectoryId]) -> Vec<DirectoryId> {
    let mut sorted = directories.to_vec();
    sorted.sort_by(Ord::cmp);
    sorted
}

fn supported_levels(features: &[FeatureRange]) -> BTreeMap<String, SupportedLevels> {
    let levels = |feature: &FeatureRange| {
        let min = feature.min_supported_version;
        let max = feature.max_supported_version;
        (feature.name.clone(), SupportedLevels { min, max })
    };
    features.iter().map(levels).collect()
}

fn feature_ranges(features: &BTreeMap<String, SupportedLevels>) -> Vec<FeatureRange> {
    let range = |(name, levels): (&String, &SupportedLevels)| levels.to_range(name);
    features.iter().map(range).collect()
}
